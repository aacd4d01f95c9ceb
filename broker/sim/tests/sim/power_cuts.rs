//! With a sync interval, a power cut may lose acknowledged messages. It must not make the replicas of a stream disagree.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::NodeId;
use engine::Replica;
use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::broker::ACCOUNT;
use sim::cluster::Cluster;
use sim::plan::Plan;
use sim::scenario::{client, perform, play_plan, store, until, until_ready, until_serving};
use storage::wal::SyncPolicy;

const SEEDS: u64 = 6;

fn unsynced(seed: u64) -> Plan {
    Plan {
        sync: SyncPolicy::Interval(Duration::from_secs(120)),
        ..Plan::new(seed)
    }
}

fn play_unsynced(seed: u64, scenario: impl AsyncFnOnce(&mut Cluster)) {
    play_plan(&unsynced(seed), async |cluster| {
        (cluster.nodes().into_iter()).for_each(|node| cluster.start(node));
        until_ready(cluster).await;
        scenario(cluster).await;
    });
}

fn config(replicas: usize) -> Value {
    json!({ "name": "S", "subjects": ["s"], "num_replicas": replicas })
}

fn replica(cluster: &Cluster, node: NodeId) -> Option<Arc<Replica>> {
    let local = cluster.brokers[&node].engine()?.replica(ACCOUNT, "S")?;
    Some(local.replica.clone())
}

fn payloads(cluster: &Cluster, node: NodeId) -> Option<Vec<Bytes>> {
    replica(cluster, node)?.read(|machine| {
        let payload = |seq| Some(machine.store().get(seq).ok()??.payload);
        (1..=machine.store().last_seq()).map(payload).collect()
    })
}

/// Whether every broker has the same messages, and knows of three voters.
fn agree(cluster: &Cluster) -> Option<()> {
    let nodes = cluster.nodes();
    let first = payloads(cluster, nodes[0])?;
    let agrees = |node: &NodeId| {
        let voters = replica(cluster, *node)?.group()?.voter_sets();
        Some(voters.len() == 1 && voters[0].len() == 3 && payloads(cluster, *node)? == first)
    };
    (nodes.iter().all(|node| agrees(node) == Some(true))).then_some(())
}

async fn publish(cluster: &Cluster, payload: &'static str, count: u64) {
    let mut client = client(cluster, payload);
    for _ in 0..count {
        store(&mut client, Outgoing::new("s", payload)).await;
    }
}

#[test]
fn streams_and_their_voters_survive_a_power_cut() {
    for seed in 1..=SEEDS {
        play_unsynced(seed, async |cluster| {
            let mut client = client(cluster, "admin");
            perform(&mut client, "STREAM.CREATE.S", &config(1)).await;
            let founder = cluster.leader_of("S").expect("it has a leader");
            perform(&mut client, "STREAM.UPDATE.S", &config(3)).await;
            until("all vote", || agree(cluster)).await;
            cluster.power_failure().await;

            cluster.start(founder);
            let voters = until("the replica is open", || {
                Some(replica(cluster, founder)?.group()?.members().voters)
            });
            assert_eq!(voters.await.len(), 3, "seed {seed}");
            let engine = cluster.brokers[&founder].engine().expect("it runs");
            assert_eq!(engine.meta().streams(|_| true).len(), 1, "seed {seed}");
        });
    }
}

#[test]
fn a_standalone_server_remembers_every_stream_that_it_has_files_of() {
    for seed in 1..=SEEDS {
        let plan = Plan {
            is_founded: false,
            ..unsynced(seed)
        };
        play_plan(&plan, async |cluster| {
            let node = cluster.nodes()[0];
            let start = async |cluster: &mut Cluster| {
                let broker = cluster.broker(node).expect("it is there");
                broker.start_alone().await.expect("it starts");
            };
            start(cluster).await;
            perform(&mut client(cluster, "admin"), "STREAM.CREATE.S", &config(1)).await;
            cluster.power_failure().await;
            start(cluster).await;
            until("the stream is open", || replica(cluster, node)).await;
        });
    }
}

#[test]
fn messages_that_the_majority_lost_are_kept_without_a_difference() {
    for seed in 1..=SEEDS {
        play_unsynced(seed, async |cluster| {
            let mut admin = client(cluster, "admin");
            perform(&mut admin, "STREAM.CREATE.S", &config(3)).await;
            publish(cluster, "before", 40).await;
            until("all agree", || agree(cluster)).await;
            let nodes = cluster.nodes();
            let (last, majority) = (nodes[0], &nodes[1..]);
            assert!(replica(cluster, last).expect("open").checkpoint().await);
            cluster.power_failure().await;

            majority.iter().for_each(|node| cluster.start(*node));
            tokio::time::sleep(Duration::from_secs(10)).await;
            cluster.start(last);
            until_serving(cluster, "S").await;
            publish(cluster, "after", 1).await;
            let has_all = || payloads(cluster, last).filter(|it| it.len() == 41);
            until("all agree again", || has_all().and(agree(cluster))).await;
        });
    }
}
