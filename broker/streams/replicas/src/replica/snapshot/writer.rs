//! The receiving side of a snapshot.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use budget::{Holding, Purpose};
use bytes::{Buf, Bytes, BytesMut};
use consensus::{Machine, MachineError, SnapshotWriter};
use jetstream::StreamMachine;
use jetstream::codec::{Reader as Fields, Writer as FieldWriter};
use messages::{
    DamagedMessage, Erase, Filters, MemoryStore, MessageStore, ReadLimits, StoredMessage,
};
use storage::fs::Space;
use tokio::time::Instant;

use super::record::{self, End, RECORD_BYTES_MAX, Size, Summary};
use super::references;
use crate::activity::Duty;
use crate::disk::{Reservation, Shortfall, usable_bytes};
use crate::replica::Replica;
use crate::replica::archive::{note_failed_snapshot, note_refused_snapshot};
use crate::replica::directory::Sealed;
use crate::replica::error::{check_writable, store_error};

/// Messages merged or removed under one lock.
const BATCH: ReadLimits = ReadLimits {
    messages_max: 4096,
    bytes_max: 1 << 20,
};
/// During a merge, the staged copies are deleted each time this many bytes have been merged.
const MERGED_BYTES_MAX: u64 = 16 << 20;
/// The staged store writes a checkpoint when its subject indexes would take this much memory.
const STAGED_INDEX_BYTES_MAX: u64 = 4 << 20;
/// An incremental transfer that has outgrown the replica restarts as a full one, once its indexes reach this size.
const RESTART_INDEX_BYTES_MIN: u64 = 16 << 20;
/// If more messages than this may have to be erased, the whole store is replaced instead of merged.
const ERASURES_MAX: u64 = 65_536;
const NEEDS_EVERYTHING: &str = "replica cannot catch up incrementally; asking for a full snapshot";
/// How long a broken transfer can be resumed.
const STAGING_TTL: Duration = Duration::from_secs(600);

/// The state that earlier transfers to this replica have left for the next.
#[derive(Default)]
pub(in crate::replica) struct Staging {
    /// The number of the latest writer, which is the only one that may write.
    writer: u64,
    staged: Option<Staged>,
    /// This replica's messages are not a prefix of its leader's.
    needs_everything: bool,
}

/// The sender's messages after `after_seq` that have been received so far.
struct Staged {
    generation: u64,
    store: Box<dyn MessageStore>,
    after_seq: u64,
    used: Instant,
    memory: Holding,
    /// The size of the subject indexes that its checkpoints have written.
    indexed_bytes: u64,
    /// The size of the messages that have been written to it.
    received_bytes: u64,
    space: Reservation,
}

impl Staged {
    /// Reserves the space for the messages that are to come. The estimate is never too high: it takes all of the
    /// replica's messages to be ones that the sender still has.
    fn reserve(&mut self, replica: &Replica, size: &Size) -> Result<(), Shortfall> {
        let own_bytes = replica.read(|machine| machine.store().bytes());
        let kept_bytes = if self.after_seq > 0 { own_bytes } else { 0 };
        let lacking_bytes = size.stream_bytes.saturating_sub(kept_bytes);
        let space = replica.storage.space().unwrap_or(Space::UNLIMITED);
        // A snapshot that shrinks the replica may be what frees a full volume.
        let free_bytes = match size.stream_bytes > own_bytes {
            true => usable_bytes(space),
            false => space.free,
        };
        self.space
            .reserve(lacking_bytes.min(size.sent_bytes), free_bytes)
    }

    fn append(&mut self, message: &StoredMessage) -> Result<(), MachineError> {
        let before = self.store.bytes();
        append(&mut *self.store, message)?;
        self.received_bytes += self.store.bytes().saturating_sub(before);
        Ok(())
    }

