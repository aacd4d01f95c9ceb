//! No removal, however often it is repeated, gives up a stream's only copy without an approval.

use std::time::Duration;

use consensus::NodeId;
use serde_json::{Value, json};
use sim::broker::{ACCOUNT, SYSTEM_ACCOUNT};
use sim::cluster::Cluster;
use sim::network::{Kind, Way};
use sim::plan::Plan;
use sim::scenario::{ask, client, perform, play_plan, publish, until, until_ready, until_serving};
use tokio::time::sleep;

/// Longer than any step of a removal takes.
const IDLE: Duration = Duration::from_secs(10);

/// What has been asked of the broker before it goes offline.
#[derive(Debug, Clone, Copy)]
enum Before {
    Nothing,
    Request(&'static str),
    /// The stream is getting two more replicas, which are still empty.
    ScaleUp,
}

const BEFORE: [Before; 4] = [
    Before::Nothing,
    Before::Request("SERVER.EVACUATE"),
    Before::Request("SERVER.REMOVE"),
    Before::ScaleUp,
];

/// Plays a scenario with five brokers and a stream `S` with one message.
fn with_stream(replicas: u64, scenario: impl AsyncFnOnce(&mut Cluster)) {
    play_plan(&Plan::administration_of(1, 5), async |cluster| {
        cluster.heal().await;
        until_ready(cluster).await;
        let mut client = client(cluster, "creator");
        perform(&mut client, "STREAM.CREATE.S", &config(replicas)).await;
        until_serving(cluster, "S").await;
        publish(&mut client).await;
        scenario(cluster).await;
    });
}

fn config(replicas: u64) -> Value {
    json!({ "name": "S", "subjects": ["s"], "num_replicas": replicas })
}

/// Brokers recognize a request by its inbox, so each gets a client of its own.
async fn administer(cluster: &Cluster, subject: &str, body: Value) -> Value {
    let name = format!("admin{:?}", tokio::time::Instant::now());
    let name = name.replace(|it: char| !it.is_alphanumeric(), "");
    ask(
        &mut client(cluster, &name).in_account(SYSTEM_ACCOUNT),
        subject,
        &body,
    )
    .await
}

async fn remove(cluster: &Cluster, node: NodeId) -> Value {
    administer(
        cluster,
        "SERVER.REMOVE",
        json!({ "peer_id": node.to_string() }),
    )
    .await
}

fn is_listed(cluster: &Cluster, node: NodeId) -> bool {
    let mut others = cluster.engines_at(0).filter(|it| it.env().node() != node);
    others.any(|it| it.meta().is_listed(node))
}

async fn until_removed(cluster: &Cluster, node: NodeId) {
    until("the broker is removed", || {
        (!is_listed(cluster, node)).then_some(())
    })
    .await;
}

/// Crashes the broker with the only copy, before that has reached another.
async fn crash_holder(cluster: &mut Cluster, before: Before) -> NodeId {
    let node = cluster.leader_of("S").expect("it has a leader");
    while cluster.meta_leader(0) == Some(node) {
        administer(cluster, "META.LEADER.STEPDOWN", json!({})).await;
        until_ready(cluster).await;
    }
    for to in cluster.nodes() {
        for kind in [Kind::Consensus, Kind::Entries, Kind::Snapshots] {
            cluster.world.network.drop_connection(Way {
                from: node,
                to,
                kind,
            });
        }
    }
    let answer = match before {
        Before::Nothing => Value::Null,
        Before::Request(subject) => {
            administer(cluster, subject, json!({ "peer_id": node.to_string() })).await
        }
        Before::ScaleUp => {
            ask(
                &mut client(cluster, "scaler"),
                "STREAM.UPDATE.S",
                &config(3),
            )
            .await
        }
    };
    assert!(answer.get("error").is_none(), "{before:?}: {answer}");
    cluster.crash(node).await;
    sleep(IDLE).await;
    node
}

async fn assert_removal_waits(cluster: &Cluster, node: NodeId) {
    for _ in 0..2 {
        let answer = remove(cluster, node).await;
        assert!(
            answer["error"]
                .to_string()
                .contains("> S' cannot continue without it"),
            "{answer}"
        );
        sleep(IDLE).await;
        assert!(is_listed(cluster, node));
    }
}

async fn approve(cluster: &Cluster) {
    let leader = cluster.meta_leader(0).expect("there is one");
    let report = cluster.brokers[&leader]
        .engine()
        .expect("it runs")
        .quorum_report(1);
    let peer_ids = report.lost_quorum.expect("an approval is offered").peer_ids;
    let answer = administer(cluster, "SERVER.FENCE", json!({ "peer_ids": peer_ids })).await;
    assert!(answer.get("error").is_none(), "{answer}");
}

async fn assert_message_is_kept(cluster: &Cluster) {
    until_serving(cluster, "S").await;
    let info = perform(&mut client(cluster, "reader"), "STREAM.INFO.S", &json!({})).await;
    assert_eq!(info["state"]["messages"], 1);
}

#[test]
fn a_restarting_broker_hands_over_its_only_copy_before_it_is_removed() {
    for before in BEFORE {
        with_stream(1, async |cluster| {
            let node = crash_holder(cluster, before).await;
            assert_removal_waits(cluster, node).await;
            cluster.heal().await;
            until_removed(cluster, node).await;
            cluster.crash(node).await;
            assert_message_is_kept(cluster).await;
        });
    }
}

#[test]
fn an_approval_removes_a_lost_broker_with_its_only_copy() {
    for before in BEFORE {
        with_stream(1, async |cluster| {
            let node = crash_holder(cluster, before).await;
            assert_removal_waits(cluster, node).await;
            approve(cluster).await;
            until_removed(cluster, node).await;
            let is_gone = || {
                cluster
                    .engines_at(0)
                    .all(|it| it.meta().stream(ACCOUNT, "S").is_none())
            };
            until("the stream is removed", || is_gone().then_some(())).await;
        });
    }
}

#[test]
fn only_the_removal_that_would_take_a_quorum_waits() {
    with_stream(3, async |cluster| {
        let engine = cluster.engines_at(0).next().expect("one runs");
        let holders = engine
            .meta()
            .stream(ACCOUNT, "S")
            .expect("it exists")
            .replicas;
        for node in &holders[..2] {
            cluster.brokers[node].lose_power();
        }
        for node in &holders[..2] {
            cluster.crash(*node).await;
        }
        sleep(IDLE).await;
        assert_eq!(remove(cluster, holders[0]).await["success"], true);
        until_removed(cluster, holders[0]).await;
        sleep(IDLE).await;
        assert_removal_waits(cluster, holders[1]).await;
        approve(cluster).await;
        until_removed(cluster, holders[1]).await;
        assert_message_is_kept(cluster).await;
    });
}

#[test]
fn a_removal_waits_while_no_other_copy_is_known_to_exist() {
    with_stream(2, async |cluster| {
        let engine = cluster.engines_at(0).next().expect("one runs");
        let holders = engine
            .meta()
            .stream(ACCOUNT, "S")
            .expect("it exists")
            .replicas;
        for node in &holders {
            cluster.crash(*node).await;
        }
        sleep(IDLE).await;
        assert_removal_waits(cluster, holders[0]).await;
        cluster.start(holders[1]);
        sleep(IDLE).await;
        assert_eq!(remove(cluster, holders[0]).await["success"], true);
        until_removed(cluster, holders[0]).await;
        assert_message_is_kept(cluster).await;
    });
}
