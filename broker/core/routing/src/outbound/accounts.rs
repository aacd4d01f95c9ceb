//! The part of an outbound queue that only links use: one queue for each account.
//!
//! While a link has at most one chunk to send, all accounts append to the common queue, so that one write carries them
//! all. Beyond that each account has its own, until the link has drained. The common queue is always written first. It
//! holds what is older than the accounts' queues, and the operations of no account, such as `INFO`.

use super::{CHUNK_BYTES, Chunk, Outbound, QueueKey};

impl Outbound {
    /// Directs the following appends, of about `bytes`, to an account's queue.
    #[inline]
    pub(crate) fn select(&mut self, key: QueueKey, bytes: usize) {
        match &self.turns {
            None if self.pending + bytes <= CHUNK_BYTES => {}
            Some(turns) if turns.is_selected(key) => {}
            _ => self.switch_to(key),
        }
    }

    #[inline(never)]
    fn switch_to(&mut self, key: QueueKey) {
        let offset = self.offset();
        let turns = self.turns.get_or_insert_default();
        turns.select(key, &mut self.chunks, offset);
    }

    /// Directs the following appends to the common queue.
    #[inline]
    pub(crate) fn deselect(&mut self) {
        let offset = self.offset();
        if let Some(turns) = &mut self.turns {
            turns.deselect(&mut self.chunks, offset);
        }
    }

    /// The next chunk of the account whose turn it is.
    pub(super) fn take_turn(&mut self) -> Option<Chunk> {
        let key = self.turns.as_mut()?.begin_turn()?;
        self.switch_to(key);
        let chunk = self.take_front();
        self.deselect();
        let chunk = chunk.expect("an account with a turn has bytes");
        self.turns.as_mut()?.finish_turn(key, chunk.unwritten());
        Some(chunk)
    }

    /// Whether it is a link whose accounts have queues of their own now.
    pub fn takes_turns(&self) -> bool {
        self.turns.is_some()
    }

    /// The backlog that the last append has joined.
    #[inline]
    pub(crate) fn selected_bytes(&self) -> usize {
        (self.turns.as_ref()).map_or(self.pending, |it| it.selected_bytes(self.offset()))
    }

    /// The backlog that a message of this account would join.
    pub(crate) fn queued_bytes(&self, key: QueueKey) -> usize {
        (self.turns.as_ref()).map_or(self.pending, |it| it.bytes(key, self.offset()))
    }

    pub(crate) fn longest_queue_bytes(&self) -> usize {
        (self.turns.as_ref()).map_or(self.pending, |it| it.longest_bytes(self.offset()))
    }

    pub(crate) fn average_queue_bytes(&self) -> usize {
        self.pending / self.turns.as_ref().map_or(1, |it| it.accounts().max(1))
    }

    /// How far an account's queue has drained, if it has one. Positions never decrease.
    pub(crate) fn queue_position(&self, key: QueueKey) -> Option<u64> {
        self.turns.as_ref()?.position(key)
    }

    /// Whether a full queue still takes `bytes` of light traffic without a pause or a drop.
    pub(crate) fn spare(&mut self, key: QueueKey, bytes: usize) -> bool {
        self.turns.as_mut().is_some_and(|it| it.spare(key, bytes))
    }
}
