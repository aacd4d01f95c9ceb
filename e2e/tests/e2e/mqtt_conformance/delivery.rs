//! PUBLISH and its acknowledgements: QoS, order, retransmission, flow control and properties.

use std::time::Duration;

use e2e::mqtt::{PUBACK, PUBCOMP, PUBREC, PUBREL, ack, packet};

use super::*;

cases! {
    conform, "", "",
    the_lower_qos_applies: BOTH,
    qos_1_is_new_after_its_acknowledgement: BOTH,
    qos_2_is_delivered_once: BOTH,
    unacknowledged_packets_are_sent_again: BOTH,
    order_is_kept: BOTH,
    payloads_arrive_unchanged: BOTH,
    properties_arrive_unchanged: [V5],
    an_error_acknowledges_a_message: [V5],
    receive_maximum_is_obeyed: [V5],
    maximum_packet_size_is_obeyed: [V5],
    messages_expire: [V5],
    topic_aliases_belong_to_a_connection: [V5],
}

/// 3.1.1: [MQTT-2.3.1-6] [MQTT-3.3.4-1] [MQTT-3.8.4-6] [MQTT-4.3.1-1] [MQTT-4.3.2-1] [MQTT-4.3.3-1]. 5.0: [MQTT-2.2.1-5]
/// [MQTT-3.3.4-1] [MQTT-3.4.2-1] [MQTT-3.5.2-1] [MQTT-3.6.2-1] [MQTT-3.7.2-1] [MQTT-3.8.4-8] [MQTT-4.3.1-1] [MQTT-4.3.2-2]
/// [MQTT-4.3.2-4] [MQTT-4.3.3-2] [MQTT-4.3.3-4] [MQTT-4.3.3-8] [MQTT-4.3.3-11].
async fn the_lower_qos_applies(mut rig: Rig) {
    let mut device = rig.open(rig.connect("a")).await;
    for granted in 0..3 {
        assert_eq!(device.subscribe(&rig.topic("t"), granted).await, granted);
        for published in 0..3 {
            rig.publish("t", "", published).await;
            let got = device.receive().await;
            assert_eq!((got.qos, got.duplicate), (granted.min(published), false));
        }
    }
    assert_eq!(rig.texts(&mut device).await, NOTHING);
}

/// 3.1.1: [MQTT-3.3.1-3] [MQTT-4.3.2-2]. 5.0: [MQTT-3.3.1-3] [MQTT-4.3.2-5].
async fn qos_1_is_new_after_its_acknowledgement(mut rig: Rig) {
    let mut device = rig.subscriber("a", "t", 1).await;
    for duplicate in [false, true] {
        rig.send(Message {
            duplicate,
            ..rig.message("t", "", 1).numbered(7)
        })
        .await;
        assert!(!device.receive().await.duplicate);
    }
}

/// 3.1.1: [MQTT-3.6.4-1] [MQTT-4.3.3-2]. 5.0: [MQTT-4.3.3-10] [MQTT-4.3.3-11] [MQTT-4.3.3-12].
async fn qos_2_is_delivered_once(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "t", 2).await;
    let message = rig.message("t", "once", 2).numbered(7);
    let again = Message {
        duplicate: true,
        ..message.clone()
    }
    .encode(rig.version);
    let mut device = rig.open(rig.connect("a").persistent()).await;
    device
        .send([message.encode(rig.version), again.clone()].concat())
        .await;
    for _ in 0..2 {
        assert_eq!(device.acknowledgement(PUBREC, 7).await, Some(0));
    }
    drop(device);
    let mut device = rig.resume("a").await;
    device.send(again).await;
    assert_eq!(device.acknowledgement(PUBREC, 7).await, Some(0));
    for reason in [0, rig.in_v5(0x92).unwrap_or(0)] {
        device.send(ack(PUBREL, 7)).await;
        assert_eq!(device.acknowledgement(PUBCOMP, 7).await, Some(reason));
    }
    device.publish(rig.message("t", "new", 2).numbered(7)).await;
    assert_eq!(rig.texts(&mut watcher).await, ["once", "new"]);
}

