//! The settings and ownership marks that a release stored survive an application that declares its streams and consumers.

use async_nats::Client;
use e2e::upgrade::fixture::{self, INVENTORY, Up};
use e2e::upgrade::inventory::assert_streams;
use e2e::upgrade::{self, api, level_is_raised};
use e2e::{Cluster, until};
use serde_json::{Value, json};

use super::{of_each_release, read_inventory};

/// The configuration that an application declares, which has only its own metadata. `None` if it had none of Weir's keys.
fn without_settings(stored: &Value) -> Option<Value> {
    let mut config = stored.clone();
    let metadata = config["metadata"].as_object_mut()?;
    let has_settings = metadata.keys().any(|key| key.starts_with("weir."));
    metadata.retain(|key, _| !key.starts_with("weir.") && !key.starts_with("_nats."));
    has_settings.then_some(config)
}

/// Declares each stream and consumer that has Weir's keys in every way, and checks that nothing has changed.
async fn redeclare(client: &Client, inventory: &Value) {
    let mut requests = Vec::new();
    for (name, stream) in inventory.as_object().unwrap() {
        if let Some(config) = without_settings(&stream["config"]) {
            for verb in ["CREATE", "UPDATE"] {
                requests.push((format!("STREAM.{verb}.{name}"), config.clone()));
            }
        }
        for (durable, consumer) in stream["consumers"].as_object().unwrap() {
            if let Some(config) = without_settings(&consumer["config"]) {
                for action in ["create", "update", ""] {
                    let body = json!({"stream_name": name, "action": action, "config": config});
                    requests.push((format!("CONSUMER.CREATE.{name}.{durable}"), body));
                }
            }
        }
    }
    assert!(!requests.is_empty(), "the fixture has no settings");
    for (call, body) in requests {
        api(client, &call, body).await;
    }
    assert_streams(client, inventory).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-interfaces"]
async fn settings_stay_in_effect() {
    for name in ["dead-letters", "lanes", "rates"] {
        for (_, dir) in of_each_release(name) {
            let cluster = Cluster::start_with(fixture::setups(name, dir.path())).await;
            level_is_raised(&cluster).await;
            let client = cluster.client().await;
            redeclare(&client, &read_inventory(&dir, INVENTORY)).await;
            match name {
                "dead-letters" => {
                    upgrade::dead_letters::resume(&client, cluster.brokers.len()).await;
                }
                "lanes" => upgrade::lanes::resume(&client).await,
                _ => upgrade::rates::resume(&client).await,
            }
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-interfaces"]
async fn resources_keep_their_streams_and_consumers() {
    for (_, dir) in of_each_release("up") {
        let up = Up::start(e2e::weir(), dir.path()).await;
        let client = up.client(&fixture::credentials(dir.path(), "clerk")).await;
        redeclare(&client, &read_inventory(&dir, INVENTORY)).await;

        let manifest = dir.path().join(fixture::MANIFEST);
        let changed = std::fs::read_to_string(&manifest)
            .unwrap()
            .replace("maxBytes: 256Mi", "maxBytes: 257Mi")
            .replace("maxDeliver: 5", "maxDeliver: 6");
        let draft = dir.path().join("draft");
        std::fs::write(&draft, changed).unwrap();
        std::fs::rename(draft, manifest).unwrap();
        for (call, field, value) in [
            ("STREAM.INFO.ORDERS", "max_bytes", 257 << 20),
            ("CONSUMER.INFO.ORDERS.shipping", "max_deliver", 6),
        ] {
            until(&format!("{field} follows its resource"), async || {
                let config = api(&client, call, Value::Null).await["config"].take();
                (config[field] == value).then_some(()).ok_or(config)
            })
            .await;
        }
    }
}
