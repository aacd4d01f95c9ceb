//! What lies on the disk: compressed if a stream asks for it, encrypted if there is a key.

use std::path::Path;
use std::time::Duration;

use async_nats::jetstream::{Context, stream};
use e2e::{Broker, DEADLINE, Setup, read_stream, until, within};

/// Begins every payload.
const PAYLOAD: &str = "for your eyes only";
const SUBJECT: &str = "hush.hush";
const MESSAGES: usize = 300;
/// All together fill several segments and are more than the log keeps without a checkpoint.
const PAYLOAD_BYTES: usize = 120_000;

/// Time between two searches of the disk.
const LOOK_EVERY: Duration = Duration::from_secs(1);

fn payload(number: usize) -> String {
    let line = format!("{PAYLOAD}: {number}\n");
    line.repeat(PAYLOAD_BYTES / line.len())
}

/// A broker with a key, and perhaps the one before.
fn with_key(setup: &Setup, key: &str) -> Setup {
    let store_dir = &setup.store_dir;
    Setup {
        extra: format!("jetstream {{ store_dir: {store_dir:?}, {key} }}\n"),
        ..setup.clone()
    }
}

/// What `look` finds out about each file below a directory.
fn files<T>(dir: &Path, look: &impl Fn(&[u8]) -> T) -> std::io::Result<Vec<T>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        match path.is_dir() {
            true => found.extend(files(&path, look)?),
            false => match std::fs::read(&path) {
                Ok(bytes) => found.push(look(&bytes)),
                // The broker replaces files while it runs.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            },
        }
    }
    Ok(found)
}

/// Whether any file below a directory has a payload or a subject that people can read.
fn shows_something(dir: &Path) -> std::io::Result<bool> {
    let holds = |bytes: &[u8], text: &str| memchr::memmem::find(bytes, text.as_bytes()).is_some();
    let found = files(dir, &|bytes| holds(bytes, PAYLOAD) || holds(bytes, SUBJECT))?;
    Ok(found.contains(&true))
}

fn fingerprints(dir: &Path) -> Vec<u32> {
    let mut all = files(dir, &crc32fast::hash).expect("readable");
    all.sort();
    all
}

async fn check(context: &Context) {
    let read = read_stream(context, "ORDERS").await;
    assert_eq!(read.messages.len(), MESSAGES);
    for (number, (_, message)) in read.messages.iter().enumerate() {
        assert!(message == payload(number).as_bytes(), "message {number}");
    }
}

async fn filled(broker: &Broker, compression: stream::Compression) -> Context {
    let context = broker.jetstream().await;
    let config = stream::Config {
        name: "ORDERS".into(),
        subjects: vec![SUBJECT.into()],
        compression: Some(compression),
        ..Default::default()
    };
    context.create_stream(config).await.expect("created");
    for number in 0..MESSAGES {
        let acked = context.publish(SUBJECT, payload(number).into()).await;
        acked.expect("sent").await.expect("stored");
    }
    context
}

async fn started(setup: Setup) -> (Broker, Context) {
    let broker = Broker::start(setup).await;
    let context = broker.jetstream().await;
    (broker, context)
}

async fn refused(setup: Setup, why: &str) {
    let before = fingerprints(&setup.store_dir);
    let mut broker = Broker::spawn(setup);
    assert!(!broker.exited().await.success());
    assert!(broker.log().contains(why), "{}", broker.log());
    let after = fingerprints(&broker.setup.store_dir);
    assert!(before == after, "something was changed");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_key_hides_everything_and_can_be_changed() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let plain = Setup::alone("solo", dir.path());
    let broker = Broker::start(plain.clone()).await;
    filled(&broker, stream::Compression::None).await;
    broker.kill().await;
    let store = plain.store_dir.clone();
    assert!(shows_something(&store).expect("readable"));

    let old = with_key(&plain, "key: old");
    let (broker, context) = started(old.clone()).await;
    broker.logs("Encryption:      ChaCha20-Poly1305").await;
    check(&context).await;
    let look = async || match shows_something(&store)? {
        true => Err(std::io::Error::other("something still is")),
        false => Ok(()),
    };
    within(DEADLINE, LOOK_EVERY, "nothing is readable any more", look).await;
    check(&context).await;
    broker.kill().await;

    refused(plain.clone(), "is encrypted: set its encryption key").await;
    refused(
        with_key(&plain, "key: new"),
        "is encrypted with a different key",
    )
    .await;
    // Killed at any moment, the change of keys goes on with the next start.
    let change = with_key(&plain, "key: new, prev_key: old, cipher: aes");
    for moment in ["Starting nats-server", "Starting JetStream", "JETSTREAM"] {
        let broker = Broker::spawn(change.clone());
        broker.logs(moment).await;
        broker.kill().await;
    }
    let (broker, context) = started(change).await;
    check(&context).await;
    broker.kill().await;
    refused(old, "is encrypted with a different key").await;
    let (broker, context) = started(with_key(&plain, "key: new, cipher: aes")).await;
    check(&context).await;
    assert!(!shows_something(&store).expect("readable"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_compressed_stream_takes_less_room() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let setup = Setup::alone("solo", dir.path());
    let broker = Broker::start(setup).await;
    let context = filled(&broker, stream::Compression::S2).await;
    let streams = broker.setup.store_dir.join("jetstream/streams");
    let all_bytes = MESSAGES * PAYLOAD_BYTES;
    until("finished segments are compressed", async || {
        // Less than one segment is left as it was.
        match files(&streams, &<[u8]>::len)?.into_iter().sum::<usize>() {
            bytes if bytes < all_bytes / 2 => Ok(()),
            bytes => Err(std::io::Error::other(format!(
                "{bytes} of {all_bytes} bytes"
            ))),
        }
    })
    .await;
    let mut stream = context.get_stream("ORDERS").await.expect("there");
    let reported = stream.info().await.expect("answered").state.bytes;
    let expected = |number| 30 + SUBJECT.len() + payload(number).len();
    assert_eq!(reported, (0..MESSAGES).map(expected).sum::<usize>() as u64);
    check(&context).await;
    let (broker, context) = started(broker.kill().await).await;
    check(&context).await;
    broker.stop().await;
}
