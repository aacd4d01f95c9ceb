//! Periodic checks: usage, stalled groups, and groups that differ from their assignment.

use std::sync::Arc;
use std::time::Duration;

use super::changes;
use super::stalls::Stalls;
use super::usage::{Quotas, Watch};
use crate::api::Api;

const TICK: Duration = Duration::from_millis(250);
const TICKS_PER_CONFORMING: u32 = 8;
const TICKS_PER_SECOND: u32 = 4;

pub(super) async fn run(api: Arc<Api>, quotas: Arc<Quotas>) {
    let (mut usage, mut stalls) = (Watch::default(), Stalls::default());
    let mut ticks = tokio::time::interval(TICK);
    for tick in (1..=TICKS_PER_CONFORMING).cycle() {
        ticks.tick().await;
        usage.look(&quotas);
        if tick == TICKS_PER_CONFORMING {
            conform(&api);
            api.cluster
                .registry
                .all()
                .iter()
                .for_each(|replica| replica.release_idle_buffers());
        }
        if tick.is_multiple_of(TICKS_PER_SECOND) {
            stalls.look(&api.cluster);
            api.cluster
                .registry
                .all()
                .iter()
                .for_each(|replica| replica.update_memory());
        }
    }
}

/// Tries again what a change of leader or a missing server kept from being done.
fn conform(api: &Arc<Api>) {
    for replica in api.cluster.registry.all() {
        if replica.is_leader() && !changes::conforms(&replica) {
            let leading = api.clone();
            api.cluster
                .tasks
                .spawn(async move { changes::conform(&leading, &replica).await });
        }
    }
}
