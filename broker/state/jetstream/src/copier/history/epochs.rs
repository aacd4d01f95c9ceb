//! Follows an origin by its [`Lineage`], through leader changes, restores and rewinds.
//!
//! Messages carry no epoch. Instead, a new leader of the origin delivers nothing until the copier has sent another
//! request, and so has learned its epoch.

use super::{Divergence, OriginHistory, Standing};
use crate::command::OriginNote;
use crate::config::StreamSource;
use crate::copier::gaps::Span;
use crate::copier::predecessor::Owed;
use crate::lineage::Lineage;
use crate::stream::Position;

/// The copier's knowledge of the origin's lineage.
#[derive(Debug, Default)]
pub(super) struct Epochs {
    /// The lineage of the messages that are passed to the log.
    lineage: Option<Lineage>,
    logging: Logging,
    /// A source's position and lineage in the replaced origin, kept until it copies from the new origin. A lost stream
    /// is often recreated empty before it is restored, and the source can then resume from here.
    predecessor: Option<(Position, Lineage)>,
    /// The highest sequence that the origin is known to have reached.
    known_seq: u64,
}

/// The progress of writing the lineage to the log.
#[derive(Debug, Default, PartialEq)]
enum Logging {
    Due,
    Proposed,
    #[default]
    Applied,
}

/// The result of comparing an origin's lineage with the copy's.
#[derive(Debug, PartialEq)]
pub(in crate::copier) struct Continuation {
    /// The origin has an epoch in common with the copy, so no other evidence is needed.
    pub is_related: bool,
    /// The copier's position has changed since it sent the request, so it must send a new one.
    pub has_moved: bool,
}

impl Epochs {
    fn set(&mut self, lineage: Option<Lineage>) {
        if lineage != self.lineage {
            (self.lineage, self.logging) = (lineage, Logging::Due);
        }
    }

    /// Saves a source's position and clears its lineage, because it restarts on an unrelated origin.
    pub(super) fn leave(&mut self, position: &Position) {
        if let Some(lineage) = self.lineage.clone().filter(|it| position.is_in(it))
            && position.seq > 0
        {
            self.predecessor = Some((position.clone(), lineage));
        }
        self.set(None);
        self.known_seq = 0;
    }

    /// Restores the replaced origin's lineage when the copier returns to the logged position.
    pub(super) fn revert(&mut self) {
        if let Some((_, lineage)) = self.predecessor.take() {
            self.set(Some(lineage));
        }
    }
}

impl OriginHistory {
    /// Loads the lineage that is stored in the log.
    pub fn load_lineage(&mut self, lineage: Option<Lineage>) {
        let identity = &mut self.cursor.handed.identity;
        if let Some(lineage) = lineage.as_ref().filter(|_| identity.is_empty()) {
            identity.clone_from(&lineage.identity);
        }
        self.epochs.lineage = lineage;
    }

    /// Records that the origin has reached at least this sequence.
    pub fn set_known_seq(&mut self, seq: u64) {
        self.epochs.known_seq = seq;
    }

    /// Takes the lineage note that must be logged before the next batch, if one is due.
    pub fn take_lineage_note(&mut self, has_stretch: bool) -> Option<OriginNote> {
        let epochs = &mut self.epochs;
        epochs.predecessor.take_if(|_| has_stretch);
        let is_due = epochs.logging == Logging::Due && epochs.predecessor.is_none();
        is_due.then(|| {
            epochs.logging = Logging::Proposed;
            OriginNote::Lineage(epochs.lineage.clone())
        })
    }

    /// Translates the log's position, which belongs to the `logged` lineage, into the history that is read now.
    pub fn translate(
        &mut self,
        source: &StreamSource,
        position: &mut Position,
        logged: impl FnOnce() -> Option<Lineage>,
    ) {
        let epochs = &mut self.epochs;
        if epochs.logging == Logging::Applied || self.is_mirror {
            return;
        }
        let logged = logged();
        if epochs.logging == Logging::Proposed && logged == epochs.lineage {
            epochs.logging = Logging::Applied;
        } else if let (Some(logged), Some(origin)) = (&logged, &epochs.lineage) {
            position.follow(source, logged, origin);
        }
    }

