//! Tenants and users stay apart across routes, gateways and leafnodes, whatever bytes they send. `docs/secure/security.md` states what is promised.

mod devices;
mod hostile;
mod leaves;
mod markers;
mod model;
mod property;
mod sessions;

use e2e::raw::{Client, fence};
use e2e::{Broker, Cluster, Setup, free_port};
use serde_json::Value;
use tempfile::TempDir;

const SERVERS: usize = 3;

struct Servers {
    cluster: Cluster,
    /// Of the cluster's servers. Empty without links.
    leaf_ports: Vec<u16>,
    mqtt_ports: Vec<u16>,
    /// The server of another cluster, behind a gateway. Its number is [`SERVERS`].
    far: Option<Broker>,
    _files: TempDir,
}

impl Servers {
    /// A cluster with these accounts, and the system account's user `sys`.
    async fn start(accounts: &str) -> Servers {
        Servers::start_with(accounts, false).await
    }

    /// The same with leafnode and MQTT listeners, and a gateway to a second cluster.
    async fn start_linked(accounts: &str) -> Servers {
        Servers::start_with(accounts, true).await
    }

    async fn start_with(accounts: &str, is_linked: bool) -> Servers {
        let files = TempDir::new().unwrap();
        let accounts = format!(
            "no_auth_user: probe\naccounts {{\n$SYS {{ users: [{{user: sys, password: p}}] }}\n\
             PROBE {{ jetstream: on, users: [{{user: probe, password: p}}] }}\n{accounts}\n}}\n"
        );
        let mut setups = Cluster::setups(SERVERS, files.path());
        for setup in &mut setups {
            setup.extra = accounts.clone();
        }
        let (mut leaf_ports, mut mqtt_ports, mut far) = (Vec::new(), Vec::new(), None);
        if is_linked {
            let far_port = free_port();
            let gateway = |name, port| {
                format!(
                    "gateway {{ name: {name}, listen: \"127.0.0.1:{port}\"\n\
                     gateways: [{{name: far, url: \"nats://127.0.0.1:{far_port}\"}}] }}\n"
                )
            };
            for setup in &mut setups {
                let port = free_port();
                setup.extra += &gateway("e2e", free_port());
                setup.extra += &format!("leafnodes {{ listen: \"127.0.0.1:{port}\" }}\n");
                leaf_ports.push(port);
                let port = free_port();
                setup.extra += &format!(
                    "mqtt {{ listen: \"127.0.0.1:{port}\", stream_replicas: 1, js_api_timeout: 60s }}\n"
                );
                mqtt_ports.push(port);
            }
            let mut setup = Setup::alone("far", files.path());
            setup.extra = accounts + &gateway("far", far_port);
            far = Some(Broker::start(setup).await);
        }
        Servers {
            cluster: Cluster::start_with(setups).await,
            leaf_ports,
            mqtt_ports,
            far,
            _files: files,
        }
    }

    fn count(&self) -> usize {
        SERVERS + usize::from(self.far.is_some())
    }

    fn broker(&self, server: usize) -> &Broker {
        match &self.far {
            Some(far) if server == SERVERS => far,
            _ => self.cluster.broker(server),
        }
    }

    async fn connect(&self, server: usize, user: &str) -> Client {
        Client::connect(self.broker(server).setup.client_port, user).await
    }

    /// A leafnode link with these further fields of `CONNECT`.
    async fn leaf(&self, server: usize, user: &str, claims: Value) -> Client {
        Client::connect_leaf(self.leaf_ports[server], user, claims).await
    }

    /// One client on each server, subscribed to everything in its account.
    async fn observers(&self, user: &str) -> Vec<Client> {
        let mut clients = Vec::new();
        for server in 0..self.count() {
            let client = self.connect(server, user).await;
            client.send("SUB > all\r\n").await;
            clients.push(client);
        }
        fence(&clients).await;
        clients
    }

    fn assert_links_intact(&self) {
        for server in 0..self.count() {
            let log = self.broker(server).log();
            let failure = log.lines().find(|line| {
                line.contains("closing route after an error")
                    || line.contains("Gateway Error")
                    || line.contains("panic")
            });
            assert_eq!(failure, None);
        }
    }
}
