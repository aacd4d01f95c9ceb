//! Backs up and restores one stream through the JetStream API.

use async_nats::Client;
use futures::StreamExt as _;
use serde_json::{Value, json};

use super::api;

/// The backup of a stream with its consumers, in nats-server's format.
pub async fn take(client: &Client, stream: &str) -> Vec<u8> {
    let inbox = client.new_inbox();
    let mut chunks = client.subscribe(inbox.clone()).await.expect("subscribed");
    let call = format!("STREAM.SNAPSHOT.{stream}");
    api(client, &call, json!({"deliver_subject": inbox})).await;
    let mut backup = Vec::new();
    while let Some(chunk) = chunks.next().await
        && !chunk.payload.is_empty()
    {
        backup.extend_from_slice(&chunk.payload);
        if let Some(reply) = chunk.reply {
            client.publish(reply, "".into()).await.expect("sent");
        }
    }
    backup
}

/// Restores a backup that fits into one message. `info` has the stream's `config` and `state`.
pub async fn restore(client: &Client, info: &Value, backup: Vec<u8>) {
    let stream = info["config"]["name"].as_str().expect("a name");
    let request = json!({"config": info["config"], "state": info["state"]});
    let accepted = api(client, &format!("STREAM.RESTORE.{stream}"), request).await;
    let subject = accepted["deliver_subject"].as_str().expect("a subject");
    let sent = client.request(subject.to_owned(), backup.into()).await;
    sent.expect("the backup is accepted");
    let end = client.request(subject.to_owned(), "".into()).await;
    let outcome: Value = serde_json::from_slice(&end.expect("a response").payload).expect("JSON");
    assert!(outcome.get("error").is_none(), "{stream}: {outcome}");
}
