//! Stores of the last release open with everything in them, and take more.

use std::fs;
use std::path::Path;

use async_nats::Client;
use e2e::upgrade::fixture::{self, Up};
use e2e::upgrade::inventory::{self, assert_preserved};
use e2e::upgrade::{api, content, level_is_raised, move_leader};
use e2e::{Cluster, Ledger, read_stream};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::unpack;

fn recorded_inventory(dir: &Path) -> Value {
    serde_json::from_slice(&fs::read(dir.join(fixture::INVENTORY)).unwrap()).unwrap()
}

async fn assert_streams(client: &Client, expected: &Value) {
    for (stream, expected) in expected.as_object().unwrap() {
        assert_preserved(
            stream,
            expected,
            &inventory::of_stream(client, stream).await,
        );
    }
}

/// Verifies a standalone store, writes more, and verifies the mix of old and new after a restart.
async fn upgrade(name: &str) -> (TempDir, Cluster) {
    let dir = unpack(name);
    let mut cluster = Cluster::start_with(fixture::setups(name, dir.path())).await;
    let (client, mut expected) = (cluster.client().await, recorded_inventory(dir.path()));
    assert_streams(&client, &expected).await;
    content::resume(&client).await;
    if let Some(last) = expected["BULK"]["state"]["last_seq"].as_u64() {
        assert_eq!(
            content::publish(&client, "bulk", &[], "more").await["seq"],
            last + 1
        );
    }
    for (stream, expected) in expected.as_object_mut().unwrap() {
        *expected = inventory::of_stream(&client, stream).await;
    }
    let log = cluster.broker(0).log();
    assert!(!log.contains("corrupt"), "{log}");
    cluster.stop(0).await;
    cluster.restart(0).await;
    assert_streams(&cluster.client().await, &expected).await;
    (dir, cluster)
}

#[tokio::test]
async fn standalone() {
    upgrade("standalone").await;
}

#[tokio::test]
async fn encrypted() {
    upgrade("encrypted").await;
}

#[tokio::test]
async fn compressed() {
    upgrade("compressed").await;
}

#[tokio::test]
async fn archived() {
    upgrade("archived").await;
}

#[tokio::test]
async fn killed_mid_write() {
    let (dir, cluster) = upgrade("killed").await;
    let acknowledged = fs::read_to_string(dir.path().join(fixture::ACKNOWLEDGED)).unwrap();
    let stored = read_stream(&cluster.jetstream().await, "LOAD")
        .await
        .messages;
    assert!(stored.len() >= acknowledged.parse().unwrap());
    for (message, seq) in stored.iter().zip(1..) {
        assert_eq!(*message, (seq, Ledger::payload(seq)));
    }
    let ack = content::publish(&cluster.client().await, "load", &[], "more").await;
    assert_eq!(ack["seq"], stored.len() + 1);
}

#[tokio::test]
async fn clustered() {
    let dir = unpack("clustered");
    let mut setups = fixture::setups("clustered", dir.path());
    setups[1].set_jetstream_options("max_feature_level: 1");
    let mut cluster = Cluster::start_with(setups).await;
    let (client, expected) = (
        cluster.broker(0).client().await,
        recorded_inventory(dir.path()),
    );
    for broker in cluster.brokers.iter().flatten() {
        for stream in expected.as_object().unwrap().keys() {
            move_leader(&client, stream, &broker.setup.name).await;
        }
        assert_streams(&client, &expected).await;
        assert_eq!(broker.metric("weir_feature_level").await, Some(1));
    }
    cluster.brokers[1].as_mut().unwrap().reconfigure("");
    level_is_raised(&cluster).await;
    // The client is on another broker than the leaders, so deliveries cross a route.
    content::resume(&client).await;
}

#[tokio::test]
async fn backup() {
    let dir = unpack("backup");
    let cluster = Cluster::start_with(fixture::setups("backup", dir.path())).await;
    let client = cluster.client().await;
    let mut expected = recorded_inventory(dir.path())["EVENTS"].take();
    let request = json!({"config": expected["config"], "state": expected["state"]});
    let restore = api(&client, "STREAM.RESTORE.EVENTS", request).await;
    let subject = restore["deliver_subject"].as_str().unwrap();
    for chunk in [
        fs::read(dir.path().join(fixture::BACKUP)).unwrap(),
        Vec::new(),
    ] {
        client
            .request(subject.to_owned(), chunk.into())
            .await
            .unwrap();
    }
    // A backup holds no creation times.
    expected.as_object_mut().unwrap().remove("created");
    for consumer in expected["consumers"].as_object_mut().unwrap().values_mut() {
        consumer.as_object_mut().unwrap().remove("created");
    }
    assert_streams(&client, &json!({"EVENTS": expected})).await;
    content::resume_events(&client).await;
}

#[tokio::test]
async fn weir_up_directory() {
    let dir = unpack("up");
    // Read first: these are the copies that applications still hold.
    let [clerk, web, system] =
        ["clerk", "web", "system"].map(|user| fixture::credentials(dir.path(), user));
    let up = Up::start(e2e::weir(), dir.path()).await;
    assert!(!up.output.contains("created"), "{}", up.output);
    let client = up.client(&clerk).await;
    assert_streams(&client, &recorded_inventory(dir.path())).await;
    content::resume(&client).await;
    let ack = content::publish(&up.client(&web).await, "orders.placed", &[], "more").await;
    assert_eq!(ack["stream"], "ORDERS");
    up.client(&system)
        .await
        .request("$SYS.REQ.SERVER.PING", "".into())
        .await
        .unwrap();
}
