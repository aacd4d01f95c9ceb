//! Changes to a consumer's state, as an ordered list of facts for the stream's log.

use std::sync::Arc;

use bytes::Bytes;

use crate::codec::{Damaged, Reader, Writer};
use crate::consumer::config::dead_letter::MAX_DETAIL_BYTES;
use crate::consumer::detached::Change;

/// Most messages that one fact may cover. This bounds the work of applying a fact.
pub const MAX_RUN: u64 = 4096;
/// Most facts in one progress.
pub const MAX_FACTS: usize = 16_384;

/// Longest key of a lane: a stored subject, and a byte for its priority class.
const MAX_LANE_KEY_BYTES: usize = u16::MAX as usize + 1;
/// In [`Fact::weight`], this many bytes of a lane's key or a termination reason count as one more fact.
const TEXT_BYTES_PER_FACT: usize = 32;

/// Identifies a [lane](super::Scheduling::lane_of).
pub type LaneKey = Arc<[u8]>;

/// Why a pending message is not in flight, and so takes no slot of `max_ack_pending`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The message waits for a retry, after a NAK or an ack timeout.
    Delayed,
    /// The message reached `max_deliver`, and blocks its key.
    Blocked,
    /// The message was blocked, and may be delivered once more.
    Released,
}

impl Hold {
    pub(super) const ALL: [Hold; 3] = [Hold::Delayed, Hold::Blocked, Hold::Released];

    pub(super) fn write(out: &mut Writer, hold: Option<Hold>) {
        out.u8(hold.map_or(0, |hold| hold as u8 + 1));
    }

    pub(super) fn read(input: &mut Reader) -> Result<Option<Hold>, Damaged> {
        let Some(index) = input.u8("hold")?.checked_sub(1) else {
            return Ok(None);
        };
        let hold = Hold::ALL.get(usize::from(index)).copied();
        hold.map(Some).ok_or_else(|| input.damaged("hold"))
    }
}

/// Reserves a key for a worker that is still processing a message which was settled or removed in the meantime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    pub lane: LaneKey,
    /// The delivery count of the delivery that the worker is processing.
    pub deliveries: u32,
    /// When the worker's ack wait ends, in stream time.
    pub until_ns: i64,
}

impl Lease {
    pub(super) fn write(out: &mut Writer, lease: &Lease) {
        out.bytes(&lease.lane);
        out.u64(u64::from(lease.deliveries));
        out.i64(lease.until_ns);
    }

    pub(super) fn read(input: &mut Reader) -> Result<Lease, Damaged> {
        Ok(Lease {
            lane: lane_key(input)?,
            deliveries: deliveries(input)?,
            until_ns: input.i64("lease end")?,
        })
    }
}

/// One change to a consumer's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// `count` messages were delivered for the first time, with consecutive sequences.
    Delivered {
        stream_seq: u64,
        consumer_seq: u64,
        count: u64,
        time_ns: i64,
    },
    /// A message was delivered again; `deliveries` counts all of its deliveries.
    Redelivered {
        stream_seq: u64,
        consumer_seq: u64,
        deliveries: u32,
        time_ns: i64,
    },
    /// `count` consecutive messages are done: acknowledged, terminated, or gone from the stream.
    Acked { stream_seq: u64, count: u64 },
    /// Acknowledges every message up to `stream_seq`. `consumer_seq` is the new ack floor. If it is 0, the floor moves
    /// to just below the first message that stays pending.
    AckedThrough { stream_seq: u64, consumer_seq: u64 },
    /// Restarts the ack wait of a pending message at `time_ns`, such as after a progress report or a NAK.
    Rescheduled { stream_seq: u64, time_ns: i64 },
    /// A delivery reached no subscriber, so it does not count towards `max_deliver`.
    Undelivered { stream_seq: u64 },
    /// A pending message reached `max_deliver`, and is no longer pending.
    Exhausted { stream_seq: u64 },
    /// A pending message becomes a [`DeadLetter`](super::DeadLetter).
    Died {
        stream_seq: u64,
        number: u64,
        termination: Option<Arc<str>>,
    },
    /// The dead-letter stream has stored the message, which counts as its ack.
    DeadLetterStored { stream_seq: u64 },
    /// There is nothing for this consumer up to `stream_seq`.
    Skipped { stream_seq: u64 },
    /// Everything below `first_seq` has left the stream.
    Purged { first_seq: u64 },
    /// The consumer starts again after `stream_seq`, as if it had just been created.
    Reset { stream_seq: u64 },
    /// After a reset: up to `stream_seq`, only the newest message of each subject is delivered.
    LastPerSubject { stream_seq: u64 },
    /// The cursor passed this message, which is now the head of a new lane.
    Deferred { stream_seq: u64, lane: LaneKey },
    /// The head of a lane was delivered. `next_seq` is the new head; without one the lane closes.
    HeadDelivered {
        stream_seq: u64,
        consumer_seq: u64,
        time_ns: i64,
        next_seq: Option<u64>,
    },
    /// The head of a lane was removed from the stream, or no longer matches the consumer's filters.
    HeadSkipped {
        stream_seq: u64,
        next_seq: Option<u64>,
    },
    /// Sets or ends the hold of a pending message.
    Held { stream_seq: u64, hold: Option<Hold> },
    /// Once this is applied, the leader knows that the facts before it are committed.
    Barrier { number: u64 },
    /// Begins, extends or ends the lease of a message's key.
    Leased {
        stream_seq: u64,
        lease: Option<Lease>,
    },
    /// Begins, moves or ends the [backlog](super::state::Backlogs) of a tenant and class.
    Backlog {
        group: LaneKey,
        position: Option<u64>,
    },
    /// Changes the messages that the consumer [keeps itself](super::detached).
    Detached(Box<Change>),
}

