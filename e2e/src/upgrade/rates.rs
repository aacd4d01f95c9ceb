//! Consumers that have used up their delivery rate, and one that has a lease on a key.

use async_nats::{Client, StatusCode};
use futures::StreamExt as _;
use serde_json::{Value, json};

use super::api;
use super::content::{create_consumer, create_stream, publish};
use super::lanes::consume;
use crate::until;

pub const STREAM: &str = "CALLS";
/// It allows no second delivery while a test runs.
const SLOW_RATE: &str = "1/9999h";
/// Each consumer with a rate, its metadata key, and the field of its info that shows it.
const LIMITED: [(&str, &str, &str); 2] = [
    ("total", "weir.dev/max-deliveries", "max_deliveries"),
    (
        "tenant",
        "weir.dev/max-deliveries-per-tenant",
        "max_deliveries_per_tenant",
    ),
];
/// Orders by subject. The first message of `KEY` is deleted while its worker has it.
const ORDERED: &str = "CALLS.ordered";
const KEY: &str = "calls.first";
const EMPTY_PULL_EXPIRES_NS: u64 = 200_000_000;

/// Creates or updates a consumer.
async fn set_rate(client: &Client, consumer: &str, key: &str, rate: &str) {
    let metadata = json!({"weir.dev/fair-by": "2", key: rate});
    create_consumer(client, STREAM, consumer, json!({"metadata": metadata})).await;
}

async fn assert_delivers_nothing(client: &Client, consumer: &str) {
    let inbox = client.new_inbox();
    let mut replies = client.subscribe(inbox.clone()).await.expect("subscribed");
    let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{consumer}");
    let request = json!({"batch": 1, "expires": EMPTY_PULL_EXPIRES_NS}).to_string();
    let sent = client.publish_with_reply(subject, inbox, request.into());
    sent.await.expect("sent");
    let reply = until("the pull ends", async || replies.next().await.ok_or(())).await;
    assert_eq!(
        reply.status,
        Some(StatusCode::TIMEOUT),
        "{consumer}: {reply:?}"
    );
}

pub async fn write(client: &Client, replicas: usize) {
    let config = json!({"name": STREAM, "subjects": ["calls.*"]});
    create_stream(client, config, replicas).await;
    for payload in ["1", "2", "3"] {
        publish(client, KEY, &[], payload).await;
    }
    for (name, key, _) in LIMITED {
        let consumer = format!("{STREAM}.{name}");
        set_rate(client, name, key, SLOW_RATE).await;
        consume(client, &consumer, KEY, "1", "+ACK").await;
        assert_delivers_nothing(client, &consumer).await;
    }
    let config = json!({"metadata": {"weir.dev/order-by": "subject"}});
    create_consumer(client, STREAM, "ordered", config).await;
    consume(client, ORDERED, KEY, "1", "+WPI").await;
    api(client, "STREAM.MSG.DELETE.CALLS", json!({"seq": 1})).await;
    assert_delivers_nothing(client, ORDERED).await;
}

/// The remaining messages wait until the rate is raised, or until the worker with the lease responds.
pub async fn resume(client: &Client) {
    for (name, key, field) in LIMITED {
        let consumer = format!("{STREAM}.{name}");
        let info = api(client, &format!("CONSUMER.INFO.{consumer}"), Value::Null).await;
        assert_eq!(info["delivery_rate"][field], SLOW_RATE);
        assert_delivers_nothing(client, &consumer).await;
        set_rate(client, name, key, "100/1s").await;
        for payload in ["2", "3"] {
            consume(client, &consumer, KEY, payload, "+ACK").await;
        }
    }
    assert_delivers_nothing(client, ORDERED).await;
    let ack = client.publish(format!("$JS.ACK.{ORDERED}.1.1.1.0.0"), "+ACK".into());
    ack.await.expect("sent");
    for payload in ["2", "3"] {
        consume(client, ORDERED, KEY, payload, "+ACK").await;
    }
}
