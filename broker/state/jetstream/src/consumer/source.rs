//! The interface through which a delivery reads its stream.

use messages::{Error, Filters, MessageStore, SeqList, StoredMessage};

use crate::deadlines::{Deadlines, Held};
use crate::timeline::Timeline;

/// The stream as one consumer sees it: an implementation is bound to the consumer's filters.
pub trait MessageSource {
    /// Sequence of the oldest message of the whole stream; last + 1 if it is empty.
    fn first_seq(&self) -> u64;

    /// The highest sequence the stream ever used; 0 if none.
    fn last_seq(&self) -> u64;

    /// The first sequence at or after `from_seq` that matches the filters.
    fn next_matching(&self, from_seq: u64) -> Result<Option<u64>, Error>;

    /// Like `next_matching`, but for `filters`, which must be a subset of the consumer's filters.
    fn next_in(&self, filters: &Filters, from_seq: u64) -> Option<u64>;

    /// The last sequence at or before `up_to_seq` that matches `filters`, which must be a subset of the consumer's.
    fn last_in(&self, filters: &Filters, up_to_seq: u64) -> Option<u64>;

    /// Like `count_matching`, but for `filters`, which must be a subset of the consumer's filters.
    fn count_in(&self, filters: &Filters, from_seq: u64) -> u64;

    /// The subject of a message, from the index. `None` if the message is gone or its subject was lost.
    fn subject_of(&self, seq: u64) -> Option<&[u8]>;

    /// The messages whose subject was lost to corruption, ascending.
    fn without_subject(&self) -> Vec<u64>;

    /// Whether the message with this sequence still exists.
    fn contains(&self, seq: u64) -> bool;

    /// The message with this sequence, if it still exists.
    fn get(&self, seq: u64) -> Result<Option<StoredMessage>, Error>;

    /// Whether a message that still exists has passed its deadline, and must not be delivered.
    fn is_expired(&self, message: &StoredMessage) -> Result<bool, Error>;

    /// The expired messages that the stream holds for dead letters; `None` if there are none.
    fn held(&self) -> Option<&Held> {
        None
    }

    /// How many messages at or after `from_seq` match the filters.
    fn count_matching(&self, from_seq: u64) -> u64;

    /// Sequence of the newest message that matches the filters.
    fn last_matching(&self) -> Option<u64>;

    /// The newest sequence, at or before `up_to_seq`, of each matching subject. `None` if the stream is known to have no
    /// other messages.
    fn last_per_subject(&self, up_to_seq: u64) -> Option<SeqList>;

    /// Sequence of the first message of the stream stored at or after `time_ns`; last + 1 if none.
    fn seq_at_time(&self, time_ns: i64) -> Result<u64, Error>;

    /// Whether the reply subject of a pull request has a subscriber.
    fn has_interest(&self, reply: &[u8]) -> bool;

    /// Whether the subscribers of this subject have too much unread data to be sent more.
    fn is_congested(&self, subject: &[u8]) -> bool;
}

/// The state of a subject's subscribers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    Nobody,
    Ready,
    Congested,
}

/// The ranges that are known, without a search, to have no matching message.
#[derive(Debug, Clone, Copy)]
pub struct Gaps {
    /// No message matches between these two sequences.
    pub between: (u64, u64),
    /// No message matches after this sequence.
    pub after: u64,
}

impl Gaps {
    pub const UNKNOWN: Gaps = Gaps {
        between: (0, 0),
        after: u64::MAX,
    };
}

/// A message store narrowed to a consumer's filters.
pub struct StoreSource<'a> {
    pub store: &'a dyn MessageStore,
    pub timeline: &'a Timeline,
    /// `None` if the stream has none, or if nothing is delivered from this source.
    pub deadlines: Option<Deadlines<'a>>,
    pub held: &'a Held,
    pub filters: &'a Filters,
    pub gaps: Gaps,
    pub reach: &'a dyn Fn(&[u8]) -> Reach,
}

impl MessageSource for StoreSource<'_> {
    fn first_seq(&self) -> u64 {
        self.store.state().first_seq.max(1)
    }

    fn last_seq(&self) -> u64 {
        self.store.last_seq()
    }

    fn next_matching(&self, from_seq: u64) -> Result<Option<u64>, Error> {
        let Gaps {
            between: (low, high),
            after,
        } = self.gaps;
        match from_seq {
            _ if from_seq > after => Ok(None),
            _ if from_seq > low => self
                .store
                .try_next_matching(self.filters, from_seq.max(high)),
            _ => self.store.try_next_matching(self.filters, from_seq),
        }
    }

    fn next_in(&self, filters: &Filters, from_seq: u64) -> Option<u64> {
        self.store.next_matching(filters, from_seq)
    }

    fn last_in(&self, filters: &Filters, up_to_seq: u64) -> Option<u64> {
        self.store.last_matching(filters, up_to_seq)
    }

    fn count_in(&self, filters: &Filters, from_seq: u64) -> u64 {
        self.store.count_matching(filters, from_seq)
    }

    fn subject_of(&self, seq: u64) -> Option<&[u8]> {
        self.store.subject_of(seq)
    }

    fn without_subject(&self) -> Vec<u64> {
        let mut damaged = self.store.damaged();
        damaged.retain(|seq| self.store.contains(*seq) && self.store.subject_of(*seq).is_none());
        damaged
    }

    fn contains(&self, seq: u64) -> bool {
        self.store.contains(seq)
    }

    fn get(&self, seq: u64) -> Result<Option<StoredMessage>, Error> {
        self.store.get(seq)
    }

    fn is_expired(&self, message: &StoredMessage) -> Result<bool, Error> {
        match &self.deadlines {
            Some(deadlines) => deadlines.is_expired(message),
            None => Ok(false),
        }
    }

    fn held(&self) -> Option<&Held> {
        (!self.held.seqs.is_empty()).then_some(self.held)
    }

    fn count_matching(&self, from_seq: u64) -> u64 {
        self.store.count_matching(self.filters, from_seq)
    }

    fn last_matching(&self) -> Option<u64> {
        self.held.previous_live(self.store, self.filters, u64::MAX)
    }

    fn last_per_subject(&self, up_to_seq: u64) -> Option<SeqList> {
        let needs_list = !self.store.is_one_per_subject(self.filters);
        let newest = needs_list.then(|| self.store.last_per_subject(self.filters, up_to_seq))?;
        if self.held.seqs.is_empty() {
            return Some(newest);
        }
        let live_version = |seq| self.held.live_version(self.store, seq);
        let mut seqs = Vec::from_iter(newest.iter().filter_map(live_version));
        seqs.sort_unstable();
        Some(SeqList::from_iter(seqs))
    }

    fn seq_at_time(&self, time_ns: i64) -> Result<u64, Error> {
        self.timeline.seq_at_time(self.store, time_ns)
    }

    fn has_interest(&self, reply: &[u8]) -> bool {
        (self.reach)(reply) != Reach::Nobody
    }

    fn is_congested(&self, subject: &[u8]) -> bool {
        (self.reach)(subject) == Reach::Congested
    }
}
