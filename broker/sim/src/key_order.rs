//! The model of per-key order.
//!
//! The bus reports each delivery when a broker sends it, and each acknowledgement when a client does. So the events have one order
//! that no network delay changes, and deliveries count even if they are lost or come from a deposed leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

/// Which messages of a stream are ordered among each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Key {
    /// None are: the consumer has only fairness or priorities.
    None,
    Subject,
    /// Those that agree in the tokens at these positions, counted from 1.
    Tokens(&'static [usize]),
}

impl Key {
    fn of(self, seq: u64, subject: &str) -> String {
        match self {
            Key::None => seq.to_string(),
            Key::Subject => subject.to_owned(),
            Key::Tokens(positions) => {
                let token = |at: &usize| subject.split('.').nth(at - 1).unwrap_or_default();
                positions.iter().map(token).collect::<Vec<_>>().join(".")
            }
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Delivered(u64),
    /// From now on the broker may regard the message as settled. It need not: an acknowledgement can be lost.
    Settled(u64),
    AckFloor(u64),
}

/// What is known of one stream's consumer.
struct Log {
    key: Key,
    /// The delivery after which a key continues without an acknowledgement.
    last_delivery: Option<u64>,
    /// The subjects of the messages that were acknowledged to their publisher, or delivered.
    subjects: BTreeMap<u64, String>,
    events: Vec<Event>,
}

/// The logs of the watched streams. A handle: clones share them. Reports about other streams are ignored.
#[derive(Clone, Default)]
pub struct KeyOrder(Arc<Mutex<BTreeMap<String, Log>>>);

impl KeyOrder {
    /// `last_delivery` is the consumer's `max_deliver`, if a key then continues.
    pub fn watch(&self, stream: &str, key: Key, last_delivery: Option<u64>) {
        let log = Log {
            key,
            last_delivery,
            subjects: BTreeMap::new(),
            events: Vec::new(),
        };
        self.0.lock().insert(stream.to_owned(), log);
    }

    pub fn stored(&self, stream: &str, seq: u64, subject: &str) {
        self.with(stream, |log| log.subjects.insert(seq, subject.to_owned()));
    }

    pub fn delivered(&self, stream: &str, seq: u64, subject: &str, deliveries: u64) {
        self.with(stream, |log| {
            log.subjects.insert(seq, subject.to_owned());
            log.events.push(Event::Delivered(seq));
            if log.last_delivery.is_some_and(|last| deliveries >= last) {
                log.events.push(Event::Settled(seq));
            }
        });
    }

    /// A client has acknowledged, terminated or released the message.
    pub fn settled(&self, stream: &str, seq: u64) {
        self.with(stream, |log| log.events.push(Event::Settled(seq)));
    }

    /// Consumer info has reported this ack floor.
    pub fn ack_floor(&self, stream: &str, seq: u64) {
        self.with(stream, |log| log.events.push(Event::AckFloor(seq)));
    }

    /// The known messages that nobody has settled.
    pub fn unsettled(&self, stream: &str) -> Vec<u64> {
        let unsettled = self.with(stream, |log| log.replay().1);
        unsettled.into_iter().flatten().collect()
    }

    /// How many messages are known.
    pub fn messages(&self, stream: &str) -> usize {
        self.with(stream, |log| log.subjects.len()).unwrap_or(0)
    }

    pub fn violations(&self, stream: &str) -> Vec<String> {
        let found = self.with(stream, |log| log.replay().0);
        let found = found.into_iter().flatten();
        found
            .map(|what| format!("key order: in {stream}, {what}"))
            .collect()
    }

    fn with<T>(&self, stream: &str, change: impl FnOnce(&mut Log) -> T) -> Option<T> {
        self.0.lock().get_mut(stream).map(change)
    }
}

/// The state of one key during a replay.
#[derive(Default)]
struct Progress {
    unsettled: BTreeSet<u64>,
    highest_delivered: u64,
}

impl Log {
    /// Returns the violations, and the messages that remain unsettled. Nothing is checked earlier, because a publish may be
    /// acknowledged after its successor was delivered.
    fn replay(&self) -> (Vec<String>, BTreeSet<u64>) {
        let key_of = |seq: u64| Some(self.key.of(seq, self.subjects.get(&seq)?));
        let mut unsettled: BTreeSet<u64> = self.subjects.keys().copied().collect();
        let mut keys = BTreeMap::<_, Progress>::new();
        for seq in &unsettled {
            keys.entry(key_of(*seq)).or_default().unsettled.insert(*seq);
        }
        let mut violations = Vec::new();
        for event in &self.events {
            match *event {
                Event::Delivered(seq) => {
                    let key = keys.entry(key_of(seq)).or_default();
                    let message = || format!("{seq} ({})", self.subjects[&seq]);
                    if let Some(earlier) = key.unsettled.range(..seq).next() {
                        let message = message();
                        violations.push(format!("{message} was sent before {earlier} was settled"));
                    }
                    if seq < key.highest_delivered {
                        let (message, later) = (message(), key.highest_delivered);
                        violations.push(format!("{message} was sent after its successor {later}"));
                    }
                    key.highest_delivered = key.highest_delivered.max(seq);
                }
                Event::Settled(seq) => {
                    unsettled.remove(&seq);
                    keys.entry(key_of(seq)).or_default().unsettled.remove(&seq);
                }
                Event::AckFloor(floor) => {
                    if let Some(seq) = unsettled.range(..=floor).next() {
                        violations.push(format!(
                            "the ack floor was {floor} before {seq} was settled"
                        ));
                    }
                }
            }
        }
        (violations, unsettled)
    }
}

#[cfg(test)]
mod tests {
    use super::Event::{AckFloor, Delivered, Settled};
    use super::*;

    /// Messages 1 and 3 share their second token.
    fn replay(key: Key, events: &[Event]) -> (Vec<String>, Vec<u64>) {
        let subjects = (1..).zip(["s.a.x", "s.b.x", "s.a.y"].map(str::to_owned));
        let log = Log {
            key,
            last_delivery: None,
            subjects: subjects.collect(),
            events: events.to_vec(),
        };
        let (violations, unsettled) = log.replay();
        (violations, unsettled.into_iter().collect())
    }

    #[test]
    fn keys_overtake_each_other_and_messages_repeat_until_their_successor() {
        let events = [
            Delivered(2),
            Delivered(1),
            Settled(1),
            Delivered(1),
            AckFloor(1),
            Delivered(3),
        ];
        assert_eq!(replay(Key::Tokens(&[2]), &events), (vec![], vec![2, 3]));
    }

    #[test]
    fn each_kind_of_violation_is_found() {
        let found = |events: &[Event]| replay(Key::Tokens(&[2]), events).0;
        let early = [Delivered(1), Delivered(3), Settled(1)];
        assert_eq!(found(&early), ["3 (s.a.y) was sent before 1 was settled"]);
        assert!(replay(Key::Subject, &early).0.is_empty());
        assert_eq!(found(&[Delivered(3)]), found(&early));
        assert_eq!(
            found(&[Delivered(1), Settled(1), Delivered(3), Delivered(1)]),
            ["1 (s.a.x) was sent after its successor 3"]
        );
        assert_eq!(
            found(&[Delivered(2), Settled(2), AckFloor(2)]),
            ["the ack floor was 2 before 1 was settled"]
        );
    }
}
