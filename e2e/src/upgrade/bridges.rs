//! The positions of an old release's bridges: in the bucket `weir-bridges`, in their consumers, and in Redis.
//!
//! `WEIR_BRIDGE` names the program, and `VALKEY_SERVER` a `valkey-server` that has `valkey-cli` beside it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use async_nats::{Client, jetstream};
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::api;
use super::content::{create_stream, holds, publish};
use crate::{Broker, DEADLINE, Process, free_port, read_stream, until};

const BEFORE: [&str; 3] = ["1", "2", "3"];
const AFTER: &str = "4";
/// So short that only the bridge's checkpoint prevents duplicates.
const DUPLICATE_WINDOW: Duration = Duration::from_millis(100);

pub fn program() -> PathBuf {
    let path = std::env::var_os("WEIR_BRIDGE");
    path.expect("WEIR_BRIDGE is set").into()
}

/// A Valkey server that keeps its data in a fixture.
struct Valkey {
    process: Process,
    cli: PathBuf,
    port: String,
    _log: NamedTempFile,
}

impl Valkey {
    async fn start(dir: &Path) -> Valkey {
        let server = std::env::var_os("VALKEY_SERVER").expect("VALKEY_SERVER is set");
        let port = free_port().to_string();
        let log = NamedTempFile::new().expect("temporary files can be made");
        let mut command = Command::new(&server);
        command
            .args(["--bind", "127.0.0.1", "--port", &port])
            .arg("--dir")
            .arg(dir);
        let valkey = Valkey {
            process: Process::spawn("Valkey", &mut command, log.path()),
            cli: Path::new(&server).with_file_name("valkey-cli"),
            port,
            _log: log,
        };
        until("Valkey answers", async || valkey.call("PING").await).await;
        valkey
    }

    async fn call(&self, command: &str) -> Result<String, String> {
        let mut cli = tokio::process::Command::new(&self.cli);
        cli.args(["-e", "-p", &self.port]).args(command.split(' '));
        let output = cli.output().await.expect("valkey-cli can be started");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        match output.status.success() {
            true => Ok(text),
            false => Err(text),
        }
    }

    /// The payloads in the stream `orders`, once the last is this one.
    async fn orders_until(&self, last: &str) -> Vec<String> {
        until("the order is in Redis", async || {
            let text = self.call("XRANGE orders - +").await?;
            let pairs = text.lines().zip(text.lines().skip(1));
            let payloads = pairs.filter(|(field, _)| *field == "data");
            let payloads: Vec<_> = payloads.map(|(_, value)| value.to_owned()).collect();
            let has_arrived = payloads.last().is_some_and(|payload| payload == last);
            has_arrived.then_some(payloads).ok_or(text)
        })
        .await
    }
}

async fn webhook() -> TcpListener {
    let listener = TcpListener::bind("127.0.0.1:0").await;
    listener.expect("a port is free")
}

/// Confirms the next request, and returns its body of one byte.
async fn next_body(webhook: &TcpListener) -> String {
    let called = async {
        loop {
            let (socket, _) = webhook.accept().await.expect("accepted");
            // The bridge also probes with connections on which it sends nothing.
            if socket.peek(&mut [0]).await.expect("readable") > 0 {
                return socket;
            }
        }
    };
    let socket = tokio::time::timeout(DEADLINE, called).await;
    let mut socket = socket.expect("the bridge calls");
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(socket.read_u8().await.expect("a request"));
    }
    let body = socket.read_u8().await.expect("a body");
    let response = b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
    socket.write_all(response).await.expect("sent");
    char::from(body).to_string()
}