impl Fact {
    pub(crate) fn adds_dead_letter(&self) -> bool {
        match self {
            Fact::Died { .. } => true,
            Fact::Detached(change) => matches!(**change, Change::Fail { .. }),
            _ => false,
        }
    }

    /// The fact's encoded size, in units of an ordinary fact.
    fn weight(&self) -> usize {
        match self {
            Fact::Deferred { lane, .. }
            | Fact::Backlog { group: lane, .. }
            | Fact::Leased {
                lease: Some(Lease { lane, .. }),
                ..
            } => 1 + lane.len() / TEXT_BYTES_PER_FACT,
            Fact::Died {
                termination: Some(reason),
                ..
            } => 1 + reason.len() / TEXT_BYTES_PER_FACT,
            Fact::Detached(change) => 1 + change.content_bytes() as usize / TEXT_BYTES_PER_FACT,
            _ => 1,
        }
    }
}

/// A batch of facts for one consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    facts: Vec<Fact>,
}

impl Progress {
    pub fn is_empty(&self) -> bool {
        self.facts.is_empty()
    }

    /// The number of facts, after adjacent ones were merged.
    pub fn len(&self) -> usize {
        self.facts.len()
    }

    pub fn facts(&self) -> &[Fact] {
        &self.facts
    }

    /// The sum of the facts' weights. A fact with a long text weighs more than 1.
    pub fn weight(&self) -> usize {
        self.facts.iter().map(Fact::weight).sum()
    }

    /// Takes facts from the front until their weight reaches `limit`.
    pub(crate) fn take(&mut self, limit: usize) -> Progress {
        let mut weight = 0;
        let reaches_limit = |fact: &Fact| {
            weight += fact.weight();
            weight >= limit
        };
        let last = self.facts.iter().position(reaches_limit);
        let rest = last.map_or_else(Vec::new, |last| self.facts.split_off(last + 1));
        Progress {
            facts: std::mem::replace(&mut self.facts, rest),
        }
    }

    /// Adds a fact, and merges it with the previous one if a single fact can express both.
    pub fn push(&mut self, fact: Fact) {
        if let Some(last) = self.facts.last_mut()
            && join(last, &fact)
        {
            return;
        }
        self.facts.push(fact);
    }

    /// The binary form for the stream's log.
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::with_capacity(16 * self.facts.len());
        for fact in &self.facts {
            encode_fact(&mut out, fact);
        }
        out.finish()
    }

    /// Reads what [`encode`](Progress::encode) wrote. Refuses more than [`MAX_FACTS`] facts.
    pub fn decode(input: Bytes) -> Result<Progress, Damaged> {
        let mut input = Reader::new(input);
        let mut facts = Vec::new();
        while input.remaining() > 0 {
            if facts.len() == MAX_FACTS {
                return Err(input.damaged("progress facts"));
            }
            facts.push(decode_fact(&mut input)?);
        }
        Ok(Progress { facts })
    }
}

fn join(last: &mut Fact, next: &Fact) -> bool {
    match (last, next) {
        (
            Fact::Delivered {
                stream_seq,
                consumer_seq,
                count,
                time_ns,
            },
            &Fact::Delivered {
                stream_seq: seq,
                consumer_seq: cseq,
                count: more,
                time_ns: time,
            },
        ) if seq == *stream_seq + *count
            && cseq == *consumer_seq + *count
            && time == *time_ns
            && *count + more <= MAX_RUN =>
        {
            *count += more;
            true
        }
        (
            Fact::Acked { stream_seq, count },
            &Fact::Acked {
                stream_seq: seq,
                count: more,
            },
        ) if seq == *stream_seq + *count && *count + more <= MAX_RUN => {
            *count += more;
            true
        }
        (Fact::Skipped { stream_seq }, &Fact::Skipped { stream_seq: seq }) => {
            *stream_seq = seq.max(*stream_seq);
            true
        }
        (
            Fact::Backlog { group, position },
            Fact::Backlog {
                group: same,
                position: next @ Some(_),
            },
        ) if group == same => {
            *position = *next;
            true
        }
        _ => false,
    }
}

