//! CONNECT and DISCONNECT: sessions, takeover, keep-alive and wills.

use std::time::{Duration, Instant};

use e2e::mqtt::packet;

use super::*;

cases! {
    conform, "", "",
    a_session_is_resumed_or_discarded: BOTH,
    a_clean_session_ends_with_its_connection: BOTH,
    any_client_identifier_is_data: BOTH,
    an_empty_client_identifier_is_replaced: BOTH,
    a_second_connection_takes_over: BOTH,
    packets_may_follow_connect_at_once: BOTH,
    packets_may_come_byte_by_byte: BOTH,
    silence_closes_the_connection: BOTH,
    a_will_is_published_once: BOTH,
    disconnect_discards_the_will: BOTH,
    connack_offers_nothing_unasked: [V5],
    disconnect_can_ask_for_the_will: [V5],
    a_will_waits_for_its_delay: [V5],
    resuming_cancels_a_delayed_will: [V5],
    a_session_expires_and_releases_its_will: [V5],
    disconnect_changes_the_expiry: [V5],
}

/// 3.1.1: [MQTT-3.1.2-4] [MQTT-3.1.2-5] [MQTT-3.1.2-6] [MQTT-3.1.3-2] [MQTT-3.1.4-3] [MQTT-3.1.4-4] [MQTT-3.2.2-1] [MQTT-3.2.2-2]
/// [MQTT-3.2.2-3] [MQTT-4.1.0-1] [MQTT-4.5.0-1]. 5.0: [MQTT-3.1.2-4] [MQTT-3.1.2-5] [MQTT-3.1.2-6] [MQTT-3.1.2-23] [MQTT-3.1.3-2]
/// [MQTT-3.1.4-4] [MQTT-3.1.4-5] [MQTT-3.2.2-2] [MQTT-3.2.2-3] [MQTT-4.1.0-1] [MQTT-4.5.0-1].
async fn a_session_is_resumed_or_discarded(mut rig: Rig) {
    let (mut device, answer) = rig.connect("a").persistent().open(rig.port).await;
    assert!(!answer.session_present);
    device.subscribe(&rig.topic("t"), 2).await;
    device.disconnect().await;
    rig.publish("t", "one", 1).await;
    rig.publish("t", "two", 2).await;
    let mut device = rig.resume("a").await;
    assert_eq!(rig.texts(&mut device).await, ["one", "two"]);
    rig.publish("t", "plain", 0).await;
    assert_eq!(device.receive().await.text(), "plain");
    device.disconnect().await;

    rig.publish("t", "queued", 1).await;
    let (mut device, answer) = rig.connect("a").open(rig.port).await;
    assert!(!answer.session_present);
    rig.publish("t", "live", 1).await;
    assert_eq!(rig.texts(&mut device).await, NOTHING);
}

/// 3.1.1: [MQTT-3.1.2-6] [MQTT-3.1.2-7]. 5.0: [MQTT-4.1.0-2].
async fn a_clean_session_ends_with_its_connection(mut rig: Rig) {
    let mut device = rig.subscriber("a", "t", 1).await;
    device
        .publish(rig.message("kept", "retained", 1).retained())
        .await;
    device.disconnect().await;
    rig.publish("t", "lost", 1).await;
    let (mut device, answer) = rig.connect("a").persistent().open(rig.port).await;
    assert!(!answer.session_present);
    assert_eq!(rig.texts(&mut device).await, NOTHING);
    assert_eq!(rig.retained("kept").await, ["retained"]);
}

/// Both: [MQTT-3.1.3-5].
async fn any_client_identifier_is_data(mut rig: Rig) {
    let long = "x".repeat(1000);
    let names = [
        "0123456789azAZ",
        "0123456789AZaz",
        "a.b",
        "*",
        ">",
        " \r\nPING\r\n",
        "/+#é",
        &long,
    ];
    for name in names {
        let mut device = rig
            .subscriber_with(rig.connect(name).persistent(), "t", 1)
            .await;
        assert_eq!(rig.texts(&mut device).await, NOTHING);
        device.disconnect().await;
    }
    rig.publish("t", "each", 1).await;
    for name in names {
        assert_eq!(rig.resume(name).await.receive().await.text(), "each");
    }
}

