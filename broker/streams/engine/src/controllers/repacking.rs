//! Rewrites finished segments to match their stream's compression and encryption settings, one at a time, in the background.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use coordination::Registry;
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

/// The groups that are skipped after a failure, and until when.
#[derive(Default)]
struct Resting(BTreeMap<u64, Instant>);

impl Resting {
    fn add(&mut self, group: u64, now: Instant) {
        self.0.insert(group, now + REST);
    }

    fn expire(&mut self, now: Instant) {
        self.0.retain(|_, until| *until > now);
    }
}

pub(crate) async fn run(registry: Arc<Registry>) {
    let mut ticks = tokio::time::interval(LOOK);
    let mut changed: BTreeMap<u64, Weak<LocalStream>> = BTreeMap::new();
    let mut resting = Resting::default();
    for look in (1..=LOOKS_PER_RELEASE).cycle() {
        ticks.tick().await;
        resting.expire(Instant::now());
        for local in registry.due(Duty::Repack) {
            let group = local.replica.id();
            if resting.0.contains_key(&group) {
                local.replica.revisit(Duty::Repack);
                continue;
            }
            match local.replica.repack().await {
                Ok(false) => continue,
                Ok(true) => {}
                Err(error) => {
                    let (account, stream) = local.replica.key();
                    tracing::warn!(account, stream, %error, "cannot repack segment; will retry");
                    resting.add(group, Instant::now());
                    local.replica.revisit(Duty::Repack);
                }
            }
            changed.insert(group, Arc::downgrade(&local));
        }
        if look == LOOKS_PER_RELEASE {
            let replicas = std::mem::take(&mut changed).into_values();
            for local in replicas.filter_map(|local| local.upgrade()) {
                // The first checkpoint records the new files, and the second deletes the old ones.
                local.replica.checkpoint().await;
                local.replica.checkpoint().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failed_stream_is_skipped_until_its_own_rest_is_over() {
        let (mut resting, now) = (Resting::default(), Instant::now());
        resting.add(1, now);
        resting.add(2, now + LOOK);
        resting.expire(now + REST);
        assert!(resting.0.keys().eq(&[2]));
    }
}
