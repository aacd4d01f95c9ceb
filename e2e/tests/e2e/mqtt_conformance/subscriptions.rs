//! SUBSCRIBE and UNSUBSCRIBE: filters, options, retained messages and shared subscriptions.

use e2e::mqtt::{PUBACK, packet};

use super::*;

const NO_LOCAL: u8 = 4;
const RETAIN_AS_PUBLISHED: u8 = 8;
const RETAINED_IF_NEW: u8 = 16;
const RETAINED_NEVER: u8 = 32;

cases! {
    conform, "", "",
    filters_match_as_specified: BOTH,
    leading_wildcards_skip_dollar_topics: BOTH,
    each_filter_gets_its_answer: BOTH,
    overlapping_subscriptions_get_the_highest_qos: BOTH,
    unsubscribing_is_exact: BOTH,
    retained_messages_are_replaced_and_removed: BOTH,
    a_shared_subscription_delivers_to_one_member: BOTH,
    a_shared_qos_2_message_stays_with_its_member: BOTH,
    a_refused_shared_message_is_discarded: [V5],
    retain_options_apply: [V5],
    no_local_hides_own_messages: [V5],
    identifiers_name_the_subscriptions: [V5],
}

/// 3.1.1: [MQTT-1.5.3-3] [MQTT-3.3.2-3] [MQTT-4.7.3-4]. 5.0: [MQTT-1.5.4-3] [MQTT-3.3.2-3] [MQTT-4.7.3-4].
async fn filters_match_as_specified(mut rig: Rig) {
    let topics = [
        "a",
        "A",
        "a/",
        "/a",
        "a/b",
        "a//b",
        "a/b/c",
        "a.b",
        "a b",
        "*",
        ">",
        "\u{feff}a",
        "é",
        "e\u{301}",
    ];
    for topic in topics {
        rig.retain(topic, topic, 1).await;
    }
    let wild: [(&str, &[&str]); 5] = [
        ("a/#", &["a", "a/", "a/b", "a//b", "a/b/c"]),
        ("a/+", &["a/", "a/b"]),
        ("+/+", &["a/", "/a", "a/b"]),
        ("a/+/b", &["a//b"]),
        ("a/+/#", &["a/", "a/b", "a//b", "a/b/c"]),
    ];
    let exact = topics.iter().map(|it| (*it, std::slice::from_ref(it)));
    let mut devices = Vec::new();
    for (filter, expected) in wild.into_iter().chain(exact) {
        let mut device = rig.subscriber(filter, filter, 1).await;
        let mut retained = rig.texts(&mut device).await;
        retained.sort_by_key(|text| topics.iter().position(|it| it == text));
        assert_eq!(retained, expected, "{filter}");
        devices.push((device, filter, expected));
    }
    for qos in 0..2 {
        for topic in topics {
            rig.publish(topic, topic, qos).await;
        }
    }
    for (mut device, filter, expected) in devices {
        let got = rig.pending(&mut device).await;
        assert!(
            got.iter().all(|it| it.topic == rig.topic(it.text())),
            "{got:?}"
        );
        assert_eq!(
            got.iter().map(Message::text).collect::<Vec<_>>(),
            expected.repeat(2),
            "{filter}"
        );
    }
}

/// Both: [MQTT-4.7.2-1].
async fn leading_wildcards_skip_dollar_topics(mut rig: Rig) {
    let topic = format!("$dollar/{}", rig.prefix);
    rig.send(Message::new(&topic, "kept", 1).retained()).await;
    for (filter, count) in [
        (format!("+/{}", rig.prefix), 0),
        ("#".to_owned(), 0),
        ("$dollar/+".to_owned(), 3),
    ] {
        let mut device = rig.open(rig.connect("a")).await;
        device.subscribe(&filter, 1).await;
        for qos in 0..2 {
            rig.send(Message::new(&topic, "", qos)).await;
        }
        let got = rig.pending(&mut device).await;
        assert_eq!(
            got.iter().filter(|it| it.topic == topic).count(),
            count,
            "{filter}"
        );
    }
}

/// 3.1.1: [MQTT-2.3.1-7] [MQTT-3.8.4-1] [MQTT-3.8.4-2] [MQTT-3.8.4-4] [MQTT-3.8.4-5] [MQTT-3.9.3-1] [MQTT-3.9.3-2]. 5.0:
/// [MQTT-2.2.1-6] [MQTT-3.8.4-1] [MQTT-3.8.4-2] [MQTT-3.8.4-5] [MQTT-3.8.4-6] [MQTT-3.8.4-7] [MQTT-3.9.3-1] [MQTT-3.9.3-2].
async fn each_filter_gets_its_answer(mut rig: Rig) {
    let mut device = rig.open(rig.connect("a")).await;
    let (x, y) = (rig.topic("x"), rig.topic("y"));
    let filters = [(&*x, 2), (&*y, 0), (&*x, 1)];
    assert_eq!(
        device
            .subscribe_with(&filters, &Properties::default())
            .await,
        [2, 0, 1]
    );
    for (topic, qos) in [("x", 1), ("y", 0)] {
        rig.publish(topic, "", 2).await;
        assert_eq!(device.receive().await.qos, qos);
    }
    assert_eq!(rig.texts(&mut device).await, NOTHING);
}

