//! One account overuses what it can, and another goes on working. See `docs/reference/limits.md`.

use std::any::Any;
use std::path::PathBuf;
use std::time::Duration;

use e2e::mqtt::{Connect, Message, Version};
use e2e::raw::{Client, unique};
use e2e::{Broker, Connection, Setup, free_port};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const LIMIT_BYTES: u64 = 256 << 20;
const PAYLOAD_BYTES: usize = 500_000;
/// Together they are more than the limit.
const PAYLOADS: usize = 600;

#[derive(Clone, Copy, Debug)]
enum Overuse {
    Backups,
    Restores,
    StalledSubscribers,
    OfflineSessions,
    Streams,
    Pulls,
    Batches,
    LargeStreams,
    Consumers,
    Subjects,
    MemoryStream,
    UnfinishedMessages,
    Decompressors,
    Subscriptions,
}

/// Each leaves what the later ones need.
const ALL: [Overuse; 14] = {
    use Overuse::*;
    [
        Backups,
        Restores,
        StalledSubscribers,
        OfflineSessions,
        Streams,
        Pulls,
        Batches,
        LargeStreams,
        Consumers,
        Subjects,
        MemoryStream,
        UnfinishedMessages,
        Subscriptions,
        Decompressors,
    ]
};

/// A memory cgroup, which only root can make. Without one, the peak of the resident memory is all that is checked.
struct Cgroup(PathBuf);

impl Cgroup {
    fn around(pid: u32) -> Option<Cgroup> {
        let versions = [
            ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
            ("/sys/fs/cgroup", "memory.max"),
        ];
        versions.into_iter().find_map(|(root, limit)| {
            let root = PathBuf::from(root);
            root.join("cgroup.procs").exists().then_some(())?;
            let group = Cgroup(root.join(format!("weir-test-{pid}")));
            std::fs::create_dir(&group.0).ok()?;
            std::fs::write(group.0.join(limit), LIMIT_BYTES.to_string()).ok()?;
            std::fs::write(group.0.join("cgroup.procs"), pid.to_string()).ok()?;
            Some(group)
        })
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        std::fs::remove_dir(&self.0).ok();
    }
}

fn keys() -> Value {
    json!({"name": "KEYS", "subjects": ["key.>"], "max_consumers": 100_000, "allow_atomic": true})
}

struct Site {
    broker: Broker,
    cgroup: Option<Cgroup>,
    mqtt_port: u16,
    websocket_port: u16,
    hog: Client,
    /// Connections that hold what was taken.
    held: Vec<Box<dyn Any>>,
    _files: TempDir,
}

impl Site {
    async fn start() -> Site {
        let (files, mqtt_port, websocket_port) =
            (TempDir::new().unwrap(), free_port(), free_port());
        let mut setup = Setup::alone("broker", files.path());
        setup.memory_bytes = Some(LIMIT_BYTES);
        setup.extra = format!(
            "mqtt {{ listen: '127.0.0.1:{mqtt_port}', js_api_timeout: 60s }}\nno_fast_producer_stall: true\n\
             websocket {{ listen: '127.0.0.1:{websocket_port}', no_tls: true, compression: true }}\n\
             accounts {{ A {{ jetstream: on, users: [{{user: hog, password: p}}] }}\n\
             B {{ jetstream: on, users: [{{user: neighbour, password: p}}] }} }}\n"
        );
        let broker = Broker::start(setup).await;
        Site {
            cgroup: Cgroup::around(broker.pid()),
            hog: Client::connect(broker.setup.client_port, "hog").await,
            broker,
            mqtt_port,
            websocket_port,
            held: Vec::new(),
            _files: files,
        }
    }

    /// A connection of the hog that has sent these operations, and reads no more.
    async fn socket(&self, operations: &str) -> TcpStream {
        let mut hog = Connection::connect(self.broker.setup.client_port).await;
        let login = r#"CONNECT {"user":"hog","pass":"p","verbose":false}"#;
        hog.send(format!("{login}\r\n{operations}")).await;
        hog.flush().await;
        hog.into_stream()
    }

