//! A migration between two Weir servers carries the policies, and the own settings that they override.

use async_nats::Client;
use e2e::until;
use e2e::upgrade::{api, try_api};
use serde_json::{Value, json};

use super::{Pair, next_message};

const MESSAGE_RATE: &str = "weir.dev/max-messages-per-second";
const RETRY_MIN: &str = "weir.dev/retry-min";
const STREAM: &str = "STREAM.INFO.S";
const CONSUMER: &str = "CONSUMER.INFO.S.c";

async fn shows(client: &Client, call: &str, key: &str, value: Value) {
    until(&format!("{call} shows {value} for {key}"), async || {
        let metadata = api(client, call, Value::Null).await["config"]["metadata"].take();
        (metadata[key] == value).then_some(()).ok_or(metadata)
    })
    .await;
}

async fn policies(client: &Client) -> Value {
    api(client, "POLICY.LIST", Value::Null).await["policies"].take()
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn policies_and_overridden_settings_reach_the_target() {
    for flags in [&["--cut-over"][..], &["--cut-over", "--offline"]] {
        let pair = Pair::start(true, 1).await;
        pair.stream("S", json!({"metadata": {MESSAGE_RATE: "1000"}}))
            .await;
        let settings = json!({MESSAGE_RATE: "2000", "weir.dev/deny-delete": "true"});
        let of_streams = json!({"streams": "*", "settings": settings});
        api(&pair.old, "POLICY.PUT.streams", of_streams).await;
        let settings = json!({RETRY_MIN: "1s", "weir.dev/retry-max": "2s"});
        let of_consumers = json!({"streams": "*", "consumers": "*", "settings": settings});
        api(&pair.old, "POLICY.PUT.consumers", of_consumers).await;
        shows(&pair.old, STREAM, MESSAGE_RATE, json!("2000")).await;
        shows(&pair.old, CONSUMER, RETRY_MIN, json!("1s")).await;

        pair.await_link().await;
        pair.migrate(flags).await.unwrap();
        assert_eq!(policies(&pair.new).await, policies(&pair.old).await);
        shows(&pair.new, STREAM, MESSAGE_RATE, json!("2000")).await;
        shows(&pair.new, CONSUMER, RETRY_MIN, json!("1s")).await;
        assert_eq!(next_message(&pair.new, "S").await.payload, "4");
        let deletion = try_api(&pair.new, "STREAM.DELETE.S", &Value::Null).await;
        assert!(deletion.unwrap_err().contains("protects"));

        for name in ["streams", "consumers"] {
            api(&pair.new, &format!("POLICY.DELETE.{name}"), Value::Null).await;
        }
        shows(&pair.new, STREAM, MESSAGE_RATE, json!("1000")).await;
        shows(&pair.new, CONSUMER, RETRY_MIN, Value::Null).await;
    }
}