    fn bound_and_charge_memory(&mut self) {
        let index_bytes = self.store.pending_indexes().finished_bytes;
        // This checkpoint only frees memory, so its error is ignored. The same error would fail the final checkpoint.
        if index_bytes >= STAGED_INDEX_BYTES_MAX && self.store.checkpoint(b"").is_ok() {
            self.indexed_bytes += index_bytes;
        }
        self.memory.set(self.store.memory_bytes());
    }

    /// Whether a merge would need too much memory. It ends with one checkpoint that indexes all merged messages, and
    /// until then their entries take twice the size of those indexes. A full transfer instead needs memory for a second
    /// copy of the replica's store.
    fn is_too_large_to_merge(&self, own: &dyn MessageStore) -> bool {
        let free_bytes = self.memory.share().pool().free();
        self.indexed_bytes > own.memory_bytes().max(free_bytes / 3)
    }

    /// Whether to restart as a full transfer. A restart now costs less than twice the data received so far. A merge
    /// would also write that data a second time, and [might not fit](Self::is_too_large_to_merge) in memory at the end.
    fn has_outgrown(&self, own: &dyn MessageStore) -> bool {
        self.after_seq > 0
            && self.indexed_bytes >= RESTART_INDEX_BYTES_MIN
            && self.store.bytes() > own.bytes()
    }

    fn last_seq(&self) -> u64 {
        self.after_seq.max(self.store.last_seq())
    }
}

impl Staging {
    /// The sequence up to which the replica's own messages can be kept.
    fn own_seq(&self, replica: &Replica) -> u64 {
        let state = replica.owner.read();
        if self.needs_everything || state.failure().is_some() {
            0
        } else {
            state.machine.store().last_seq()
        }
    }

    fn staged_seq(&self) -> u64 {
        self.staged.as_ref().map_or(0, Staged::last_seq)
    }

    fn discard(&mut self, replica: &Replica) {
        if let Some(Staged { generation, .. }) = self.staged.take() {
            replica.delete_generation(generation);
        }
    }

    /// Prepares for the messages after `after_seq`.
    fn begin(&mut self, replica: &Replica, after_seq: u64) -> Result<(), MachineError> {
        if (1..=self.staged_seq()).contains(&after_seq) {
            return Ok(());
        }
        self.discard(replica);
        if after_seq > self.own_seq(replica) {
            return Err(MachineError::new(
                "incremental snapshot omits messages that this replica does not have",
            ));
        }
        let assignment = replica.assignment.read().clone();
        let (generation, store) = replica
            .files
            .directory
            .next_store(&replica.storage, &assignment)
            .map_err(MachineError::new)?;
        self.staged = Some(Staged {
            generation,
            store,
            after_seq,
            used: Instant::now(),
            memory: replica.memory_share().holding(Purpose::State),
            indexed_bytes: 0,
            received_bytes: 0,
            space: replica.storage.disk.reservations.open(),
        });
        Ok(())
    }
}

pub(in crate::replica) fn resume_point(replica: &Replica) -> Bytes {
    let (staging, mut point) = (replica.files.staging.lock(), FieldWriter::default());
    point.u64(staging.own_seq(replica).max(staging.staged_seq()));
    point.bool(references::are_accepted(replica));
    point.finish()
}

impl Replica {
    fn delete_generation(&self, generation: u64) {
        self.files.directory.give_up(&*self.storage.fs, generation);
    }

    /// An install that waits for space blocks the checkpoints that delete archived segments. So with an archive, the
    /// replica is reopened from its last checkpoint instead, as after a crash.
    fn abandon_install_if_full(&self, generation: u64, error: MachineError) -> MachineError {
        // A switch that failed only in its last sync has made the generation current, and must be completed.
        let current = self.files.directory.read_current(&*self.storage.fs);
        let is_unused = current.is_ok_and(|it| it != generation);
        let needs_archiving = self.storage.archive.is_some() && self.storage.disk.is_full();
        if !error.may_pass() || !is_unused || !needs_archiving {
            return error;
        }
        self.take_out_of_service(format!("cannot install a snapshot: {error}"));
        self.delete_generation(generation);
        self.files.directory.pages.delete_unused(&*self.storage.fs);
        note_failed_snapshot(self);
        MachineError::new(error)
    }