/// 3.1.1: [MQTT-3.3.5-1]. 5.0: [MQTT-3.3.4-2].
async fn overlapping_subscriptions_get_the_highest_qos(mut rig: Rig) {
    let mut device = rig.subscriber("a", "t/+", 0).await;
    device.subscribe(&rig.topic("t/#"), 2).await;
    device.subscribe(&rig.topic("t/x"), 1).await;
    rig.publish("t/x", "", 2).await;
    assert_eq!(
        rig.pending(&mut device).await.iter().map(|it| it.qos).max(),
        Some(2)
    );
}

/// Both: [MQTT-3.10.4-1] [MQTT-3.10.4-2] [MQTT-3.10.4-3] [MQTT-3.10.4-4] [MQTT-3.10.4-5] [MQTT-3.10.4-6]. 5.0: [MQTT-3.11.3-1]
/// [MQTT-3.11.3-2].
async fn unsubscribing_is_exact(mut rig: Rig) {
    let mut device = rig
        .subscriber_with(rig.connect("a").persistent(), "t/#", 2)
        .await;
    device.subscribe(&rig.topic("kept"), 1).await;
    rig.publish("t", "started", 2).await;
    device.message().await;
    let reasons = device
        .unsubscribe(&[&rig.topic("+"), &rig.topic("t/#"), &rig.topic("t/#")])
        .await;
    assert_eq!(
        reasons,
        [0x11, 0, 0x11]
            .iter()
            .filter_map(|it| rig.in_v5(*it))
            .collect::<Vec<_>>()
    );
    for (topic, qos) in [("t", 0), ("t/x", 0), ("t/x", 1), ("kept", 1)] {
        rig.publish(topic, topic, qos).await;
    }
    assert_eq!(device.message().await.text(), "kept");
    let mut device = rig.resume("a").await;
    assert_eq!(rig.texts(&mut device).await, ["started", "kept"]);
}

/// 3.1.1: [MQTT-3.3.1-5] [MQTT-3.3.1-6] [MQTT-3.3.1-7] [MQTT-3.3.1-8] [MQTT-3.3.1-9] [MQTT-3.3.1-10] [MQTT-3.3.1-11]
/// [MQTT-3.3.1-12] [MQTT-3.8.4-3]. 5.0: [MQTT-3.3.1-5] [MQTT-3.3.1-6] [MQTT-3.3.1-7] [MQTT-3.3.1-8] [MQTT-3.3.1-9]
/// [MQTT-3.3.1-12] [MQTT-3.8.4-3] [MQTT-3.8.4-4].
async fn retained_messages_are_replaced_and_removed(mut rig: Rig) {
    let mut live = rig.subscriber("live", "t", 2).await;
    let mut late = rig.open(rig.connect("b")).await;
    for (text, qos) in [("two", 2), ("zero", 0), ("one", 1)] {
        rig.retain("t", text, qos).await;
        let got = live.receive().await;
        assert_eq!((got.text(), got.retain), (text, false));
        rig.publish("t", "not retained", 1).await;
        live.receive().await;
        for granted in [2, 0] {
            late.subscribe(&rig.topic("t"), granted).await;
            let got = late.receive().await;
            assert_eq!(
                (got.text(), got.retain, got.qos),
                (text, true, qos.min(granted))
            );
        }
        late.unsubscribe(&[&rig.topic("t")]).await;
    }
    rig.retain("t", "", 1).await;
    assert_eq!(rig.texts(&mut live).await, [""]);
    assert_eq!(rig.retained("t").await, NOTHING);
}

async fn member(rig: &mut Rig, name: &str, group: &str, qos: u8) -> Client {
    let mut client = rig.open(rig.connect(name).persistent()).await;
    assert_eq!(
        client
            .subscribe(&format!("$share/{group}/{}", rig.topic("t/#")), qos)
            .await,
        qos
    );
    client
}

/// 5.0: [MQTT-4.8.2-3].
async fn a_shared_subscription_delivers_to_one_member(mut rig: Rig) {
    rig.retain("t", "not for shared subscriptions", 1).await;
    let mut a = member(&mut rig, "a", "g", 1).await;
    let mut b = member(&mut rig, "b", "g", 0).await;
    let mut alone = member(&mut rig, "c", "another g.", 1).await;
    let mut texts = Vec::new();
    for qos in 0..3 {
        for topic in ["t", "t/1", "t/2", "t/3"] {
            texts.push(format!("{qos} {topic}"));
            rig.publish(topic, &texts[texts.len() - 1], qos).await;
        }
    }
    assert_eq!(rig.texts(&mut alone).await, texts);
    let (of_a, of_b) = (rig.pending(&mut a).await, rig.pending(&mut b).await);
    assert!(of_a.iter().all(|it| it.qos <= 1) && of_b.iter().all(|it| it.qos == 0));
    assert!(!of_a.is_empty() && !of_b.is_empty());
    let mut shared: Vec<_> = of_a.iter().chain(&of_b).map(Message::text).collect();
    shared.sort();
    assert_eq!(shared, texts);

    b.unsubscribe(&[&format!("$share/g/{}", rig.topic("t/#"))])
        .await;
    for qos in [0, 0, 1, 1] {
        rig.publish("t", "last", qos).await;
    }
    assert_eq!(rig.texts(&mut a).await, ["last"; 4]);
}

