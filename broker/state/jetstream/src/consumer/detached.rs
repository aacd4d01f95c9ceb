//! The messages that a consumer keeps itself, apart from its stream: redriven ones, and their dead letters. The dead
//! letters of expired messages share their numbering, but only name a message of the stream.
//!
//! A redriven message keeps its original sequence and time, but is never among the consumer's pending messages. So
//! retention, the ack floor and other consumers are not affected by it.

mod encoding;
mod expired;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use messages::StoredMessage;

use super::progress::MAX_SEQ;

use expired::Expired;
pub use expired::Run;

/// Most redriven messages that a consumer has at a time.
pub const MAX_REDRIVEN: usize = 10_000;
/// A consumer takes no further message once its detached messages have this many bytes.
pub const MAX_DETACHED_BYTES: u64 = 16 << 20;
/// The largest detached message. With `MAX_DETACHED_BYTES`, it must fit in a field of a command.
pub const MAX_MESSAGE_BYTES: u64 = 32 << 20;
/// The number of redriven dead letters that a consumer recognizes if they are sent again.
const REMEMBERED_MAX: usize = 4096;
/// Estimated memory of a detached message, without its content.
const ENTRY_BYTES: u64 = 320;

/// Identifies a dead letter by its sequence and timestamp in the dead-letter stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LetterId {
    pub seq: u64,
    pub time_ns: i64,
}

/// The delivery state of a redriven message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attempt {
    pub deliveries: u32,
    /// The consumer sequence of the last delivery.
    pub consumer_seq: u64,
    pub is_in_flight: bool,
    /// The stream time at which the ack wait ends, or else at which the message is due.
    pub deadline_ns: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redriven {
    pub message: StoredMessage,
    pub attempt: Attempt,
}

/// Why a message is a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    MaxDeliver,
    /// With the client's reason.
    Terminated(Arc<str>),
    Expired,
}

/// A dead letter that waits to be copied. The target detects duplicates by its number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Letter {
    pub number: u64,
    pub reason: Reason,
    pub deliveries: u32,
    pub message: StoredMessage,
}

/// A dead letter that waits, as the copier sees it.
#[derive(Clone, Copy, Debug)]
pub enum Uncopied<'a> {
    Kept(&'a Letter),
    /// Its original is in the stream.
    Expired {
        number: u64,
        stream_seq: u64,
        deliveries: u32,
    },
}

/// One change to a consumer's detached messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a message to deliver. One from a backup has no ID.
    Redrive {
        id: Option<LetterId>,
        message: StoredMessage,
    },
    Attempt {
        stream_seq: u64,
        attempt: Attempt,
    },
    /// A redriven message was acknowledged.
    Finish {
        stream_seq: u64,
    },
    /// A redriven message becomes a dead letter again.
    Fail {
        stream_seq: u64,
        number: u64,
        reason: Reason,
    },
    /// Adds a dead letter.
    Letter(Letter),
    /// Adds the dead letters of expired messages that a backup has.
    Expired(Run),
    /// The dead-letter stream has stored the dead letters up to this number, except for `dropped` without an original.
    Copied {
        through: u64,
        dropped: u64,
    },
}

impl Change {
    /// Whether a backup, which a client provides, may contain this change.
    pub(crate) fn is_restorable(&self) -> bool {
        match self {
            Change::Redrive { message, .. } => is_deliverable(message),
            Change::Letter(letter) => size_of_message(&letter.message) <= MAX_MESSAGE_BYTES,
            Change::Expired(_) => true,
            _ => false,
        }
    }

    pub(crate) fn copied_through(&self) -> Option<u64> {
        match self {
            Change::Copied { through, .. } => Some(*through),
            _ => None,
        }
    }

    /// The bytes of the message or the termination reason that the change carries.
    pub(super) fn content_bytes(&self) -> u64 {
        match self {
            Change::Redrive { message, .. } => size_of_message(message),
            Change::Letter(letter) => letter.bytes(),
            Change::Fail { reason, .. } => reason.bytes(),
            Change::Attempt { .. }
            | Change::Finish { .. }
            | Change::Expired(_)
            | Change::Copied { .. } => 0,
        }
    }
}

impl Reason {
    fn bytes(&self) -> u64 {
        match self {
            Reason::Terminated(detail) => detail.len() as u64,
            _ => 0,
        }
    }
}

