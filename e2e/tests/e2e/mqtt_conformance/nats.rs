//! Devices and NATS clients in one account, and Sparkplug B.

use e2e::raw;

use super::*;

const ACCOUNT: &str =
    "accounts { A { jetstream: enabled, users: [{user: a, password: p}] } }\nno_auth_user: a";

cases! {
    interoperates, ACCOUNT, "",
    topics_become_subjects: BOTH,
    subjects_become_topics: BOTH,
    a_nats_publisher_asks_for_qos_1: BOTH,
    properties_become_headers: [V5],
    headers_become_properties: [V5],
    requests_go_both_ways: [V5],
    sparkplug_births_are_kept_and_deaths_stamped: BOTH,
}

/// A NATS client that subscribes to the case's subjects.
async fn application(rig: &mut Rig) -> raw::Client {
    let client = raw::Client::connect(rig.nats_port, "a").await;
    client.send(format!("SUB {}.> case\r\n", rig.prefix)).await;
    client
}

async fn topics_become_subjects(mut rig: Rig) {
    let application = application(&mut rig).await;
    let rows = [
        ("a/b", "a.b", 0),
        ("/a.b/", "/.a//b./", 1),
        ("a b\r\n/*/>", "a/20b/0D/0A./2A./3E", 2),
    ];
    for (topic, subject, qos) in rows {
        rig.publish(topic, subject, qos).await;
        let got = application
            .message(subject, |it| it.payload == subject)
            .await;
        assert_eq!(got.subject, format!("{}.{subject}", rig.prefix));
        assert_eq!(got.header("Nmqtt-Pub"), [qos.to_string()]);
    }
    drop(
        rig.open(rig.connect("a").will(rig.message("will", "will", 1)))
            .await,
    );
    application
        .message("the will", |it| it.payload == "will")
        .await;
    assert_eq!(application.messages().len(), 4);
}

async fn subjects_become_topics(mut rig: Rig) {
    let application = application(&mut rig).await;
    let mut device = rig.subscriber("a", "#", 2).await;
    // The first four have no topic name.
    for subject in [&b"a+"[..], b"#", b"a\0", b"\xff", b"a.b//c./"] {
        application
            .publish(
                [rig.prefix.as_bytes(), b".", subject].concat(),
                "",
                "",
                "text",
            )
            .await;
    }
    assert_eq!(
        rig.pending(&mut device).await,
        [rig.message("a/b.c/", "text", 0)]
    );
}

async fn a_nats_publisher_asks_for_qos_1(mut rig: Rig) {
    rig.subscriber_with(rig.connect("a").persistent(), "t", 2)
        .await
        .disconnect()
        .await;
    let application = application(&mut rig).await;
    let (subject, reply) = (
        format!("{}.t", rig.prefix),
        format!("{}.confirmed", rig.prefix),
    );
    let headers = "NATS/1.0\r\nNmqtt-Pub: 1\r\nNmqtt-Confirm: true\r\n\r\n";
    application
        .publish(&subject, &reply, headers, "queued")
        .await;
    application
        .message("the confirmation", |it| it.subject == reply)
        .await;
    let got = rig.resume("a").await.receive().await;
    assert_eq!((got.text(), got.qos), ("queued", 1));
    assert_eq!(got.properties, Properties::default());
}

async fn properties_become_headers(mut rig: Rig) {
    let application = application(&mut rig).await;
    let message = rig
        .message("t", "", 0)
        .with(id::CONTENT_TYPE, "text/plain")
        .with(id::USER_PROPERTY, ("unit", "°C"))
        .with(id::USER_PROPERTY, ("Nats-Request-Info", "{}"))
        .with(id::USER_PROPERTY, ("a", "\r\nNmqtt-Pub:2"));
    rig.send(message).await;
    let got = application.message("the message", |_| true).await;
    assert_eq!(got.header("Nmqtt-Content-Type"), ["text/plain"]);
    assert_eq!(got.header("unit"), ["°C"]);
    assert_eq!(got.header("Nmqtt-Pub"), ["0"]);
    assert_eq!(got.header("Nats-Request-Info"), NOTHING);
}

async fn headers_become_properties(mut rig: Rig) {
    let application = application(&mut rig).await;
    let mut device = rig.subscriber("a", "t", 0).await;
    let headers = b"NATS/1.0\r\nb: 1\r\nbad: \xff\r\na: 2\r\nNmqtt-Other: 3\r\n\r\n";
    application
        .publish(format!("{}.t", rig.prefix), "", headers, "")
        .await;
    let expected = rig
        .message("t", "", 0)
        .with(id::USER_PROPERTY, ("b", "1"))
        .with(id::USER_PROPERTY, ("a", "2"));
    assert_eq!(device.receive().await, expected);
}

async fn requests_go_both_ways(mut rig: Rig) {
    let application = application(&mut rig).await;
    let mut device = rig.subscriber("a", "device", 1).await;
    let (subject, inbox) = (
        format!("{}.device", rig.prefix),
        format!("{}.inbox.1", rig.prefix),
    );
    application.publish(&subject, &inbox, "", "question").await;
    let response_topic = device
        .receive()
        .await
        .properties
        .text(id::RESPONSE_TOPIC)
        .unwrap();
    device
        .publish(Message::new(&response_topic, "answer", 0))
        .await;
    assert_eq!(
        application
            .message("the answer", |it| it.payload == "answer")
            .await
            .subject,
        inbox
    );

    for (text, qos) in [("plain", 0), ("stored", 1)] {
        device
            .publish(
                rig.message("service", text, qos)
                    .with(id::RESPONSE_TOPIC, &*rig.topic("device")),
            )
            .await;
        let request = application
            .message("the request", |it| it.payload == text)
            .await;
        application.publish(&request.reply, "", "", "done").await;
        assert_eq!(device.receive().await.text(), "done");
    }
}

async fn sparkplug_births_are_kept_and_deaths_stamped(mut rig: Rig) {
    let [birth, death] =
        ["NBIRTH", "NDEATH"].map(|kind| format!("spBv1.0/{}/{kind}/node", rig.prefix));
    let mut host = rig.open(rig.connect("host")).await;
    host.subscribe(&format!("spBv1.0/{}/#", rig.prefix), 1)
        .await;
    let certificate = format!("$sparkplug/certificates/{birth}");
    host.subscribe(&certificate, 1).await;
    // A timestamp of 1, and a sequence number.
    let mut node = rig
        .open(
            rig.connect("node")
                .will(Message::new(&death, b"\x08\x01\x18\x07", 1)),
        )
        .await;
    node.publish(Message::new(&birth, "born", 0)).await;
    let mut topics = [host.receive().await.topic, host.receive().await.topic];
    topics.sort();
    assert_eq!(topics, [&*certificate, &*birth]);

    let mut late = rig.open(rig.connect("late")).await;
    late.subscribe_with(&[(&birth, 1), (&certificate, 1)], &Properties::default())
        .await;
    assert_eq!(
        rig.pending(&mut late).await,
        [Message::new(&certificate, "born", 0).retained()]
    );

    drop(node);
    // Milliseconds since 1970 take six bytes.
    assert!(matches!(
        host.receive().await.payload[..],
        [0x08, _, _, _, _, _, _, 0x18, 0x07]
    ));
}
