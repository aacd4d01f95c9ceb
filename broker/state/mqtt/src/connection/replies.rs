//! Acknowledgements. They leave in the order of their packets, each once the store has answered.

use std::sync::Arc;

use super::captured::{PublishAck, Undecided, Wait};
use super::{Feed, Host, Machine, Phase};
use crate::packet::{AckKind, Error, Reason, Version, encode};
use crate::session::{Outcome, QoS, Request};

/// The queue of an idle connection shrinks to this.
pub(super) const IDLE_CAPACITY: usize = 4;

/// What is owed to the client.
pub(super) enum Pending {
    // These wait for one answer each.
    Nothing,
    AtMostOnce,
    AtLeastOnce {
        packet_id: u16,
        /// Somebody outside the store has taken the message.
        is_routed: bool,
        /// The number of its write to a stream.
        write: Option<u64>,
    },
    ExactlyOnce(u16, Box<Undecided>),
    /// See [`Wait::Release`].
    RefusalRelease,
    /// PUBREL or PUBCOMP.
    Step(AckKind, u16),
    Subscribe {
        feed: Arc<Feed>,
        qos: QoS,
    },
    Unsubscribe,
    // These wait only for their turn.
    Forbidden(AckKind, u16),
    FilterRefused(Reason),
    SubAck(u16),
    UnsubAck(u16),
}

impl Pending {
    fn is_ready(&self) -> bool {
        use Pending::*;
        matches!(
            self,
            Forbidden(..) | FilterRefused(_) | SubAck(_) | UnsubAck(_)
        )
    }
}

impl Machine {
    /// Whether QoS 2 messages wait for the store's answer before they go to NATS subscribers. A closed connection must still
    /// [handle](Machine::handle) those answers: when the client sends the message again, it is a duplicate.
    pub fn holds_messages(&self) -> bool {
        let mut pending = self.pending.iter();
        pending.any(|pending| matches!(pending, Pending::ExactlyOnce(..)))
    }

    pub(super) fn ask(&mut self, request: &Request<'_>, pending: Pending, host: &mut impl Host) {
        debug_assert!(request.is_answered() && !pending.is_ready());
        host.request(request);
        self.pending.push_back(pending);
    }

    /// Replies without asking the store.
    pub(super) fn reply(&mut self, pending: Pending, host: &mut impl Host) {
        self.pending.push_back(pending);
        self.send_ready(host);
    }

    pub(super) fn answer(&mut self, outcome: Outcome, host: &mut impl Host) -> Result<(), Error> {
        let Some(pending) = self.pending.pop_front() else {
            return Ok(());
        };
        if outcome == Outcome::Detached && self.phase == Phase::Connected {
            self.phase = Phase::Detached;
        }
        let result = self.settle(pending, outcome, host);
        if result.is_err() {
            // No later acknowledgement may overtake the one that is withheld.
            self.phase = Phase::Detached;
        }
        self.send_ready(host);
        result?;
        self.send_held_acks(host)
    }

    fn settle(
        &mut self,
        pending: Pending,
        outcome: Outcome,
        host: &mut impl Host,
    ) -> Result<(), Error> {
        let is_refused = outcome == Outcome::QuotaExceeded;
        match pending {
            Pending::AtMostOnce => {
                self.unanswered_qos0 -= 1;
                self.answered_qos0_ms = Some((self.settings.clock)());
            }
            Pending::AtLeastOnce {
                packet_id,
                is_routed,
                write,
            } => {
                let wait = write.map_or(Wait::Nothing, Wait::Write);
                self.acknowledge(AckKind::PubAck, packet_id, outcome, is_routed, wait, host)?;
            }
            Pending::ExactlyOnce(id, undecided) => {
                let Undecided { copy, captured } = *undecided;
                let is_new = matches!(
                    outcome,
                    Outcome::Done | Outcome::NoSubscribers | Outcome::Ticket { is_new: true, .. }
                );
                let is_routed = is_new && host.publish(&copy.routed());
                if is_refused {
                    self.unreleased.remove(&id);
                }
                let wait = captured.map_or(Wait::Nothing, |(stream, message)| {
                    self.begin_write_once(stream, message, id, outcome, host)
                });
                self.acknowledge(AckKind::PubRec, id, outcome, is_routed, wait, host)?;
            }
            Pending::RefusalRelease => self.refusal_released(),
            Pending::Step(kind, id) => {
                let reason = match outcome {
                    Outcome::NotFound => Reason::PacketIdentifierNotFound,
                    _ => Reason::Success,
                };
                self.write_ack(kind, id, reason, host);
            }
            Pending::Subscribe { feed, qos } => {
                self.reasons.push(match is_refused {
                    true => Reason::QuotaExceeded,
                    false => Reason::granted(qos),
                });
                self.subscription_answered(&feed, is_refused, host);
            }
            Pending::Unsubscribe => self.reasons.push(match outcome {
                Outcome::NotFound => Reason::NoSubscriptionExisted,
                _ => Reason::Success,
            }),
            Pending::Nothing
            | Pending::Forbidden(..)
            | Pending::FilterRefused(_)
            | Pending::SubAck(_)
            | Pending::UnsubAck(_) => {}
        }
        Ok(())
    }

    fn acknowledge(
        &mut self,
        kind: AckKind,
        packet_id: u16,
        outcome: Outcome,
        is_routed: bool,
        wait: Wait,
        host: &mut impl Host,
    ) -> Result<(), Error> {
        let reason = match (outcome, self.format.version) {
            // 3.1.1 can only refuse by closing.
            (Outcome::QuotaExceeded, Version::V311) if self.phase == Phase::Connected => {
                return Err(Error::new(
                    Reason::QuotaExceeded,
                    "the session store refused a message",
                ));
            }
            (Outcome::QuotaExceeded, _) => Reason::QuotaExceeded,
            (Outcome::NoSubscribers, _) if !is_routed => Reason::NoMatchingSubscribers,
            _ => Reason::Success,
        };
        let ack = PublishAck {
            kind,
            packet_id,
            reason,
            wait,
        };
        self.queue_ack(ack, host);
        Ok(())
    }

    fn send_ready(&mut self, host: &mut impl Host) {
        let version = self.format.version;
        while self.pending.front().is_some_and(Pending::is_ready) {
            match self.pending.pop_front() {
                Some(Pending::Forbidden(kind, id)) => {
                    let ack = PublishAck {
                        kind,
                        packet_id: id,
                        reason: Reason::NotAuthorized,
                        wait: Wait::Nothing,
                    };
                    self.queue_ack(ack, host);
                }
                Some(Pending::FilterRefused(reason)) => self.reasons.push(reason),
                Some(Pending::SubAck(id)) => {
                    let reasons = std::mem::take(&mut self.reasons);
                    self.write(host, |out| encode::suback(out, version, id, &reasons));
                }
                Some(Pending::UnsubAck(id)) => {
                    let reasons = std::mem::take(&mut self.reasons);
                    self.write(host, |out| encode::unsuback(out, version, id, &reasons));
                }
                _ => {}
            }
        }
        if self.pending.is_empty() {
            self.pending.shrink_to(IDLE_CAPACITY);
        }
    }
}