impl Letter {
    fn bytes(&self) -> u64 {
        size_of_message(&self.message) + self.reason.bytes()
    }
}

/// Whether a message that a client has provided can be kept, and sent to other clients.
pub fn is_deliverable(message: &StoredMessage) -> bool {
    let headers = &message.headers;
    let has_valid_headers =
        headers.is_empty() || headers.starts_with(b"NATS/1.0") && headers.ends_with(b"\r\n\r\n");
    has_valid_headers
        && headers.len() <= usize::from(u16::MAX)
        && (1..=MAX_SEQ).contains(&message.seq)
        && message.time_ns >= 0
        && subject::is_valid_subscribe(&message.subject)
        && size_of_message(message) <= MAX_MESSAGE_BYTES
}

/// The estimated memory of a message once it is detached.
pub fn size_of_message(message: &StoredMessage) -> u64 {
    ENTRY_BYTES + (message.subject.len() + message.headers.len() + message.payload.len()) as u64
}

/// A consumer's detached messages. It is created with the first of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Detached {
    /// By their original sequence.
    redriven: BTreeMap<u64, Redriven>,
    /// The deadline and sequence of each redriven message are in one of these two sets.
    waiting: BTreeSet<(i64, u64)>,
    in_flight: BTreeSet<(i64, u64)>,
    remembered: VecDeque<LetterId>,
    /// In the order of their numbers.
    letters: VecDeque<Letter>,
    pub(super) expired: Expired,
    last_number: u64,
    bytes: u64,
    /// Grows whenever a redriven message arrives or fails, which a backup has to notice.
    moves: u64,
    /// The number of dead letters that the target stream has confirmed.
    pub copied: u64,
    /// The number of expired messages that were removed before their dead letters were copied.
    pub dropped: u64,
}

impl Detached {
    pub fn redriven(&self) -> &BTreeMap<u64, Redriven> {
        &self.redriven
    }

    /// The due times and sequences of the redriven messages that are not in flight.
    pub fn waiting(&self) -> &BTreeSet<(i64, u64)> {
        &self.waiting
    }

    /// The ends of the ack waits, and the sequences, of the redriven messages in flight.
    pub fn in_flight(&self) -> &BTreeSet<(i64, u64)> {
        &self.in_flight
    }

    pub fn letters(&self) -> &VecDeque<Letter> {
        &self.letters
    }

    /// The number of dead letters that wait, including those of expired messages.
    pub fn letter_count(&self) -> usize {
        self.letters.len() + self.expired.seqs.len() as usize
    }

