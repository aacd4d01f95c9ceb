//! A consumer with per-key order, whose largest tenant has messages both in lanes and in a backlog.

use async_nats::Client;
use serde_json::{Value, json};

use super::api;
use super::content::{create_consumer, create_stream, holds, publish};
use super::lanes::consume;
use crate::until;

pub const STREAM: &str = "SHIPMENTS";
/// Orders by subject, and shares deliveries among the tenants.
const CONSUMER: &str = "SHIPMENTS.packer";
/// The large tenant's messages, each with a key of its own. Those beyond 10,000 queued lanes wait in its backlog.
const LAST: u64 = 10_010;
/// Earlier messages are purged once the backlog exists, which keeps the inventory small.
const FIRST_KEPT: u64 = 9_995;
const SMALL_TENANT: &str = "shipments.small.1";

fn key(seq: u64) -> String {
    format!("shipments.large.{seq}")
}

pub async fn write(client: &Client, replicas: usize) {
    let config = json!({"name": STREAM, "subjects": ["shipments.*.*"]});
    create_stream(client, config, replicas).await;
    for seq in 1..=LAST {
        client.publish(key(seq), "".into()).await.expect("sent");
    }
    publish(client, SMALL_TENANT, &[], "").await;
    holds(client, STREAM, LAST + 1).await;
    let metadata = json!({"weir.dev/order-by": "subject", "weir.dev/fair-by": "2"});
    create_consumer(client, STREAM, "packer", json!({"metadata": metadata})).await;
    // To reach the small tenant, the cursor passes all messages of the large one.
    for key in [&key(1), SMALL_TENANT] {
        consume(client, CONSUMER, key, "", "+ACK").await;
    }
    api(client, "STREAM.PURGE.SHIPMENTS", json!({"seq": FIRST_KEPT})).await;
    // The lanes of the purged messages close over several turns.
    until("the ack floor has passed the purged messages", async || {
        let info = api(client, &format!("CONSUMER.INFO.{CONSUMER}"), Value::Null).await;
        (info["ack_floor"]["stream_seq"] == FIRST_KEPT - 1)
            .then_some(())
            .ok_or(info)
    })
    .await;
    // The confirmation of this ack shows that all earlier progress is committed.
    consume(client, CONSUMER, &key(FIRST_KEPT), "", "+ACK").await;
}

/// The messages of the lanes and of the backlog are delivered once, in their order.
pub async fn resume(client: &Client) {
    let info = api(client, &format!("CONSUMER.INFO.{CONSUMER}"), Value::Null).await;
    assert_eq!(info["num_pending"], LAST - FIRST_KEPT, "{info}");
    let new = key(LAST + 1);
    publish(client, &new, &[], "").await;
    for key in (FIRST_KEPT + 1..=LAST).map(key).chain([new]) {
        consume(client, CONSUMER, &key, "", "+ACK").await;
    }
}
