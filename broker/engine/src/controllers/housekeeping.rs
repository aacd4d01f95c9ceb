//! Periodic upkeep: usage, stalled groups, and idle memory.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Cluster, Registry};
use replicas::activity::Duty;
use replicas::env::Env;

use super::stalls::Stalls;
use super::usage::{Quotas, UsageTracker};

const TICK: Duration = Duration::from_millis(250);
const TICKS_PER_RELEASE: u32 = 8;
const TICKS_PER_SECOND: u32 = 4;

/// Runs the periodic checks that are too small for a task of their own.
pub(crate) struct Housekeeping {
    env: Arc<Env>,
    registry: Arc<Registry>,
    quotas: Arc<Quotas>,
    stalls: Stalls,
}

impl Housekeeping {
    pub(crate) fn new(cluster: &Cluster, quotas: Arc<Quotas>) -> Housekeeping {
        Housekeeping {
            env: cluster.env.clone(),
            registry: cluster.registry.clone(),
            quotas,
            stalls: Stalls::new(cluster),
        }
    }

    pub(crate) async fn run(mut self) {
        let mut usage = UsageTracker::default();
        let mut used = BTreeSet::new();
        let mut ticks = tokio::time::interval(TICK);
        for tick in (1..=TICKS_PER_RELEASE).cycle() {
            ticks.tick().await;
            usage.update(&self.quotas);
            self.env.memory.fit_read_cache();
            if tick == TICKS_PER_RELEASE {
                release_buffers(&self.registry, &mut used);
            }
            if tick.is_multiple_of(TICKS_PER_SECOND) {
                self.stalls.check();
                for local in self.registry.due(Duty::CountMemory) {
                    local.replica.update_memory();
                }
            }
        }
    }
}

/// A buffer is freed by the second visit after its last use, so the groups that were `used` last time are visited again.
fn release_buffers(registry: &Registry, used: &mut BTreeSet<u64>) {
    let due = registry.changes(Duty::ReleaseBuffers).into_iter();
    let before = std::mem::replace(used, due.map(|(group, _)| group).collect());
    for local in used
        .union(&before)
        .filter_map(|group| registry.of_group(*group))
    {
        local.updates.expire();
        if !local.replica.release_idle_buffers() || !local.updates.is_empty() {
            local.replica.revisit(Duty::ReleaseBuffers);
        }
    }
}
