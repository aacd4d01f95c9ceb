//! Payloads that stay in the files of the WAL, on a real file system.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::mqtt::Version::V311;
use e2e::mqtt::{Connect, Message};
use e2e::upgrade::files;
use e2e::{Broker, Setup, create_stream, free_port, stream_config, until};

use crate::mqtt_replicas::resume;

const STREAMS: [&str; 2] = ["A", "B"];
/// Of each stream. Together they fill more than a WAL segment.
const MESSAGES: u64 = 20;

fn payload(stream: &str, seq: u64) -> String {
    format!("<{stream}{seq:02}>").repeat(100_000)
}

async fn assert_complete(broker: &Broker, name: &str) {
    let context = broker.jetstream().await;
    let stream = context.get_stream(name).await.unwrap();
    for seq in 1..=MESSAGES {
        let message = stream.get_raw_message(seq).await.unwrap();
        assert!(message.payload == payload(name, seq), "{name} {seq}");
    }
}

/// Waits for a link whose other names are gone, and of which a third is freed.
async fn until_trimmed(store_dir: &Path) {
    until("a shared file is trimmed", async || {
        let mut links = files(store_dir, ".wal")
            .into_iter()
            .flat_map(std::fs::metadata);
        links
            .find(|it| it.nlink() == 1 && it.blocks() * 512 < it.len() / 3 * 2)
            .ok_or("none is")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn they_survive_a_kill_a_copy_and_the_deletion_of_another_stream() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(Setup::alone("solo", dir.path())).await;
    let context = broker.jetstream().await;
    for name in STREAMS {
        create_stream(&context, &stream_config(name, 1)).await;
    }
    for seq in 1..=MESSAGES {
        for name in STREAMS {
            let ack = context.publish(name.to_lowercase(), payload(name, seq).into());
            ack.await.unwrap().await.unwrap();
        }
    }
    let setup = Broker::start(broker.kill().await).await.stop().await;
    // With and without the hard links.
    for flag in ["-a", "-r"] {
        let mut copy = setup.clone();
        copy.store_dir = dir.path().join(format!("copy{flag}"));
        let copied = Command::new("cp")
            .arg(flag)
            .args([&setup.store_dir, &copy.store_dir])
            .status();
        assert!(copied.unwrap().success());
        let broker = Broker::start(copy).await;
        assert_complete(&broker, "B").await;
        broker.jetstream().await.delete_stream("B").await.unwrap();
        until_trimmed(&broker.setup.store_dir).await;
        let broker = Broker::start(broker.kill().await).await;
        assert_complete(&broker, "A").await;
        broker.kill().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flipped_bit_in_one_of_them_loses_only_that_message() {
    const CORRUPT: u64 = 12;
    let payload = |seq: u64| format!("<{seq:03}>").repeat(8_000);
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(Setup::alone("solo", dir.path())).await;
    let context = broker.jetstream().await;
    create_stream(&context, &stream_config("A", 1)).await;
    for seq in 1..=MESSAGES {
        let ack = context.publish("a", payload(seq).into());
        ack.await.unwrap().await.unwrap();
    }
    let setup = broker.stop().await;
    let logs = files(&setup.store_dir, ".wal");
    let is_link = |path: &&PathBuf| path.iter().any(|part| part == "streams");
    let link = logs.iter().find(is_link).expect("payloads are borrowed");
    let mut bytes = std::fs::read(link).unwrap();
    let text = &payload(CORRUPT).into_bytes()[..10];
    let place = bytes.windows(text.len()).position(|it| it == text);
    bytes[place.unwrap() + 100] ^= 1;
    std::fs::write(link, bytes).unwrap();

    let broker = Broker::start(setup).await;
    broker.logs("corrupt").await;
    let context = broker.jetstream().await;
    let stream = context.get_stream("A").await.unwrap();
    for seq in 1..=MESSAGES {
        let served = stream.get_raw_message(seq).await.ok().map(|it| it.payload);
        let expected = (seq != CORRUPT).then(|| payload(seq).into());
        assert!(served == expected, "{seq}");
    }
    let ack = context.publish("a", "more".into()).await.unwrap();
    assert_eq!(ack.await.unwrap().sequence, MESSAGES + 1);
    broker.kill().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_queue_of_an_mqtt_session_borrows_them_and_survives_a_restart() {
    // Each has 20 kB, which is too little to be borrowed outside a stretch.
    let payloads = Vec::from_iter((0..MESSAGES).map(|seq| format!("<{seq:03}>").repeat(4_000)));
    let dir = tempfile::tempdir().unwrap();
    let port = free_port();
    let mut setup = Setup::alone("solo", dir.path());
    setup.extra += &format!("mqtt {{ listen: '127.0.0.1:{port}' }}\n");
    let broker = Broker::start(setup).await;
    let (mut reader, _) = resume(Connect::new(V311, "reader"), port).await;
    reader.subscribe("a", 1).await;
    reader.disconnect().await;
    let (mut writer, _) = resume(Connect::new(V311, "writer"), port).await;
    for payload in &payloads {
        let message = Message::new("a", payload, 1);
        assert_eq!(writer.publish(message).await, 0);
    }
    let setup = broker.stop().await;
    let logs = files(&setup.store_dir, ".wal");
    let has_link = (logs.iter()).any(|path| path.iter().any(|part| part == "streams"));
    assert!(has_link, "the payloads were copied");

    let broker = Broker::start(setup).await;
    let (mut reader, _) = resume(Connect::new(V311, "reader"), port).await;
    for (seq, payload) in payloads.iter().enumerate() {
        assert!(reader.receive().await.text() == payload, "{seq}");
    }
    broker.kill().await;
}