    /// The dead letters whose numbers are above `after`, in the order of their numbers.
    pub fn uncopied(&self, after: u64) -> impl Iterator<Item = Uncopied<'_>> {
        let first = self.letters.partition_point(|it| it.number <= after);
        let mut kept = self.letters.range(first..).peekable();
        let mut expired = self.expired.after(after).peekable();
        std::iter::from_fn(move || {
            let next_kept = kept.peek().map_or(u64::MAX, |it| it.number);
            match expired.next_if(|(number, ..)| *number < next_kept) {
                Some((number, stream_seq, deliveries)) => Some(Uncopied::Expired {
                    number,
                    stream_seq,
                    deliveries,
                }),
                None => kept.next().map(Uncopied::Kept),
            }
        })
    }

    /// The sequences of the expired messages whose dead letters have a number up to `through`.
    pub(crate) fn originals_through(&self, through: u64) -> Vec<Range<u64>> {
        self.expired.seqs_through(through).collect()
    }

    pub fn moves(&self) -> u64 {
        self.moves
    }

    /// Whether this dead letter was redriven already.
    pub fn remembers(&self, id: LetterId) -> bool {
        self.remembered.contains(&id)
    }

    /// Whether deleting the consumer would lose a message.
    pub fn has_messages(&self) -> bool {
        self.bytes > 0 || !self.expired.seqs.is_empty()
    }

    fn has_space(&self) -> bool {
        self.bytes < MAX_DETACHED_BYTES
    }

    /// Whether a redrive has to wait.
    pub fn is_full(&self) -> bool {
        !self.has_space() || self.redriven.len() >= MAX_REDRIVEN
    }

    pub fn memory_bytes(&self) -> u64 {
        self.bytes
            + self.expired.memory_bytes()
            + (self.remembered.len() * size_of::<LetterId>()) as u64
    }

    /// The changes that give a restored consumer these messages, each with a name that sorts in their order. Redriven
    /// messages start with a first delivery again.
    pub(crate) fn contents(&self) -> impl Iterator<Item = (String, Change)> + Clone {
        let redriven = self.redriven.iter().map(|(seq, redriven)| {
            let change = Change::Redrive {
                id: None,
                message: redriven.message.clone(),
            };
            (format!("redriven-{seq:020}"), change)
        });
        let letters = self.letters.iter().map(|letter| {
            let name = format!("letter-{:020}", letter.number);
            (name, Change::Letter(letter.clone()))
        });
        let expired = self.expired.runs().map(|run| {
            let name = format!("letter-{:020}", run.number);
            (name, Change::Expired(*run))
        });
        let mut letters = Vec::from_iter(letters.chain(expired));
        letters.sort_by(|(a, _), (b, _)| a.cmp(b));
        letters.into_iter().chain(redriven)
    }

    pub(crate) fn apply(&mut self, change: &Change) {
        match change {
            Change::Redrive { id, message } => {
                self.remembered.extend(*id);
                if self.remembered.len() > REMEMBERED_MAX {
                    self.remembered.pop_front();
                }
                self.moves += 1;
                self.insert(message.clone(), Attempt::default());
            }
            Change::Attempt {
                stream_seq,
                attempt,
            } => {
                if let Some(redriven) = self.remove(*stream_seq) {
                    self.insert(redriven.message, *attempt);
                }
            }
            Change::Finish { stream_seq } => drop(self.remove(*stream_seq)),
            Change::Fail {
                stream_seq,
                number,
                reason,
            } => {
                if let Some(redriven) = self.remove(*stream_seq) {
                    self.moves += 1;
                    self.push(Letter {
                        number: *number,
                        reason: reason.clone(),
                        deliveries: redriven.attempt.deliveries,
                        message: redriven.message,
                    });
                }
            }
            Change::Letter(letter) => self.push(letter.clone()),
            Change::Expired(run) => self.push_run(*run),
            Change::Copied { through, dropped } => {
                let expired = self.expired.remove_through(*through);
                let dropped = expired.min(*dropped);
                self.copied += expired - dropped;
                self.dropped += dropped;
                while let Some(letter) = self.letters.pop_front_if(|it| it.number <= *through) {
                    self.bytes -= letter.bytes();
                    self.copied += 1;
                }
                if self.letters.is_empty() {
                    self.letters.shrink_to_fit();
                }
            }
        }
    }

    /// Adds the dead letter of an expired message, unless a restore has brought it.
    pub(super) fn add_expired(&mut self, stream_seq: u64, number: u64, deliveries: u32) {
        if !self.expired.seqs.contains(stream_seq) {
            self.push_run(Run {
                number,
                first_seq: stream_seq,
                count: 1,
                deliveries,
            });
        }
    }

    fn push_run(&mut self, mut run: Run) {
        run.number = run.number.max(self.last_number + 1);
        self.last_number = run.last_number();
        self.expired.push(run);
    }

    fn insert(&mut self, message: StoredMessage, attempt: Attempt) {
        let stream_seq = message.seq;
        self.remove(stream_seq);
        self.bytes += size_of_message(&message);
        self.deadlines(attempt)
            .insert((attempt.deadline_ns, stream_seq));
        self.redriven
            .insert(stream_seq, Redriven { message, attempt });
    }

    fn remove(&mut self, stream_seq: u64) -> Option<Redriven> {
        let redriven = self.redriven.remove(&stream_seq)?;
        self.bytes -= size_of_message(&redriven.message);
        self.deadlines(redriven.attempt)
            .remove(&(redriven.attempt.deadline_ns, stream_seq));
        Some(redriven)
    }

    fn deadlines(&mut self, attempt: Attempt) -> &mut BTreeSet<(i64, u64)> {
        match attempt.is_in_flight {
            true => &mut self.in_flight,
            false => &mut self.waiting,
        }
    }

    fn push(&mut self, mut letter: Letter) {
        letter.number = letter.number.max(self.last_number + 1);
        self.last_number = letter.number;
        self.bytes += letter.bytes();
        self.letters.push_back(letter);
    }
}
