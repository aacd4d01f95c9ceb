//! No declaration of the Rust client fails because of Weir's settings, or removes one, wherever they come from.
//!
//! The `clients` suite tests the other official clients with the same assets. Its `declarations_rig.py` describes their file.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::time::Duration;

use async_nats::Client;
use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::{self, AckKind, Context, kv, object_store, stream};
use e2e::upgrade::api;
use e2e::upgrade::fixture::{self, Up};
use e2e::{DEADLINE, until};
use futures::StreamExt as _;
use serde_json::{Map, Value, json};

const ASSETS: &str = include_str!("../../applications/clients/declarations/settings.json");
const KEYS: &str = include_str!("../../../broker/state/jetstream-api/src/keys.rs");
/// The keys that are not settings, because only the operator and the brokers write them.
const RECORDS: [&str; 7] = [
    "weir.dev/owner",
    "weir.dev/applied",
    "weir.dev/policy",
    "weir.dev/policy-keys",
    "weir.dev/policy-error",
    "weir.dev/policy-overridden",
    "weir.dev/restored-from",
];

type Metadata = HashMap<String, String>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Source {
    Metadata,
    Policy,
    Resource,
    PolicyResource,
}

fn assets() -> Map<String, Value> {
    serde_json::from_str(ASSETS).unwrap()
}

fn entries(object: &Value) -> Map<String, Value> {
    object.as_object().cloned().unwrap_or_default()
}

#[test]
fn every_setting_has_a_test_value() {
    let literals = KEYS.split('"').skip(1).step_by(2);
    let keys = literals.filter(|it| it.starts_with("weir.") && !it.ends_with(['/', '.']));
    let settings = keys.filter(|key| !RECORDS.contains(key));
    let defined = BTreeSet::from_iter(settings.map(str::to_owned));
    let mut tested = BTreeSet::new();
    for case in assets().values() {
        let settings = expected_settings(Source::Policy, case);
        tested.extend(settings.keys().cloned());
    }
    assert_eq!(tested, defined);
}

fn expected_settings(source: Source, case: &Value) -> Map<String, Value> {
    let mut settings = entries(&case["settings"]);
    if matches!(source, Source::Policy | Source::PolicyResource) {
        settings.extend(entries(&case["protection"]));
    }
    let lacking = match source {
        Source::Resource => case["resource"]["lacks"].as_array(),
        Source::PolicyResource => case["policy"]["lacks"].as_array(),
        Source::Metadata | Source::Policy => None,
    };
    for key in lacking.into_iter().flatten() {
        settings.remove(key.as_str().unwrap());
    }
    settings
}

/// The actions that the client has for an asset. The first one can create it.
fn actions(asset: &str) -> &'static [&'static str] {
    const ALL: &[&str] = &[
        "create",
        "update",
        "create-or-update",
        "get-or-create",
        "get-then-update",
    ];
    match asset {
        "stream" | "consumer" => ALL,
        "bucket" | "locks" => &ALL[..3],
        _ => &ALL[..1],
    }
}

/// The client's buckets and object stores cannot have metadata.
fn own_metadata(asset: &str, own: &Metadata) -> Metadata {
    match asset {
        "stream" | "consumer" => own.clone(),
        _ => Metadata::new(),
    }
}

async fn declare(
    context: &Context,
    asset: &str,
    action: &str,
    metadata: Metadata,
) -> Result<(), async_nats::Error> {
    match asset {
        "stream" => declare_stream(context, action, metadata).await,
        "consumer" => declare_consumer(context, action, metadata).await,
        "bucket" => declare_bucket(context, action, "flags", None).await,
        "locks" => declare_bucket(context, action, "locks", Some(Duration::from_secs(60))).await,
        "store" => {
            let config = object_store::Config {
                bucket: "files".to_owned(),
                ..Default::default()
            };
            context.create_object_store(config).await?;
            Ok(())
        }
        _ => panic!("unknown asset {asset}"),
    }
}

async fn declare_stream(
    context: &Context,
    action: &str,
    metadata: Metadata,
) -> Result<(), async_nats::Error> {
    let config = stream::Config {
        name: "EVENTS".to_owned(),
        subjects: vec!["events.>".to_owned()],
        metadata,
        ..Default::default()
    };
    match action {
        "create" => _ = context.create_stream(config).await?,
        "update" => _ = context.update_stream(config).await?,
        "create-or-update" => _ = context.create_or_update_stream(config).await?,
        "get-or-create" => _ = context.get_or_create_stream(config).await?,
        _ => {
            let found = context.get_stream("EVENTS").await?;
            let mut edited = found.cached_info().config.clone();
            edited.metadata.extend(config.metadata);
            context.update_stream(edited).await?;
        }
    }
    Ok(())
}

