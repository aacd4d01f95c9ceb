//! Publishes that wait for the store and for a stream.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

fn connected(version: Version, space: Space) -> Device {
    let mut device = Device::connected(version, &[]);
    device.host.space = Some(space);
    device
}

fn ticket() -> Outcome {
    Outcome::Ticket {
        ticket: 7,
        is_new: true,
    }
}

#[test]
fn a_publish_is_admitted_then_written_then_published_then_routed() {
    for (qos, admission, ack) in [(1, Outcome::Done, 0x40), (2, ticket(), 0x50)] {
        let mut device = connected(V311, Space::Scarce);
        device.publish(qos, "kept", 1);
        assert_eq!(device.requests(), ["Admit kept"]);
        assert!(device.host.captured.is_empty());
        device.answer(admission);
        assert_eq!(device.host.captured[0].contains("mqtt-7"), qos == 2);
        assert!(device.requests().is_empty());
        device.event(Event::Written(1, Verdict::Committed));
        assert_eq!(device.requests(), ["PublishAdmitted kept"]);
        assert!(device.host.routed.is_empty() && device.written().is_empty());
        device.answer(Outcome::NoSubscribers);
        assert_eq!(device.host.routed, ["kept"]);
        assert_eq!(device.written(), [ack, 2, 0, 1]);
    }
}

#[test]
fn a_refused_admission_keeps_later_publishes_of_311_from_the_stream() {
    let mut device = connected(V311, Space::Scarce);
    for id in 1..=3 {
        device.publish(1, "kept", id);
    }
    for outcome in [Outcome::Done, Outcome::QuotaExceeded, Outcome::Done] {
        device.answer(outcome);
    }
    assert_eq!(device.host.captured.len(), 1);
    device.event(Event::Written(1, Verdict::Committed));
    let done = Event::Answer(Outcome::Done);
    assert!(device.machine.handle(done, &mut device.host).is_err());
    assert_eq!(device.written(), [0x40, 2, 0, 1]);
    assert_eq!(device.host.routed, ["kept"]);
}

#[test]
fn acknowledgements_before_a_failed_write_are_sent_and_none_after_it() {
    for failure in [Verdict::Refused, Verdict::Unknown] {
        for space in [None, Some(Space::Ample)] {
            let mut device = Device::connected(V311, &[]);
            device.host.space = space;
            for (id, topic) in (1..).zip(["kept", "other", "secret", "kept", "kept"]) {
                device.publish(1, topic, id);
            }
            device.event(Event::Written(3, Verdict::Committed));
            device.event(Event::Written(2, failure));
            device.event(Event::Written(1, Verdict::Committed));
            assert_eq!(device.requests().len(), 2);
            device.answer(Outcome::Done);
            let done = Event::Answer(Outcome::Done);
            assert!(device.machine.handle(done, &mut device.host).is_err());
            let acks = [1, 2, 3].map(|id| [0x40, 2, 0, id]);
            assert_eq!(device.written(), acks.concat());
            assert_eq!(device.host.routed, ["kept", "other"]);
        }
    }
}

#[test]
fn the_ticket_of_a_publish_that_the_stream_refuses_is_released_first() {
    let mut device = connected(V5, Space::Ample);
    device.publish(2, "kept", 1);
    device.answer(ticket());
    device.event(Event::Written(1, Verdict::Refused));
    assert_eq!(device.requests(), ["Admit kept", "Release(1)"]);
    assert!(device.written().is_empty());
    device.answer(Outcome::Done);
    assert_eq!(device.written(), [0x50, 3, 0, 1, 0x97]);
    assert!(device.host.routed.is_empty());
}

#[test]
fn a_disconnect_follows_the_publishes_that_wait_for_a_stream() {
    let mut device = connected(V311, Space::Ample);
    device.publish(1, "kept", 1);
    device.send(&device.publish_packet(1, "state", 0));
    assert!(device.send(&[0xE0, 0]) == Step::Disconnected);
    assert_eq!(device.requests(), ["DropWill"]);
    device.event(Event::Written(1, Verdict::Committed));
    let expected = [
        "PublishAdmitted kept",
        "Publish state",
        "Disconnect will=false",
    ];
    assert_eq!(device.requests(), expected);
    assert!(device.machine.holds_messages());
    device.answer(Outcome::Done);
    assert!(!device.machine.holds_messages());
    assert_eq!(device.host.routed, ["kept", "state"]);
}

