//! A source's knowledge of its origin's predecessor, which is the replaced stream of the same name.

use super::gaps::Span;
use crate::command::{Mark, OriginNote};

/// The messages that were copied from the predecessor, and that a restore may have brought back.
#[derive(Clone, Copy, Debug)]
pub(super) struct Earlier {
    pub last_seq: u64,
    /// The new origin's creation time. Only restored messages are older than that.
    pub created_ns: i64,
    /// One of the copied messages. A message with this or a higher sequence but an older time is from yet another stream.
    pub mark: Option<Mark>,
}

impl Earlier {
    pub(super) fn has(self, seq: u64, time_ns: i64) -> bool {
        seq <= self.last_seq && self.is_restored(seq, time_ns)
    }

    /// Whether the predecessor had this message.
    pub(super) fn is_restored(self, seq: u64, time_ns: i64) -> bool {
        let is_foreign = |mark: Mark| seq >= mark.seq && time_ns < mark.time_ns;
        time_ns < self.created_ns && !self.mark.is_some_and(is_foreign)
    }
}

/// The predecessor's messages that the source had not copied, except those that a restore has
/// brought back.
#[derive(Debug)]
pub(super) struct Owed {
    pub identity: String,
    pub span: Span,
}

impl Owed {
    pub(super) fn into_note(self) -> Option<OriginNote> {
        let (identity, Span { after, up_to }) = (self.identity, self.span);
        (after < up_to).then_some(OriginNote::Lost {
            identity,
            after,
            up_to,
        })
    }
}
