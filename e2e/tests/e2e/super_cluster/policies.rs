//! A policy applies in every cluster, wherever it was put.

use serde_json::{Value, json};

use super::regions::Regions;
use super::{EAST, NEAR, NOTHING, WEST, stream};

const RATE: &str = "/config/metadata/weir.dev~1max-messages-per-second";
const TARGET: &str = "/config/metadata/weir.dev~1dead-letter-stream";

fn limit(rate: &str) -> Value {
    let settings =
        json!({"weir.dev/max-messages-per-second": rate, "weir.dev/deny-delete": "true"});
    json!({"streams": "*", "settings": settings})
}

#[tokio::test]
async fn a_policy_reaches_the_streams_and_consumers_of_every_cluster() {
    let regions = Regions::start(&[1, 1], NEAR).await;
    let east = regions.client(EAST).await;
    let west = regions.client(WEST).await;
    west.create(&stream("OLD", "west")).await;
    east.succeeds("POLICY.PUT.streams", &limit("100")).await;
    let settings = json!({"weir.dev/dead-letter-stream": "FAILED"});
    let consumers = json!({"streams": "*", "consumers": "*", "settings": settings});
    west.succeeds("POLICY.PUT.consumers", &consumers).await;

    for (name, cluster) in [("E", "east"), ("W", "west"), ("OLD", "west")] {
        east.create(&stream(name, cluster)).await;
        east.shows(name, RATE, "100").await;
        west.create_consumer(name, "C").await;
        west.answers(&format!("CONSUMER.INFO.{name}.C"), TARGET, "FAILED")
            .await;
        for client in [&east, &west] {
            let update = format!("STREAM.UPDATE.{name}");
            let updated = client.succeeds(&update, &stream(name, cluster)).await;
            assert_eq!(updated.pointer(RATE), Some(&json!("100")), "{updated}");
            let delete = format!("STREAM.DELETE.{name}");
            client.is_refused(&delete, NOTHING, "protects").await;
        }
    }

    west.succeeds("POLICY.DELETE.streams", NOTHING).await;
    for client in [&east, &west] {
        client.answers("POLICY.LIST", "/total", 1).await;
    }
    west.delete("E").await;
    east.delete("W").await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_change_fails_while_a_cluster_is_down_and_can_be_repeated() {
    let mut regions = Regions::start(&[1, 1], NEAR).await;
    let east = regions.client(EAST).await;
    east.create(&stream("W", "west")).await;
    east.succeeds("POLICY.PUT.streams", &limit("100")).await;

    regions.kill(WEST).await;
    east.is_refused("POLICY.PUT.streams", &limit("200"), "west")
        .await;
    let rate = "/policies/0/settings/weir.dev~1max-messages-per-second";
    east.answers("POLICY.LIST", rate, "100").await;

    regions.restart(WEST).await;
    east.succeeds("POLICY.PUT.streams", &limit("200")).await;
    east.shows("W", RATE, "200").await;
}
