use mqtt::packet::{MessageProperties, Version, encode};
use mqtt::properties::{from_headers, to_headers};
use mqtt::session::QoS;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use wire::mqtt::Marks;

use crate::{decode_publish, seeded};

fn field(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    [&(bytes.as_ref().len() as u16).to_be_bytes(), bytes.as_ref()].concat()
}

fn user(name: &str, value: &str) -> Vec<u8> {
    [vec![0x26], field(name), field(value)].concat()
}

fn headers_of(list: &[u8]) -> String {
    let (mut packet, mut block) = (Vec::new(), Vec::new());
    let publish = encode::Publish {
        topic: b"a",
        properties: list,
        ..Default::default()
    };
    publish.encode(&mut packet, Version::V5);
    let properties = decode_publish(&packet, Version::V5).properties;
    to_headers(&properties, QoS::AtMostOnce, None, &mut block);
    String::from_utf8(block).unwrap()
}

fn list_of(block: &[u8]) -> Vec<u8> {
    let mut list = b"stale".to_vec();
    from_headers(block, &mut list);
    list
}

#[test]
fn the_marks_are_written_and_are_not_user_properties() {
    assert_eq!(headers_of(b""), "NATS/1.0\r\nNmqtt-Pub:0\r\n\r\n");
    let properties = MessageProperties {
        expiry_seconds: Some(9),
        ..Default::default()
    };
    let mut block = Vec::new();
    to_headers(&properties, QoS::ExactlyOnce, Some(true), &mut block);
    let marks = Marks {
        qos: 2,
        retain: Some(true),
        expiry_seconds: Some(9),
        confirm: false,
    };
    assert_eq!(Marks::read(&block), marks);
    assert_eq!(list_of(&block), b"");
}

#[test]
fn a_user_property_is_a_plain_header_only_where_that_is_safe() {
    for (name, value, line) in [
        ("unit", "5 °C: 100%", "unit: 5 °C: 100%"),
        ("traceparent", "00-ab", "traceparent: 00-ab"),
        ("Nats-Msg-Id", "1", "Nats-Msg-Id: 1"),
        ("", "", "Nmqtt-Property: :"),
        ("a:b", " c d ", "Nmqtt-Property: a%3Ab:%20c d%20"),
        (
            "a",
            "b\r\nNmqtt-Pub:2",
            "Nmqtt-Property: a:b%0D%0ANmqtt-Pub:2",
        ),
        ("nmqtt-origin", "1", "Nmqtt-Property: nmqtt-origin:1"),
        (
            "Nats-Request-Info",
            "{}",
            "Nmqtt-Property: Nats-Request-Info:{}",
        ),
        ("NATS-TRACE-DEST", "a", "Nmqtt-Property: NATS-TRACE-DEST:a"),
        ("Nats-Rollup", "all", "Nmqtt-Property: Nats-Rollup:all"),
        ("Status", "503", "Nmqtt-Property: Status:503"),
    ] {
        let expected = format!("NATS/1.0\r\nNmqtt-Pub:0\r\n{line}\r\n\r\n");
        assert_eq!(headers_of(&user(name, value)), expected);
        assert_eq!(list_of(expected.as_bytes()), user(name, value));
    }
}

#[test]
fn headers_that_mqtt_cannot_carry_are_left_out() {
    let long = "x".repeat(65_536);
    let block = [
        b"NATS/1.0 503\r\nNmqtt-Content-Type: %00\r\nNmqtt-Content-Type: 5%\r\nNmqtt-Content-Type: b\r\n",
        &b"Nmqtt-Payload-Format: 2\r\nNmqtt-Property: x\r\nNmqtt-Property: x:%ff\r\nbad: \xff\r\nnul: \0\r\n"[..],
        format!("long: {long}\r\nNmqtt-Correlation-Data: {long}\r\ngood: 1\r\n\r\n").as_bytes(),
    ]
    .concat();
    assert_eq!(
        list_of(&block),
        [vec![0x03], field("5%"), user("good", "1")].concat()
    );
}

const TEXT: &str = "(Nmqtt-|Nats-|Property|[a:%41 \t\r\n\u{a0}é]){0,4}";

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn properties_come_back_exactly(
        format in option::of(0..2u8),
        content_type in option::of(TEXT),
        correlation_data in option::of(vec(any::<u8>(), 0..20)),
        pairs in vec((TEXT, TEXT), 0..6),
    ) {
        let mut list = Vec::new();
        list.extend(format.into_iter().flat_map(|it| [0x01, it]));
        list.extend(content_type.iter().flat_map(|it| [vec![0x03], field(it)].concat()));
        list.extend(correlation_data.iter().flat_map(|it| [vec![0x09], field(it)].concat()));
        list.extend(pairs.iter().flat_map(|(name, value)| user(name, value)));
        let block = headers_of(&list);
        prop_assert_eq!(Marks::read(block.as_bytes()), Marks::default());
        prop_assert_eq!(list_of(block.as_bytes()), list);
    }
}