/// 3.1.1: [MQTT-2.3.1-2] [MQTT-2.3.1-3] [MQTT-2.3.1-4] [MQTT-3.3.1-1] [MQTT-4.3.2-1] [MQTT-4.3.3-1] [MQTT-4.4.0-1]
/// [MQTT-4.6.0-1]. 5.0: [MQTT-2.2.1-4] [MQTT-3.3.1-1] [MQTT-4.3.2-1] [MQTT-4.3.2-3] [MQTT-4.3.3-1] [MQTT-4.3.3-3] [MQTT-4.3.3-5]
/// [MQTT-4.3.3-6] [MQTT-4.4.0-1].
async fn unacknowledged_packets_are_sent_again(mut rig: Rig) {
    let mut device = rig
        .subscriber_with(rig.connect("a").persistent(), "t", 2)
        .await;
    let mut sent: Vec<Message> = Vec::new();
    for (text, qos) in [("received", 2), ("acknowledged", 1), ("one", 1), ("two", 2)] {
        rig.publish("t", text, qos).await;
        let message = device.message().await;
        assert!(sent.iter().all(|it| it.packet_id != message.packet_id));
        sent.push(message);
    }
    let received = sent[0].packet_id;
    device
        .send([ack(PUBACK, sent[1].packet_id), ack(PUBREC, received)].concat())
        .await;
    assert_eq!(device.acknowledgement(PUBREL, received).await, Some(0));
    drop(device);

    let mut device = rig.resume("a").await;
    assert_eq!(device.acknowledgement(PUBREL, received).await, Some(0));
    device.send(ack(PUBCOMP, received)).await;
    let again = sent.drain(2..).map(|it| Message {
        duplicate: true,
        ..it
    });
    assert_eq!(rig.pending(&mut device).await, again.collect::<Vec<_>>());
    device.disconnect().await;
    let mut device = rig.resume("a").await;
    assert_eq!(rig.texts(&mut device).await, NOTHING);
    assert_eq!(device.take_skipped(), []);
}

/// Both: [MQTT-4.6.0-2] [MQTT-4.6.0-3] [MQTT-4.6.0-5] [MQTT-4.6.0-6].
async fn order_is_kept(mut rig: Rig) {
    let mut device = rig.subscriber("a", "t", 1).await;
    for (qos, kind) in [(0, None), (1, Some(PUBACK)), (2, Some(PUBREC))] {
        // Retained messages take another way through the broker.
        let message = |number: u16| Message {
            retain: number.is_multiple_of(5),
            ..rig.message("t", &number.to_string(), qos).numbered(number)
        };
        let bytes: Vec<u8> = (1..=15)
            .flat_map(|it| message(it).encode(rig.version))
            .collect();
        rig.publisher.send(bytes).await;
        for (kind, number) in kind.into_iter().cycle().zip(1..=15) {
            assert_eq!(
                rig.publisher.next().await,
                Some(Packet::Ack(kind, number, 0))
            );
        }
        for number in 1..=15 {
            if qos == 2 {
                rig.publisher.send(ack(PUBREL, number)).await;
            }
            assert_eq!(device.receive().await.text(), number.to_string());
        }
    }
}

/// Around each size at which the remaining length grows.
async fn payloads_arrive_unchanged(mut rig: Rig) {
    let mut device = rig.subscriber("a", "t", 1).await;
    for size in [0]
        .into_iter()
        .chain(110..120)
        .chain(16_366..16_376)
        .chain([300_000])
    {
        let payload: Vec<u8> = b"\0\xff\r\n".iter().copied().cycle().take(size).collect();
        for qos in 0..2 {
            rig.send(Message::new(&rig.topic("t"), &payload, qos)).await;
            assert!(device.receive().await.payload == payload, "{size} bytes");
        }
    }
}

