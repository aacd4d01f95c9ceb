//! What both stores have in common: everything but where the bytes of the messages are.

use parking_lot::Mutex;

use crate::cold::waiting;
use crate::index::table::ENTRIES_PER_PAGE;
use crate::index::{Index, Located, Newest};
use crate::{Erase, Error, Journal, StoredMessage};

mod records;

pub(crate) use records::{NewMessage, Records, Totals};

/// Clearing a store with more messages than this overflows its journal rather than listing them.
const CLEAR_JOURNALED_MAX: u64 = 4096;

/// A message store over some way to keep records.
pub struct Store<R: Records> {
    pub(crate) index: Index<R::Data>,
    pub(crate) records: R,
    pub(crate) totals: Totals,
    /// The cached sequence and timestamp of the first message.
    pub(crate) first_time: Mutex<(u64, i64)>,
    /// Present while journaling is on.
    pub(crate) journal: Mutex<Option<Journal>>,
    pub(crate) newest: Newest,
}

impl<R: Records> Store<R> {
    /// Runs a query that has no way to return an error. If it fails, either [`collect_cold`](crate::collect_cold) discards
    /// the result or [`check_index`](crate::MessageStore::check_index) fails from now on.
    pub(crate) fn infallible<T: Default>(&self, query: impl FnOnce() -> Result<T, Error>) -> T {
        waiting(query).unwrap_or_else(|error| {
            if !matches!(error, Error::Cold(_)) {
                self.records.fail_index(&error);
            }
            T::default()
        })
    }

    pub(crate) fn with_index(index: Index<R::Data>, records: R, totals: Totals) -> Self {
        Store {
            index,
            records,
            totals,
            first_time: Mutex::new((0, 0)),
            journal: Mutex::default(),
            newest: Newest::default(),
        }
    }

    /// Called after an index change that is not journaled message by message.
    pub(crate) fn overflow_journal(&mut self) {
        self.newest.clear();
        if let Some(journal) = self.journal.get_mut() {
            journal.overflow();
        }
    }

    /// Makes sure that the last block takes a message of this size.
    pub(crate) fn make_room(&mut self, seq: u64, size_bytes: u32) {
        if let Some(block) = self.index.blocks.back_mut() {
            if block.can_take(seq, size_bytes) && !self.records.is_complete(block) {
                return;
            }
            self.records.finish(block);
            block.shrink();
        }
        let data = self.records.new_data();
        self.index.open_block(seq, data);
    }

    pub(crate) fn read(&self, found: Located) -> Result<StoredMessage, Error> {
        self.records.read(&self.index, found)
    }

    pub(crate) fn time(&self, found: Located) -> Result<i64, Error> {
        self.records.time(&self.index, found)
    }

    pub(crate) fn remove_known(&mut self, seq: u64, erase: Erase) -> Result<bool, Error> {
        let Some(found) = self.index.locate(seq)? else {
            return Ok(false);
        };
        let subject = self.index.subject_id_for_removal(found)?;
        if let Some(journal) = self.journal.get_mut() {
            journal.record(seq, self.index.subject_name(subject), true);
        }
        let listed = self.newest.contains(seq);
        let listed = listed.then(|| self.index.subject_name(subject).map(<[u8]>::to_vec));
        self.index.remove(found, subject);
        let size_bytes = self.records.accounted_size(found);
        self.totals.bytes = self.totals.bytes.saturating_sub(size_bytes);
        self.records
            .forget(&mut self.index.blocks[found.at.block], found, erase);
        if let Some(block) = self.index.take_if_empty(found.at.block) {
            self.records.drop_block(block);
        }
        if let Some(name) = listed.flatten() {
            self.newest.remove(&self.index, seq, &name);
        }
        Ok(true)
    }

    pub(crate) fn clear(&mut self) -> u64 {
        let removed = self.index.live.len();
        match self.journal.get_mut() {
            Some(journal) if removed > CLEAR_JOURNALED_MAX => journal.overflow(),
            Some(journal) => {
                for seq in self.index.live_within(0..u64::MAX) {
                    journal.record(seq, self.index.subject_of(seq).unwrap_or_default(), true);
                }
            }
            None => {}
        }
        self.newest.clear();
        for block in self.index.take_all() {
            self.records.drop_block(block);
        }
        self.totals.bytes = 0;
        removed
    }

    /// The first message of a block at or after `from_seq` that can be read, with its time.
    fn readable_from(&self, block: usize, from_seq: u64) -> Result<Option<(Located, i64)>, Error> {
        let seqs = self.index.blocks[block].seqs();
        for found in self
            .index
            .located_within(from_seq.max(seqs.start)..seqs.end)
        {
            let found = found?;
            match self.time(found) {
                Ok(time_ns) => return Ok(Some((found, time_ns))),
                Err(Error::Damaged { .. }) => {}
                // Do not skip the message, because expiry would treat it as old.
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Returns false only if no message up to the end of this block satisfies `is_reached`.
    pub(crate) fn may_reach(
        &self,
        block: usize,
        is_reached: impl Fn(u64, i64) -> bool,
    ) -> Result<bool, Error> {
        let block = &self.index.blocks[block];
        if let Some(time_ns) = self.records.last_time(block) {
            return Ok(is_reached(block.last_seq(), time_ns));
        }
        let Some(seq) = self.index.live.prev(block.last_seq()) else {
            return Ok(false);
        };
        match self.index.locate(seq)?.map(|found| self.time(found)) {
            None | Some(Err(Error::Damaged { .. })) => Ok(true),
            Some(time_ns) => Ok(is_reached(seq, time_ns?)),
        }
    }

    /// The first readable message of a block that satisfies `is_reached`.
    pub(crate) fn first_reached(
        &self,
        at: usize,
        is_reached: impl Fn(u64, i64) -> bool,
    ) -> Result<Option<u64>, Error> {
        let block = &self.index.blocks[at];
        let (mut seqs, mut found) = (block.seqs(), None);
        if block.paged().is_some() && self.records.last_time(block).is_some() {
            seqs.start = self.index.table(block).page_before(&is_reached)?;
        }
        // Growing steps keep the search within one page of a table if the message is there.
        let mut step = u64::from(ENTRIES_PER_PAGE) - 1;
        while !seqs.is_empty() {
            let probe = seqs.start + step.min((seqs.end - seqs.start) / 2);
            step = step.saturating_mul(2);
            match self.readable_from(at, probe)? {
                Some((message, time)) if is_reached(message.seq, time) => {
                    (found, seqs.end) = (Some(message.seq), probe);
                }
                Some((message, _)) => seqs.start = message.seq + 1,
                None => seqs.end = probe,
            }
        }
        Ok(found)
    }

    /// See [`MessageStore::repair`](crate::MessageStore::repair).
    pub(crate) fn repair_message(&mut self, message: StoredMessage) -> Result<(), Error> {
        let seq = message.seq;
        let is_damaged = self.records.damaged().binary_search(&seq).is_ok();
        let Some(found) = self.index.locate(seq)?.filter(|_| is_damaged) else {
            return Err(Error::NotDamaged { seq });
        };
        let before_bytes = self.records.accounted_size(found);
        self.records.repair(found, &message)?;
        let after_bytes = self.records.accounted_size(found);
        self.totals.bytes = (self.totals.bytes + after_bytes).saturating_sub(before_bytes);
        if found.is_unknown() {
            self.index.identify(found, &message.subject);
            self.overflow_journal();
        }
        *self.first_time.lock() = (0, 0);
        Ok(())
    }
}
