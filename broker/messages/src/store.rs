//! What both stores have in common: everything but where the bytes of the messages are.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::cold::waiting;
use crate::index::table::ENTRIES_PER_PAGE;
use crate::index::{Index, Located};
use crate::{
    Archival, Backlog, Checkpoint, Checkpointed, Compression, DamagedMessage, Erase, Error,
    Filters, Journal, MESSAGE_SIZE_BYTES_MAX, MessageStore, PendingIndexes, Purge, ReadLimits,
    Repack, Repacked, Rewrite, Rewritten, State, StoredMessage,
};

mod records;

pub(crate) use records::{NewMessage, Records, Totals};

/// Clearing a store with more messages than this overflows its journal rather than listing them.
const CLEAR_JOURNALED_MAX: u64 = 4096;

/// A message store over some way to keep records.
pub struct Store<R: Records> {
    pub(crate) index: Index<R::Data>,
    pub(crate) records: R,
    pub(crate) totals: Totals,
    /// Sequence and time of the first message, as it was last asked for.
    first_time: Mutex<(u64, i64)>,
    /// Present while somebody collects it.
    journal: Mutex<Option<Journal>>,
}

impl<R: Records> Store<R> {
    /// Runs a query that has no way to return an error. If it fails, either [`collect_cold`](crate::collect_cold) discards
    /// the result or [`MessageStore::check_index`] fails from now on.
    fn infallible<T: Default>(&self, query: impl FnOnce() -> Result<T, Error>) -> T {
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
        }
    }

    /// Follows a change of the index that is not listed message by message.
    pub(crate) fn overflow_journal(&mut self) {
        if let Some(journal) = self.journal.get_mut() {
            journal.overflow();
        }
    }

    /// Makes sure that the last block takes a message of this size.
    fn make_room(&mut self, seq: u64, size_bytes: u32) {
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

    fn read(&self, found: Located) -> Result<StoredMessage, Error> {
        self.records.read(&self.index, found)
    }

    fn time(&self, found: Located) -> Result<i64, Error> {
        self.records.time(&self.index, found)
    }

    fn remove_known(&mut self, seq: u64, erase: Erase) -> Result<bool, Error> {
        let Some(found) = self.index.locate(seq)? else {
            return Ok(false);
        };
        let subject = self.index.subject_id_for_removal(found)?;
        if let Some(journal) = self.journal.get_mut() {
            journal.record(seq, self.index.subject_name(subject), true);
        }
        self.index.remove(found, subject);
        let size_bytes = self.records.accounted_size(found);
        self.totals.bytes = self.totals.bytes.saturating_sub(size_bytes);
        self.records
            .forget(&mut self.index.blocks[found.at.block], found, erase);
        if let Some(block) = self.index.take_if_empty(found.at.block) {
            self.records.drop_block(block);
        }
        Ok(true)
    }

    fn clear(&mut self) -> u64 {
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
                // Expiry would take a skipped message for an old one.
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// False only if no message up to the end of this block is reached.
    fn may_reach(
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

    /// The first readable message of a block that is reached.
    fn first_reached(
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
}

impl<R: Records> MessageStore for Store<R>
where
    Self: Archival,
{
    fn append(
        &mut self,
        seq: u64,
        time_ns: i64,
        subject: &[u8],
        headers: &[u8],
        payload: &[u8],
    ) -> Result<(), Error> {
        if seq <= self.index.last_seq {
            return Err(Error::OutOfOrder {
                seq,
                last_seq: self.index.last_seq,
            });
        }
        let size_bytes = self
            .records
            .message_size(subject.len(), headers.len(), payload.len());
        if subject.len() > usize::from(u16::MAX) || size_bytes > MESSAGE_SIZE_BYTES_MAX {
            return Err(Error::TooLarge { size_bytes });
        }
        if let Some(last) = self.index.blocks.back_mut() {
            self.records.before_append(last, payload);
        }
        self.make_room(seq, size_bytes as u32);
        self.index.append(seq, subject, size_bytes as u32);
        if let Some(journal) = self.journal.get_mut() {
            journal.record(seq, Some(subject), false);
        }
        self.totals.bytes += size_bytes;
        self.totals.last_time_ns = time_ns;
        let block = self
            .index
            .blocks
            .back_mut()
            .expect("make_room left a block");
        self.records.write(
            block,
            NewMessage {
                seq,
                time_ns,
                subject,
                headers,
                payload,
            },
        );
        Ok(())
    }

    fn set_command(&mut self, command: Option<(u64, Bytes)>) {
        self.records.set_command(command);
    }

    fn defer_writes(&mut self, is_on: bool) {
        self.records.defer_writes(is_on);
    }

    fn backlog(&self) -> Option<&Arc<Backlog>> {
        self.records.backlog()
    }

    fn append_damaged(&mut self, message: &DamagedMessage) -> Result<(), Error> {
        let DamagedMessage { seq, time_ns, .. } = *message;
        if !R::TAKES_DAMAGED {
            return Err(Error::Damaged { seq });
        }
        if seq <= self.index.last_seq {
            let last_seq = self.index.last_seq;
            return Err(Error::OutOfOrder { seq, last_seq });
        }
        let size_bytes = message.size_bytes.min(MESSAGE_SIZE_BYTES_MAX) as u32;
        self.make_room(seq, size_bytes);
        match &message.subject {
            Some(subject) => self.index.append(seq, subject, size_bytes),
            None => self.index.append_unknown(seq, size_bytes),
        }
        if let Some(journal) = self.journal.get_mut() {
            journal.record(seq, message.subject.as_deref(), false);
        }
        self.totals.bytes += u64::from(size_bytes);
        self.totals.last_time_ns = time_ns;
        if let Some(block) = self.index.blocks.back_mut() {
            self.records.write_damaged(block, message, size_bytes);
        }
        Ok(())
    }

    fn subject_of(&self, seq: u64) -> Option<&[u8]> {
        self.infallible(|| self.index.subject_of(seq))
    }

    fn check_index(&self) -> Result<(), Error> {
        self.records.check_index()
    }

    fn set_journaling(&self, is_on: bool) {
        *self.journal.lock() = is_on.then(Journal::default);
    }

    fn take_journal(&self) -> Journal {
        self.journal
            .lock()
            .as_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    fn memory_bytes(&self) -> u64 {
        self.index.memory_bytes()
            + self.pending_indexes().reserved_bytes
            + self
                .records
                .memory_bytes(self.index.live.len(), self.totals.bytes)
    }

    fn reclaimable_bytes(&self) -> u64 {
        self.records.reclaimable_bytes(&self.index)
    }

    fn contains(&self, seq: u64) -> bool {
        self.index.live.contains(seq)
    }

    fn get(&self, seq: u64) -> Result<Option<StoredMessage>, Error> {
        self.index
            .locate(seq)?
            .map(|found| self.read(found))
            .transpose()
    }

    fn read_batch(&self, from_seq: u64, limits: ReadLimits) -> Result<Vec<StoredMessage>, Error> {
        let mut batch = Vec::new();
        let mut room_bytes = limits.bytes_max as u64;
        for found in self
            .index
            .located_within(from_seq..u64::MAX)
            .take(limits.messages_max.max(1))
        {
            let found = match found {
                Err(_) if !batch.is_empty() => break,
                found => found?,
            };
            let size_bytes = u64::from(found.size_bytes);
            if !batch.is_empty() && size_bytes > room_bytes {
                break;
            }
            room_bytes = room_bytes.saturating_sub(size_bytes);
            match self.read(found) {
                Ok(message) => batch.push(message),
                Err(_) if !batch.is_empty() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(batch)
    }

    fn remove(&mut self, seq: u64, erase: Erase) -> Result<bool, Error> {
        self.remove_known(seq, erase)
    }

    fn purge(&mut self, purge: &Purge) -> Result<u64, Error> {
        let filters = &purge.filters;
        let below = purge.before_seq.min(self.index.last_seq.saturating_add(1));
        if filters.is_everything() && purge.keep == 0 && below > self.index.last_seq {
            return Ok(self.clear());
        }
        let mut room = match purge.keep {
            0 => u64::MAX,
            keep => self.index.count_matching(filters, 0)?.saturating_sub(keep),
        };
        let mut removed = 0;
        let mut from_seq = 0;
        while room > 0 {
            let next = self
                .index
                .next_matching(filters, from_seq)?
                .filter(|seq| *seq < below);
            let Some(seq) = next else { break };
            self.remove_known(seq, Erase::No)?;
            (removed, room, from_seq) = (removed + 1, room - 1, seq + 1);
        }
        Ok(removed)
    }

    fn compact(&mut self, first_seq: u64) -> Result<u64, Error> {
        if first_seq > self.index.last_seq {
            let removed = self.clear();
            self.skip_to(first_seq);
            return Ok(removed);
        }
        let before_seq = first_seq;
        self.purge(&Purge {
            filters: Filters::everything(),
            before_seq,
            keep: 0,
        })
    }

    fn skip_to(&mut self, next_seq: u64) {
        self.index.last_seq = self.index.last_seq.max(next_seq.saturating_sub(1));
    }

    fn set_last_time(&mut self, time_ns: i64) {
        self.totals.last_time_ns = time_ns;
    }

    fn reset(&mut self) {
        self.clear();
        self.index.last_seq = 0;
        self.totals = Totals::default();
        *self.first_time.lock() = (0, 0);
    }

    fn state(&self) -> State {
        let last_seq = self.index.last_seq;
        let first_live = self.index.live.first();
        let no_message = if last_seq == 0 { 0 } else { last_seq + 1 };
        State {
            messages: self.index.live.len(),
            bytes: self.totals.bytes,
            first_seq: first_live.unwrap_or(no_message),
            last_seq,
            last_time_ns: self.totals.last_time_ns,
            num_deleted: first_live.map_or(0, |first| last_seq - first + 1 - self.index.live.len()),
            num_subjects: self.index.subjects.len() as u64,
        }
    }

    fn bytes(&self) -> u64 {
        self.totals.bytes
    }

    fn last_seq(&self) -> u64 {
        self.index.last_seq
    }

    fn first_time_ns(&self) -> i64 {
        let Some(first_seq) = self.index.live.first() else {
            return 0;
        };
        let (known_seq, known_ns) = *self.first_time.lock();
        if known_seq == first_seq {
            return known_ns;
        }
        let mut times = self
            .index
            .located_within(first_seq..u64::MAX)
            .map(|found| self.time(found?));
        let time = waiting(|| times.find(|time| !matches!(time, Err(Error::Damaged { .. }))));
        let Ok(time_ns) = time.unwrap_or(Ok(0)) else {
            return 0;
        };
        *self.first_time.lock() = (first_seq, time_ns);
        time_ns
    }

    fn time_of(&self, seq: u64) -> Result<Option<i64>, Error> {
        let found = self.index.locate(seq)?;
        found.map(|found| self.time(found)).transpose()
    }

    fn size_of(&self, seq: u64) -> Result<Option<u64>, Error> {
        match self.index.locate(seq)? {
            // Its size is a guess.
            Some(found) if found.is_unknown() => Err(Error::Damaged { seq }),
            found => Ok(found.map(|found| self.records.accounted_size(found))),
        }
    }

    fn deleted(&self) -> Box<dyn Iterator<Item = RangeInclusive<u64>> + '_> {
        let end = self.index.last_seq + 1;
        let gaps = self
            .index
            .live
            .gaps(self.index.live.first().unwrap_or(end)..end);
        Box::new(gaps.map(|gap| gap.start..=gap.end - 1))
    }

    fn message_size(&self, subject_len: usize, headers_len: usize, payload_len: usize) -> u64 {
        self.records
            .message_size(subject_len, headers_len, payload_len)
    }

    fn first_for(&self, subject: &[u8]) -> Option<u64> {
        self.infallible(|| self.index.first_for(subject))
    }

    fn last_for(&self, subject: &[u8]) -> Option<u64> {
        self.infallible(|| self.index.last_for(subject))
    }

    fn subject_count(&self, subject: &[u8]) -> u64 {
        self.index
            .subjects
            .node_of(subject)
            .map_or(0, |node| node.count())
    }

    fn subjects(&self, filters: &Filters) -> Vec<(&[u8], u64)> {
        self.index.subjects_matching(filters)
    }

    fn next_matching(&self, filters: &Filters, from_seq: u64) -> Option<u64> {
        self.infallible(|| self.index.next_matching(filters, from_seq))
    }

    fn try_next_matching(&self, filters: &Filters, from_seq: u64) -> Result<Option<u64>, Error> {
        self.index.next_matching(filters, from_seq)
    }

    fn last_matching(&self, filters: &Filters, up_to_seq: u64) -> Option<u64> {
        self.infallible(|| self.index.last_matching(filters, up_to_seq))
    }

    fn count_matching(&self, filters: &Filters, from_seq: u64) -> u64 {
        self.infallible(|| self.index.count_matching(filters, from_seq))
    }

    fn last_per_subject(&self, filters: &Filters, up_to_seq: u64) -> Vec<u64> {
        self.infallible(|| self.index.last_per_subject(filters, up_to_seq))
    }

    fn seq_at_time_in(&self, seqs: Range<u64>, time_ns: i64) -> Result<Option<u64>, Error> {
        let is_reached = |seq, time| seq >= seqs.end || (seq >= seqs.start && time >= time_ns);
        let mut blocks = 0..self.index.blocks.len();
        while !blocks.is_empty() {
            // Expiry looks for a time in the oldest block.
            let probe = match blocks.start {
                0 => 0,
                start => start.midpoint(blocks.end),
            };
            match self.may_reach(probe, is_reached)? {
                true => blocks.end = probe,
                false => blocks.start = probe + 1,
            }
        }
        for block in blocks.start..self.index.blocks.len() {
            if self.may_reach(block, is_reached)?
                && let Some(seq) = self.first_reached(block, is_reached)?
            {
                return Ok(Some(seq).filter(|seq| *seq < seqs.end));
            }
        }
        Ok(None)
    }

    fn plan_rewrites(&mut self) -> Vec<Rewrite> {
        self.records.plan_rewrites(&mut self.index)
    }

    fn rewritten(&mut self, done: Rewritten) {
        self.records.rewritten(&mut self.index, done);
    }

    fn begin_checkpoint(&mut self, seal: Bytes) -> Result<Checkpoint, Error> {
        self.records
            .begin_checkpoint(&mut self.index, self.totals, seal)
    }

    fn end_checkpoint(&mut self, done: Checkpointed) -> Result<(), Error> {
        self.records.end_checkpoint(&mut self.index, done)
    }

    fn relax(&mut self) {
        self.records.relax(&self.index);
    }

    fn repack(&self, compression: Compression) -> Option<Repack> {
        self.records.repack(&self.index, compression)
    }

    fn name_file(&self, file: &mut crate::NewFile) -> Result<(), Error> {
        self.records.name_file(&self.index, file)
    }

    fn repacked(&mut self, repacked: Repacked) -> Result<bool, Error> {
        self.records.repacked(&mut self.index, repacked)
    }

    fn pending_indexes(&self) -> PendingIndexes {
        self.records.pending_indexes(&self.index)
    }

    fn is_full(&self) -> bool {
        self.records.is_full()
    }

    fn damaged(&self) -> Vec<u64> {
        self.records.damaged()
    }

    fn damaged_message(&self, seq: u64) -> Option<DamagedMessage> {
        let found = self.infallible(|| self.index.locate(seq))?;
        Some(DamagedMessage {
            seq,
            time_ns: waiting(|| self.time(found)).unwrap_or(self.totals.last_time_ns),
            subject: self.subject_of(seq).map(Bytes::copy_from_slice),
            size_bytes: self.records.accounted_size(found),
            is_lost: self.records.is_given_up(seq),
        })
    }

    fn give_up(&self, seq: u64) {
        self.records.give_up(seq);
    }

    fn is_given_up(&self, seq: u64) -> bool {
        self.records.is_given_up(seq)
    }

    fn repair(&mut self, message: StoredMessage) -> Result<(), Error> {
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