/// 5.0: [MQTT-3.3.2-4] [MQTT-3.3.2-15] [MQTT-3.3.2-16] [MQTT-3.3.2-17] [MQTT-3.3.2-18] [MQTT-3.3.2-20].
async fn properties_arrive_unchanged(mut rig: Rig) {
    let mut device = rig.subscriber("a", "t", 2).await;
    let mut old = rig
        .subscriber_with(
            Connect {
                version: V311,
                ..rig.connect("old")
            },
            "t",
            2,
        )
        .await;
    let mut message = rig
        .message("t", "text", 0)
        .with(id::PAYLOAD_FORMAT, 1)
        .with(id::CONTENT_TYPE, " a/b; c=%20\r\n")
        .with(id::RESPONSE_TOPIC, "/answer.to me/*")
        .with(id::CORRELATION_DATA, Value::Bytes((0..=255).collect()));
    for pair in [
        ("z", "1"),
        ("a", "2"),
        ("z", "1"),
        ("", ""),
        ("a: b", " \r\n\r\n"),
        ("Nmqtt-Retain", "1"),
        ("Nats-Request-Info", "é"),
    ] {
        message = message.with(id::USER_PROPERTY, pair);
    }
    let sorted = |mut message: Message| {
        message.properties.0.sort_by_key(|(id, _)| *id);
        message.properties
    };
    for (qos, retain) in [(0, false), (1, false), (2, true)] {
        rig.send(Message {
            qos,
            retain,
            ..message.clone()
        })
        .await;
        assert_eq!(sorted(device.receive().await), message.properties);
        assert_eq!(old.receive().await.text(), "text");
    }
    let mut late = rig.subscriber("late", "t", 0).await;
    assert_eq!(sorted(late.receive().await), message.properties);
}

/// 5.0: [MQTT-4.3.3-4] [MQTT-4.4.0-2].
async fn an_error_acknowledges_a_message(mut rig: Rig) {
    let connect = rig.connect("a").persistent().with(id::RECEIVE_MAXIMUM, 1);
    let mut device = rig.subscriber_with(connect, "t", 2).await;
    for (qos, kind) in [(1, PUBACK), (2, PUBREC)] {
        rig.publish("t", "refused", qos).await;
        let [high, low] = device.message().await.packet_id.to_be_bytes();
        device.send(packet(kind, &[high, low, 0x80])).await;
    }
    assert_eq!(rig.texts(&mut device).await, NOTHING);
    assert_eq!(device.take_skipped(), []);
    let mut device = rig.resume("a").await;
    assert_eq!(rig.texts(&mut device).await, NOTHING);
}

/// 5.0: [MQTT-3.3.4-9] [MQTT-3.3.4-10] [MQTT-4.9.0-1] [MQTT-4.9.0-2] [MQTT-4.9.0-3].
async fn receive_maximum_is_obeyed(mut rig: Rig) {
    let connect = rig.connect("a").persistent().with(id::RECEIVE_MAXIMUM, 2);
    let mut device = rig.subscriber_with(connect, "t", 2).await;
    for (text, qos) in [("1", 2), ("2", 1), ("3", 1), ("4", 1)] {
        rig.publish("t", text, qos).await;
    }
    let (first, _) = (device.message().await, device.message().await);
    device.send(ack(PUBREC, first.packet_id)).await;
    device.acknowledgement(PUBREL, first.packet_id).await;
    device.publish(rig.message("other", "", 1)).await;
    device.ping().await;
    assert_eq!(device.take_skipped(), []);
    device.send(ack(PUBCOMP, first.packet_id)).await;
    assert_eq!(device.message().await.text(), "3");

    // A smaller maximum also holds for what is sent again.
    let mut device = rig
        .open(rig.connect("a").persistent().with(id::RECEIVE_MAXIMUM, 1))
        .await;
    for text in ["2", "3", "4"] {
        let message = device.message().await;
        device.publish(rig.message("other", "", 1)).await;
        assert_eq!((message.text(), device.take_skipped()), (text, vec![]));
        device.acknowledge(&message).await;
    }
}

