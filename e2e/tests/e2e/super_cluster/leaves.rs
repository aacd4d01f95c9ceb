//! Leafnodes that share their hub's system account and domain.

use std::path::Path;
use std::time::Duration;

use e2e::{Broker, Cluster, Ledger, Setup, free_port, read_stream, until};
use futures::future::join_all;
use serde_json::json;

use super::regions::Client;
use super::{NOTHING, stream, with};

fn urls(prefix: &str, ports: &[u16]) -> String {
    let urls = ports
        .iter()
        .map(|port| format!("nats://{prefix}127.0.0.1:{port}"));
    json!(urls.collect::<Vec<_>>()).to_string()
}

fn listener(port: u16) -> String {
    format!("leafnodes {{ listen: \"127.0.0.1:{port}\" }}\n")
}

fn remotes(ports: &[u16]) -> String {
    format!(
        "leafnodes {{ reconnect: \"100ms\", remotes: [{{urls: {}}}, {{urls: {}, account: \"$SYS\"}}] }}\n",
        urls("", ports),
        urls("sys:sys@", ports)
    )
}

async fn cluster(name: &str, dir: &Path, leafnodes: impl Fn(usize) -> String) -> Vec<Broker> {
    let routes = [(); 3].map(|()| free_port());
    let mut brokers = Vec::new();
    for (number, route) in routes.iter().enumerate() {
        let extra = format!(
            "cluster {{ name: {name}, listen: \"127.0.0.1:{route}\", routes: {} }}\n{}",
            urls("", &routes),
            leafnodes(number)
        );
        let setup = Setup::alone(&format!("{name}{number}"), dir);
        brokers.push(Broker::start(Setup { extra, ..setup }).await);
    }
    brokers
}

async fn client(brokers: &[Broker]) -> Client {
    let urls: Vec<_> = brokers.iter().map(|it| it.setup.url()).collect();
    Client::new(e2e::connect(&urls).await)
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_clustered_leafnode_extends_a_clustered_hub() {
    let (files, ports) = (tempfile::tempdir().unwrap(), [(); 3].map(|()| free_port()));
    let mut hub = cluster("hub", files.path(), |number| listener(ports[number])).await;
    let mut edge = cluster("edge", files.path(), |_| remotes(&ports)).await;
    let (at_hub, at_edge) = (client(&hub).await, client(&edge).await);
    let placed = |name, cluster| with(stream(name, cluster), "num_replicas", 3);
    assert_eq!(
        at_hub.create(&placed("E", "edge")).await["cluster"]["name"],
        "edge"
    );
    assert_eq!(
        at_edge.create(&placed("H", "hub")).await["cluster"]["name"],
        "hub"
    );
    let (down, up) = (Ledger::default(), Ledger::default());
    let every = Duration::from_millis(10);
    let loads = [
        down.steady_load(at_hub.js.clone(), "e", every),
        up.steady_load(at_edge.js.clone(), "h", every),
    ];
    down.grows(5).await;
    at_hub.create_consumer("E", "C").await;
    assert_eq!(at_hub.consume("E", "C").await, 1);

    for (brokers, stream) in [(&mut hub, "H"), (&mut edge, "E")] {
        let leader = until("the stream has a leader", async || {
            let info = at_hub.info(stream).await;
            let mut names = brokers.iter().map(|it| it.setup.name.as_str());
            names
                .position(|name| info["cluster"]["leader"] == name)
                .ok_or(info)
        });
        let leader = leader.await;
        brokers.remove(leader).kill().await;
        down.grows(5).await;
        up.grows(5).await;
    }
    for load in loads {
        load.end().await;
    }
    assert_eq!(at_hub.consume("E", "C").await, 2);
    down.check(&read_stream(&at_hub.js, "E").await);
    up.check(&read_stream(&at_edge.js, "H").await);

    drop(hub);
    at_edge.create_consumer("E", "OFFLINE").await;
    down.publish_all(&at_edge.js, "e", 5).await;
    down.check(&read_stream(&at_edge.js, "E").await);
}

#[tokio::test]
async fn extension_hint_makes_a_leafnode_wait_for_its_hub_or_stay_apart() {
    let (files, port) = (tempfile::tempdir().unwrap(), free_port());
    let leaf = async |hint: &str| {
        let mut setup = Setup::alone(hint, files.path());
        setup.set_jetstream_options(&format!("extension_hint: {hint}"));
        setup.extra += &remotes(&[port]);
        [Broker::start(setup).await]
    };
    let (waiting, apart) = (leaf("will_extend").await, leaf("no_extend").await);
    let (at_waiting, at_apart) = (client(&waiting).await, client(&apart).await);
    let config = stream("S", "");
    at_waiting
        .is_refused("STREAM.CREATE.S", &config, "has not joined its hub")
        .await;
    at_apart
        .create(&with(stream("S", ""), "subjects", json!(["apart"])))
        .await;

    let setup = Setup::alone("hub", files.path());
    let extra = listener(port);
    let hub = [Broker::start(Setup { extra, ..setup }).await];
    let at_hub = client(&hub).await;
    Ledger::default().publish_all(&at_hub.js, "apart", 1).await;
    hub[0].logs("joined the JetStream super-cluster").await;
    at_waiting.create(&config).await;
    at_hub.shows("S", "/cluster/name", "will_extend").await;
    at_hub.create(&stream("H", "")).await;
    at_apart
        .is_refused("STREAM.INFO.H", NOTHING, "stream not found")
        .await;
    at_hub
        .is_refused(
            "STREAM.CREATE.X",
            &stream("X", "no_extend"),
            "known: hub, will_extend",
        )
        .await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_leafnode_joins_through_a_hub_server_without_jetstream() {
    for (domain, entrance) in [
        ("domain: d", "domain: d"),
        ("", "extension_hint: will_extend"),
    ] {
        let (files, port) = (tempfile::tempdir().unwrap(), free_port());
        let mut setups = Cluster::setups(3, files.path());
        setups[0].set_jetstream_options(domain);
        setups[1].set_jetstream_options(domain);
        setups[2].set_jetstream_options(&format!("enabled: false, {entrance}"));
        setups[2].extra += &listener(port);
        let hub = join_all(setups.into_iter().map(Broker::start)).await;
        let mut setup = Setup::alone("edge", files.path());
        setup.set_jetstream_options(domain);
        setup.extra += &remotes(&[port]);
        let edge = [Broker::start(setup).await];

        let (at_hub, at_edge) = (client(&hub[..2]).await, client(&edge).await);
        at_hub.create(&stream("E", "edge")).await;
        at_hub.create(&stream("H", "")).await;
        at_edge.shows("E", "/cluster/name", "edge").await;
        client(&hub[2..])
            .await
            .shows("E", "/cluster/name", "edge")
            .await;
        for (client, name, subject) in [(&at_hub, "E", "e"), (&at_edge, "H", "h")] {
            Ledger::default().publish_all(&client.js, subject, 1).await;
            client.create_consumer(name, "C").await;
            assert_eq!(client.consume(name, "C").await, 1, "{entrance}");
        }
    }
}
