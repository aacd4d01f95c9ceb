//! Messages between devices and the rest of NATS: requests, marks, streams, mappings, imports, leafnodes and gateways.

use std::path::Path;

use e2e::mqtt::{Client, Connect, Message, Version, id};
use e2e::raw::{self, fence};
use e2e::{Broker, Setup, free_port};
use serde_json::json;
use tempfile::TempDir;

const ACCOUNTS: &str = "accounts {
    $SYS { users: [{user: sys, password: sys}] }
    A { jetstream: on, users: [{user: a, password: p}], mappings { 'old.*': 'new.{{wildcard(1)}}' }
        exports: [{stream: 'events.>'}, {service: 'calls.>'}] }
    B { jetstream: on, users: [{user: b, password: p}]
        imports: [{stream: {account: A, subject: 'events.>'}, prefix: a}, {service: {account: A, subject: 'calls.>'}}] }
}\n";
const AT_LEAST_ONCE: &str = "NATS/1.0\r\nNmqtt-Pub: 1\r\n\r\n";

struct Node {
    broker: Broker,
    port: u16,
}

impl Node {
    async fn start(name: &str, dir: &Path, jetstream: &str, config: &str) -> Node {
        let (mut setup, port) = (Setup::alone(name, dir), free_port());
        setup.set_jetstream_options(jetstream);
        setup.extra += &format!(
            "{ACCOUNTS}{config}\n\
             mqtt {{ listen: '127.0.0.1:{port}', js_api_timeout: 60s, authorization {{ timeout: 60 }} }}\n"
        );
        let broker = Broker::start(setup).await;
        Node { broker, port }
    }

    async fn alone() -> (Node, TempDir) {
        let files = TempDir::new().unwrap();
        (Node::start("alone", files.path(), "", "").await, files)
    }

    async fn open(&self, user: &str, connect: Connect) -> Client {
        connect.login(user, "p").open(self.port).await.0
    }

    /// A device with one subscription at QoS 2.
    async fn device(&self, user: &str, filter: &str) -> Client {
        let mut device = self.open(user, Connect::new(Version::V5, "")).await;
        assert_eq!(device.subscribe(filter, 2).await, 2);
        device
    }

    /// A NATS client that is subscribed to everything.
    async fn nats(&self, user: &str) -> raw::Client {
        let client = raw::Client::connect(self.broker.setup.client_port, user).await;
        client.send("SUB > all\r\n").await;
        client
    }
}

/// Publishes at each QoS, and expects each message once at the subscriber: a copy would be taken for the next.
async fn each_qos_arrives_once(from: &mut Client, topic: &str, to: &mut Client, shown: &str) {
    for qos in [0, 1, 2, 1] {
        from.publish(Message::new(topic, qos.to_string(), qos))
            .await;
        let message = to.receive().await;
        assert_eq!(
            (&*message.topic, message.text(), message.qos),
            (shown, &*qos.to_string(), qos)
        );
    }
}

#[tokio::test]
async fn requests_cross_between_the_protocols_and_accounts() {
    let (node, _files) = Node::alone().await;
    let mut service = node.device("a", "calls/device").await;
    for user in ["a", "b"] {
        let requester = node.nats(user).await;
        let answer = async {
            let request = service.receive().await;
            let topic = request.properties.text(id::RESPONSE_TOPIC).unwrap();
            service.publish(Message::new(&topic, "pong", 0)).await;
        };
        let (response, ()) = tokio::join!(requester.request("calls.device", "", "ping"), answer);
        assert_eq!(response.payload, "pong");
    }

    let service = node.nats("a").await;
    for (user, qos) in [("a", 0), ("b", 1)] {
        let mut requester = node.device(user, "responses/1.0").await;
        let request =
            Message::new("calls/nats", user, qos).with(id::RESPONSE_TOPIC, "responses/1.0");
        requester
            .publish(request.with(id::USER_PROPERTY, ("Kind", "ping")))
            .await;
        let request = service
            .message("the request", |it| it.payload == user)
            .await;
        assert_eq!(request.header("Kind"), ["ping"]);
        service.publish(&request.reply, "", "", "pong").await;
        assert_eq!(requester.receive().await.text(), "pong");
    }
}

