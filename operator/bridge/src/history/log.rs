//! One ordered log of a source: how it is recognized, and where the sink needs it to be read from.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::message::Message;
use crate::position::{Position, offset_text};
use crate::status::GapReason;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Log {
    /// [`Position::log`] of its messages.
    pub name: Arc<str>,
    /// Changes when the log is recreated. Empty if the system has no such value.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// Nothing before this offset remains to be delivered.
    pub next: u128,
    pub last: Option<Mark>,
    /// The filters with which a stream is read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subjects: Option<Vec<String>>,
    /// Present until `next` has passed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refill: Option<Refill>,
    /// `None` until the source has been opened for the present sink.
    #[serde(default)]
    start: Option<Start>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fork: Option<Fork>,
}

/// Messages that the sink has confirmed and lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refill {
    pub through: u128,
    pub reason: GapReason,
}

/// Where an empty sink is refilled from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Start {
    offset: u128,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    earlier: Option<Earlier>,
}

/// The sink also has messages from before [`Start::offset`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Earlier {
    /// Nobody has recorded where they begin.
    Unrecorded,
    /// The present filters would select others.
    OtherSubjects,
}

/// The log was restored under its name, so messages from `from` to `through` may be gone and their offsets reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Fork {
    from: u128,
    through: u128,
    /// The messages that were written after the restore are later than this.
    time: i64,
}

/// A message by which a log is recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub offset: u128,
    pub time: i64,
    /// Without it, the mark comes from a sink's position, and `time` is the latest up to `offset`.
    pub fingerprint: Option<u64>,
}

/// Whether a log is the one that the bridge has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    Same,
    Different,
    /// The marked message has been removed.
    Unknown,
}

/// A range of offsets, as a gap shows it.
pub fn range(first: Option<u128>, last: u128) -> String {
    let first = first.map_or("up".to_owned(), offset_text);
    format!("{first} to {}", offset_text(last))
}

impl Log {
    /// A log of which the sink has nothing.
    pub fn new(name: impl Into<Arc<str>>, id: &str, next: u128) -> Log {
        Log {
            name: name.into(),
            id: id.to_owned(),
            next,
            last: None,
            subjects: None,
            refill: None,
            start: Some(Start {
                offset: next,
                earlier: None,
            }),
            fork: None,
        }
    }

    /// For a position without a recorded log, as release 0.1.0 leaves it.
    pub fn at(position: &Position, id: &str) -> Log {
        Log {
            last: Some(Mark::at(position)),
            start: None,
            ..Log::new(position.log.clone(), id, position.offset + 1)
        }
    }

    /// Whether the offset of a position can be compared with the log's.
    pub fn is_current(&self, position: &Position) -> bool {
        self.fork.is_none_or(|fork| position.time > fork.time)
    }

    /// Whether the source has been opened for the present sink.
    pub fn has_started(&self) -> bool {
        self.start.is_some()
    }

    /// Moves to the first offset that the sink needs, given its position, and returns that offset.
    pub fn resume(&mut self, held: Option<&Position>) -> u128 {
        if let Some(held) = held.filter(|held| self.is_current(held)) {
            self.move_to(self.next.max(held.offset + 1));
        }
        self.start.get_or_insert(Start {
            offset: self.next,
            earlier: held.map(|_| Earlier::Unrecorded),
        });
        self.next
    }

    pub fn move_to(&mut self, next: u128) {
        self.next = next;
        self.refill.take_if(|refill| refill.through < next);
    }

    /// Accepts that the log has nothing before `first`.
    pub fn skip_to(&mut self, first: u128) {
        self.move_to(first);
        self.last.take_if(|last| last.offset < first);
    }

    /// Gives up a refill, and returns the gap that this leaves.
    pub fn cancel_refill(&mut self) -> Option<(GapReason, String)> {
        let Refill { through, reason } = self.refill?;
        let lost = range(Some(self.next), through);
        self.move_to(through + 1);
        Some((reason, lost))
    }

    /// Makes other filters apply from `next` on, and never before.
    pub fn restart_at(&mut self, next: u128, has_delivered: bool) {
        self.move_to(next);
        self.start = Some(Start {
            offset: next,
            earlier: has_delivered.then_some(Earlier::OtherSubjects),
        });
    }

    /// Records a restore after which the offsets from `from` on may name other messages than they did up to `end`.
    pub fn fork(&mut self, from: u128, end: Mark) {
        let earlier = self.fork.take();
        self.fork = Some(Fork {
            from: earlier.map_or(from, |it| it.from.min(from)),
            through: earlier.map_or(end.offset, |it| it.through.max(end.offset)),
            time: end.time,
        });
        if let Some(start) = &mut self.start {
            start.offset = start.offset.min(from);
        }
        self.next = self.next.min(from);
        self.last = None;
    }

    /// Another sink gets only later messages.
    pub(super) fn forget_sink(&mut self) {
        (self.start, self.refill, self.fork) = (None, None, None);
    }

    /// Goes back for a sink that has only `kept` left. Returns the ranges that cannot be sent again.
    pub(super) fn rewind(&mut self, kept: Option<&Position>, mut refill: Refill) -> Vec<String> {
        let mut gaps = Vec::new();
        let mut wanted = kept.map(|kept| kept.offset + 1);
        if let Some(fork) = self.fork
            && kept.is_none_or(|kept| !self.is_current(kept))
        {
            let from = wanted.unwrap_or(0).max(fork.from);
            gaps.extend((from <= fork.through).then(|| range(Some(from), fork.through)));
            wanted = wanted.map(|wanted| wanted.min(fork.from));
        }
        let start = self.start.get_or_insert(Start {
            offset: self.next,
            earlier: Some(Earlier::Unrecorded),
        });
        match (wanted, start.earlier) {
            (Some(wanted), _) if wanted >= start.offset => {}
            (Some(_), Some(Earlier::OtherSubjects)) | (None, Some(_)) => {
                let last = start.offset.checked_sub(1);
                gaps.extend(last.map(|last| range(wanted, last)));
            }
            (Some(wanted), _) => {
                (start.offset, start.earlier) = (wanted, Some(Earlier::Unrecorded));
            }
            (None, None) => {}
        }
        let next = wanted.unwrap_or(0).max(start.offset);
        if kept.is_none() {
            (start.earlier, self.fork) = (None, None);
        }
        let unfinished = self.refill.map_or(0, |earlier| earlier.through);
        refill.through = refill.through.max(unfinished);
        self.refill = Some(refill);
        self.move_to(next);
        gaps
    }
}

impl Mark {
    pub fn at(position: &Position) -> Mark {
        Mark {
            offset: position.offset,
            time: position.time,
            fingerprint: None,
        }
    }

    /// `found` is the first message at or after the mark's offset.
    pub fn compare(&self, found: &Message) -> Evidence {
        let Some(at) = found
            .position
            .as_ref()
            .filter(|at| at.offset == self.offset)
        else {
            return Evidence::Unknown;
        };
        match self.fingerprint {
            Some(own) if own == found.fingerprint() && at.time == self.time => Evidence::Same,
            None if at.time == self.time => Evidence::Same,
            None if at.time < self.time => Evidence::Unknown,
            _ => Evidence::Different,
        }
    }
}
