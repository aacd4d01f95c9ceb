//! Weir's settings survive an application's declarations, and policies set them. See `docs/develop/policies.md`.

use async_nats::Client;
use e2e::{Broker, Cluster, DEADLINE, Setup, until};
use serde_json::{Value, json};
use tempfile::TempDir;

const TARGET: &str = "weir.dev/dead-letter-stream";
const ORDER_BY: &str = "weir.dev/order-by";
const RATE: &str = "weir.dev/max-deliveries";
const MESSAGE_RATE: &str = "weir.dev/max-messages-per-second";
const POLICY: &str = "weir.dev/policy";
const POLICY_ERROR: &str = "weir.dev/policy-error";
const DENY_DELETE: &str = "weir.dev/deny-delete";
const DENY_PURGE: &str = "weir.dev/deny-purge";
/// The error that clients retry.
const UNAVAILABLE: u64 = 10008;

struct Api(Client);

async fn standalone(options: Option<&str>) -> (Api, Broker, TempDir) {
    let dir = TempDir::new().unwrap();
    let mut setup = Setup::alone("a", dir.path());
    if let Some(options) = options {
        setup.set_jetstream_options(options);
    }
    let broker = Broker::start(setup).await;
    let options = async_nats::ConnectOptions::new().request_timeout(Some(DEADLINE));
    let client = options.connect(broker.setup.url()).await.unwrap();
    (Api(client), broker, dir)
}

fn stream(metadata: Value) -> Value {
    json!({"name": "JOBS", "subjects": ["jobs.*"], "metadata": metadata})
}

fn consumer(name: &str, action: &str, metadata: Value) -> Value {
    let config = json!({"durable_name": name, "ack_policy": "explicit", "metadata": metadata});
    json!({"stream_name": "JOBS", "action": action, "config": config})
}

impl Api {
    /// The first response of a JetStream that is available.
    async fn call(&self, call: &str, body: Value) -> Value {
        until(call, async || {
            let subject = format!("$JS.API.{call}");
            let reply = self.0.request(subject, body.to_string().into()).await;
            let reply = reply.map_err(|error| error.to_string())?;
            let response: Value = serde_json::from_slice(&reply.payload).unwrap();
            match response["error"]["err_code"] == UNAVAILABLE {
                true => Err(response.to_string()),
                false => Ok(response),
            }
        })
        .await
    }

    async fn ok(&self, call: &str, body: Value) -> Value {
        let response = self.call(call, body).await;
        assert!(response["error"].is_null(), "{call}: {response}");
        response
    }

    async fn refuses(&self, call: &str, body: Value, reason: &str) {
        let response = self.call(call, body).await;
        let description = response["error"]["description"].as_str();
        let has_reason = description.is_some_and(|it| it.contains(reason));
        assert!(has_reason, "{call}: {response}");
    }

    /// Returns the resulting metadata.
    async fn declare(&self, call: &str, body: Value) -> Value {
        self.ok(call, body).await["config"]["metadata"].clone()
    }

    /// Waits until an info shows this value, and returns its metadata.
    async fn shows(&self, call: &str, key: &str, value: Value) -> Value {
        until(key, async || {
            let metadata = self.declare(call, json!({})).await;
            match metadata[key] == value {
                true => Ok(metadata),
                false => Err(metadata),
            }
        })
        .await
    }

    /// Waits for the feature level, and stores a policy.
    async fn put(&self, name: &str, policy: Value) {
        let call = format!("POLICY.PUT.{name}");
        until(&call, async || {
            let response = self.call(&call, policy.clone()).await;
            match response["name"] == name {
                true => Ok(()),
                false => Err(response),
            }
        })
        .await;
    }
}