/// One bridge for each place that holds a position.
fn start_bridges(
    broker: &Broker,
    valkey: &Valkey,
    webhook: &TcpListener,
    dir: &Path,
) -> [Process; 3] {
    let webhook = format!("http://{}/", webhook.local_addr().expect("an address"));
    let url = format!("redis://127.0.0.1:{}", valkey.port);
    let redis = |key: &str| json!({"redisStream": {"url": url, "key": key}});
    let orders = json!({"stream": {"name": "ORDERS"}});
    let clicks = json!({"stream": {"name": "CLICKS", "subject": "clicks"}});
    [
        ("from-redis", redis("clicks"), clicks),
        ("to-redis", orders.clone(), redis("orders")),
        ("to-webhook", orders, json!({"http": {"url": webhook, "concurrency": 1}})),
    ]
    .map(|(name, source, sink)| {
        let bridge = json!({"apiVersion": "weir.dev/v1alpha1", "kind": "Bridge", "metadata": {"name": name},
            "spec": {"source": source, "sink": sink}});
        let file = dir.join(name).with_extension("json");
        fs::write(&file, bridge.to_string()).expect("written");
        let mut command = Command::new(program());
        command.arg(&file).args(["--server", &broker.setup.url()]);
        Process::spawn(name, &mut command, &file.with_extension("log"))
    })
}

async fn send(client: &Client, valkey: &Valkey, payload: &'static str) {
    publish(client, "orders", &[], payload).await;
    let added = valkey.call(&format!("XADD clicks * data {payload}")).await;
    added.expect("added");
}

pub async fn write(broker: &Broker, dir: &Path) {
    let client = broker.client().await;
    for name in ["ORDERS", "CLICKS"] {
        let config = json!({"name": name, "subjects": [name.to_lowercase()], "duplicate_window": DUPLICATE_WINDOW.as_nanos() as u64});
        create_stream(&client, config, 1).await;
    }
    let mut valkey = Valkey::start(dir).await;
    for payload in BEFORE {
        send(&client, &valkey, payload).await;
    }
    let manifests = tempfile::tempdir().expect("temporary directories can be made");
    let webhook = webhook().await;
    let bridges = start_bridges(broker, &valkey, &webhook, manifests.path());
    for payload in BEFORE {
        assert_eq!(next_body(&webhook).await, payload);
    }
    holds(&client, "CLICKS", BEFORE.len() as u64).await;
    valkey.orders_until(BEFORE[2]).await;
    // These two write their positions with the next renewal of the lease.
    for (bridge, field) in [("from-redis", "checkpoint"), ("to-webhook", "progress")] {
        until(&format!("{bridge} records its position"), async || {
            let context = jetstream::new(client.clone());
            let bucket = context.get_key_value("weir-bridges").await?;
            let stored = bucket.get(format!("default_{bridge}")).await?;
            let record: Value = serde_json::from_slice(&stored.unwrap_or_default())?;
            let positions = record[field]["positions"].as_object();
            let is_recorded = positions.is_some_and(|positions| !positions.is_empty());
            Ok::<_, async_nats::Error>(is_recorded.then_some(()).ok_or(record.to_string())?)
        })
        .await;
    }
    for bridge in bridges {
        bridge.stop().await;
    }
    valkey.call("SHUTDOWN SAVE").await.expect("saved");
    valkey.process.exited().await;
}

/// The sources are rewound, so that only the stored positions keep the bridges from repeating messages.
pub async fn resume(broker: &Broker, dir: &Path) {
    let (client, valkey) = (broker.client().await, Valkey::start(dir).await);
    let rewound = valkey.call("XGROUP SETID clicks weir-bridge.default_from-redis 0");
    rewound.await.expect("the group exists");
    for bridge in ["to-redis", "to-webhook"] {
        let reset = format!("CONSUMER.RESET.ORDERS.bridge_default_{bridge}");
        api(&client, &reset, json!({"seq": 1})).await;
    }
    let webhook = webhook().await;
    send(&client, &valkey, AFTER).await;
    let _bridges = start_bridges(broker, &valkey, &webhook, dir);

    let all = [&BEFORE[..], &[AFTER]].concat();
    assert_eq!(valkey.orders_until(AFTER).await, all);
    assert_eq!(next_body(&webhook).await, AFTER);
    holds(&client, "CLICKS", all.len() as u64).await;
    let clicks = read_stream(&broker.jetstream().await, "CLICKS").await;
    let clicks: Vec<_> = clicks.messages.into_iter().map(|(_, it)| it).collect();
    assert_eq!(clicks, all);
}
