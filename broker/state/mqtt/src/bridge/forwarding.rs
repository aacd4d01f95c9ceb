//! The deliveries that a bridge has yet to publish in the receiving store. They keep their order when that store is full.

use std::collections::{BTreeSet, VecDeque};

use crate::session::{Delivery, Space};

/// Above this many bytes, QoS 0 messages are dropped. The source's window limits all others.
const MAX_PENDING_BYTES: usize = 8 << 20;
/// Pause before refused publishes are repeated.
const REPUBLISH_MS: u64 = 1000;

#[derive(Default)]
pub(super) struct Forwarding {
    queued: VecDeque<Delivery>,
    /// These precede the queued ones.
    refused: Vec<Delivery>,
    republish_ms: u64,
    /// How many were taken and have no outcome yet.
    publishing: usize,
    /// The size of all three kinds.
    bytes: usize,
}

impl Forwarding {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn push(&mut self, delivery: Delivery) {
        if delivery.packet_id != 0 || self.bytes < MAX_PENDING_BYTES {
            self.bytes += delivery.message.size();
            self.queued.push_back(delivery);
        }
    }

    /// The deliveries to publish now. Each must be passed to [`Forwarding::finish`] or [`Forwarding::repeat`], in order.
    pub fn take(&mut self, space: Option<Space>, now_ms: u64) -> Vec<Delivery> {
        let may_be_refused = space != Some(Space::Ample) || !self.refused.is_empty();
        if may_be_refused && (self.publishing > 0 || now_ms < self.republish_ms) {
            return Vec::new();
        }
        for delivery in self.refused.drain(..).rev() {
            self.queued.push_front(delivery);
        }
        let mut count = self.queued.len();
        if may_be_refused {
            // One message of each subject at a time, so that none can overtake a refused one.
            let mut seen = BTreeSet::new();
            let subjects = self.queued.iter().map(|it| &it.message.subject);
            count = subjects.take_while(|it| seen.insert(*it)).count();
        }
        self.publishing += count;
        self.queued.drain(..count).collect()
    }

    pub fn finish(&mut self, delivery: &Delivery) {
        self.publishing -= 1;
        self.bytes -= delivery.message.size();
    }

    pub fn repeat(&mut self, delivery: Delivery, now_ms: u64) {
        self.publishing -= 1;
        self.republish_ms = now_ms + REPUBLISH_MS;
        self.refused.push(delivery);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::session::Message;

    fn delivery(packet_id: u16, subject: &'static str) -> Delivery {
        Delivery {
            message: Message {
                subject: Bytes::from(subject),
                ..Message::default()
            },
            packet_id,
            duplicate: false,
            identifiers: Vec::new(),
        }
    }

    fn ids(deliveries: &[Delivery]) -> Vec<u16> {
        deliveries.iter().map(|it| it.packet_id).collect()
    }

    #[test]
    fn no_message_overtakes_a_refused_one_of_its_subject() {
        let mut forwarding = Forwarding::default();
        for (packet_id, subject) in [(1, "a"), (2, "b"), (3, "a"), (4, "a")] {
            forwarding.push(delivery(packet_id, subject));
        }
        let first = forwarding.take(Some(Space::Scarce), 0);
        assert_eq!(ids(&first), [1, 2]);
        assert!(forwarding.take(Some(Space::Scarce), 0).is_empty());
        forwarding.repeat(first[0].clone(), 0);
        forwarding.finish(&first[1]);
        assert!(forwarding.take(Some(Space::Ample), 0).is_empty());

        let second = forwarding.take(Some(Space::Ample), REPUBLISH_MS);
        assert_eq!(ids(&second), [1]);
        forwarding.finish(&second[0]);
        let rest = forwarding.take(Some(Space::Ample), REPUBLISH_MS);
        assert_eq!(ids(&rest), [3, 4]);
        rest.iter().for_each(|it| forwarding.finish(it));
        assert_eq!(forwarding.bytes(), 0);
    }
}
