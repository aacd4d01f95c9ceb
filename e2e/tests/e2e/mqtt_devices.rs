//! MQTT as older devices, bridges and home automation use it.

use e2e::mqtt::Version::V311;
use e2e::mqtt::{Client, Connect, Message, Packet, Properties, packet, string};
use e2e::{Broker, Setup, free_port};
use tempfile::TempDir;

async fn start() -> (Broker, u16, TempDir) {
    let (files, port) = (TempDir::new().unwrap(), free_port());
    let mut setup = Setup::alone("one", files.path());
    setup.extra += &format!("mqtt {{ listen: '127.0.0.1:{port}', js_api_timeout: 60s }}\n");
    (Broker::start(setup).await, port, files)
}

/// A persistent session whose CONNACK has no flags.
async fn connect_as(port: u16, protocol: &str, level: u8) -> Client {
    let mut client = Client::dial(port, V311).await.unwrap();
    let body = [string(protocol), vec![level, 0, 0, 0], string(protocol)];
    client.send(packet(0x10, &body.concat())).await;
    match client.next().await {
        Some(Packet::ConnAck(it)) if it.reason == 0 && !it.session_present => client,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_3_1_client_repeats_a_subscription_and_resumes_its_session() {
    let (_broker, port, _files) = start().await;
    let mut device = connect_as(port, "MQIsdp", 3).await;
    device.send(packet(0x8A, b"\0\x01\0\x01a\x02")).await;
    assert_eq!(device.next().await, Some(Packet::SubAck(1, vec![2])));
    device.disconnect().await;
    let mut device = connect_as(port, "MQIsdp", 3).await;
    device.publish(Message::new("a", "own", 2)).await;
    assert_eq!(device.receive().await.text(), "own");
}

#[tokio::test]
async fn a_bridge_gets_no_echo_and_keeps_the_retain_flag() {
    let (_broker, port, _files) = start().await;
    let mut other = Client::connect(port, V311, "other").await;
    for (protocol, level) in [("MQTT", 0x84), ("MQIsdp", 0x83)] {
        let mut bridge = connect_as(port, protocol, level).await;
        bridge.subscribe(protocol, 1).await;
        for qos in [0, 1] {
            bridge.publish(Message::new(protocol, "echo", qos)).await;
        }
        other
            .publish(Message::new(protocol, "away", 1).retained())
            .await;
        let message = bridge.receive().await;
        assert_eq!((message.text(), message.retain), ("away", true));
    }
}

#[tokio::test]
async fn the_defaults_admit_ten_thousand_filters_in_one_packet() {
    let (_broker, port, _files) = start().await;
    let mut home = Client::connect(port, V311, "home").await;
    let topics = Vec::from_iter((0..10_000).map(|number| format!("sensors/{number}")));
    let filters = Vec::from_iter(topics.iter().map(|topic| (topic.as_str(), 1)));
    let granted = home.subscribe_with(&filters, &Properties::default()).await;
    assert!(granted == [1; 10_000]);
    for qos in [0, 1] {
        home.publish(Message::new("sensors/9999", "", qos)).await;
        assert_eq!(home.receive().await.qos, qos);
    }
}

#[tokio::test]
async fn retained_qos_2_messages_are_withheld_once_qos_2_is_disabled() {
    let (broker, port, _files) = start().await;
    let mut device = Client::connect(port, V311, "device").await;
    for (topic, qos) in [("a", 2), ("b", 1)] {
        device
            .publish(Message::new(topic, "x", qos).retained())
            .await;
    }
    let mut setup = broker.kill().await;
    setup.extra = setup
        .extra
        .replace("mqtt {", "mqtt { reject_qos2_publish: true,");
    let _broker = Broker::start(setup).await;
    let mut device = Client::connect(port, V311, "device").await;
    device.subscribe("+", 2).await;
    assert_eq!(device.receive().await.topic, "b");
}

#[tokio::test]
async fn retained_messages_and_wills_are_withheld_once_their_user_may_not_publish_them() {
    let (files, port) = (TempDir::new().unwrap(), free_port());
    let mut setup = Setup::alone("one", files.path());
    setup.extra += &format!(
        "mqtt {{ listen: '127.0.0.1:{port}', js_api_timeout: 60s }}\n\
         no_auth_user: u\n\
         authorization {{ users: [{{ user: u, password: p, permissions: {{ publish: {{ deny: none }} }} }}] }}\n"
    );
    let broker = Broker::start(setup).await;
    let mut watcher = Client::connect(port, V311, "watcher").await;
    watcher.subscribe("a/will", 1).await;
    let will = Message::new("a/will", "x", 1).retained();
    let (mut device, _) = Connect::new(V311, "device").will(will).open(port).await;
    for topic in ["a/state", "b"] {
        device.publish(Message::new(topic, "x", 1).retained()).await;
    }
    drop(device);
    watcher.receive().await;

    let mut setup = broker.stop().await;
    setup.extra = setup.extra.replace("deny: none", "deny: 'a.>'");
    let _broker = Broker::start(setup).await;
    let mut watcher = Client::connect(port, V311, "watcher").await;
    watcher.subscribe("a/+", 1).await;
    watcher.subscribe("b", 1).await;
    assert_eq!(watcher.receive().await.topic, "b");
}

#[tokio::test]
async fn a_broker_publishes_the_wills_before_it_stops() {
    let (broker, port, _files) = start().await;
    let will = Message::new("state", "offline", 1).retained();
    let (mut device, _) = Connect::new(V311, "device").will(will).open(port).await;
    device
        .publish(Message::new("state", "online", 1).retained())
        .await;
    let _broker = Broker::start(broker.stop().await).await;
    let mut watcher = Client::connect(port, V311, "watcher").await;
    watcher.subscribe("state", 1).await;
    assert_eq!(watcher.receive().await.text(), "offline");
}