async fn declare_consumer(
    context: &Context,
    action: &str,
    metadata: Metadata,
) -> Result<(), async_nats::Error> {
    let jobs = context.get_stream("JOBS").await?;
    let config = pull::Config {
        durable_name: Some("worker".to_owned()),
        metadata,
        ..Default::default()
    };
    match action {
        "create" => _ = jobs.create_consumer_strict(config).await?,
        "update" => _ = jobs.update_consumer(config).await?,
        "create-or-update" => _ = jobs.create_consumer(config).await?,
        "get-or-create" => _ = jobs.get_or_create_consumer("worker", config).await?,
        _ => {
            let mut edited = jobs.consumer_info("worker").await?.config;
            edited.metadata.extend(config.metadata);
            jobs.update_consumer(edited).await?;
        }
    }
    Ok(())
}

async fn declare_bucket(
    context: &Context,
    action: &str,
    name: &str,
    limit_markers: Option<Duration>,
) -> Result<(), async_nats::Error> {
    let config = kv::Config {
        bucket: name.to_owned(),
        limit_markers,
        ..Default::default()
    };
    match action {
        "create" => _ = context.create_key_value(config).await?,
        "update" => _ = context.update_key_value(config).await?,
        _ => _ = context.create_or_update_key_value(config).await?,
    }
    Ok(())
}

fn call_on(asset: &str, case: &Value, verb: &str) -> String {
    let name = case["name"].as_str().unwrap();
    match asset {
        "consumer" => format!("CONSUMER.{verb}.JOBS.{name}"),
        _ => format!("STREAM.{verb}.{name}"),
    }
}

/// Adds the patterns that select the asset to the other fields of a policy.
fn policy_for(asset: &str, case: &Value, mut policy: Value) -> Value {
    if asset == "consumer" {
        policy["streams"] = json!("JOBS");
        policy["consumers"] = json!("*");
    } else {
        policy["streams"] = case["name"].clone();
    }
    policy
}

