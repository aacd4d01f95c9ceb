//! A super-cluster whose accounts are JWTs in a `full` resolver, as the Kubernetes operator configures it.

use std::time::Duration;

use e2e::{Broker, Ledger, Setup, free_port, read_stream, until};
use nkeys::KeyPair;
use serde_json::json;

use super::regions::{Client, Regions};
use super::{EAST, NEAR, NOTHING, WEST, stream, with};
use crate::link_config::credentials::{credentials, jwt};

struct Trust {
    operator: KeyPair,
    system: KeyPair,
}

impl Trust {
    fn new() -> Trust {
        Trust {
            operator: KeyPair::new_operator(),
            system: KeyPair::new_account(),
        }
    }

    /// Without streams it has no JetStream.
    fn account(&self, key: &KeyPair, streams: i64) -> String {
        let bytes = -streams.signum();
        let limits = json!({"subs": -1, "data": -1, "payload": -1, "conn": -1, "leaf": -1,
            "mem_storage": bytes, "disk_storage": bytes, "streams": streams, "consumer": bytes});
        jwt(
            &self.operator,
            key,
            json!({"type": "account", "limits": limits}),
        )
    }

    fn config(&self, setup: &Setup) -> String {
        let system = self.system.public_key();
        format!(
            "accounts {{}}\noperator: {:?}\nsystem_account: {system}\nresolver {{ type: full, dir: {:?} }}\n\
             resolver_preload {{ {system}: {:?} }}\n",
            jwt(&self.operator, &self.operator, json!({"type": "operator"})),
            setup.store_dir.with_extension("accounts"),
            self.account(&self.system, 0)
        )
    }

    /// A new account, pushed to one cluster.
    async fn push(&self, urls: &[String], streams: i64) -> KeyPair {
        let (key, system) = (KeyPair::new_account(), connect(urls, &self.system).await);
        let token = self.account(&key, streams);
        until("the account is pushed", async || {
            let push = system
                .nats
                .request("$SYS.REQ.CLAIMS.UPDATE", token.clone().into());
            push.await
        })
        .await;
        key
    }
}

async fn connect(urls: &[String], account: &KeyPair) -> Client {
    let credentials = credentials(account);
    let nats = until("the user is admitted", async || {
        let options = async_nats::ConnectOptions::with_credentials(&credentials).unwrap();
        let options = options.reconnect_delay_callback(|_| Duration::from_millis(100));
        options.connect(urls).await
    });
    Client::new(nats.await)
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_cluster_serves_the_streams_of_an_account_that_has_no_client_there() {
    let trust = Trust::new();
    let mut regions = Regions::start_with(&[1, 3], NEAR, &[], |setup| trust.config(setup)).await;
    regions.met().await;
    let account = trust.push(&regions.urls(EAST), 2).await;
    let east = connect(&regions.urls(EAST), &account).await;
    let replicated = with(stream("R", "west"), "num_replicas", 3);
    assert_eq!(east.create(&replicated).await["cluster"]["name"], "west");
    east.create(&stream("S", "east")).await;
    east.is_refused(
        "STREAM.CREATE.X",
        &stream("X", "west"),
        "maximum number of streams",
    )
    .await;
    let (in_west, moved) = (Ledger::default(), Ledger::default());
    in_west.publish_all(&east.js, "r", 10).await;
    moved.publish_all(&east.js, "s", 10).await;
    east.create_consumer("R", "C").await;
    assert_eq!(east.consume("R", "C").await, 1);

    east.succeeds("STREAM.UPDATE.S", &stream("S", "west")).await;
    east.shows("S", "/cluster/name", "west").await;
    regions.kill(WEST).await;
    regions.restart(WEST).await;
    in_west.publish_all(&east.js, "r", 10).await;
    moved.publish_all(&east.js, "s", 10).await;
    assert_eq!(east.consume("R", "C").await, 2);
    in_west.check(&read_stream(&east.js, "R").await);
    moved.check(&read_stream(&east.js, "S").await);

    let other = trust.push(&regions.urls(WEST), 1).await;
    let other = connect(&regions.urls(EAST), &other).await;
    other
        .is_refused("STREAM.INFO.R", NOTHING, "stream not found")
        .await;
    assert_eq!(
        other.create(&stream("R", "")).await["cluster"]["name"],
        "east"
    );
}

#[tokio::test]
async fn a_cluster_that_missed_an_account_takes_its_streams_once_it_is_back() {
    let trust = Trust::new();
    let mut regions = Regions::start_with(&[1, 1], NEAR, &[], |setup| trust.config(setup)).await;
    regions.met().await;
    regions.cut(WEST);
    let account = trust.push(&regions.urls(EAST), 1).await;
    let east = connect(&regions.urls(EAST), &account).await;
    regions.heal();
    assert_eq!(
        east.create(&stream("S", "west")).await["cluster"]["name"],
        "west"
    );
    Ledger::default().publish_all(&east.js, "s", 3).await;

    regions.kill(EAST).await;
    let west = connect(&regions.urls(WEST), &account).await;
    west.create_consumer("S", "C").await;
    assert_eq!(west.consume("S", "C").await, 1);
}

#[tokio::test]
async fn a_leafnode_with_credentials_for_the_system_account_extends_its_hub() {
    let (trust, files, port) = (Trust::new(), tempfile::tempdir().unwrap(), free_port());
    let start = async |name: &str, leafnodes: String| {
        let mut setup = Setup::alone(name, files.path());
        setup.extra = trust.config(&setup) + &format!("leafnodes {{ {leafnodes} }}");
        Broker::start(setup).await
    };
    let hub = start("hub", format!("listen: \"127.0.0.1:{port}\"")).await;
    let account = trust.push(&[hub.setup.url()], 2).await;
    let remotes = [&trust.system, &account].map(|account| {
        let name = account.public_key();
        let file = files.path().join(&name);
        std::fs::write(&file, credentials(account)).unwrap();
        format!("{{url: \"nats://127.0.0.1:{port}\", account: {name}, credentials: {file:?}}}")
    });
    let edge = start("edge", format!("remotes: [{}]", remotes.join(","))).await;
    for broker in [&hub, &edge] {
        broker.logs("joined the JetStream super-cluster").await;
    }
    let at_hub = connect(&[hub.setup.url()], &account).await;
    assert_eq!(
        at_hub.create(&stream("E", "edge")).await["cluster"]["name"],
        "edge"
    );
    let ledger = Ledger::default();
    ledger.publish_all(&at_hub.js, "e", 3).await;
    let at_edge = connect(&[edge.setup.url()], &account).await;
    ledger.check(&read_stream(&at_edge.js, "E").await);
}
