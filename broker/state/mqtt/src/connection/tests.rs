//! The machine against a recording host, for what a real store does only under load or failure.

mod access;
mod captured;

use bytes::Bytes;

use super::*;
use crate::capture::Verdict;
use crate::session::{Delivery, Message, NEVER, Outcome, QoS, SubscriptionOptions};
use crate::topic;
use Version::{V5, V311};

/// Forbids whatever begins with `denied`.
#[derive(Default)]
struct Recorder {
    denied: &'static str,
    is_congested: bool,
    space: Option<Space>,
    written: Vec<u8>,
    requests: Vec<String>,
    /// The user of each connect, and whether it is entitled.
    logins: Vec<(String, bool)>,
    routed: Vec<String>,
    /// The header blocks of the messages for the stream, which captures what begins with `kept`.
    captured: Vec<String>,
    feeds: Vec<Arc<Feed>>,
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

impl Recorder {
    fn allows(&self, subject: &[u8]) -> bool {
        !subject.starts_with(self.denied.as_bytes())
    }
}

impl Host for Recorder {
    fn write(&mut self, _: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        encode(&mut self.written);
    }

    fn capturing_stream(&mut self, subject: &[u8]) -> Result<Option<Stream>, Unavailable> {
        if subject == b"unknown" {
            return Err(Unavailable);
        }
        Ok(subject.starts_with(b"kept").then(|| Stream {
            name: "S".into(),
            group: 1,
            created_ns: 1,
        }))
    }

    fn write_to_stream(&mut self, _: Stream, message: Message<Bytes>, _: u64) {
        self.captured.push(text(&message.headers));
    }

    fn note_delivery(&mut self, _: &[u8], _: usize) {}

    fn delay(&mut self, _: usize) -> Option<std::time::Duration> {
        None
    }

    fn admits_subscription(&self, is_at_limit: bool) -> bool {
        !is_at_limit
    }

    fn new_client_id(&mut self) -> String {
        "assigned".to_owned()
    }

    fn identity(&self) -> String {
        "ann".to_owned()
    }

    fn request(&mut self, request: &Request<'_>) {
        if let Request::Connect(connect) = request {
            let login = connect.login.map(|it| (text(it.user), it.is_entitled));
            self.logins.extend(login);
        }
        self.requests.push(match request {
            Request::Connect(it) => format!(
                "Connect {} expiry={} window={} resend={} will={}",
                text(it.client_id),
                it.expiry_seconds,
                it.window,
                it.resend_ms,
                it.will.is_some()
            ),
            Request::Publish { packet_id, .. } if *request == Request::decline(*packet_id) => {
                format!("Decline({packet_id})")
            }
            Request::Publish { message, .. } => format!("Publish {}", text(message.subject)),
            Request::PublishAdmitted { message, .. } => {
                format!("PublishAdmitted {}", text(message.subject))
            }
            Request::Admit { subject, .. } => format!("Admit {}", text(subject)),
            Request::Subscribe { filter, .. } => format!("Subscribe {}", text(&filter.subject)),
            Request::Exclude(filter, _) => format!("Exclude {}", text(&filter.subject)),
            Request::Unsubscribe(filter) => format!("Unsubscribe {}", text(&filter.subject)),
            Request::Disconnect { publish_will, .. } => format!("Disconnect will={publish_will}"),
            other => format!("{other:?}"),
        });
    }

    fn is_congested(&self) -> bool {
        self.is_congested
    }

    fn space(&self) -> Option<Space> {
        self.space
    }

