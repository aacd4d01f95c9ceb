//! Consumers with per-key order under `weir up`, `release`, `export`, `restore` and `migrate`.

use std::path::Path;
use std::process::Command;

use async_nats::{Client, ConnectOptions};
use e2e::upgrade::api;
use e2e::{Broker, DEADLINE, Setup, free_up_port, spawn_up, until, up_command, weir};
use futures::StreamExt as _;
use serde_json::{Value, json};

const EXAMPLE: &str = include_str!("../../../examples/ordering.yaml");
const MONITOR_PORT_OFFSET: u16 = 4000;

/// Runs `weir` in `dir`. Returns its output, as an error if it failed.
async fn run(dir: &Path, args: &str) -> Result<String, String> {
    let mut command = Command::new(weir());
    command.args(args.split(' ')).current_dir(dir);
    let output = tokio::process::Command::from(command).output().await;
    let output = output.unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    match output.status.success() {
        true => Ok(text),
        false => Err(text),
    }
}

fn assert_says(text: &str, part: &str) {
    assert!(text.contains(part), "{text}");
}

async fn publish(client: &Client, events: &[&str]) {
    for event in events {
        let published = client.request(format!("parcels.{event}"), "".into());
        published.await.unwrap();
    }
}

/// Fetches the next message of `tracker`, which must be this event, and responds to it.
async fn work(client: &Client, event: &str, response: &'static str) {
    let inbox = client.new_inbox();
    let mut messages = client.subscribe(inbox.clone()).await.unwrap();
    let pull = "$JS.API.CONSUMER.MSG.NEXT.PARCELS.tracker";
    let pull = client.publish_with_reply(pull, inbox, "1".into());
    pull.await.unwrap();
    let message = tokio::time::timeout(DEADLINE, messages.next()).await;
    let message = message.expect(event).unwrap();
    assert_eq!(message.subject.as_str(), format!("parcels.{event}"));
    let responded = client.request(message.reply.unwrap(), response.into());
    responded.await.unwrap();
}

async fn await_blocked_keys(client: &Client, count: u64) -> Value {
    until("the number of blocked keys is as expected", async || {
        let info = api(client, "CONSUMER.INFO.PARCELS.tracker", Value::Null).await;
        match info["scheduling"]["blocked_keys"] == count {
            true => Ok(info),
            false => Err(info),
        }
    })
    .await
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_blocked_key_of_the_example_is_reported_and_released() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, port) = (dir.path(), free_up_port());
    let file = dir.join("example.yaml");
    let declare = |text: String| {
        std::fs::write(dir.join("next"), text.replace("replicas: 3", "replicas: 1")).unwrap();
        std::fs::rename(dir.join("next"), &file).unwrap();
    };
    declare(EXAMPLE.to_owned());
    let mut command = up_command(weir(), &dir.join("data"), port);
    let up = spawn_up(command.arg("--replicas=1").arg(&file), &dir.join("log"));
    assert_says(
        &up.logs("Ctrl-C").await,
        "created    Consumer/default/tracker",
    );
    let creds = "data/keys/users/default/dispatcher.creds";
    let options = ConnectOptions::with_credentials_file(dir.join(creds)).await;
    let options = options.unwrap().request_timeout(Some(DEADLINE));
    let client = options.connect(format!("127.0.0.1:{port}")).await.unwrap();
    let tool =
        async |args: &str| run(dir, &format!("{args} -s 127.0.0.1:{port} --creds {creds}")).await;
    let metric = async |name: &str| {
        let page = e2e::http::get(("127.0.0.1", port + MONITOR_PORT_OFFSET), "/metrics");
        let (page, name) = (page.await.unwrap().body, format!("weir_consumer_{name}{{"));
        let line = page.lines().find(|line| line.starts_with(&name));
        let value = line.expect(&name).rsplit(' ').next().unwrap();
        value.parse::<f64>().unwrap()
    };

    publish(&client, &["air.42.loaded", "air.42.delivered"]).await;
    for _ in 0..3 {
        work(&client, "air.42.loaded", "-NAK").await;
    }
    publish(&client, &["air.43.loaded"]).await;
    work(&client, "air.43.loaded", "+WPI").await;
    await_blocked_keys(&client, 1).await;
    assert_eq!(metric("blocked_keys").await, 1.0);
    assert_eq!(metric("active_keys").await, 1.0);
    assert!(metric("oldest_blocked_key_age_seconds").await > 0.0);

    // An edit makes `weir up` read the status. The longer ack wait keeps parcel 43 from being redelivered.
    declare(EXAMPLE.replace("wait: 30s", "wait: 1h"));
    up.logs("tracker: blocked keys: 1; the oldest is \"air.42\", at sequence 1")
        .await;
    let exported = tool("export --account logistics").await.unwrap();
    assert_says(&exported, "maxInFlightPerTenant: 100");
    assert!(!exported.contains("cannot express"), "{exported}");

    for (args, error) in [
        ("PARCELS tracker", "<KEY>"),
        ("PARCELS tracker air.42 --all", "cannot be used with"),
        ("PARCELS.tracker x air.42", "no spaces, dots or wildcards"),
        ("PARCELS nobody air.42", "consumer not found"),
        ("PARCELS tracker air.43", "not blocked"),
    ] {
        assert_says(&tool(&format!("release {args}")).await.unwrap_err(), error);
    }
    let retried = tool("release PARCELS tracker --all --retry").await;
    assert_says(&retried.unwrap(), "released 1 key to retry");
    work(&client, "air.42.loaded", "-NAK").await;
    await_blocked_keys(&client, 1).await;
    let skipped = tool("release PARCELS tracker air.42").await;
    assert_says(&skipped.unwrap(), "released 1 key and skipped");
    work(&client, "air.42.delivered", "+ACK").await;
    assert_eq!(metric("blocked_keys").await, 0.0);
    assert_eq!(metric("oldest_blocked_key_age_seconds").await, 0.0);
    let none = tool("release PARCELS tracker --all").await;
    assert_says(&none.unwrap(), "no key is blocked");

    declare(EXAMPLE.replace("[2, 3]", "[3]"));
    up.logs("scheduling.orderBy cannot be changed from 2,3 to 3")
        .await;
}

