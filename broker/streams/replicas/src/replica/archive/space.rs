//! Keeps a stream that is larger than its volume from filling it.
//!
//! A part of the volume is headroom. Once that is in use, finished segments are archived whatever their age, copies
//! into the stream wait for that, and no segment returns from the archive unless it must.

use std::time::Duration;

use consensus::MachineError;
use jetstream::StreamMachine;
use messages::{MessageStore, Place};
use tokio::sync::MutexGuard;
use tokio::time::{Instant, sleep};

use super::{Pass, SEGMENTS_PER_STAGE, recall, reserve};
use crate::archive::{Archive, ArchiveError, may_archive};
use crate::disk::Shortfall;
use crate::env::StorageEnv;
use crate::peer::rpc;
use crate::replica::Replica;

/// The headroom is the volume's size divided by this, up to the maximum.
const VOLUME_PER_HEADROOM: u64 = 4;
const HEADROOM_BYTES_MAX: u64 = 2 << 30;
/// The segments after which an urgent pass frees their files.
const SEGMENTS_PER_URGENT_STAGE: usize = 4;
/// How long a follower's report of a shortage holds.
const REPORT_LIFETIME: Duration = Duration::from_millis(250);
/// The longest wait of one batch of a copy. So clients do not time out, and a copy that fits needs no working archive.
const COPY_DELAY_MAX: Duration = Duration::from_secs(1);
/// After such a wait, small batches pass until they add up to a segment's size divided by this. Otherwise all sources of a
/// stream would share one batch for each wait, however little they copy.
const SEGMENT_PER_QUOTA: usize = 16;
const COPY_POLL: Duration = Duration::from_millis(20);
/// After a snapshot that did not fit, a replica archives its segments for at least this long before it accepts another.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(5);
/// The longest such pause, because passes are slow during an outage of the archive.
const SNAPSHOT_PAUSE_MAX: Duration = Duration::from_secs(60);
/// The pause after a snapshot that filled the volume, because it was larger than announced or announced no size.
const OVERFLOW_PAUSE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Shortage {
    /// When a follower last reported that it is short of space.
    reported_at: Option<Instant>,
    /// Since when the next batch of a copy has waited.
    delayed_since: Option<Instant>,
    /// What small batches may still copy without waiting.
    quota_bytes: usize,
    has_last_pass_failed: bool,
}

/// The free space beyond the headroom; unlimited if the volume's size is not known. Refused snapshots count as stored, so
/// that passes make space for them.
pub fn spare_bytes(env: &StorageEnv) -> u64 {
    env.space().map_or(u64::MAX, |it| {
        let headroom = HEADROOM_BYTES_MAX.min(it.total / VOLUME_PER_HEADROOM);
        let refused_bytes = env.disk.reservations.refused_bytes();
        it.free
            .saturating_sub(headroom.saturating_add(refused_bytes))
    })
}

/// Whether any replica may still depend on an object, as far as this one knows.
pub(super) fn uses_archive(machine: &StreamMachine) -> bool {
    let table = machine.archive();
    table.newest().next().is_some()
        || table.retired().next().is_some()
        || !machine.store().objects().is_empty()
}

/// This server's space for a stream, of which it may have a `replica`. The `others` that are returning from the
/// archive come first.
pub fn capacity<'a>(
    env: &StorageEnv,
    replica: Option<&Replica>,
    others: impl Iterator<Item = &'a Replica>,
) -> rpc::Capacity {
    let archived = |it: &StreamMachine| it.store().archived().0.min(it.store().bytes());
    let returning =
        others.filter(|it| recall::is_active(it) || !may_archive(&it.assignment.read().config));
    let sizes = |it: &StreamMachine| (uses_archive(it), it.store().bytes(), archived(it));
    let (uses_archive, stream_bytes, archived_bytes) =
        replica.map(|it| it.read(sizes)).unwrap_or_default();
    let spare = spare_bytes(env).saturating_sub(returning.map(|it| it.read(archived)).sum());
    rpc::Capacity {
        has_replica: replica.is_some(),
        uses_archive,
        stream_bytes,
        available_bytes: spare.saturating_add(stream_bytes - archived_bytes),
    }
}

/// Has the free space checked after each half of a segment, because a fast copy outruns the periodic check.
pub(in crate::replica) fn note_growth(env: &StorageEnv, before_bytes: u64, after_bytes: u64) {
    let step_bytes = u64::from(env.options.files.segment_size_bytes).div_ceil(2);
    if let Some(archive) = &env.archive
        && after_bytes / step_bytes > before_bytes / step_bytes
    {
        archive.has_grown.notify_one();
    }
}

/// Whether a pass would free space on this server.
fn can_free_space(replica: &Replica) -> bool {
    replica.read(|machine| {
        let store = machine.store();
        may_archive(machine.config())
            && (store.awaits_checkpoint()
                || store.next_segment(0..=u64::MAX, Place::Disk).is_some())
    })
}

/// Whether this server or a follower needs the space of the stream's finished segments.
pub(super) fn is_urgent(replica: &Replica) -> bool {
    let reported_at = replica.archiving.shortage.lock().reported_at;
    reported_at.is_some_and(|at| at.elapsed() < REPORT_LIFETIME)
        || spare_bytes(&replica.storage) == 0 && can_free_space(replica)
}

/// Whether a stage that has moved this many segments must end.
pub(super) fn ends_stage(replica: &Replica, moved: usize) -> bool {
    moved == SEGMENTS_PER_STAGE || moved >= SEGMENTS_PER_URGENT_STAGE && is_urgent(replica)
}

