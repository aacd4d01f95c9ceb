//! Duplicate windows so large that they are stored in page files.

use async_nats::Client;
use serde_json::{Value, json};

use super::content::{FIFTY_YEARS_NS, create_stream, publish};
use super::dead_letters;

/// A stream with dead letters has another state format.
const STREAMS: [&str; 2] = ["IDS", "IDS_AND_LETTERS"];
/// Together more than a page of 1 MiB.
const IDS: u64 = 40;
const ID_BYTES: usize = 30_000;

async fn publish_id(client: &Client, stream: &str, number: u64) -> Value {
    let id = format!("{number:0ID_BYTES$}");
    publish(client, &stream.to_lowercase(), &[("Nats-Msg-Id", &id)], "").await
}

pub async fn write(client: &Client, replicas: usize) {
    for stream in STREAMS {
        // Only the duplicate window remembers the ids.
        let config = json!({"name": stream, "subjects": [stream.to_lowercase()], "max_msgs": 1, "duplicate_window": FIFTY_YEARS_NS});
        create_stream(client, config, replicas).await;
        for number in 1..=IDS {
            publish_id(client, stream, number).await;
        }
    }
    dead_letters::create_worker(client, STREAMS[1], "MISSING").await;
    dead_letters::answer(client, STREAMS[1], &["+TERM"]).await;
    dead_letters::counts(client, STREAMS[1], 1, 0).await;
}

pub async fn resume(client: &Client) {
    dead_letters::counts(client, STREAMS[1], 1, 0).await;
    for stream in STREAMS {
        for number in 1..=IDS + 1 {
            let ack = publish_id(client, stream, number).await;
            assert_eq!(ack["seq"], number, "{stream}");
            assert_eq!(ack["duplicate"] == true, number <= IDS, "{stream}");
        }
    }
}