#[tokio::test]
async fn a_declaration_keeps_the_settings_that_it_omits() {
    let (api, _broker, _dir) = standalone(None).await;
    for (key, value) in [
        ("weir.dev/owner", "someone"),
        ("weir.dev/stale-reads", "true"),
        ("weir.archive.after", "1h"),
        (MESSAGE_RATE, "100"),
    ] {
        api.ok("STREAM.CREATE.JOBS", stream(json!({}))).await;
        let update = "STREAM.UPDATE.JOBS";
        api.ok(update, stream(json!({key: value}))).await;
        for call in ["STREAM.CREATE.JOBS", update] {
            assert_eq!(api.declare(call, stream(json!({}))).await[key], value);
        }
        assert!(api.declare(update, stream(json!({key: ""}))).await[key].is_null());
    }
    let call = "CONSUMER.CREATE.JOBS.c";
    let settings = json!({TARGET: "DEAD", ORDER_BY: "2", RATE: "5/1s"});
    let stored = api.declare(call, consumer("c", "", settings)).await;
    for action in ["", "create", "update"] {
        let declared = api.declare(call, consumer("c", action, json!({}))).await;
        assert_eq!(declared, stored, "{action}");
    }
    let removed = api
        .declare(call, consumer("c", "", json!({RATE: ""})))
        .await;
    assert!(removed[RATE].is_null(), "{removed}");
    assert_eq!(removed[TARGET], "DEAD");
}

#[tokio::test]
async fn a_policy_reaches_old_and_new_consumers_and_gives_their_own_values_back() {
    let (api, _broker, _dir) = standalone(None).await;
    api.ok("STREAM.CREATE.JOBS", stream(json!({}))).await;
    let old = consumer("old", "create", json!({RATE: "1/1s"}));
    api.ok("CONSUMER.CREATE.JOBS.old", old.clone()).await;
    let settings = json!({TARGET: "DEAD", ORDER_BY: "2", RATE: "5/1s"});
    let policy = json!({"streams": "J*", "consumers": "*", "settings": settings});
    api.put("jobs", policy).await;

    let new = consumer("new", "create", json!({}));
    for _ in 0..2 {
        let metadata = api.declare("CONSUMER.CREATE.JOBS.new", new.clone()).await;
        assert_eq!(metadata[ORDER_BY], "2");
        assert!(metadata[POLICY_ERROR].is_null(), "{metadata}");
    }
    let info = "CONSUMER.INFO.JOBS.old";
    let metadata = api.shows(info, RATE, json!("5/1s")).await;
    assert_eq!(metadata[TARGET], "DEAD");
    assert!(metadata[ORDER_BY].is_null(), "{metadata}");
    assert!(metadata[POLICY_ERROR].as_str().unwrap().contains(ORDER_BY));
    for request in [old, consumer("old", "update", metadata.clone())] {
        let declared = api.declare("CONSUMER.CREATE.JOBS.old", request).await;
        assert_eq!(declared, metadata);
    }
    let watcher = json!({"stream_name": "JOBS", "config": {"ack_policy": "none"}});
    assert!(api.declare("CONSUMER.CREATE.JOBS", watcher).await[POLICY].is_null());

    api.ok("POLICY.DELETE.jobs", json!({})).await;
    let metadata = api.shows(info, POLICY, Value::Null).await;
    assert_eq!(metadata[RATE], "1/1s");
    assert!(metadata[TARGET].is_null(), "{metadata}");
    let metadata = api.shows("CONSUMER.INFO.JOBS.new", RATE, Value::Null).await;
    assert_eq!(metadata[ORDER_BY], "2");
}

