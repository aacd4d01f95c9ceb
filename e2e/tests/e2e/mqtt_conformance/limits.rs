//! Limits and options of the `mqtt` block, and what a device is told of them.

use super::*;

const QUOTA_EXCEEDED: u8 = 0x97;

cases! {
    of_a_session, "max_payload: 1024", "max_session_subscriptions: 3, max_queued_messages: 3, max_ack_pending: 2",
    subscriptions_are_limited: BOTH,
    only_the_legacy_store_limits_a_queue: BOTH,
    max_ack_pending_limits_deliveries: BOTH,
    packets_are_limited: BOTH,
}

cases! {
    of_qos, "", "reject_qos2_publish: true, downgrade_qos2_subscribe: true, ack_wait: \"100ms\"",
    qos_2_can_be_turned_off: BOTH,
    ack_wait_applies_to_3_1_1_only: [V311],
}

cases! {
    of_an_account, "", "max_sessions: 3, max_retained_messages: 2",
    sessions_and_retained_messages_are_limited: [V5],
}

cases! {
    of_a_backlog, "", "max_backlog_bytes: 1MB",
    a_refused_qos_2_message_frees_its_identifier: [V5],
}

/// 5.0: [MQTT-3.1.2-29].
async fn subscriptions_are_limited(mut rig: Rig) {
    let mut device = rig
        .open(rig.connect("a").with(id::REQUEST_PROBLEM_INFORMATION, 0))
        .await;
    let [a, b, c, d] = ["a", "b", "c", "d"].map(|name| rig.topic(name));
    let filters = [(&*a, 0), (&*b, 0), (&*c, 0), (&*d, 0), (&*c, 1)];
    let refusal = rig.in_v5(QUOTA_EXCEEDED).unwrap_or(0x80);
    assert_eq!(
        device
            .subscribe_with(&filters, &Properties::default())
            .await,
        [0, 0, 0, refusal, 1]
    );
    rig.publish("d", "", 0).await;
    device.unsubscribe(&[&a]).await;
    assert_eq!(rig.texts(&mut device).await, NOTHING);
}

async fn only_the_legacy_store_limits_a_queue(mut rig: Rig) {
    rig.subscriber_with(rig.connect("a").persistent(), "t", 1)
        .await
        .disconnect()
        .await;
    for text in ["1", "2", "3", "4"] {
        rig.publish("t", text, 1).await;
    }
    let mut device = rig.resume("a").await;
    for text in ["1", "2", "3"] {
        assert_eq!(device.receive().await.text(), text);
    }
    if rig.store == Store::Log {
        assert_eq!(device.receive().await.text(), "4");
    }
    assert_eq!(rig.texts(&mut device).await, NOTHING);
}

async fn max_ack_pending_limits_deliveries(mut rig: Rig) {
    let mut device = rig.subscriber("a", "t", 1).await;
    for text in ["1", "2", "3"] {
        rig.publish("t", text, 1).await;
    }
    let (first, _) = (device.message().await, device.message().await);
    device.publish(rig.message("other", "", 1)).await;
    let is_new = |it: &Packet| matches!(it, Packet::Publish(message) if !message.duplicate);
    assert!(!device.take_skipped().iter().any(is_new));
    device.acknowledge(&first).await;
    assert!(
        matches!(device.next_that(is_new).await, Some(Packet::Publish(it)) if it.text() == "3")
    );
}

/// 5.0: [MQTT-3.2.2-15].
async fn packets_are_limited(rig: Rig) {
    let (mut device, answer) = rig.connect("a").open(rig.port).await;
    let maximum = answer.properties.number(id::MAXIMUM_PACKET_SIZE);
    assert_eq!(maximum.is_some(), rig.version == V5);
    // With a second byte for the remaining length.
    let overhead = rig.message("t", "", 1).encode(rig.version).len() + 1;
    let fitting = "x".repeat(maximum.map_or(900, |it| it as usize - overhead));
    assert!(device.publish(rig.message("t", &fitting, 1)).await < 0x80);
    let excess = if rig.version == V5 { 1 } else { 200 };
    assert_eq!(
        device
            .try_publish(rig.message("t", &(fitting + &"x".repeat(excess)), 1))
            .await,
        None
    );
    assert_eq!(device.closed().await, rig.in_v5(0x95));
}

