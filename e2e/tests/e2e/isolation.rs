//! Tenants and users stay apart on three servers, whatever bytes they send. `docs/security.md` states what is promised.

mod client;
mod hostile;
mod markers;
mod model;
mod property;

use e2e::Cluster;
use tempfile::TempDir;

use self::client::Client;

const SERVERS: usize = 3;

struct Servers {
    cluster: Cluster,
    _files: TempDir,
}

impl Servers {
    /// A cluster with these accounts, and the system account's user `sys`.
    async fn start(accounts: &str) -> Servers {
        let files = TempDir::new().unwrap();
        let mut setups = Cluster::setups(SERVERS, files.path());
        for setup in &mut setups {
            setup.extra = format!(
                "no_auth_user: probe\naccounts {{\n$SYS {{ users: [{{user: sys, password: p}}] }}\n\
                 PROBE {{ jetstream: on, users: [{{user: probe, password: p}}] }}\n{accounts}\n}}\n"
            );
        }
        Servers {
            cluster: Cluster::start_with(setups).await,
            _files: files,
        }
    }

    async fn connect(&self, server: usize, user: &str) -> Client {
        Client::connect(self.cluster.broker(server).setup.client_port, user).await
    }

    /// One client on each server, subscribed to everything in its account.
    async fn observers(&self, user: &str) -> Vec<Client> {
        let mut clients = Vec::new();
        for server in 0..SERVERS {
            let client = self.connect(server, user).await;
            client.send("SUB > all\r\n").await;
            clients.push(client);
        }
        client::fence(&clients).await;
        clients
    }

    fn assert_routes_intact(&self) {
        for server in 0..SERVERS {
            let log = self.cluster.broker(server).log();
            let failure = log.lines().find(|line| {
                line.contains("closing route after an error") || line.contains("panic")
            });
            assert_eq!(failure, None);
        }
    }
}