const DELIVERED: u8 = 1;
const REDELIVERED: u8 = 2;
const ACKED: u8 = 3;
const ACKED_THROUGH: u8 = 4;
const RESCHEDULED: u8 = 5;
const UNDELIVERED: u8 = 6;
const EXHAUSTED: u8 = 7;
const SKIPPED: u8 = 8;
const PURGED: u8 = 9;
const RESET: u8 = 10;
const ACKED_THROUGH_DELIVERY: u8 = 11;
const DIED: u8 = 12;
const DEAD_LETTER_STORED: u8 = 13;
const LAST_PER_SUBJECT: u8 = 14;
const DEFERRED: u8 = 15;
const HEAD_DELIVERED: u8 = 16;
const HEAD_SKIPPED: u8 = 17;
const HELD: u8 = 18;
const BARRIER: u8 = 19;
const LEASED: u8 = 20;
const BACKLOG: u8 = 21;
const DETACHED: u8 = 30;

fn encode_fact(out: &mut Writer, fact: &Fact) {
    let (kind, seq) = match *fact {
        Fact::Delivered { stream_seq, .. } => (DELIVERED, stream_seq),
        Fact::Redelivered { stream_seq, .. } => (REDELIVERED, stream_seq),
        Fact::Acked { stream_seq, .. } => (ACKED, stream_seq),
        Fact::AckedThrough {
            stream_seq,
            consumer_seq: 0,
        } => (ACKED_THROUGH, stream_seq),
        Fact::AckedThrough { stream_seq, .. } => (ACKED_THROUGH_DELIVERY, stream_seq),
        Fact::Rescheduled { stream_seq, .. } => (RESCHEDULED, stream_seq),
        Fact::Undelivered { stream_seq } => (UNDELIVERED, stream_seq),
        Fact::Exhausted { stream_seq } => (EXHAUSTED, stream_seq),
        Fact::Died { stream_seq, .. } => (DIED, stream_seq),
        Fact::DeadLetterStored { stream_seq } => (DEAD_LETTER_STORED, stream_seq),
        Fact::Skipped { stream_seq } => (SKIPPED, stream_seq),
        Fact::Purged { first_seq } => (PURGED, first_seq),
        Fact::Reset { stream_seq } => (RESET, stream_seq),
        Fact::LastPerSubject { stream_seq } => (LAST_PER_SUBJECT, stream_seq),
        Fact::Deferred { stream_seq, .. } => (DEFERRED, stream_seq),
        Fact::HeadDelivered { stream_seq, .. } => (HEAD_DELIVERED, stream_seq),
        Fact::HeadSkipped { stream_seq, .. } => (HEAD_SKIPPED, stream_seq),
        Fact::Held { stream_seq, .. } => (HELD, stream_seq),
        Fact::Barrier { number } => (BARRIER, number),
        Fact::Leased { stream_seq, .. } => (LEASED, stream_seq),
        Fact::Backlog { position, .. } => (BACKLOG, position.unwrap_or(0)),
        Fact::Detached(_) => (DETACHED, 0),
    };
    out.u8(kind);
    out.u64(seq);
    match *fact {
        Fact::Delivered {
            consumer_seq,
            count,
            time_ns,
            ..
        } => {
            out.u64(consumer_seq);
            out.u64(count);
            out.i64(time_ns);
        }
        Fact::Redelivered {
            consumer_seq,
            deliveries,
            time_ns,
            ..
        } => {
            out.u64(consumer_seq);
            out.u64(u64::from(deliveries));
            out.i64(time_ns);
        }
        Fact::Acked { count, .. } => out.u64(count),
        Fact::AckedThrough { consumer_seq, .. } if consumer_seq > 0 => out.u64(consumer_seq),
        Fact::Rescheduled { time_ns, .. } => out.i64(time_ns),
        Fact::Died {
            number,
            ref termination,
            ..
        } => {
            out.u64(number);
            write_termination(out, termination.as_deref());
        }
        Fact::Deferred { ref lane, .. } => out.bytes(lane),
        Fact::Backlog { ref group, .. } => out.bytes(group),
        Fact::HeadDelivered {
            consumer_seq,
            time_ns,
            next_seq,
            ..
        } => {
            out.u64(consumer_seq);
            out.i64(time_ns);
            out.u64(next_seq.unwrap_or(0));
        }
        Fact::HeadSkipped { next_seq, .. } => out.u64(next_seq.unwrap_or(0)),
        Fact::Held { hold, .. } => Hold::write(out, hold),
        Fact::Leased { ref lease, .. } => out.option(lease.as_ref(), Lease::write),
        Fact::Detached(ref change) => change.write(out),
        _ => {}
    }
}

