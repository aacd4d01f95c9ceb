//! Malformed packets and protocol errors close the connection, in 5.0 with their reason code.
//!
//! 3.1.1: [MQTT-3.1.4-1] [MQTT-4.8.0-1]. 5.0: [MQTT-3.1.4-1] [MQTT-3.2.2-7] [MQTT-3.2.2-8] [MQTT-3.14.2-1] [MQTT-4.13.1-1]
//! [MQTT-4.13.2-1].

use e2e::mqtt::packet;

use super::*;

const MALFORMED: u8 = 0x81;
const PROTOCOL_ERROR: u8 = 0x82;

cases! {
    is_refused, "", "",
    before_connect: [V311],
    in_connect: BOTH,
    in_the_properties_of_connect: [V5],
    after_connect: BOTH,
    in_filters: BOTH,
}

/// The code of the CONNACK, if there is one. The message that follows the bytes must not be published.
async fn refusal_of(rig: &mut Rig, version: Version, bytes: &[u8]) -> Option<u8> {
    let mut device = Client::dial(rig.port, version).await.unwrap();
    let message = rig.message("after", "processed", 0).encode(rig.version);
    device.send([bytes, &message].concat()).await;
    match &device.rest().await[..] {
        [] => None,
        [Packet::ConnAck(answer)] => Some(answer.reason),
        other => panic!("{} got {other:?}", bytes.escape_ascii()),
    }
}

async fn before_connect(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "after", 0).await;
    let rows: [(&[u8], Option<u8>); 8] = [
        // Both: [MQTT-3.1.0-1].
        (b"\xc0\0", None),
        (b"CONNECT {}\r\n", None),
        // Both: [MQTT-3.1.2-1] [MQTT-3.1.2-2].
        (b"\x10\x0d\0\x04MQTX\x04\x02\0\0\0\x01a", None),
        (b"\x10\x0d\0\x04MQTT\x06\x02\0\0\0\x01a", Some(1)),
        (b"\x10\x0f\0\x06MQIsdp\x02\x02\0\0\0\x01a", Some(1)),
        // 3.1.1: [MQTT-2.2.2-2].
        (b"\x11\x0d\0\x04MQTT\x04\x02\0\0\0\x01a", None),
        (b"\x10\xff\xff\xff\x7f", None),
        (b"\x10\xff\xff\xff\xff\x01", None),
    ];
    for (bytes, expected) in rows {
        assert_eq!(
            refusal_of(&mut rig, V311, bytes).await,
            expected,
            "{}",
            bytes.escape_ascii()
        );
    }
    assert_eq!(rig.texts(&mut watcher).await, NOTHING);
}

