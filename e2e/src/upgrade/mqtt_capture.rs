//! A QoS 2 publish that an old release stored in a stream with `wait_for_streams`, and that its device has not released.

use std::time::Duration;

use serde_json::json;

use super::content::create_stream;
use super::mqtt::{listen_with, open};
use crate::mqtt::Version::V5;
use crate::mqtt::{Connect, Message, PUBREC};
use crate::{Setup, read_stream};

/// So short that only the session prevents a duplicate.
const DUPLICATE_WINDOW: Duration = Duration::from_millis(100);
const PACKET_ID: u16 = 77;

/// Gives each broker an MQTT listener that waits for streams, and returns their ports.
pub fn listen(setups: &mut [Setup]) -> Vec<u16> {
    listen_with(setups, "wait_for_streams: true")
}

fn meter() -> Connect {
    Connect::new(V5, "meter").persistent()
}

fn reading(payload: &str) -> Message {
    Message::new("readings", payload, 2).numbered(PACKET_ID)
}

pub async fn write(port: u16, nats: &async_nats::Client, replicas: usize) {
    let config = json!({"name": "READINGS", "subjects": ["readings"], "duplicate_window": DUPLICATE_WINDOW.as_nanos() as u64});
    create_stream(nats, config, replicas).await;
    let mut device = open(meter(), port, false).await;
    device.send(reading("unreleased").encode(V5)).await;
    assert_eq!(device.acknowledgement(PUBREC, PACKET_ID).await, Some(0));
    // The session store confirms this after it has recorded the commit of the first.
    assert_eq!(device.publish(reading("released").numbered(1)).await, 0);
    device.disconnect().await;

    // Only a publish that was waited for has a generated id.
    let context = async_nats::jetstream::new(nats.clone());
    let stream = context
        .get_stream_no_info("READINGS")
        .await
        .expect("a name");
    let stored = stream.get_raw_message(1).await.expect("the first reading");
    assert!(stored.headers.get("Nats-Msg-Id").is_some(), "{stored:?}");
}

/// The repeat is not stored, and the next publish with its packet identifier is.
pub async fn resume(port: u16, nats: &async_nats::Client) {
    let mut device = open(meter(), port, true).await;
    let repeated = Message {
        duplicate: true,
        ..reading("unreleased")
    };
    for message in [repeated, reading("new")] {
        assert_eq!(device.publish(message).await, 0);
    }
    let stored = read_stream(&async_nats::jetstream::new(nats.clone()), "READINGS").await;
    let payloads: Vec<_> = stored.messages.into_iter().map(|(_, it)| it).collect();
    assert_eq!(payloads, ["unreleased", "released", "new"]);
}
