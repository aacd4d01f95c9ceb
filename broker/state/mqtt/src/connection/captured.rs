//! Publishes that a stream captures. Each is admitted by the store, written to the stream, and only then published to the
//! store, routed and acknowledged. So one that either of them refuses has no effect.
//!
//! The publishes behind a captured one wait in the same queue, which keeps their order.
//!
//! A store of feature level 5 admits nothing. QoS 1 then goes to the stream at once. QoS 2 is first published to the store,
//! which responds with the message id for the stream.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use wire::headers::{self, Builder};

use super::pending::{IDLE_CAPACITY, Pending};
use super::publish::{Capture, ack_kind, request_publish};
use super::replies::STORE_REFUSED;
use super::{Host, Machine, Phase};
use crate::capture::{Stream, Verdict};
use crate::packet::{AckKind, Error, Reason, Version};
use crate::session::{Message, Outcome, QoS, Request, Space};

const MESSAGE_ID: &str = "Nats-Msg-Id";
const REFUSED: Error = Error::new(Reason::QuotaExceeded, "a stream refused a message");
pub(super) const UNAVAILABLE: Error = Error::new(
    Reason::ServerUnavailable,
    "the stream that captures a message is unavailable",
);

#[derive(Default)]
pub(super) struct Captures {
    /// What has passed admission, in the order of its packets. The first entry waits for a stream.
    queue: VecDeque<Queued>,
    held_bytes: usize,
    last_write: u64,
    /// By the number of the write, until its publish is first in the queue.
    verdicts: BTreeMap<u64, Verdict>,
    /// A publish will not be acknowledged, so no later one may be. The device repeats them all.
    has_failed: bool,
    /// The last request of a closed connection, which must follow its publishes.
    disconnect: Option<Request<'static>>,
}

pub(super) enum Queued {
    Captured(Captured),
    /// A publish for the store alone, with its packet identifier.
    Uncaptured(Message<Bytes>, u16),
    /// It needs neither the store nor a stream.
    Ready(Pending),
}

pub(super) struct Captured {
    stream: Stream,
    /// As the stream gets it.
    message: Message<Bytes>,
    /// The header block of all other copies.
    marked: Bytes,
    packet_id: u16,
    capture: Capture,
    /// The store has it already.
    is_published: bool,
    ticket: Option<u64>,
    /// The number of its write, once that has begun.
    write: u64,
}

impl Captured {
    pub fn size(&self) -> usize {
        self.message.size() + self.marked.len()
    }

    fn marked(&self) -> Message<&[u8]> {
        Message {
            headers: &self.marked[..],
            ..self.message.borrowed()
        }
    }

    fn for_stream(&self) -> Message<Bytes> {
        let mut message = self.message.clone();
        if let Some(ticket) = self.ticket
            && headers::get(&message.headers, MESSAGE_ID).is_none()
        {
            message.headers = Builder::extending(&message.headers)
                .add(MESSAGE_ID, format!("mqtt-{ticket:x}"))
                .build()
                .into();
        }
        message
    }
}

impl Queued {
    pub fn size(&self) -> usize {
        match self {
            Queued::Captured(captured) => captured.size(),
            Queued::Uncaptured(message, _) => message.size(),
            Queued::Ready(pending) => pending.held_bytes(),
        }
    }
}

impl Captures {
    /// Removes the first entry, unless it still waits for its stream. One without a write counts as committed.
    fn pop_decided(&mut self) -> Option<(Queued, Verdict)> {
        let verdict = match self.queue.front() {
            Some(Queued::Captured(captured)) => self.verdicts.remove(&captured.write)?,
            Some(_) => Verdict::Committed,
            None => {
                self.queue.shrink_to(IDLE_CAPACITY);
                return None;
            }
        };
        let queued = self.queue.pop_front()?;
        self.held_bytes -= queued.size();
        Some((queued, verdict))
    }
}

/// Copies a message and one more header block into a single allocation.
pub(super) fn to_owned(message: &Message<&[u8]>, block: &[u8]) -> (Message<Bytes>, Bytes) {
    let parts = [
        message.subject,
        message.reply,
        message.headers,
        message.payload,
        block,
    ];
    let mut rest = Bytes::from(parts.concat());
    let owned = Message {
        subject: rest.split_to(message.subject.len()),
        reply: rest.split_to(message.reply.len()),
        headers: rest.split_to(message.headers.len()),
        payload: rest.split_to(message.payload.len()),
        qos: message.qos,
        retain: message.retain,
        expiry_seconds: message.expiry_seconds,
    };
    (owned, rest)
}

