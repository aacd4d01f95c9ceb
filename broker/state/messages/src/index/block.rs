//! One block and what is known of its messages.

use std::ops::Range;

use super::UNKNOWN_SUBJECT;
use super::entries::Entries;

/// One message in its block.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// Distance from the block's base sequence.
    pub(super) seq_delta: u32,
    /// Where the record starts; it ends where the next one starts.
    pub(crate) offset: u32,
    /// The subject's id, or `None` if the message is gone.
    pub(super) subject: Option<u32>,
}

impl Entry {
    pub(crate) fn is_live(self) -> bool {
        self.subject.is_some()
    }

    pub(crate) fn subject_id(self) -> u32 {
        self.subject.unwrap_or(UNKNOWN_SUBJECT)
    }
}

/// A run of messages that are stored together.
#[derive(Debug)]
pub struct Block<D> {
    /// Never used twice in a store.
    pub(crate) id: u64,
    /// A lower bound for this block's sequences. All sequences of the previous block are below it.
    pub(crate) base_seq: u64,
    contents: Contents,
    pub(crate) live: u32,
    /// Where the next record will start.
    pub(crate) end_offset: u32,
    pub(crate) live_bytes: u32,
    pub(crate) data: D,
}

#[derive(Debug)]
enum Contents {
    Resident(Box<Entries>),
    Paged(Paged),
}

/// The in-memory summary of a block whose entries are in a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Paged {
    pub(crate) entries: u32,
    /// Distance of the last entry from the block's base sequence.
    pub(crate) last_delta: u32,
}

impl<D> Block<D> {
    pub(crate) fn new(id: u64, base_seq: u64, data: D) -> Self {
        let (live, end_offset, live_bytes) = (0, 0, 0);
        Block {
            id,
            base_seq,
            contents: Contents::Resident(Box::default()),
            live,
            end_offset,
            live_bytes,
            data,
        }
    }

    /// The entries of a block that is not paged.
    #[inline]
    pub(crate) fn entries(&self) -> &Entries {
        match &self.contents {
            Contents::Resident(entries) => entries,
            Contents::Paged(_) => unreachable!("block {} is paged", self.id),
        }
    }

    #[inline]
    pub(super) fn entries_mut(&mut self) -> &mut Entries {
        match &mut self.contents {
            Contents::Resident(entries) => entries,
            Contents::Paged(_) => unreachable!("block {} is paged", self.id),
        }
    }

    #[inline]
    pub(crate) fn paged(&self) -> Option<Paged> {
        match self.contents {
            Contents::Resident(_) => None,
            Contents::Paged(paged) => Some(paged),
        }
    }

    pub(super) fn set_paged(&mut self, paged: Paged) {
        self.contents = Contents::Paged(paged);
    }

    pub(super) fn page_out(&mut self) {
        self.set_paged(Paged {
            entries: self.entry_count() as u32,
            last_delta: (self.last_seq() - self.base_seq) as u32,
        });
    }

    pub(super) fn page_in(&mut self, resident: Block<()>) {
        self.contents = resident.contents;
        self.shrink();
    }

    /// Its records, dead or alive.
    pub(crate) fn entry_count(&self) -> usize {
        self.paged()
            .map_or_else(|| self.entries().len(), |paged| paged.entries as usize)
    }

    /// The sequence range that the block's records cover.
    pub(crate) fn seqs(&self) -> Range<u64> {
        self.base_seq..self.last_seq() + 1
    }

    /// The size of its entries before they are packed, and half as much again for the sequence sets of their subjects.
    pub(crate) fn entry_bytes(&self) -> u64 {
        self.paged()
            .map_or_else(|| self.entries().unpacked_bytes() * 3 / 2, |_| 0)
    }

    /// Whether the message's sequence delta and end offset both fit in 32 bits.
    pub(crate) fn can_take(&self, seq: u64, size_bytes: u32) -> bool {
        seq - self.base_seq <= u64::from(u32::MAX)
            && self.end_offset.checked_add(size_bytes).is_some()
    }

