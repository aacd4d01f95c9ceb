//! The queues of the accounts on a link that has a backlog, and the order in which they are served. Pure.
//!
//! This is deficit round robin. In each round an account may send [`TURN_BYTES`], and what it sends beyond that is
//! deducted from later rounds. An account whose queue was empty goes first while it has credit, so light traffic waits
//! only for the chunk in progress, however many accounts flood.

use std::collections::{BTreeMap, VecDeque};

use super::{CHUNK_BYTES, chunk::Chunks};

const TURN_BYTES: i64 = CHUNK_BYTES as i64;
/// The light traffic that a full queue still takes at once: small replies, and the messages of other accounts' exporters and
/// services. Half of what it sends renews this quota.
const SPARED_BYTES_MAX: usize = 256 * 1024;

/// Identifies an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QueueKey(pub usize);

struct AccountQueue {
    chunks: Chunks,
    bytes: usize,
    /// Advances with the bytes that leave. It starts at the link's offset, and so beyond all positions of the account's
    /// earlier queues.
    position: u64,
    credit: i64,
    spared_bytes: usize,
}

/// The account that is being appended to. Its chunks have changed places with the link's common ones, so that appending
/// takes no lookup.
#[derive(Clone, Copy)]
struct Selection {
    key: QueueKey,
    /// The queue's length and the link's offset when it was selected.
    bytes: usize,
    offset: u64,
}

/// The methods take the link's `offset`, which is the number of bytes that were ever appended to it.
#[derive(Default)]
pub(super) struct Turns {
    /// An empty queue stays until its credit is whole again.
    queues: BTreeMap<QueueKey, AccountQueue>,
    /// The accounts that have bytes and credit, the next one first.
    ready: VecDeque<QueueKey>,
    /// The accounts that have bytes, and wait for the next round.
    spent: VecDeque<QueueKey>,
    selection: Option<Selection>,
}

impl Turns {
    #[inline]
    pub fn is_selected(&self, key: QueueKey) -> bool {
        self.selection.is_some_and(|it| it.key == key)
    }

    /// Puts an account's chunks into `current`.
    pub fn select(&mut self, key: QueueKey, current: &mut Chunks, offset: u64) {
        self.deselect(current, offset);
        let queue = self.queues.entry(key).or_insert_with(|| AccountQueue {
            chunks: Chunks::default(),
            bytes: 0,
            position: offset,
            credit: TURN_BYTES,
            spared_bytes: 0,
        });
        std::mem::swap(&mut queue.chunks, current);
        let bytes = queue.bytes;
        self.selection = Some(Selection { key, bytes, offset });
    }

    /// Puts the common chunks back into `current`.
    pub fn deselect(&mut self, current: &mut Chunks, offset: u64) {
        let bytes = self.selected_bytes(offset);
        let Some(selection) = self.selection.take() else {
            return;
        };
        let queue = self.queue(selection.key);
        std::mem::swap(&mut queue.chunks, current);
        queue.bytes = bytes;
        if selection.bytes == 0 && bytes > 0 {
            match queue.credit > 0 {
                true => self.ready.push_front(selection.key),
                false => self.spent.push_back(selection.key),
            }
        }
    }

    /// The account whose turn it is. Call it while none is selected, and follow it with [`Turns::finish_turn`].
    pub fn begin_turn(&mut self) -> Option<QueueKey> {
        while self.ready.is_empty() && !self.spent.is_empty() {
            self.begin_round();
        }
        self.ready.pop_front()
    }

    fn begin_round(&mut self) {
        self.queues.retain(|_, queue| {
            queue.credit = TURN_BYTES.min(queue.credit + TURN_BYTES);
            queue.bytes > 0 || queue.credit < TURN_BYTES
        });
        self.spent.retain(|key| {
            let has_credit = self.queues[key].credit > 0;
            self.ready.extend(has_credit.then_some(*key));
            !has_credit
        });
    }

    /// Records that a chunk of `bytes` has left the account's queue.
    pub fn finish_turn(&mut self, key: QueueKey, bytes: usize) {
        let queue = self.queue(key);
        queue.bytes -= bytes;
        queue.position += bytes as u64;
        queue.credit -= bytes as i64;
        queue.spared_bytes = queue.spared_bytes.saturating_sub(bytes / 2);
        match (queue.bytes, queue.credit) {
            (0, _) => {}
            (_, 1..) => self.ready.push_back(key),
            _ => self.spent.push_back(key),
        }
    }

    fn queue(&mut self, key: QueueKey) -> &mut AccountQueue {
        let queue = self.queues.get_mut(&key);
        queue.expect("a queue stays while it is selected or has bytes")
    }

    #[inline]
    pub fn selected_bytes(&self, offset: u64) -> usize {
        self.selection
            .map_or(0, |it| it.bytes + (offset - it.offset) as usize)
    }

    pub fn bytes(&self, key: QueueKey, offset: u64) -> usize {
        match self.is_selected(key) {
            true => self.selected_bytes(offset),
            false => self.queues.get(&key).map_or(0, |queue| queue.bytes),
        }
    }

    pub fn longest_bytes(&self, offset: u64) -> usize {
        let lengths = self.queues.values().map(|queue| queue.bytes);
        lengths.fold(self.selected_bytes(offset), usize::max)
    }

    pub fn position(&self, key: QueueKey) -> Option<u64> {
        Some(self.queues.get(&key)?.position)
    }

    /// Deducts a message from the account's quota, if it fits.
    pub fn spare(&mut self, key: QueueKey, bytes: usize) -> bool {
        let queue = self.queues.get_mut(&key);
        let queue = queue.filter(|it| it.spared_bytes + bytes <= SPARED_BYTES_MAX);
        queue.map(|it| it.spared_bytes += bytes).is_some()
    }

    pub fn accounts(&self) -> usize {
        self.queues.len()
    }

    /// All chunks but the current ones.
    pub fn chunks(&self) -> impl Iterator<Item = &Chunks> {
        self.queues.values().map(|queue| &queue.chunks)
    }
}

#[cfg(test)]
mod tests;