    fn map(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn may_publish(&mut self, subject: &[u8], _: &[u8], _: impl FnOnce() -> Vec<u8>) -> bool {
        self.allows(subject)
    }

    fn may_subscribe(&mut self, filter: &Filter) -> bool {
        self.allows(&filter.subject)
    }

    fn may_receive(&self, subject: &[u8]) -> bool {
        self.allows(subject)
    }

    fn exclusions(&self, filter: &Filter) -> Vec<Exclusion> {
        Exclusion::of(filter, None, &[b"partly.hidden"])
    }

    fn publish(&mut self, message: &Routed<'_>) -> bool {
        self.routed.push(text(message.subject));
        true
    }

    fn subscribe(&mut self, feed: &Arc<Feed>) {
        self.unsubscribe(feed.filter());
        self.feeds.push(feed.clone());
    }

    fn unsubscribe(&mut self, filter: &Filter) {
        self.feeds.retain(|feed| feed.filter() != filter);
    }
}

fn string(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}

fn packet(first: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    let mut packet = vec![first];
    packet::field::put_varint(&mut packet, body.len());
    [packet, body].concat()
}

struct Device {
    version: Version,
    machine: Machine,
    host: Recorder,
}

impl Device {
    fn new(version: Version) -> Device {
        let settings = Settings {
            window: 100,
            resend_ms: 30_000,
            max_expiry_seconds: NEVER,
            reject_qos2_publish: false,
            downgrade_qos2_subscribe: false,
            clock: || 1,
        };
        Device {
            version,
            machine: Machine::new(settings),
            host: Recorder {
                denied: "secret",
                ..Recorder::default()
            },
        }
    }

    fn properties(&self, list: &[u8]) -> Vec<u8> {
        match self.version {
            V311 => Vec::new(),
            V5 => [&[list.len() as u8], list].concat(),
        }
    }

    /// With a keep-alive of 10 s and a will.
    fn connect_packet(&self, will_topic: &str, properties: &[u8]) -> Vec<u8> {
        let level = if self.version == V5 { 5 } else { 4 };
        let will = [self.properties(&[]), string(will_topic), string("gone")].concat();
        let (name, properties) = (string("MQTT"), self.properties(properties));
        packet(
            0x10,
            &[
                &name,
                &[level, 0x04, 0, 10],
                &properties,
                &string("id"),
                &will,
            ],
        )
    }

    /// The step after the login.
    fn log_in(&mut self, input: &[u8]) -> (usize, Step) {
        assert!(matches!(
            self.machine.receive(input, &mut self.host),
            (0, Step::Login(_))
        ));
        self.machine.set_limits(Limits {
            max_payload: 1024,
            max_subject: 64,
            max_subscriptions: 2,
        });
        self.machine.receive(input, &mut self.host)
    }

    fn attach(&mut self, filters: &[&str]) {
        let stored = |filter: &&str| {
            (
                topic::filter(filter).unwrap(),
                SubscriptionOptions::default(),
            )
        };
        self.event(Event::Attached {
            is_present: !filters.is_empty(),
            subscriptions: filters.iter().map(stored).collect(),
            store_id: 1,
        });
    }

    fn connected(version: Version, properties: &[u8]) -> Device {
        let mut device = Device::new(version);
        device.log_in(&device.connect_packet("will", properties));
        device.attach(&[]);
        assert_eq!(device.written()[0], 0x20);
        device.requests();
        device
    }

    fn send(&mut self, input: &[u8]) -> Step {
        self.machine.receive(input, &mut self.host).1
    }

    fn publish_packet(&self, flags: u8, topic: &str, id: u16) -> Vec<u8> {
        let id = id.to_be_bytes();
        let id: &[u8] = if flags & 6 == 0 { &[] } else { &id };
        packet(
            0x30 | flags,
            &[&string(topic), id, &self.properties(&[]), b"x"],
        )
    }

    fn publish(&mut self, qos: u8, topic: &str, id: u16) -> Step {
        self.send(&self.publish_packet(qos << 1, topic, id))
    }

    fn subscribe(&mut self, id: u8, filters: &[&str]) {
        let entries: Vec<_> = filters
            .iter()
            .flat_map(|it| [string(it), vec![1]].concat())
            .collect();
        self.send(&packet(0x82, &[&[0, id], &self.properties(&[]), &entries]));
    }

