//! A replica moves only to a broker that has space for its messages.

use std::time::Duration;

use consensus::NodeId;
use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::broker::ACCOUNT;
use sim::client::Client;
use sim::cluster::Cluster;
use sim::plan::Plan;
use sim::scenario::{
    ask, client, perform, play_plan, store, system_client, until, until_ready, until_serving,
};
use sim::topology::name;
use storage::failure::Cause;
use tokio::time::sleep;

const MESSAGES: u64 = 200;
const MESSAGE_BYTES: usize = 20_000;
/// Less than the stream needs.
const TOO_LITTLE_BYTES: u64 = 2_500_000;
/// Longer than a broker takes to probe its volume again.
const PROBED: Duration = Duration::from_secs(3);

/// Plays a scenario with four brokers and a stream `S` of 4 MB without `max_bytes`. It gets the other brokers.
fn with_stream(replicas: u64, scenario: impl AsyncFnOnce(&mut Cluster, Vec<NodeId>)) {
    play_plan(&Plan::administration_of(1, 4), async |cluster| {
        cluster.heal().await;
        until_ready(cluster).await;
        let mut client = client(cluster, "creator");
        perform(&mut client, "STREAM.CREATE.S", &config(replicas)).await;
        until_serving(cluster, "S").await;
        for _ in 0..MESSAGES {
            store(&mut client, Outgoing::new("s", vec![7; MESSAGE_BYTES])).await;
        }
        let mut others = cluster.nodes();
        others.retain(|node| !assigned(cluster).0.contains(node));
        scenario(cluster, others).await;
    });
}

fn config(replicas: u64) -> Value {
    json!({ "name": "S", "subjects": ["s"], "num_replicas": replicas })
}

/// The stream's servers, and whether it is moving.
fn assigned(cluster: &Cluster) -> (Vec<NodeId>, bool) {
    let engine = cluster.engines_at(0).next().expect("one runs");
    let stream = engine.meta().stream(ACCOUNT, "S").expect("it exists");
    (stream.replicas, stream.moving.is_some())
}

async fn shrink(cluster: &Cluster, nodes: &[NodeId]) {
    for node in nodes {
        let capacity_bytes = cluster.used_bytes(*node) + TOO_LITTLE_BYTES;
        cluster.brokers[node]
            .fs
            .set_capacity_bytes(Some(capacity_bytes));
    }
    sleep(PROBED).await;
}

async fn until_moved_to(cluster: &Cluster, target: NodeId) {
    until("the move has ended", || {
        let (replicas, is_moving) = assigned(cluster);
        (replicas.contains(&target) && !is_moving).then_some(())
    })
    .await;
    for engine in cluster.engines_at(0) {
        assert_eq!(engine.env().disk.watch.error_count(Cause::NoSpace), 0);
    }
    until_serving(cluster, "S").await;
    let info = perform(&mut client(cluster, "reader"), "STREAM.INFO.S", &json!({})).await;
    assert_eq!(info["state"]["messages"], MESSAGES);
}

/// The requests that give a stream of one replica another.
fn requests(cluster: &Cluster) -> [(Client, String, Value); 5] {
    let source = name(assigned(cluster).0[0]);
    let system = |verb: &str, body| (system_client(cluster), verb.to_owned(), body);
    let user = |verb: &str, body| (client(cluster, "user"), verb.to_owned(), body);
    [
        system("SERVER.EVACUATE", json!({ "peer": source })),
        system("SERVER.REMOVE", json!({ "peer": source })),
        system(
            &format!("ACCOUNT.STREAM.MOVE.{ACCOUNT}.S"),
            json!({ "server": source }),
        ),
        user("STREAM.PEER.REMOVE.S", json!({ "peer": source })),
        user("STREAM.UPDATE.S", config(2)),
    ]
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn every_move_takes_the_broker_with_space_or_is_refused() {
    for (kind, has_space) in (0..5).flat_map(|kind| [(kind, true), (kind, false)]) {
        with_stream(1, async |cluster, others| {
            while cluster.meta_leader(0) == cluster.leader_of("S") {
                let mut admin = client(cluster, "stepper").in_account(sim::broker::SYSTEM_ACCOUNT);
                perform(&mut admin, "META.LEADER.STEPDOWN", &json!({})).await;
                until_ready(cluster).await;
            }
            // Without sizes, the first by name would be chosen.
            shrink(cluster, &others[..if has_space { 2 } else { 3 }]).await;
            let request = requests(cluster).into_iter().nth(kind);
            let (mut client, subject, body) = request.expect("there are five");
            let answer = ask(&mut client, &subject, &body).await;
            assert_eq!(
                answer.get("error").is_none(),
                has_space,
                "{subject}: {answer}"
            );
            if has_space {
                until_moved_to(cluster, others[2]).await;
            }
        });
    }
}

#[test]
fn a_lost_replica_is_rebuilt_where_there_is_space() {
    with_stream(2, async |cluster, others| {
        shrink(cluster, &others[..1]).await;
        let lost = assigned(cluster).0[0];
        cluster.crash(lost).await;
        until_ready(cluster).await;
        let request = json!({ "peer": name(lost) });
        perform(&mut system_client(cluster), "SERVER.REMOVE", &request).await;
        until_moved_to(cluster, others[1]).await;
    });
}

#[test]
fn a_move_whose_target_turns_out_to_lack_space_picks_another() {
    with_stream(1, async |cluster, others| {
        // Only a snapshot reserves its space, so the log must not reach back to the first message.
        let source = assigned(cluster).0[0];
        let engine = cluster.brokers[&source].engine().expect("it runs");
        let local = engine.replica(ACCOUNT, "S").expect("it is open");
        assert!(local.replica.checkpoint().await);
        shrink(cluster, &others[1..2]).await;
        // The target's last probe still shows the space that it had.
        let capacity_bytes = cluster.used_bytes(others[0]) + TOO_LITTLE_BYTES;
        cluster.brokers[&others[0]]
            .fs
            .set_capacity_bytes(Some(capacity_bytes));
        let subject = format!("ACCOUNT.STREAM.MOVE.{ACCOUNT}.S");
        let request = json!({ "server": name(source) });
        perform(&mut system_client(cluster), &subject, &request).await;
        until("the move has begun", || {
            (assigned(cluster).0 == others[..1]).then_some(())
        })
        .await;
        until_moved_to(cluster, others[2]).await;
    });
}