    /// A WebSocket connection of the hog that has begun a compressed message; `None` if it is refused.
    async fn decompressing_socket(&self) -> Option<TcpStream> {
        let mut socket = TcpStream::connect(("127.0.0.1", self.websocket_port))
            .await
            .unwrap();
        let upgrade = "GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
            Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\
            Sec-WebSocket-Extensions: permessage-deflate; client_no_context_takeover; server_no_context_takeover\r\n\r\n";
        let login = b"CONNECT {\"user\":\"hog\",\"pass\":\"p\"}\r\nPING\r\n";
        // Binary frames with a mask of zeros: a whole one, and the start of a compressed one.
        let whole = [0x82, 0x80 | login.len() as u8, 0, 0, 0, 0];
        let begun = [0xc2, 0x80 | 100, 0, 0, 0, 0, 0];
        socket.write_all(upgrade.as_bytes()).await.unwrap();
        socket.readable().await.unwrap();
        socket
            .write_all(&[&whole[..], login, &begun].concat())
            .await
            .unwrap();
        let mut received = Vec::new();
        while !received.windows(4).any(|it| it == b"PONG") {
            socket
                .read_buf(&mut received)
                .await
                .ok()
                .filter(|count| *count > 0)?;
        }
        Some(socket)
    }

    /// Repeats a request of the API until it is refused. Each has a new client, which what the hog holds must not lock out.
    async fn exhaust(&self, request: impl Fn(&str) -> (String, Value)) {
        for _ in 0..10_000 {
            let (call, body) = request(&unique("S").replace('.', "_"));
            let client = Client::connect(self.broker.setup.client_port, "hog").await;
            if !client.try_api(&call, body).await["error"].is_null() {
                return;
            }
        }
        panic!("there is no limit");
    }

