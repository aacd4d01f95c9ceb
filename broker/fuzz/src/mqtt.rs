//! What an MQTT device sends, in both versions, and the same bytes as a subject, a header block and a Sparkplug payload.

use mqtt::packet::{
    Decoded, MAX_SIZE, MessageProperties, Packet, Version, connect_version, decode, encode,
};
use mqtt::session::QoS;
use mqtt::{properties, sparkplug, topic};
use wire::mqtt::Marks;

const LIMIT: usize = 4096;

pub fn check(input: &[u8]) {
    for version in [None, Some(Version::V311), Some(Version::V5)] {
        read_connection(input, version);
    }
    let (mut name, mut list) = (Vec::new(), Vec::new());
    if !topic::from_subject(input, &mut name) {
        name = b"none".to_vec();
    }
    properties::from_headers(input, &mut list);
    deliver(&name, &list, |_, _| {});

    let death = b"spBv1//0.group.NDEATH.node";
    if let Some(stamped) = sparkplug::stamp_death(death, input, 1 << 40) {
        assert_eq!(
            sparkplug::stamp_death(death, &stamped, 1 << 40),
            Some(stamped)
        );
    }
}

fn read_connection(mut input: &[u8], mut version: Option<Version>) {
    loop {
        let whole = decode(input, version, LIMIT);
        // As a connection reads: no more than was asked for.
        let mut length = 0;
        loop {
            match decode(&input[..length], version, LIMIT) {
                Ok(Decoded::Incomplete(needed)) => {
                    assert!(length < needed && needed <= LIMIT);
                    if length == input.len() {
                        return;
                    }
                    length = needed.min(input.len());
                }
                decided => break assert_eq!(decided, whole),
            }
        }
        let Ok(Decoded::Packet(packet, size)) = whole else {
            return;
        };
        assert_eq!(size, length);
        match packet {
            Packet::Connect(connect) => {
                assert_eq!(connect_version(input), connect.version);
                version = Some(connect.version);
                if let Some(will) = connect.will {
                    forward(will.topic, &will.properties);
                }
            }
            Packet::Publish(publish) if !publish.topic.is_empty() => {
                forward(publish.topic, &publish.properties)
            }
            Packet::Subscribe(subscribe) => {
                assert!(subscribe.subscriptions().count() > 0);
                subscribe
                    .subscriptions()
                    .for_each(|it| check_filter(it.filter));
            }
            Packet::Unsubscribe(unsubscribe) => unsubscribe.filters().for_each(check_filter),
            _ => {}
        }
        input = &input[size..];
    }
}

fn check_filter(text: &str) {
    if let Some(filter) = topic::filter(text) {
        assert!(filter.subjects().all(subject::is_valid_subscribe));
        assert!(!filter.share.iter().any(u8::is_ascii_whitespace));
    }
}

/// A message reaches another device unchanged, and sets no header that servers trust.
fn forward(name: &str, sent: &MessageProperties<'_>) {
    let [mut subject, mut block, mut topic, mut list] = [const { Vec::new() }; 4];
    topic::to_subject(name, &mut subject);
    assert!(subject::is_valid_publish(&subject) && subject::is_literal(&subject));
    properties::to_headers(sent, QoS::AtMostOnce, None, &mut block);
    let marks = Marks {
        expiry_seconds: sent.expiry_seconds,
        ..Marks::default()
    };
    assert_eq!(Marks::read(&block), marks);
    assert_eq!(wire::headers::status(&block), None);
    assert_eq!(
        wire::headers::get(&block, wire::headers::REQUEST_INFO),
        None
    );

    assert!(topic::from_subject(&subject, &mut topic));
    properties::from_headers(&block, &mut list);
    deliver(&topic, &list, |topic, got| {
        assert_eq!((topic, got.is_utf8), (name, sent.is_utf8));
        assert_eq!(got.content_type, sent.content_type);
        assert_eq!(got.correlation_data, sent.correlation_data);
        assert!(got.user.iter().eq(sent.user.iter()));
    });
}

/// Whatever is delivered is a valid packet of the announced size.
fn deliver(topic: &[u8], properties: &[u8], inspect: impl Fn(&str, &MessageProperties<'_>)) {
    let publish = encode::Publish {
        topic,
        properties,
        ..Default::default()
    };
    let mut bytes = Vec::new();
    publish.encode(&mut bytes, Version::V5);
    assert_eq!(bytes.len(), publish.size(Version::V5));
    match decode(&bytes, Some(Version::V5), MAX_SIZE) {
        Ok(Decoded::Packet(Packet::Publish(read), _)) => inspect(read.topic, &read.properties),
        other => panic!("{other:?}"),
    }
}
