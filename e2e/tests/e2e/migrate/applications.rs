//! After a migration, an application that declares its streams, buckets and consumers at start-up needs only a new address.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use async_nats::{Client, HeaderMap, jetstream};
use e2e::until;
use e2e::upgrade::{api, try_api};
use futures::future::join_all;
use serde_json::{Value, json};

use super::{Pair, TARGET_SIZES, info};

const RETENTIONS: [&str; 3] = ["limits", "interest", "workqueue"];

/// Origins with the subjects `NAME.>`, and the streams that copy `NAME.copied` from them. Every stream has a consumer that
/// never reads. That of an origin does not want the copied subject, so only the copy keeps those messages.
struct Application {
    origins: Vec<Value>,
    copies: Vec<Value>,
}

impl Application {
    /// Each retention policy, mirrored and sourced into each retention policy.
    fn with_every_combination() -> Application {
        let (mut origins, mut copies) = (Vec::new(), Vec::new());
        for retention in RETENTIONS {
            for copy_retention in RETENTIONS {
                for kind in ["mirror", "sources"] {
                    let name = format!("{retention}-{kind}-{copy_retention}");
                    let origin = json!({"name": name, "filter_subject": format!("{name}.copied")});
                    let mut copy =
                        json!({"name": format!("{name}-copy"), "retention": copy_retention});
                    copy[kind] = if kind == "mirror" {
                        origin
                    } else {
                        json!([origin])
                    };
                    copies.push(copy);
                    let subjects = [format!("{name}.>")];
                    origins
                        .push(json!({"name": name, "subjects": subjects, "retention": retention}));
                }
            }
        }
        Application { origins, copies }
    }

    /// Only the combinations whose names start so.
    fn with(prefix: &str) -> Application {
        let mut all = Application::with_every_combination();
        all.origins.retain(|it| name(it).starts_with(prefix));
        all.copies.retain(|it| name(it).starts_with(prefix));
        all
    }

    async fn start(&self, client: &Client, replicas: usize) {
        for config in self.origins.iter().chain(&self.copies) {
            let name = name(config);
            let mut config = config.clone();
            config["num_replicas"] = replicas.into();
            let created = try_api(client, &format!("STREAM.CREATE.{name}"), &config).await;
            created.expect(name);
            let mut consumer = json!({"durable_name": "c", "ack_policy": "explicit"});
            if config["subjects"].is_array() {
                consumer["filter_subject"] = format!("{name}.other").into();
            }
            let body = json!({"stream_name": name, "config": consumer, "action": "create"});
            let created = try_api(client, &format!("CONSUMER.CREATE.{name}.c"), &body).await;
            created.expect(name);
        }
        let context = jetstream::new(client.clone());
        let bucket = jetstream::kv::Config {
            bucket: "settings".to_owned(),
            num_replicas: replicas,
            ..Default::default()
        };
        context.create_key_value(bucket).await.unwrap();
        let store = jetstream::object_store::Config {
            bucket: "files".to_owned(),
            num_replicas: replicas,
            ..Default::default()
        };
        context.create_object_store(store).await.unwrap();
    }

    /// Stores a message in every origin. A cut-over stops publishes for a moment, so they are repeated.
    async fn publish(&self, client: &Client, number: u64) {
        join_all(self.origins.iter().map(|origin| {
            until("the message is stored", async move || {
                let mut headers = HeaderMap::new();
                headers.insert("Nats-Msg-Id", number.to_string());
                let subject = format!("{}.copied", name(origin));
                let context = jetstream::new(client.clone());
                let payload = number.to_string().into();
                context
                    .publish_with_headers(subject, headers, payload)
                    .await?
                    .await
            })
        }))
        .await;
    }

