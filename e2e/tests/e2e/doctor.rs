//! `weir doctor` through a login, and the facts that brokers keep for diagnosis. `e2e/operations/drills` causes whole incidents.

use std::io::Read as _;

use async_nats::{Client, ConnectOptions};
use e2e::upgrade::api;
use e2e::{Broker, Cluster, DEADLINE, Setup, until, weir};
use futures::StreamExt as _;
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::timeout;

const ACCOUNTS: &str = r#"
accounts {
    SYS: { users: [{user: sys, password: sys}] }
    SHOP: { jetstream: { max_file: 64KB }, users: [{user: shop, password: shop-secret}] }
    OTHER: { jetstream: enabled, users: [
        {user: other, password: other-secret},
        {user: narrow, password: narrow-secret, permissions: {publish: ["orders"]}},
    ] }
}
system_account: SYS
"#;

async fn connect(setup: &Setup, user: &str) -> Client {
    until("JetStream serves", async || {
        let options = ConnectOptions::with_user_and_password(user.into(), format!("{user}-secret"));
        let client = options.name("till").connect(setup.url()).await?;
        async_nats::jetstream::new(client.clone())
            .query_account()
            .await?;
        Ok::<_, async_nats::Error>(client)
    })
    .await
}

fn tenants(dir: &tempfile::TempDir) -> Broker {
    let mut setup = Setup::alone("alone", dir.path());
    setup.extra = ACCOUNTS.to_owned();
    Broker::spawn(setup)
}

/// The exit code and the JSON result.
async fn run(arguments: &[&str]) -> (Option<i32>, Value) {
    let output = Command::new(weir())
        .args(arguments)
        .args(["-o", "json"])
        .output();
    let output = timeout(DEADLINE, output)
        .await
        .expect("it ends")
        .expect("it runs");
    (
        output.status.code(),
        serde_json::from_slice(&output.stdout).expect("one JSON object"),
    )
}

async fn doctor(urls: &str, user: &str, password: &str, flags: &[&str]) -> (Option<i32>, Value) {
    run(&[
        &["doctor", "-s", urls, "--user", user, "--password", password],
        flags,
    ]
    .concat())
    .await
}

async fn fill_quota(client: &Client) {
    api(
        client,
        "STREAM.CREATE.ORDERS",
        json!({"name": "ORDERS", "subjects": ["orders"]}),
    )
    .await;
    let context = async_nats::jetstream::new(client.clone());
    let publish = async || {
        context
            .publish("orders", "card 4242 ".repeat(100).into())
            .await
            .unwrap()
            .await
    };
    while publish().await.is_ok() {}
}

