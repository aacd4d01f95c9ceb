//! Publishes that a stream captures. Their PUBACK or PUBREC waits for both the store and the stream, and later ones wait
//! behind it.
//!
//! QoS 1 goes to both at once. QoS 2 goes to the stream when the store has answered with its message id.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use wire::headers::{self, Builder};

use super::publish::NatsCopy;
use super::replies::{IDLE_CAPACITY, Pending};
use super::{Host, Machine, Phase};
use crate::capture::{Stream, Verdict};
use crate::packet::{AckKind, Error, Reason, Version};
use crate::session::{Message, Outcome, Request};

const MESSAGE_ID: &str = "Nats-Msg-Id";
const REFUSED: Error = Error::new(Reason::QuotaExceeded, "a stream refused a message");
pub(super) const UNAVAILABLE: Error = Error::new(
    Reason::ServerUnavailable,
    "the stream that captures a message is unavailable",
);

#[derive(Default)]
pub(super) struct Captures {
    last_write: u64,
    /// By the number of the write, until its acknowledgement is next.
    verdicts: BTreeMap<u64, Verdict>,
    /// The packet identifier and ticket of each QoS 2 write without a verdict.
    tickets: BTreeMap<u64, (u16, u64)>,
    acks: VecDeque<PublishAck>,
}

/// A PUBACK or PUBREC for which the store has answered.
#[derive(Clone, Copy)]
pub(super) struct PublishAck {
    pub kind: AckKind,
    pub packet_id: u16,
    pub reason: Reason,
    pub wait: Wait,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    Nothing,
    /// The write with this number.
    Write(u64),
    /// The store has to forget a refused QoS 2 publish before the client may reuse its packet identifier.
    Release,
}

/// A QoS 2 publish until the store has answered.
pub(super) struct Undecided {
    pub copy: NatsCopy,
    pub captured: Option<(Stream, Message<Bytes>)>,
}

impl Machine {
    pub(super) fn held_acks(&self) -> usize {
        self.captures.as_ref().map_or(0, |it| it.acks.len())
    }

    /// Returns the number of the write.
    pub(super) fn begin_write(
        &mut self,
        stream: Stream,
        message: Message<Bytes>,
        host: &mut impl Host,
    ) -> u64 {
        let captures = self.captures.get_or_insert_default();
        captures.last_write += 1;
        host.write_to_stream(stream, message, captures.last_write);
        captures.last_write
    }

    pub(super) fn begin_write_once(
        &mut self,
        stream: Stream,
        mut message: Message<Bytes>,
        packet_id: u16,
        outcome: Outcome,
        host: &mut impl Host,
    ) -> Wait {
        let ticket = match outcome {
            Outcome::Ticket { ticket, .. } => Some(ticket),
            // The store has issued no ticket; it may be that of an outdated cluster. The publish will be acknowledged, so
            // it must be written. A duplicate is better than a loss.
            Outcome::Done | Outcome::NoSubscribers | Outcome::Duplicate => None,
            Outcome::Committed | Outcome::NotFound | Outcome::QuotaExceeded | Outcome::Detached => {
                return Wait::Nothing;
            }
        };
        if let Some(ticket) = ticket
            && headers::get(&message.headers, MESSAGE_ID).is_none()
        {
            let id = format!("mqtt-{ticket:x}");
            message.headers = Builder::extending(&message.headers)
                .add(MESSAGE_ID, id)
                .build()
                .into();
        }
        let number = self.begin_write(stream, message, host);
        let tickets = &mut self.captures.get_or_insert_default().tickets;
        tickets.extend(ticket.map(|ticket| (number, (packet_id, ticket))));
        Wait::Write(number)
    }

    /// Writes the acknowledgement, or keeps it for [`Machine::send_held_acks`].
    #[inline]
    pub(super) fn queue_ack(&mut self, ack: PublishAck, host: &mut impl Host) {
        match &mut self.captures {
            Some(it) if ack.wait != Wait::Nothing || !it.acks.is_empty() => it.acks.push_back(ack),
            _ => self.write_ack(ack.kind, ack.packet_id, ack.reason, host),
        }
    }

    pub(super) fn written(
        &mut self,
        number: u64,
        verdict: Verdict,
        host: &mut impl Host,
    ) -> Result<(), Error> {
        let captures = self.captures.get_or_insert_default();
        captures.verdicts.insert(number, verdict);
        if let Some((packet_id, ticket)) = captures.tickets.remove(&number)
            && verdict == Verdict::Committed
        {
            host.request(&Request::Committed(packet_id, ticket));
        }
        self.send_held_acks(host)
    }

    /// Ends [`Wait::Release`].
    pub(super) fn refusal_released(&mut self) {
        if let Some(ack) = self.captures.as_mut().and_then(|it| it.acks.front_mut()) {
            self.unreleased.remove(&ack.packet_id);
            ack.wait = Wait::Nothing;
        }
    }

    pub(super) fn send_held_acks(&mut self, host: &mut impl Host) -> Result<(), Error> {
        while self.phase == Phase::Connected
            && let Some(captures) = &mut self.captures
        {
            let Some(ack) = captures.acks.front_mut() else {
                captures.acks.shrink_to(IDLE_CAPACITY);
                break;
            };
            let (kind, id) = (ack.kind, ack.packet_id);
            match ack.wait {
                Wait::Nothing => {}
                Wait::Release => break,
                Wait::Write(number) => match captures.verdicts.remove(&number) {
                    None => break,
                    Some(Verdict::Committed) => {}
                    Some(Verdict::Refused) if self.format.version == Version::V5 => {
                        ack.reason = REFUSED.reason;
                        if kind == AckKind::PubRec {
                            ack.wait = Wait::Release;
                            self.ask(&Request::Release(id), Pending::RefusalRelease, host);
                            break;
                        }
                    }
                    // The acknowledgement stays first in the queue, so that no later one is sent.
                    Some(Verdict::Refused) => return Err(REFUSED),
                    Some(Verdict::Unknown) => return Err(UNAVAILABLE),
                },
            }
            let reason = ack.reason;
            captures.acks.pop_front();
            self.write_ack(kind, id, reason, host);
        }
        Ok(())
    }
}
