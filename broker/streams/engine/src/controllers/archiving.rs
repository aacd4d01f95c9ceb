//! Schedules the archive work of this server's replicas, and the cleanup of abandoned folders.

pub(crate) mod claim;
mod cleanup;
mod proof;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use budget::Backoff;
use consensus::NodeId;
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, LocalMember, Registry, Servers};
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use replicas::archive::{Archive, ArchiveError, Owners};
use replicas::env::StorageEnv;
use replicas::replica::{Replica, archive};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::recovery::standalone;

/// The time between two passes is a fraction of the age at which segments are archived, within these limits.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
const PASSES_PER_AGE: u32 = 20;
const CONCURRENT_STREAMS: usize = 4;
const BACKOFF: Backoff = Backoff::new(INTERVAL_MIN, Duration::from_secs(30));

/// The time between two checks of the free space, and its increase for each replica that a shortage makes them visit.
const SPACE_INTERVAL: Duration = Duration::from_millis(100);
const SPACE_INTERVAL_PER_REPLICA: Duration = Duration::from_micros(100);
const SHORTAGE_LOG_INTERVAL: Duration = Duration::from_secs(600);

/// When work that has failed is tried again.
#[derive(Clone, Copy)]
struct Retry {
    retries: u64,
    until: Instant,
}

impl Retry {
    fn after(previous: Option<Retry>, now: Instant) -> Retry {
        let retries = previous.map_or(0, |it| it.retries + 1);
        Retry {
            retries,
            until: now + BACKOFF.delay(retries),
        }
    }
}

/// The groups whose last pass has failed or left work.
#[derive(Default)]
struct Passes {
    failed: BTreeMap<u64, Retry>,
    unfinished: BTreeSet<u64>,
}

impl Passes {
    fn may_run(&self, group: u64, now: Instant) -> bool {
        self.failed.get(&group).is_none_or(|it| it.until <= now)
    }

    fn record(&mut self, group: u64, outcome: Option<bool>, now: Instant) {
        let previous = self.failed.remove(&group);
        match outcome {
            Some(has_more) => self.unfinished.extend(has_more.then_some(group)),
            None => drop(self.failed.insert(group, Retry::after(previous, now))),
        }
    }
}

/// Runs the archive passes of this server's replicas.
pub(crate) struct Archiver {
    env: Arc<StorageEnv>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    member: Arc<LocalMember>,
    registry: Arc<Registry>,
    /// When the volume was last short of space.
    last_shortage: Mutex<Option<Instant>>,
}

impl Archiver {
    pub(crate) fn new(env: &Arc<StorageEnv>, cluster: &Cluster) -> Archiver {
        Archiver {
            env: env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            member: cluster.member.clone(),
            registry: cluster.registry.clone(),
            last_shortage: Mutex::default(),
        }
    }

    pub(crate) async fn run(self) {
        let Some(archive) = self.env.archive.clone() else {
            sleep(INTERVAL_MAX).await;
            let env = self.env.clone();
            replicas::blocking::spawn(move || archive::delete_reserve(&env)).await;
            return report_missing_archive(&self.registry);
        };
        let owners = self.owners();
        let prover = proof::Prover {
            archiver: &self,
            archive: &archive,
            owners,
            state: Default::default(),
        };
        tokio::join!(
            prover.run(),
            self.watch_space(&archive),
            self.keep_space(&archive),
            self.run_passes(&archive, owners),
            self.run_cleanup(&archive, owners)
        );
    }

    fn owners(&self) -> Owners {
        let (env, lineage) = (&self.env, self.member.lineage.borrow());
        let (current, founder) = match lineage.cluster.filter(|_| env.is_clustered()) {
            Some(id) => {
                let founders = self.member.founders.lock();
                (id.0, sole_founder(&founders, !lineage.fenced.is_empty()))
            }
            None => {
                let is_rescued = standalone::is_rescued(env);
                (Owners::standalone_id(env.node(), is_rescued), None)
            }
        };
        Owners { current, founder }
    }

    /// Keeps the reserve complete, and gives the space of downloaded segments to a full WAL.
    async fn keep_space(&self, archive: &Archive) {
        loop {
            let env = self.env.clone();
            replicas::blocking::spawn(move || archive::keep_reserve(&env)).await;
            sleep(INTERVAL_MIN).await;
            if self.env.wal.is_full() {
                archive.trim_cache(0, self.env.free_bytes());
            }
        }
    }

