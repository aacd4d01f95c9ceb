//! Decides when groups write checkpoints: to bound the write-ahead log, their own memory and restart time, to free disk space,
//! and to remove erased messages.

mod erasures;
mod quiet;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use consensus::{GroupId, MachineError};
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Registry};
use futures::StreamExt;
use quiet::Quiet;
use replicas::activity::Duty;
use replicas::env::StorageEnv;
use replicas::leader::LocalStream;
use replicas::level::Level;
use replicas::meta::META_GROUP;
use replicas::replica::Replica;
use tokio::time::Instant;

const TICK: Duration = Duration::from_millis(250);
/// The shorter tick that is used while the log is above its limit and checkpoints shrink it.
const PRESSED_TICK: Duration = Duration::from_millis(20);
/// Groups that write a checkpoint at the same time.
const CONCURRENCY: usize = 8;
/// A log shorter than this is replayed faster than its checkpoint is written.
const SHORT_LOG_BYTES: u64 = 256 << 10;
/// How long a stopping server spends on checkpoints.
const STOP_DEADLINE: Duration = Duration::from_secs(5);
/// A standalone group writes a checkpoint when its log is larger than this, which bounds what a restart applies again.
/// A replicated group keeps its log while there is space, for replicas that were offline.
const LOCAL_LOG_BYTES_MAX: u64 = 8 << 20;
/// An idle standalone group writes a checkpoint when its log is larger than this. It is also the minimum reclaimable
/// space that justifies a checkpoint.
const IDLE_BYTES_MAX: u64 = 64 << 10;
/// Both log limits apply only once the log is this many times the size of the state that a checkpoint rewrites, such as
/// the state of all consumers.
const LOG_PER_STATE: u64 = 8;
/// A standalone server keeps its whole WAL below this size, as long as at most `FEW_GROUPS` must write a checkpoint for
/// that. One entry of an idle group pins all later segments, and a restart has to read them.
const LOCAL_SEGMENTS_BYTES_MAX: u64 = 128 << 20;
const FEW_GROUPS: usize = 16;
/// A group writes a checkpoint when the indexes of its finished segments reach the free memory divided by this. The
/// checkpoint frees the memory reserved for them, and bounds what a restart has to read at once.
const FREE_MEMORY_PER_INDEX: u64 = 32;
/// A smaller index is not worth a checkpoint.
const SMALL_INDEX_BYTES: u64 = 1 << 20;
/// Time between two retries of the writes that failed on a full volume, and between checkpoints that followers ask for.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two trims of the WAL segments that streams have borrowed from.
const TRIM_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two sweeps for disk space.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// A sweep empties the log only if it grew by less than this since the last sweep.
const SLOW_LOG_BYTES: u64 = 4 << 20;
/// Unless the log is idle, a sweep must also free this much for each checkpoint that it writes.
const FREED_PER_GROUP_BYTES: u64 = 256 << 10;

/// Writes the checkpoints that are due.
pub(crate) struct Checkpointer {
    env: Arc<StorageEnv>,
    meta: Arc<MetaGroup>,
    registry: Arc<Registry>,
}

impl Checkpointer {
    pub(crate) fn new(env: &Arc<StorageEnv>, cluster: &Cluster) -> Checkpointer {
        Checkpointer {
            env: env.clone(),
            meta: cluster.meta.clone(),
            registry: cluster.registry.clone(),
        }
    }

    pub(crate) async fn run(self) {
        futures::join!(
            self.free_loaded_indexes(),
            self.bound_log(),
            self.sweep(),
            self.erase(),
            trim(&self.env)
        );
    }

    /// After a crash, a store reserves memory for the indexes that its last checkpoint had moved to their files, because
    /// only the next one records that. Without a log, nothing else would ask for it.
    async fn free_loaded_indexes(&self) {
        let mut all = self.registry.all();
        all.retain(|local| {
            let indexes = local.replica.read(|it| it.store().pending_indexes());
            indexes.reserved_bytes > 0 && indexes.finished_bytes > SMALL_INDEX_BYTES
        });
        let groups = all.iter().map(|it| it.replica.assignment().group_id());
        self.checkpoint_all(groups.collect()).await;
    }

