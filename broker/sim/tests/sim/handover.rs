//! A leadership transfer succeeds at the first attempt.

use consensus::NodeId;
use serde_json::json;
use sim::broker::ACCOUNT;
use sim::cluster::Cluster;
use sim::network;
use sim::plan::Plan;
use sim::scenario::{client, perform, play_plan, publish, until_ready};

const SEEDS: u64 = 5;

/// Plays a scenario with a stream `S` of three replicas, under several timings.
fn with_stream(scenario: impl AsyncFn(&mut Cluster)) {
    for seed in 1..=SEEDS {
        play_plan(&Plan::administration_of(seed, 3), async |cluster| {
            cluster.heal().await;
            until_ready(cluster).await;
            let mut client = client(cluster, "creator");
            let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 });
            perform(&mut client, "STREAM.CREATE.S", &config).await;
            publish(&mut client).await;
            scenario(cluster).await;
        });
    }
}

fn followers(cluster: &Cluster) -> Vec<NodeId> {
    let mut nodes = cluster.nodes();
    nodes.retain(|node| Some(*node) != cluster.leader_of("S"));
    nodes
}

/// With one broker dead, the last one cannot be elected once the leader is gone. So if it leads, it was handed the stream.
#[test]
fn a_leader_that_stops_hands_over_to_its_last_follower() {
    with_stream(async |cluster| {
        let leader = cluster.leader_of("S").expect("it has a leader");
        let [dead, heir] = followers(cluster)[..] else {
            panic!("there are two followers");
        };
        cluster.crash(dead).await;
        until_ready(cluster).await;
        let engine =
            |cluster: &Cluster, node| cluster.brokers[&node].engine().expect("it runs").clone();
        let replica = engine(cluster, heir)
            .replica(ACCOUNT, "S")
            .expect("it has a replica");
        engine(cluster, leader).shutdown().await;
        cluster.crash(leader).await;
        assert_eq!(
            replica.replica.group().and_then(|group| group.leader()),
            Some(heir)
        );
    });
}

#[test]
fn a_step_down_makes_the_preferred_follower_the_leader() {
    with_stream(async |cluster| {
        let mut client = client(cluster, "operator");
        for round in 0..4 {
            let preferred = followers(cluster)[round % 2];
            let body = json!({ "placement": { "preferred": sim::topology::name(preferred) } });
            perform(&mut client, "STREAM.LEADER.STEPDOWN.S", &body).await;
            let engine = cluster.brokers[&preferred].engine().expect("it runs");
            let replica = engine.replica(ACCOUNT, "S").expect("it has a replica");
            assert!(
                replica.leadership().is_some(),
                "it serves before the response"
            );
            tokio::time::sleep(network::PROPAGATION).await;
            publish(&mut client).await;
        }
    });
}