/// 5.0: [MQTT-3.1.2-24] [MQTT-3.1.2-25] [MQTT-3.14.2-3].
async fn maximum_packet_size_is_obeyed(mut rig: Rig) {
    let connect = rig
        .connect("a")
        .with(id::MAXIMUM_PACKET_SIZE, 40)
        .with(id::RECEIVE_MAXIMUM, 1);
    let mut device = rig.subscriber_with(connect, "t", 2).await;
    for qos in 0..3 {
        let fitting = "x".repeat(40 - rig.message("t", "", qos).encode(V5).len());
        rig.publish("t", &format!("{fitting}x"), qos).await;
        rig.publish("t", &fitting, qos).await;
        assert_eq!(device.receive().await.text(), fitting);
    }
    device.send(rig.message("+", "", 0).encode(V5)).await;
    let [Packet::Disconnect(_, properties)] = &device.rest().await[..] else {
        panic!("no DISCONNECT");
    };
    assert!(3 + properties.encode(V5).len() <= 40);
}

/// 5.0: [MQTT-3.3.2-5] [MQTT-3.3.2-6] [MQTT-4.3.3-7] [MQTT-4.3.3-13].
async fn messages_expire(mut rig: Rig) {
    let mut device = rig
        .subscriber_with(rig.connect("a").persistent(), "t/+", 2)
        .await;
    rig.send(rig.message("t/plain", "", 0).with(id::MESSAGE_EXPIRY, 600))
        .await;
    assert_eq!(
        device.receive().await.properties.number(id::MESSAGE_EXPIRY),
        Some(600)
    );
    // A slow broker may let one expire before it is sent.
    let started = loop {
        rig.send(
            rig.message("t/started", "started", 2)
                .with(id::MESSAGE_EXPIRY, 2),
        )
        .await;
        rig.publish("t/next", "", 1).await;
        let message = device.message().await;
        if message.qos == 2 {
            device.receive().await;
            break message;
        }
        device.acknowledge(&message).await;
    };
    device.disconnect().await;
    // A round trip to the store, behind the disconnection.
    rig.open(rig.connect("b")).await;
    for (text, seconds) in [("short", 1), ("long", 600)] {
        let message = rig.message(&format!("t/{text}"), text, 1);
        rig.send(message.retained().with(id::MESSAGE_EXPIRY, seconds))
            .await;
    }
    tokio::time::sleep(Duration::from_millis(2500)).await;

    let mut device = rig.resume("a").await;
    let got = rig.pending(&mut device).await;
    assert_eq!(
        got.iter().map(Message::text).collect::<Vec<_>>(),
        [started.text(), "long"]
    );
    assert!(matches!(
        got[1].properties.number(id::MESSAGE_EXPIRY),
        Some(1..600)
    ));
    assert_eq!(rig.retained("t/+").await, ["long"]);
}

/// 5.0: [MQTT-3.3.2-7] [MQTT-3.3.2-9] [MQTT-3.3.2-12].
async fn topic_aliases_belong_to_a_connection(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "+", 1).await;
    let (mut device, answer) = rig.connect("a").persistent().open(rig.port).await;
    let maximum = answer.properties.number(id::TOPIC_ALIAS_MAXIMUM).unwrap();
    let aliased = |topic: &str, alias: u32| Message::new(topic, "", 1).with(id::TOPIC_ALIAS, alias);
    let (x, y, z) = (&*rig.topic("x"), &*rig.topic("y"), &*rig.topic("z"));
    for (topic, alias, expected) in [
        (x, 1, x),
        (y, maximum, y),
        ("", 1, x),
        (z, 1, z),
        ("", 1, z),
        ("", maximum, y),
    ] {
        device.publish(aliased(topic, alias)).await;
        let got = watcher.receive().await;
        assert_eq!(
            (&*got.topic, got.properties),
            (expected, Properties::default())
        );
    }
    for (message, reason) in [(aliased("", 1), 0x82), (aliased(x, maximum + 1), 0x94)] {
        let mut device = rig.resume("a").await;
        assert_eq!(device.try_publish(message).await, None);
        assert_eq!(device.closed().await, Some(reason));
    }
}
