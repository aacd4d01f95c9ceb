use mqtt::packet::Version::{V5, V311};
use mqtt::packet::{Decoded, MAX_SIZE, Packet, Reason, connect_version, decode, encode};
use mqtt::session::{QoS, RetainHandling};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use crate::{decode_publish, seeded};

const CONNECT: &[u8] = b"\x10\x2c\0\x04MQTT\x05\xee\0\x3c\x08\x11\0\0\0\x0a\x21\0\x07\0\x02id\x05\x18\0\0\0\x03\0\x01w\0\x03bye\0\x01u\0\x02\xff\0";

#[test]
fn connect_is_read_field_by_field() {
    let Ok(Decoded::Packet(Packet::Connect(connect), _)) = decode(CONNECT, None, MAX_SIZE) else {
        panic!("{:?}", decode(CONNECT, None, MAX_SIZE));
    };
    assert_eq!((connect.version, connect.client_id), (V5, "id"));
    assert_eq!(
        (connect.clean_start, connect.keep_alive_seconds),
        (true, 60)
    );
    assert_eq!(
        (connect.session_expiry_seconds, connect.receive_maximum),
        (10, 7)
    );
    assert_eq!(
        (connect.username, connect.password),
        (Some("u"), Some(&b"\xff\0"[..]))
    );
    let will = connect.will.unwrap();
    assert_eq!(
        (will.topic, will.payload, will.delay_seconds),
        ("w", &b"bye"[..], 3)
    );
    assert_eq!((will.qos, will.retain), (QoS::AtLeastOnce, true));
}

#[test]
fn subscription_options_are_read() {
    let input = b"\x82\x0e\0\x01\x03\x0b\x80\x01\0\x01a\x2d\0\x01b\x12";
    let Ok(Decoded::Packet(Packet::Subscribe(subscribe), _)) = decode(input, Some(V5), MAX_SIZE)
    else {
        panic!("{:?}", decode(input, Some(V5), MAX_SIZE));
    };
    let read = subscribe.subscriptions().map(|it| {
        let options = it.options;
        assert_eq!(options.identifier, 128);
        (
            it.filter,
            options.qos,
            options.no_local,
            options.retain_as_published,
            it.retained,
        )
    });
    let expected = [
        ("a", QoS::AtLeastOnce, true, true, RetainHandling::Never),
        ("b", QoS::ExactlyOnce, false, false, RetainHandling::IfNew),
    ];
    assert_eq!(read.collect::<Vec<_>>(), expected);
}

#[test]
fn the_limit_applies_to_the_fixed_header_alone() {
    let header = b"\x30\xff\xff\xff\x7f";
    assert_eq!(
        decode(header, Some(V5), MAX_SIZE),
        Ok(Decoded::Incomplete(MAX_SIZE))
    );
    let error = decode(header, Some(V5), MAX_SIZE - 1).unwrap_err();
    assert_eq!(error.reason, Reason::PacketTooLarge);
}

#[test]
fn a_padded_length_is_malformed_only_in_version_5() {
    let input = b"\xc0\x80\0";
    assert_eq!(
        decode(input, Some(V311), 9),
        Ok(Decoded::Packet(Packet::PingReq, 3))
    );
    assert_eq!(
        decode(input, Some(V5), 9).unwrap_err().reason,
        Reason::MalformedPacket
    );
}

#[test]
fn an_incomplete_connect_tells_its_version() {
    assert_eq!(connect_version(&CONNECT[..9]), V5);
    assert_eq!(connect_version(&CONNECT[..8]), V311);
}

#[test]
fn a_reason_string_is_left_out_rather_than_exceed_the_maximum() {
    let sent = |max_size| {
        let mut out = Vec::new();
        encode::disconnect(&mut out, V5, Reason::ServerBusy, "busy", max_size);
        out
    };
    assert_eq!(sent(11), b"\xe0\x09\x89\x07\x1f\0\x04busy");
    assert_eq!(sent(10), b"\xe0\x02\x89\0");
}

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn a_publish_has_its_announced_size_and_reads_back(
        version in prop_oneof![Just(V311), Just(V5)],
        topic in "[^+#\0]{1,40}",
        (level, retain, packet_id) in (0..3u8, any::<bool>(), 1..=u16::MAX),
        (topic_alias, expiry_seconds) in (option::of(1..=u16::MAX), option::of(any::<u32>())),
        response_topic in "[a-z/]{0,200}",
        payload_size in prop_oneof![0..200usize, 16_100..16_400usize],
    ) {
        let (qos, payload) = (QoS::from_level(level).unwrap(), vec![7; payload_size]);
        let publish = encode::Publish {
            topic: topic.as_bytes(),
            response_topic: response_topic.as_bytes(),
            payload: &payload,
            topic_alias, qos, retain, packet_id, expiry_seconds,
            ..Default::default()
        };
        let mut bytes = Vec::new();
        publish.encode(&mut bytes, version);
        prop_assert_eq!(bytes.len(), publish.size(version));
        let read = decode_publish(&bytes, version);
        prop_assert_eq!((read.topic, read.qos, read.retain, read.payload), (&*topic, qos, retain, &*payload));
        prop_assert_eq!(read.packet_id, if level == 0 { 0 } else { packet_id });
        if version == V5 {
            prop_assert_eq!((read.topic_alias, read.properties.expiry_seconds), (topic_alias, expiry_seconds));
            prop_assert_eq!(read.properties.response_topic.unwrap_or_default(), response_topic);
        }
    }

    #[test]
    fn subscription_identifiers_count_towards_the_size(identifiers in vec(0..1u32 << 28, 0..40)) {
        let publish = encode::Publish { topic: b"a", identifiers: &identifiers, ..Default::default() };
        let mut bytes = Vec::new();
        publish.encode(&mut bytes, V5);
        prop_assert_eq!(bytes.len(), publish.size(V5));
    }

    #[test]
    fn a_prefix_of_a_damaged_packet_is_incomplete_or_decides_like_the_whole(
        damage in vec((0..CONNECT.len(), any::<u8>()), 0..3),
    ) {
        let mut input = CONNECT.to_vec();
        for (index, byte) in damage {
            input[index] = byte;
        }
        let whole = decode(&input, None, 100);
        for length in 0..input.len() {
            match decode(&input[..length], None, 100) {
                Ok(Decoded::Incomplete(needed)) => prop_assert!(length < needed && needed <= 100),
                decided => prop_assert_eq!(&decided, &whole),
            }
        }
    }
}
