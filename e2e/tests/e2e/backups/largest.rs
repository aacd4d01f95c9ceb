//! The largest consumers and messages that a broker admits are backed up and restored.

use bytes::Bytes;
use e2e::Broker;
use futures::StreamExt as _;
use serde_json::{Value, json};

use super::{Site, assert_says};

/// `e2e/operations/overload/run overhead most_unacknowledged` has millions, which need an optimised build.
#[tokio::test]
async fn a_consumer_is_restored_in_parts() {
    const PENDING: usize = 5000;
    const BATCH: usize = 1000;
    let site = Site::start().await;
    site.call("STREAM.CREATE.S", json!({"name": "S"})).await;
    let config = json!({
        "durable_name": "C", "ack_policy": "explicit", "max_ack_pending": -1, "ack_wait": 3_600_000_000_000u64,
    });
    let create = json!({"stream_name": "S", "config": config});
    site.call("CONSUMER.CREATE.S.C", create).await;
    let mut deliveries = site.client.subscribe("deliveries").await.unwrap();
    for _ in 0..PENDING / BATCH {
        for _ in 0..BATCH {
            site.client.publish("S", Bytes::new()).await.unwrap();
        }
        let (pull, batch) = ("$JS.API.CONSUMER.MSG.NEXT.S.C", BATCH.to_string());
        let pulled = site
            .client
            .publish_with_reply(pull, "deliveries", batch.into());
        pulled.await.unwrap();
        for _ in 0..BATCH {
            assert_eq!(deliveries.next().await.unwrap().status, None);
        }
    }
    // The log has the deliveries before this message.
    site.client.request("S", Bytes::new()).await.unwrap();

    site.back_up("").await;
    let proof = site.weir("backup verify repo --restore --scratch-dir .");
    assert_says(&proof.await.unwrap(), "came back equal");
    site.call("STREAM.DELETE.S", Value::Null).await;
    site.restore("").await.unwrap();
    let site = site.restarted("").await;
    let info = site.call("CONSUMER.INFO.S.C", Value::Null).await;
    assert_eq!(info["num_ack_pending"], PENDING);
    assert_eq!(info["num_pending"], 1);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_message_that_nearly_fills_a_command_is_restored_after_others() {
    let mut site = Site::start().await;
    let mut setup = site.broker.stop().await;
    setup.extra = "max_payload: 32MB".to_owned();
    site.broker = Broker::start(setup).await;
    site.client = site.broker.client().await;
    site.call("STREAM.CREATE.S", json!({"name": "S"})).await;
    for bytes in [400 << 10, (30 << 20) - (100 << 10)] {
        let ack = site.client.request("S", vec![0; bytes].into()).await;
        assert!(!String::from_utf8_lossy(&ack.unwrap().payload).contains("error"));
    }
    site.back_up("").await;
    site.call("STREAM.DELETE.S", Value::Null).await;
    site.restore("").await.unwrap();
    let info = site.call("STREAM.INFO.S", Value::Null).await;
    assert_eq!(info["state"]["messages"], 2);
}

#[tokio::test]
async fn a_restore_waits_for_the_log_of_a_small_broker() {
    const MESSAGES: usize = 600;
    let mut site = Site::start().await;
    site.call("STREAM.CREATE.S", json!({"name": "S"})).await;
    for _ in 0..MESSAGES {
        site.client
            .publish("S", vec![0; 10_000].into())
            .await
            .unwrap();
    }
    site.client.request("S", Bytes::new()).await.unwrap();
    site.back_up("").await;
    site.call("STREAM.DELETE.S", Value::Null).await;
    site.broker.setup.memory_bytes = Some(32 << 20);
    let site = site.restarted("").await;
    site.restore("").await.unwrap();
    let info = site.call("STREAM.INFO.S", Value::Null).await;
    assert_eq!(info["state"]["messages"], MESSAGES + 1);
}

#[tokio::test]
async fn a_broker_that_is_full_is_restored_into_one_of_its_size() {
    let mut site = Site::start().await;
    site.broker.setup.memory_bytes = Some(48 << 20);
    let site = site.restarted("").await;
    // The second stream is restored when the first has filled the broker again.
    for name in ["A", "B"] {
        let config = json!({"name": name, "storage": "memory"});
        site.call(&format!("STREAM.CREATE.{name}"), config).await;
    }
    site.client.request("B", Bytes::new()).await.unwrap();
    let mut stored = 0;
    let refusal = loop {
        let ack = site.client.request("A", vec![0; 500_000].into()).await;
        let ack: Value = serde_json::from_slice(&ack.unwrap().payload).unwrap();
        match ack.get("error") {
            Some(error) => break error.clone(),
            None => stored += 1,
        }
    };
    assert_eq!(refusal["err_code"], 10028);
    site.back_up("").await;
    for name in ["A", "B"] {
        site.call(&format!("STREAM.DELETE.{name}"), Value::Null)
            .await;
    }
    let site = site.restarted("").await;
    site.restore("").await.unwrap();
    for (name, messages) in [("A", stored), ("B", 1)] {
        let info = site.call(&format!("STREAM.INFO.{name}"), Value::Null).await;
        assert_eq!(info["state"]["messages"], messages);
    }
}

#[tokio::test]
async fn a_store_that_was_filled_to_its_limit_is_restored() {
    const STORED: u64 = 21;
    let site = Site::start()
        .await
        .restarted("max_memory_store: 2050000")
        .await;
    let config = json!({"name": "S", "storage": "memory"});
    site.call("STREAM.CREATE.S", config).await;
    // The last message that is admitted takes the store beyond its limit.
    for seq in 1..=STORED + 1 {
        let ack = site.client.request("S", vec![0; 100_000].into()).await;
        let ack: Value = serde_json::from_slice(&ack.unwrap().payload).unwrap();
        assert_eq!(ack["error"].is_object(), seq > STORED, "{ack}");
    }
    site.back_up("").await;
    site.call("STREAM.DELETE.S", Value::Null).await;
    let site = site.restarted("max_memory_store: 2050000").await;
    site.restore("").await.unwrap();
    let info = site.call("STREAM.INFO.S", Value::Null).await;
    assert_eq!(info["state"]["messages"], STORED);
}
