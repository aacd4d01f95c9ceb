//! MQTT state of an old release: sessions, messages in every stage of their QoS flows, retained messages and a delayed will.

use serde_json::{Value, json};

use super::try_api;
use crate::mqtt::Version::{V5, V311};
use crate::mqtt::id::{CONTENT_TYPE, SUBSCRIPTION_IDENTIFIER, WILL_DELAY};
use crate::mqtt::{Client, Connect, Message, PUBCOMP, PUBREC, PUBREL, Properties, Version, ack};
use crate::{Setup, free_port, until};

pub const STREAM: &str = "$MQTT_state";
const JOURNAL: &str = "$MQTT.state";
/// Each subscribes to the topics below its client identifier.
const DEVICES: [(Version, &str); 2] = [(V311, "three"), (V5, "five")];
/// The packet identifiers of a device's deliveries in flight.
const UNACKNOWLEDGED: u16 = 2;
const RELEASED: u16 = 3;
const UNRECEIVED: u16 = 4;
const SUBSCRIPTION: u32 = 9;
const FIFTY_YEARS_S: u32 = 50 * 365 * 86_400;
/// Enough for the journal to be checkpointed.
const LARGE_MESSAGES: usize = 14;
const LARGE_PAYLOAD_BYTES: usize = 900_000;

/// Gives each broker an MQTT listener, and returns their ports.
pub fn listen(setups: &mut [Setup]) -> Vec<u16> {
    listen_with(setups, "")
}

/// The same with further options in the `mqtt` block.
pub(super) fn listen_with(setups: &mut [Setup], options: &str) -> Vec<u16> {
    let listen = |setup: &mut Setup| {
        let port = free_port();
        setup.extra += &format!("mqtt {{ listen: \"127.0.0.1:{port}\"\n{options} }}\n");
        port
    };
    setups.iter_mut().map(listen).collect()
}

/// Waits until the session store has a leader.
pub(super) async fn open(connect: Connect, port: u16, is_present: bool) -> Client {
    let (client, answer) = until("the device is accepted", async || {
        match connect.try_open(port).await {
            Some((client, answer)) if answer.reason == 0 => Ok((client, answer)),
            other => Err(other.map(|(_, answer)| answer)),
        }
    })
    .await;
    assert_eq!(answer.session_present, is_present, "{connect:?}");
    client
}

/// The QoS 2 publish that a device has not released.
fn unreleased(device: &str) -> Message {
    Message::new("inbox", device, 2).numbered(77)
}

fn retained() -> [Message; 2] {
    let typed = Message::new("retained/typed", "{}", 1).with(CONTENT_TYPE, "application/json");
    [Message::new("retained/replaced", "new", 1), typed].map(Message::retained)
}

pub async fn write(port: u16, nats: &async_nats::Client) {
    let mut publisher = open(Connect::new(V5, "publisher"), port, false).await;
    let mut collector = open(Connect::new(V5, "collector").persistent(), port, false).await;
    assert_eq!(collector.subscribe("inbox", 2).await, 2);
    collector.disconnect().await;
    let will = Message::new("inbox", "will", 1).with(WILL_DELAY, FIFTY_YEARS_S);
    drop(
        open(
            Connect::new(V5, "lost").persistent().will(will),
            port,
            false,
        )
        .await,
    );
    for (version, name) in DEVICES {
        let device = open(Connect::new(version, name).persistent(), port, false).await;
        interrupt_flows(device, name, &mut publisher).await;
    }
    for topic in ["retained/replaced", "retained/large"] {
        let message = Message::new(topic, "old", 1).retained();
        publisher.publish(message).await;
    }
    checkpoint(&mut publisher, nats).await;
    // These are changes in the journal, after the checkpoint.
    let queued = DEVICES.map(|(_, name)| Message::new(&format!("{name}/in"), "queued", 1));
    let removal = Message::new("retained/large", "", 1).retained();
    for message in queued.into_iter().chain(retained()).chain([removal]) {
        publisher.publish(message).await;
    }
    publisher.disconnect().await;
}

