//! Periodic upkeep: usage, stalled groups, and idle memory.

use std::sync::Arc;
use std::time::Duration;

use super::stalls::Stalls;
use super::usage::{Quotas, Watch};
use crate::cluster::Cluster;

const TICK: Duration = Duration::from_millis(250);
const TICKS_PER_RELEASE: u32 = 8;
const TICKS_PER_SECOND: u32 = 4;

pub(super) async fn run(cluster: Arc<Cluster>, quotas: Arc<Quotas>) {
    let (mut usage, mut stalls) = (Watch::default(), Stalls::default());
    let mut ticks = tokio::time::interval(TICK);
    for tick in (1..=TICKS_PER_RELEASE).cycle() {
        ticks.tick().await;
        usage.look(&quotas);
        if tick == TICKS_PER_RELEASE {
            for local in cluster.registry.all() {
                local.replica.release_idle_buffers();
                local.updates.expire();
            }
        }
        if tick.is_multiple_of(TICKS_PER_SECOND) {
            stalls.look(&cluster);
            for local in cluster.registry.all() {
                local.replica.update_memory();
            }
        }
    }
}