    /// Waits until every copy has the messages `0..count`, each once.
    async fn await_copies(&self, client: &Client, count: u64) {
        for copy in self.copies.iter().map(name) {
            until(&format!("{copy} has {count} messages"), async || {
                let state = info(client, copy).await["state"].take();
                (state["messages"] == count).then_some(()).ok_or(state)
            })
            .await;
            let status = info(client, copy).await.to_string();
            assert!(!status.contains(r#""gap""#), "{status}");
            let (mut payloads, mut seq) = (BTreeSet::new(), 1);
            for _ in 0..count {
                let next = json!({"seq": seq, "next_by_subj": ">"});
                let found = api(client, &format!("STREAM.MSG.GET.{copy}"), next).await;
                seq = found["message"]["seq"].as_u64().unwrap() + 1;
                payloads.insert(found["message"]["data"].to_string());
            }
            assert_eq!(payloads.len() as u64, count, "{copy} has duplicates");
        }
    }

    /// Starts it on the source, with one message in every stream.
    async fn on_source(&self, size: usize) -> Pair {
        let pair = Pair::start(true, size).await;
        self.start(&pair.old, 1).await;
        // An interest stream keeps messages only for the copies that have reached it.
        for copy in self.copies.iter().map(name) {
            until("the copy follows its origin", async || {
                let info = info(&pair.old, copy).await;
                let status = info.get("mirror").unwrap_or(&info["sources"][0]).clone();
                (status["active"].as_i64() >= Some(0))
                    .then_some(())
                    .ok_or(status)
            })
            .await;
        }
        self.publish(&pair.old, 0).await;
        self.await_copies(&pair.old, 1).await;
        until("the link is up", async || {
            pair.new.request("$JS.old.API.INFO", "".into()).await
        })
        .await;
        pair
    }
}

fn name(config: &Value) -> &str {
    config["name"].as_str().unwrap()
}

async fn moves_under_load(retention: &str) {
    for size in TARGET_SIZES {
        let application = Application::with(retention);
        let pair = application.on_source(size).await;
        let has_moved = AtomicBool::new(false);
        let load = async {
            let mut count = 1;
            while !has_moved.load(Ordering::Relaxed) {
                application.publish(&pair.old, count).await;
                count += 1;
            }
            count
        };
        let migration = async {
            pair.migrate(&["--cut-over"]).await.unwrap();
            has_moved.store(true, Ordering::Relaxed);
        };
        let (count, ()) = tokio::join!(load, migration);
        application.publish(&pair.new, count).await;
        application.await_copies(&pair.new, count + 1).await;
        application.start(&pair.new, pair.replicas()).await;
        application.publish(&pair.new, count + 1).await;
        application.await_copies(&pair.new, count + 2).await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn copies_of_limits_streams_move_under_load() {
    moves_under_load("limits").await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn copies_of_interest_streams_move_under_load() {
    moves_under_load("interest").await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn copies_of_work_queues_move_under_load() {
    moves_under_load("workqueue").await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn idle_streams_have_their_original_configuration() {
    for size in TARGET_SIZES {
        let application = Application::with_every_combination();
        let mut pair = application.on_source(size).await;
        let said = pair.migrate(&["--cut-over"]).await.unwrap();
        // The copies have just consumed messages of their origins.
        let mut warnings = said.lines().filter(|line| line.contains("warning"));
        assert!(warnings.all(|line| line.contains("Nats-Msg-Id")), "{said}");
        application.start(&pair.new, pair.replicas()).await;
        for number in 0..size {
            let log = pair.target.broker(number).log();
            assert!(!log.contains("origin stream"), "{log}");
            pair.target.kill(number).await;
        }
        // The positions alone keep the copies from starting again.
        for number in 0..size {
            pair.target.restart(number).await;
        }
        let client = pair.target.client().await;
        application.publish(&client, 1).await;
        application.await_copies(&client, 2).await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_copy_that_moves_after_its_interest_origin_reports_the_gap() {
    let application = Application::with("interest-sources-limits");
    let (origin, copy) = (name(&application.origins[0]), name(&application.copies[0]));
    let pair = application.on_source(1).await;
    let refusal = pair.migrate(&["--cut-over", "--stream", origin]).await;
    assert!(refusal.unwrap_err().contains("blocked"));
    pair.migrate(&["--cut-over", "--skip", copy]).await.unwrap();
    application.publish(&pair.new, 1).await;
    let said = pair.migrate(&["--cut-over"]).await.unwrap_err();
    assert!(said.contains("may lack sequences 2 to 2"), "{said}");
    application.publish(&pair.new, 2).await;
    until("the copy has the new message", async || {
        let state = info(&pair.new, copy).await["state"].take();
        (state["messages"] == 2).then_some(()).ok_or(state)
    })
    .await;
    pair.migrate(&["--cut-over"]).await.unwrap();
    application.start(&pair.new, pair.replicas()).await;
}

#[tokio::test]
async fn marks_of_a_migration_do_not_stop_declarations() {
    let application = Application::with("limits-mirror-limits");
    let pair = application.on_source(1).await;
    pair.migrate(&["--cut-over"]).await.unwrap();
    for (config, phase) in [
        (&application.origins[0], "done"),
        (&application.copies[0], "promoted"),
    ] {
        let mut marked = config.clone();
        marked["metadata"] = json!({"weir.dev/migration": phase});
        api(
            &pair.new,
            &format!("STREAM.UPDATE.{}", name(config)),
            marked,
        )
        .await;
    }
    pair.migrate(&["--cut-over"]).await.unwrap();
    application.start(&pair.new, pair.replicas()).await;
}