/// 5.0: [MQTT-4.8.2-4] [MQTT-4.8.2-5].
async fn a_shared_qos_2_message_stays_with_its_member(mut rig: Rig) {
    let mut a = member(&mut rig, "a", "g", 2).await;
    rig.publish("t", "resumed", 2).await;
    a.message().await;
    let mut b = member(&mut rig, "b", "g", 2).await;
    drop(a);
    let mut a = rig.resume("a").await;
    assert_eq!(a.message().await.text(), "resumed");
    rig.open(rig.connect("a")).await;
    assert_eq!(rig.texts(&mut b).await, NOTHING);
}

/// 5.0: [MQTT-4.8.2-6].
async fn a_refused_shared_message_is_discarded(mut rig: Rig) {
    let mut a = member(&mut rig, "a", "g", 1).await;
    rig.publish("t", "refused", 1).await;
    let [high, low] = a.message().await.packet_id.to_be_bytes();
    let mut b = member(&mut rig, "b", "g", 1).await;
    a.send(packet(PUBACK, &[high, low, 0x80])).await;
    assert_eq!(rig.texts(&mut a).await, NOTHING);
    assert_eq!(rig.texts(&mut b).await, NOTHING);
}

/// 5.0: [MQTT-3.3.1-9] [MQTT-3.3.1-10] [MQTT-3.3.1-11] [MQTT-3.3.1-12] [MQTT-3.3.1-13].
async fn retain_options_apply(mut rig: Rig) {
    rig.retain("t", "kept", 1).await;
    let mut device = rig.open(rig.connect("a")).await;
    for (filter, options, count) in [
        ("t", RETAINED_IF_NEW, 1),
        ("t", RETAINED_IF_NEW, 0),
        ("t", 0, 1),
        ("+", RETAINED_NEVER, 0),
    ] {
        device.subscribe(&rig.topic(filter), 1 | options).await;
        assert_eq!(
            rig.pending(&mut device).await.len(),
            count,
            "{filter} {options}"
        );
    }
    let mut device = rig.subscriber("b", "u", 1 | RETAIN_AS_PUBLISHED).await;
    for (qos, retain) in [(0, true), (0, false), (1, true), (1, false)] {
        rig.send(Message {
            retain,
            ..rig.message("u", "x", qos)
        })
        .await;
        assert_eq!(device.receive().await.retain, retain);
    }
}

/// 5.0: [MQTT-3.8.3-3].
async fn no_local_hides_own_messages(mut rig: Rig) {
    let mut device = rig.subscriber("a", "hidden", 1 | NO_LOCAL).await;
    device.subscribe(&rig.topic("echoed"), 1).await;
    for qos in 0..2 {
        for topic in ["hidden", "echoed"] {
            device.publish(rig.message(topic, topic, qos)).await;
        }
        assert_eq!(device.receive().await.text(), "echoed");
        rig.publish("hidden", "foreign", qos).await;
        assert_eq!(rig.texts(&mut device).await, ["foreign"]);
    }
}

/// 5.0: [MQTT-3.3.4-3] [MQTT-3.3.4-4] [MQTT-3.3.4-5].
async fn identifiers_name_the_subscriptions(mut rig: Rig) {
    const LARGEST: u32 = 268_435_455;
    let identifiers = async |rig: &mut Rig, device: &mut Client| {
        let mut all = Vec::new();
        for message in rig.pending(device).await {
            all.extend(message.properties.all(id::SUBSCRIPTION_IDENTIFIER));
        }
        all.sort_by_key(|it| *it == Value::Number(LARGEST));
        all
    };
    rig.retain("t/kept", "kept", 1).await;
    let mut device = rig.open(rig.connect("a").persistent()).await;
    for (filter, identifier) in [("t/+", 9), ("t/+", 1), ("t/#", LARGEST)] {
        let properties = Properties::of(id::SUBSCRIPTION_IDENTIFIER, identifier);
        device
            .subscribe_with(&[(&rig.topic(filter), 1)], &properties)
            .await;
        assert_eq!(
            identifiers(&mut rig, &mut device).await,
            [identifier.into()]
        );
    }
    let mut device = rig.resume("a").await;
    for qos in 0..2 {
        rig.publish("t/x", "", qos).await;
        assert_eq!(
            identifiers(&mut rig, &mut device).await,
            [1.into(), LARGEST.into()]
        );
    }
}
