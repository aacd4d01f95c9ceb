//! Decides whether a stored message may still be served. Every get and every delivery applies this rule.
//!
//! It gives the result that a command at the same time would have, so the removal of an expired message only reclaims
//! its space. Applying a command never uses it, because it depends on the clock of one broker.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use messages::{Error, Filters, MessageStore, StoredMessage};

use crate::codec::{Damaged, Reader, Writer};
use crate::seq_runs::SeqRuns;
use crate::timeline::{Downtime, Timeline};

/// The deadline of a message that never expires.
pub(crate) const NEVER: i64 = i64::MAX;

/// The time at which a replica serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Stream time.
    pub now_ns: i64,
    /// A downtime that may come from a wrong clock, and is not part of `now_ns`.
    pub unconfirmed: Option<Downtime>,
}

impl Moment {
    pub fn at(now_ns: i64) -> Moment {
        Moment {
            now_ns,
            unconfirmed: None,
        }
    }
}

/// The messages that have expired, and stay in the store only until their dead letters are copied.
#[derive(Debug, Default)]
pub struct Held {
    pub(crate) seqs: SeqRuns,
    pub(crate) bytes: u64,
    /// Grows whenever a message is added, so that the deliveries of a leader notice. It differs between replicas.
    pub(crate) additions: u64,
}

impl Held {
    pub(crate) fn add(&mut self, seq: u64, bytes: u64) {
        self.seqs.insert(seq..seq + 1);
        self.bytes += bytes;
        self.additions += 1;
    }

    pub(crate) fn remove(&mut self, seq: u64, bytes: u64) {
        self.seqs.remove(seq..seq + 1);
        self.bytes = match self.seqs.is_empty() {
            true => 0,
            false => self.bytes.saturating_sub(bytes),
        };
    }

    /// The last matching message at or before `up_to_seq` that is not held.
    pub(crate) fn previous_live(
        &self,
        store: &dyn MessageStore,
        filters: &Filters,
        mut up_to_seq: u64,
    ) -> Option<u64> {
        loop {
            let seq = store.last_matching(filters, up_to_seq)?;
            match self.seqs.run_of(seq) {
                Some(run) => up_to_seq = run.start.checked_sub(1)?,
                None => return Some(seq),
            }
        }
    }

    /// `seq` if it is not held, or else the last message of its subject before it that is not.
    pub(crate) fn live_version(&self, store: &dyn MessageStore, mut seq: u64) -> Option<u64> {
        if !self.seqs.contains(seq) {
            return Some(seq);
        }
        let subject = store.subject_of(seq)?;
        let filters = Filters::one(Bytes::copy_from_slice(subject));
        loop {
            seq = self.previous_live(store, &filters, seq.checked_sub(1)?)?;
            // A stored subject can contain wildcards, and then matches others as a filter.
            if store.subject_of(seq) == Some(subject) {
                return Some(seq);
            }
        }
    }

    /// `None` if no message is held.
    pub(crate) fn encode(&self) -> Option<Bytes> {
        (!self.seqs.is_empty()).then(|| {
            let mut out = Writer::default();
            self.seqs.encode(&mut out);
            out.u64(self.bytes);
            out.finish()
        })
    }

    pub(crate) fn decode(input: &mut Reader) -> Result<Held, Damaged> {
        Ok(Held {
            seqs: SeqRuns::decode(input)?,
            bytes: input.u64("held bytes")?,
            additions: 1,
        })
    }
}

/// The deadlines of a stream's messages, seen at one moment.
#[derive(Clone, Copy)]
pub struct Deadlines<'a> {
    /// 0 if the stream has no `max_age`.
    pub(crate) max_age_ns: i64,
    /// The deadlines of the messages that have a TTL, by sequence.
    pub(crate) ttls: &'a BTreeMap<u64, i64>,
    pub(crate) held: &'a Held,
    pub(crate) timeline: &'a Timeline,
    pub(crate) moment: Moment,
}

impl Deadlines<'_> {
    /// Whether a message has reached its TTL or the stream's `max_age`.
    ///
    /// # Errors
    /// [`Error::Withheld`] if that depends on an unconfirmed downtime.
    pub(crate) fn is_expired(&self, message: &StoredMessage) -> Result<bool, Error> {
        let seq = message.seq;
        let deadline_ns = self.deadline_ns(message);
        let left_ns = deadline_ns.saturating_sub(self.moment.now_ns);
        match self.moment.unconfirmed {
            _ if left_ns <= 0 || self.held.seqs.contains(seq) => Ok(true),
            Some(downtime) if seq < downtime.before_seq && left_ns <= downtime.length_ns => {
                Err(Error::Withheld { seq })
            }
            _ => Ok(false),
        }
    }

    fn deadline_ns(&self, message: &StoredMessage) -> i64 {
        let ttl_ns = self.ttls.get(&message.seq).copied();
        if self.max_age_ns == 0 || ttl_ns == Some(NEVER) {
            return ttl_ns.unwrap_or(NEVER);
        }
        let stored_ns = self.timeline.stored_at(message.seq, message.time_ns);
        let aged_ns = stored_ns.saturating_add(self.max_age_ns);
        aged_ns.min(ttl_ns.unwrap_or(NEVER))
    }

    /// Whether a message has reached its TTL, or is held. This reads no message.
    pub(crate) fn is_past_ttl(&self, seq: u64) -> bool {
        let deadline_ns = self.ttls.get(&seq);
        deadline_ns.is_some_and(|it| *it <= self.moment.now_ns) || self.held.seqs.contains(seq)
    }

    /// The run of held messages around `seq`, or else `seq` alone.
    pub(crate) fn run_around(&self, seq: u64) -> Range<u64> {
        self.held.seqs.run_of(seq).unwrap_or(seq..seq + 1)
    }

    /// The sequence below which all messages have reached `max_age`.
    pub(crate) fn aged_below(&self, store: &dyn MessageStore) -> Result<u64, Error> {
        if self.max_age_ns == 0 {
            return Ok(0);
        }
        let youngest_ns = self.moment.now_ns.saturating_sub(self.max_age_ns);
        let first_seq = store.state().first_seq;
        if self.timeline.stored_at(first_seq, store.first_time_ns()) > youngest_ns {
            return Ok(0);
        }
        self.timeline
            .seq_stored_since(store, youngest_ns.saturating_add(1))
    }

    /// The messages from `from_seq` to below `end_seq` that are exempt from `max_age`, ascending.
    pub(crate) fn exempt(
        &self,
        from_seq: u64,
        end_seq: u64,
    ) -> impl DoubleEndedIterator<Item = u64> {
        let within = self.ttls.range(from_seq..end_seq.max(from_seq));
        within.filter_map(|(seq, deadline_ns)| (*deadline_ns == NEVER).then_some(*seq))
    }
}
