//! Where the messages are, by sequence and by subject.
//!
//! Messages live in blocks (a segment file, or a part of memory), each with one [`Entry`](block::Entry) per
//! message in sequence order. A removed message leaves its entry behind as dead until its block is
//! dropped or rewritten, so that removing costs no memory moves. Searches use ordered sets of the
//! live sequences instead: one for the store, and one for each subject in a trie.
//!
//! A finished block may be [paged]: its entries, and its part of the sets by subject, are then read from disk.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

mod block;
mod column;
mod cursor;
mod edges;
mod entries;
mod newest;
mod nodes;
mod packed;
mod paged;
mod paged_seqs;
mod query;
mod seq_list;
mod seq_set;
mod size_class;
mod slots;
mod subjects;
pub(crate) mod table;
#[cfg(test)]
mod tests;
mod tokens;
mod walk;

pub(crate) use block::{Block, Paged};
pub(crate) use newest::Newest;
use paged::SubjectIds;
pub(crate) use paged_seqs::PagedSummary;
use table::Pager;

use crate::Error;
pub use seq_list::SeqList;
use seq_set::SeqSet;
pub(crate) use slots::NAME_BYTES_MAX;
pub(crate) use subjects::{Subjects, UNKNOWN_SUBJECT};
pub use tokens::TakeSpareMemory;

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
    /// The base sequences of the blocks that are not paged.
    resident: BTreeSet<u64>,
    pub(crate) pager: Option<Box<dyn Pager<D>>>,
    oldest_ids: SubjectIds,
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

/// The location of a message's bytes in its store.
#[derive(Debug, Clone, Copy)]
pub struct Located {
    pub(crate) seq: u64,
    pub(crate) at: Position,
    pub(crate) offset: u32,
    pub(crate) size_bytes: u32,
    /// The subject's id, or in a paged block its position among the table's names.
    subject: u32,
}

