//! Keeps a delivery up to date with changes of the stream and of its configuration.

use std::sync::Arc;

use crate::consumer::action::{Action, Advisory};
use crate::consumer::config::{ConsumerConfig, DeliverPolicy};
use crate::consumer::feed::News;
use crate::consumer::progress::Fact;
use crate::consumer::redelivery::Redelivery;
use crate::consumer::source::MessageSource;

use super::{Delivery, Mode};
use crate::consumer::config::dead_letter::refusal;
use crate::error::ApiError;

/// The reason of [`Advisory::Terminated`] when the stream removed the message.
const REASON_REMOVED: &str = "Unacknowledged message was deleted";

impl Delivery {
    /// Records that the consumer was taken over from an earlier leader.
    pub fn take_over(&mut self, now_ns: i64) {
        if let Some(throttle) = &mut self.throttle {
            throttle.empty(now_ns);
        }
        self.take_over_push(now_ns);
    }

    /// Applies the changes to matching messages since the last call. Call it before anything else whenever the source
    /// has changed.
    pub fn catch_up(&mut self, news: &News<'_>, source: &dyn MessageSource, out: &mut Vec<Action>) {
        let has_unfinished = self.has_unfinished();
        let (scheduler, cx) = self.scheduling(source);
        scheduler.count(news, has_unfinished, &cx);
        if has_unfinished && *news.removed_within.start() < self.scheduler.next_seq() {
            self.follow_first_seq(source);
            subject::work::add(news.removed.len());
            for &seq in news.removed {
                if seq < self.scheduler.next_seq() {
                    self.forget(seq, out);
                }
            }
        }
    }

    /// Resynchronizes with the stream after changes that were not reported individually.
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
        let (scheduler, mut cx) = self.scheduling(source);
        scheduler.resync(&mut cx);
    }

    /// Whether the consumer has pending, exhausted or waiting messages behind its cursor, whose removal it must handle.
    pub fn has_unfinished(&self) -> bool {
        !self.state.pending().is_empty()
            || !self.state.exhausted().is_empty()
            || self.state.lanes().is_some_and(|lanes| !lanes.is_empty())
    }

    /// Records that a purge left nothing for this consumer below `first_seq`. Call it before reporting the removals.
    pub fn purged(&mut self, first_seq: u64) {
        self.record(Fact::Purged { first_seq });
        self.redelivery.take_through(first_seq.saturating_sub(1));
        self.redelivery.tidy(&self.config, &self.state);
    }

    /// Starts again at `next_seq`, as if the consumer had just been created there.
    pub fn reset(&mut self, now_ns: i64, next_seq: u64, source: &dyn MessageSource) {
        self.record(Fact::Reset {
            stream_seq: next_seq.saturating_sub(1),
        });
        self.redelivery = Redelivery::new(&self.config, &self.state);
        match &mut self.mode {
            Mode::Push(push) => push.restart(),
            Mode::Pull(pulls) => pulls.has_changed = true,
        }
        self.series = None;
        self.refused_run = None;
        self.isolation = None;
        self.issuer.reset();
        self.last_delivered_ns = None;
        self.last_acked_ns = None;
        let (scheduler, mut cx) = self.scheduling(source);
        scheduler.restart(&mut cx, now_ns);
    }

    /// After a reset, makes a `last_per_subject` consumer skip superseded messages again.
    pub fn skip_superseded(&mut self, now_ns: i64, source: &dyn MessageSource) {
        if self.config.deliver_policy == DeliverPolicy::LastPerSubject {
            self.record(Fact::LastPerSubject {
                stream_seq: source.last_seq(),
            });
            self.follow_config(now_ns, source);
        }
    }

    /// Refuses an update that widens the filters while messages wait in lanes, because the cursor has already passed
    /// the backlog of the added subjects. The delivery must not run between this check and the update.
    pub fn check_filters(&self, new: &ConsumerConfig) -> Result<(), ApiError> {
        let is_covered = |filter: &str| {
            let mut old = self.config.filters().peekable();
            old.peek().is_none()
                || old.any(|old| subject::is_subset(filter.as_bytes(), old.as_bytes()))
        };
        let is_narrower = match new.filters().next() {
            None => is_covered(">"),
            Some(_) => new.filters().all(is_covered),
        };
        if is_narrower || self.state.lanes().is_none_or(|lanes| lanes.is_empty()) {
            return Ok(());
        }
        Err(refusal(
            "filter subjects cannot be added while messages wait for their key, tenant or priority; let the consumer catch up, or create another one",
        ))
    }

    /// Applies a new configuration. `source` must already use the new filters.
    pub fn update_config(
        &mut self,
        now_ns: i64,
        config: Arc<ConsumerConfig>,
        max_message_bytes: u64,
        source: &dyn MessageSource,
    ) {
        self.redelivery.reschedule(&config, &self.state);
        self.pace.update(&config, max_message_bytes);
        match &mut self.mode {
            Mode::Push(push) => {
                if push.set_deliver_subject(&config) {
                    // The former subscribers will not acknowledge anything more.
                    self.redelivery.queue_all(&config, &self.state);
                }
            }
            // A pin of the old policy does not carry over.
            Mode::Pull(pulls) if config.priority_policy != self.config.priority_policy => {
                pulls.pinning = Default::default();
                pulls.has_changed = true;
            }
            Mode::Pull(_) => {}
        }
        if config.pause_until != self.config.pause_until {
            self.liveness.resumed_ns = now_ns;
        }
        self.config = config;
        self.follow_config(now_ns, source);
    }

    pub(super) fn follow_config(&mut self, now_ns: i64, source: &dyn MessageSource) {
        let (scheduler, mut cx) = self.scheduling(source);
        scheduler.configure(&mut cx, now_ns);
        self.follow_rates(now_ns);
        self.retry_delays = self.config.retry_delays();
        self.follow_dead_letter_stream(now_ns);
        self.follow_blocking(now_ns);
    }

    /// Drops the unacknowledged messages that are below the stream's first sequence.
    pub(super) fn follow_first_seq(&mut self, source: &dyn MessageSource) {
        if !self.has_unfinished() {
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