    /// Requests passes while the volume is short of space.
    async fn watch_space(&self, archive: &Archive) {
        let mut next_log = Instant::now();
        loop {
            let _ = timeout(SPACE_INTERVAL, archive.has_grown.notified()).await;
            let env = self.env.clone();
            if replicas::blocking::spawn(move || archive::spare_bytes(&env)).await > 0 {
                continue;
            }
            *self.last_shortage.lock() = Some(Instant::now());
            if next_log <= Instant::now() {
                next_log = Instant::now() + SHORTAGE_LOG_INTERVAL;
                tracing::warn!(
                    "the volume is short of space; archiving segments regardless of their age"
                );
            }
            let locals = self.registry.all();
            let pause = SPACE_INTERVAL_PER_REPLICA * locals.len() as u32;
            let report = |local: Arc<replicas::leader::LocalStream>| async move {
                archive::report_shortage(&local.replica).await;
            };
            futures::stream::iter(locals)
                .for_each_concurrent(CONCURRENT_STREAMS, report)
                .await;
            sleep(pause).await;
        }
    }

    /// Runs a pass for every replica at each interval. In between, it runs passes for the replicas that have work left
    /// or have requested one.
    async fn run_passes(&self, archive: &Archive, owners: Owners) {
        let mut passes = Passes::default();
        let mut next_round = Instant::now() + interval(archive);
        loop {
            let requested = match passes.unfinished.is_empty() {
                true => timeout_at(next_round, archive.requested_passes())
                    .await
                    .ok(),
                false => archive.requested_passes().now_or_never(),
            };
            passes.unfinished.extend(requested.unwrap_or_default());
            let groups = std::mem::take(&mut passes.unfinished).into_iter();
            let mut locals =
                Vec::from_iter(groups.filter_map(|group| self.registry.of_group(group)));
            if next_round <= Instant::now() {
                (locals, next_round) = (self.registry.all(), Instant::now() + interval(archive));
                let is_open = |group| self.registry.of_group(group).is_some();
                passes.failed.retain(|group, _| is_open(*group));
            }
            let mut due = Vec::new();
            for local in locals {
                let group = local.replica.id();
                if local.replica.is_attached() && passes.may_run(group, Instant::now()) {
                    due.push(async move { (group, run_pass(&local.replica, owners).await) });
                }
            }
            let mut running = futures::stream::iter(due).buffer_unordered(CONCURRENT_STREAMS);
            while let Some((group, outcome)) = running.next().await {
                passes.record(group, outcome, Instant::now());
                tokio::task::consume_budget().await;
            }
        }
    }
}

fn interval(archive: &Archive) -> Duration {
    (archive.rules().after / PASSES_PER_AGE).clamp(INTERVAL_MIN, INTERVAL_MAX)
}

/// Whether work is left; `None` after a failure.
async fn run_pass(replica: &Replica, owners: Owners) -> Option<bool> {
    match archive::maintain(replica, owners).await {
        Ok(has_more) => Some(has_more),
        Err(ArchiveError::Closed | ArchiveError::NotCurrent | ArchiveError::NotOwner) => {
            Some(false)
        }
        Err(error) => {
            let (account, stream) = replica.key();
            tracing::warn!(account, stream, %error, "cannot archive stream segments; will retry");
            None
        }
    }
}

fn report_missing_archive(registry: &Registry) {
    for local in registry.all() {
        let (_, segments) = local.replica.read(|machine| machine.store().archived());
        if segments > 0 {
            let (account, stream) = local.replica.key();
            tracing::error!(
                account,
                stream,
                segments,
                "stream has archived messages, but jetstream.archive is not configured"
            );
        }
    }
}

/// The standalone server whose folders the cluster owns. A forced recovery gives them up.
fn sole_founder(founders: &BTreeSet<NodeId>, is_recovered: bool) -> Option<NodeId> {
    let first = founders.first().copied();
    first.filter(|_| founders.len() == 1 && !is_recovered)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_stream_pauses_longer_each_time_until_a_pass_succeeds() {
        let (mut passes, mut now) = (Passes::default(), Instant::now());
        for has_more in [false, true] {
            for seconds in [1, 2, 4, 8, 16, 30, 30] {
                passes.record(1, None, now);
                now += Duration::from_secs(seconds - 1);
                assert!(!passes.may_run(1, now) && passes.may_run(2, now));
                now += Duration::from_secs(1);
                assert!(passes.may_run(1, now) && passes.unfinished.is_empty());
            }
            passes.record(1, Some(has_more), now);
            assert_eq!(passes.unfinished.contains(&1), has_more);
        }
    }

    #[test]
    fn a_cluster_inherits_folders_only_from_a_single_founder_and_until_a_recovery() {
        let of = |count: u64, is_recovered| {
            sole_founder(&(1..=count).map(NodeId).collect(), is_recovered)
        };
        assert_eq!(of(1, false), Some(NodeId(1)));
        assert_eq!([of(0, false), of(3, false), of(1, true)], [None; 3]);
    }
}
