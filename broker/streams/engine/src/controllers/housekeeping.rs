//! Periodic upkeep: usage, stalled groups, and idle memory.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coordination::Registry;
use replicas::activity::Duty;
use replicas::env::Env;

use super::stalls::Stalls;
use super::usage::{Quotas, UsageTracker};

const TICK: Duration = Duration::from_millis(250);
const TICKS_PER_RELEASE: u32 = 8;
const TICKS_PER_SECOND: u32 = 4;

/// Runs the periodic checks that are too small for a task of their own.
pub(crate) async fn run(
    env: Arc<Env>,
    registry: Arc<Registry>,
    quotas: Arc<Quotas>,
    mut stalls: Stalls,
) {
    let mut usage = UsageTracker::default();
    let mut used = BTreeSet::new();
    let mut ticks = tokio::time::interval(TICK);
    for tick in (1..=TICKS_PER_RELEASE).cycle() {
        ticks.tick().await;
        usage.update(&quotas);
        env.memory.fit_read_cache();
        if tick == TICKS_PER_RELEASE {
            release_buffers(&registry, &mut used);
        }
        if tick.is_multiple_of(TICKS_PER_SECOND) {
            stalls.check();
            for local in registry.due(Duty::CountMemory) {
                local.replica.update_memory();
            }
        }
    }
}

/// A buffer is freed by the second visit after its last use, so the groups that were `used` last time are visited again.
fn to_visit(used: &mut BTreeSet<u64>, active: BTreeSet<u64>) -> BTreeSet<u64> {
    &std::mem::replace(used, active) | &*used
}

fn release_buffers(registry: &Registry, used: &mut BTreeSet<u64>) {
    let due = registry.changes(Duty::ReleaseBuffers).into_iter();
    let groups = to_visit(used, due.map(|(group, _)| group).collect());
    for local in groups.into_iter().filter_map(|it| registry.of_group(it)) {
        local.updates.expire();
        if !local.replica.release_idle_buffers() || !local.updates.is_empty() {
            local.replica.revisit(Duty::ReleaseBuffers);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_visited_twice_after_its_last_use() {
        let mut used = BTreeSet::new();
        assert_eq!(to_visit(&mut used, [1].into()), [1].into());
        assert_eq!(to_visit(&mut used, [2].into()), [1, 2].into());
        assert_eq!(to_visit(&mut used, [].into()), [2].into());
        assert!(to_visit(&mut used, [].into()).is_empty());
    }
}