fn decode_fact(input: &mut Reader) -> Result<Fact, Damaged> {
    let kind = input.u8("fact kind")?;
    let stream_seq = sequence(input)?;
    Ok(match kind {
        DELIVERED => Fact::Delivered {
            stream_seq,
            consumer_seq: sequence(input)?,
            count: run(input)?,
            time_ns: input.i64("delivery time")?,
        },
        REDELIVERED => Fact::Redelivered {
            stream_seq,
            consumer_seq: sequence(input)?,
            deliveries: deliveries(input)?,
            time_ns: input.i64("delivery time")?,
        },
        ACKED => Fact::Acked {
            stream_seq,
            count: run(input)?,
        },
        ACKED_THROUGH => Fact::AckedThrough {
            stream_seq,
            consumer_seq: 0,
        },
        ACKED_THROUGH_DELIVERY => Fact::AckedThrough {
            stream_seq,
            consumer_seq: sequence(input)?,
        },
        RESCHEDULED => Fact::Rescheduled {
            stream_seq,
            time_ns: input.i64("ack wait start")?,
        },
        UNDELIVERED => Fact::Undelivered { stream_seq },
        EXHAUSTED => Fact::Exhausted { stream_seq },
        DIED => Fact::Died {
            stream_seq,
            number: sequence(input)?,
            termination: termination(input)?,
        },
        DEAD_LETTER_STORED => Fact::DeadLetterStored { stream_seq },
        SKIPPED => Fact::Skipped { stream_seq },
        PURGED => Fact::Purged {
            first_seq: stream_seq,
        },
        LAST_PER_SUBJECT => Fact::LastPerSubject { stream_seq },
        RESET => Fact::Reset { stream_seq },
        DEFERRED if stream_seq > 0 => Fact::Deferred {
            stream_seq,
            lane: lane_key(input)?,
        },
        HEAD_DELIVERED => Fact::HeadDelivered {
            stream_seq,
            consumer_seq: sequence(input)?,
            time_ns: input.i64("delivery time")?,
            next_seq: next_head(input)?,
        },
        HEAD_SKIPPED => Fact::HeadSkipped {
            stream_seq,
            next_seq: next_head(input)?,
        },
        HELD => Fact::Held {
            stream_seq,
            hold: Hold::read(input)?,
        },
        BARRIER => Fact::Barrier { number: stream_seq },
        LEASED => Fact::Leased {
            stream_seq,
            lease: input.option("lease", Lease::read)?,
        },
        BACKLOG => Fact::Backlog {
            group: lane_key(input)?,
            position: (stream_seq > 0).then_some(stream_seq),
        },
        DETACHED => Fact::Detached(Box::new(Change::read(input)?)),
        _ => return Err(input.damaged("fact kind")),
    })
}

/// Decoded sequences are clamped to this value, so that adding a count to them cannot overflow. No stream gets this
/// far, so clamping a higher sequence from a client does not change its meaning.
pub(crate) const MAX_SEQ: u64 = u64::MAX / 2;

pub(super) fn sequence(input: &mut Reader) -> Result<u64, Damaged> {
    Ok(input.u64("sequence")?.min(MAX_SEQ))
}

pub(super) fn deliveries(input: &mut Reader) -> Result<u32, Damaged> {
    match u32::try_from(input.u64("deliveries")?) {
        Ok(deliveries) if deliveries > 0 => Ok(deliveries),
        _ => Err(input.damaged("deliveries")),
    }
}

pub(super) fn write_termination(out: &mut Writer, reason: Option<&str>) {
    out.option(reason, Writer::str);
}

pub(super) fn termination(input: &mut Reader) -> Result<Option<Arc<str>>, Damaged> {
    input.option("termination", |input| {
        Ok(input.string(MAX_DETAIL_BYTES, "termination reason")?.into())
    })
}

pub(super) fn lane_key(input: &mut Reader) -> Result<LaneKey, Damaged> {
    Ok(input.bytes(MAX_LANE_KEY_BYTES, "lane key")?[..].into())
}

fn next_head(input: &mut Reader) -> Result<Option<u64>, Damaged> {
    Ok(Some(sequence(input)?).filter(|seq| *seq > 0))
}

fn run(input: &mut Reader) -> Result<u64, Damaged> {
    match input.u64("run length")? {
        count @ 1..=MAX_RUN => Ok(count),
        _ => Err(input.damaged("run length")),
    }
}