    /// Shortens the replay at the next start, longest logs first. The WAL has everything, so none of this is required.
    pub(crate) async fn before_stop(&self) {
        let with_log = |local: Arc<LocalStream>| {
            let log = self.env.wal.log(local.replica.group()?.id());
            Some((log.size_bytes(), local))
        };
        let mut logs = Vec::from_iter(self.registry.all().into_iter().filter_map(with_log));
        select_for_stop(&mut logs, self.env.level.get());
        let all =
            futures::stream::iter(logs).for_each_concurrent(CONCURRENCY, |(_, local)| async move {
                let indexes = local.replica.read(|it| it.store().pending_indexes());
                // The first checkpoint moves the indexes of finished segments to their files, and only the second
                // records that move.
                if local.replica.checkpoint().await && indexes.finished_bytes > IDLE_BYTES_MAX {
                    local.replica.checkpoint().await;
                }
            });
        tokio::time::timeout(STOP_DEADLINE, all).await.ok();
    }

    async fn bound_log(&self) {
        let wal = &self.env.wal;
        let (mut quiet, mut next_tick, mut next_retry) =
            (Quiet::default(), Instant::now(), Instant::now());
        let mut written = 0;
        loop {
            let mut due = wal.groups_to_checkpoint();
            due.extend(self.groups_with_large_index());
            let is_pressed = !due.is_empty();
            due.extend(self.groups_with_freed_memory());
            if !self.env.is_clustered() && Instant::now() >= next_tick {
                next_tick = Instant::now() + TICK;
                due.extend(self.due_when_standalone(&mut quiet));
            }
            if Instant::now() >= next_retry {
                next_retry = Instant::now() + RETRY_INTERVAL;
                // Streams with a full store refuse publishes, so only this retry makes them write again.
                let is_full = |replica: &Replica| replica.read(|machine| machine.store().is_full());
                let full = self.registry.due_while(Duty::RetryFull, is_full);
                due.extend(full.iter().map(|it| it.replica.assignment().group_id()));
                due.extend(self.env.consensus.take_snapshot_requests());
            }
            let first_of = |group| wal.log(group).first_index();
            let firsts = BTreeMap::from_iter(due.into_iter().map(|it| (it, first_of(it))));
            self.checkpoint_all(firsts.keys().copied().collect()).await;
            if self.meta.lacks_space.swap(false, Ordering::Relaxed) {
                self.env.release_log_spare().await;
            }
            if wal.is_full() {
                sync_purges(&self.env).await;
            }
            wal.reviewed();
            if is_pressed {
                tokio::time::sleep(PRESSED_TICK).await;
            }
            if !is_pressed || firsts.iter().all(|(it, first)| first_of(*it) == *first) {
                // A fast writer can fill a small log within a tick.
                let before = std::mem::replace(&mut written, wal.stats().bytes_written);
                let steps = match before + IDLE_BYTES_MAX > written {
                    true => 1,
                    false => TICK.div_duration_f32(PRESSED_TICK) as u32,
                };
                for _ in 0..steps {
                    tokio::time::sleep(TICK / steps).await;
                    if wal.is_ahead_of_checkpoints() || !self.groups_with_large_index().is_empty() {
                        break;
                    }
                }
            }
        }
    }

    /// The groups whose next checkpoint must not be delayed, because it would need too much memory later.
    fn groups_with_large_index(&self) -> Vec<GroupId> {
        let (wal, pool) = (&self.env.wal, &self.env.memory.pool);
        let limit = SMALL_INDEX_BYTES.max(pool.free() / FREE_MEMORY_PER_INDEX);
        let mut groups = wal.groups_above(limit);
        groups.retain(|group| {
            serving(&self.registry, *group).is_some_and(|local| {
                let indexes = local.replica.read(|it| it.store().pending_indexes());
                indexes.finished_bytes > limit
            })
        });
        groups
    }