/// 3.1.1: [MQTT-3.1.3-6] [MQTT-3.1.3-7] [MQTT-3.1.3-8] [MQTT-3.1.3-9] [MQTT-3.2.2-5]. 5.0: [MQTT-3.1.3-6] [MQTT-3.1.3-7]
/// [MQTT-3.2.2-16].
async fn an_empty_client_identifier_is_replaced(mut rig: Rig) {
    let anonymous = Connect::new(rig.version, "").with(id::SESSION_EXPIRY, 600);
    let (mut first, answer) = anonymous.open(rig.port).await;
    let (mut second, other) = anonymous.open(rig.port).await;
    for client in [&mut first, &mut second] {
        assert_eq!(client.subscribe(&rig.topic("t"), 1).await, 1);
    }
    if rig.version == V311 {
        return assert_eq!(rig.refusal(anonymous.resuming()).await, Some(2));
    }
    let [assigned, other] =
        [answer, other].map(|it| it.properties.text(id::ASSIGNED_CLIENT_ID).unwrap());
    assert_ne!(assigned, other);
    let (_, answer) = Connect::new(V5, &assigned).resuming().open(rig.port).await;
    assert!(answer.session_present);
}

/// 3.1.1: [MQTT-3.1.4-2]. 5.0: [MQTT-3.1.4-3] [MQTT-3.14.4-1] [MQTT-3.14.4-2].
async fn a_second_connection_takes_over(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "will", 1).await;
    let connect = rig
        .connect("a")
        .persistent()
        .will(rig.message("will", "replaced", 1));
    let mut old = rig.subscriber_with(connect, "t", 1).await;
    let mut new = rig.resume("a").await;
    assert_eq!(old.closed().await, rig.in_v5(0x8E));
    assert_eq!(watcher.receive().await.text(), "replaced");
    rig.publish("t", "moved", 1).await;
    assert_eq!(rig.texts(&mut new).await, ["moved"]);
}

/// Both: [MQTT-3.2.0-1] [MQTT-3.12.4-1]. 5.0: [MQTT-3.2.0-2].
async fn packets_may_follow_connect_at_once(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "t", 2).await;
    let mut device = Client::dial(rig.port, rig.version).await.unwrap();
    let mut bytes = rig.connect("a").will(rig.message("t", "will", 1)).encode();
    for qos in 0..3 {
        bytes.extend(
            rig.message("t", &qos.to_string(), qos)
                .numbered(qos.into())
                .encode(rig.version),
        );
    }
    bytes.extend(e2e::mqtt::ack(e2e::mqtt::PUBREL, 2));
    device.send([bytes, vec![0xC0, 0, 0xE0, 0]].concat()).await;
    let packets = device.rest().await;
    let is_connack = |it: &&Packet| matches!(it, Packet::ConnAck(_));
    assert_eq!(
        packets.iter().filter(is_connack).collect::<Vec<_>>(),
        [&packets[0]]
    );
    for expected in ["0", "1", "2"] {
        assert_eq!(watcher.receive().await.text(), expected);
    }
    assert_eq!(rig.texts(&mut watcher).await, NOTHING);
}

async fn packets_may_come_byte_by_byte(mut rig: Rig) {
    let mut device = rig.subscriber("a", "t", 0).await;
    let message = rig.message("t", &"x".repeat(130), 0);
    for byte in message.encode(rig.version) {
        device.send([byte]).await;
        rig.publisher.ping().await;
    }
    assert_eq!(device.receive().await, message);
}

/// 3.1.1: [MQTT-3.1.2-24]. 5.0: [MQTT-3.1.2-22] [MQTT-3.2.2-22].
async fn silence_closes_the_connection(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "will", 1).await;
    let connect = Connect {
        keep_alive: 1,
        ..rig.connect("a").will(rig.message("will", "silent", 1))
    };
    let started = Instant::now();
    let mut device = rig.open(connect).await;
    assert_eq!(device.closed().await, rig.in_v5(0x8D));
    assert!(started.elapsed() > Duration::from_secs(1));
    assert_eq!(watcher.receive().await.text(), "silent");
}

/// 3.1.1: [MQTT-3.1.2-8] [MQTT-3.1.2-10] [MQTT-3.1.2-14] [MQTT-3.1.2-16] [MQTT-3.1.2-17]. 5.0: [MQTT-3.1.2-7] [MQTT-3.1.2-8]
/// [MQTT-3.1.2-10] [MQTT-3.1.2-12] [MQTT-3.1.2-14] [MQTT-3.1.2-15] [MQTT-3.1.3-10].
async fn a_will_is_published_once(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "will/+", 2).await;
    for (qos, retain) in [(0, false), (1, true), (2, false)] {
        let will = rig
            .message(&format!("will/{qos}"), &qos.to_string(), qos)
            .with(id::RESPONSE_TOPIC, "r")
            .with(id::USER_PROPERTY, ("b", "1"))
            .with(id::USER_PROPERTY, ("a", ""));
        let connect = rig.connect("a").persistent().will(Message {
            retain,
            ..will.clone()
        });
        drop(rig.open(connect).await);
        let got = watcher.receive().await;
        assert_eq!((&got.topic, got.qos, got.retain), (&will.topic, qos, false));
        assert_eq!(
            got.properties.encode(rig.version),
            will.properties.encode(rig.version)
        );
    }
    drop(rig.resume("a").await);
    rig.open(rig.connect("a")).await.disconnect().await;
    assert_eq!(rig.texts(&mut watcher).await, NOTHING);
    assert_eq!(rig.retained("will/+").await, ["1"]);
}