    /// Whether a transfer is running or has left files.
    pub fn may_have_staging(&self) -> bool {
        self.files
            .staging
            .try_lock()
            .is_none_or(|staging| staging.staged.is_some())
    }

    /// Deletes the files of a transfer that was not resumed.
    pub fn expire_staging(&self) {
        if let Some(mut staging) = self.files.staging.try_lock()
            && let Some(staged) = &staging.staged
            && staged.used.elapsed() > STAGING_TTL
        {
            crate::blocking::run(true, || staging.discard(self));
        }
    }
}

/// Receives one transfer.
pub struct Writer {
    replica: Arc<Replica>,
    number: u64,
    has_begun: bool,
    input: BytesMut,
    summary: Summary,
    complete: Option<Complete>,
}

/// A transfer that has been received completely.
struct Complete {
    end: End,
    staged: Staged,
    /// The received machine state, with an empty store, until it is installed.
    machine: Option<StreamMachine>,
    /// How a merge removes the local messages that the sender lacks. `None` if the whole store is replaced instead.
    merge: Option<Erase>,
}

impl Writer {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        let number = {
            let mut staging = replica.files.staging.lock();
            staging.writer += 1;
            staging.writer
        };
        Writer {
            replica,
            number,
            has_begun: false,
            input: BytesMut::new(),
            summary: Summary::default(),
            complete: None,
        }
    }

    fn record(
        &mut self,
        staging: &mut Staging,
        tag: u8,
        fields: &mut Fields,
    ) -> Result<(), MachineError> {
        if tag == record::VERSION {
            let version = fields.u8("version").map_err(MachineError::new)?;
            return record::FORMAT
                .check(version.into())
                .map_err(MachineError::new);
        }
        if !std::mem::replace(&mut self.has_begun, true) {
            if tag == record::RESUMED {
                let after_seq = record::read_seq(fields).map_err(MachineError::new)?;
                if self.has_diverged(fields) {
                    return Err(MachineError::diverged());
                }
                return staging.begin(&self.replica, after_seq);
            }
            staging.begin(&self.replica, 0)?;
        }
        let staged = staging
            .staged
            .as_mut()
            .ok_or_else(|| MachineError::new("snapshot transfer has already ended"))?;
        match tag {
            record::SIZE => {
                let size = record::read_size(fields).map_err(MachineError::new)?;
                if let Err(shortfall) = staged.reserve(&self.replica, &size) {
                    staging.discard(&self.replica);
                    note_refused_snapshot(&self.replica, &shortfall);
                    return Err(MachineError::passing(shortfall));
                }
            }
            record::MESSAGE => {
                staged.append(&record::read_message(fields).map_err(MachineError::new)?)?
            }
            record::DAMAGED => {
                let message = record::read_damaged(fields).map_err(MachineError::new)?;
                match self.own_copy(&message)? {
                    Some(own) => staged.append(&own)?,
                    None if message.seq <= staged.store.last_seq() => {}
                    None => staged.store.append_damaged(&message).map_err(store_error)?,
                }
            }
            record::REFERENCE => {
                let appended = references::append(&self.replica, &mut *staged.store, fields);
                appended.inspect_err(|_| staging.discard(&self.replica))?;
            }
            record::DELETED => self
                .summary
                .gaps
                .push(record::read_deleted(fields).map_err(MachineError::new)?),
            record::SUMMARY => {
                self.summary = record::read_summary(fields).map_err(MachineError::new)?
            }
            record::STATE => {
                let end = record::read_end(fields).map_err(MachineError::new)?;
                let machine =
                    StreamMachine::decode_state(end.machine.clone(), Box::new(MemoryStore::new()))
                        .map_err(MachineError::new)?;
                self.summary
                    .gaps
                    .insert(0, 0..=end.first_seq.saturating_sub(1));
                for gap in &self.summary.gaps {
                    while remove_some(&mut *staged.store, gap, Erase::No)? {}
                }
                if let Err(error) =
                    references::check(&self.replica, &*staged.store, machine.archive())
                {
                    if !error.may_pass() {
                        staging.discard(&self.replica);
                    }
                    return Err(error);
                }
                let merge = self.plan(staged, &end, &machine);
                staging.needs_everything = merge.is_err();
                let merge = merge.inspect_err(|_| staging.discard(&self.replica))?;
                self.complete = staging.staged.take().map(|staged| Complete {
                    end,
                    staged,
                    machine: Some(machine),
                    merge,
                });
            }
            _ => return Err(MachineError::new("snapshot has an unknown record type")),
        }
        Ok(())
    }

    /// Whether this replica has another message under the last sequence that the sender leaves out. Releases before 0.4.0
    /// do not name one.
    fn has_diverged(&self, fields: &mut Fields) -> bool {
        let _ = fields.bool("references");
        let (Ok(seq), Ok(time_ns)) = (record::read_seq(fields), fields.i64("time")) else {
            return false;
        };
        let own = self.replica.query(|machine| machine.store().time_of(seq));
        own.is_ok_and(|own| own.is_some_and(|own| own != time_ns))
    }

    /// Checks that own and staged messages add up to the sender's. Returns [`Complete::merge`].
    fn plan(
        &self,
        staged: &Staged,
        end: &End,
        received: &StreamMachine,
    ) -> Result<Option<Erase>, MachineError> {
        let mismatch = || Err(MachineError::new(NEEDS_EVERYTHING));
        let messages = match self.summary.messages {
            Some(messages) => messages,
            None if staged.after_seq == 0 => return Ok(None),
            None => return mismatch(),
        };
        if staged.store.last_seq() > end.last_seq {
            return mismatch();
        }
        if staged.store.state().messages == messages {
            return Ok(None);
        }
        let state = self.replica.owner.read();
        let (own, everything) = (state.machine.store(), Filters::everything());
        let count = |gap| present(own, gap, &everything).count() as u64;
        let doomed: u64 = self.summary.gaps.iter().map(count).sum();
        let total =
            own.state().messages + staged.store.count_matching(&everything, own.last_seq() + 1);
        let applied = state.machine.applied_index();
        let must_erase = self.summary.erased_until > applied && !state.machine.config().deny_delete;
        if state.failure().is_some()
            || applied > received.applied_index()
            || own.last_seq() > end.last_seq
            || total.checked_sub(doomed) != Some(messages)
            || must_erase && doomed > ERASURES_MAX
            || staged.is_too_large_to_merge(own)
        {
            return mismatch();
        }
        Ok(Some(if must_erase { Erase::Yes } else { Erase::No }))
    }

    /// This replica's copy of a message that the sender cannot read. It may be the only copy, and its store is about to
    /// be replaced.
    ///
    /// # Errors
    /// The message is archived. By the time the sender retries, it has been downloaded or is known to be lost.
    fn own_copy(&self, damaged: &DamagedMessage) -> Result<Option<StoredMessage>, MachineError> {
        let own = match self
            .replica
            .query(|machine| machine.store().get(damaged.seq))
        {
            Ok(own) => own,
            Err(error @ messages::Error::Archived { seq }) => {
                crate::replica::archive::request(&self.replica, seq);
                return Err(MachineError::passing(error));
            }
            Err(_) => None,
        };
        Ok(own.filter(|own| {
            let subject = damaged.subject.as_ref();
            subject.is_none_or(|subject| *subject == own.subject)
        }))
    }
}

