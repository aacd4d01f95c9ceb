//! What clients can do while one of three brokers is away.

use std::time::Duration;

use consensus::NodeId;
use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::broker::ACCOUNT;
use sim::client::Client;
use sim::cluster::Cluster;
use sim::scenario::{PATIENCE, ask, client, perform, play, until_ready};

const LOOK: Duration = Duration::from_millis(500);
const LOOKS: usize = 240;
/// Enough that each broker is the first to found one of them.
const STREAMS: usize = 6;

async fn create(client: &mut Client, name: &str) -> Value {
    let config = json!({ "name": name, "subjects": [name], "num_replicas": 3 });
    ask(client, &format!("STREAM.CREATE.{name}"), &config).await
}

/// Publishes once; whether it was acknowledged.
async fn publish(client: &mut Client, subject: &str) -> bool {
    let message = Outgoing::new(subject.to_owned(), "x");
    let ack = client.request(message, PATIENCE).await;
    let ack = ack.and_then(|ack| serde_json::from_slice::<Value>(&ack.payload).ok());
    ack.is_some_and(|ack| ack["seq"].is_u64())
}

#[test]
fn a_stream_gets_more_replicas_though_one_of_the_brokers_is_away() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        create(&mut client, "FIRST").await;
        let nodes = cluster.nodes();
        let away = nodes[0];
        cluster.crash(away).await;
        until_ready(cluster).await;
        let config =
            |replicas: u8| json!({ "name": "S", "subjects": ["S"], "num_replicas": replicas });
        perform(&mut client, "STREAM.CREATE.S", &config(1)).await;
        assert!(publish(&mut client, "S").await);
        perform(&mut client, "STREAM.UPDATE.S", &config(3)).await;
        let voters = |cluster: &Cluster, node: NodeId| {
            let asset = cluster.brokers[&node].engine()?.replica(ACCOUNT, "S")?;
            let voters = asset.replica.group()?.members().voters.len();
            (asset.replica.read(|machine| machine.store().last_seq()) == 1).then_some(voters)
        };
        for of in [&nodes[1..], &nodes[..]] {
            let all_have = || of.iter().all(|node| voters(cluster, *node) == Some(3));
            for _ in 0..LOOKS {
                if all_have() {
                    break;
                }
                tokio::time::sleep(LOOK).await;
            }
            assert!(all_have(), "{of:?}");
            cluster.start(away);
        }
    });
}

#[test]
fn replicated_streams_are_made_without_a_broker_that_joins_them_later() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        create(&mut client, "FIRST").await;
        let away = cluster.nodes()[0];
        cluster.crash(away).await;
        until_ready(cluster).await;
        let names: Vec<String> = (0..STREAMS).map(|number| format!("S{number}")).collect();
        for name in &names {
            let answer = create(&mut client, name).await;
            assert_eq!(answer["config"]["name"], *name, "{answer}");
            assert!(publish(&mut client, name).await);
        }
        cluster.start(away);
        let is_whole = |name: &String| {
            let engine = cluster.brokers[&away].engine();
            let asset = engine.and_then(|engine| engine.replica(ACCOUNT, name));
            asset.is_some_and(|asset| asset.replica.read(|machine| machine.store().last_seq()) == 1)
        };
        for _ in 0..LOOKS {
            if names.iter().all(is_whole) {
                break;
            }
            tokio::time::sleep(LOOK).await;
        }
        assert!(names.iter().all(is_whole));
        for name in &names {
            assert!(publish(&mut client, name).await);
        }
    });
}
