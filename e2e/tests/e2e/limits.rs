//! Disk use follows live data, and memory use follows the limit. See `docs/reference/limits.md`.

use std::path::Path;
use std::time::Duration;

use async_nats::jetstream::{Context, stream};
use bytes::Bytes;
use e2e::{Broker, Cluster, Connection, Setup, create_stream, stream_config, until, within};

const MIB: u64 = 1 << 20;
const MESSAGE_BYTES: u64 = MIB / 4;
const SUBJECT: &str = "data";
/// Several sweeps for disk space.
const SWEEPS: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(250);

fn config(replicas: usize, storage: stream::StorageType) -> stream::Config {
    stream::Config {
        subjects: vec![SUBJECT.into()],
        storage,
        ..stream_config("DATA", replicas)
    }
}

/// Publishes up to `bytes`; returns how many were stored, and the error that ended it.
async fn fill(context: &Context, bytes: u64) -> (u64, String) {
    let mut context = context.clone();
    context.set_timeout(Duration::from_secs(30));
    let payload = Bytes::from(vec![b'x'; MESSAGE_BYTES as usize]);
    for stored in (0..bytes).step_by(MESSAGE_BYTES as usize) {
        let ack = context
            .publish(SUBJECT, payload.clone())
            .await
            .expect("connected");
        if let Err(error) = ack.await {
            return (stored, error.to_string());
        }
    }
    (bytes, String::new())
}

async fn purge_and_publish(context: &Context, stream: &stream::Stream) {
    until("the stream is purged", async || stream.purge().await).await;
    within(
        SWEEPS,
        POLL,
        "publishes are stored again",
        async || match fill(context, MIB).await {
            (MIB, _) => Ok(()),
            refused => Err(refused),
        },
    )
    .await;
}

/// Files that vanish meanwhile count as empty.
fn bytes_below(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| bytes_below(&entry.path()))
            .sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

/// The kernel can drop the program's own pages, of which a debug build has many.
fn peak_memory_bytes(broker: &Broker) -> u64 {
    broker.process.memory_bytes("VmHWM") - broker.process.memory_bytes("RssFile")
}