    async fn overuse(&mut self, what: Overuse) {
        let payload = "x".repeat(PAYLOAD_BYTES);
        match what {
            Overuse::Backups => {
                self.hog
                    .create_stream(json!({"name": "SAVED", "subjects": ["saved"]}))
                    .await;
                self.hog.request("saved", "", &payload).await;
                self.held
                    .push(Box::new(self.socket("SUB unread 1\r\n").await));
                let body =
                    json!({"deliver_subject": "unread", "chunk_size": 1024, "window_size": 1024});
                self.exhaust(|_| ("STREAM.SNAPSHOT.SAVED".to_owned(), body.clone()))
                    .await;
            }
            Overuse::Restores => {
                for number in 0..20 {
                    let body = json!({"config": {"name": format!("R{number}")}, "state": {}});
                    let answer = self
                        .hog
                        .try_api(&format!("STREAM.RESTORE.R{number}"), body)
                        .await;
                    for _ in 0..PAYLOADS / 20 {
                        self.hog
                            .publish(
                                answer["deliver_subject"].as_str().unwrap(),
                                "unread",
                                "",
                                &payload,
                            )
                            .await;
                    }
                }
            }
            Overuse::StalledSubscribers => {
                for _ in 0..25 {
                    self.held
                        .push(Box::new(self.socket("SUB flood 1\r\n").await));
                }
                for _ in 0..PAYLOADS / 10 {
                    self.hog.publish("flood", "", "", &payload).await;
                }
            }
            Overuse::OfflineSessions => {
                let connect =
                    |id: &str| Connect::new(Version::V5, id).persistent().login("hog", "p");
                for topic in ["a", "b", "c", "d", "e"] {
                    let mut absent = connect(topic).open(self.mqtt_port).await.0;
                    absent.subscribe(topic, 1).await;
                    absent.disconnect().await;
                }
                let mut device = connect("writer").open(self.mqtt_port).await.0;
                // The backlogs are on disk, so they may be larger than the memory.
                for topic in ["a", "b", "c", "d", "e"].into_iter().cycle().take(PAYLOADS) {
                    let reason = device.publish(Message::new(topic, &*payload, 1)).await;
                    assert!(matches!(reason, 0 | 0x97), "{reason:#x}");
                }
            }
            Overuse::Pulls => {
                self.hog.try_api("STREAM.CREATE.KEYS", keys()).await;
                let config = json!({"durable_name": "C", "ack_policy": "explicit", "max_waiting": 100_000, "filter_subject": "key.none"});
                let body = json!({"stream_name": "KEYS", "config": config});
                self.hog.api("CONSUMER.CREATE.KEYS.C", body).await;
                let puller = Client::connect(self.broker.setup.client_port, "hog").await;
                puller.send("SUB pulled.> 1\r\n").await;
                let pull = format!(
                    "PUB $JS.API.CONSUMER.MSG.NEXT.KEYS.C pulled.{} 0\r\n\r\n",
                    "r".repeat(3800)
                );
                let mut batches = 0..1000;
                let is_refusal = |it: &e2e::raw::Message| it.headers.starts_with(b"NATS/1.0 409");
                while !puller.messages().iter().any(is_refusal) {
                    batches.next().expect("a refusal");
                    puller.send(pull.repeat(50)).await;
                }
                self.held.push(Box::new(puller));
            }
            Overuse::Batches => {
                self.hog.try_api("STREAM.CREATE.KEYS", keys()).await;
                let mut places = (0..8).flat_map(|batch| (1..=50).map(move |it| (batch, it)));
                loop {
                    let (batch, sequence) = places.next().expect("a refusal");
                    let headers = format!(
                        "NATS/1.0\r\nNats-Batch-Id: {batch}\r\nNats-Batch-Sequence: {sequence}\r\n\r\n"
                    );
                    if !self
                        .hog
                        .request("key.a", &headers, &payload)
                        .await
                        .payload
                        .is_empty()
                    {
                        break;
                    }
                }
            }
            Overuse::LargeStreams => {
                self.exhaust(|name| {
                    let subjects = Vec::from_iter(
                        (0..100).map(|it| format!("{name}.{it}.{}", "s".repeat(3000))),
                    );
                    (
                        format!("STREAM.CREATE.{name}"),
                        json!({"name": name, "subjects": subjects}),
                    )
                })
                .await;
            }
            Overuse::Consumers => {
                self.hog.try_api("STREAM.CREATE.KEYS", keys()).await;
                let filters =
                    Vec::from_iter((0..100).map(|it| format!("key.{it}.{}", "f".repeat(1000))));
                self.exhaust(|name| {
                    let config = json!({"durable_name": name, "filter_subjects": filters, "ack_policy": "explicit"});
                    (format!("CONSUMER.CREATE.KEYS.{name}"), json!({"stream_name": "KEYS", "config": config}))
                })
                .await;
            }
            Overuse::Subjects => {
                self.hog.try_api("STREAM.CREATE.KEYS", keys()).await;
                let (name, mut batches) = ("k".repeat(3000), 0..1000);
                loop {
                    let batch = batches.next().expect("a refusal");
                    let lines = (0..100).map(|it| format!("PUB key.{batch}.{it}.{name} 0\r\n\r\n"));
                    self.hog.send(lines.collect::<String>()).await;
                    let answer = self.hog.request(&format!("key.{batch}"), "", "").await;
                    if !answer.json()["error"].is_null() {
                        break;
                    }
                }
            }
            Overuse::Decompressors => {
                let files = getrlimit(Resource::Nofile).maximum;
                let all = Rlimit {
                    current: files,
                    maximum: files,
                };
                setrlimit(Resource::Nofile, all).unwrap();
                let closed = r#"weir_refusals_total{account="A",reason="queue_memory"}"#;
                let (before, mut left) = (self.broker.metric(closed).await, 0..10_000);
                while let Some(socket) = self.decompressing_socket().await {
                    self.held.push(Box::new(socket));
                    if left.next().expect("a refusal") % 100 == 0
                        && self.broker.metric(closed).await > before
                    {
                        break;
                    }
                }
            }
            Overuse::Streams => {
                self.hog.create_stream(keys()).await;
                self.hog
                    .create_stream(
                        json!({"name": "MEMORY", "subjects": ["memory"], "storage": "memory"}),
                    )
                    .await;
                self.exhaust(|name| {
                    (
                        format!("STREAM.CREATE.{name}"),
                        json!({"name": name, "storage": "memory"}),
                    )
                })
                .await;
            }
            Overuse::MemoryStream => {
                let config = json!({"name": "MEMORY", "subjects": ["memory"], "storage": "memory"});
                self.hog.try_api("STREAM.CREATE.MEMORY", config).await;
                let mut left = 0..PAYLOADS;
                while self.hog.request("memory", "", &payload).await.json()["error"].is_null() {
                    left.next().expect("a refusal");
                }
            }
            Overuse::UnfinishedMessages => {
                let unfinished = format!("PUB a {}\r\n{payload}", PAYLOAD_BYTES + 1);
                for _ in 0..PAYLOADS {
                    let socket = self.socket("").await;
                    // The broker may stop reading, so this takes only what the socket's buffers hold.
                    let mut rest = unfinished.as_bytes();
                    while let Ok(Ok(())) =
                        tokio::time::timeout(Duration::from_millis(1), socket.writable()).await
                        && !rest.is_empty()
                    {
                        rest = &rest[socket.try_write(rest).unwrap_or(0)..];
                    }
                    self.held.push(Box::new(socket));
                }
            }
            Overuse::Subscriptions => {
                let subscriber = Client::connect(self.broker.setup.client_port, "hog").await;
                let (name, mut batches) = ("s".repeat(1000), 0..3000);
                while subscriber.errors().is_empty() {
                    let batch = batches.next().expect("a refusal");
                    let lines =
                        (0..100).map(|it| format!("SUB {batch}.{it}.{name} {batch}.{it}\r\n"));
                    subscriber.send(lines.collect::<String>()).await;
                }
                self.held.push(Box::new(subscriber));
            }
        }
    }