/// Which of the store and the stream refuses a publish.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Taken,
    StoreRefuses,
    StreamRefuses,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    qos: u8,
    is_captured: bool,
    fate: Fate,
}

impl Sent {
    fn is_refused(&self) -> bool {
        self.qos > 0 && self.fate != Fate::Taken
    }

    fn topic(&self, index: usize) -> String {
        let prefix = if self.is_captured { "kept" } else { "other" };
        format!("{prefix}-{index}")
    }
}

fn sent() -> impl Strategy<Value = Sent> {
    let fates = vec![
        Fate::Taken,
        Fate::Taken,
        Fate::StoreRefuses,
        Fate::StreamRefuses,
    ];
    let parts = (0..3u8, any::<bool>(), prop::sample::select(fates));
    parts.prop_map(|(qos, is_captured, fate)| Sent {
        qos,
        is_captured: qos > 0 && (is_captured || fate == Fate::StreamRefuses),
        fate,
    })
}

/// A store and a stream that respond in order, each when the schedule lets it.
struct Run {
    device: Device,
    publishes: Vec<Sent>,
    sent: usize,
    responses: usize,
    verdicts: usize,
    /// The publishes that were admitted, which is also the order of their writes.
    admitted: Vec<usize>,
    stored: Vec<usize>,
}

impl Run {
    /// False if that party has nothing to do.
    fn step(&mut self, party: u8) -> bool {
        match party {
            0 => self.send(),
            1 => self.respond(),
            _ => self.commit(),
        }
    }

    fn send(&mut self) -> bool {
        let Some(publish) = self.publishes.get(self.sent) else {
            return false;
        };
        let topic = publish.topic(self.sent);
        self.sent += 1;
        self.device.publish(publish.qos, &topic, self.sent as u16);
        true
    }

    fn respond(&mut self) -> bool {
        let Some(request) = self.device.host.requests.get(self.responses).cloned() else {
            return false;
        };
        self.responses += 1;
        let index = request.split_once('-').map(|it| it.1.parse::<usize>());
        let outcome = match index.map(Result::unwrap) {
            None => Outcome::Done,
            Some(index) if self.publishes[index].fate == Fate::StoreRefuses => {
                Outcome::QuotaExceeded
            }
            Some(index) if request.starts_with("Admit") => {
                self.admitted.push(index);
                match self.publishes[index].qos {
                    2 => ticket(),
                    _ => Outcome::Done,
                }
            }
            Some(index) => {
                self.stored.push(index);
                Outcome::Done
            }
        };
        self.device.answer(outcome);
        true
    }

    fn commit(&mut self) -> bool {
        if self.verdicts == self.device.host.captured.len() {
            return false;
        }
        let verdict = match self.publishes[self.admitted[self.verdicts]].fate {
            Fate::StreamRefuses => Verdict::Refused,
            _ => Verdict::Committed,
        };
        self.verdicts += 1;
        self.device
            .event(Event::Written(self.verdicts as u64, verdict));
        true
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn publishes_keep_their_order_and_refused_ones_have_no_effect(
        publishes in prop::collection::vec(sent(), 1..20),
        schedule in prop::collection::vec(0..3u8, 0..80),
    ) {
        let mut run = Run {
            device: connected(V5, Space::Scarce),
            publishes: publishes.clone(),
            sent: 0,
            responses: 0,
            verdicts: 0,
            admitted: Vec::new(),
            stored: Vec::new(),
        };
        for party in schedule {
            run.step(party);
        }
        while (0..3).any(|party| run.step(party)) {}

        let mut routed = Vec::new();
        let mut stored = Vec::new();
        let mut acks = Vec::new();
        for (index, publish) in publishes.iter().enumerate() {
            let kind = if publish.qos == 1 { 0x40 } else { 0x50 };
            let id = index as u8 + 1;
            if publish.is_refused() {
                acks.extend([kind, 3, 0, id, 0x97]);
                continue;
            }
            routed.push(publish.topic(index));
            if publish.qos > 0 {
                stored.push(index);
                acks.extend([kind, 2, 0, id]);
            }
        }
        prop_assert_eq!(run.device.written(), acks);
        prop_assert_eq!(&run.device.host.routed, &routed);
        prop_assert_eq!(&run.stored, &stored);
        prop_assert_eq!(run.device.host.captured.len(), run.admitted.len());
        prop_assert_eq!(run.device.machine.held_bytes(), 0);
        prop_assert!(!run.device.machine.holds_messages());
    }
}
