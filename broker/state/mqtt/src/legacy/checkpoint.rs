//! Keeps the journal short without stopping the store.
//!
//! A checkpoint journals every entity anew, a few in each round, between the ordinary changes. When it ends, the records before
//! its beginning are obsolete. One that a failover interrupts does no harm.

use std::ops::Bound::{self, Excluded, Unbounded};

use super::state::{Change, MessageId, SessionKey};
use super::{ENTRY_BYTES, SESSION_BYTES, SUBSCRIPTION_BYTES, Store};

/// A checkpoint begins when the journal is longer than twice the state plus this.
const SLACK_BYTES: usize = 8 << 20;
/// Or than twice a checkpoint plus an eighth of the free storage, which counts as at least this.
const MIN_SLACK_BYTES: usize = 64 << 10;
/// What a session or subscription takes in a checkpoint, besides its text.
const JOURNALED_ENTITY_BYTES: usize = 64;
/// What a queued message takes for each session. Below half of the true size, checkpoints could repeat without end.
const JOURNALED_ENTRY_BYTES: usize = 12;
/// What a checkpoint adds to one record, give or take an entity.
const STEP_BYTES: usize = 512 << 10;
/// The input that a round takes during a checkpoint, on average. That bounds the journal's growth.
const INPUT_BYTES: isize = STEP_BYTES as isize / 2;

pub(super) struct Checkpoint {
    /// The length of the journal before it.
    obsolete_bytes: usize,
    /// The input that the next round may take. It is negative until the copy has caught up with a large message.
    pub input_bytes: isize,
    /// Later messages and sessions are journaled after its beginning anyway.
    last_message: MessageId,
    last_session: SessionKey,
    next: Cursor,
}

/// Behind which entity it goes on. Sessions come first, because they drop their expired messages.
enum Cursor {
    Session(SessionKey),
    Message(MessageId),
    Retained(Bound<Box<[u8]>>),
}

impl Store {
    /// An estimate of the journal's size after a checkpoint.
    pub(super) fn checkpoint_bytes(&self) -> usize {
        self.stats.state_bytes as usize
            - self.state.sessions.len() * (SESSION_BYTES - JOURNALED_ENTITY_BYTES)
            - self.stats.subscriptions as usize * (SUBSCRIPTION_BYTES - JOURNALED_ENTITY_BYTES)
            - self.stats.queued_messages as usize * (ENTRY_BYTES - JOURNALED_ENTRY_BYTES)
    }

    pub(super) fn begin_checkpoint(&mut self) {
        let state_bytes = self.stats.state_bytes as usize;
        let slack = MIN_SLACK_BYTES.max(self.resources.storage_bytes.max(0) as usize / 8);
        let limit = (2 * state_bytes + SLACK_BYTES).min(2 * self.checkpoint_bytes() + slack);
        // Beyond a quota, the journal cannot grow to that limit. On a full disk, the copy would not fit.
        let is_beyond_quota = (i64::MIN + 1..=0).contains(&self.resources.storage_bytes);
        let has_garbage = self.state.journal_bytes > state_bytes + state_bytes / 8 + slack;
        if self.state.journal_bytes > limit || is_beyond_quota && has_garbage {
            self.force_checkpoint();
        }
    }

    /// Begins a checkpoint with the next record, unless one is under way.
    pub(super) fn force_checkpoint(&mut self) {
        if self.checkpoint.is_some() {
            return;
        }
        self.record.begin();
        self.round.begins_checkpoint = true;
        self.checkpoint = Some(Checkpoint {
            obsolete_bytes: self.state.journal_bytes,
            input_bytes: INPUT_BYTES,
            last_message: self.last_message,
            last_session: self.last_session,
            next: Cursor::Session(0),
        });
    }

    pub(super) fn continue_checkpoint(&mut self) {
        let Some(mut checkpoint) = self.checkpoint.take() else {
            return;
        };
        let unused = checkpoint.input_bytes - self.record.0.len() as isize;
        checkpoint.input_bytes = INPUT_BYTES + unused.min(0);
        let end = self.record.begin().len() + STEP_BYTES;
        while self.record.0.len() < end {
            match self.journal_next(&checkpoint) {
                Some(next) => checkpoint.next = next,
                None => {
                    for (edge, progress) in &self.state.edges {
                        (self.record).put(&Change::Edge(*edge, Some(progress.clone())));
                    }
                    self.state.journal_bytes -= checkpoint.obsolete_bytes;
                    self.round.ends_checkpoint = true;
                    return;
                }
            }
        }
        self.checkpoint = Some(checkpoint);
    }

    /// `None` at the end.
    fn journal_next(&mut self, checkpoint: &Checkpoint) -> Option<Cursor> {
        Some(match &checkpoint.next {
            Cursor::Session(after) => {
                let next = self.state.sessions.after(*after);
                let Some((key, session)) = next.filter(|it| it.0 <= checkpoint.last_session) else {
                    return Some(Cursor::Message(0));
                };
                if !session.queue.iter().any(|entry| self.is_expired(entry)) {
                    self.record.put_session(key, session);
                    return Some(Cursor::Session(key));
                }
                self.drop_expired(key);
                Cursor::Session(key)
            }
            Cursor::Message(after) => {
                let next = self.state.messages.after(*after);
                let Some((id, stored)) = next.filter(|it| it.0 <= checkpoint.last_message) else {
                    return Some(Cursor::Retained(Unbounded));
                };
                self.record.put_message(id, stored);
                Cursor::Message(id)
            }
            Cursor::Retained(after) => {
                let rest = (after.as_ref().map(|it| &**it), Unbounded);
                let (subject, id) = self.state.retained.range::<[u8], _>(rest).next()?;
                (self.record).put(&Change::Retained(subject.clone(), Some(*id)));
                Cursor::Retained(Excluded(subject.clone()))
            }
        })
    }
}
