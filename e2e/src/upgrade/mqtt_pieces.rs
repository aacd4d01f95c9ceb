//! An MQTT session that exceeds one command of the log, so that a checkpoint of the journal stores it in pieces.
//!
//! Each queued message holds the identifiers of all matching subscriptions, which makes the session large and lets it
//! compress well.

use serde_json::Value;

use super::api;
use super::mqtt::{STREAM, open};
use crate::mqtt::Version::V5;
use crate::mqtt::id::SUBSCRIPTION_IDENTIFIER;
use crate::mqtt::{Connect, Message, Properties};

/// The session has a filter for each way to put `+` into the levels of one topic.
const LEVELS: usize = 13;
const FILTERS: usize = 1 << LEVELS;
/// The highest identifier, which takes four bytes.
const IDENTIFIER: u32 = (1 << 28) - 1;
/// Their identifiers take 31 MiB, and the largest command has 30 MiB.
const MESSAGES: usize = (31 << 20) / (4 * FILTERS);
const OVERWRITE_BYTES: usize = 900_000;
const OVERWRITES_MAX: usize = 500;

/// Each bit of `wildcards` turns a level into `+`.
fn filter(wildcards: usize) -> String {
    let levels = (0..LEVELS).map(|level| ["a", "+"][(wildcards >> level) & 1]);
    Vec::from_iter(levels).join("/")
}

fn absent_device() -> Connect {
    Connect::new(V5, "absent").persistent()
}

async fn journal_seq(nats: &async_nats::Client, field: &str) -> u64 {
    let info = api(nats, &format!("STREAM.INFO.{STREAM}"), Value::Null).await;
    info["state"][field].as_u64().expect("a number")
}

pub async fn write(port: u16, nats: &async_nats::Client) {
    let mut device = open(absent_device(), port, false).await;
    let filters = Vec::from_iter((0..FILTERS).map(filter));
    let subscriptions = Vec::from_iter(filters.iter().map(|filter| (filter.as_str(), 1)));
    let identifier = Properties::of(SUBSCRIPTION_IDENTIFIER, IDENTIFIER);
    let granted = device.subscribe_with(&subscriptions, &identifier).await;
    assert_eq!(granted, [1; FILTERS]);
    device.disconnect().await;

    let mut publisher = open(Connect::new(V5, "publisher"), port, false).await;
    for number in 0..MESSAGES {
        let message = Message::new(&filter(0), number.to_string(), 1);
        assert_eq!(publisher.publish(message).await, 0);
    }
    // Overwrites make the journal obsolete, until a checkpoint replaces all of it.
    let queued_seq = journal_seq(nats, "last_seq").await;
    let overwrite = Message::new("overwritten", vec![0; OVERWRITE_BYTES], 1).retained();
    for _ in 0..OVERWRITES_MAX {
        if journal_seq(nats, "first_seq").await > queued_seq {
            return publisher.disconnect().await;
        }
        assert!(publisher.publish(overwrite.clone()).await < 0x80);
    }
    panic!("the journal is not checkpointed");
}

/// The device gets every queued message, with the identifiers of all its subscriptions.
pub async fn resume(port: u16) {
    let mut device = open(absent_device(), port, true).await;
    for number in 0..MESSAGES {
        let message = device.receive().await;
        assert_eq!(message.text(), number.to_string());
        let identifiers = message.properties.all(SUBSCRIPTION_IDENTIFIER);
        assert_eq!(identifiers.len(), FILTERS);
    }
    device.disconnect().await;
}
