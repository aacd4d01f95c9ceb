//! A consumer that was restored with so many pending messages that they took several log entries.

use async_nats::Client;
use futures::StreamExt as _;
use serde_json::{Value, json};

use super::content::{acknowledge, create_consumer, create_stream, holds, pull};
use super::{api, stream_backup, try_api};
use crate::until;

pub const STREAM: &str = "TASKS";
const CONSUMER: &str = "TASKS.worker";
/// All are pending. The consumer's own log entry holds the first 2,048.
const LAST: u64 = 2_056;
/// Earlier messages are purged after the restore, which keeps the inventory small.
const FIRST_KEPT: u64 = 2_041;

async fn has_pending(client: &Client, count: u64) {
    until(&format!("{CONSUMER} has {count} pending"), async || {
        let info = try_api(client, &format!("CONSUMER.INFO.{CONSUMER}"), &Value::Null).await?;
        (info["num_ack_pending"] == count)
            .then_some(())
            .ok_or(info.to_string())
    })
    .await;
}

async fn deliver_all(client: &Client) {
    let inbox = client.new_inbox();
    let deliveries = client.subscribe(inbox.clone()).await.expect("subscribed");
    let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{CONSUMER}");
    let request = json!({"batch": LAST}).to_string();
    let sent = client.publish_with_reply(subject, inbox, request.into());
    sent.await.expect("sent");
    has_pending(client, LAST).await;
    let mut deliveries = deliveries.take(LAST as usize);
    let mut last = None;
    while let Some(delivery) = deliveries.next().await {
        last = Some(delivery);
    }
    // The confirmation shows that the deliveries are committed, so the backup has them.
    acknowledge(client, last.expect("a delivery"), "+WPI").await;
}

pub async fn write(client: &Client, replicas: usize) {
    let config = json!({"name": STREAM, "subjects": ["tasks"]});
    create_stream(client, config, replicas).await;
    for seq in 1..=LAST {
        let sent = client.publish("tasks", seq.to_string().into());
        sent.await.expect("sent");
    }
    holds(client, STREAM, LAST).await;
    create_consumer(client, STREAM, "worker", json!({"max_ack_pending": LAST})).await;
    deliver_all(client).await;

    let info = api(client, "STREAM.INFO.TASKS", Value::Null).await;
    let backup = stream_backup::take(client, STREAM).await;
    api(client, "STREAM.DELETE.TASKS", Value::Null).await;
    stream_backup::restore(client, &info, backup).await;
    has_pending(client, LAST).await;
    api(client, "STREAM.PURGE.TASKS", json!({"seq": FIRST_KEPT})).await;
    has_pending(client, LAST - FIRST_KEPT + 1).await;
}

/// The messages of both log entries are still pending, so a NAK has each of them delivered again.
pub async fn resume(client: &Client) {
    has_pending(client, LAST - FIRST_KEPT + 1).await;
    for seq in FIRST_KEPT..=LAST {
        let subject = format!("$JS.ACK.{CONSUMER}.1.{seq}.{seq}.0.0");
        client.publish(subject, "-NAK".into()).await.expect("sent");
        let message = pull(client, CONSUMER).await;
        assert_eq!(message.payload, seq.to_string());
        acknowledge(client, message, "+ACK").await;
    }
    has_pending(client, 0).await;
}
