//! Schedules the archive work of this server's replicas, and the cleanup of abandoned folders.

pub(crate) mod claim;
mod cleanup;
mod proof;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use budget::Backoff;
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
    fn after(previous: Option<Retry>) -> Retry {
        let retries = previous.map_or(0, |it| it.retries + 1);
        Retry {
            retries,
            until: Instant::now() + BACKOFF.delay(retries),
        }
    }

    fn is_running(&self) -> bool {
        Instant::now() < self.until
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
            return report_missing_archive(&self.registry);
        };
        let owners = self.owners();
        tokio::join!(
            proof::Prover::new(&self, &archive, owners).run(),
            self.watch_space(&archive),
            self.trim_cache(&archive),
            self.run_passes(&archive, owners),
            self.run_cleanup(&archive, owners)
        );
    }

    fn owners(&self) -> Owners {
        let (env, lineage) = (&self.env, self.member.lineage.borrow());
        let Some(id) = lineage.cluster.filter(|_| env.is_clustered()) else {
            let current = Owners::standalone_id(env.node(), standalone::is_rescued(env));
            return Owners {
                current,
                founder: None,
            };
        };
        let founders = self.member.founders.lock();
        let founder = founders
            .first()
            .filter(|_| founders.len() == 1 && lineage.fenced.is_empty());
        Owners {
            current: id.0,
            founder: founder.copied(),
        }
    }

    /// Gives the space of downloaded segments to a full WAL.
    async fn trim_cache(&self, archive: &Archive) {
        loop {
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
        let (mut backoffs, mut unfinished) =
            (BTreeMap::<u64, Retry>::new(), BTreeSet::<u64>::new());
        let mut next_round = Instant::now() + interval(archive);
        loop {
            let requested = match unfinished.is_empty() {
                true => timeout_at(next_round, archive.requested_passes())
                    .await
                    .ok(),
                false => archive.requested_passes().now_or_never(),
            };
            unfinished.extend(requested.unwrap_or_default());
            let groups = std::mem::take(&mut unfinished).into_iter();
            let mut locals =
                Vec::from_iter(groups.filter_map(|group| self.registry.of_group(group)));
            if next_round <= Instant::now() {
                (locals, next_round) = (self.registry.all(), Instant::now() + interval(archive));
                backoffs.retain(|group, _| self.registry.of_group(*group).is_some());
            }
            let mut due = Vec::new();
            for local in locals {
                let group = local.replica.id();
                if local.replica.is_attached()
                    && !backoffs.get(&group).is_some_and(Retry::is_running)
                {
                    due.push(async move { (group, run_pass(&local.replica, owners).await) });
                }
            }
            let mut passes = futures::stream::iter(due).buffer_unordered(CONCURRENT_STREAMS);
            while let Some((group, outcome)) = passes.next().await {
                let previous = backoffs.remove(&group);
                match outcome {
                    Some(has_more) => unfinished.extend(has_more.then_some(group)),
                    None => drop(backoffs.insert(group, Retry::after(previous))),
                }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failed_work_pauses_longer_each_time_up_to_a_limit() {
        let mut previous = None;
        for seconds in [1, 2, 4, 8, 16, 30, 30] {
            let retry = Retry::after(previous);
            tokio::time::advance(Duration::from_secs(seconds - 1)).await;
            assert!(retry.is_running());
            tokio::time::advance(Duration::from_secs(1)).await;
            assert!(!retry.is_running());
            previous = Some(retry);
        }
    }
}
