//! Nothing is served after its deadline, even where no commit can remove it.

use std::time::Duration;

use async_nats::StatusCode;
use e2e::{Cluster, scaled, until};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until};

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_stale_read_without_a_quorum_returns_no_expired_message() {
    let max_age = scaled(Duration::from_secs(5));
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    let config = json!({
        "name": "LOCKS", "subjects": ["locks"], "num_replicas": 3, "allow_direct": true,
        "max_age": max_age.as_nanos() as u64, "metadata": { "weir.dev/stale-reads": "true" },
    });
    let created: Value = context
        .request("STREAM.CREATE.LOCKS", &config)
        .await
        .expect("a response");
    assert!(created.get("error").is_none(), "{created}");
    cluster.settled(&context, "LOCKS").await;
    let ack = context.publish("locks", "held".into()).await;
    ack.expect("it is sent").await.expect("it is stored");
    let deadline = Instant::now() + max_age;

    cluster.kill(1).await;
    cluster.kill(2).await;
    let client = cluster.broker(0).client().await;
    // The passing of time is the event under test.
    sleep_until(deadline).await;
    let reply = until("the last replica responds", async || {
        client
            .request("$JS.API.DIRECT.GET.LOCKS.locks", "".into())
            .await
    });
    assert_eq!(reply.await.status, Some(StatusCode::NOT_FOUND));
}