impl Machine {
    pub(super) fn queued(&self) -> usize {
        self.captures.as_ref().map_or(0, |it| it.queue.len())
    }

    /// Whether a captured publish is under way, so that later ones must be [queued](Machine::enqueue).
    #[inline]
    pub(super) fn is_capturing(&self) -> bool {
        self.pending.has_admissions() || self.queued() > 0
    }

    pub(super) fn has_failed_capture(&self) -> bool {
        self.captures.as_ref().is_some_and(|it| it.has_failed)
    }

    /// The size of the publishes that wait in this connection, and are not on their way to the store.
    pub fn held_bytes(&self) -> usize {
        self.pending.held_bytes() + self.captures.as_ref().map_or(0, |it| it.held_bytes)
    }

    /// `marked` is the message's header block with the stream's mark.
    pub(super) fn capture(
        &mut self,
        stream: Stream,
        message: &Message<&[u8]>,
        marked: &[u8],
        packet_id: u16,
        host: &mut impl Host,
    ) {
        let space = host.space();
        let (owned, marked) = to_owned(message, marked);
        let mut captured = Captured {
            stream,
            message: owned,
            marked,
            packet_id,
            capture: space.map_or(Capture::Unadmitted, |_| Capture::Admitted),
            is_published: false,
            ticket: None,
            write: 0,
        };
        match (message.qos, space) {
            (QoS::AtLeastOnce, None | Some(Space::Ample)) => {
                return self.enqueue(Queued::Captured(captured), host);
            }
            (_, None) => {
                captured.is_published = true;
                request_publish(&captured.marked(), packet_id, Capture::Unadmitted, host);
            }
            (qos, Some(_)) => host.request(&Request::Admit {
                subject: message.subject,
                size: captured.marked().size(),
                qos,
                retain: message.retain,
                packet_id,
            }),
        }
        self.pending.push(Pending::Admission(Box::new(captured)));
    }

    pub(super) fn enqueue(&mut self, queued: Queued, host: &mut impl Host) {
        match self.pending.has_admissions() {
            true => self.pending.push(Pending::Behind(Box::new(queued))),
            false => self.pass_admission(queued, host),
        }
    }

    /// Acts on the store's response to a [`Pending::Admission`].
    pub(super) fn admitted(
        &mut self,
        mut captured: Captured,
        outcome: Outcome,
        host: &mut impl Host,
    ) {
        let kind = ack_kind(captured.message.qos);
        let id = captured.packet_id;
        let is_new = match outcome {
            Outcome::Ticket { ticket, is_new } => {
                captured.ticket = Some(ticket);
                is_new
            }
            // For QoS 2, the store may be that of an outdated cluster, which issues no tickets. The publish will be
            // acknowledged, so it must be written. A duplicate is better than a loss.
            Outcome::Done | Outcome::NoSubscribers => true,
            Outcome::Duplicate => false,
            Outcome::Committed => {
                let ack = Pending::Ack(kind, id, Reason::Success);
                return self.pass_admission(Queued::Ready(ack), host);
            }
            Outcome::QuotaExceeded if self.format.version == Version::V5 => {
                self.unreleased.remove(&id);
                let ack = Pending::Ack(kind, id, Reason::QuotaExceeded);
                return self.pass_admission(Queued::Ready(ack), host);
            }
            Outcome::QuotaExceeded => {
                self.pass_admission(Queued::Ready(Pending::Failure(STORE_REFUSED)), host);
                // Earlier publishes are completed, but no later one reaches a stream.
                self.captures.get_or_insert_default().has_failed = true;
                return;
            }
            // Only a connection that has lost its session gets these.
            Outcome::NotFound | Outcome::Detached => return,
        };
        if captured.is_published && is_new {
            host.publish(&self.copy_of(&captured.marked()).routed());
        }
        captured.is_published |= !is_new;
        self.pass_admission(Queued::Captured(captured), host);
    }

