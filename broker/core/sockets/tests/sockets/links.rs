//! What the tests of leafnodes and gateways share.

use std::sync::Arc;

use parking_lot::Mutex;
use sockets::{Delivery, LeafListener, LeafOptions, LeafRemote, LeafUrl, Publish, RemoteSettings};
use tokio::net::TcpListener;

use crate::support::{Server, Users, cluster, eventually, options};

/// The subjects and payloads that a subscription has received.
#[derive(Clone, Default)]
pub struct Heard(Arc<Mutex<Vec<String>>>);

impl Heard {
    pub fn all(&self) -> Vec<String> {
        self.0.lock().clone()
    }

    pub fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// Everything up to a message on this subject, which is waited for. Links keep the order, so what is missing then
    /// was not sent.
    pub async fn until(&self, subject: &str) -> Vec<String> {
        eventually(subject, || self.all().iter().any(|heard| heard == subject)).await;
        self.all()
    }
}

impl Server {
    pub async fn named(id: &str) -> Server {
        Server::with(options(id), Users::default()).await
    }

    pub async fn in_cluster(id: &str, name: &str, seeds: &[&Server]) -> Server {
        let mut options = options(id);
        options.cluster = Some(sockets::ClusterOptions {
            name: name.to_owned(),
            ..cluster()
        });
        let server = Server::with(options, Users::default()).await;
        server.join(seeds);
        server
    }

    pub fn hear(&self, subject: &str, queue: Option<&str>) -> Heard {
        self.hear_in("$G", subject, queue)
    }

    pub fn hear_in(&self, account: &str, subject: &str, queue: Option<&str>) -> Heard {
        let heard = Heard::default();
        let list = heard.0.clone();
        let handler = move |delivery: &Delivery<'_>| {
            list.lock()
                .push(String::from_utf8_lossy(delivery.subject).into_owned());
        };
        self.hub
            .router
            .subscribe(account, subject, queue, Arc::new(handler));
        heard
    }

    pub fn say(&self, subject: &str) {
        self.say_in("$G", subject);
    }

    pub fn say_in(&self, account: &str, subject: &str) {
        let publish = Publish {
            subject: subject.as_bytes(),
            ..Publish::default()
        };
        self.hub
            .router
            .publish(&self.hub.router.account(account), &publish);
    }

    pub fn has_interest(&self, subject: &str) -> bool {
        self.hub
            .router
            .has_interest(&self.hub.router.account("$G"), subject)
    }

    pub async fn learns(&self, subject: &str) {
        eventually(subject, || self.has_interest(subject)).await;
    }

    /// Opens the leafnode listener, and returns the settings of a remote for it.
    pub async fn accept_leaves(&self, change: impl FnOnce(&mut LeafOptions)) -> RemoteSettings {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = LeafUrl {
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port(),
            ..LeafUrl::default()
        };
        let mut options = (*self.hub.leaves.options()).clone();
        options.listener = Some(LeafListener::default());
        options.configured.host = Some(url.host.clone());
        options.configured.authorization.timeout = Some(crate::support::DEADLINE);
        options.configured.compression = sockets::Compression::Off;
        change(&mut options);
        self.hub.leaves.set_options(options);
        let hub = self.hub.clone();
        tokio::spawn(async move { hub.leaves.serve(listener).await });
        RemoteSettings {
            configured: settings::options::LeafRemote {
                first_info_timeout: crate::support::DEADLINE,
                compression: sockets::Compression::Off,
                ..Default::default()
            },
            urls: vec![url],
            dial_timeout: crate::support::DEADLINE,
            ..RemoteSettings::default()
        }
    }

    pub fn solicit(&self, remotes: &[&RemoteSettings]) {
        let remote = |settings: &&RemoteSettings| LeafRemote {
            settings: (*settings).clone(),
            tls: None,
            proxy_tls: None,
            signer: None,
            migrate_after: None,
        };
        let mut options = (*self.hub.leaves.options()).clone();
        options.remotes = remotes.iter().map(remote).collect();
        options.configured.reconnect = std::time::Duration::from_millis(20);
        self.hub.leaves.set_options(options);
    }
}
