//! The receiving side of a snapshot.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use budget::Holding;
use bytes::{Buf, Bytes, BytesMut};
use consensus::{MachineError, SnapshotWriter};
use jetstream::StreamMachine;
use jetstream::codec::{Reader as Fields, Writer as FieldWriter};
use messages::{DamagedMessage, Erase, Filters, MessageStore, StoredMessage};
use storage::fs::Space;
use tokio::time::Instant;

use super::charge::{self, Charge};
use super::ids::IdPages;
use super::install::{Complete, INDEX_BYTES_MAX, Progress, bound_indexes};
use super::parts::{Parts, append, present};
use super::record::{self, End, RECORD_BYTES_MAX, Size, Summary};
use super::references;
use crate::activity::Duty;
use crate::disk::{Reservation, Shortfall, usable_bytes};
use crate::replica::Replica;
use crate::replica::archive::{note_failed_snapshot, note_refused_snapshot};
use crate::replica::error::{check_writable, store_error};

/// A merge may index what is free divided by this.
const FREE_PER_MERGE: u64 = 3;
/// An incremental transfer that has outgrown the replica restarts as a full one, once its indexes reach this size.
const RESTART_INDEX_BYTES_MIN: u64 = 16 << 20;
/// If more messages than this may have to be erased, the whole store is replaced instead of merged. It also limits
/// the erasures among the received messages.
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
    parts: Parts,
    /// The message IDs of the latest transfer.
    ids: Option<IdPages>,
    after_seq: u64,
    used: Instant,
    memory: Charge,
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
        let before = self.parts.bytes();
        append(&mut *self.parts.last, message)?;
        self.received_bytes += self.parts.bytes().saturating_sub(before);
        Ok(())
    }

    fn bound_and_charge_memory(&mut self, replica: &Replica) -> Result<(), MachineError> {
        self.indexed_bytes += bound_indexes(replica, &mut *self.parts.last);
        let own_bytes = replica.read(StreamMachine::memory_bytes);
        self.memory.set(self.parts.last.memory_bytes(), own_bytes);
        if self.memory.is_excessive() {
            let indexes = self.parts.last.pending_indexes();
            self.parts.roll(replica)?;
            self.indexed_bytes += indexes.finished_bytes + indexes.growing_bytes;
            self.memory.set(0, own_bytes);
        }
        Ok(())
    }

    /// Whether a merge would need too much memory. It ends with one checkpoint that indexes all merged messages, and
    /// until then their entries take twice the size of those indexes. A full transfer writes checkpoints as it goes.
    fn is_too_large_to_merge(&self, replica: &Replica) -> bool {
        let free_bytes = replica.env.memory.pool.free();
        self.indexed_bytes > (free_bytes / FREE_PER_MERGE).max(2 * INDEX_BYTES_MAX)
    }

    fn discard_ids(&mut self, replica: &Replica) {
        if let Some(ids) = self.ids.take() {
            replica.delete_generation(ids.generation);
        }
    }

    /// Whether to restart as a full transfer. A restart now costs less than twice the data received so far. A merge
    /// would also write that data a second time, and [might not fit](Self::is_too_large_to_merge) in memory at the end.
    fn has_outgrown(&self, own: &dyn MessageStore) -> bool {
        self.after_seq > 0
            && self.indexed_bytes >= RESTART_INDEX_BYTES_MIN
            && self.parts.bytes() > own.bytes()
    }

    fn last_seq(&self) -> u64 {
        self.after_seq.max(self.parts.last.last_seq())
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
        if let Some(mut staged) = self.staged.take() {
            staged.discard_ids(replica);
            for part in staged.parts.into_queue() {
                replica.delete_generation(part.generation);
            }
        }
    }

    /// Reserves the space and the memory that a transfer has announced, or discards it.
    fn reserve(&mut self, replica: &Replica, size: &Size) -> Result<(), MachineError> {
        let staged = self.staged.as_mut().ok_or_else(has_ended)?;
        if let Err(shortfall) = staged.reserve(replica, size) {
            self.discard(replica);
            note_refused_snapshot(replica, &shortfall);
            return Err(MachineError::passing(shortfall));
        }
        if let Err(reason) = staged.memory.reserve(replica, size.memory_bytes) {
            self.discard(replica);
            replica.refusal(reason, 1);
            return Err(MachineError::passing(reason.cause()));
        }
        Ok(())
    }

    /// Prepares for the messages after `after_seq`.
    fn begin(&mut self, replica: &Replica, after_seq: u64) -> Result<(), MachineError> {
        if (1..=self.staged_seq()).contains(&after_seq) {
            self.staged
                .iter_mut()
                .for_each(|it| it.discard_ids(replica));
            return Ok(());
        }
        self.discard(replica);
        if after_seq > self.own_seq(replica) {
            return Err(MachineError::new(
                "incremental snapshot omits messages that this replica does not have",
            ));
        }
        self.staged = Some(Staged {
            parts: Parts::create(replica)?,
            ids: None,
            after_seq,
            used: Instant::now(),
            memory: Charge::new(replica),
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
    pub(super) fn delete_generation(&self, generation: u64) {
        self.files.directory.give_up(&*self.storage.fs, generation);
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
    /// The beginning of a record.
    input: BytesMut,
    /// Charges that, and the encoded state once it has arrived.
    buffers: Holding,
    summary: Summary,
    complete: Option<Complete>,
}

/// The number of staged messages, and of those after the replica's own.
#[derive(Default)]
struct Counts {
    all: u64,
    new: u64,
}

fn has_ended() -> MachineError {
    MachineError::new("snapshot transfer has already ended")
}

impl Writer {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        let number = {
            let mut staging = replica.files.staging.lock();
            staging.writer += 1;
            staging.writer
        };
        Writer {
            buffers: charge::transient(&replica),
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
        let staged = staging.staged.as_mut().ok_or_else(has_ended)?;
        match tag {
            record::SIZE => {
                let size = record::read_size(fields).map_err(MachineError::new)?;
                staging.reserve(&self.replica, &size)?;
            }
            record::MESSAGE => {
                staged.append(&record::read_message(fields).map_err(MachineError::new)?)?
            }
            record::DAMAGED => {
                let message = record::read_damaged(fields).map_err(MachineError::new)?;
                match self.own_copy(&message)? {
                    Some(own) => staged.append(&own)?,
                    None if message.seq <= staged.parts.last.last_seq() => {}
                    None => staged
                        .parts
                        .last
                        .append_damaged(&message)
                        .map_err(store_error)?,
                }
            }
            record::REFERENCE => {
                let appended = references::append(&self.replica, &mut *staged.parts.last, fields);
                appended.inspect_err(|_| staging.discard(&self.replica))?;
            }
            record::DELETED => self
                .summary
                .deleted
                .push(record::read_deleted(fields).map_err(MachineError::new)?),
            record::IDS => {
                let page = record::read_ids(fields).map_err(MachineError::new)?;
                let ids = match &mut staged.ids {
                    Some(ids) => ids,
                    none => none.insert(IdPages::create(&self.replica)?),
                };
                if let Err(error) = ids.push(&self.replica, &page) {
                    staging.discard(&self.replica);
                    note_failed_snapshot(&self.replica);
                    return Err(error);
                }
            }
            record::SUMMARY => {
                self.summary = record::read_summary(fields).map_err(MachineError::new)?
            }
            record::STATE => {
                let end = record::read_end(fields).map_err(MachineError::new)?;
                self.end(staging, end)?;
            }
            _ => return Err(MachineError::new("snapshot has an unknown record type")),
        }
        Ok(())
    }

    /// Checks the whole transfer, and decides how to install it.
    fn end(&mut self, staging: &mut Staging, end: End) -> Result<(), MachineError> {
        let replica = &*self.replica;
        let staged = staging.staged.as_mut().ok_or_else(has_ended)?;
        let received = StreamMachine::decode_outline(end.machine.clone());
        let received = received.map_err(MachineError::new)?;
        let own_seq = replica.read(|machine| machine.store().last_seq());
        let mut counts = Counts::default();
        let gaps = self.summary.gaps(end.first_seq);
        // A message can be erased after it was sent, and the snapshot does not say which one was.
        let applied = replica.read(StreamMachine::applied_index);
        let may_have_erased = self.summary.erased_until > applied && !received.config().deny_delete;
        let erasures_max = if may_have_erased { ERASURES_MAX } else { 0 };
        let checked = staged.parts.trim(replica, gaps, erasures_max, |store| {
            counts.all += store.state().messages;
            counts.new += store.count_matching(&Filters::everything(), own_seq + 1);
            references::check(replica, store, received.archive())
        });
        if let Err(error) = checked {
            if !error.may_pass() {
                staging.discard(replica);
            }
            return Err(error);
        }
        let merge = self.plan(staged, &counts, &end, &received);
        staging.needs_everything = merge.is_err();
        let merge = merge.inspect_err(|_| staging.discard(replica))?;
        self.complete = staging.staged.take().map(|staged| Complete {
            end,
            summary: std::mem::take(&mut self.summary),
            merge,
            parts: staged.parts.into_queue(),
            ids: staged.ids,
            indexed_bytes: staged.indexed_bytes,
            memory: staged.memory,
            space: staged.space,
            progress: Progress::default(),
        });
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
        counts: &Counts,
        end: &End,
        received: &StreamMachine,
    ) -> Result<Option<Erase>, MachineError> {
        let mismatch = || Err(MachineError::new(NEEDS_EVERYTHING));
        let messages = match self.summary.messages {
            Some(messages) => messages,
            None if staged.after_seq == 0 => return Ok(None),
            None => return mismatch(),
        };
        if staged.parts.last.last_seq() > end.last_seq {
            return mismatch();
        }
        if counts.all == messages {
            return Ok(None);
        }
        let state = self.replica.owner.read();
        let (own, everything) = (state.machine.store(), Filters::everything());
        let count = |gap: RangeInclusive<u64>| present(own, &gap, &everything).count() as u64;
        let doomed: u64 = self.summary.gaps(end.first_seq).map(count).sum();
        let total = own.state().messages + counts.new;
        let applied = state.machine.applied_index();
        let must_erase = self.summary.erased_until > applied && !state.machine.config().deny_delete;
        if state.failure().is_some()
            || applied > received.applied_index()
            || own.last_seq() > end.last_seq
            || total.checked_sub(doomed) != Some(messages)
            || must_erase && doomed > ERASURES_MAX
            || staged.is_too_large_to_merge(&self.replica)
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

impl Drop for Writer {
    fn drop(&mut self) {
        // After a failed switch, the `current` file may name one of these generations. So they are not deleted now, but
        // with a later change.
        for generation in self.complete.iter().flat_map(Complete::generations) {
            self.replica.files.directory.release(generation);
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
                // Growing in steps would copy a large record several times.
                self.input.reserve(4 + length - self.input.len());
                break;
            }
            self.input.advance(4);
            let mut record = self.input.split_to(length).freeze();
            self.record(&mut staging, record.get_u8(), &mut Fields::new(record))?;
        }
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
        let state_bytes = self.complete.as_ref().map_or(0, |it| it.end.machine.len());
        self.buffers.set((self.input.len() + state_bytes) as u64);
        if let Some(staged) = &mut staging.staged {
            staged.used = Instant::now();
            staged.space.set_received(staged.received_bytes);
            let bounded = staged.bound_and_charge_memory(&replica);
            // Messages that cannot be written would pile up in memory.
            if let Err(error) = bounded.and_then(|()| check_writable(&*staged.parts.last)) {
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
        let may_have_erased = complete.summary.erased_until > applied;
        if may_have_erased {
            self.replica.note_erasure();
            let group = consensus::GroupId(self.replica.id());
            self.replica.storage.wal.store_erasures(group);
        }
        complete.install(&self.replica, seal)?;
        // A snapshot does not say which messages were erased, and this replica may have strays that no other can see.
        if may_have_erased {
            // A round that began before the install does not cover it.
            self.replica.note_erasure();
            crate::replica::archive::note_unknown_erasures(&self.replica, applied == 0);
        }
        self.buffers.set(0);
        self.replica.read(|it| self.replica.load_live_bytes(it));
        self.replica.activity.note_change();
        references::note_installed(&self.replica);
        Ok(())
    }
}