/// Returns a guard if the volume is nearly full. Its holder archives one segment and frees that file, because further
/// indexes would take the space of the checkpoints that delete it.
pub(super) async fn lock_last_space<'a>(
    replica: &Replica,
    archive: &'a Archive,
) -> Result<Option<MutexGuard<'a, ()>>, ArchiveError> {
    if !replica.is_full() && !reserve::is_nearly_full(&replica.storage) {
        return Ok(None);
    }
    let guard = archive.last_space.lock().await;
    let is_stuck = |it: &StreamMachine| it.store().is_full() && it.store().frees_segment();
    if replica.read(is_stuck) && !replica.checkpoint().await {
        return Err(messages::Error::Full.into());
    }
    Ok(Some(guard))
}

/// Called once a received snapshot has been discarded after a failed write.
pub(in crate::replica) fn note_failed_snapshot(replica: &Replica) {
    if replica.storage.disk.is_full() {
        pause_snapshots(replica, OVERFLOW_PAUSE, 0);
    }
}

/// Called once a snapshot has been refused for its size.
pub(in crate::replica) fn note_refused_snapshot(replica: &Replica, shortfall: &Shortfall) {
    pause_snapshots(replica, SNAPSHOT_PAUSE, shortfall.needed_bytes);
}

fn pause_snapshots(replica: &Replica, time: Duration, refused_bytes: u64) {
    let env = &replica.storage;
    let reservations = &env.disk.reservations;
    reservations.pause(replica.id(), time, env.free_bytes(), refused_bytes);
    if let Some(archive) = &env.archive {
        let mut failed = archive.failed_snapshots.lock();
        failed.insert(replica.id(), Instant::now());
    }
}

/// Refuses a snapshot until a pass has had the chance to free the space that the last one lacked, and during
/// the pause after one that did not fit.
pub(in crate::replica) fn admit_snapshot(replica: &Replica) -> Result<(), MachineError> {
    if let Some(archive) = &replica.storage.archive {
        let failed_at = archive.failed_snapshots.lock().get(&replica.id()).copied();
        let failed_at = failed_at.filter(|at| at.elapsed() < SNAPSHOT_PAUSE_MAX);
        if failed_at.is_some_and(|at| at.elapsed() < SNAPSHOT_PAUSE || can_free_space(replica)) {
            archive.request_pass(replica.id());
            return Err(MachineError::passing(
                "the last snapshot did not fit on the volume; archiving segments first",
            ));
        }
    }
    let free_bytes = replica.storage.free_bytes();
    let reservations = &replica.storage.disk.reservations;
    match reservations.try_resume(replica.id(), free_bytes) {
        true => Ok(()),
        false => Err(MachineError::passing(
            "the last snapshot did not fit on the volume; enlarge it or delete messages",
        )),
    }
}

pub(super) fn end_pass(pass: &Pass<'_>, has_failed: bool) {
    let replica = pass.replica;
    replica.archiving.shortage.lock().has_last_pass_failed = has_failed;
    if pass
        .snapshot_failed_at
        .is_some_and(|at| at.elapsed() >= SNAPSHOT_PAUSE)
    {
        pass.archive.failed_snapshots.lock().remove(&replica.id());
    }
}

/// On a server without spare space: requests a pass if that would help, here and from the leader, which uploads.
pub async fn report_shortage(replica: &Replica) {
    let (env, group) = (&replica.storage, replica.id());
    let Some(archive) = env.archive.as_ref().filter(|_| can_free_space(replica)) else {
        return;
    };
    archive.request_pass(group);
    // A follower that cannot use the archive must not slow the others.
    let is_working = !replica.archiving.shortage.lock().has_last_pass_failed;
    if is_working && let Some(leader) = replica.remote_leader() {
        let report = rpc::ReportShortage { group };
        rpc::call(&*env.peers, leader, &report, REPORT_LIFETIME).await;
    }
}

pub fn note_follower_shortage(replica: &Replica) {
    if let Some(archive) = &replica.storage.archive {
        replica.archiving.shortage.lock().reported_at = Some(Instant::now());
        archive.request_pass(replica.id());
    }
}

/// The bytes of a store's messages that are not only in the archive.
pub(in crate::replica) fn disk_bytes(store: &dyn MessageStore) -> u64 {
    store.bytes().saturating_sub(store.archived().0)
}

impl Replica {
    /// About how many bytes a pass would free if the volume ran short: all but the last segment.
    pub fn archivable_bytes(&self) -> u64 {
        let segment_bytes = self.env.options.files.segment_size_bytes.into();
        match self.storage.archive.is_some() && can_free_space(self) {
            true => self
                .read(|it| disk_bytes(it.store()))
                .saturating_sub(segment_bytes),
            false => 0,
        }
    }

    /// Whether the next batch from a backup or another stream, of at most `bytes`, must wait for the archive. The wait
    /// counts as the account's backpressure.
    pub(crate) fn delays_copying(&self, bytes: usize) -> bool {
        let is_urgent = self.storage.archive.is_some() && is_urgent(self);
        let mut shortage = self.archiving.shortage.lock();
        if is_urgent {
            if let Some(left) = shortage.quota_bytes.checked_sub(bytes) {
                shortage.quota_bytes = left;
                return false;
            }
            let since = *shortage.delayed_since.get_or_insert_with(Instant::now);
            if since.elapsed() < COPY_DELAY_MAX {
                return true;
            }
            shortage.quota_bytes =
                self.env.options.files.segment_size_bytes as usize / SEGMENT_PER_QUOTA;
        }
        if let Some(since) = shortage.delayed_since.take() {
            self.memory_share()
                .add_paused(since.elapsed().min(COPY_DELAY_MAX));
        }
        false
    }

    /// Waits until the next batch of a restore or a move may be proposed.
    pub async fn pace_copying(&self) {
        while self.delays_copying(usize::MAX) {
            sleep(COPY_POLL).await;
        }
    }
}