    pub(crate) fn push(&mut self, seq: u64, subject: u32, size_bytes: u32) {
        let seq_delta = u32::try_from(seq - self.base_seq).expect("checked by can_take");
        let offset = self.end_offset;
        self.entries_mut().push(Entry {
            seq_delta,
            offset,
            subject: Some(subject),
        });
        self.end_offset += size_bytes;
        self.live += 1;
        self.live_bytes += size_bytes;
    }

    /// Adds messages of one subject and one size that follow each other.
    pub(super) fn push_run(&mut self, seqs: &Range<u64>, subject: u32, size_bytes: u32) {
        let seq_delta = u32::try_from(seqs.start - self.base_seq).expect("checked by the caller");
        let count = (seqs.end - seqs.start) as u32;
        let first = Entry {
            seq_delta,
            offset: self.end_offset,
            subject: Some(subject),
        };
        self.entries_mut().push_run(first, size_bytes, count);
        self.end_offset += size_bytes * count;
        self.live += count;
        self.live_bytes += size_bytes * count;
    }

    pub(crate) fn push_dead(&mut self, seq: u64, size_bytes: u32) {
        let seq_delta = u32::try_from(seq - self.base_seq).expect("checked by can_take");
        let offset = self.end_offset;
        self.entries_mut().push(Entry {
            seq_delta,
            offset,
            subject: None,
        });
        self.end_offset += size_bytes;
    }

    /// Marks an entry dead.
    pub(super) fn kill(&mut self, entry: usize, size_bytes: u32) {
        if let Contents::Resident(entries) = &mut self.contents {
            entries.kill(entry);
        }
        self.live -= 1;
        self.live_bytes = self.live_bytes.saturating_sub(size_bytes);
    }

    pub(crate) fn seq_of(&self, entry: usize) -> u64 {
        self.base_seq + u64::from(self.entries().seq_delta(entry))
    }

    pub(crate) fn size_of(&self, entry: usize) -> u32 {
        let entries = self.entries();
        let end = match entry + 1 < entries.len() {
            true => entries.offset(entry + 1),
            false => self.end_offset,
        };
        end - entries.offset(entry)
    }

    /// Sequence of the last entry, dead or alive.
    pub(crate) fn last_seq(&self) -> u64 {
        let delta = match &self.contents {
            Contents::Resident(entries) => entries.last_seq_delta(),
            Contents::Paged(paged) => paged.last_delta,
        };
        self.base_seq + u64::from(delta)
    }

    /// The first entry at or after a sequence.
    pub(super) fn lower_bound(&self, seq: u64) -> usize {
        let Some(delta) = seq.checked_sub(self.base_seq) else {
            return 0;
        };
        let entries = self.entries();
        u32::try_from(delta).map_or(entries.len(), |delta| entries.lower_bound(delta))
    }

    pub(super) fn find(&self, seq: u64) -> Option<usize> {
        let entry = self.lower_bound(seq);
        (entry < self.entries().len() && self.seq_of(entry) == seq).then_some(entry)
    }

    /// Frees the unused capacity for entries.
    pub(crate) fn shrink(&mut self) {
        if let Contents::Resident(entries) = &mut self.contents {
            entries.shrink_to_fit();
        }
    }

    /// Drops the dead entries and moves the offsets together.
    pub(crate) fn drop_dead(&mut self) {
        let all = std::mem::take(self.entries_mut());
        let ends = all.iter().skip(1).map(|next| next.offset);
        let ends = ends.chain([self.end_offset]);
        let mut end_offset = 0;
        let live = all.iter().zip(ends).filter(|(entry, _)| entry.is_live());
        *self.entries_mut() = live
            .map(|(entry, end)| {
                let offset = end_offset;
                end_offset += end - entry.offset;
                Entry { offset, ..entry }
            })
            .collect();
        self.end_offset = end_offset;
    }
}