/// 3.1.1: [MQTT-3.1.4-5] [MQTT-3.2.2-6]. 5.0: [MQTT-3.1.4-6].
async fn in_connect(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "after", 0).await;
    // The connect flags, the client identifier, and what follows the will properties.
    let mut rows: Vec<(u8, &[u8], &[u8], u8)> = vec![
        // Both: [MQTT-3.1.2-3].
        (0x03, b"\0\x01a", b"", MALFORMED),
        // 3.1.1: [MQTT-3.1.2-11] [MQTT-3.1.2-13] [MQTT-3.1.2-14] [MQTT-3.1.2-15]. 5.0: [MQTT-3.1.2-11] [MQTT-3.1.2-12]
        // [MQTT-3.1.2-13].
        (0x0a, b"\0\x01a", b"", MALFORMED),
        (0x22, b"\0\x01a", b"", MALFORMED),
        (0x1e, b"\0\x01a", b"\0\x01w\0\0", MALFORMED),
        // Both: [MQTT-3.1.2-9] [MQTT-3.1.3-1] [MQTT-3.1.3-3] [MQTT-3.1.3-4].
        (0x06, b"\0\x01a", b"\0\x01w", MALFORMED),
        (0x02, b"", b"", MALFORMED),
        (0x02, b"\0\x01\xff", b"", MALFORMED),
        (0x02, b"\0\x01\0", b"", MALFORMED),
        // 3.1.1: [MQTT-3.1.2-18] [MQTT-3.1.2-19] [MQTT-3.1.2-20] [MQTT-3.1.2-21] [MQTT-3.1.3-11]. 5.0: [MQTT-3.1.2-16]
        // [MQTT-3.1.2-17] [MQTT-3.1.2-18] [MQTT-3.1.2-19] [MQTT-3.1.3-12].
        (0x02, b"\0\x01a", b"\0\x01u", MALFORMED),
        (0x82, b"\0\x01a", b"", MALFORMED),
        (0x82, b"\0\x01a", b"\0\x01u\0\x01p", MALFORMED),
        (0xc2, b"\0\x01a", b"\0\x01u", MALFORMED),
        (0x82, b"\0\x01a", b"\0\x01\xff", MALFORMED),
        // 3.1.1: [MQTT-3.1.3-10] [MQTT-4.7.1-1] [MQTT-4.7.3-1]. 5.0: [MQTT-3.1.3-11] [MQTT-4.7.0-1] [MQTT-4.7.3-1].
        (0x06, b"\0\x01a", b"\0\x01\xff\0\0", MALFORMED),
        (0x06, b"\0\x01a", b"\0\x01#\0\0", 0x90),
        (0x06, b"\0\x01a", b"\0\0\0\0", 0x90),
    ];
    if rig.version == V311 {
        // 3.1.1: [MQTT-3.1.2-22].
        rows.push((0x42, b"\0\x01a", b"\0\x01p", MALFORMED));
    }
    let (version, none) = (rig.version, Properties::default().encode(rig.version));
    for (flags, client_id, rest, reason) in rows {
        let will_properties = if flags & 4 == 0 { &[] } else { &none[..] };
        let body = [
            &b"\0\x04MQTT"[..],
            &[version as u8, flags, 0, 0],
            &none,
            client_id,
            will_properties,
            rest,
        ]
        .concat();
        assert_eq!(
            refusal_of(&mut rig, version, &packet(0x10, &body)).await,
            rig.in_v5(reason),
            "{}",
            body.escape_ascii()
        );
    }
    assert_eq!(rig.texts(&mut watcher).await, NOTHING);
}

async fn in_the_properties_of_connect(mut rig: Rig) {
    let (connect, will) = (|| rig.connect("a"), || rig.message("w", "", 0));
    let rows = [
        (connect().with(id::RECEIVE_MAXIMUM, 0), PROTOCOL_ERROR),
        (connect().with(id::MAXIMUM_PACKET_SIZE, 0), PROTOCOL_ERROR),
        (
            connect().with(id::REQUEST_PROBLEM_INFORMATION, 2),
            PROTOCOL_ERROR,
        ),
        (
            connect().with(id::REQUEST_RESPONSE_INFORMATION, 2),
            PROTOCOL_ERROR,
        ),
        (
            connect().persistent().with(id::SESSION_EXPIRY, 1),
            PROTOCOL_ERROR,
        ),
        (connect().with(id::AUTHENTICATION_DATA, "x"), PROTOCOL_ERROR),
        (connect().with(id::WILL_DELAY, 1), MALFORMED),
        (connect().will(will().with(id::TOPIC_ALIAS, 1)), MALFORMED),
        (
            connect().will(will().with(id::RESPONSE_TOPIC, "#")),
            PROTOCOL_ERROR,
        ),
        // 5.0: [MQTT-4.12.0-1].
        (
            connect().with(id::AUTHENTICATION_METHOD, "SCRAM-SHA-1"),
            0x8C,
        ),
    ];
    for (connect, reason) in rows {
        assert_eq!(
            rig.refusal(connect.clone()).await,
            Some(reason),
            "{connect:?}"
        );
    }
}

