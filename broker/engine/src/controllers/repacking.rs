//! Rewrites finished segments to match their stream's compression and encryption settings, one at a time, in the background.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use cluster::Registry;
use replicas::activity::Duty;
use replicas::leader::LocalStream;
use tokio::time::Instant;

/// Time between two checks of the streams.
const LOOK: Duration = Duration::from_secs(1);
/// The number of checks between two rounds of checkpoints that delete the replaced files. Busy streams write their own
/// checkpoints sooner.
const LOOKS_PER_RELEASE: u32 = 5;
/// How long a stream is skipped after its device was full or failed.
const REST: Duration = Duration::from_secs(60);

pub(crate) async fn run(registry: Arc<Registry>) {
    let mut ticks = tokio::time::interval(LOOK);
    let mut looks = 0u32;
    let mut changed: BTreeMap<u64, Weak<LocalStream>> = BTreeMap::new();
    let mut resting: BTreeMap<u64, Instant> = BTreeMap::new();
    loop {
        ticks.tick().await;
        resting.retain(|_, until| *until > Instant::now());
        for local in registry.due(Duty::Repack) {
            let group = local.replica.id();
            if resting.contains_key(&group) {
                local.replica.revisit(Duty::Repack);
                continue;
            }
            match local.replica.repack().await {
                Ok(false) => continue,
                Ok(true) => {}
                Err(error) => {
                    let (account, stream) = local.replica.key();
                    tracing::warn!(account, stream, %error, "cannot repack segment; will retry");
                    resting.insert(group, Instant::now() + REST);
                    local.replica.revisit(Duty::Repack);
                }
            }
            changed.insert(group, Arc::downgrade(&local));
        }
        looks = looks.wrapping_add(1);
        if looks.is_multiple_of(LOOKS_PER_RELEASE) {
            let replicas = std::mem::take(&mut changed).into_values();
            for local in replicas.filter_map(|local| local.upgrade()) {
                // The first checkpoint records the new files, and the second deletes the old ones.
                local.replica.checkpoint().await;
                local.replica.checkpoint().await;
            }
        }
    }
}
