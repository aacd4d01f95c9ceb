//! Handles acks, NAKs, progress reports and terminations.

use bytes::Bytes;

use crate::consumer::ack::{AckToken, AckVerb};
use crate::consumer::action::{Action, Advisory};
use crate::consumer::config::AckPolicy;
use crate::consumer::progress::Fact;
use crate::consumer::source::MessageSource;

use super::Delivery;

/// Whether to send a confirmation to the reply subject of an ack.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Confirm,
    Silence,
}

impl Delivery {
    /// Handles an ack of any kind. `token` comes from the ack subject, and `reply` is empty if the ack has no reply
    /// subject.
    pub fn ack(
        &mut self,
        now_ns: i64,
        token: &AckToken,
        payload: &[u8],
        reply: Bytes,
        source: &dyn MessageSource,
        out: &mut Vec<Action>,
    ) {
        if token.stream_seq == 0 {
            return;
        }
        self.mark_used(now_ns);
        let verb = AckVerb::parse(payload);
        self.note_response(now_ns, token, &verb);
        if let Some(attempt) = self.redriven_attempt(token) {
            self.ack_redriven(now_ns, token, &verb, attempt, out);
            return self.respond_to_ack(now_ns, &verb, reply, source, out);
        }
        let is_undelivered = self.scheduler.is_undelivered(token.stream_seq, source);
        self.follow_worker(now_ns, token, &verb);
        let answer = match verb {
            // A former leader may have delivered the message. This leader will deliver it again, and that delivery can
            // be acknowledged.
            AckVerb::Ack | AckVerb::Terminate { .. } if is_undelivered => Answer::Silence,
            AckVerb::Next(request) if is_undelivered || self.state.is_dead(token.stream_seq) => {
                return self.pull(now_ns, request, reply, source, out);
            }
            // The dead letter may be stored already, so it cannot be withdrawn.
            _ if self.state.is_dead(token.stream_seq) => Answer::Confirm,
            AckVerb::Ack => self.acknowledge(now_ns, token, out),
            AckVerb::Next(request) => {
                self.acknowledge(now_ns, token, out);
                return self.pull(now_ns, request, reply, source, out);
            }
            AckVerb::Nak { .. } | AckVerb::InProgress if self.state.is_parked(token.stream_seq) => {
                Answer::Confirm
            }
            // This NAK is for an earlier delivery. Honouring it would take the message from its current worker, and
            // could free the key or use up the last attempt.
            AckVerb::Nak { .. } if self.gives_up_at_once() && self.is_superseded(token) => {
                Answer::Confirm
            }
            AckVerb::Nak { delay_ns } => self.nak(now_ns, token, delay_ns, out),
            AckVerb::InProgress => {
                self.liveness.note_ack(now_ns);
                self.in_progress(now_ns, token)
            }
            AckVerb::Terminate { reason } => {
                self.liveness.note_ack(now_ns);
                self.terminate(now_ns, token, reason, out)
            }
            AckVerb::Unknown => Answer::Confirm,
        };
        self.redelivery.limit(&self.config, &self.state);
        if answer == Answer::Confirm && !reply.is_empty() {
            out.push(Action::ConfirmAck { reply });
        }
    }

    fn acknowledge(&mut self, now_ns: i64, token: &AckToken, out: &mut Vec<Action>) -> Answer {
        let stream_seq = token.stream_seq;
        match self.config.ack_policy {
            AckPolicy::Explicit => {
                self.sample(now_ns, token, out);
                self.finish(now_ns, stream_seq);
                Answer::Confirm
            }
            AckPolicy::All => {
                if stream_seq > self.state.ack_floor().stream_seq {
                    self.note_ack(now_ns);
                    // The token may name a redelivery, which would put the floor above other pending messages.
                    let mut pending = self.state.pending().range(stream_seq..);
                    let consumer_seq = match (pending.next(), pending.next()) {
                        (Some((seq, acked)), Some(_)) if *seq == stream_seq => acked.consumer_seq,
                        _ => 0,
                    };
                    self.record(Fact::AckedThrough {
                        stream_seq,
                        consumer_seq,
                    });
                    self.redelivery.take_through(stream_seq);
                }
                Answer::Confirm
            }
            AckPolicy::None | AckPolicy::FlowControl => Answer::Silence,
        }
    }