    fn event(&mut self, event: Event) {
        self.machine.handle(event, &mut self.host).unwrap();
    }

    fn answer(&mut self, outcome: Outcome) {
        self.event(Event::Answer(outcome));
    }

    fn written(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.host.written)
    }

    fn requests(&mut self) -> Vec<String> {
        std::mem::take(&mut self.host.requests)
    }

    fn feeds(&self) -> Vec<String> {
        let feeds = self.host.feeds.iter();
        feeds.map(|feed| text(&feed.filter().subject)).collect()
    }
}

fn failure(step: Step) -> Option<Reason> {
    match step {
        Step::Failed(error) => Some(error.reason),
        _ => None,
    }
}

#[test]
fn packets_behind_connect_wait_for_the_session() {
    let mut device = Device::new(V311);
    let connect = device.connect_packet("will", &[]);
    let publish = device.publish_packet(0, "a", 0);
    assert!(device.log_in(&[&connect[..], &publish].concat()) == (connect.len(), Step::Pause));
    let expected = format!("Connect id expiry={NEVER} window=100 resend=30000 will=true");
    assert_eq!(device.requests(), [expected]);
    assert!(device.send(&publish) == Step::Pause && device.host.routed.is_empty());
    assert_eq!(device.machine.silence_limit_ms(), 0);
    device.attach(&[]);
    assert_eq!(device.written(), [0x20, 2, 0, 0]);
    assert_eq!(device.machine.silence_limit_ms(), 15_000);
    device.send(&publish);
    assert_eq!(device.host.routed, ["a"]);
    assert!(device.requests().is_empty());
}

#[test]
fn an_unavailable_store_is_reported_in_connack_and_publishes_no_will() {
    let mut device = Device::new(V311);
    device.log_in(&device.connect_packet("will", &[]));
    device.requests();
    let closed = Event::Closed(Closure::Unavailable);
    let error = device.machine.handle(closed, &mut device.host).unwrap_err();
    device.machine.close(Some(error), &mut device.host);
    assert_eq!(device.written(), [0x20, 2, 0, 3]);
    assert_eq!(device.requests(), ["Disconnect will=false"]);
}

#[test]
fn a_forbidden_will_is_refused_in_5_and_left_out_in_311() {
    let mut device = Device::new(V5);
    let (_, step) = device.log_in(&device.connect_packet("secret", &[]));
    assert_eq!(failure(step), Some(Reason::NotAuthorized));
    assert!(device.requests().is_empty());
    let mut device = Device::new(V311);
    device.log_in(&device.connect_packet("secret", &[]));
    assert!(device.requests()[0].ends_with("will=false"));
}

#[test]
fn acknowledgements_keep_their_order_and_pings_do_not_wait() {
    let mut device = Device::connected(V5, &[]);
    device.publish(1, "a", 1);
    device.publish(1, "secret", 2);
    device.publish(1, "b", 3);
    device.send(&[0xC0, 0]);
    assert_eq!(device.written(), encode::PINGRESP);
    device.answer(Outcome::Done);
    assert_eq!(device.written(), [0x40, 2, 0, 1, 0x40, 3, 0, 2, 0x87]);
    device.answer(Outcome::QuotaExceeded);
    assert_eq!(device.written(), [0x40, 3, 0, 3, 0x97]);
}

#[test]
fn what_the_store_did_not_take_is_never_acknowledged_in_311() {
    for outcome in [Outcome::QuotaExceeded, Outcome::Detached] {
        let mut device = Device::connected(V311, &[]);
        device.publish(1, "a", 1);
        device.publish(1, "secret", 2);
        device.publish(2, "b", 3);
        let result = device
            .machine
            .handle(Event::Answer(outcome), &mut device.host);
        assert_eq!(result.is_err(), outcome == Outcome::QuotaExceeded);
        device.answer(outcome);
        assert!(device.written().is_empty() && device.machine.is_paused());
        assert!(device.host.routed.is_empty());
    }
}

#[test]
fn qos_2_reaches_nats_once_even_if_the_connection_ends_first() {
    let mut device = Device::connected(V311, &[]);
    device.publish(2, "a", 1);
    device.publish(2, "a", 1);
    device.machine.close(None, &mut device.host);
    assert!(device.machine.holds_messages() && device.host.routed.is_empty());
    device.answer(Outcome::NoSubscribers);
    device.answer(Outcome::Duplicate);
    assert!(!device.machine.holds_messages() && device.written().is_empty());
    assert_eq!(device.host.routed, ["a"]);
}

#[test]
fn qos_0_does_not_overtake_a_retained_message() {
    let mut device = Device::connected(V311, &[]);
    device.send(&device.publish_packet(1, "first", 0));
    device.publish(0, "second", 0);
    device.answer(Outcome::Done);
    device.answer(Outcome::Done);
    device.publish(0, "third", 0);
    device.answer(Outcome::Done);
    device.machine.settings.clock = || 2000;
    device.publish(0, "later", 0);
    let stored = ["Publish first", "Publish second", "Publish third"];
    assert_eq!(device.requests(), stored);
    assert_eq!(device.host.routed, ["first", "second", "third", "later"]);
}

#[test]
fn reading_pauses_for_the_store_and_so_does_the_keep_alive() {
    let mut device = Device::connected(V311, &[]);
    let one = device.publish_packet(2, "a", 1);
    let (done, step) = device
        .machine
        .receive(&one.repeat(MAX_UNANSWERED + 1), &mut device.host);
    assert!(done == one.len() * MAX_UNANSWERED && step == Step::Pause);
    assert_eq!(device.machine.silence_limit_ms(), 0);
    device.answer(Outcome::Done);
    assert_eq!(device.machine.silence_limit_ms(), 15_000);
    let mut device = Device::connected(V311, &[]);
    device.host.is_congested = true;
    let plain = device.publish_packet(0, "a", 0);
    let (done, step) = device
        .machine
        .receive(&[&plain[..], &one].concat(), &mut device.host);
    assert!(done == plain.len() && step == Step::Congested);
}

#[test]
fn unreleased_messages_count_towards_the_receive_maximum() {
    let mut device = Device::connected(V5, &[]);
    for id in 1..=RECEIVE_MAXIMUM {
        assert_eq!(failure(device.publish(2, "a", id)), None);
        device.answer(Outcome::Done);
    }
    device.send(&[0x62, 2, 0, 1]);
    assert_eq!(failure(device.publish(2, "a", 1)), None);
    let step = device.publish(2, "a", RECEIVE_MAXIMUM + 1);
    assert_eq!(failure(step), Some(Reason::ReceiveMaximumExceeded));
}

#[test]
fn suback_joins_local_refusals_and_the_answers_of_the_store() {
    let mut device = Device::connected(V5, &[]);
    device.subscribe(1, &["a", "secret", "#/x", "b", "c"]);
    assert_eq!(device.requests(), ["Subscribe a", "Subscribe b"]);
    device.answer(Outcome::Done);
    assert!(device.written().is_empty());
    device.answer(Outcome::QuotaExceeded);
    assert_eq!(
        device.written(),
        [0x90, 8, 0, 1, 0, 1, 0x87, 0x8F, 0x97, 0x97]
    );
    assert_eq!(device.feeds(), ["a"]);
}

#[test]
fn of_two_pipelined_subscriptions_to_one_filter_the_later_decides() {
    for (second, feeds) in [(Outcome::Done, 1), (Outcome::QuotaExceeded, 0)] {
        let mut device = Device::connected(V311, &[]);
        device.subscribe(1, &["a", "a"]);
        device.answer(Outcome::QuotaExceeded);
        device.answer(second);
        assert_eq!(device.feeds().len(), feeds);
    }
}

#[test]
fn permissions_apply_to_restored_sessions_and_when_they_change() {
    let mut device = Device::new(V311);
    device.log_in(&device.connect_packet("will", &[]));
    device.requests();
    device.attach(&["a", "secret", "will/#"]);
    assert!(device.requests().is_empty());
    assert_eq!(device.feeds(), ["a", "will.>"]);
    device.host.denied = "will";
    device.machine.recheck(&mut device.host);
    assert_eq!(device.requests(), ["DropWill"]);
    assert_eq!(device.feeds(), ["a", "secret"]);
}

#[test]
fn a_delivery_that_cannot_be_sent_is_settled() {
    let maximum_packet_size = [0x27, 0, 0, 0, 32];
    let mut device = Device::connected(V5, &maximum_packet_size);
    let cases = [
        ("secret", 1),
        ("a", 32),
        ("no#topic", 1),
        ("$MQTT.state", 1),
        ("a", 1),
    ];
    for (packet_id, (subject, size)) in (1..).zip(cases) {
        device.event(Event::Deliver(Delivery {
            message: Message {
                subject: Bytes::from(subject),
                payload: vec![b'x'; size].into(),
                qos: QoS::AtLeastOnce,
                ..Message::default()
            },
            packet_id,
            duplicate: false,
            identifiers: Vec::new(),
        }));
    }
    let expected = (1..=4).flat_map(|id| [format!("Decline({id})"), format!("Settle({id})")]);
    assert_eq!(device.requests(), Vec::from_iter(expected));
    assert_eq!(device.written(), device.publish_packet(2, "a", 5));
}

#[test]
fn a_feed_takes_plain_messages_only() {
    let mut device = Device::connected(V311, &[]);
    device.subscribe(1, &["#"]);
    let feed = &device.host.feeds[0];
    assert!(feed.wants(b"a", true) && !feed.wants(b"$SYS.a", false));
    assert!(Feed::is_plain(b"") && Feed::is_plain(b"NATS/1.0\r\nNmqtt-Pub:0\r\nA: b\r\n\r\n"));
    assert!(!Feed::is_plain(b"NATS/1.0\r\nNmqtt-Pub:1\r\n\r\n"));
    let mut out = Vec::new();
    let mut message = Routed {
        subject: b"$MQTT.edge.1",
        reply: b"",
        header_len: 0,
        body: b"x",
    };
    assert!(!feed.render(&message, |it, version| it.encode(&mut out, version)));
    message.subject = b"a.b";
    assert!(feed.render(&message, |it, version| it.encode(&mut out, version)));
    assert_eq!(out, device.publish_packet(0, "a/b", 0));
}

#[test]
fn a_birth_message_follows_the_previous_will_through_the_store() {
    let mut device = Device::connected(V311, &[]);
    device.publish(0, "other", 0);
    device.publish(0, "will", 0);
    assert_eq!(device.requests(), ["Publish will"]);
}

#[test]
fn a_repeated_qos_2_publish_goes_only_to_the_stream_until_that_has_it() {
    let mut device = Device::connected(V311, &[]);
    device.publish(2, "kept", 1);
    device.answer(Outcome::Ticket {
        ticket: 7,
        is_new: false,
    });
    assert!(
        device
            .host
            .captured
            .remove(0)
            .contains("Nats-Msg-Id: mqtt-7")
    );
    assert!(device.written().is_empty());
    device.event(Event::Written(1, Verdict::Committed));
    assert_eq!(device.requests(), ["Publish kept", "Committed(1, 7)"]);
    device.publish(2, "kept", 1);
    device.answer(Outcome::Committed);
    assert_eq!(device.written(), [0x50, 2, 0, 1].repeat(2));
    assert!(device.host.captured.is_empty() && device.host.routed.is_empty());
}