    /// The other account logs in, publishes, puts a new key, connects a device and takes a backup.
    async fn check_neighbour(&self, after: Overuse) {
        let client = Client::connect(self.broker.setup.client_port, "neighbour").await;
        let bucket = json!({"name": "KV_b", "subjects": ["$KV.b.>"], "max_msgs_per_subject": 1});
        client.create_stream(bucket).await;
        let put = client
            .request(&unique("$KV.b.key"), "", &"x".repeat(PAYLOAD_BYTES))
            .await
            .json();
        assert!(put["seq"].is_u64(), "after {after:?}: {put}");

        let connect = Connect::new(Version::V5, "device").login("neighbour", "p");
        let mut device = connect.open(self.mqtt_port).await.0;
        assert_eq!(device.subscribe("a", 1).await, 1, "after {after:?}");
        assert_eq!(
            device.publish(Message::new("a", "x", 1)).await,
            0,
            "after {after:?}"
        );
        device.receive().await;

        client.send("SUB backup backup\r\n").await;
        client
            .api("STREAM.SNAPSHOT.KV_b", json!({"deliver_subject": "backup"}))
            .await;
        let mut acknowledged = 0;
        loop {
            let chunks = Vec::from_iter(
                client
                    .messages()
                    .into_iter()
                    .filter(|it| it.sid == "backup"),
            );
            if chunks.last().is_some_and(|it| it.payload.is_empty()) {
                break;
            }
            for chunk in chunks[acknowledged..]
                .iter()
                .filter(|it| !it.reply.is_empty())
            {
                client.publish(&chunk.reply, "", "", "").await;
            }
            acknowledged = chunks.len();
            let is_new = |it: &e2e::raw::Message| {
                it.sid == "backup"
                    && chunks
                        .iter()
                        .all(|known| known.reply != it.reply || it.payload.is_empty())
            };
            client.message("the next chunk", is_new).await;
        }
        // The kernel can drop the program's own pages, of which a debug build has many.
        let peak =
            self.broker.process.memory_bytes("VmHWM") - self.broker.process.memory_bytes("RssFile");
        println!(
            "after {after:?}: {} MiB, in a cgroup: {}",
            peak >> 20,
            self.cgroup.is_some()
        );
        assert!(peak < LIMIT_BYTES, "after {after:?}: {peak}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn no_overuse_stops_another_account() {
    for what in ALL {
        let mut site = Site::start().await;
        site.overuse(what).await;
        site.check_neighbour(what).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn senders_that_stop_in_a_message_do_not_block_their_account() {
    let site = Site::start().await;
    let mut stopped = Vec::new();
    for _ in 0..16 {
        stopped.push(site.socket("").await);
        stopped
            .last_mut()
            .unwrap()
            .write_all(b"PUB a 1000000\r\nx")
            .await
            .unwrap();
    }
    site.hog.send("SUB a 1\r\n").await;
    site.hog.publish("a", "", "", &"x".repeat(1_000_000)).await;
    assert_eq!(site.hog.messages().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn neither_do_all_of_them_together() {
    let mut site = Site::start().await;
    for what in ALL {
        site.overuse(what).await;
        site.check_neighbour(what).await;
    }
}
