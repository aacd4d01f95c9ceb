//! An erased message leaves the files of real brokers.

use std::path::{Path, PathBuf};
use std::time::Duration;

use async_nats::jetstream::Context;
use e2e::upgrade::files;
use e2e::{Broker, Cluster, Setup, create_stream, read_stream, stream_config, within};

const SECRET: &str = "card 4111 1111 1111 1111";
/// The time that the manual states.
const ERASURE_MAX: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Repetitions of each payload: one that is copied, and one that is shared with the WAL.
const SIZES: [usize; 2] = [1, 10_000];

fn copies(store_dir: &Path) -> Vec<PathBuf> {
    let has_secret = |bytes: Vec<u8>| memchr::memmem::find(&bytes, SECRET.as_bytes()).is_some();
    let mut all = files(store_dir, "");
    // The broker deletes files while it runs.
    all.retain(|path| std::fs::read(path).is_ok_and(has_secret));
    all
}

/// Stores secrets between messages that stay, and erases them.
async fn publish_and_erase(context: &Context) {
    let stream = context.get_stream("ORDERS").await.unwrap();
    let mut secrets = Vec::new();
    for size in SIZES {
        for text in ["before", SECRET, "after"] {
            let sent = context.publish("orders", text.repeat(size).into());
            let ack = sent.await.unwrap().await.unwrap();
            secrets.extend((text == SECRET).then_some(ack.sequence));
        }
    }
    for seq in secrets {
        assert!(stream.delete_message(seq).await.unwrap());
    }
}

async fn until_erased(broker: &Broker) {
    within(ERASURE_MAX, POLL_INTERVAL, "no file has it", async || {
        let copies = copies(&broker.setup.store_dir);
        copies.is_empty().then_some(()).ok_or(copies)
    })
    .await;
}

async fn assert_others_stay(context: &Context) {
    let read = read_stream(context, "ORDERS").await;
    assert_eq!(read.messages.len(), 2 * SIZES.len());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_standalone_broker_finishes_an_erasure_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(Setup::alone("solo", dir.path())).await;
    let context = broker.jetstream().await;
    create_stream(&context, &stream_config("ORDERS", 1)).await;
    publish_and_erase(&context).await;
    let broker = Broker::start(broker.stop().await).await;
    until_erased(&broker).await;
    let broker = Broker::start(broker.kill().await).await;
    assert_others_stay(&broker.jetstream().await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn every_replica_erases_the_message() {
    let cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("ORDERS", 3)).await;
    cluster.settled(&context, "ORDERS").await;
    publish_and_erase(&context).await;
    for broker in cluster.brokers.iter().flatten() {
        until_erased(broker).await;
    }
    assert_others_stay(&context).await;
}