/// Writes the resources of a source. With `is_changed`, each has a new description, or a Policy loses its protection.
fn write_manifest(dir: &Path, source: Source, own: &Metadata, is_changed: bool) {
    let document = |kind: &Value, name: &str, mut spec: Value| {
        spec["accountRef"] = json!({"name": "shop"});
        let resource = json!({"apiVersion": "weir.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        format!("---\n{resource}\n")
    };
    let jobs = json!({"name": "JOBS", "subjects": ["jobs.>"]});
    let mut manifest = fixture::SHOP.to_owned();
    manifest += &document(&json!("Stream"), "jobs", jobs);
    for (asset, case) in &assets() {
        if source == Source::Resource {
            let mut spec = case["resource"]["spec"].clone();
            // Without the application's metadata, its create fails as it does on nats-server.
            for (key, value) in own_metadata(asset, own) {
                spec["metadata"][key] = json!(value);
            }
            if is_changed {
                spec["description"] = json!("changed");
            }
            manifest += &document(&case["resource"]["kind"], asset, spec);
        } else if source == Source::PolicyResource {
            let mut spec = policy_for(asset, case, case["policy"]["spec"].clone());
            spec["denyDelete"] = json!(!is_changed);
            manifest += &document(&json!("Policy"), asset, spec);
        }
    }
    let draft = dir.join("draft");
    std::fs::write(&draft, manifest).unwrap();
    std::fs::rename(draft, dir.join(fixture::MANIFEST)).unwrap();
}

async fn config_of(client: &Client, asset: &str, case: &Value) -> Value {
    api(client, &call_on(asset, case, "INFO"), Value::Null).await["config"].take()
}

/// All of Weir's keys, including the ownership mark and the record of a policy.
async fn settings_of(client: &Client, asset: &str, case: &Value) -> Map<String, Value> {
    let mut metadata = entries(&config_of(client, asset, case).await["metadata"]);
    metadata.retain(|key, _| key.starts_with("weir."));
    metadata
}

/// An update would not do, because a consumer's order is fixed at its creation.
async fn recreate(client: &Client, asset: &str, case: &Value, settings: Map<String, Value>) {
    let mut config = config_of(client, asset, case).await;
    for (key, value) in settings {
        config["metadata"][key] = value;
    }
    let body = match asset {
        "consumer" => json!({"stream_name": "JOBS", "config": config}),
        _ => config,
    };
    api(client, &call_on(asset, case, "DELETE"), Value::Null).await;
    api(client, &call_on(asset, case, "CREATE"), body).await;
}

/// Creates the asset with its settings, repeats that declaration with every action, and changes the application's
/// metadata with every update.
async fn keeps_settings(client: &Client, source: Source, asset: &str, case: &Value, own: Metadata) {
    let context = jetstream::new(client.clone());
    let expected = expected_settings(source, case);
    if source == Source::Policy {
        let policy = policy_for(asset, case, json!({"settings": expected}));
        api(client, &format!("POLICY.PUT.{asset}"), policy).await;
    }
    let created = declare(&context, asset, "create", own.clone()).await;
    created.unwrap_or_else(|error| panic!("{asset} create: {error}"));
    if source == Source::Metadata {
        recreate(client, asset, case, expected.clone()).await;
    }
    let before = settings_of(client, asset, case).await;
    for (key, value) in &expected {
        assert_eq!(before.get(key), Some(value), "{key} of the {asset}");
    }
    let is_owned = before.contains_key("weir.dev/owner");
    assert_eq!(is_owned, source == Source::Resource, "{asset}");

    let mut steps = Vec::from_iter(actions(asset).iter().map(|action| (action, own.clone())));
    for action in actions(asset).iter().filter(|it| it.contains("update")) {
        let other = Metadata::from([("release".to_owned(), "2".to_owned())]);
        steps.extend([(action, other), (action, Metadata::new())]);
    }
    for (action, metadata) in steps {
        let step = format!("{asset} {action} with {metadata:?}");
        let declared = declare(&context, asset, action, metadata).await;
        declared.unwrap_or_else(|error| panic!("{step}: {error}"));
        assert_eq!(settings_of(client, asset, case).await, before, "{step}");
    }
}

async fn a_terminated_job_becomes_a_dead_letter(client: &Client) {
    let context = jetstream::new(client.clone());
    let ack = context.publish("jobs.low.a", "job".into()).await.unwrap();
    ack.await.unwrap();
    let worker = context.get_consumer_from_stream("worker", "JOBS").await;
    let worker: PullConsumer = worker.unwrap();
    let request = worker.batch().max_messages(1).expires(DEADLINE);
    let mut jobs = request.messages().await.unwrap();
    let job = jobs.next().await.unwrap().unwrap();
    job.ack_with(AckKind::Term).await.unwrap();
    until("the dead letter arrives", async || {
        let info = api(client, "STREAM.INFO.EVENTS", Value::Null).await;
        (info["state"]["messages"] == 1).then_some(()).ok_or(info)
    })
    .await;
}

async fn declarations_keep_the_settings_from(source: Source) {
    let billing = Metadata::from([("team".to_owned(), "billing".to_owned())]);
    for own in [Metadata::new(), billing] {
        let dir = tempfile::tempdir().unwrap();
        write_manifest(dir.path(), source, &own, false);
        let up = Up::start(e2e::weir(), dir.path()).await;
        let client = up.client(&fixture::credentials(dir.path(), "clerk")).await;
        for (asset, case) in &assets() {
            keeps_settings(&client, source, asset, case, own_metadata(asset, &own)).await;
        }
        a_terminated_job_becomes_a_dead_letter(&client).await;

        write_manifest(dir.path(), source, &own, true);
        for (asset, case) in &assets() {
            until(&format!("the {asset} follows its resource"), async || {
                let config = config_of(&client, asset, case).await;
                let is_current = match source {
                    Source::Resource => config["description"] == "changed",
                    Source::PolicyResource => config["metadata"]["weir.dev/deny-delete"].is_null(),
                    Source::Metadata | Source::Policy => true,
                };
                is_current.then_some(()).ok_or(config)
            })
            .await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn settings_from_metadata_stay() {
    declarations_keep_the_settings_from(Source::Metadata).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn settings_from_a_policy_stay() {
    declarations_keep_the_settings_from(Source::Policy).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn settings_from_a_resource_stay() {
    declarations_keep_the_settings_from(Source::Resource).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn settings_from_a_policy_resource_stay() {
    declarations_keep_the_settings_from(Source::PolicyResource).await;
}
