//! Rate limits slow a tenant down and lose nothing. See `docs/reference/limits.md#rate-limits`.

use std::time::{Duration, Instant};

use e2e::mqtt::{Connect, Message, Version};
use e2e::raw::Client;
use e2e::{Broker, Setup, free_port};
use serde_json::json;
use tempfile::TempDir;

/// What must pass before 1.5 times a bucket has been accepted. Only a lower bound is independent of the machine.
const HALF_A_BUCKET: Duration = Duration::from_millis(450);

struct Site {
    broker: Broker,
    mqtt_port: u16,
    _files: TempDir,
}

fn accounts(mqtt_port: u16, of_account: &str, of_user: &str) -> String {
    format!(
        "mqtt {{ listen: '127.0.0.1:{mqtt_port}', js_api_timeout: 60s }}\n\
         accounts {{ A {{ jetstream: on, rate_limits {{ {of_account} }}\n\
         users: [{{user: reader, password: p}}, {{user: writer, password: p, rate_limits {{ {of_user} }} }}] }}\n\
         B {{ users: [{{user: other, password: p}}] }} }}\n"
    )
}

impl Site {
    async fn start(of_account: &str, of_user: &str) -> Site {
        let (files, mqtt_port) = (TempDir::new().unwrap(), free_port());
        let mut setup = Setup::alone("broker", files.path());
        setup.extra = accounts(mqtt_port, of_account, of_user);
        Site {
            broker: Broker::start(setup).await,
            mqtt_port,
            _files: files,
        }
    }

    async fn client(&self, user: &str) -> Client {
        Client::connect(self.broker.setup.client_port, user).await
    }

    async fn throttled_seconds(&self, account: &str) -> f64 {
        let name = format!("weir_account_throttled_seconds_total{{account=\"{account}\"}} ");
        let page = self.broker.page("/metrics").await.unwrap();
        page.lines()
            .find_map(|line| line.strip_prefix(&name))
            .unwrap()
            .parse()
            .unwrap()
    }
}

#[tokio::test]
async fn a_users_connections_share_its_rate_and_lose_nothing() {
    for limit in ["messages: 100", "bytes: 100000"] {
        let site = Site::start("", limit).await;
        let reader = site.client("reader").await;
        reader.send("SUB a 1\r\n").await;
        let start = Instant::now();
        let burst = format!("PUB a 1000\r\n{}\r\n", "x".repeat(1000)).repeat(50);
        for _ in 0..3 {
            site.client("writer").await.send(&burst).await;
        }
        assert!(start.elapsed() >= HALF_A_BUCKET, "{limit}");
        reader.send("").await;
        assert_eq!(reader.messages().len(), 150);
    }
}

#[tokio::test]
async fn an_accounts_rate_follows_a_reload_and_spares_other_accounts() {
    let mut site = Site::start("", "").await;
    let (writer, other) = (site.client("writer").await, site.client("other").await);
    let burst = "PUB a 0\r\n\r\n".repeat(200);
    writer.send(&burst).await;
    assert_eq!(site.throttled_seconds("A").await, 0.0);
    site.broker
        .reconfigure(&accounts(site.mqtt_port, "messages: 100", ""));
    site.broker.logs("Reloaded server configuration").await;
    tokio::join!(writer.send(&burst), other.send(&burst));
    assert!(site.throttled_seconds("A").await > 0.0);
    assert_eq!(site.throttled_seconds("B").await, 0.0);
}

#[tokio::test]
async fn api_requests_and_devices_are_limited() {
    let site = Site::start("api_requests: 10", "messages: 20").await;
    let (client, start) = (site.client("reader").await, Instant::now());
    for _ in 0..15 {
        client.api("INFO", json!({})).await;
    }
    assert!(start.elapsed() >= HALF_A_BUCKET);
    let connect = Connect::new(Version::V5, "device").login("writer", "p");
    let (mut device, start) = (connect.open(site.mqtt_port).await.0, Instant::now());
    device.subscribe("a", 1).await;
    for _ in 0..30 {
        assert_eq!(device.publish(Message::new("a", "x", 1)).await, 0);
        device.receive().await;
    }
    assert!(start.elapsed() >= HALF_A_BUCKET);
}

#[tokio::test]
async fn acknowledgements_are_free_only_for_what_was_delivered() {
    let site = Site::start("", "messages: 100").await;
    let (feeder, worker) = (site.client("reader").await, site.client("writer").await);
    feeder.create_stream(json!({"name": "S"})).await;
    feeder.send("PUB S 0\r\n\r\n".repeat(300)).await;
    feeder.create_consumer("S", "C").await;
    worker.send("SUB jobs 1\r\n").await;
    let pull = "$JS.API.CONSUMER.MSG.NEXT.S.C";
    worker.publish(pull, "jobs", "", "300").await;
    let is_last = |it: &e2e::raw::Message| it.reply.starts_with(b"$JS.ACK.S.C.1.300.");
    worker.message("the last job", is_last).await;
    let acks = worker
        .messages()
        .into_iter()
        .flat_map(|job| worker.publication(&job.reply, b"", b"", ""));
    worker.send(acks.collect::<Vec<u8>>()).await;
    assert_eq!(site.throttled_seconds("A").await, 0.0);

    let pretender = site.client("writer").await;
    pretender.send("PUB $JS.ACK.a 0\r\n\r\n".repeat(150)).await;
    assert!(site.throttled_seconds("A").await > 0.0);
}

#[tokio::test]
async fn a_stream_refuses_the_excess_but_acknowledges_duplicates() {
    let site = Site::start("", "").await;
    let client = site.client("writer").await;
    let config = |rate: &str| json!({"name": "S", "subjects": ["s"], "metadata": {"weir.dev/max-bytes-per-second": rate}});
    let refused = client.try_api("STREAM.CREATE.S", config("fast")).await;
    assert!(
        refused["error"]["description"]
            .as_str()
            .unwrap()
            .contains("must be a whole number")
    );
    client.create_stream(config("1")).await;
    // The first message takes the tokens of many minutes.
    let publish = async |id: &str| {
        let headers = format!("NATS/1.0\r\nNats-Msg-Id: {id}\r\n\r\n");
        client
            .request("s", &headers, &"x".repeat(1000))
            .await
            .json()
    };
    assert_eq!(publish("first").await["seq"], 1);
    assert_eq!(publish("second").await["error"]["code"], 429);
    assert_eq!(publish("first").await["duplicate"], true);
    for batch in ["", "Nats-Batch-Id: b\r\n"] {
        let headers = format!("NATS/1.0\r\n{batch}Nats-Batch-Sequence: 2\r\n\r\n");
        assert!(client.request("s", &headers, "x").await.json()["error"].is_object());
    }
    client.publish("s", "", "", "nobody could be told").await;
    assert_eq!(
        client.api("STREAM.INFO.S", json!({})).await["state"]["messages"],
        2
    );
    client.api("STREAM.UPDATE.S", config("0")).await;
    assert_eq!(publish("second").await["seq"], 3);
}