impl Complete {
    /// Replaces the replica's store with the staged one.
    fn replace(&mut self, replica: &Replica, seal: Bytes) -> Result<(), MachineError> {
        let (store, generation) = (&mut self.staged.store, self.staged.generation);
        store.skip_to(self.end.last_seq + 1);
        let sealed = Sealed {
            consensus: seal,
            machine: self.end.machine.clone(),
        };
        store.checkpoint(&sealed.encode()).map_err(store_error)?;
        let adopt = || {
            if let Some(mut machine) = self.machine.take() {
                machine.swap_store(store);
                // Wait for running writes, because the former store's directory is deleted next.
                let _no_write = replica.files.writing.lock();
                replica.owner.replace(machine);
            }
        };
        let (directory, fs) = (&replica.files.directory, &*replica.storage.fs);
        let switched = directory.switch_to(fs, generation, adopt);
        switched.map_err(store_error)
    }

    /// Moves the staged messages into the replica's store. After a crash during the merge, the store returns to its
    /// previous checkpoint.
    fn merge(
        &mut self,
        replica: &Replica,
        gaps: &[RangeInclusive<u64>],
        erase: Erase,
        seal: Bytes,
    ) -> Result<(), MachineError> {
        if self.machine.is_some() {
            if let Some(reason) = replica.failure() {
                return Err(MachineError::new(reason));
            }
            // The staged subjects move to the replica's store, whose checkpoint charges them.
            self.staged.memory.set(0);
            for gap in gaps {
                while replica.owner.merge(|own| remove_some(own, gap, erase))? {}
            }
            while self.merge_batch(replica)? {}
        }
        if let Some(machine) = self.machine.take() {
            replica.owner.finish_merge(machine, self.end.last_seq + 1);
        }
        replica.delete_generation(self.staged.generation);
        Machine::checkpoint(replica, seal)
    }

