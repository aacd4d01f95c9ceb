//! The backlogs of absent MQTT sessions: what they may hold, whom they belong to, and what happens when they are full.

use std::collections::BTreeSet;
use std::ops::Range;

use e2e::mqtt::Version::{V5, V311};
use e2e::mqtt::{Client, Connect, Message, PUBACK, Version};
use e2e::{Broker, Setup, free_port, raw, until};
use futures::future::join_all;
use serde_json::{Value, json};
use tempfile::TempDir;

const NOT_AUTHORIZED: u8 = 0x87;
const QUOTA_EXCEEDED: u8 = 0x97;
const MIB: usize = 1 << 20;
/// What a publisher sends before it waits for the acknowledgements.
const BATCH: usize = 100;

struct Site {
    broker: Broker,
    port: u16,
    _files: TempDir,
}

fn config(port: u16, mqtt: &str, rest: &str) -> String {
    format!("mqtt {{\nlisten: '127.0.0.1:{port}'\njs_api_timeout: 60s\n{mqtt}\n}}\n{rest}\n")
}

impl Site {
    /// A broker with 256 MiB of memory.
    async fn start(mqtt: &str, rest: &str) -> Site {
        let files = TempDir::new().unwrap();
        let port = free_port();
        let mut setup = Setup::alone("one", files.path());
        setup.memory_bytes = Some(256 * MIB as u64);
        setup.extra = config(port, mqtt, rest);
        Site {
            broker: Broker::start(setup).await,
            port,
            _files: files,
        }
    }

    async fn device(&self, version: Version, client_id: &str) -> Client {
        Client::connect(self.port, version, client_id).await
    }

    /// Leaves a persistent session with this subscription.
    async fn leave(&self, connect: Connect, filter: &str) {
        let (mut device, _) = connect.persistent().open(self.port).await;
        assert_eq!(device.subscribe(filter, 1).await, 1);
        device.disconnect().await;
    }

    async fn resume(&self, connect: Connect) -> Client {
        let (device, connack) = connect.persistent().open(self.port).await;
        assert!(connack.session_present);
        device
    }

    async fn nats(&self) -> raw::Client {
        raw::Client::connect(self.broker.setup.client_port, "").await
    }
}

fn numbered(topic: &str, number: usize, bytes: usize) -> Message {
    let mut payload = format!("{number} ").into_bytes();
    payload.resize(bytes, b'x');
    Message::new(topic, payload, 1)
}

fn number_of(message: &Message) -> usize {
    message.text().split(' ').next().unwrap().parse().unwrap()
}

/// Expects every one to be acknowledged.
async fn publish_all(device: &mut Client, numbers: Range<usize>, make: impl Fn(usize) -> Message) {
    for first in numbers.clone().step_by(BATCH) {
        let mut sent = Vec::new();
        for number in first..numbers.end.min(first + BATCH) {
            let id = device.new_packet_id();
            device
                .send(make(number).numbered(id).encode(device.version))
                .await;
            sent.push((number, id));
        }
        for (number, id) in sent {
            let reason = device.acknowledgement(PUBACK, id).await;
            assert!(
                matches!(reason, Some(..0x80)),
                "message {number}: {reason:?}"
            );
        }
    }
}

async fn receive_all(device: &mut Client, numbers: Range<usize>) {
    for number in numbers {
        assert_eq!(number_of(&device.receive().await), number);
    }
}