#[tokio::test]
async fn a_policy_protects_against_deletion_and_purging() {
    let (api, _broker, _dir) = standalone(None).await;
    let settings = json!({DENY_DELETE: "true", DENY_PURGE: "true"});
    let own = stream(settings.clone());
    api.refuses("STREAM.CREATE.JOBS", own, "only a policy")
        .await;
    let created = api.ok("STREAM.CREATE.JOBS", stream(json!({}))).await;
    let bucket = json!({"name": "KV_b", "subjects": ["$KV.b.>"]});
    api.ok("STREAM.CREATE.KV_b", bucket).await;
    let worker = consumer("c", "", json!({}));
    api.ok("CONSUMER.CREATE.JOBS.c", worker).await;
    api.put("keep", json!({"streams": "*", "settings": settings}))
        .await;
    let policy = json!({"streams": "*", "consumers": "*", "settings": {DENY_DELETE: "true"}});
    api.put("workers", policy).await;

    api.0.request("jobs.a", "kept".into()).await.unwrap();
    let replace = json!({"config": created["config"], "weir_replace": created["created"]});
    for (call, body) in [
        ("STREAM.DELETE.JOBS", json!({})),
        ("STREAM.PURGE.JOBS", json!({})),
        ("STREAM.PURGE.KV_b", json!({"filter": "$KV.b.>"})),
        ("STREAM.RESTORE.JOBS", replace),
        ("CONSUMER.DELETE.JOBS.c", json!({})),
    ] {
        api.refuses(call, body, "protects").await;
    }
    api.ok("STREAM.PURGE.KV_b", json!({"filter": "$KV.b.key"}))
        .await;
    api.put("exempt", json!({"streams": "JOBS"})).await;
    api.ok("STREAM.DELETE.JOBS", json!({})).await;
}

#[tokio::test]
async fn bad_policies_are_refused() {
    let (api, _broker, _dir) = standalone(None).await;
    api.put("first", json!({"streams": "A*"})).await;
    for (policy, reason) in [
        (json!({"streams": "*B"}), "equally specific"),
        (json!({}), "policy streams"),
        (json!({"streams": "S", "consumer": "c"}), "unknown field"),
        (json!({"name": "other", "streams": "S"}), "does not match"),
        (
            json!({"streams": "S", "settings": {RATE: "1/1s"}}),
            "not a setting of streams",
        ),
        (
            json!({"streams": "S", "settings": {"weir.archive.after": "soon"}}),
            "duration",
        ),
    ] {
        api.refuses("POLICY.PUT.second", policy, reason).await;
    }
    for (name, total) in [("first", 1), ("second", 0)] {
        let named = api.ok("POLICY.LIST", json!({"name": name})).await;
        assert_eq!(named["total"], total, "{name}");
    }
    let list = api.ok("POLICY.LIST", json!({})).await;
    assert_eq!(
        list["policies"],
        json!([{"name": "first", "streams": "A*"}])
    );
}

#[tokio::test]
async fn policies_need_their_feature_level() {
    let (api, _broker, _dir) = standalone(Some("max_feature_level: 5")).await;
    api.refuses("POLICY.PUT.p", json!({"streams": "*"}), "feature level 6")
        .await;
    api.ok("POLICY.DELETE.p", json!({})).await;
    assert_eq!(api.ok("POLICY.LIST", json!({})).await["total"], 0);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_cluster_keeps_and_applies_its_policies_across_restarts() {
    let mut cluster = Cluster::start(3).await;
    let api = Api(cluster.client().await);
    let mut config = stream(json!({}));
    config["num_replicas"] = json!(3);
    api.ok("STREAM.CREATE.JOBS", config).await;
    let worker = consumer("c", "", json!({}));
    api.ok("CONSUMER.CREATE.JOBS.c", worker).await;
    for number in 0..3 {
        let count = (number + 1).to_string();
        let rate = format!("{count}/1s");
        api.put(
            "streams",
            json!({"streams": "*", "settings": {MESSAGE_RATE: count}}),
        )
        .await;
        let policy = json!({"streams": "*", "consumers": "*", "settings": {RATE: rate}});
        api.put("consumers", policy).await;
        cluster.kill(number).await;
        api.shows("STREAM.INFO.JOBS", MESSAGE_RATE, json!(count))
            .await;
        api.shows("CONSUMER.INFO.JOBS.c", RATE, json!(rate)).await;
        cluster.restart(number).await;
        cluster.serves().await;
        assert_eq!(api.ok("POLICY.LIST", json!({})).await["total"], 2);
    }
}
