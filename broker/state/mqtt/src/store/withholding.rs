//! Keeps the messages that a user or a link may not receive, while those on other subjects continue.

use super::Store;
use super::loaded::{ENCODED_ENTRY_BYTES, ENCODED_ITEM_BYTES};
use super::log::{IMPORTED, Log, MESSAGES, prefixed};
use super::record::{Flight, Key, NO_KEY, seq_of};
use super::shared::Refusal;
use crate::session::{Message, QoS};

/// Of one session. The messages on further subjects are listed one by one.
const MAX_SUBJECTS: usize = 10_000;
/// With so many listed messages withheld, further ones stay in flight. So the window fills, and delivery pauses.
pub(super) const MAX_PARKED: usize = 100_000;

fn has_subject(log: &dyn Log, seq: u64, subject: Vec<u8>) -> bool {
    !log.subjects(&[subject], seq..seq + 1, 1).is_empty()
}

/// Whether a cursor finds the message of a flight. Retained and imported ones are only sent once they are applied.
fn is_in_run(log: &dyn Log, applied_seq: u64, subject: &[u8], seq: u64) -> bool {
    seq > applied_seq || has_subject(log, seq, prefixed(MESSAGES, subject))
}

impl Store {
    /// Ends the flights that follow a withheld message on its subject. They are sent again behind it.
    pub(super) fn recall_flights(&mut self, log: &dyn Log, key: Key) {
        let loaded = self.sessions.get(&key);
        let Some(session) = loaded
            .map(|it| &it.session)
            .filter(|it| !it.withheld.is_empty())
        else {
            return;
        };
        let applied_seq = self.writer.applied_seq;
        let mut recalled = Vec::new();
        for (
            index,
            Flight {
                entry, is_received, ..
            },
        ) in session.progress.flights.iter().enumerate()
        {
            if !is_received
                && entry.group == NO_KEY
                && let Some(stored) = self.writer.fetch(log, entry.position)
                && let Some(Message { subject, .. }) = stored.message()
                && (session.withheld.get(subject)).is_some_and(|from| *from <= entry.position)
                && is_in_run(log, applied_seq, subject, seq_of(entry.position))
            {
                recalled.push(index);
            }
        }
        for index in recalled.into_iter().rev() {
            self.end_flight(key, index);
        }
    }

    pub(super) fn withhold(&mut self, log: &dyn Log, key: Key, packet_id: u16) {
        let max_bytes = self.max_record_bytes();
        let Some(loaded) = self.sessions.get_mut(&key) else {
            return;
        };
        let Some(index) = loaded.flight(packet_id) else {
            return;
        };
        let flight = &loaded.session.progress.flights[index];
        let entry = flight.entry.clone();
        let stored = self.writer.fetch(log, entry.position);
        let subject = stored
            .and_then(|it| it.message())
            .map(|it| it.subject.to_vec());
        // What a link denies is not meant for the domain behind it.
        let Some(subject) =
            subject.filter(|_| entry.qos > QoS::AtMostOnce && !loaded.session.is_peer)
        else {
            return self.decline(log, key, packet_id);
        };
        self.stats.withheld_messages += 1;
        // An earlier connection may have received it, so it has to keep its packet identifier.
        if entry.qos == QoS::ExactlyOnce && flight.number <= loaded.inherited {
            return;
        }
        if entry.group != NO_KEY {
            return self.give_back(log, key, index, Some(Refusal::ForNow));
        }
        let seq = seq_of(entry.position);
        let is_in_run = is_in_run(log, self.writer.applied_seq, &subject, seq);
        let has_space = loaded.record_bytes() + subject.len() + ENCODED_ITEM_BYTES <= max_bytes;
        let withheld = &mut loaded.session.withheld;
        if is_in_run && let Some(from) = withheld.get_mut(&*subject) {
            *from = entry.position.min(*from);
            loaded.offered.remove(&*subject);
        } else if is_in_run && has_space && withheld.len() < MAX_SUBJECTS {
            loaded.text_bytes += subject.len();
            withheld.insert(subject.into(), entry.position);
        } else if is_in_run || has_subject(log, seq, IMPORTED.into()) {
            if loaded.parked >= MAX_PARKED.min(max_bytes / ENCODED_ENTRY_BYTES) {
                return;
            }
            loaded.session.listed.insert(loaded.parked, entry);
            loaded.parked += 1;
        }
        // Any other message is a retained one, which stays where it is.
        self.changes.save(loaded);
        self.end_flight(key, index);
    }

    /// Ends a delivery that the device can never take. Another member of its group may.
    pub(super) fn decline(&mut self, log: &dyn Log, key: Key, packet_id: u16) {
        let Some(loaded) = self.sessions.get(&key) else {
            return;
        };
        match loaded.flight(packet_id) {
            Some(index) if loaded.session.progress.flights[index].entry.group != NO_KEY => {
                self.give_back(log, key, index, Some(Refusal::ForGood));
            }
            _ => {}
        }
        self.settle(key, packet_id);
    }

    pub(super) fn reoffer(&mut self, key: Key) {
        let Some(loaded) = self.sessions.get_mut(&key) else {
            return;
        };
        loaded.reoffer(&mut self.writer, &mut self.queued);
        self.ready.insert(key);
        for group in loaded.groups.clone() {
            self.reoffer_to_member(group, key);
        }
    }
}