/// Both: [MQTT-3.1.2-10] [MQTT-3.14.4-3].
async fn disconnect_discards_the_will(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "will", 1).await;
    let connect = rig.connect("a").will(rig.message("will", "discarded", 1));
    rig.open(connect).await.disconnect().await;
    rig.open(rig.connect("a")).await;
    assert_eq!(rig.texts(&mut watcher).await, NOTHING);
}

/// 5.0: [MQTT-3.1.2-26] [MQTT-3.1.2-27] [MQTT-3.1.2-28] [MQTT-3.3.2-11] [MQTT-4.12.0-6].
async fn connack_offers_nothing_unasked(mut rig: Rig) {
    let (mut device, answer) = rig.connect("a").open(rig.port).await;
    for absent in [
        id::RESPONSE_INFORMATION,
        id::AUTHENTICATION_METHOD,
        id::ASSIGNED_CLIENT_ID,
        id::MAXIMUM_QOS,
    ] {
        assert_eq!(answer.properties.all(absent), []);
    }
    device.subscribe(&rig.topic("t"), 1).await;
    for qos in [0, 0, 1, 1] {
        rig.publish("t", "", qos).await;
        assert_eq!(device.receive().await.properties, Properties::default());
    }
}

/// 5.0: [MQTT-3.1.2-8].
async fn disconnect_can_ask_for_the_will(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "will", 1).await;
    for reason in [0x04, 0x80] {
        let mut device = rig
            .open(rig.connect("a").will(rig.message("will", "asked", 1)))
            .await;
        device.send([0xE0, 1, reason]).await;
        assert_eq!(watcher.receive().await.text(), "asked");
    }
}

/// 5.0: [MQTT-3.1.2-8].
async fn a_will_waits_for_its_delay(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "will", 1).await;
    let will = rig
        .message("will", "late", 1)
        .with(id::WILL_DELAY, 2)
        .with(id::MESSAGE_EXPIRY, 600);
    let device = rig.open(rig.connect("a").persistent().will(will)).await;
    let lost = Instant::now();
    drop(device);
    let got = watcher.receive().await;
    assert!(lost.elapsed() > Duration::from_secs(1));
    assert_eq!(got.properties.all(id::WILL_DELAY), []);
    assert!(got.properties.number(id::MESSAGE_EXPIRY).is_some());
    rig.resume("a").await;
}

/// 5.0: [MQTT-3.1.2-8] [MQTT-3.1.3-9].
async fn resuming_cancels_a_delayed_will(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "will", 1).await;
    for text in ["cancelled", "released"] {
        let will = rig.message("will", text, 1).with(id::WILL_DELAY, 600);
        drop(rig.open(rig.connect("a").persistent().will(will)).await);
    }
    // A clean start ends the session, and with it the delay.
    rig.open(rig.connect("a")).await;
    assert_eq!(watcher.receive().await.text(), "released");
    assert_eq!(rig.texts(&mut watcher).await, NOTHING);
}

/// 5.0: [MQTT-3.1.2-8] [MQTT-4.1.0-2].
async fn a_session_expires_and_releases_its_will(mut rig: Rig) {
    let mut watcher = rig.subscriber("watcher", "will", 1).await;
    let will = rig.message("will", "expired", 1).with(id::WILL_DELAY, 600);
    drop(
        rig.open(rig.connect("a").with(id::SESSION_EXPIRY, 1).will(will))
            .await,
    );
    assert_eq!(watcher.receive().await.text(), "expired");
    assert!(
        !rig.connect("a")
            .resuming()
            .open(rig.port)
            .await
            .1
            .session_present
    );
}

/// Section 3.14.2.2.2 of 5.0.
async fn disconnect_changes_the_expiry(mut rig: Rig) {
    for (before, after, refusal) in [(600, 0, None), (0, 600, Some(0x82))] {
        let mut device = rig
            .open(rig.connect("a").with(id::SESSION_EXPIRY, before))
            .await;
        let body = [
            vec![0],
            Properties::of(id::SESSION_EXPIRY, after).encode(V5),
        ]
        .concat();
        device.send(packet(0xE0, &body)).await;
        assert_eq!(device.closed().await, refusal);
        assert!(
            !rig.connect("a")
                .resuming()
                .open(rig.port)
                .await
                .1
                .session_present
        );
    }
}