/// Each also publishes the will. Both: [MQTT-3.1.2-8].
async fn after_connect(mut rig: Rig) {
    let (version, none) = (rig.version, Properties::default().encode(rig.version));
    // A packet with an empty property list, in 5.0, between these two parts.
    let around = |first, head: &[u8], tail: &[u8]| packet(first, &[head, &none, tail].concat());
    let publish = |id, value: Value| Message::new("t", "", 0).with(id, value);
    let mut rows = vec![
        // Both: [MQTT-3.1.0-2].
        (rig.connect("a").encode(), PROTOCOL_ERROR),
        (vec![0x00, 0], MALFORMED),
        (vec![0x20, 2, 0, 0], PROTOCOL_ERROR),
        (vec![0xd0, 0], PROTOCOL_ERROR),
        (vec![0xc0, 1, 0], MALFORMED),
        (b"\x30\xff\xff\xff\xff\x01".to_vec(), MALFORMED),
        // 5.0: [MQTT-3.2.2-15].
        (b"\x30\xff\xff\xff\x7f".to_vec(), 0x95),
        // 3.1.1: [MQTT-2.2.2-2]. 5.0: [MQTT-2.1.3-1] [MQTT-3.15.1-1]. Both: [MQTT-3.6.1-1] [MQTT-3.8.1-1] [MQTT-3.10.1-1]
        // [MQTT-3.14.1-1].
        (vec![0x42, 2, 0, 1], MALFORMED),
        (vec![0x60, 2, 0, 1], MALFORMED),
        (around(0x80, b"\0\x01", b"\0\x01t\0"), MALFORMED),
        (around(0xa0, b"\0\x01", b"\0\x01t"), MALFORMED),
        (vec![0xc1, 0], MALFORMED),
        (vec![0xe1, 0], MALFORMED),
        (vec![0xf1, 0], MALFORMED),
        // 5.0: [MQTT-4.12.0-7].
        (vec![0xf0, 0], PROTOCOL_ERROR),
        // Both: [MQTT-3.3.1-2] [MQTT-3.3.1-4].
        (around(0x38, b"\0\x01t", b""), MALFORMED),
        (around(0x36, b"\0\x01t\0\x01", b""), MALFORMED),
        // 3.1.1: [MQTT-1.5.3-1] [MQTT-1.5.3-2]. 5.0: [MQTT-1.5.4-1] [MQTT-1.5.4-2]. Both: [MQTT-3.3.2-1] [MQTT-3.8.3-1]
        // [MQTT-3.10.3-1] [MQTT-4.7.3-2].
        (around(0x30, b"\0\x03\xed\xa0\x80", b""), MALFORMED),
        (around(0x30, b"\0\x02\xc0\xaf", b""), MALFORMED),
        (around(0x30, b"\0\x02t\0", b""), MALFORMED),
        (around(0x30, b"\xff\xfft", b""), MALFORMED),
        (around(0x82, b"\0\x01", b"\0\x01\xff\0"), MALFORMED),
        (around(0xa2, b"\0\x01", b"\0\x01\xff"), MALFORMED),
        // Both: [MQTT-3.3.2-2] [MQTT-4.7.3-1].
        (around(0x30, b"\0\x03t/+", b""), 0x90),
        (around(0x30, b"\0\x02t#", b""), 0x90),
        (around(0x30, b"\0\0", b""), PROTOCOL_ERROR),
        // 3.1.1: [MQTT-2.3.1-1]. 5.0: [MQTT-2.2.1-3].
        (around(0x32, b"\0\x01t\0\0", b""), PROTOCOL_ERROR),
        (around(0x82, b"\0\0", b"\0\x01t\0"), PROTOCOL_ERROR),
        (around(0xa2, b"\0\0", b"\0\x01t"), PROTOCOL_ERROR),
        // 3.1.1: [MQTT-3.8.3-3] [MQTT-3.8.3-4]. 5.0: [MQTT-3.8.3-2] [MQTT-3.8.3-4] [MQTT-3.8.3-5]. Both: [MQTT-3.10.3-2].
        (around(0x82, b"\0\x01", b""), PROTOCOL_ERROR),
        (around(0xa2, b"\0\x01", b""), PROTOCOL_ERROR),
        (around(0x82, b"\0\x01", b"\0\x01t"), MALFORMED),
        (around(0x82, b"\0\x01", b"\0\x01t\x40"), MALFORMED),
        (around(0x82, b"\0\x01", b"\0\x01t\x03"), PROTOCOL_ERROR),
        (around(0x82, b"\0\x01", b"\0\x01t\x30"), PROTOCOL_ERROR),
        (
            around(0x82, b"\0\x01", b"\0\x0a$share/g/t\x04"),
            PROTOCOL_ERROR,
        ),
        // 5.0: [MQTT-3.4.2-1] [MQTT-3.6.2-1] [MQTT-3.14.2-1].
        (vec![0x40, 3, 0, 1, 0x01], PROTOCOL_ERROR),
        (vec![0x62, 3, 0, 1, 0x80], PROTOCOL_ERROR),
        (vec![0xe0, 1, 0x01], PROTOCOL_ERROR),
    ];
    if version == V5 {
        rows.extend([
            // 5.0: [MQTT-1.5.5-1] [MQTT-2.2.2-1].
            (vec![0xc0, 0x80, 0], MALFORMED),
            (packet(0x30, b"\0\x01t\x80\0"), MALFORMED),
            (packet(0x30, b"\0\x01t"), MALFORMED),
            (packet(0x30, b"\0\x01t\x05\x01"), MALFORMED),
            (packet(0x30, b"\0\x01t\x02\x7f\0"), MALFORMED),
            (packet(0x82, b"\0\x01\x02\x0b\0\0\x01t\0"), PROTOCOL_ERROR),
            // 5.0: [MQTT-1.5.7-1].
            (packet(0x30, b"\0\x01t\x06\x26\0\0\0\x01\xff"), MALFORMED),
        ]);
        let messages = [
            (publish(id::SESSION_EXPIRY, 1.into()), MALFORMED),
            (publish(id::PAYLOAD_FORMAT, 2.into()), PROTOCOL_ERROR),
            (
                publish(id::CONTENT_TYPE, "a".into()).with(id::CONTENT_TYPE, "a"),
                PROTOCOL_ERROR,
            ),
            // 5.0: [MQTT-3.3.2-8] [MQTT-3.3.2-13] [MQTT-3.3.2-14] [MQTT-3.3.2-19] [MQTT-3.3.4-6].
            (publish(id::TOPIC_ALIAS, 0.into()), 0x94),
            (
                publish(id::RESPONSE_TOPIC, Value::Bytes(vec![0xff])),
                MALFORMED,
            ),
            (publish(id::RESPONSE_TOPIC, "a/+".into()), PROTOCOL_ERROR),
            (publish(id::CONTENT_TYPE, "\0".into()), MALFORMED),
            (
                publish(id::SUBSCRIPTION_IDENTIFIER, 1.into()),
                PROTOCOL_ERROR,
            ),
        ];
        rows.extend(messages.map(|(message, reason)| (message.encode(V5), reason)));
    }
    let mut watcher = rig.subscriber("watcher", "+", 1).await;
    for (bytes, reason) in rows {
        let what = bytes.escape_ascii().to_string();
        let mut device = rig
            .open(rig.connect("a").will(rig.message("will", &what, 1)))
            .await;
        device
            .send([bytes, rig.message("after", "processed", 0).encode(version)].concat())
            .await;
        assert_eq!(device.closed().await, rig.in_v5(reason), "{what}");
        assert_eq!(watcher.receive().await.text(), what);
    }
}

/// 3.1.1: [MQTT-4.7.1-2] [MQTT-4.7.1-3] [MQTT-4.7.3-1]. 5.0: [MQTT-4.7.1-1] [MQTT-4.7.1-2] [MQTT-4.7.3-1] [MQTT-4.8.2-1]
/// [MQTT-4.8.2-2].
async fn in_filters(mut rig: Rig) {
    for filter in [
        "",
        "a#",
        "#/a",
        "a+",
        "+a/b",
        "$share//a",
        "$share/g",
        "$share/g/",
        "$share/+/a",
    ] {
        let mut device = rig.open(rig.connect("a")).await;
        let body = [
            vec![0, 1],
            Properties::default().encode(rig.version),
            e2e::mqtt::string(filter),
            vec![0],
        ];
        device.send(packet(0x82, &body.concat())).await;
        let refusal = Packet::SubAck(1, vec![rig.in_v5(0x8F).unwrap_or(0x80)]);
        assert_eq!(device.next().await, Some(refusal), "{filter:?}");
    }
}
