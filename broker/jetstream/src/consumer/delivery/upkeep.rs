//! How a delivery keeps up with changes of the stream and of its configuration.

use std::ops::RangeInclusive;
use std::sync::Arc;

use messages::SeqList;

use crate::consumer::action::{Action, Advisory};
use crate::consumer::config::{ConsumerConfig, DeliverPolicy};
use crate::consumer::progress::Fact;
use crate::consumer::redelivery::Redelivery;
use crate::consumer::source::MessageSource;

use super::{Delivery, Mode};

/// The reason of [`Advisory::Terminated`] when the stream removed the message.
const REASON_REMOVED: &str = "Unacknowledged message was deleted";

/// What happened to the messages that match a consumer's filters.
pub struct News<'a> {
    /// How many were stored, also of those that are gone again.
    pub added: u64,
    pub removed: &'a [u64],
    /// Contains all of `removed`.
    pub removed_within: RangeInclusive<u64>,
}

impl Delivery {
    /// Takes account of what happened to matching messages since the last call. Call it before anything else
    /// whenever the source has changed.
    pub fn catch_up(&mut self, news: &News<'_>, source: &dyn MessageSource, out: &mut Vec<Action>) {
        let (lowest, highest) = (*news.removed_within.start(), *news.removed_within.end());
        let until = self.state.last_per_subject_until();
        let mut undelivered = 0;
        if lowest >= self.next_seq.max(until + 1) {
            undelivered = news.removed.len() as u64;
        } else if highest >= self.next_seq || self.has_unacknowledged() {
            self.follow_first_seq(source);
            subject::work::add(news.removed.len());
            for &seq in news.removed {
                match seq < self.next_seq {
                    true => self.forget(seq, out),
                    false => undelivered += u64::from(seq > until || self.skip_list.contains(seq)),
                }
            }
        }
        self.num_pending = (self.num_pending + news.added).saturating_sub(undelivered);
        if self.starts_beyond_end {
            self.recount(source);
        }
    }

    /// Takes account of the source after changes that are not known one by one.
    pub fn resync(&mut self, source: &dyn MessageSource, out: &mut Vec<Action>) {
        self.follow_first_seq(source);
        let unacknowledged = self
            .state
            .pending()
            .keys()
            .chain(self.state.exhausted().keys());
        let gone: Vec<u64> = unacknowledged
            .copied()
            .filter(|seq| !source.contains(*seq))
            .collect();
        for stream_seq in gone {
            self.forget(stream_seq, out);
        }
        self.recount(source);
    }

    /// Whether the removal of a delivered message may concern it.
    pub fn has_unacknowledged(&self) -> bool {
        !self.state.pending().is_empty() || !self.state.exhausted().is_empty()
    }

    /// Tells that by a purge there is nothing for this consumer below `first_seq`, before the removals are told.
    pub fn purged(&mut self, first_seq: u64) {
        self.record(Fact::Purged { first_seq });
        self.redelivery.take_through(first_seq.saturating_sub(1));
        self.redelivery.tidy(&self.config, &self.state);
    }

    /// Starts again at `next_seq`, as if the consumer had just been created there.
    pub fn reset(&mut self, next_seq: u64, source: &dyn MessageSource) {
        self.record(Fact::Reset {
            stream_seq: next_seq.saturating_sub(1),
        });
        self.next_seq = self.state.next_seq();
        self.redelivery = Redelivery::new(&self.config, &self.state);
        match &mut self.mode {
            Mode::Push(push) => push.restart(),
            Mode::Pull(pulls) => pulls.has_changed = true,
        }
        self.last_delivered_ns = None;
        self.last_acked_ns = None;
        self.skipped_seq = 0;
        self.list_newest(source);
    }

    /// After a reset, has a `last_per_subject` consumer skip superseded messages again. Needs feature level 3.
    pub fn skip_superseded(&mut self, source: &dyn MessageSource) {
        if self.config.deliver_policy == DeliverPolicy::LastPerSubject {
            self.record(Fact::LastPerSubject {
                stream_seq: source.last_seq(),
            });
            self.list_newest(source);
        }
    }

    /// Takes a new configuration. The source is bound to its filters already.
    pub fn update_config(
        &mut self,
        config: Arc<ConsumerConfig>,
        max_message_bytes: u64,
        source: &dyn MessageSource,
    ) {
        self.redelivery.reschedule(&config, &self.state);
        self.pace.update(&config, max_message_bytes);
        match &mut self.mode {
            Mode::Push(push) => {
                if push.set_deliver_subject(&config) {
                    // Who listened before acknowledges nothing more.
                    self.redelivery.queue_all(&config, &self.state);
                }
            }
            // Whoever was pinned by the old rules asks again by the new ones.
            Mode::Pull(pulls) if config.priority_policy != self.config.priority_policy => {
                pulls.pinning = Default::default();
                pulls.has_changed = true;
            }
            Mode::Pull(_) => {}
        }
        self.config = config;
        self.follow_dead_letter_stream();
        self.list_newest(source);
    }

    /// Forgets what the stream has removed at its start.
    pub(super) fn follow_first_seq(&mut self, source: &dyn MessageSource) {
        if !self.has_unacknowledged() {
            return;
        }
        let first_seq = source.first_seq();
        let oldest_pending = self.state.pending().keys().next();
        let oldest_exhausted = self.state.exhausted().keys().next();
        if [oldest_pending, oldest_exhausted]
            .into_iter()
            .flatten()
            .any(|&seq| seq < first_seq)
        {
            self.purged(first_seq);
        }
    }

    /// Finds the messages that come first where each subject begins with its newest one.
    pub(super) fn list_newest(&mut self, source: &dyn MessageSource) {
        let until = self.state.last_per_subject_until();
        let newest = match self.next_seq <= until {
            true => source.last_per_subject(until),
            false => Vec::new(),
        };
        self.skip_list = newest
            .into_iter()
            .filter(|seq| *seq >= self.next_seq)
            .collect();
        self.count_pending(source);
    }

    /// Computes anew what is left to deliver. No older message takes the place of a newest one that is gone.
    fn recount(&mut self, source: &dyn MessageSource) {
        let is_left = |seq: &u64| *seq >= self.next_seq && source.contains(*seq);
        self.skip_list = SeqList::from_iter(self.skip_list.iter().filter(is_left));
        self.count_pending(source);
    }

    fn count_pending(&mut self, source: &dyn MessageSource) {
        let (next_seq, until) = (self.next_seq, self.state.last_per_subject_until());
        self.starts_beyond_end = next_seq.max(until + 1) > source.last_seq() + 1;
        let later = source.count_matching(next_seq.max(until + 1));
        self.num_pending = self.skip_list.len() + later;
    }

    /// Ends the wait for the ack of a message that left the stream.
    pub(super) fn forget(&mut self, stream_seq: u64, out: &mut Vec<Action>) {
        if let Some(pending) = self.state.pending().get(&stream_seq).copied() {
            out.push(Action::Advisory(Advisory::Terminated {
                stream_seq,
                consumer_seq: pending.consumer_seq,
                deliveries: u64::from(pending.deliveries),
                reason: REASON_REMOVED.to_owned(),
            }));
        } else if !self.state.exhausted().contains_key(&stream_seq) {
            return;
        }
        self.redelivery.take(stream_seq);
        self.record(Fact::Acked {
            stream_seq,
            count: 1,
        });
    }
}
