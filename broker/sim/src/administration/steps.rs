//! Times a crash by the steps of an operation. A step is a moment at which the meta group or the stream applies new entries.

use std::time::Duration;

use tokio::time::Instant;

use crate::broker::ACCOUNT;
use crate::cluster::Cluster;

/// The resolution of the simulation's timers.
const POLL: Duration = Duration::from_millis(1);

/// Waits until so many steps have been taken. False if none is taken for the time `idle`.
pub async fn wait(cluster: &Cluster, stream: &str, steps: u64, idle: Duration) -> bool {
    for _ in 0..steps {
        let (before, deadline) = (applied(cluster, stream), Instant::now() + idle);
        while applied(cluster, stream) == before {
            if Instant::now() >= deadline {
                return false;
            }
            tokio::time::sleep(POLL).await;
        }
    }
    true
}

/// The highest applied indexes of the meta group and the stream, added up over the clusters.
fn applied(cluster: &Cluster, stream: &str) -> (u64, u64) {
    let mut sums = (0, 0);
    for site in cluster.sites() {
        let metas = cluster
            .engines_at(site)
            .filter_map(|engine| engine.meta().group());
        sums.0 += metas.map(|group| group.applied_index()).max().unwrap_or(0);
        let replicas = cluster
            .engines_at(site)
            .filter_map(|engine| engine.replica(ACCOUNT, stream));
        let indexes = replicas.filter_map(|local| Some(local.replica.group()?.applied_index()));
        sums.1 += indexes.max().unwrap_or(0);
    }
    sums
}
