//! Schedules the archive work of this server's replicas, and the cleanup of abandoned folders.

pub(crate) mod claim;
mod cleanup;
mod proof;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::meta_group::MetaGroup;
use cluster::{Cluster, LocalMember, Registry, Servers};
use futures::StreamExt;
use replicas::archive::{Archive, ArchiveError, Owners};
use replicas::env::Env;
use replicas::replica::{Replica, archive};
use tokio::time::{Instant, sleep, sleep_until};

use crate::recovery::standalone;

/// The time between two passes is a fraction of the age at which segments are archived, within these limits.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
const PASSES_PER_AGE: u32 = 20;
const CONCURRENT_STREAMS: usize = 4;
/// The delay after a failure doubles from [`INTERVAL_MIN`] up to this.
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// When work that has failed is tried again.
#[derive(Clone, Copy)]
struct Backoff {
    delay: Duration,
    until: Instant,
}

impl Backoff {
    fn after(previous: Option<Backoff>) -> Backoff {
        let delay = previous.map_or(INTERVAL_MIN, |it| BACKOFF_MAX.min(2 * it.delay));
        Backoff {
            delay,
            until: Instant::now() + delay,
        }
    }

    fn is_running(&self) -> bool {
        Instant::now() < self.until
    }
}

/// Runs the archive passes of this server's replicas.
pub(crate) struct Archiver {
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    member: Arc<LocalMember>,
    registry: Arc<Registry>,
    cleanup: cleanup::Cleanup,
}

impl Archiver {
    pub(crate) fn new(cluster: &Cluster) -> Archiver {
        Archiver {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            member: cluster.member.clone(),
            registry: cluster.registry.clone(),
            cleanup: cleanup::Cleanup::new(cluster),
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
            self.run_passes(&archive, owners),
            self.cleanup.run(&archive, owners)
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

    /// Runs a pass for every replica at each interval. In between, it runs passes for the replicas that have work left.
    async fn run_passes(&self, archive: &Archive, owners: Owners) {
        let (mut backoffs, mut unfinished) = (BTreeMap::<u64, Backoff>::new(), Vec::new());
        let mut next_round = Instant::now() + interval(archive);
        loop {
            let mut locals = Vec::from_iter(
                unfinished
                    .drain(..)
                    .filter_map(|group| self.registry.of_group(group)),
            );
            if locals.is_empty() || next_round <= Instant::now() {
                sleep_until(next_round).await;
                (locals, next_round) = (self.registry.all(), Instant::now() + interval(archive));
                backoffs.retain(|group, _| self.registry.of_group(*group).is_some());
            }
            let mut due = Vec::new();
            for local in locals {
                let group = local.replica.assignment.read().group;
                if local.replica.is_attached()
                    && !backoffs.get(&group).is_some_and(Backoff::is_running)
                {
                    due.push(async move { (group, run_pass(&local.replica, owners).await) });
                }
            }
            let mut passes = futures::stream::iter(due).buffer_unordered(CONCURRENT_STREAMS);
            while let Some((group, outcome)) = passes.next().await {
                let previous = backoffs.remove(&group);
                match outcome {
                    Some(has_more) => unfinished.extend(has_more.then_some(group)),
                    None => drop(backoffs.insert(group, Backoff::after(previous))),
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