    /// The groups that a restart would load with the most memory beyond their present size.
    fn groups_with_freed_memory(&self) -> Vec<GroupId> {
        let Some(mut due_bytes) = self.env.memory.unsaved.due_bytes() else {
            return Vec::new();
        };
        let mut all = self.registry.all();
        all.sort_by_cached_key(|local| std::cmp::Reverse(local.replica.unsaved_bytes()));
        let largest = all.iter().take_while(|local| {
            let bytes = local.replica.unsaved_bytes();
            let is_due = due_bytes > 0 && bytes > 0;
            due_bytes = due_bytes.saturating_sub(bytes);
            is_due
        });
        Vec::from_iter(largest.map(|it| it.replica.assignment().group_id()))
    }

    fn due_when_standalone(&self, quiet: &mut Quiet) -> Vec<GroupId> {
        let wal = &self.env.wal;
        let logs = wal.groups_above(IDLE_BYTES_MAX).into_iter();
        let mut due = quiet.look(logs.map(|group| (group, wal.log(group).next_index())));
        due.extend(wal.groups_above(LOCAL_LOG_BYTES_MAX));
        due.retain(|group| {
            serving(&self.registry, *group).is_some_and(|local| {
                wal.log(*group).size_bytes() >= LOG_PER_STATE * local.replica.checkpoint_bytes()
            })
        });
        let oldest = wal.groups_in_oldest_segment(LOCAL_SEGMENTS_BYTES_MAX);
        if oldest.len() <= FEW_GROUPS {
            due.extend(oldest);
        }
        due
    }

    /// Frees the space of a log that has gone quiet, and that of removed messages.
    async fn sweep(&self) {
        let (env, mut written) = (&self.env, 0);
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let (stats, groups) = (env.wal.stats(), env.wal.groups_in_sealed_segments());
            let grown = stats.bytes_written - std::mem::replace(&mut written, stats.bytes_written);
            if should_empty_log(grown, stats.size_bytes, groups.len()) {
                self.checkpoint_all(groups).await;
            }
            let is_overdue =
                |replica: &Replica| replica.read(|it| it.store().pending_indexes().is_overdue);
            let has_work = |replica: &Replica| {
                replica.may_have_staging()
                    || garbage_bytes(replica).is_some()
                    || is_overdue(replica)
            };
            for local in self.registry.due_while(Duty::Sweep, has_work) {
                local.replica.expire_staging();
                if is_overdue(&local.replica) {
                    local.replica.checkpoint().await;
                }
                collect_garbage(&local.replica).await;
            }
            sync_purges(&self.env).await;
        }
    }

    async fn checkpoint_all(&self, groups: Vec<GroupId>) {
        futures::stream::iter(groups)
            .for_each_concurrent(CONCURRENCY, |group| self.checkpoint(group))
            .await;
    }

    async fn checkpoint(&self, group: GroupId) {
        if group == META_GROUP {
            if let Some(meta) = self.meta.group()
                && let Err(error) = meta.checkpoint().await
            {
                tracing::warn!(%error, "meta group checkpoint failed");
            }
            return;
        }
        // Installing a snapshot takes long and ends with a checkpoint.
        let is_done = match serving(&self.registry, group) {
            Some(local) => local.replica.is_merging() || local.replica.checkpoint().await,
            None => false,
        };
        if !is_done {
            make_way(&self.env, group).await;
        }
    }
}

/// The bytes that checkpoints would free, if that is worth their cost.
fn garbage_bytes(replica: &Replica) -> Option<u64> {
    let bytes = replica.reclaimable_bytes();
    (bytes > IDLE_BYTES_MAX.max(replica.checkpoint_bytes())).then_some(bytes)
}

/// Writes checkpoints until a replica's garbage stops shrinking. Each checkpoint rewrites a bounded amount, and the
/// next one deletes the replaced files.
async fn collect_garbage(replica: &Replica) {
    let (mut before, deadline) = ([u64::MAX; 2], Instant::now() + SWEEP_INTERVAL);
    while garbage_bytes(replica).is_some_and(|bytes| is_shrinking(&mut before, bytes))
        && Instant::now() < deadline
        && replica.stop_reason().is_none()
        && replica.checkpoint().await
    {}
}

