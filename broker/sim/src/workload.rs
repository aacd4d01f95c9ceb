//! The clients: publishers with several publishes in flight, one of fast batches, compare-and-set writers, a keeper of
//! keys and who visits them, and consumers that have each acknowledgement confirmed: of a stream that keeps everything, of a
//! work queue, and one that is pushed what it is interested in. In some runs streams copy others (see [`copying`]), and in
//! some a consumer orders by key (see [`ordering`]).

mod batcher;
mod consumer;
pub mod copying;
mod keys;
pub mod ordering;
mod publisher;
mod visitor;

use std::time::Duration;

use bytes::Bytes;
use engine::bus::Outgoing;
use serde_json::json;
use tokio::task::JoinSet;

use crate::broker::World;
use crate::client::Client;
use crate::history::Recorder;
use crate::names::{CONSUMER, EVENTS, JOBS, KEYS, LETTERS, NEWS};

/// Where news are delivered.
pub const PUSHED_TO: &str = "pushed.news";

/// How long a client waits for an answer before it asks again.
const PATIENCE: Duration = Duration::from_secs(2);
/// Longest pause between two messages of a publisher.
const PAUSE_MAX_MS: u64 = 200;
/// So many times as long are pauses once all is well.
const CALM: u32 = 5;
const PUBLISHERS: usize = 3;
const KEEPERS: usize = 2;
/// Longer than any run with all its clock jumps, so that no id is ever forgotten.
const DUPLICATE_WINDOW_NS: i64 = 3_600_000_000_000;

/// Creates the streams and the consumers, however long that takes.
pub async fn prepare(world: &World, seed: u64, is_copying: bool) {
    let mut client = Client::new(world.bus.clone(), "creator", seed);
    let compression = if seed.is_multiple_of(2) { "s2" } else { "none" };
    let events = json!({
        "name": EVENTS, "subjects": ["events.>"], "num_replicas": 3, "storage": "file",
        "retention": "limits", "duplicate_window": DUPLICATE_WINDOW_NS,
        "compression": compression,
        "allow_batched": true,
    });
    let keys = json!({
        "name": KEYS, "subjects": ["keys.>"], "num_replicas": 3, "storage": "file",
        "max_msgs_per_subject": 1, "duplicate_window": DUPLICATE_WINDOW_NS,
        "allow_direct": true,
        "compression": compression,
    });
    let jobs = json!({
        "name": JOBS, "subjects": ["jobs.>"], "num_replicas": 3, "storage": "file",
        "retention": "workqueue", "duplicate_window": DUPLICATE_WINDOW_NS,
        "compression": compression,
    });
    let news = json!({
        "name": NEWS, "subjects": ["news.>"], "num_replicas": 3, "storage": "file",
        "retention": "interest", "duplicate_window": DUPLICATE_WINDOW_NS,
        "compression": compression,
    });
    for config in [events, keys, jobs, news] {
        let name = config["name"].as_str().unwrap_or_default().to_owned();
        insist(&mut client, &format!("STREAM.CREATE.{name}"), &config).await;
    }
    for stream in [EVENTS, JOBS, NEWS] {
        let mut consumer = json!({
            "stream_name": stream,
            "config": {
                "name": CONSUMER, "durable_name": CONSUMER, "ack_policy": "explicit",
                "deliver_policy": "all", "ack_wait": 2_000_000_000u64, "max_ack_pending": 200,
            },
        });
        if stream == NEWS {
            consumer["config"]["deliver_subject"] = json!(PUSHED_TO);
        }
        let subject = format!("CONSUMER.CREATE.{stream}.{CONSUMER}");
        insist(&mut client, &subject, &consumer).await;
    }
    if is_copying {
        copying::prepare(&mut client, compression).await;
    }
}

async fn insist(client: &mut Client, subject: &str, body: &serde_json::Value) {
    loop {
        match client.api(subject, body, PATIENCE).await {
            Some(answer) if answer.get("error").is_none() => return,
            _ => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
}

/// Starts all clients; they work until the set is dropped.
pub fn start(world: &World, history: &Recorder, seed: u64, is_copying: bool) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    let client = |name: &str| Client::new(world.bus.clone(), name, seed);
    for number in 0..PUBLISHERS {
        let publisher = client(&format!("publisher-{number}"));
        clients.spawn(publisher::run(publisher, history.clone(), EVENTS));
    }
    clients.spawn(batcher::run(client("batcher"), history.clone()));
    let letters = is_copying.then_some(LETTERS);
    for stream in [JOBS, NEWS].into_iter().chain(letters) {
        let publisher = client(&format!("publisher-{stream}"));
        clients.spawn(publisher::run(publisher, history.clone(), stream));
    }
    for number in 0..2 {
        let publisher = client(&format!("comparer-{number}"));
        clients.spawn(publisher::compare_and_set(publisher, history.clone()));
    }
    for number in 0..KEEPERS {
        let keeper = client(&format!("keeper-{number}"));
        clients.spawn(keys::run(keeper, history.clone()));
    }
    for (name, read) in [
        ("visitor", visitor::Read::Api),
        ("getter", visitor::Read::Direct),
    ] {
        clients.spawn(visitor::run(client(name), history.clone(), read));
    }
    for stream in [EVENTS, JOBS] {
        let reader = client(&format!("consumer-{stream}"));
        clients.spawn(consumer::run(reader, history.clone(), stream));
    }
    clients.spawn(consumer::listen(client("listener"), history.clone(), NEWS));
    clients
}

/// The payload is unique, and sometimes longer than a block of the disk.
fn payload(client: &mut Client, number: u64) -> Bytes {
    let filling = client.dice().roll(1500) as usize;
    let mut text = format!("{}-{number}-", client.name());
    text.extend(std::iter::repeat_n('x', filling));
    Bytes::from(text)
}

async fn pause(client: &mut Client, history: &Recorder) {
    let pause_ms = client.dice().roll(PAUSE_MAX_MS);
    rest(history, Duration::from_millis(pause_ms)).await;
}

/// A pause of this length, or a longer one if all is well.
async fn rest(history: &Recorder, pause: Duration) {
    let times = match history.write(|history| history.is_calm) {
        true => CALM,
        false => 1,
    };
    tokio::time::sleep(times * pause).await;
}

/// What a stream says to a publish.
enum Outcome {
    Stored { seq: u64 },
    Refused,
    Silence,
}

async fn publish(
    client: &mut Client,
    subject: &str,
    headers: &[(&'static str, String)],
    payload: &Bytes,
) -> Outcome {
    let mut block = wire::headers::Builder::new();
    for (name, value) in headers {
        block = block.add(name, value);
    }
    let message = Outgoing {
        headers: Bytes::from(block.build()),
        ..Outgoing::new(subject.to_owned(), payload.clone())
    };
    let Some(answer) = client.request(message, PATIENCE).await else {
        return Outcome::Silence;
    };
    let answer: serde_json::Value = serde_json::from_slice(&answer.payload).unwrap_or_default();
    if answer.get("error").is_some() {
        return Outcome::Refused;
    }
    match answer["seq"].as_u64() {
        Some(seq) => Outcome::Stored { seq },
        None => Outcome::Silence,
    }
}
