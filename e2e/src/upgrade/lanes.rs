//! Consumers with per-key order, fairness and priorities, whose keys an old release left in every state.

use async_nats::Client;
use serde_json::{Value, json};

use super::content::{FIFTY_YEARS_NS, acknowledge, create_consumer, create_stream, publish, pull};
use super::{api, try_api};
use crate::until;

/// Orders by subject, and shares deliveries among the carriers.
const TRACKER: &str = "PARCELS.tracker";
/// Serves `rail`, then `air`, then the rest.
const URGENT: &str = "PARCELS.urgent";
/// Each key is a carrier and the state in which `TRACKER` leaves it.
const BLOCKED: &str = "parcels.air.blocked";
const BUSY: &str = "parcels.sea.busy";
const DELAYED: &str = "parcels.air.delayed";
const FREE: &str = "parcels.rail.free";
/// Each has two messages, in this order.
const KEYS: [&str; 4] = [BLOCKED, BUSY, DELAYED, FREE];

/// Expects this message next, and sends a response to its ack subject.
pub(super) async fn consume(
    client: &Client,
    consumer: &str,
    key: &str,
    payload: &str,
    response: &str,
) {
    let message = pull(client, consumer).await;
    assert_eq!(
        (message.subject.as_str(), &message.payload[..]),
        (key, payload.as_bytes())
    );
    acknowledge(client, message, response).await;
}

/// Waits until `TRACKER` reports these numbers of lanes, active keys, blocked keys and delayed messages.
async fn counts(client: &Client, expected: [u64; 4]) {
    until(&format!("{TRACKER} counts {expected:?}"), async || {
        let info = try_api(client, &format!("CONSUMER.INFO.{TRACKER}"), &Value::Null).await?;
        let found = ["lanes", "active_keys", "blocked_keys", "delayed"]
            .map(|it| info["scheduling"][it].as_u64());
        (found == expected.map(Some))
            .then_some(())
            .ok_or(info.to_string())
    })
    .await;
}

pub async fn write(client: &Client, replicas: usize) {
    let config = json!({"name": "PARCELS", "subjects": ["parcels.*.*"]});
    create_stream(client, config, replicas).await;
    let metadata = json!({"weir.dev/order-by": "subject", "weir.dev/fair-by": "2", "weir.dev/max-delayed": "10"});
    let config = json!({"max_deliver": 2, "metadata": metadata});
    create_consumer(client, "PARCELS", "tracker", config).await;
    let delay = format!("-NAK {}", json!({"delay": FIFTY_YEARS_NS}));
    let responses = [
        &["-NAK", "-NAK"][..],
        &["+WPI"],
        &[delay.as_str()],
        &["+ACK"],
    ];
    for (key, responses) in KEYS.into_iter().zip(responses) {
        for payload in ["1", "2"] {
            publish(client, key, &[], payload).await;
        }
        for response in responses {
            consume(client, TRACKER, key, "1", response).await;
        }
    }
    counts(client, [4, 2, 1, 1]).await;

    let metadata = json!({"weir.dev/priorities": "parcels.rail.*, parcels.air.*", "weir.dev/priority-mode": "strict"});
    create_consumer(client, "PARCELS", "urgent", json!({"metadata": metadata})).await;
    consume(client, URGENT, FREE, "1", "+ACK").await;
}

/// Every waiting message is delivered once, and none before its key is free.
pub async fn resume(client: &Client) {
    for (key, payloads) in [
        (FREE, &["2"][..]),
        (BLOCKED, &["1", "2"]),
        (DELAYED, &["1", "2"]),
        (BUSY, &["1", "2"]),
    ] {
        for payload in payloads {
            consume(client, URGENT, key, payload, "+ACK").await;
        }
    }

    counts(client, [4, 2, 1, 1]).await;
    consume(client, TRACKER, FREE, "2", "+ACK").await;
    // New keys overtake the older messages of their carriers only if those are still held back.
    for key in ["parcels.air.new", "parcels.sea.new"] {
        publish(client, key, &[], "1").await;
        consume(client, TRACKER, key, "1", "+ACK").await;
    }
    let release = format!("CONSUMER.RELEASE.{TRACKER}");
    assert_eq!(
        api(client, &release, json!({"key": BLOCKED})).await["released"],
        1
    );
    consume(client, TRACKER, BLOCKED, "2", "+ACK").await;
    for (key, stream_seq, consumer_seq) in [(BUSY, 3, 3), (DELAYED, 5, 4)] {
        let subject = format!("$JS.ACK.{TRACKER}.1.{stream_seq}.{consumer_seq}.0.0");
        until("the late ack is confirmed", async || {
            client.request(subject.clone(), "+ACK".into()).await
        })
        .await;
        consume(client, TRACKER, key, "2", "+ACK").await;
    }
    counts(client, [0; 4]).await;
}