    /// Begins the write of a captured publish, and appends the entry to the queue.
    pub(super) fn pass_admission(&mut self, mut queued: Queued, host: &mut impl Host) {
        let captures = self.captures.get_or_insert_default();
        if captures.has_failed {
            return discard(queued, host);
        }
        if let Queued::Captured(captured) = &mut queued {
            captures.last_write += 1;
            captured.write = captures.last_write;
            let stream = captured.stream.clone();
            host.write_to_stream(stream, captured.for_stream(), captured.write);
        }
        captures.held_bytes += queued.size();
        captures.queue.push_back(queued);
    }

    pub(super) fn written(&mut self, number: u64, verdict: Verdict) {
        if let Some(captures) = &mut self.captures {
            captures.verdicts.insert(number, verdict);
        }
    }

    /// Continues with the publishes that no longer wait for a stream.
    #[inline]
    pub(super) fn advance_captures(&mut self, host: &mut impl Host) {
        while let Some(decided) = self.captures.as_mut().and_then(|it| it.pop_decided()) {
            match decided {
                (Queued::Captured(captured), verdict) => self.conclude(&captured, verdict, host),
                (Queued::Uncaptured(message, packet_id), _) => {
                    self.submit(&message.borrowed(), packet_id, Capture::None, host);
                }
                (Queued::Ready(pending), _) => self.pending.push(pending),
            }
        }
    }

    fn conclude(&mut self, captured: &Captured, verdict: Verdict, host: &mut impl Host) {
        let kind = ack_kind(captured.message.qos);
        let id = captured.packet_id;
        let can_refuse = self.format.version == Version::V5 && self.phase == Phase::Connected;
        match verdict {
            Verdict::Committed if captured.is_published => {
                if let Some(ticket) = captured.ticket {
                    host.request(&Request::Committed(id, ticket));
                }
                self.pending.push(Pending::Ack(kind, id, Reason::Success));
            }
            Verdict::Committed => self.submit(&captured.marked(), id, captured.capture, host),
            Verdict::Refused if can_refuse && kind == AckKind::PubRec => {
                self.ask(&Request::Release(id), Pending::RefusalRelease(id), host);
            }
            Verdict::Refused if can_refuse => {
                self.pending.push(Pending::Ack(kind, id, REFUSED.reason));
            }
            Verdict::Refused => self.fail_in_turn(REFUSED, host),
            Verdict::Unknown => self.fail_in_turn(UNAVAILABLE, host),
        }
    }

    fn fail_in_turn(&mut self, error: Error, host: &mut impl Host) {
        self.pending.push(Pending::Failure(error));
        self.abandon_captures(host);
    }

    /// Gives up every queued publish, and those that are still being admitted.
    pub(super) fn abandon_captures(&mut self, host: &mut impl Host) {
        let captures = self.captures.get_or_insert_default();
        captures.has_failed = true;
        captures.held_bytes = 0;
        for queued in captures.queue.drain(..) {
            discard(queued, host);
        }
    }

    /// Sends the connection's last request, as soon as the store has been sent all of its publishes.
    pub(super) fn leave(
        &mut self,
        publish_will: bool,
        expiry_seconds: Option<u32>,
        host: &mut impl Host,
    ) {
        let disconnect = Request::Disconnect {
            publish_will,
            expiry_seconds,
        };
        if !self.is_capturing() {
            return host.request(&disconnect);
        }
        // The device's next connection may take the session over first, which would publish the will.
        if !publish_will {
            host.request(&Request::DropWill);
        }
        self.captures.get_or_insert_default().disconnect = Some(disconnect);
    }

    /// Completes [`Machine::leave`].
    #[inline]
    pub(super) fn leave_if_due(&mut self, host: &mut impl Host) {
        if self.phase == Phase::Closed
            && !self.is_capturing()
            && let Some(disconnect) = self.captures.as_mut().and_then(|it| it.disconnect.take())
        {
            host.request(&disconnect);
        }
    }
}

/// A device repeats no QoS 0 publish, so that is still routed.
fn discard(queued: Queued, host: &mut impl Host) {
    if let Queued::Ready(Pending::Copy(copy)) = queued {
        host.publish(&copy.routed());
    }
}