/// 5.0: [MQTT-3.2.2-9] [MQTT-3.2.2-10] [MQTT-3.2.2-11] [MQTT-3.2.2-12].
async fn qos_2_can_be_turned_off(mut rig: Rig) {
    let (mut device, answer) = rig.connect("a").open(rig.port).await;
    assert_eq!(
        answer.properties.number(id::MAXIMUM_QOS),
        rig.in_v5(1).map(u32::from)
    );
    assert_eq!(device.subscribe(&rig.topic("t"), 2).await, 1);
    assert_eq!(device.try_publish(rig.message("t", "", 2)).await, None);
    assert_eq!(device.closed().await, rig.in_v5(0x9B));
    let connect = rig.connect("a").will(rig.message("will", "", 2));
    assert_eq!(rig.refusal(connect).await, rig.in_v5(0x9B).or(Some(0x10)));
}

/// 5.0: [MQTT-4.4.0-1].
async fn ack_wait_applies_to_3_1_1_only(mut rig: Rig) {
    let mut old = rig.subscriber("old", "t", 1).await;
    let mut new = rig
        .subscriber_with(
            Connect {
                version: V5,
                ..rig.connect("new")
            },
            "t",
            1,
        )
        .await;
    rig.publish("t", "", 1).await;
    new.message().await;
    let again = Message {
        duplicate: true,
        ..old.message().await
    };
    for _ in 0..2 {
        assert_eq!(old.message().await, again);
    }
    assert_eq!(rig.texts(&mut new).await, NOTHING);
}

/// 5.0: [MQTT-4.3.3-9].
async fn sessions_and_retained_messages_are_limited(mut rig: Rig) {
    for (topic, text) in [("1", "a"), ("2", "b"), ("2", "c")] {
        rig.retain(topic, text, 1).await;
    }
    let third = rig.message("3", "d", 2).retained().numbered(7);
    let reason = rig.publisher.publish(third.clone()).await;
    assert_eq!(reason == QUOTA_EXCEEDED, rig.store == Store::Legacy);
    rig.retain("1", "", 1).await;
    if reason == QUOTA_EXCEEDED {
        rig.send(third).await;
    }
    assert_eq!(rig.retained("+").await, ["c", "d"]);

    for name in ["a", "b"] {
        rig.open(rig.connect(name).persistent())
            .await
            .disconnect()
            .await;
    }
    assert_eq!(rig.refusal(rig.connect("c")).await, Some(QUOTA_EXCEEDED));
    assert_eq!(
        rig.refusal(Connect {
            version: V311,
            ..rig.connect("c")
        })
        .await,
        Some(3)
    );
    rig.resume("a").await;
}

/// 5.0: [MQTT-4.3.3-9].
async fn a_refused_qos_2_message_frees_its_identifier(mut rig: Rig) {
    rig.subscriber_with(rig.connect("absent").persistent(), "full", 1)
        .await
        .disconnect()
        .await;
    let large = rig.message("full", &"x".repeat(150 << 10), 2).numbered(7);
    let mut reasons = Vec::new();
    for _ in 0..12 {
        reasons.push(rig.publisher.publish(large.clone()).await);
    }
    let last = if rig.store == Store::Log {
        QUOTA_EXCEEDED
    } else {
        0
    };
    assert_eq!((reasons[0], reasons[11]), (0, last));
    let mut device = rig.subscriber("present", "t", 2).await;
    rig.send(rig.message("t", "new", 2).numbered(7)).await;
    assert_eq!(device.receive().await.text(), "new");
}
