//! MQTT clients for the property test, and the mapping of their topics. Shares no code with the broker.

use e2e::mqtt::{Client, Connect, Message, Packet, Version, id};
use rand::RngExt;

use super::hostile::{Hostile, IMPOSTOR};

/// Characters of hostile text in one field.
const TEXT_MAX: usize = 200;

/// A 5.0 connection of this user, subscribed to all it may receive.
pub async fn connect(port: u16, user: &str) -> Client {
    // Client ids are the same in every account, where they must not take each other over.
    let client_id = user.rsplit('-').next().unwrap();
    let connect = Connect::new(Version::V5, client_id).login(user, "p");
    let mut device = connect.open(port).await.0;
    assert_eq!(device.subscribe("#", 0).await, 0);
    device
}

/// A message with hostile text in its topics and properties, and its response topic.
pub fn message(hostile: &mut Hostile<'_>, root: &str, payload: &str) -> (Message, String) {
    let text = |hostile: &mut Hostile<'_>, start: &str| -> String {
        let rest = hostile.text();
        let rest = rest.chars().filter(|it| !"\0+#".contains(*it));
        start.chars().chain(rest.take(TEXT_MAX)).collect()
    };
    let start = format!("{root}/{}/s", hostile.pick(&["x", "y"]));
    let topic = text(hostile, &start);
    let start = hostile.pick(&["r", "r", "r", "r", "_R_/x/", "$JS/ACK/LOG/", "$MQTT/store/"]);
    let response_topic = text(hostile, start);
    let who = format!(r#"{{"acc":"{}","user":"{IMPOSTOR}"}}"#, hostile.victim);
    let (name, value) = (text(hostile, ""), text(hostile, "\r\n\r\n"));
    let mut message = Message::new(&topic, payload, hostile.rng.random_range(0..3))
        .with(id::RESPONSE_TOPIC, &*response_topic)
        .with(id::CORRELATION_DATA, &*value)
        .with(id::USER_PROPERTY, (&*name, &*value))
        .with(id::USER_PROPERTY, ("Nats-Request-Info", &*who));
    message.retain = hostile.rng.random_bool(0.2);
    (message, response_topic)
}

/// The messages up to one with the payload `last`.
pub async fn received(device: &mut Client, last: &str) -> Vec<Message> {
    let is_last = |it: &Packet| matches!(it, Packet::Publish(it) if it.payload == last.as_bytes());
    assert!(device.next_that(is_last).await.is_some(), "it was closed");
    let message = |packet| match packet {
        Packet::Publish(message) => message,
        other => panic!("a device received {other:?}"),
    };
    device.take_skipped().into_iter().map(message).collect()
}

pub fn subject_of(topic: &str) -> Vec<u8> {
    let escaped = |it: char| match it {
        '.' => "//".to_owned(),
        ' ' | '\t' | '\n' | '\r' | '\x0c' | '\x7f' => format!("/{:02X}", it as u8),
        _ => it.to_string(),
    };
    let token = |level: &str| match level {
        "" => "/".to_owned(),
        "*" => "/2A".to_owned(),
        ">" => "/3E".to_owned(),
        _ => level.chars().map(escaped).collect(),
    };
    let tokens: Vec<String> = topic.split('/').map(token).collect();
    tokens.join(".").into_bytes()
}
