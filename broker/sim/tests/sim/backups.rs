//! What clients are told when they make a backup of a replicated stream, and a stream of it again.

use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::client::Client;
use sim::scenario::{PATIENCE, ask, client, play, publish};
use tokio::time::Instant;

/// The request that restores the stream `S`, and the chunks of its backup.
async fn back_up(client: &mut Client) -> (Value, Vec<Outgoing>) {
    let broker = client.broker().expect("all are up");
    let mut chunks = client.inbox(broker);
    let request = json!({ "deliver_subject": chunks.subject });
    let answer = ask(client, "STREAM.SNAPSHOT.S", &request).await;
    let restore = json!({ "config": answer["config"], "state": answer["state"] });
    let mut backup = Vec::new();
    loop {
        let chunk = chunks.next(Instant::now() + PATIENCE).await;
        let chunk = chunk.expect("the backup goes on");
        if chunk.payload.is_empty() {
            return (restore, backup);
        }
        if let Some(reply) = chunk.reply {
            client.publish(broker, &Outgoing::new(reply, ""));
        }
        backup.push(Outgoing::new("", chunk.payload));
    }
}

#[test]
fn a_restored_stream_tells_of_its_consumers() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 });
        ask(&mut client, "STREAM.CREATE.S", &config).await;
        let config = json!({ "durable_name": "C", "ack_policy": "explicit" });
        let create = json!({ "stream_name": "S", "config": config });
        ask(&mut client, "CONSUMER.DURABLE.CREATE.S.C", &create).await;
        publish(&mut client).await;
        let (restore, backup) = back_up(&mut client).await;
        ask(&mut client, "STREAM.DELETE.S", &json!({})).await;

        let broker = client.broker().expect("all are up");
        let subject = "$JS.EVENT.ADVISORY.CONSUMER.CREATED.S.*".to_owned();
        let mut events = client.listen(broker, subject);
        let answer = ask(&mut client, "STREAM.RESTORE.S", &restore).await;
        let deliver = answer["deliver_subject"].as_str().expect("it takes it");
        let end = Outgoing::new("", "");
        for chunk in backup.into_iter().chain([end]) {
            let chunk = Outgoing::new(deliver.to_owned(), chunk.payload);
            client.request(chunk, PATIENCE).await.expect("it is taken");
        }
        let event = events.next(Instant::now() + PATIENCE).await;
        let event = event.expect("somebody tells of it");
        let event: Value = serde_json::from_slice(&event.payload).expect("it is JSON");
        assert_eq!(
            (&event["consumer"], &event["action"]),
            (&json!("C"), &json!("create"))
        );
    });
}
