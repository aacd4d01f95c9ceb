//! What a store admits while memory or storage is short.
//!
//! A *full* store retains no new topics, and queues nothing for disconnected sessions. Connected devices keep working until it
//! is *overdrawn*. Retained messages can be overwritten even then.

use super::Store;
use crate::binary::unpack;
use crate::limits::Limits;
use crate::session::Message;

/// How much overwrites may add to the retained messages of a full store, in total.
const OVERWRITE_GROWTH_BYTES: usize = 1 << 20;
/// How far a storage quota may be exceeded before the store is overdrawn.
const STORAGE_OVERDRAFT_BYTES: i64 = 4 << 20;

/// What the account and the server have available for a store at present.
#[derive(Clone, Copy, Debug)]
pub struct Resources {
    /// The size at which the store is full. Other users of memory can push it below the store's present size.
    pub memory_bytes: usize,
    /// How much the journal may grow. Negative beyond a quota, and `i64::MIN` on a full disk.
    pub storage_bytes: i64,
    /// The size of the journal at the moment when `storage_bytes` was read.
    pub journal_bytes: usize,
    /// The account may add nothing at all.
    pub is_overdrawn: bool,
}

impl Resources {
    pub(super) const UNLIMITED: Resources = Resources {
        memory_bytes: usize::MAX,
        storage_bytes: i64::MAX,
        journal_bytes: 0,
        is_overdrawn: false,
    };
}

/// A store's size when it became full.
#[derive(Clone, Copy)]
pub(super) struct FullAt {
    state_bytes: usize,
    retained_message_bytes: usize,
}

impl Store {
    pub fn set_limits(&mut self, limits: Limits, resources: Resources) {
        (self.limits, self.resources) = (limits, resources);
    }

    /// Whether a storage quota would be exceeded by this much even after a checkpoint. The amount may be negative.
    pub(super) fn exceeds_storage_by(&self, bytes: i64) -> bool {
        let Resources {
            storage_bytes,
            journal_bytes,
            ..
        } = self.resources;
        let obsolete_bytes = || journal_bytes.saturating_sub(self.checkpoint_bytes()) as i64;
        storage_bytes <= -bytes && storage_bytes + obsolete_bytes() <= -bytes
    }

    /// The size at which the store is full.
    pub(super) fn capacity(&self) -> usize {
        match self.resources.is_overdrawn || self.exceeds_storage_by(0) {
            true => 0,
            false => self.limits.max_state_bytes.min(self.resources.memory_bytes),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.stats.state_bytes as usize >= self.capacity()
    }

    pub(super) fn update_full_at(&mut self) {
        let now = FullAt {
            state_bytes: self.stats.state_bytes as usize,
            retained_message_bytes: self.retained_message_bytes,
        };
        self.full_at = self.is_full().then(|| self.full_at.unwrap_or(now));
    }

    /// A full store may grow by an eighth of its limit, whatever has made it full.
    pub(super) fn is_overdrawn(&self) -> bool {
        let limit = self.limits.max_state_bytes;
        let full_bytes = self.full_at.map_or(limit, |it| it.state_bytes.min(limit));
        self.resources.is_overdrawn
            || self.exceeds_storage_by(STORAGE_OVERDRAFT_BYTES)
            || self.stats.state_bytes as usize >= full_bytes.saturating_add(limit / 8)
    }

    /// The size of the message that is retained for this subject.
    pub(super) fn retained_size(&self, subject: &[u8]) -> Option<usize> {
        let stored = self.state.messages.get(self.state.retained.get(subject)?)?;
        Some(unpack(&stored.packed)?.size())
    }

    pub(super) fn may_retain(&self, message: &Message<&[u8]>) -> bool {
        if !self.is_full() {
            return self.state.retained.len() < self.limits.max_retained_messages
                || self.state.retained.contains_key(message.subject);
        }
        let total = self.retained_message_bytes;
        let total_when_full = self.full_at.map_or(total, |it| it.retained_message_bytes);
        let growth = (total_when_full + OVERWRITE_GROWTH_BYTES).saturating_sub(total);
        self.retained_size(message.subject)
            .is_some_and(|old| message.size() <= old + growth)
    }
}
