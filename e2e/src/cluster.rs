//! Several brokers that form one cluster.

use std::path::Path;
use std::time::Duration;

use async_nats::jetstream::{self, stream};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::broker::{self, Broker, Location, Setup};
use crate::ports;
use crate::wait::until;

/// Brokers `n0`, `n1`, ... of one cluster; a broker that was killed leaves a gap.
pub struct Cluster {
    pub brokers: Vec<Option<Broker>>,
    setups: Vec<Setup>,
    _files: Option<TempDir>,
}

impl Cluster {
    /// What the brokers of a cluster are started with.
    pub fn setups(size: usize, dir: &Path) -> Vec<Setup> {
        Self::setups_at(&vec![Location::default(); size], dir)
    }

    /// The same for brokers that run somewhere else.
    pub fn setups_at(locations: &[Location], dir: &Path) -> Vec<Setup> {
        let ports: Vec<u16> = locations.iter().map(|_| ports::free()).collect();
        let both = locations.iter().zip(&ports);
        let routes = both.map(|(location, port)| format!("{}:{port}", location.host));
        let routes: Vec<String> = routes.collect();
        let setup = |(number, (location, own)): (usize, (&Location, &u16))| Setup {
            location: location.clone(),
            routes: Some((*own, routes.clone())),
            ..Setup::alone(&format!("n{number}"), dir)
        };
        locations
            .iter()
            .zip(&ports)
            .enumerate()
            .map(setup)
            .collect()
    }

    /// Starts a cluster and waits until JetStream answers.
    pub async fn start(size: usize) -> Self {
        let files = tempfile::tempdir().expect("temporary directories can be made");
        let mut cluster = Self::start_with(Self::setups(size, files.path())).await;
        cluster._files = Some(files);
        cluster
    }

    /// The same with these setups, whose directories are the caller's.
    pub async fn start_with(setups: Vec<Setup>) -> Self {
        let brokers = setups.iter().cloned().map(Broker::spawn).map(Some);
        let mut cluster = Cluster {
            brokers: brokers.collect(),
            setups,
            _files: None,
        };
        for broker in cluster.brokers.iter_mut().flatten() {
            broker.ready().await;
        }
        cluster.serves().await;
        cluster
    }

    /// Adds a broker, and waits until it has joined.
    pub async fn grow(&mut self, setup: Setup) {
        self.setups.push(setup.clone());
        let broker = Broker::start(setup).await;
        broker.logs("jetstream cluster joined").await;
        self.brokers.push(Some(broker));
        let number = self.brokers.len() - 1;
        self.wait_for_safez(
            number,
            &self.setups[number].name,
            &[("current", true.into())],
        )
        .await;
    }

    pub fn urls(&self) -> Vec<String> {
        self.setups.iter().map(Setup::url).collect()
    }

    pub fn broker(&self, number: usize) -> &Broker {
        self.brokers[number].as_ref().expect("the broker runs")
    }

    /// The number of the broker with this name.
    pub fn number(&self, name: &str) -> usize {
        let found = self.setups.iter().position(|setup| setup.name == name);
        found.unwrap_or_else(|| panic!("no broker is named {name:?}"))
    }

    /// A client of the cluster that may be connected to any broker.
    pub async fn client(&self) -> async_nats::Client {
        broker::connect(&self.urls()).await
    }

    /// JetStream of the cluster, with requests that end soon enough to be tried again.
    pub async fn jetstream(&self) -> jetstream::Context {
        let mut context = jetstream::new(self.client().await);
        context.set_timeout(Duration::from_secs(5));
        context
    }

    /// Waits until every running broker knows the meta leader and all the others, and answers JetStream requests.
    /// From then on, tests expect the first request to succeed.
    pub async fn serves(&self) {
        let running = || self.brokers.iter().flatten();
        for broker in running() {
            until("the brokers know each other", async || {
                let page = broker.setup.json("/jsz").await;
                let knows = |other: &Broker| is_listed(&page, broker, other);
                running().all(knows).then_some(()).ok_or(page)
            })
            .await;
            let context = jetstream::new(broker.client().await);
            until("JetStream answers", async || context.query_account().await).await;
        }
    }

    pub async fn kill(&mut self, number: usize) {
        let broker = self.brokers[number].take().expect("the broker runs");
        broker.kill().await;
    }

    /// Stops a broker as an orchestrator would.
    pub async fn stop(&mut self, number: usize) {
        let broker = self.brokers[number].take().expect("the broker runs");
        broker.stop().await;
    }

    /// What a broker is started with the next time.
    pub fn setup_mut(&mut self, number: usize) -> &mut Setup {
        &mut self.setups[number]
    }

    /// Starts a broker again that was killed or stopped.
    pub async fn restart(&mut self, number: usize) {
        let setup = self.setups[number].clone();
        self.brokers[number] = Some(Broker::start(setup).await);
    }

    /// Waits until a stream has a leader and all its replicas are current; returns the leader.
    pub async fn settled(&self, context: &jetstream::Context, stream: &str) -> usize {
        let replicas = until("all replicas are current", async || {
            let cluster = cluster_info(context, stream).await?;
            let leader = cluster.leader.clone().unwrap_or_default();
            let is_current = cluster
                .replicas
                .iter()
                .all(|peer| peer.current && !peer.offline);
            let is_settled = !leader.is_empty() && !cluster.replicas.is_empty() && is_current;
            if is_settled {
                Ok(leader)
            } else {
                Err(format!("{cluster:?}"))
            }
        });
        self.number(&replicas.await)
    }

    /// Waits until a stream has settled, and makes a broker its leader with one request.
    pub async fn lead(&self, stream: &str, number: usize) {
        let context = self.jetstream().await;
        if self.settled(&context, stream).await == number {
            return;
        }
        let body = json!({"placement": {"preferred": self.setups[number].name}});
        let call = format!("STREAM.LEADER.STEPDOWN.{stream}");
        let response: Value = context.request(call, &body).await.expect("a response");
        assert_eq!(response["success"], true, "{response}");
        assert_eq!(self.settled(&context, stream).await, number);
    }
}

/// Whether the `/jsz` of the `asked` broker shows a meta leader, and the `other` as an online member.
fn is_listed(jsz: &Value, asked: &Broker, other: &Broker) -> bool {
    let (meta, name) = (&jsz["meta_cluster"], &other.setup.name);
    if meta.is_null() {
        return jsz.is_object() && asked.setup.routes.is_none();
    }
    if other.setup.routes.is_none() {
        // A standalone server of another region.
        return true;
    }
    let leader = meta["leader"].as_str().unwrap_or_default();
    let is_online = |peer: &Value| peer["name"] == *name && peer["offline"] != true;
    let is_follower = match meta["replicas"].as_array() {
        Some(followers) => followers.iter().any(is_online),
        // nats-server lists them only on the leader.
        None => leader != asked.setup.name,
    };
    !leader.is_empty() && (is_follower || leader == name || asked.setup.name == *name)
}

/// The cluster part of a stream's info.
pub async fn cluster_info(
    context: &jetstream::Context,
    stream: &str,
) -> Result<stream::ClusterInfo, String> {
    let stream = context.get_stream(stream).await;
    let stream = stream.map_err(|error| error.to_string())?;
    let cluster = stream.cached_info().cluster.clone();
    cluster.ok_or_else(|| "no cluster information".to_owned())
}
