//! Sessions and messages that the user may not use.

use super::*;

fn deliver(device: &mut Device, subject: &'static str, qos: QoS, packet_id: u16) {
    device.event(Event::Deliver(Delivery {
        message: Message {
            subject: Bytes::from(subject),
            payload: Bytes::from("x"),
            qos,
            ..Message::default()
        },
        packet_id,
        duplicate: false,
        identifiers: Vec::new(),
    }));
}

fn resumed(filters: &[&str]) -> Device {
    let mut device = Device::new(V311);
    device.host.space = Some(Space::Ample);
    device.log_in(&device.connect_packet("will", &[]));
    device.attach(filters);
    device.written();
    device.requests();
    device
}

fn unclaimed(filters: &[&str]) -> Event {
    let filters = filters.iter().map(|it| topic::filter(it).unwrap());
    Event::Unclaimed(filters.collect())
}

#[test]
fn a_session_without_a_user_is_claimed_once_by_one_who_may_read_all_of_it() {
    let mut device = Device::new(V311);
    device.log_in(&device.connect_packet("will", &[]));
    device.event(unclaimed(&["a", "b/#"]));
    device.event(unclaimed(&["a", "b/#"]));
    let requests = device.requests();
    assert!(requests.len() == 2 && requests[0] == requests[1]);
    let user = || "ann".to_owned();
    assert_eq!(device.host.logins, [(user(), false), (user(), true)]);
    device.attach(&["a"]);
    assert_eq!(device.written(), [0x20, 2, 1, 0]);
}

#[test]
fn a_session_that_the_user_may_not_have_is_refused_in_connack() {
    for event in [
        unclaimed(&["a", "secret"]),
        Event::Closed(Closure::NotOwner),
    ] {
        let mut device = Device::new(V311);
        device.log_in(&device.connect_packet("will", &[]));
        device.requests();
        let error = device.machine.handle(event, &mut device.host).unwrap_err();
        device.machine.close(Some(error), &mut device.host);
        assert_eq!(device.written(), [0x20, 2, 0, 5]);
        assert_eq!(device.requests(), ["Disconnect will=false"]);
    }
}

#[test]
fn a_denied_delivery_is_withheld_until_the_permissions_change() {
    let mut device = resumed(&["secret", "a"]);
    deliver(&mut device, "secret", QoS::AtLeastOnce, 1);
    deliver(&mut device, "secret", QoS::ExactlyOnce, 2);
    assert_eq!(device.requests(), ["Withhold(1)", "Withhold(2)"]);
    assert!(device.written().is_empty());
    deliver(&mut device, "secret", QoS::AtMostOnce, 3);
    assert_eq!(device.requests(), ["Decline(3)", "Settle(3)"]);

    device.host.denied = "nothing";
    device.machine.recheck(&mut device.host);
    assert_eq!(device.feeds(), ["a", "secret"]);
    device.machine.recheck(&mut device.host);
    assert_eq!(device.requests(), ["Reoffer"]);
}

#[test]
fn a_forbidden_subscription_brings_no_message_whose_subject_is_allowed() {
    let mut device = resumed(&["+/1", "+/2", "$share/g/+/2", "a/#"]);
    device.host.denied = "*";
    device.machine.recheck(&mut device.host);
    assert_eq!(device.feeds(), ["a.>"]);
    for (id, subject) in (1..).zip(["b.1", "a.1", "a.2"]) {
        deliver(&mut device, subject, QoS::AtLeastOnce, id);
    }
    assert_eq!(device.requests(), ["Withhold(1)", "Withhold(3)"]);
    assert_eq!(device.written(), device.publish_packet(2, "a/1", 2));
}

#[test]
fn devices_cannot_subscribe_to_jetstream() {
    let mut device = resumed(&["$JS/EVENT/#"]);
    device.subscribe(1, &["$JS/#"]);
    assert_eq!(device.written(), [0x90, 3, 0, 1, 0x80]);
    assert!(device.feeds().is_empty() && device.requests().is_empty());
}

#[test]
fn only_the_first_grant_of_a_filter_excludes_what_is_denied() {
    let mut device = resumed(&["partly/#"]);
    device.subscribe(1, &["partly/#", "partly/+"]);
    let expected = [
        "Subscribe partly.>",
        "Subscribe partly.*",
        "Exclude partly.*",
    ];
    assert_eq!(device.requests(), expected);

    let mut device = Device::new(V311);
    device.host.space = Some(Space::Ample);
    device.log_in(&device.connect_packet("will", &[]));
    device.event(unclaimed(&["a", "partly/#"]));
    device.requests();
    device.attach(&["a", "partly/#"]);
    assert_eq!(device.requests(), ["Exclude partly.>"]);

    // A store of feature level 5 would stop at the request.
    let mut device = Device::connected(V311, &[]);
    device.subscribe(1, &["partly/#"]);
    assert_eq!(device.requests(), ["Subscribe partly.>"]);
}

#[test]
fn the_connack_after_an_eviction_says_so_in_version_5() {
    for version in [V311, V5] {
        let mut device = Device::new(version);
        device.log_in(&device.connect_packet("will", &[]));
        device.event(Event::Evicted);
        device.attach(&[]);
        let connack = device.written();
        assert_eq!(connack[2..4], [0, 0]);
        assert_eq!(
            text(&connack).contains("absent for too long"),
            version == V5
        );
    }
}
