//! A hub of three brokers and an edge of one, each a JetStream domain, with a leafnode link that can be cut.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use e2e::{Cluster, Setup, free_port, until};
use serde_json::{Value, json};

use super::model::Site;
use crate::domains::Link;

pub const STORE: &str = "$MQTT_state";
/// What the backlogs of a site may take.
pub const SHARE_BYTES: usize = 8 << 20;
pub const HUB_BROKERS: usize = 3;

/// What bounds the backlogs.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    MaxBacklogBytes,
    /// They get half of it by default.
    AccountQuota,
}

pub struct Sites {
    /// By [`Site`], as are the MQTT ports.
    clusters: [Cluster; 2],
    ports: [Vec<u16>; 2],
    /// One for each broker of the hub.
    links: Vec<Link>,
    dir: PathBuf,
}

/// Returns the broker's MQTT port.
fn configure(setup: &mut Setup, domain: &str, replicas: usize, limit: Limit) -> u16 {
    let port = free_port();
    let (jetstream, mqtt) = match limit {
        Limit::MaxBacklogBytes => ("on".to_owned(), format!("max_backlog_bytes: {SHARE_BYTES}")),
        Limit::AccountQuota => {
            let quota = format!("{{ max_file: {} }}", 2 * replicas * SHARE_BYTES);
            (quota, String::new())
        }
    };
    setup.set_jetstream_options(&format!("domain: {domain}"));
    setup.extra += &format!(
        "accounts {{
             $SYS {{ users: [{{user: sys, password: sys}}] }}
             FLEET {{ jetstream: {jetstream}, users: [{{user: fleet, password: p}}] }}
         }}
         no_auth_user: fleet
         mqtt {{
             listen: '127.0.0.1:{port}'
             {mqtt}
         }}\n"
    );
    port
}

impl Sites {
    pub async fn start(dir: &Path, limit: Limit) -> Sites {
        let mut hub = Cluster::setups(HUB_BROKERS, dir);
        let mut hub_ports = Vec::new();
        let mut links = Vec::new();
        for setup in &mut hub {
            hub_ports.push(configure(setup, "hub", HUB_BROKERS, limit));
            let port = free_port();
            setup.extra +=
                &format!("leafnodes {{ listen: '127.0.0.1:{port}', no_advertise: true }}\n");
            links.push(Link::to(port).await);
        }
        let mut edge = Setup::alone("edge", dir);
        let edge_port = configure(&mut edge, "edge", 1, limit);
        let url = |link: &Link| format!("nats://fleet:p@127.0.0.1:{}", link.port);
        let urls = Vec::from_iter(links.iter().map(url));
        edge.extra += &format!("leafnodes {{ remotes: [{{ urls: {urls:?}, account: FLEET }}] }}\n");
        Sites {
            clusters: [
                Cluster::start_with(hub).await,
                Cluster::start_with(vec![edge]).await,
            ],
            ports: [hub_ports, vec![edge_port]],
            links,
            dir: dir.to_owned(),
        }
    }

    pub fn cluster(&self, site: Site) -> &Cluster {
        &self.clusters[site as usize]
    }

    pub fn ports(&self, site: Site) -> Vec<u16> {
        self.ports[site as usize].clone()
    }

    /// Waits until the other site's store has a session here, which subscribes to retained messages and to its own topics.
    pub async fn wait_for_bridge(&self, site: Site) {
        let context = self.cluster(site).jetstream().await;
        until("the other site has subscribed", async || {
            let call = format!("STREAM.SESSIONS.{STORE}");
            let body = json!({"filter": "$MQTT.peer."});
            let listing: Result<Value, _> = context.request(call, &body).await;
            let listing = listing.map_err(|error| error.to_string())?;
            let mut sessions = listing["sessions"].as_array().into_iter().flatten();
            match sessions.any(|it| it["num_subscriptions"].as_u64() >= Some(2)) {
                true => Ok(()),
                false => Err(listing.to_string()),
            }
        })
        .await;
    }

    /// The broker of the hub that leads the session store, once all its replicas are current.
    pub async fn store_leader(&self) -> usize {
        let hub = self.cluster(Site::Hub);
        hub.settled(&hub.jetstream().await, STORE).await
    }

    pub fn has_quorum(&self, site: Site) -> bool {
        let brokers = &self.cluster(site).brokers;
        2 * brokers.iter().flatten().count() > brokers.len()
    }

    /// Does nothing if that broker is down already.
    pub async fn kill(&mut self, site: Site, number: usize) {
        if self.cluster(site).brokers[number].is_some() {
            self.save_log(site, number);
            self.clusters[site as usize].kill(number).await;
        }
    }

    pub fn cut_link(&self) {
        self.links.iter().for_each(|link| link.set_up(false));
    }

    /// Restarts the brokers that are down, and restores the link.
    pub async fn heal(&mut self) {
        self.links.iter().for_each(|link| link.set_up(true));
        for cluster in &mut self.clusters {
            for number in 0..cluster.brokers.len() {
                if cluster.brokers[number].is_none() {
                    cluster.restart(number).await;
                }
            }
        }
    }

    /// Appends what a running broker has logged to its file beside the stores.
    fn save_log(&self, site: Site, number: usize) {
        if let Some(broker) = &self.cluster(site).brokers[number] {
            let path = self.dir.join(format!("{}.log", broker.setup.name));
            let file = File::options().append(true).create(true).open(path);
            file.and_then(|mut file| file.write_all(broker.log().as_bytes()))
                .ok();
        }
    }
}

impl Drop for Sites {
    fn drop(&mut self) {
        for site in [Site::Hub, Site::Edge] {
            for number in 0..self.cluster(site).brokers.len() {
                self.save_log(site, number);
            }
        }
    }
}
