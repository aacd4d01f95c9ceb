//! Delivers redriven messages, which come before all others, and handles their acks.

use bytes::Bytes;
use messages::StoredMessage;

use super::Delivery;
use super::choice::Candidate;
use crate::consumer::ack::{AckToken, AckVerb};
use crate::consumer::action::{Action, Advisory};
use crate::consumer::config::AckPolicy;
use crate::consumer::config::dead_letter::{detail, refusal};
use crate::consumer::detached::{Attempt, Change, LetterId, Reason, Redriven};
use crate::consumer::progress::{Fact, Lease};
use crate::consumer::source::MessageSource;
use crate::error::ApiError;

/// How many due messages are searched for one whose key is free.
const SEARCHED_MAX: usize = 64;

impl Delivery {
    /// Queues the original of a dead letter. Does nothing if that dead letter was redriven before.
    pub fn redrive(&mut self, id: LetterId, message: StoredMessage) -> Result<(), ApiError> {
        let temporary = |why: &str| ApiError {
            code: 503,
            ..refusal(why)
        };
        if self.config.ack_policy != AckPolicy::Explicit {
            return Err(refusal("a redrive requires the ack policy explicit"));
        }
        if let Some(detached) = self.state.detached() {
            if detached.remembers(id) {
                return Ok(());
            }
            if detached.is_full() {
                return Err(temporary(
                    "the consumer has too many unfinished redriven messages or uncopied dead letters",
                ));
            }
            if detached.redriven().contains_key(&message.seq) {
                return Err(temporary(
                    "the consumer has not finished an earlier redrive of this message",
                ));
            }
        }
        let id = Some(id);
        self.record_change(Change::Redrive { id, message });
        Ok(())
    }

    pub(super) fn record_change(&mut self, change: Change) {
        self.record(Fact::Detached(Box::new(change)));
    }

    fn redriven(&self, stream_seq: u64) -> Option<&Redriven> {
        self.state.detached()?.redriven().get(&stream_seq)
    }

    /// The redriven message to send next.
    #[inline]
    pub(super) fn next_redriven(&self, now_ns: i64) -> Option<Candidate> {
        let detached = self.state.detached().filter(|_| self.has_slot())?;
        let due = detached.waiting().range(..=(now_ns, u64::MAX));
        let redriven = due
            .take(SEARCHED_MAX)
            .filter_map(|(_, stream_seq)| detached.redriven().get(stream_seq))
            .find(|redriven| self.may_send_redriven(&redriven.message))?;
        Some(Candidate {
            pick: None,
            message: redriven.message.clone(),
            deliveries: redriven.attempt.deliveries.saturating_add(1),
        })
    }

    /// With `order_by`, a message waits for its key. It also waits while its sequence names another lease.
    fn may_send_redriven(&self, message: &StoredMessage) -> bool {
        let Some(lanes) = self.scheduler.lanes() else {
            return true;
        };
        let leases = self.state.leases();
        let is_leased = leases.is_some_and(|leases| leases.all().contains_key(&message.seq));
        !is_leased && lanes.is_key_free(&message.subject)
    }

    /// Records the delivery of a redriven message, and leases its key until the ack wait ends.
    pub(super) fn record_redriven(
        &mut self,
        now_ns: i64,
        message: &StoredMessage,
        deliveries: u32,
        source: &dyn MessageSource,
    ) {
        let stream_seq = message.seq;
        let until_ns = now_ns.saturating_add(self.config.ack_wait_of_ns(deliveries));
        let attempt = Attempt {
            deliveries,
            consumer_seq: self.state.delivered().consumer_seq + 1,
            is_in_flight: true,
            deadline_ns: until_ns,
        };
        self.record_attempt(stream_seq, attempt);
        let lanes = self.scheduler.lanes_mut();
        if let Some(lane) = lanes.and_then(|lanes| lanes.withdraw_key(&message.subject, source)) {
            let lease = Some(Lease {
                lane,
                deliveries,
                until_ns,
            });
            self.record(Fact::Leased { stream_seq, lease });
        }
        self.take_token(now_ns, &message.subject, deliveries > 1);
        self.note_delivery(now_ns);
    }

    fn record_attempt(&mut self, stream_seq: u64, attempt: Attempt) {
        self.record_change(Change::Attempt {
            stream_seq,
            attempt,
        });
    }

    /// The state of the redriven message that an ack is for. After a reset the original may be pending too.
    #[inline]
    pub(super) fn redriven_attempt(&self, token: &AckToken) -> Option<Attempt> {
        let Redriven { message, attempt } = self.redriven(token.stream_seq)?;
        let is_for_original = attempt.consumer_seq != token.consumer_seq
            && self.state.pending().contains_key(&token.stream_seq);
        (message.time_ns == token.time_ns && !is_for_original).then_some(*attempt)
    }