async fn cluster_with(dir: &Path, options: &str) -> Cluster {
    let mut setups = Cluster::setups(3, dir);
    for setup in &mut setups {
        setup.set_jetstream_options(options);
    }
    Cluster::start_with(setups).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_64_mb_volume_fills_and_is_usable_after_a_purge() {
    if !e2e::has_small_disks() {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let broker = Broker::start(Setup {
        disk_bytes: Some(64_000_000),
        ..Setup::alone("solo", dir.path())
    })
    .await;
    let context = broker.jetstream().await;
    let stream = create_stream(&context, &config(1, stream::StorageType::File)).await;
    let (stored, error) = fill(&context, 128 * MIB).await;
    assert!(stored >= 32 * MIB, "{stored}: {error}");
    assert!(
        error.contains("10047") || error.contains("10077"),
        "{error}"
    );
    purge_and_publish(&context, &stream).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_quiet_cluster_frees_the_disk_of_overwritten_messages() {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = cluster_with(dir.path(), "").await;
    let context = cluster.jetstream().await;
    create_stream(
        &context,
        &stream::Config {
            max_messages_per_subject: 4,
            ..config(3, stream::StorageType::File)
        },
    )
    .await;
    assert_eq!(fill(&context, 96 * MIB).await.1, "");
    for number in 0..3 {
        within(SWEEPS, POLL, "disk use follows live data", async || {
            let used = bytes_below(&cluster.broker(number).setup.store_dir);
            (MIB..2 * MIB + 64_000_000)
                .contains(&used)
                .then_some(())
                .ok_or(used)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_quiet_cluster_archives() {
    let (dir, archive) = (
        tempfile::tempdir().expect("a directory"),
        tempfile::tempdir().expect("a directory"),
    );
    let options = format!(
        "archive {{ url: 'file://{}', after: 1s }}",
        archive.path().display()
    );
    let cluster = cluster_with(dir.path(), &options).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &config(3, stream::StorageType::File)).await;
    assert_eq!(fill(&context, 36 * MIB).await.1, "");
    for number in 0..3 {
        let streams = cluster
            .broker(number)
            .setup
            .store_dir
            .join("jetstream/streams");
        within(SWEEPS, POLL, "full segments leave the disk", async || {
            let sizes = (bytes_below(&streams), bytes_below(archive.path()));
            // The replicas share one copy in the archive.
            (sizes.0 < 12 * MIB && (24 * MIB..48 * MIB).contains(&sizes.1))
                .then_some(())
                .ok_or(sizes)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replicated_memory_streams_count_towards_the_file_store() {
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = cluster_with(dir.path(), "max_file_store: 8MB").await;
    let context = cluster.jetstream().await;
    let stream = create_stream(&context, &config(3, stream::StorageType::Memory)).await;
    let (stored, error) = fill(&context, 32 * MIB).await;
    assert!((7 * MIB..12 * MIB).contains(&stored), "{stored}: {error}");
    assert!(error.contains("insufficient"), "{error}");
    purge_and_publish(&context, &stream).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_stays_within_its_memory_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let broker = Broker::start(Setup {
        memory_bytes: Some(256 * MIB),
        ..Setup::alone("solo", dir.path())
    })
    .await;
    let mut stalled = Vec::new();
    for _ in 0..25 {
        let mut subscriber = Connection::connect(broker.setup.client_port).await;
        subscriber
            .send(format!("CONNECT {{}}\r\nSUB {SUBJECT} 1\r\n"))
            .await;
        subscriber.flush().await;
        stalled.push(subscriber);
    }
    let context = broker.jetstream().await;
    let stream = create_stream(&context, &config(1, stream::StorageType::Memory)).await;
    let (stored, error) = fill(&context, 512 * MIB).await;
    assert!(stored >= 64 * MIB, "{stored}: {error}");
    assert!(error.contains("insufficient"), "{error}");
    purge_and_publish(&context, &stream).await;
    let peak = peak_memory_bytes(&broker);
    assert!(peak < 256 * MIB, "{peak}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn replicated_streams_are_refused_before_they_exhaust_the_memory() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut setups = Cluster::setups(3, dir.path());
    for setup in &mut setups {
        setup.memory_bytes = Some(32 * MIB);
    }
    let cluster = Cluster::start_with(setups).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &config(3, stream::StorageType::File)).await;
    let mut created = 1;
    let refusal = until("a stream is refused", async || {
        let name = format!("S{created}");
        match context.create_stream(stream_config(&name, 3)).await {
            Err(error) if error.to_string().contains("10028") => Ok(error),
            other => {
                created += usize::from(other.is_ok());
                Err(format!("{created} streams, {:?}", other.err()))
            }
        }
    })
    .await;
    // 13.6 MiB for state, and 144 KiB for each.
    assert!((85..=100).contains(&created), "{created}: {refusal}");
    assert_eq!(fill(&context, MIB).await, (MIB, String::new()));
}

#[tokio::test]
async fn a_stream_needs_a_quota_for_its_storage() {
    let files = tempfile::TempDir::new().unwrap();
    let mut setup = e2e::Setup::alone("broker", files.path());
    "accounts { A { jetstream: {max_file: 4MB, max_mem: 0}, users: [{user: a, password: p}] } }"
        .clone_into(&mut setup.extra);
    let broker = e2e::Broker::start(setup).await;
    let client = e2e::raw::Client::connect(broker.setup.client_port, "a").await;
    let config = |storage| serde_json::json!({"name": "S", "storage": storage});
    let refusal = client.try_api("STREAM.CREATE.S", config("memory")).await;
    assert_eq!(refusal["error"]["err_code"], 10028);
    client.create_stream(config("file")).await;
}