/// Key `a` is blocked at sequence 1, with 2 waiting behind it; key `b` has finished 3 and 4.
async fn with_blocked_key(dir: &Path) -> (Broker, Client) {
    let broker = Broker::start(Setup::alone("source", dir)).await;
    let client = broker.client().await;
    let stream = json!({"name": "PARCELS", "subjects": ["parcels.>"]});
    api(&client, "STREAM.CREATE.PARCELS", stream).await;
    let config = json!({
        "durable_name": "tracker", "ack_policy": "explicit", "max_deliver": 1,
        "metadata": {"weir.dev/order-by": "2"},
    });
    let consumer = json!({"stream_name": "PARCELS", "config": config});
    api(&client, "CONSUMER.CREATE.PARCELS.tracker", consumer).await;
    publish(&client, &["a.1", "a.2", "b.3", "b.4"]).await;
    work(&client, "a.1", "-NAK").await;
    work(&client, "b.3", "+ACK").await;
    work(&client, "b.4", "+ACK").await;
    await_blocked_keys(&client, 1).await;
    (broker, client)
}

#[tokio::test]
async fn a_restore_to_a_sequence_rewinds_every_key() {
    let dir = tempfile::tempdir().unwrap();
    let (broker, client) = with_blocked_key(dir.path()).await;
    let tool = async |args: &str| {
        let args = format!("{args} -s {}", broker.setup.url());
        run(dir.path(), &args).await.unwrap()
    };
    tool("backup create repo").await;
    let said = tool("restore repo --replace --until-sequence 2").await;
    assert!(!said.contains("ignores"), "{said}");
    let info = await_blocked_keys(&client, 1).await;
    assert_eq!(info["delivered"]["stream_seq"], 2);
    // It gets sequence 3, which the consumer had finished in the backup.
    publish(&client, &["b.new"]).await;
    work(&client, "b.new", "+ACK").await;
    tool("release PARCELS tracker a").await;
    work(&client, "a.2", "+ACK").await;
}

#[tokio::test]
async fn a_migration_keeps_the_position_of_every_key() {
    let dir = tempfile::tempdir().unwrap();
    let (source, _) = with_blocked_key(dir.path()).await;
    let target = Broker::start(Setup::alone("target", dir.path())).await;
    let (from, to) = (source.setup.url(), target.setup.url());
    let migrate = format!("migrate --from {from} --to {to} --cut-over");
    let said = run(dir.path(), &migrate).await.unwrap();
    assert!(!said.contains("warning"), "{said}");
    let client = target.client().await;
    await_blocked_keys(&client, 1).await;
    publish(&client, &["b.5"]).await;
    work(&client, "b.5", "+ACK").await;
    let release = format!("release PARCELS tracker a -s {to}");
    run(dir.path(), &release).await.unwrap();
    work(&client, "a.2", "+ACK").await;
}
