//! What clients are told when they make a backup of a replicated stream, and a stream of it again.

use serde_json::{Value, json};
use sim::backup::Backup;
use sim::scenario::{PATIENCE, ask, client, play, publish};
use tokio::time::Instant;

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
        let backup = Backup::take(&mut client, "S").await.expect("a backup");
        ask(&mut client, "STREAM.DELETE.S", &json!({})).await;

        let broker = client.broker().expect("all are up");
        let subject = "$JS.EVENT.ADVISORY.CONSUMER.CREATED.S.*".to_owned();
        let mut events = client.listen(broker, subject);
        let restored = backup.restore(&mut client).await.expect("an answer");
        assert_eq!(restored["state"]["messages"], 1, "{restored}");
        let event = events.next(Instant::now() + PATIENCE).await;
        let event = event.expect("somebody tells of it");
        let event: Value = serde_json::from_slice(&event.payload).expect("it is JSON");
        assert_eq!(
            (&event["consumer"], &event["action"]),
            (&json!("C"), &json!("create"))
        );
    });
}