#[tokio::test]
async fn a_nats_publisher_asks_for_qos_1_and_a_confirmation() {
    let (node, _files) = Node::alone().await;
    let session = || Connect::new(Version::V311, "device").persistent();
    let mut device = node.open("a", session()).await;
    device.subscribe("commands/#", 1).await;
    let nats = node.nats("a").await;
    nats.publish("commands", "", "", "plain").await;
    assert_eq!(device.receive().await.qos, 0);
    device.disconnect().await;

    nats.publish("commands.a", "", "", "lost").await;
    nats.publish("commands.a", "", AT_LEAST_ONCE, "queued")
        .await;
    let confirm = "NATS/1.0\r\nNmqtt-Pub: 1\r\nNmqtt-Confirm: true\r\n\r\n";
    nats.request("commands.b", confirm, "confirmed").await;
    let Node { broker, port } = node;
    let broker = Broker::start(broker.kill().await).await;
    let node = Node { broker, port };
    let mut device = node.open("a", session()).await;
    for expected in ["queued", "confirmed"] {
        let message = device.receive().await;
        assert_eq!((message.text(), message.qos), (expected, 1));
    }
}

#[tokio::test]
async fn streams_capture_what_devices_publish_and_consumers_deliver_to_them() {
    let (node, _files) = Node::alone().await;
    let nats = node.nats("a").await;
    nats.create_stream(json!({"name": "S", "subjects": ["data.>"]}))
        .await;
    let mut device = node.device("a", "replay").await;
    for qos in 0..3 {
        device
            .publish(Message::new("data/x", qos.to_string(), qos))
            .await;
    }
    let config = json!({"deliver_subject": "replay", "ack_policy": "none"});
    nats.api(
        "CONSUMER.CREATE.S",
        json!({"stream_name": "S", "config": config}),
    )
    .await;
    for expected in ["0", "1", "2"] {
        let message = device.receive().await;
        assert_eq!(
            (&*message.topic, message.text(), message.qos),
            ("data/x", expected, 0)
        );
    }
}

#[tokio::test]
async fn mappings_and_imports_apply_at_every_qos() {
    let (node, _files) = Node::alone().await;
    let mut own = node.device("a", "new/#").await;
    let mut importer = node.device("b", "#").await;
    let mut publisher = node.device("a", "unused").await;
    each_qos_arrives_once(&mut publisher, "old/x", &mut own, "new/x").await;
    each_qos_arrives_once(&mut publisher, "events/x", &mut importer, "a/events/x").await;

    let will = Connect::new(Version::V5, "will").will(Message::new("old/will", "gone", 1));
    drop(node.open("a", will).await);
    assert_eq!(own.receive().await.topic, "new/will");

    // Retained messages stay in their account.
    publisher
        .publish(Message::new("events/kept", "live", 1).retained())
        .await;
    assert_eq!(importer.receive().await.text(), "live");
    let mut late = node.device("b", "#").await;
    each_qos_arrives_once(&mut publisher, "events/x", &mut late, "a/events/x").await;
}

/// Devices of two servers reach each other, also as members of one shared subscription.
async fn exchange(near: &Node, far: &Node) -> [Client; 2] {
    let mut here = near.device("a", "here/#").await;
    let mut there = far.device("a", "there/#").await;
    let mut member = far.device("a", "$share/workers/jobs").await;
    fence(&[near.nats("a").await, far.nats("a").await]).await;
    each_qos_arrives_once(&mut here, "there/x", &mut there, "there/x").await;
    each_qos_arrives_once(&mut there, "here", &mut here, "here").await;
    each_qos_arrives_once(&mut here, "jobs", &mut member, "jobs").await;
    [here, there]
}

