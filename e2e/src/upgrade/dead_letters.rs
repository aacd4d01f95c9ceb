//! Dead letters that an old release has copied, and others that still wait for their target.

use async_nats::{Client, jetstream};
use serde_json::{Value, json};

use super::content::{acknowledge, create_consumer, create_stream, holds, publish, pull};
use super::{api, try_api};
use crate::until;

/// Creates a consumer `worker` that gives up after two deliveries.
pub(super) async fn create_worker(client: &Client, origin: &str, target: &str) {
    let config = json!({"max_deliver": 2, "metadata": {"weir.dev/dead-letter-stream": target}});
    create_consumer(client, origin, "worker", config).await;
}

async fn create_target(client: &Client, name: &str, origin: &str, replicas: usize) {
    let config = json!({"name": name, "metadata": {"weir.dev/dead-letters-from": origin}});
    create_stream(client, config, replicas).await;
}

/// Pulls a delivery for each of the answers.
pub(super) async fn answer(client: &Client, origin: &str, answers: &[&'static str]) {
    for how in answers {
        acknowledge(client, pull(client, &format!("{origin}.worker")).await, how).await;
    }
}

pub(super) async fn counts(client: &Client, origin: &str, pending: u64, copied: u64) {
    let what = format!("{origin} has {pending} pending and {copied} copied dead letters");
    until(&what, async || {
        let call = format!("CONSUMER.INFO.{origin}.worker");
        let info = try_api(client, &call, &Value::Null).await?["dead_letter"].take();
        let matches = info["pending"] == pending && info["copied"] == copied;
        matches.then_some(()).ok_or(info.to_string())
    })
    .await;
}

/// `INVOICES` has copied two to `FAILED`, and its third message has one delivery left. Two of `REFUNDS` wait for `LATE`.
pub async fn write(client: &Client, replicas: usize) {
    create_target(client, "FAILED", "INVOICES", replicas).await;
    for (origin, target) in [("INVOICES", "FAILED"), ("REFUNDS", "LATE")] {
        let subject = origin.to_lowercase();
        let config = json!({"name": origin, "subjects": [subject], "retention": "workqueue"});
        create_stream(client, config, replicas).await;
        create_worker(client, origin, target).await;
        for payload in ["1", "2", "3"] {
            publish(client, &subject, &[], payload).await;
        }
        answer(client, origin, &["+TERM unreadable", "-NAK", "-NAK"]).await;
    }
    answer(client, "INVOICES", &["-NAK"]).await;
    counts(client, "INVOICES", 0, 2).await;
    counts(client, "REFUNDS", 2, 0).await;
    holds(client, "INVOICES", 1).await;
}

/// Each message of both origins ends up in its target exactly once.
pub async fn resume(client: &Client, replicas: usize) {
    counts(client, "INVOICES", 0, 2).await;
    counts(client, "REFUNDS", 2, 0).await;
    answer(client, "INVOICES", &["-NAK"]).await;
    answer(client, "REFUNDS", &["-NAK", "-NAK"]).await;
    create_target(client, "LATE", "REFUNDS", replicas).await;
    for (origin, target) in [("INVOICES", "FAILED"), ("REFUNDS", "LATE")] {
        counts(client, origin, 0, 3).await;
        holds(client, origin, 0).await;
        let info = api(client, &format!("STREAM.INFO.{target}"), Value::Null).await;
        assert_eq!(info["state"]["last_seq"], 3, "{target}");
        let context = jetstream::new(client.clone());
        let stream = context.get_stream_no_info(target).await.expect("a name");
        for (seq, expected) in [
            (1, [origin, "1", "1", "terminated", "unreadable"]),
            (2, [origin, "2", "2", "max_deliver", ""]),
            (3, [origin, "3", "2", "max_deliver", ""]),
        ] {
            let letter = stream.get_raw_message(seq).await.expect("a dead letter");
            let found = ["Stream", "Sequence", "Deliveries", "Reason", "Detail"].map(|name| {
                let value = letter.headers.get(format!("Weir-Dead-Letter-{name}"));
                value.map_or("", |value| value.as_str())
            });
            assert_eq!(found, expected);
            assert_eq!(letter.payload, seq.to_string());
        }
    }
}