    /// The sequence up to which the origin must share the copied history, and the lineage of that history.
    pub fn claim(&self) -> (u64, Option<&Lineage>) {
        let (handed, lineage) = (&self.cursor.handed, self.epochs.lineage.as_ref());
        let lineage = lineage.filter(|it| self.is_mirror || handed.is_in(it));
        // Heartbeats can advance the position to just below the configured start, which the origin may not have reached
        // yet.
        let seq = if handed.seq >= self.start_seq {
            handed.seq
        } else {
            0
        };
        (seq, lineage)
    }

    /// Compares the origin's lineage with the copied one. If they are related, the copy continues in the origin's
    /// history.
    pub fn follow_lineage(
        &mut self,
        source: &StreamSource,
        origin: &Lineage,
    ) -> Result<Continuation, Divergence> {
        let is_back = |(_, it): &mut (Position, Lineage)| it.shared_with(origin).is_some();
        let returned = self.epochs.predecessor.take_if(is_back);
        let has_returned = returned.is_some();
        if let Some((position, lineage)) = returned {
            (self.cursor.handed, self.standing, self.replaced_seq) =
                (position, Standing::Continuous, 0);
            self.epochs.set(Some(lineage));
            self.epochs.known_seq = 0;
        }
        let (claimed_seq, copied) = self.claim();
        let shared = copied.and_then(|copied| Some((copied.shared_with(origin)?, copied.clone())));
        let Some((shared_seq, copied)) = shared else {
            return Ok(Continuation {
                is_related: false,
                has_moved: has_returned,
            });
        };
        let (has_gone_back, was_in_doubt) = (shared_seq < claimed_seq, self.is_in_doubt());
        if !self.is_mirror {
            self.report_lost_tail(shared_seq);
        } else if has_gone_back {
            self.fork(self.trace.stored_ns);
            let last_seq = self.cursor.handed.seq;
            return Err(Divergence::Rewound {
                shared_seq,
                last_seq,
            });
        } else {
            self.unreported.mark |= self.has_forked();
            self.standing = Standing::Continuous;
        }
        self.unreported.restart |= has_gone_back;
        self.cursor.handed.follow(source, &copied, origin);
        (self.cursor.seen_seq, self.has_new_identity) = (self.cursor.handed.seq, false);
        self.epochs.set(Some(origin.clone()));
        Ok(Continuation {
            is_related: true,
            has_moved: has_returned || was_in_doubt || has_gone_back,
        })
    }

    /// Adopts the lineage of an origin that has accepted the consumer request, unless its history is in doubt.
    pub fn accept_lineage(&mut self, origin: Option<Lineage>) {
        if !self.is_in_doubt() {
            self.epochs.set(origin);
        }
    }

    /// Call this after a failed attempt with a replaced origin. Returns true if the next attempt should compare
    /// lineages first, because the origin may be replaced again by a stream that continues the copy.
    pub fn prefers_lineage_again(&mut self) -> bool {
        matches!(self.claim(), (_, Some(_))) && std::mem::take(&mut self.has_new_identity)
    }

    /// Reports as lost the uncopied sequences that the origin had before it was rewound to `shared_seq`.
    fn report_lost_tail(&mut self, shared_seq: u64) {
        let handed = &self.cursor.handed;
        let after = shared_seq
            .max(handed.seq)
            .max(self.start_seq.saturating_sub(1));
        let up_to = self.epochs.known_seq;
        self.epochs.known_seq = up_to.min(shared_seq);
        self.report_loss(Owed {
            identity: handed.identity.clone(),
            span: Span { after, up_to },
        });
    }
}
