//! A leadership transfer succeeds at the first attempt, and one whose target fails costs no more than a crash.

use std::time::Duration;

use consensus::{Group, NodeId};
use serde_json::json;
use sim::broker::ACCOUNT;
use sim::cluster::Cluster;
use sim::network::{self, Kind, Way};
use sim::plan::Plan;
use sim::scenario::{client, perform, play_plan, publish, until, until_ready};
use tokio::time::Instant;

const SEEDS: u64 = 5;
/// What the silent death of a leader costs in simulated time: its detection, and an election.
const CRASH_COST: Duration = Duration::from_millis(1700);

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

#[derive(Debug, Clone, Copy)]
enum Failure {
    Exits,
    IsCutOff,
    /// Its peers still take it for connected.
    Freezes,
    /// It gets a vote, and exits before it learns of that.
    ExitsAsCandidate,
}

fn group_on(cluster: &Cluster, node: NodeId, is_meta: bool) -> Group {
    let engine = cluster.brokers[&node].engine().expect("it runs");
    let group = match is_meta {
        true => engine.meta().group(),
        false => engine
            .replica(ACCOUNT, "S")
            .and_then(|it| it.replica.group().cloned()),
    };
    group.expect("it is open")
}

/// Begins a transfer that nobody waits for, to a target that fails. Returns how long the group has no leader.
async fn outage(cluster: &mut Cluster, is_meta: bool, failure: Failure) -> Duration {
    let nodes = cluster.nodes();
    let leader = group_on(cluster, nodes[0], is_meta)
        .leader()
        .expect("it has a leader");
    let target = *nodes.iter().find(|it| **it != leader).expect("a follower");
    let others = nodes.iter().filter(|it| **it != target);
    let groups = Vec::from_iter(others.map(|it| group_on(cluster, *it, is_meta)));
    let group = group_on(cluster, leader, is_meta);
    let term = group.term();
    let network = cluster.world.network.clone();
    match failure {
        Failure::Exits => cluster.brokers[&target].lose_power(),
        Failure::IsCutOff => network.isolate(target, &nodes),
        Failure::Freezes => network.silence(target, &nodes),
        Failure::ExitsAsCandidate => {
            for from in nodes.iter().copied() {
                network.drop_connection(Way {
                    from,
                    to: target,
                    kind: Kind::Answer,
                });
            }
        }
    }
    let begun = Instant::now();
    let transfer = group.transfer_leader(Some(target));
    tokio::time::timeout(Duration::from_millis(25), transfer)
        .await
        .ok();
    if matches!(failure, Failure::Exits | Failure::ExitsAsCandidate) {
        let has_voted = || matches!(failure, Failure::Exits) || group.term() > term;
        until("the leader has voted", || has_voted().then_some(())).await;
        cluster.crash(target).await;
    }
    let leads = |it: &Group| it.term() > term && it.hears_majority() == Some(true);
    until("another replica leads", || {
        groups.iter().any(leads).then_some(())
    })
    .await;
    begun.elapsed()
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_transfer_whose_target_fails_costs_no_more_than_a_crash() {
    use Failure::*;
    for failure in [Exits, IsCutOff, Freezes, ExitsAsCandidate] {
        for is_meta in [false, true] {
            with_stream(async |cluster| {
                let outage = outage(cluster, is_meta, failure).await;
                assert!(outage <= CRASH_COST, "{failure:?}, {is_meta}: {outage:?}");
            });
        }
    }
}