#[tokio::test]
async fn each_login_sees_its_own_problems_and_is_told_what_it_cannot_see() {
    let dir = tempfile::tempdir().unwrap();
    let broker = tenants(&dir);
    fill_quota(&connect(&broker.setup, "shop").await).await;
    let url = broker.setup.url();
    let (system, shop, other, narrow) = tokio::join!(
        doctor(&url, "sys", "sys", &[]),
        doctor(&url, "shop", "shop-secret", &[]),
        doctor(&url, "other", "other-secret", &[]),
        doctor(&url, "narrow", "narrow-secret", &[]),
    );
    for (code, result) in [&system, &shop] {
        let first = &result["findings"][0];
        assert_eq!(
            (*code, &first["check"], &first["account"]),
            (Some(1), &json!("QuotaFull"), &json!("SHOP")),
            "{result}"
        );
    }
    assert_eq!(system.1["unseen"], json!([]));
    assert_eq!(other.0, Some(0), "{}", other.1);
    assert!(!other.1.to_string().contains("SHOP"), "{}", other.1);
    assert!(other.1["unseen"].to_string().contains("system account"));
    assert!(
        narrow.1["unseen"]
            .to_string()
            .contains("may not publish to $JS.API.STREAM.LIST"),
        "{}",
        narrow.1
    );

    let (code, refused) = doctor(&url, "shop", "wrong", &[]).await;
    assert_eq!(
        (code, &refused["error"]),
        (Some(1), &json!("The servers refused these credentials."))
    );
    broker.logs(r#"user="shop" account=SHOP"#).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_hung_broker_is_named_first_even_if_its_address_comes_first() {
    let cluster = Cluster::start(3).await;
    let urls = cluster.urls().join(",");
    let hung = cluster.broker(0);
    hung.signal(Signal::STOP);
    until("the others notice", async || {
        let (code, result) = doctor(&urls, "sys", "sys", &[]).await;
        let first = &result["findings"][0];
        let is_named = code == Some(1)
            && first["check"] == "BrokerMissing"
            && first["object"] == format!("broker {}", hung.setup.name);
        is_named.then_some(()).ok_or(result)
    })
    .await;
    hung.signal(Signal::CONT);
    until("it is back", async || {
        let (_, result) = doctor(&urls, "sys", "sys", &[]).await;
        let is_back = result["brokers"].as_array().map(Vec::len) == Some(3)
            && !result["findings"].to_string().contains("BrokerMissing");
        is_back.then_some(()).ok_or(result)
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_graceful_stop_is_a_note_unless_a_stream_was_only_there() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client().await;
    let created = api(&client, "STREAM.CREATE.S", json!({"name": "S"})).await;
    let holder = cluster.number(created["cluster"]["leader"].as_str().unwrap());
    let url = cluster.broker((holder + 1) % 3).setup.url();
    // This takes longer than the brokers need to subscribe to each other's shutdown.
    doctor(&url, "sys", "sys", &[]).await;
    cluster.stop(holder).await;
    until("the stream is reported", async || {
        let (_, result) = doctor(&url, "sys", "sys", &[]).await;
        let is_noted = result["notes"]
            .as_array()
            .unwrap()
            .iter()
            .any(|note| note["title"] == "shut down");
        let is_named = result["findings"][0]["object"] == "stream S";
        (is_noted && is_named).then_some(()).ok_or(result)
    })
    .await;
}

#[tokio::test]
async fn a_bundle_has_reports_and_metrics_but_no_password_or_payload() {
    let dir = tempfile::tempdir().unwrap();
    let broker = tenants(&dir);
    fill_quota(&connect(&broker.setup, "shop").await).await;
    let path = dir.path().join("bundle.tar.gz");
    doctor(
        &broker.setup.url(),
        "sys",
        "sys",
        &["--bundle", path.to_str().unwrap()],
    )
    .await;
    let mut archive = Vec::new();
    flate2::read::GzDecoder::new(std::fs::File::open(path).unwrap())
        .read_to_end(&mut archive)
        .unwrap();
    let archive = String::from_utf8_lossy(&archive);
    for part in [
        "brokers/alone/diagz.json",
        "weir_refusals_total",
        "account SHOP: quota full",
    ] {
        assert!(archive.contains(part), "{part}");
    }
    assert!(!archive.contains("-secret") && !archive.contains("card 4242"));
}

#[tokio::test]
async fn the_audit_trail_names_who_changed_what_and_cannot_be_forged() {
    let dir = tempfile::tempdir().unwrap();
    let mut setups = Cluster::setups(3, dir.path());
    setups
        .iter_mut()
        .for_each(|setup| setup.extra = ACCOUNTS.to_owned());
    let brokers = Vec::from_iter(setups.into_iter().map(Broker::spawn));
    let client = connect(&brokers[0].setup, "other").await;
    let create =
        |name: &str, subject: &str| json!({"name": name, "subjects": [subject], "num_replicas": 3});
    until("three brokers can hold a stream", async || {
        e2e::upgrade::try_api(
            &client,
            "STREAM.CREATE.AUDIT",
            &create("AUDIT", "$JS.EVENT.AUDIT"),
        )
        .await
    })
    .await;
    client
        .publish(
            "$JS.EVENT.AUDIT",
            r#"{"stream": "S", "action": "FORGED"}"#.into(),
        )
        .await
        .unwrap();
    api(&client, "STREAM.CREATE.S", create("S", "s")).await;
    api(
        &client,
        "CONSUMER.CREATE.S.C",
        json!({"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}}),
    )
    .await;
    for call in [
        "STREAM.INFO.S",
        "STREAM.PURGE.S",
        "CONSUMER.DELETE.S.C",
        "STREAM.DELETE.S",
    ] {
        api(&client, call, Value::Null).await;
    }
    let stream = async_nats::jetstream::new(client)
        .get_stream("AUDIT")
        .await
        .unwrap();
    let reader = stream
        .create_consumer(async_nats::jetstream::consumer::pull::OrderedConfig::default())
        .await
        .unwrap();
    let events = reader
        .messages()
        .await
        .unwrap()
        .map(|message| serde_json::from_slice::<Value>(&message.unwrap().payload).unwrap());
    let events = events.filter(|event| std::future::ready(event["stream"] == "S"));
    let events: Vec<Value> = timeout(DEADLINE, events.take(5).collect())
        .await
        .expect("the trail is stored");
    assert!(
        events
            .iter()
            .all(|event| event["user"] == "other" && event["client"] == "till"),
        "{events:?}"
    );
    // Different brokers record them.
    let mut actions = Vec::from_iter(events.iter().map(|event| event["action"].as_str().unwrap()));
    actions.sort_unstable();
    assert_eq!(
        actions,
        [
            "CONSUMER.CREATE",
            "CONSUMER.DELETE",
            "STREAM.CREATE",
            "STREAM.DELETE",
            "STREAM.PURGE"
        ]
    );
    assert!(brokers.iter().any(|broker| {
        broker
            .log()
            .contains(r#"action=STREAM.PURGE object="S" user="other""#)
    }));
}

#[tokio::test]
async fn monitoring_shows_the_usage_that_the_quota_counts_and_every_publish_s_latency() {
    let cluster = Cluster::start(3).await;
    let (client, context) = (cluster.client().await, cluster.jetstream().await);
    api(
        &client,
        "STREAM.CREATE.S",
        json!({"name": "S", "subjects": ["s"], "num_replicas": 3}),
    )
    .await;
    let leader = cluster.broker(cluster.settled(&context, "S").await);
    for _ in 0..10 {
        context
            .publish("s", "x".into())
            .await
            .unwrap()
            .await
            .unwrap();
    }
    assert_eq!(
        leader
            .metric("weir_jetstream_publish_latency_seconds_count")
            .await,
        Some(10)
    );
    let replica_bytes = api(&client, "STREAM.INFO.S", Value::Null).await["state"]["bytes"]
        .as_u64()
        .unwrap();
    until("all three replicas count", async || {
        let jsz = leader.setup.json("/jsz?accounts=true").await;
        (jsz["account_details"][0]["storage"] == 3 * replica_bytes)
            .then_some(())
            .ok_or(jsz)
    })
    .await;
}

#[tokio::test]
async fn backup_commands_report_in_json_also_when_they_fail() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(Setup::alone("alone", dir.path())).await;
    let context = broker.jetstream().await;
    api(
        &broker.client().await,
        "STREAM.CREATE.S",
        json!({"name": "S"}),
    )
    .await;
    context
        .publish("S", "x".into())
        .await
        .unwrap()
        .await
        .unwrap();
    let (url, repository) = (broker.setup.url(), dir.path().join("backups"));
    let repository = repository.to_str().unwrap();
    let (code, created) = run(&["backup", "create", repository, "-s", &url]).await;
    assert_eq!((code, &created["backup"]["streams"]), (Some(0), &json!(1)));
    assert_eq!(
        run(&["backup", "list", repository]).await.1["backups"],
        json!([created["backup"]])
    );
    assert_eq!(
        run(&["backup", "verify", repository]).await.1["verified"],
        true
    );
    let (code, refused) = run(&["restore", repository, "-s", &url]).await;
    assert_eq!(
        (code, &refused["plan"][0]["stream"]),
        (Some(1), &json!("default/S"))
    );
    assert!(refused["error"].as_str().unwrap().contains("--replace"));
}
