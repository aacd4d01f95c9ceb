//! Leases in buckets with the official Rust client.

use std::time::Duration;

use async_nats::HeaderMap;
use async_nats::jetstream::kv::Operation;
use e2e::{Cluster, scaled, until};
use futures::StreamExt;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_lease_ends_after_its_last_renewal_and_watchers_see_no_touch() {
    let ttl = Duration::from_secs(scaled(Duration::from_secs(4)).as_secs());
    let cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    let config = json!({
        "name": "KV_locks", "subjects": ["$KV.locks.>"], "num_replicas": 3, "max_msgs_per_subject": 1,
        "allow_direct": true, "deny_delete": true, "subject_delete_marker_ttl": 60_000_000_000_u64,
        "metadata": { "weir.dev/leases": "true" },
    });
    until("the feature level allows leases", async || {
        let created: Value = context
            .request("STREAM.CREATE.KV_locks", &config)
            .await
            .expect("a response");
        match created["error"]["description"].as_str() {
            Some(reason) if reason.contains("feature level") => Err(reason.to_owned()),
            reason => {
                assert_eq!(reason, None);
                Ok(())
            }
        }
    })
    .await;
    cluster.settled(&context, "KV_locks").await;
    let bucket = context.get_key_value("locks").await.expect("the bucket");
    let mut watcher = bucket.watch_all().await.expect("a watcher");

    let token = bucket.create_with_ttl("leader", "a".into(), ttl).await;
    let token = token.expect("the key is free");
    let revision = bucket.update("leader", "a".into(), token).await;
    let revision = revision.expect("the lease is held");
    // The passing of time is the event under test.
    sleep(ttl / 2).await;
    let mut headers = HeaderMap::new();
    headers.insert("Nats-TTL", "touch");
    headers.insert("Nats-Expected-Last-Subject-Sequence", revision.to_string());
    let touched = Instant::now();
    let ack = context
        .publish_with_headers("$KV.locks.leader", headers, "".into())
        .await;
    let ack = ack.expect("it is sent").await.expect("the lease is held");
    assert_eq!(ack.sequence, revision);

    let mut seen = Vec::new();
    for _ in 0..3 {
        let entry = timeout(10 * ttl, watcher.next())
            .await
            .expect("an entry in time");
        let entry = entry.expect("the watcher runs").expect("an entry");
        seen.push((entry.operation == Operation::Put).then_some(entry.revision));
    }
    assert_eq!(seen, [Some(token), Some(revision), None]);
    assert!(
        touched.elapsed() >= ttl * 3 / 4,
        "the touch extended nothing"
    );
    assert!(bucket.update("leader", "a".into(), revision).await.is_err());
    let next = bucket.create("leader", "b".into()).await;
    assert!(next.expect("the key is free") > revision);
}