    /// Records the ack of one pending or exhausted message.
    fn finish(&mut self, now_ns: i64, stream_seq: u64) {
        let is_pending = self.state.pending().contains_key(&stream_seq);
        if is_pending || self.state.exhausted().contains_key(&stream_seq) {
            self.note_ack(now_ns);
            self.redelivery.take(stream_seq);
            self.record(Fact::Acked {
                stream_seq,
                count: 1,
            });
        }
    }

    fn nak(
        &mut self,
        now_ns: i64,
        token: &AckToken,
        delay_ns: Option<i64>,
        out: &mut Vec<Action>,
    ) -> Answer {
        let stream_seq = token.stream_seq;
        let was_sent = token.consumer_seq <= self.state.delivered().consumer_seq;
        let pending = self.state.pending().get(&stream_seq).filter(|_| was_sent);
        let Some(deliveries) = pending.map(|it| it.deliveries) else {
            return Answer::Confirm;
        };
        out.push(Action::Advisory(Advisory::Nak {
            stream_seq,
            consumer_seq: token.consumer_seq,
            deliveries: token.deliveries,
        }));
        if self.gives_up_at_once() && self.is_exhausted(stream_seq) {
            self.give_up(now_ns, stream_seq, out);
            return Answer::Confirm;
        }
        let delay_ns = delay_ns.or_else(|| self.retry_delay_ns(now_ns, stream_seq, deliveries));
        let delay_ns = delay_ns.unwrap_or(0).max(0);
        self.free_slot(stream_seq);
        if delay_ns > 0 {
            let until_ns = &mut self.liveness.delayed_until_ns;
            *until_ns = now_ns.saturating_add(delay_ns).max(*until_ns);
            self.redelivery.take(stream_seq);
            self.note_delayed_nak(stream_seq);
        } else {
            self.redelivery.queue(stream_seq);
        }
        self.set_due(stream_seq, now_ns.saturating_add(delay_ns));
        Answer::Confirm
    }

    fn in_progress(&mut self, now_ns: i64, token: &AckToken) -> Answer {
        let stream_seq = token.stream_seq;
        if let Some(pending) = self.state.pending().get(&stream_seq).copied() {
            self.record(Fact::Rescheduled {
                stream_seq,
                time_ns: now_ns,
            });
            self.start_ack_wait(now_ns, stream_seq, pending.deliveries);
        }
        Answer::Confirm
    }

    fn terminate(
        &mut self,
        now_ns: i64,
        token: &AckToken,
        reason: &[u8],
        out: &mut Vec<Action>,
    ) -> Answer {
        let stream_seq = token.stream_seq;
        if self.has_dead_letter_stream() && self.state.pending().contains_key(&stream_seq) {
            self.add_dead_letter(now_ns, stream_seq, Some(reason));
        } else if self.config.ack_policy == AckPolicy::Explicit {
            self.finish(now_ns, stream_seq);
        } else if self.acknowledge(now_ns, token, out) == Answer::Silence {
            return Answer::Silence;
        }
        out.push(Action::Advisory(Advisory::Terminated {
            stream_seq,
            consumer_seq: token.consumer_seq,
            deliveries: token.deliveries,
            reason: String::from_utf8_lossy(reason).into_owned(),
        }));
        Answer::Confirm
    }

    /// Reports the configured share of acknowledgements.
    fn sample(&mut self, now_ns: i64, token: &AckToken, out: &mut Vec<Action>) {
        let percent = self.config.sample_percent().min(100);
        let Some(pending) = self
            .state
            .pending()
            .get(&token.stream_seq)
            .filter(|_| percent > 0)
        else {
            return;
        };
        self.sample_credit += percent;
        if self.sample_credit >= 100 {
            self.sample_credit -= 100;
            out.push(Action::Advisory(Advisory::Acked {
                stream_seq: token.stream_seq,
                consumer_seq: token.consumer_seq,
                deliveries: token.deliveries,
                ack_time_ns: now_ns.saturating_sub(pending.time_ns),
            }));
        }
    }
}