async fn trim(env: &StorageEnv) {
    loop {
        tokio::time::sleep(TRIM_INTERVAL).await;
        let wal = env.wal.clone();
        let trim = move || wal.trim_lent_segments().map_err(MachineError::new);
        if env.wal.has_untrimmed_segments()
            && let Err(error) = env.consensus.blocking(trim).await
        {
            tracing::warn!(%error, "cannot free the unused parts of a shared WAL segment; will retry");
        }
    }
}

async fn sync_purges(env: &Arc<StorageEnv>) {
    let wal = env.wal.clone();
    let sync = move || {
        wal.sync_purges();
        Ok(())
    };
    env.consensus.blocking(sync).await.ok();
}

fn serving(registry: &Registry, group: GroupId) -> Option<Arc<LocalStream>> {
    registry
        .of_group(group.0)
        .filter(|local| local.replica.stop_reason().is_none())
}

/// Moves a group's entries out of the oldest WAL segment when the group cannot write a checkpoint, so that it does not
/// pin the log that all groups share.
async fn make_way(env: &Arc<StorageEnv>, group: GroupId) {
    let wal = env.wal.clone();
    let moved = move || wal.move_entries(group).map_err(MachineError::new);
    if let Err(error) = env.consensus.blocking(moved).await {
        tracing::warn!(%group, %error, "cannot reclaim WAL segment: moving an uncheckpointed group's entries failed");
    }
}

/// Whether a sweep should empty a log that has `grown` by this many bytes, at the cost of a checkpoint for each group.
fn should_empty_log(grown: u64, size_bytes: u64, groups: usize) -> bool {
    grown < IDLE_BYTES_MAX
        || grown < SLOW_LOG_BYTES && size_bytes >= groups as u64 * FREED_PER_GROUP_BYTES
}

/// Orders logs by their size, and drops those that need no checkpoint before a stop.
fn select_for_stop<T>(logs: &mut Vec<(u64, T)>, level: Level) {
    logs.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
    let long = logs.partition_point(|(bytes, _)| *bytes > SHORT_LOG_BYTES);
    // Skip short logs only at the newest feature level. Below it, an older release may start next and replay a log
    // to a different result. Do not skip them if there are few logs either, because those checkpoints all run in
    // parallel.
    if level == Level::NEWEST && logs.len() > CONCURRENCY {
        logs.truncate(long);
    }
}

/// Whether the garbage is smaller than at one of the two checks `before`.
fn is_shrinking(before: &mut [u64; 2], bytes: u64) -> bool {
    let [older, newer] = *before;
    *before = [newer, bytes];
    bytes < older.max(newer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_empties_an_idle_log_and_a_slow_one_with_few_groups() {
        assert!(should_empty_log(0, 1, 10_000));
        assert!(should_empty_log(1 << 20, 64 << 20, 10));
        assert!(!should_empty_log(1 << 20, 64 << 20, 10_000));
        assert!(!should_empty_log(SLOW_LOG_BYTES, u64::MAX, 1));
    }

    #[test]
    fn a_stop_skips_only_many_short_logs_that_no_older_release_can_replay() {
        for level in [Level::BASE, Level::NEWEST] {
            for short in 0..2 * CONCURRENCY {
                let long = [(SHORT_LOG_BYTES + 2, 'a'), (SHORT_LOG_BYTES + 1, 'b')];
                let mut logs = vec![(SHORT_LOG_BYTES, 'c'); short];
                logs.extend(long.into_iter().rev());
                let may_skip = level == Level::NEWEST && logs.len() > CONCURRENCY;
                select_for_stop(&mut logs, level);
                assert_eq!(logs[..2], long);
                assert_eq!(logs.len() - 2, if may_skip { 0 } else { short });
            }
        }
    }

    #[test]
    fn garbage_collection_ends_after_two_checkpoints_that_free_nothing() {
        let mut before = [u64::MAX; 2];
        let continues = [9, 9, 5, 5, 5].map(|bytes| is_shrinking(&mut before, bytes));
        assert_eq!(continues, [true, true, true, true, false]);
    }
}
