//! An erased message leaves every file of every replica in the documented time, and nothing else does.

use std::path::Path;
use std::time::Duration;

use consensus::NodeId;
use engine::bus::Outgoing;
use serde_json::json;
use sim::broker::ACCOUNT;
use sim::cluster::Cluster;
use sim::plan::Plan;
use sim::scenario::{client, perform, play, play_plan, store, until, until_ready, until_serving};
use storage::fs::{FileSystem, SimFs, read_file};
use tokio::time::Instant;

/// The time that the manual states.
const ERASURE_MAX: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_secs(2);
const FILE_BYTES_MAX: u64 = 1 << 30;
/// Repetitions of a secret: a payload that is copied, and one that is shared with the WAL.
const SIZES: [usize; 2] = [1, 400];

fn holds(fs: &SimFs, dir: &Path, secret: &str) -> bool {
    fs.read_dir(dir).expect("it is listed").iter().any(|entry| {
        let path = dir.join(&entry.name);
        if entry.is_dir {
            return holds(fs, &path, secret);
        }
        let bytes = read_file(fs, &path, FILE_BYTES_MAX).expect("it is readable");
        bytes
            .windows(secret.len())
            .any(|it| it == secret.as_bytes())
    })
}

fn is_on_disk(cluster: &Cluster, secret: &str) -> bool {
    let has_it = |node: NodeId| holds(&cluster.brokers[&node].fs, Path::new("/store"), secret);
    cluster.running().into_iter().any(has_it)
}

async fn create(cluster: &Cluster, name: &str, replicas: usize) {
    let config = json!({"name": name, "subjects": [name], "num_replicas": replicas});
    let subject = format!("STREAM.CREATE.{name}");
    perform(&mut client(cluster, "admin"), &subject, &config).await;
}

async fn publish(cluster: &Cluster, stream: &str, payload: String) -> u64 {
    let message = Outgoing::new(stream.to_owned(), payload);
    store(&mut client(cluster, "publisher"), message).await
}

async fn erase(cluster: &Cluster, seq: u64) {
    let body = json!({"seq": seq});
    perform(&mut client(cluster, "admin"), "STREAM.MSG.DELETE.S", &body).await;
}

/// Stores a secret between two messages that stay.
async fn publish_secret(cluster: &Cluster, secret: &str, size: usize) -> u64 {
    publish(cluster, "S", "before".repeat(size)).await;
    let seq = publish(cluster, "S", secret.repeat(size)).await;
    publish(cluster, "S", "after".repeat(size)).await;
    publish(cluster, "OTHER", "other".repeat(size)).await;
    assert!(is_on_disk(cluster, secret));
    seq
}

async fn until_erased(cluster: &Cluster, secret: &str, is_busy: bool) {
    let deadline = Instant::now() + ERASURE_MAX;
    while is_on_disk(cluster, secret) {
        assert!(Instant::now() < deadline, "{secret} is still on a disk");
        if is_busy {
            publish(cluster, "S", "traffic".repeat(300)).await;
            publish(cluster, "OTHER", "traffic".repeat(300)).await;
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until every replica can read all messages of a stream but the erased ones.
async fn until_complete(cluster: &Cluster, stream: &str, erased: &[u64]) {
    let last_seq = publish(cluster, stream, "last".to_owned()).await;
    for engine in cluster.engines_at(0) {
        until(&format!("{stream} is complete"), || {
            engine.replica(ACCOUNT, stream)?.replica.read(|machine| {
                let is_stored = |seq| matches!(machine.store().get(seq), Ok(Some(_)));
                let is_right = |seq| is_stored(seq) != erased.contains(&seq);
                (1..=last_seq).all(is_right).then_some(())
            })
        })
        .await;
    }
}

async fn start(cluster: &mut Cluster, replicas: usize) {
    if replicas == 1 {
        let node = cluster.nodes()[0];
        let broker = cluster.broker(node).expect("it is there");
        broker.start_alone().await.expect("it starts");
    } else {
        cluster.heal().await;
        until_ready(cluster).await;
    }
}

/// Loses power once no replay would repeat the erasure.
async fn restart_after_checkpoints(cluster: &mut Cluster, replicas: usize, erased: &[u64]) {
    until_complete(cluster, "S", erased).await;
    for engine in cluster.engines_at(0) {
        let local = engine.replica(ACCOUNT, "S").expect("it has a replica");
        assert!(local.replica.checkpoint().await);
    }
    for node in cluster.running() {
        cluster.crash(node).await;
    }
    start(cluster, replicas).await;
    until_serving(cluster, "S").await;
    until_serving(cluster, "OTHER").await;
}

fn erase_twice(replicas: usize, size: usize, is_busy: bool, restarts: bool) {
    let plan = Plan {
        is_founded: replicas > 1,
        ..Plan::new(1)
    };
    play_plan(&plan, async |cluster| {
        start(cluster, replicas).await;
        create(cluster, "S", replicas).await;
        create(cluster, "OTHER", replicas).await;
        let mut erased = Vec::new();
        // The second erasure has to wait for the next round.
        for round in 0..2 {
            let secret = format!("<secret {round} {replicas} {size} {is_busy} {restarts}>");
            let seq = publish_secret(cluster, &secret, size).await;
            erase(cluster, seq).await;
            erased.push(seq);
            if restarts && round == 1 {
                restart_after_checkpoints(cluster, replicas, &erased).await;
            }
            until_erased(cluster, &secret, is_busy).await;
        }
        until_complete(cluster, "S", &erased).await;
        until_complete(cluster, "OTHER", &[]).await;
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn an_erased_message_leaves_every_file() {
    for replicas in [1, 3] {
        for size in SIZES {
            for is_busy in [false, true] {
                for restarts in [false, true] {
                    erase_twice(replicas, size, is_busy, restarts);
                }
            }
        }
    }
}

#[test]
fn a_replica_that_was_down_erases_the_message_when_it_returns() {
    play(async |cluster| {
        create(cluster, "S", 3).await;
        create(cluster, "OTHER", 3).await;
        let seq = publish_secret(cluster, "<secret>", 1).await;
        until_complete(cluster, "S", &[]).await;
        let away = cluster.nodes()[0];
        cluster.crash(away).await;
        until_ready(cluster).await;
        until_serving(cluster, "S").await;
        erase(cluster, seq).await;
        until_erased(cluster, "<secret>", false).await;
        cluster.start(away);
        assert!(is_on_disk(cluster, "<secret>"));
        until_erased(cluster, "<secret>", false).await;
        until_complete(cluster, "S", &[seq]).await;
    });
}

#[test]
fn other_streams_keep_their_short_logs() {
    play(async |cluster| {
        create(cluster, "S", 3).await;
        create(cluster, "OTHER", 3).await;
        let seq = publish_secret(cluster, "<secret>", 1).await;
        until_complete(cluster, "OTHER", &[]).await;
        let first_indexes = || {
            Vec::from_iter(cluster.engines_at(0).map(|engine| {
                let local = engine.replica(ACCOUNT, "OTHER").expect("it has a replica");
                let group = local.replica.assignment().group_id();
                engine.env().wal.log(group).first_index()
            }))
        };
        let before = first_indexes();
        erase(cluster, seq).await;
        until_erased(cluster, "<secret>", false).await;
        assert_eq!(first_indexes(), before);
    });
}
