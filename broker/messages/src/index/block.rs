//! One block and what is known of its messages.

use std::ops::Range;

use super::UNKNOWN_SUBJECT;
use super::entries::Entries;

const DEAD: u32 = 1 << 31;

/// One message in its block.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// Distance from the block's base sequence.
    pub(super) seq_delta: u32,
    /// Where the record starts; it ends where the next one starts.
    pub(crate) offset: u32,
    /// Subject id; the top bit says the message is gone.
    pub(super) subject: u32,
}

impl Entry {
    pub(crate) fn is_live(self) -> bool {
        self.subject & DEAD == 0
    }

    pub(crate) fn subject_id(self) -> u32 {
        self.subject & !DEAD
    }
}

/// A run of messages that are stored together.
#[derive(Debug)]
pub struct Block<D> {
    /// Never used twice in a store.
    pub(crate) id: u64,
    /// No sequence in this block is below, none of the block before is at or above.
    pub(crate) base_seq: u64,
    pub(crate) entries: Entries,
    /// All entries before this one are dead.
    pub(super) head: u32,
    pub(crate) live: u32,
    /// Where the next record will start.
    pub(crate) end_offset: u32,
    pub(crate) live_bytes: u32,
    pub(crate) data: D,
}

impl<D> Block<D> {
    pub(crate) fn new(id: u64, base_seq: u64, data: D) -> Self {
        let (head, live, end_offset, live_bytes) = (0, 0, 0, 0);
        Block {
            id,
            base_seq,
            entries: Entries::default(),
            head,
            live,
            end_offset,
            live_bytes,
            data,
        }
    }

    /// Whether a message fits by distance in sequence and in bytes.
    pub(crate) fn can_take(&self, seq: u64, size_bytes: u32) -> bool {
        seq - self.base_seq <= u64::from(u32::MAX)
            && self.end_offset.checked_add(size_bytes).is_some()
    }

    pub(super) fn push(&mut self, seq: u64, subject: u32, size_bytes: u32) {
        let seq_delta = u32::try_from(seq - self.base_seq).expect("checked by can_take");
        self.entries.push(Entry {
            seq_delta,
            offset: self.end_offset,
            subject,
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
            subject,
        };
        self.entries.push_run(first, size_bytes, count);
        self.end_offset += size_bytes * count;
        self.live += count;
        self.live_bytes += size_bytes * count;
    }

    pub(crate) fn push_dead(&mut self, seq: u64, size_bytes: u32) {
        let seq_delta = u32::try_from(seq - self.base_seq).expect("checked by can_take");
        let subject = UNKNOWN_SUBJECT | DEAD;
        self.entries.push(Entry {
            seq_delta,
            offset: self.end_offset,
            subject,
        });
        self.end_offset += size_bytes;
        self.skip_dead_head();
    }

    /// Marks an entry dead and returns its subject id.
    pub(super) fn kill(&mut self, entry: usize) -> u32 {
        let size_bytes = self.size_of(entry);
        assert!(self.entries.at(entry).is_live());
        let id = self.entries.at(entry).subject_id();
        self.entries.set_subject(entry, id | DEAD);
        self.live -= 1;
        self.live_bytes -= size_bytes;
        self.skip_dead_head();
        id
    }

    /// Whether this entry is that of the first message.
    pub(crate) fn is_first_live(&self, entry: usize) -> bool {
        entry == self.head as usize
    }

    fn skip_dead_head(&mut self) {
        let rest = self.entries.range(self.head as usize..self.entries.len());
        self.head += rest.take_while(|entry| !entry.is_live()).count() as u32;
    }

    pub(crate) fn seq_of(&self, entry: usize) -> u64 {
        self.base_seq + u64::from(self.entries.at(entry).seq_delta)
    }

    pub(crate) fn size_of(&self, entry: usize) -> u32 {
        let end = self
            .entries
            .get(entry + 1)
            .map_or(self.end_offset, |next| next.offset);
        end - self.entries.at(entry).offset
    }

    /// Sequence of the last entry, dead or alive.
    pub(crate) fn last_seq(&self) -> u64 {
        self.base_seq
            + self
                .entries
                .last()
                .map_or(0, |entry| u64::from(entry.seq_delta))
    }

    /// The first entry at or after a sequence.
    pub(super) fn lower_bound(&self, seq: u64) -> usize {
        let Some(delta) = seq.checked_sub(self.base_seq) else {
            return 0;
        };
        let Ok(delta) = u32::try_from(delta) else {
            return self.entries.len();
        };
        let Some(first) = self.entries.get(0) else {
            return 0;
        };
        // Without gaps the entry is where arithmetic says.
        let guess = delta.saturating_sub(first.seq_delta) as usize;
        match self.entries.get(guess) {
            Some(entry) if entry.seq_delta == delta => guess,
            _ => self
                .entries
                .partition_point(|entry| entry.seq_delta < delta),
        }
    }

    pub(super) fn find(&self, seq: u64) -> Option<usize> {
        let entry = self.lower_bound(seq);
        (entry < self.entries.len() && self.seq_of(entry) == seq).then_some(entry)
    }

    /// Gives back the room for entries that will not come.
    pub(crate) fn shrink(&mut self) {
        self.entries.shrink_to_fit();
    }

    /// Drops the dead entries and moves the offsets together.
    pub(crate) fn drop_dead(&mut self) {
        let all = std::mem::take(&mut self.entries);
        let ends = all.iter().skip(1).map(|next| next.offset);
        let ends = ends.chain([self.end_offset]);
        let mut end_offset = 0;
        let live = all.iter().zip(ends).filter(|(entry, _)| entry.is_live());
        self.entries = live
            .map(|(entry, end)| {
                let offset = end_offset;
                end_offset += end - entry.offset;
                Entry { offset, ..entry }
            })
            .collect();
        self.end_offset = end_offset;
        self.head = 0;
    }

    /// Takes over an entry of a block that this one replaces, at the end.
    pub(crate) fn adopt(&mut self, seq: u64, entry: Entry, size_bytes: u32) {
        assert!(entry.is_live());
        self.push(seq, entry.subject, size_bytes);
    }
}
