//! Where the messages are, by sequence and by subject.
//!
//! Messages live in blocks (a segment file, or a part of memory), each with one [`Entry`] per
//! message in sequence order. A removed message leaves its entry behind as dead until its block is
//! dropped or rewritten, so that removing costs no memory moves. Searches use ordered sets of the
//! live sequences instead: one for the store, and one for each subject in a trie.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

mod block;
mod cursor;
mod entries;
mod query;
mod seq_list;
mod seq_set;
mod subjects;
#[cfg(test)]
mod tests;
mod tokens;
mod walk;

pub(crate) use block::{Block, Entry};
pub use seq_list::SeqList;
use seq_set::SeqSet;
pub(crate) use subjects::{Subjects, UNKNOWN_SUBJECT};

/// The messages of a store by sequence and by subject. `D` is what the store keeps per block.
pub struct Index<D> {
    pub(crate) blocks: VecDeque<Block<D>>,
    pub(crate) subjects: Subjects,
    /// Messages present.
    pub(crate) live: SeqSet,
    /// Highest sequence ever used.
    pub(crate) last_seq: u64,
    pub(crate) next_block_id: u64,
    /// Unique in the process; changes whenever a [`Cursor`](crate::lookahead::Cursor) could miss a message.
    epoch: u64,
}

fn new_epoch() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Which block and which entry in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub(crate) block: usize,
    pub(crate) entry: usize,
}

/// A message as its store needs to know it to find its bytes.
#[derive(Debug, Clone, Copy)]
pub struct Located {
    pub(crate) seq: u64,
    pub(crate) at: Position,
    pub(crate) offset: u32,
    pub(crate) size_bytes: u32,
}

impl<D> Index<D> {
    pub(crate) fn new() -> Self {
        let (blocks, subjects) = (VecDeque::new(), Subjects::new());
        Index {
            blocks,
            subjects,
            live: SeqSet::default(),
            epoch: new_epoch(),
            last_seq: 0,
            next_block_id: 1,
        }
    }

    /// Opens a block behind all others.
    pub(crate) fn open_block(&mut self, base_seq: u64, data: D) {
        let id = self.take_block_id();
        self.blocks.push_back(Block::new(id, base_seq, data));
    }

    pub(crate) fn take_block_id(&mut self) -> u64 {
        self.next_block_id += 1;
        self.next_block_id - 1
    }

    /// Adds a message behind all others, in the last block.
    pub(crate) fn append(&mut self, seq: u64, subject: &[u8], size_bytes: u32) {
        let id = self.subjects.intern(subject);
        self.append_to(seq, id, size_bytes);
    }

    /// Adds a message whose subject is not known because its record is damaged.
    pub(crate) fn append_unknown(&mut self, seq: u64, size_bytes: u32) {
        self.append_to(seq, UNKNOWN_SUBJECT, size_bytes);
    }

    /// Adds a message whose subject has an id already.
    pub(crate) fn append_to(&mut self, seq: u64, id: u32, size_bytes: u32) {
        assert!(
            seq > self.last_seq,
            "sequence {seq} is not above {}",
            self.last_seq
        );
        if id != UNKNOWN_SUBJECT {
            self.subjects.record_append(id, seq..seq + 1);
        }
        let block = self
            .blocks
            .back_mut()
            .expect("a block was opened before appending");
        block.push(seq, id, size_bytes);
        self.live.push(seq);
        self.last_seq = seq;
    }

    /// Adds messages of one subject and one size that follow each other, in the last block.
    pub(crate) fn append_run(&mut self, seqs: Range<u64>, id: u32, size_bytes: u32) {
        assert!(seqs.start > self.last_seq && seqs.start < seqs.end);
        self.subjects.record_append(id, seqs.clone());
        let block = self
            .blocks
            .back_mut()
            .expect("a block was opened before appending");
        block.push_run(&seqs, id, size_bytes);
        self.live.push_run(seqs.clone());
        self.last_seq = seqs.end - 1;
    }

    /// Adds a message that was dead when its block was written; it only keeps its room.
    pub(crate) fn append_dead(&mut self, seq: u64, size_bytes: u32) {
        let block = self
            .blocks
            .back_mut()
            .expect("a block was opened before appending");
        block.push_dead(seq, size_bytes);
    }