    /// Merges one batch of staged messages. Returns false when none is left.
    fn merge_batch(&mut self, replica: &Replica) -> Result<bool, MachineError> {
        let staged = &mut self.staged.store;
        let next_seq = replica.read(|machine| machine.store().last_seq()) + 1;
        staged.compact(next_seq).map_err(store_error)?;
        // This only frees space, so a failure does not matter.
        if staged.reclaimable_bytes() >= MERGED_BYTES_MAX {
            staged.checkpoint(b"").ok();
        }
        if let Some(reference) = staged.reference(next_seq) {
            let encoded = reference
                .encode()
                .and_then(|it| it.ok_or(messages::Error::InvalidReference));
            let appended =
                encoded.and_then(|it| replica.owner.merge(|own| own.append_reference(&it)));
            return appended.map(|()| true).map_err(store_error);
        }
        let merged = match staged.read_batch(next_seq, BATCH) {
            Ok(batch) if batch.is_empty() => return Ok(false),
            Ok(batch) => {
                let append_all =
                    |own: &mut dyn MessageStore| batch.iter().try_for_each(|it| append(own, it));
                replica.owner.merge(append_all)
            }
            Err(error @ messages::Error::Damaged { seq }) => {
                let message = staged.damaged_message(seq).ok_or(store_error(error))?;
                let appended = replica.owner.merge(|own| own.append_damaged(&message));
                appended.map_err(store_error)
            }
            Err(error) => Err(store_error(error)),
        };
        merged?;
        replica.write_backlog_of_snapshot();
        replica.read(|machine| check_writable(machine.store()))?;
        Ok(true)
    }
}

/// Appends a message, unless an earlier transfer has already delivered it.
fn append(store: &mut dyn MessageStore, message: &StoredMessage) -> Result<(), MachineError> {
    let StoredMessage {
        seq,
        time_ns,
        subject,
        headers,
        payload,
    } = message;
    if *seq <= store.last_seq() {
        return Ok(());
    }
    store
        .append(*seq, *time_ns, subject, headers, payload)
        .map_err(store_error)
}