#[tokio::test]
async fn a_leafnode_with_its_own_store_exchanges_messages_but_no_sessions() {
    let (files, port) = (TempDir::new().unwrap(), free_port());
    let listener = format!("leafnodes {{ listen: '127.0.0.1:{port}' }}");
    let hub = Node::start("hub", files.path(), "domain: hub", &listener).await;
    let remote =
        format!("leafnodes {{ remotes: [{{ url: 'nats://a:p@127.0.0.1:{port}', account: A }}] }}");
    let leaf = Node::start("leaf", files.path(), "domain: leaf", &remote).await;
    exchange(&hub, &leaf).await;

    let session = || {
        Connect::new(Version::V5, "twin")
            .persistent()
            .login("a", "p")
    };
    let mut first = session().open(hub.port).await.0;
    assert!(!session().open(leaf.port).await.1.session_present);
    assert_eq!(first.subscribe("a", 1).await, 1);
}

#[tokio::test]
async fn clusters_behind_gateways_share_sessions_and_retained_messages() {
    let (files, ports) = (TempDir::new().unwrap(), [free_port(), free_port()]);
    let gateway = |name: &str, port: u16| {
        format!(
            "gateway {{ name: {name}, listen: '127.0.0.1:{port}', gateways: [\
             {{name: east, url: 'nats://127.0.0.1:{}'}}, {{name: west, url: 'nats://127.0.0.1:{}'}}] }}",
            ports[0], ports[1]
        )
    };
    let east = Node::start("east", files.path(), "", &gateway("east", ports[0])).await;
    let west = Node::start("west", files.path(), "", &gateway("west", ports[1])).await;
    fence(&[east.nats("a").await, west.nats("a").await]).await;
    let [mut here, _there] = exchange(&east, &west).await;
    here.publish(Message::new("state", "kept", 1).retained())
        .await;

    let session = || {
        Connect::new(Version::V5, "roaming")
            .persistent()
            .login("a", "p")
    };
    let mut first = session().open(east.port).await.0;
    let (mut second, answer) = session().open(west.port).await;
    assert!(answer.session_present);
    assert_eq!(first.closed().await, Some(0x8E));
    second.subscribe("state", 1).await;
    assert_eq!(second.receive().await.text(), "kept");
}

#[tokio::test]
async fn retained_messages_cross_a_leafnode_link_within_its_permissions() {
    let (files, port) = (TempDir::new().unwrap(), free_port());
    let listener = format!("leafnodes {{ listen: '127.0.0.1:{port}' }}");
    let hub = Node::start("hub", files.path(), "domain: hub", &listener).await;
    let remote = format!(
        "leafnodes {{ remotes: [{{ url: 'nats://a:p@127.0.0.1:{port}', account: A, \
         deny_exports: 'up.denied', deny_imports: 'down.denied' }}] }}"
    );
    let leaf = Node::start("leaf", files.path(), "domain: leaf", &remote).await;
    for (from, to, root) in [(&leaf, &hub, "up"), (&hub, &leaf, "down")] {
        let mut writer = from.device("a", "unused").await;
        let mut reader = to.device("a", "done").await;
        let watchers = [from.nats("a").await, to.nats("a").await];
        fence(&watchers).await;
        for (name, payload) in [
            ("cleared", "x"),
            ("cleared", ""),
            ("denied", "x"),
            ("kept", "x"),
        ] {
            writer
                .publish(Message::new(&format!("{root}/{name}"), payload, 1).retained())
                .await;
        }
        writer.publish(Message::new("done", "", 1)).await;
        reader.receive().await;
        reader.subscribe(&format!("{root}/#"), 1).await;
        let message = reader.receive().await;
        assert_eq!(
            (message.topic, message.retain),
            (format!("{root}/kept"), true)
        );
        for watcher in &watchers {
            let first = watcher
                .message("the end", |it| {
                    it.subject == "done" || it.subject.starts_with(b"$MQTT.store")
                })
                .await;
            assert_eq!(first.subject, "done");
        }
    }
}