impl Located {
    /// Whether its subject was lost to corruption.
    pub(crate) fn is_unknown(self) -> bool {
        self.subject == UNKNOWN_SUBJECT
    }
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
            resident: BTreeSet::new(),
            pager: None,
            oldest_ids: SubjectIds::default(),
        }
    }

    /// Opens a new last block.
    pub(crate) fn open_block(&mut self, base_seq: u64, data: D) {
        let id = self.take_block_id();
        self.push_block(Block::new(id, base_seq, data));
    }

    /// Appends an empty resident block.
    pub(crate) fn push_block(&mut self, block: Block<D>) {
        self.resident.insert(block.base_seq);
        self.blocks.push_back(block);
    }

    /// The positions of the blocks that are not paged, ascending. They are few, however large the store is.
    pub(crate) fn resident(&self) -> impl Iterator<Item = usize> {
        self.resident
            .iter()
            .filter_map(|base_seq| self.block_of(*base_seq))
    }

    pub(crate) fn resident_blocks(&self) -> impl Iterator<Item = &Block<D>> {
        self.resident().map(|at| &self.blocks[at])
    }

    pub(crate) fn take_block_id(&mut self) -> u64 {
        self.next_block_id += 1;
        self.next_block_id - 1
    }

    /// What the next call of [`Self::take_block_id`] returns.
    pub(crate) fn peek_block_id(&self) -> u64 {
        self.next_block_id
    }

    /// Appends a message to the last block.
    pub(crate) fn append(&mut self, seq: u64, subject: &[u8], size_bytes: u32) {
        let id = self.subjects.intern(subject);
        self.append_to(seq, id, size_bytes);
    }

    /// Adds a message whose subject is not known because its record is corrupt.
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

    /// Appends the entry of a message that was already dead when its block was written. It only occupies its byte
    /// range.
    pub(crate) fn append_dead(&mut self, seq: u64, size_bytes: u32) {
        let block = self
            .blocks
            .back_mut()
            .expect("a block was opened before appending");
        block.push_dead(seq, size_bytes);
    }

    /// The block that a sequence belongs to, whether or not it has such a message.
    #[inline]
    pub(crate) fn block_of(&self, seq: u64) -> Option<usize> {
        let last = self.blocks.len().checked_sub(1)?;
        // Most lookups are for recent messages.
        match self.blocks[last].base_seq <= seq {
            true => Some(last),
            false => self
                .blocks
                .partition_point(|block| block.base_seq <= seq)
                .checked_sub(1),
        }
    }

    /// The message with this sequence, if it is there.
    #[inline]
    pub(crate) fn locate(&self, seq: u64) -> Result<Option<Located>, Error> {
        let Some(at) = self.block_of(seq) else {
            return Ok(None);
        };
        let block = &self.blocks[at];
        if block.paged().is_some() {
            return self
                .live
                .contains(seq)
                .then(|| self.locate_paged(at, seq))
                .transpose();
        }
        Ok(block.find(seq).and_then(|position| {
            let entry = block.entries().at(position);
            entry.is_live().then(|| Located {
                seq,
                at: Position {
                    block: at,
                    entry: position,
                },
                offset: entry.offset,
                size_bytes: block.size_of(position),
                subject: entry.subject_id(),
            })
        }))
    }

    /// The id of a message's subject, which may be [`UNKNOWN_SUBJECT`].
    pub(crate) fn subject_id(&self, found: Located) -> Result<u32, Error> {
        let block = &self.blocks[found.at.block];
        match block.paged() {
            Some(_) => self.paged_subject_id(block, found.subject),
            None => Ok(found.subject),
        }
    }

    /// The subject that has an id, unless that is [`UNKNOWN_SUBJECT`].
    pub(crate) fn subject_name(&self, id: u32) -> Option<&[u8]> {
        (id != UNKNOWN_SUBJECT).then(|| self.subjects.name(id))
    }

    /// The subject of a message, if it is there and its subject is known.
    pub(crate) fn subject_of(&self, seq: u64) -> Result<Option<&[u8]>, Error> {
        let id = self.locate(seq)?.map(|found| self.subject_id(found));
        Ok(id.transpose()?.and_then(|id| self.subject_name(id)))
    }

    /// Marks a message as gone, given the id of its subject.
    pub(crate) fn remove(&mut self, found: Located, id: u32) {
        let block = &mut self.blocks[found.at.block];
        block.kill(found.at.entry, found.size_bytes);
        self.live.remove(found.seq);
        if id != UNKNOWN_SUBJECT {
            self.subjects
                .record_removal(id, found.seq, block.paged().is_some());
        }
    }

    /// Gives a subject to a message whose record was corrupted. The block of such a message is never paged.
    pub(crate) fn identify(&mut self, found: Located, subject: &[u8]) {
        assert!(found.is_unknown());
        let id = self.subjects.intern(subject);
        self.blocks[found.at.block]
            .entries_mut()
            .set_subject(found.at.entry, id);
        self.subjects.record_insert(id, found.seq, self.last_seq);
        self.epoch = new_epoch();
    }

    /// Removes and returns the block if it has no live messages.
    pub(crate) fn take_if_empty(&mut self, block: usize) -> Option<Block<D>> {
        let block = (self.blocks[block].live == 0).then(|| self.blocks.remove(block))??;
        self.resident.remove(&block.base_seq);
        Some(block)
    }

    /// Removes and returns all blocks. `last_seq` is unchanged.
    pub(crate) fn take_all(&mut self) -> VecDeque<Block<D>> {
        (self.live, self.subjects, self.epoch) = (SeqSet::default(), Subjects::new(), new_epoch());
        (self.resident, self.oldest_ids) = Default::default();
        std::mem::take(&mut self.blocks)
    }

    /// Replaces a run of blocks with one resident block that has the same messages.
    pub(crate) fn replace_blocks(&mut self, run: Range<usize>, block: Block<D>) {
        let live: u32 = self.blocks.range(run.clone()).map(|old| old.live).sum();
        assert_eq!(
            live, block.live,
            "a rewritten block has the messages of its sources"
        );
        for old in Vec::from_iter(self.blocks.drain(run.clone())) {
            if !self.resident.remove(&old.base_seq) {
                self.page_in_subjects(&block, old.seqs());
            }
        }
        self.resident.insert(block.base_seq);
        self.blocks.insert(run.start, block);
    }

    /// The memory of the subjects and of the resident entries.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let entries = self.resident_blocks().map(|it| it.entries().memory_bytes());
        self.subjects.memory_bytes() + entries.sum::<u64>()
    }

    /// The sequences of the messages within `seqs`, ascending.
    pub(crate) fn live_within(&self, seqs: Range<u64>) -> impl Iterator<Item = u64> {
        let from = std::iter::successors(self.live.next(seqs.start), |seq| {
            self.live.next(seq.checked_add(1)?)
        });
        from.take_while(move |seq| *seq < seqs.end)
    }

    /// The messages within `seqs`, ascending.
    pub(crate) fn located_within(
        &self,
        seqs: Range<u64>,
    ) -> impl Iterator<Item = Result<Located, Error>> {
        self.live_within(seqs)
            .filter_map(|seq| self.locate(seq).transpose())
    }
}