async fn interrupt_flows(mut device: Client, name: &str, publisher: &mut Client) {
    let identifier = Properties::of(SUBSCRIPTION_IDENTIFIER, SUBSCRIPTION);
    let (filter, topic) = (format!("{name}/#"), format!("{name}/in"));
    let granted = device.subscribe_with(&[(&filter, 2)], &identifier).await;
    assert_eq!(granted, [2]);
    publisher.publish(Message::new(&topic, "done", 1)).await;
    device.receive().await;
    for (payload, qos, packet_id) in [
        ("unacknowledged", 1, UNACKNOWLEDGED),
        ("released", 2, RELEASED),
        ("unreceived", 2, UNRECEIVED),
    ] {
        publisher.publish(Message::new(&topic, payload, qos)).await;
        assert_eq!(device.message().await.packet_id, packet_id);
    }
    device.send(ack(PUBREC, RELEASED)).await;
    assert_eq!(device.acknowledgement(PUBREL, RELEASED).await, Some(0));
    let message = unreleased(name);
    device.send(message.encode(device.version)).await;
    let received = device.acknowledgement(PUBREC, message.packet_id).await;
    assert_eq!(received, Some(0));
    device.disconnect().await;
}

async fn checkpoint(publisher: &mut Client, nats: &async_nats::Client) {
    for _ in 0..LARGE_MESSAGES {
        let large = Message::new("retained/large", vec![b'x'; LARGE_PAYLOAD_BYTES], 1);
        publisher.publish(large.retained()).await;
    }
    until("the journal is checkpointed", async || {
        let info = try_api(nats, &format!("STREAM.INFO.{STREAM}"), &Value::Null).await?;
        let is_purged = info["state"]["first_seq"].as_u64() > Some(1);
        is_purged.then_some(()).ok_or(info.to_string())
    })
    .await;
}

/// Whether the stream has a journal, and whether it has records.
pub async fn contents(nats: &async_nats::Client) -> Result<(bool, bool), String> {
    let request = json!({"subjects_filter": ">"});
    let info = try_api(nats, &format!("STREAM.INFO.{STREAM}"), &request).await?;
    let subjects = &info["state"]["subjects"];
    let has_journal = subjects.get(JOURNAL).is_some();
    let count = subjects.as_object().map_or(0, |it| it.len());
    Ok((has_journal, count > usize::from(has_journal)))
}

/// Waits until records have replaced the journal.
pub async fn is_migrated(nats: &async_nats::Client) {
    until("the MQTT sessions are migrated", async || {
        match contents(nats).await? {
            (false, true) => Ok(()),
            other => Err(format!("journal and records: {other:?}")),
        }
    })
    .await;
}

/// Every flow completes, and no message is missing or repeated.
pub async fn resume(port: u16) {
    let mut publisher = open(Connect::new(V5, "publisher"), port, false).await;
    for (version, name) in DEVICES {
        let device = open(Connect::new(version, name).persistent(), port, true).await;
        complete_flows(device, name, &mut publisher).await;
    }

    let mut collector = open(Connect::new(V5, "collector").persistent(), port, true).await;
    publisher.publish(Message::new("inbox", "end", 1)).await;
    for payload in [DEVICES[0].1, DEVICES[1].1, "end"] {
        assert_eq!(collector.receive().await.text(), payload);
    }
    // A clean start ends the session, which publishes its will.
    let _successor = open(Connect::new(V5, "lost"), port, false).await;
    assert_eq!(collector.receive().await.text(), "will");

    assert_eq!(collector.subscribe("retained/#", 1).await, 1);
    let mut found = [collector.receive().await, collector.receive().await];
    found.sort_by(|a, b| a.topic.cmp(&b.topic));
    assert_eq!(found.map(|message| message.numbered(0)), retained());
    let end = Message::new("retained/end", "end", 1);
    publisher.publish(end).await;
    assert_eq!(collector.receive().await.topic, "retained/end");
}

async fn complete_flows(mut device: Client, name: &str, publisher: &mut Client) {
    for (payload, packet_id) in [
        ("unacknowledged", UNACKNOWLEDGED),
        ("unreceived", UNRECEIVED),
    ] {
        let message = device.receive().await;
        let found = (message.text(), message.packet_id, message.duplicate);
        assert_eq!(found, (payload, packet_id, true));
    }
    assert_eq!(device.acknowledgement(PUBREL, RELEASED).await, Some(0));
    device.send(ack(PUBCOMP, RELEASED)).await;
    let repeated = Message {
        duplicate: true,
        ..unreleased(name)
    };
    assert_eq!(device.publish(repeated).await, 0);

    let new = Message::new(&format!("{name}/in"), "new", 1);
    publisher.publish(new).await;
    let identifier = (device.version == V5).then_some(SUBSCRIPTION);
    for payload in ["queued", "new"] {
        let message = device.receive().await;
        let found = message.properties.number(SUBSCRIPTION_IDENTIFIER);
        assert_eq!((message.text(), found), (payload, identifier));
    }
    device.disconnect().await;
}
