//! Periodic checks: usage, stalled groups, and groups that differ from their assignment.

use std::time::Duration;

use super::stalls::Stalls;
use super::usage::Watch;
use super::{Engine, changes};

const TICK: Duration = Duration::from_millis(250);
const TICKS_PER_CONFORMING: u32 = 8;
const TICKS_PER_SECOND: u32 = 4;

pub(super) async fn run(engine: Engine) {
    let (mut usage, mut stalls) = (Watch::default(), Stalls::default());
    let mut ticks = tokio::time::interval(TICK);
    for tick in (1..=TICKS_PER_CONFORMING).cycle() {
        ticks.tick().await;
        usage.look(&engine);
        if tick == TICKS_PER_CONFORMING {
            conform(&engine);
        }
        if tick.is_multiple_of(TICKS_PER_SECOND) {
            stalls.look(&engine);
            engine
                .assets()
                .iter()
                .for_each(|asset| asset.update_memory());
        }
    }
}

/// Tries again what a change of leader or a missing server kept from being done.
fn conform(engine: &Engine) {
    for asset in engine.assets() {
        if asset.is_leader() && !changes::conforms(&asset) {
            let leading = engine.clone();
            engine.spawn(async move { changes::conform(&leading, &asset).await });
        }
    }
}
