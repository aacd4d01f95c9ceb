//! Everything that the JetStream API shows of an account, as one JSON document.

use std::path::Path;

use async_nats::Client;
use serde_json::{Value, json};

use super::{api, try_api};
use crate::until;

/// Longer payloads are recorded by length and checksum.
const PAYLOAD_CHARS_MAX: usize = 512;
/// More deleted sequences than this are recorded only by their number.
const DELETED_LISTED_MAX: u64 = 10_000;
const CONSUMER_FIELDS: [&str; 9] = [
    "config",
    "created",
    "delivered",
    "ack_floor",
    "num_ack_pending",
    "num_redelivered",
    "num_pending",
    "paused",
    "stream_name",
];
/// Fields that describe the running server or its ephemeral consumers rather than stored data.
const VOLATILE: [&str; 4] = ["consumer_count", "last_active", "_nats.ver", "_nats.level"];

/// All streams by name, except for the MQTT journal, which brokers write to by themselves.
pub async fn take(client: &Client) -> Value {
    let names = api(client, "STREAM.NAMES", json!({})).await;
    let mut streams = json!({});
    for name in names["streams"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .filter(|name| *name != super::mqtt::STREAM)
    {
        streams[name] = of_stream(client, name).await;
    }
    streams
}

pub async fn save(client: &Client, file: &Path) {
    let inventory = take(client).await;
    std::fs::write(file, format!("{inventory:#}")).expect("written");
}

/// A stream's configuration, state, consumers and messages.
pub async fn of_stream(client: &Client, name: &str) -> Value {
    let call = format!("STREAM.INFO.{name}");
    let mut info = api(client, &call, Value::Null).await;
    let lists_deleted = info["state"]["num_deleted"].as_u64().unwrap_or(0) <= DELETED_LISTED_MAX;
    if lists_deleted {
        info = api(client, &call, json!({"deleted_details": true})).await;
    }
    let state = &info["state"];
    let listed = until("all consumers are listed", async || {
        let list = try_api(client, &format!("CONSUMER.LIST.{name}"), &json!({})).await?;
        let is_complete = list["missing"].as_array().is_none_or(Vec::is_empty);
        list["consumers"]
            .as_array()
            .cloned()
            .filter(|_| is_complete)
            .ok_or(list.to_string())
    });
    let mut consumers = json!({});
    for consumer in listed.await {
        if let Some(durable) = consumer["config"]["durable_name"].as_str() {
            consumers[durable] = CONSUMER_FIELDS
                .into_iter()
                .map(|field| (field, consumer[field].clone()))
                .collect();
        }
    }
    let number = |field: &str| state[field].as_u64().expect("a number");
    let deleted = state["deleted"].as_array().cloned().unwrap_or_default();
    let mut messages = Vec::new();
    if lists_deleted {
        for seq in number("first_seq").max(1)..=number("last_seq") {
            if !deleted.contains(&seq.into()) {
                messages.push(message(client, name, json!({"seq": seq})).await);
            }
        }
    } else {
        let mut seq = number("first_seq");
        for _ in 0..number("messages") {
            let next = message(client, name, json!({"seq": seq, "next_by_subj": ">"})).await;
            seq = next["seq"].as_u64().expect("a number") + 1;
            messages.push(next);
        }
    }
    assert_eq!(messages.len() as u64, number("messages"), "{name}");
    json!({"config": info["config"], "created": info["created"], "state": state, "consumers": consumers, "messages": messages})
}

async fn message(client: &Client, stream: &str, request: Value) -> Value {
    let mut message =
        api(client, &format!("STREAM.MSG.GET.{stream}"), request).await["message"].take();
    if let Some(data) = message["data"]
        .as_str()
        .filter(|data| data.len() > PAYLOAD_CHARS_MAX)
    {
        message["data"] = json!({"length": data.len(), "crc32": crc32fast::hash(data.as_bytes())});
    }
    // Recorded even if absent, so that headers or a payload cannot appear unnoticed.
    ["subject", "seq", "time", "hdrs", "data"]
        .into_iter()
        .map(|field| (field, message[field].take()))
        .collect()
}

/// Panics unless each stream of an inventory is preserved.
pub async fn assert_streams(client: &Client, expected: &Value) {
    for (stream, expected) in expected.as_object().expect("streams") {
        assert_preserved(stream, expected, &of_stream(client, stream).await);
    }
}

/// Panics unless `found` has all of `expected`. Objects may have gained fields.
pub fn assert_preserved(path: &str, expected: &Value, found: &Value) {
    match (expected, found) {
        (Value::Object(expected), Value::Object(_)) => {
            for (key, expected) in expected
                .iter()
                .filter(|(key, _)| !VOLATILE.contains(&key.as_str()))
            {
                assert_preserved(&format!("{path}.{key}"), expected, &found[key]);
            }
        }
        (Value::Array(expected), Value::Array(found)) => {
            assert_eq!(found.len(), expected.len(), "length of {path}");
            for (index, (expected, found)) in expected.iter().zip(found).enumerate() {
                assert_preserved(&format!("{path}[{index}]"), expected, found);
            }
        }
        _ => assert_eq!(found, expected, "{path}"),
    }
}