    /// Handles an ack of any kind for a redriven message. Only an ack counts from any of its deliveries, so that a
    /// repeated termination of the original does not end the redrive.
    pub(super) fn ack_redriven(
        &mut self,
        now_ns: i64,
        token: &AckToken,
        verb: &AckVerb<'_>,
        attempt: Attempt,
        out: &mut Vec<Action>,
    ) {
        let stream_seq = token.stream_seq;
        let consumer_seq = token.consumer_seq;
        let deliveries = token.deliveries;
        let is_latest = attempt.deliveries > 0 && attempt.consumer_seq == consumer_seq;
        if is_latest && *verb != AckVerb::Unknown {
            self.follow_lease(now_ns, token, matches!(verb, AckVerb::InProgress));
        }
        match *verb {
            AckVerb::Ack | AckVerb::Next(_) => {
                self.note_ack(now_ns);
                self.record_change(Change::Finish { stream_seq });
            }
            _ if !is_latest => {}
            AckVerb::Nak { delay_ns } => {
                out.push(Action::Advisory(Advisory::Nak {
                    stream_seq,
                    consumer_seq,
                    deliveries,
                }));
                let delay_ns = delay_ns
                    .or_else(|| self.retry_delay_ns(now_ns, stream_seq, attempt.deliveries));
                let due_ns = now_ns.saturating_add(delay_ns.unwrap_or(0).max(0));
                self.retry_redriven(now_ns, stream_seq, attempt, due_ns, out);
            }
            AckVerb::InProgress => {
                self.liveness.note_ack(now_ns);
                let wait_ns = self.config.ack_wait_of_ns(attempt.deliveries);
                let extended = Attempt {
                    deadline_ns: now_ns.saturating_add(wait_ns),
                    ..attempt
                };
                self.record_attempt(stream_seq, extended);
            }
            AckVerb::Terminate { reason } => {
                self.liveness.note_ack(now_ns);
                let terminated = Reason::Terminated(detail(reason).into());
                self.fail_redriven(now_ns, stream_seq, terminated);
                out.push(Action::Advisory(Advisory::Terminated {
                    stream_seq,
                    consumer_seq,
                    deliveries,
                    reason: String::from_utf8_lossy(reason).into_owned(),
                }));
            }
            AckVerb::Unknown => {}
        }
    }

    /// Sends what follows an ack of a redriven message: the next messages, or the confirmation.
    pub(super) fn respond_to_ack(
        &mut self,
        now_ns: i64,
        verb: &AckVerb<'_>,
        reply: Bytes,
        source: &dyn MessageSource,
        out: &mut Vec<Action>,
    ) {
        match *verb {
            AckVerb::Next(request) => self.pull(now_ns, request, reply, source, out),
            _ if reply.is_empty() => {}
            _ => out.push(Action::ConfirmAck { reply }),
        }
    }

    /// Queues a message whose delivery has failed, unless that was its last.
    fn retry_redriven(
        &mut self,
        now_ns: i64,
        stream_seq: u64,
        attempt: Attempt,
        due_ns: i64,
        out: &mut Vec<Action>,
    ) {
        let limit = self.config.max_deliver;
        if limit > 0 && i64::from(attempt.deliveries) >= limit {
            self.fail_redriven(now_ns, stream_seq, Reason::MaxDeliver);
            out.push(Action::Advisory(Advisory::MaxDeliveries {
                stream_seq,
                deliveries: u64::from(attempt.deliveries),
            }));
            return;
        }
        let waiting = Attempt {
            is_in_flight: false,
            deadline_ns: due_ns,
            ..attempt
        };
        self.record_attempt(stream_seq, waiting);
    }

    /// The consumer has the only copy, so the dead letter waits even if no dead-letter stream is set.
    fn fail_redriven(&mut self, now_ns: i64, stream_seq: u64, reason: Reason) {
        self.record_change(Change::Fail {
            stream_seq,
            number: u64::try_from(now_ns).unwrap_or(0),
            reason,
        });
    }

    /// Takes back the delivery of a redriven message that reached no subscriber.
    pub(super) fn redriven_undelivered(&mut self, now_ns: i64, stream_seq: u64) {
        let Some(attempt) = self.redriven(stream_seq).map(|it| it.attempt) else {
            return;
        };
        if !attempt.is_in_flight || self.state.pending().contains_key(&stream_seq) {
            return;
        }
        let waiting = Attempt {
            deliveries: attempt.deliveries.saturating_sub(1),
            is_in_flight: false,
            deadline_ns: now_ns,
            ..attempt
        };
        self.record_attempt(stream_seq, waiting);
        if self.state.leases().is_some() {
            let lease = None;
            self.record(Fact::Leased { stream_seq, lease });
        }
    }

    /// Ends the ack waits of redriven messages that are over.
    #[inline]
    pub(super) fn expire_redriven(&mut self, now_ns: i64, out: &mut Vec<Action>) {
        while let Some(detached) = self.state.detached()
            && let Some(&(until_ns, stream_seq)) = detached.in_flight().first()
            && until_ns <= now_ns
            && let Some(attempt) = self.redriven(stream_seq).map(|it| it.attempt)
        {
            self.note_timeout(stream_seq, attempt.deliveries);
            self.retry_redriven(now_ns, stream_seq, attempt, until_ns, out);
        }
    }

    /// When the next ack wait or NAK delay of a redriven message ends.
    pub(super) fn next_redriven_ns(&self) -> Option<i64> {
        let detached = self.state.detached()?;
        let future = (self.pace.seen_ns().saturating_add(1), 0);
        let delayed = detached.waiting().range(future..).next();
        let timers = detached.in_flight().first().into_iter().chain(delayed);
        timers.map(|(deadline_ns, _)| *deadline_ns).min()
    }
}