/// Publishes until one is refused, and returns how many were acknowledged.
async fn fill(device: &mut Client, topic: &str) -> usize {
    for number in 0..1000 {
        match device.publish(numbered(topic, number, 90_000)).await {
            0 => {}
            QUOTA_EXCEEDED => return number,
            other => panic!("message {number} got {other:#x}"),
        }
    }
    panic!("nothing on {topic} is refused");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_backlog_may_exceed_the_memory_in_bytes_and_have_any_number_of_messages() {
    for (count, bytes) in [(3000, 100_000), (120_000, 100)] {
        let site = Site::start("", "").await;
        let archiver = Connect::new(V311, "archiver");
        site.leave(archiver.clone(), "camera/#").await;
        let mut camera = site.device(V311, "camera").await;
        publish_all(&mut camera, 0..count, |it| numbered("camera/1", it, bytes)).await;
        receive_all(&mut site.resume(archiver).await, 0..count).await;
        let process = &site.broker.process;
        let peak = process.memory_bytes("VmHWM") - process.memory_bytes("RssFile");
        assert!(peak < 256 * MIB as u64, "{peak}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_broadcast_to_absent_devices_is_stored_once_and_stops_nothing() {
    const ABSENT: usize = 900;
    const COUNT: usize = 2000;
    let site = Site::start("", "").await;
    let meter = |number: usize| Connect::new(V311, &format!("meter-{number}"));
    for first in (0..ABSENT).step_by(BATCH) {
        join_all((first..first + BATCH).map(|it| site.leave(meter(it), "all/tariff"))).await;
    }
    site.leave(Connect::new(V311, "backend"), "telemetry/#")
        .await;
    let mut awake = site.device(V311, "awake").await;
    awake.subscribe("all/tariff", 1).await;
    let mut operator = site.device(V311, "operator").await;
    tokio::join!(
        publish_all(&mut operator, 0..COUNT, |it| numbered("all/tariff", it, 20)),
        receive_all(&mut awake, 0..COUNT)
    );
    operator.publish(Message::new("telemetry/a", "42", 1)).await;
    operator
        .publish(Message::new("state/b", "online", 1).retained())
        .await;

    let info = site
        .nats()
        .await
        .api("STREAM.INFO.$MQTT_state", Value::Null)
        .await;
    let bytes = info["state"]["bytes"].as_u64().unwrap() as usize;
    assert!(
        bytes < ABSENT * COUNT,
        "it has a byte for each recipient: {info}"
    );
    for number in [0, ABSENT - 1] {
        receive_all(&mut site.resume(meter(number)).await, 0..COUNT).await;
    }
}

#[tokio::test]
async fn an_absent_device_holds_only_the_messages_that_it_subscribes_to() {
    let site = Site::start("max_backlog_bytes: 4MB", "").await;
    let valve = Connect::new(V311, "valve");
    site.leave(valve.clone(), "valve").await;
    let mut camera = site.device(V5, "camera").await;
    camera.publish(Message::new("valve", "open", 1)).await;
    let archiver = Connect::new(V311, "archiver");
    site.leave(archiver.clone(), "camera").await;
    // Each backlog is a quarter of the share, and all of them together twice the share.
    for first in (0..128).step_by(16) {
        let numbers = first..first + 16;
        publish_all(&mut camera, numbers.clone(), |it| {
            numbered("camera", it, 64 << 10)
        })
        .await;
        let mut device = site.resume(archiver.clone()).await;
        receive_all(&mut device, numbers).await;
        // The response follows the acknowledgements.
        device.subscribe("camera", 1).await;
        device.disconnect().await;
    }
    assert_eq!(site.resume(valve).await.receive().await.text(), "open");
}

#[tokio::test]
async fn a_full_backlog_refuses_only_what_would_add_to_it_and_without_any_effect() {
    let quota = "accounts { A { jetstream: { max_file: 8MB }, users: [{user: a, password: p}] } }\n\
                 no_auth_user: a";
    let site = Site::start("", quota).await;
    let nats = site.nats().await;
    nats.create_stream(json!({"name": "S", "subjects": ["camera.captured", "orders"]}))
        .await;
    let archiver = Connect::new(V311, "archiver");
    site.leave(archiver.clone(), "camera/#").await;
    let mut camera = site.device(V5, "camera").await;
    let accepted = fill(&mut camera, "camera/1").await;
    assert!(
        accepted > 24,
        "{accepted} messages are under a quarter of the quota"
    );

    let mut watcher = site.device(V5, "watcher").await;
    watcher.subscribe("#", 1).await;
    nats.send("SUB camera.> copies\r\nSUB live copies2\r\n")
        .await;
    for topic in ["camera/1", "camera/captured"] {
        for qos in [1, 2] {
            let refused = Message::new(topic, vec![b'r'; 64 << 10], qos).retained();
            assert_eq!(camera.publish(refused.clone()).await, QUOTA_EXCEEDED);
            let mut older = site.device(V311, "older").await;
            assert_eq!(older.try_publish(refused).await, None);
        }
    }
    assert_eq!(camera.publish(Message::new("live", "accepted", 1)).await, 0);
    assert_eq!(watcher.receive().await.topic, "live");
    let is_copy = |it: &raw::Message| it.sid.starts_with(b"copies");
    assert_eq!(nats.message("a copy", is_copy).await.subject, "live");
    // A retained message would come before this one.
    watcher.subscribe("camera/#", 1).await;
    camera.publish(Message::new("live", "last", 1)).await;
    assert_eq!(watcher.receive().await.topic, "live");
    watcher.disconnect().await;
    assert_eq!(nats.request("orders", "", "first").await.json()["seq"], 1);

    let mut device = site.resume(archiver).await;
    receive_all(&mut device, 0..accepted).await;
    until("there is space again", async || {
        let reason = camera.publish(Message::new("camera/1", "next", 1)).await;
        (reason == 0).then_some(()).ok_or(reason)
    })
    .await;
    assert_eq!(device.receive().await.text(), "next");
}

#[tokio::test]
async fn a_long_absent_session_ends_only_when_the_backlog_is_full() {
    let site = Site::start("max_backlog_bytes: 1MB, max_absence: '1ms'", "").await;
    let nats = site.nats().await;
    nats.send("SUB $JS.EVENT.ADVISORY.MQTT.SESSION_EVICTED ended\r\n")
        .await;
    let retired = Connect::new(V311, "retired");
    site.leave(retired.clone(), "camera").await;
    let mut camera = site.device(V5, "camera").await;
    // The store looks at its timers before it publishes a delayed will.
    camera.subscribe("will", 1).await;
    let will = Message::new("will", "", 1).with(e2e::mqtt::id::WILL_DELAY, 1);
    let timer = Connect::new(V5, "timer").persistent().will(will);
    camera.publish(numbered("camera", 0, 100)).await;
    drop(timer.open(site.port).await);
    assert_eq!(camera.receive().await.topic, "will");
    let mut device = site.resume(retired.clone()).await;
    receive_all(&mut device, 0..1).await;
    device.disconnect().await;

    let is_advisory = |it: &raw::Message| it.sid == "ended" && it.json()["client_id"] == "retired";
    until("the session ends", async || {
        let reason = camera.publish(numbered("camera", 1, 256 << 10)).await;
        nats.messages()
            .iter()
            .any(is_advisory)
            .then_some(())
            .ok_or(reason)
    })
    .await;
    let advisory = nats.message("the advisory", is_advisory).await.json();
    assert_eq!(advisory["type"], "io.weir.advisory.v1.mqtt_session_evicted");
    assert!(!retired.persistent().open(site.port).await.1.session_present);
    let backend = Connect::new(V311, "backend");
    until("there is space for another backlog", async || {
        site.leave(backend.clone(), "readings").await;
        let reason = camera.publish(Message::new("readings", "42", 1)).await;
        (reason == 0).then_some(()).ok_or(reason)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn the_number_of_retained_topics_is_not_limited() {
    let site = Site::start("", "").await;
    let mut fleet = site.device(V311, "fleet").await;
    let state =
        |it: usize| Message::new(&format!("state/{}/{}", it / 20, it % 20), "on", 1).retained();
    publish_all(&mut fleet, 0..100_000, state).await;
    let nats = site.nats().await;
    nats.create_stream(json!({"name": "NEW", "subjects": ["new.>"]}))
        .await;
    let mut device = site.device(V311, "new").await;
    device
        .publish(Message::new("quiet/state", "on", 0).retained())
        .await;
    device
        .publish(Message::new("new/state", "on", 1).retained())
        .await;
    let info = nats.api("STREAM.INFO.NEW", Value::Null).await;
    assert_eq!(info["state"]["messages"], 1);
    for topic in ["quiet/state", "new/state", "state/0/0", "state/4999/19"] {
        device.subscribe(topic, 1).await;
        let message = device.receive().await;
        assert_eq!((message.topic.as_str(), message.retain), (topic, true));
    }
}

/// `backend` has this password and these permissions to subscribe.
fn users(password: &str, subscribe: &str) -> String {
    format!(
        "authorization {{ users: [
            {{user: backend, password: {password}, permissions: {{subscribe: [{subscribe}]}}}},
            {{user: meter, password: p}}] }}"
    )
}

#[tokio::test]
async fn another_user_can_neither_resume_nor_discard_a_session() {
    let site = Site::start("", &users("p", "'>'")).await;
    let billing = Connect::new(V311, "billing").login("backend", "p");
    site.leave(billing.clone(), "meters/#").await;
    let (mut meter, _) = Connect::new(V311, "meter")
        .login("meter", "p")
        .open(site.port)
        .await;
    let is_refused = async || {
        for (version, reason) in [(V311, 5), (V5, NOT_AUTHORIZED)] {
            let clean = Connect::new(version, "billing").login("meter", "p");
            for connect in [clean.clone().persistent(), clean] {
                let (mut other, connack) = connect.try_open(site.port).await.unwrap();
                assert_eq!(connack.reason, reason, "{connect:?}");
                assert_eq!(other.rest().await, []);
            }
        }
    };
    publish_all(&mut meter, 0..50, |it| numbered("meters/1", it, 10)).await;
    is_refused().await;
    let mut owner = site.resume(billing).await;
    is_refused().await;
    publish_all(&mut meter, 50..60, |it| numbered("meters/1", it, 10)).await;
    receive_all(&mut owner, 0..60).await;
}

#[tokio::test]
async fn a_session_outlasts_a_mistake_in_its_permissions_and_a_new_password() {
    let mut site = Site::start("", &users("old", "'>'")).await;
    let billing = |password: &str| Connect::new(V311, "billing").login("backend", password);
    site.leave(billing("old"), "meters/#").await;
    let (mut meter, _) = Connect::new(V311, "meter")
        .login("meter", "p")
        .open(site.port)
        .await;
    publish_all(&mut meter, 0..50, |it| numbered("meters/1", it, 10)).await;

    let mistyped = users("new", "'meter.>', 'marker'");
    site.broker.reconfigure(&config(site.port, "", &mistyped));
    site.broker.logs("Reloaded server configuration").await;
    let mut owner = site.resume(billing("new")).await;
    owner.subscribe("marker", 1).await;
    publish_all(&mut meter, 50..60, |it| numbered("meters/1", it, 10)).await;
    meter.publish(Message::new("marker", "", 1)).await;
    assert_eq!(owner.receive().await.topic, "marker");

    site.broker
        .reconfigure(&config(site.port, "", &users("new", "'>'")));
    receive_all(&mut owner, 0..60).await;
}

#[tokio::test]
async fn the_backlog_of_a_group_goes_to_its_new_members() {
    const FILTER: &str = "$share/ingest/readings/#";
    const COUNT: usize = 200;
    let site = Site::start("", "").await;
    site.leave(Connect::new(V5, "old-1"), FILTER).await;
    let (mut old, _) = Connect::new(V5, "old-2").persistent().open(site.port).await;
    old.subscribe(FILTER, 1).await;
    let mut meter = site.device(V311, "meter").await;
    // The first is in flight when its member leaves for good.
    meter.publish(numbered("readings/1", 0, 10)).await;
    old.message().await;
    old.disconnect().await;
    publish_all(&mut meter, 1..COUNT, |it| numbered("readings/1", it, 10)).await;

    let mut worker = site.device(V5, "new").await;
    worker.subscribe(FILTER, 1).await;
    let mut missing = BTreeSet::from_iter(0..COUNT);
    while !missing.is_empty() {
        assert!(missing.remove(&number_of(&worker.receive().await)));
    }
}