fn present(
    store: &dyn MessageStore,
    range: &RangeInclusive<u64>,
    everything: &Filters,
) -> impl Iterator<Item = u64> {
    let next = |seq: u64| {
        store
            .next_matching(everything, seq)
            .filter(|seq| range.contains(seq))
    };
    std::iter::successors(next(*range.start()), move |seq| next(seq + 1))
}

/// Removes a batch of the messages in a range; true if there may be more.
fn remove_some(
    store: &mut dyn MessageStore,
    range: &RangeInclusive<u64>,
    erase: Erase,
) -> Result<bool, MachineError> {
    let seqs: Vec<u64> = present(store, range, &Filters::everything())
        .take(BATCH.messages_max)
        .collect();
    for seq in &seqs {
        store.remove(*seq, erase).map_err(store_error)?;
    }
    Ok(seqs.len() == BATCH.messages_max)
}

impl Drop for Writer {
    fn drop(&mut self) {
        // After a failed switch, the `current` file may name this generation. So it is not deleted now, but with a
        // later change.
        if let Some(complete) = &self.complete {
            self.replica
                .files
                .directory
                .release(complete.staged.generation);
        }
    }
}

impl SnapshotWriter for Writer {
    fn chunk(&mut self, chunk: Bytes) -> Result<(), MachineError> {
        let replica = self.replica.clone();
        let mut staging = replica.files.staging.lock();
        if staging.writer != self.number {
            return Err(MachineError::new("superseded by a newer snapshot transfer"));
        }
        // Request a sweep explicitly, because changes to staged files are not tracked.
        replica.activity.revisit(Duty::Sweep);
        self.input.extend_from_slice(&chunk);
        while let Some(head) = self.input.first_chunk::<4>() {
            let length = u32::from_le_bytes(*head) as usize;
            if length == 0 || length > RECORD_BYTES_MAX {
                return Err(MachineError::new("snapshot has an invalid record length"));
            }
            if self.input.len() < 4 + length {
                break;
            }
            self.input.advance(4);
            let mut record = self.input.split_to(length).freeze();
            self.record(&mut staging, record.get_u8(), &mut Fields::new(record))?;
        }
        if let Some(staged) = &mut staging.staged {
            staged.used = Instant::now();
            staged.space.set_received(staged.received_bytes);
            staged.bound_and_charge_memory();
            // Messages that cannot be written would pile up in memory.
            if let Err(error) = check_writable(&*staged.store) {
                staging.discard(&replica);
                note_failed_snapshot(&replica);
                return Err(error);
            }
            if replica.read(|machine| staged.has_outgrown(machine.store())) {
                staging.discard(&replica);
                staging.needs_everything = true;
                return Err(MachineError::new(NEEDS_EVERYTHING));
            }
        }
        Ok(())
    }

    fn finish(&mut self, seal: Bytes) -> Result<(), MachineError> {
        let complete = self
            .complete
            .as_mut()
            .ok_or_else(|| MachineError::new("snapshot is truncated: stream state is missing"))?;

        let applied = self.replica.read(StreamMachine::applied_index);
        let installed = match complete.merge {
            Some(erase) => complete.merge(&self.replica, &self.summary.gaps, erase, seal),
            None => complete.replace(&self.replica, seal),
        };
        let (replica, generation) = (&self.replica, complete.staged.generation);
        installed.map_err(|it| replica.abandon_install_if_full(generation, it))?;
        complete.staged.space.release();
        // A snapshot does not say which messages were erased. Other replicas know that of the shared objects, but only
        // this one deletes its own.
        if self.summary.erased_until > applied {
            crate::replica::archive::note_unknown_erasures(&self.replica);
        }
        complete.staged.memory.set(0);
        self.replica.update_memory();
        self.replica.read(|it| self.replica.load_live_bytes(it));
        references::note_installed(&self.replica);
        Ok(())
    }
}