    /// The entry of a sequence, dead or alive.
    pub(crate) fn position(&self, seq: u64) -> Option<Position> {
        let last = self.blocks.len().checked_sub(1)?;
        // Most of what is looked for is near the end.
        let block = match self.blocks[last].base_seq <= seq {
            true => last,
            false => self
                .blocks
                .partition_point(|block| block.base_seq <= seq)
                .checked_sub(1)?,
        };
        let entry = self.blocks[block].find(seq)?;
        Some(Position { block, entry })
    }

    /// The message with this sequence, if it is there.
    pub(crate) fn locate(&self, seq: u64) -> Option<Located> {
        let at = self.position(seq)?;
        self.entry(at).is_live().then(|| self.located(seq, at))
    }

    pub(crate) fn located(&self, seq: u64, at: Position) -> Located {
        let block = &self.blocks[at.block];
        let offset = block.entries.at(at.entry).offset;
        Located {
            seq,
            at,
            offset,
            size_bytes: block.size_of(at.entry),
        }
    }

    pub(crate) fn entry(&self, at: Position) -> Entry {
        self.blocks[at.block].entries.at(at.entry)
    }

    /// Marks a message as gone.
    pub(crate) fn remove(&mut self, seq: u64) -> Option<Located> {
        let found = self.locate(seq)?;
        let id = self.blocks[found.at.block].kill(found.at.entry);
        self.live.remove(seq);
        if id != UNKNOWN_SUBJECT {
            self.subjects.record_removal(id, seq);
        }
        Some(found)
    }

    /// Whether the subject of a message is not known.
    pub(crate) fn is_unknown(&self, at: Position) -> bool {
        self.entry(at).subject_id() == UNKNOWN_SUBJECT
    }

    /// Gives a subject to a message whose record was damaged.
    pub(crate) fn identify(&mut self, at: Position, seq: u64, subject: &[u8]) {
        let id = self.subjects.intern(subject);
        let entry = self.entry(at);
        assert!(entry.is_live() && entry.subject_id() == UNKNOWN_SUBJECT);
        self.blocks[at.block].entries.set_subject(at.entry, id);
        self.subjects.record_insert(id, seq, self.last_seq);
        self.epoch = new_epoch();
    }

    /// Takes a block without messages out.
    pub(crate) fn take_if_empty(&mut self, block: usize) -> Option<Block<D>> {
        (self.blocks[block].live == 0)
            .then(|| self.blocks.remove(block))
            .flatten()
    }

    /// Takes everything out; `last_seq` stays.
    pub(crate) fn take_all(&mut self) -> VecDeque<Block<D>> {
        (self.live, self.subjects, self.epoch) = (SeqSet::default(), Subjects::new(), new_epoch());
        std::mem::take(&mut self.blocks)
    }

    /// Puts a block with the same messages in the place of a run of blocks.
    pub(crate) fn replace_blocks(&mut self, run: Range<usize>, block: Block<D>) {
        let live: u32 = self.blocks.range(run.clone()).map(|old| old.live).sum();
        assert_eq!(
            live, block.live,
            "a rewritten block has the messages of its sources"
        );
        let start = run.start;
        self.blocks.drain(run);
        self.blocks.insert(start, block);
    }

    /// The subject of a message, if it is there and its subject is known.
    pub(crate) fn subject_of(&self, seq: u64) -> Option<&[u8]> {
        let entry = self.entry(self.position(seq)?);
        let is_known = entry.is_live() && entry.subject_id() != UNKNOWN_SUBJECT;
        is_known.then(|| &*self.subjects.get(entry.subject_id()).name)
    }

    /// An estimate of the memory in use. The sequence sets are about as irregular as the entries, and as large.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let entries = self.blocks.iter().map(|block| block.entries.memory_bytes());
        self.subjects.memory_bytes() + entries.sum::<u64>() * 3 / 2
    }

    /// Messages from `from_seq` on, ascending.
    pub(crate) fn live_from(&self, from_seq: u64) -> impl Iterator<Item = Located> + '_ {
        let from_seq = self.live.next(from_seq).unwrap_or(u64::MAX);
        let first_block = self
            .blocks
            .partition_point(|block| block.last_seq() < from_seq);
        (first_block..self.blocks.len()).flat_map(move |at| {
            let block = &self.blocks[at];
            let first = block.lower_bound(from_seq).max(block.head as usize);
            (first..block.entries.len())
                .filter(|entry| block.entries.at(*entry).is_live())
                .map(move |entry| self.located(block.seq_of(entry), Position { block: at, entry }))
        })
    }
}
