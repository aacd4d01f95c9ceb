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

#[derive(Default)]
struct Schedule {
    /// The groups that are skipped after a failure, and until when.
    resting: BTreeMap<u64, Instant>,
    /// The streams that may have replaced files to delete.
    changed: BTreeMap<u64, Weak<LocalStream>>,
}

impl Schedule {
    /// `result` is whether a segment was rewritten; `None` after a failure.
    fn record(&mut self, group: u64, local: Weak<LocalStream>, result: Option<bool>, now: Instant) {
        if result.is_none() {
            self.resting.insert(group, now + REST);
        }
        if result != Some(false) {
            self.changed.insert(group, local);
        }
    }

    fn expire(&mut self, now: Instant) {
        self.resting.retain(|_, until| *until > now);
    }
}

pub(crate) async fn run(registry: Arc<Registry>) {
    let mut ticks = tokio::time::interval(LOOK);
    let mut schedule = Schedule::default();
    for look in (1..=LOOKS_PER_RELEASE).cycle() {
        ticks.tick().await;
        schedule.expire(Instant::now());
        for local in registry.due(Duty::Repack) {
            let group = local.replica.id();
            if schedule.resting.contains_key(&group) {
                local.replica.revisit(Duty::Repack);
                continue;
            }
            let result = local.replica.repack().await;
            if let Err(error) = &result {
                let (account, stream) = local.replica.key();
                tracing::warn!(account, stream, %error, "cannot repack segment; will retry");
                local.replica.revisit(Duty::Repack);
            }
            schedule.record(group, Arc::downgrade(&local), result.ok(), Instant::now());
        }
        if look == LOOKS_PER_RELEASE {
            let replicas = std::mem::take(&mut schedule.changed).into_values();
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
        let (mut schedule, now) = (Schedule::default(), Instant::now());
        schedule.record(1, Weak::new(), None, now);
        schedule.record(2, Weak::new(), None, now + LOOK);
        schedule.expire(now + REST);
        assert!(schedule.resting.keys().eq(&[2]));
    }

    #[test]
    fn checkpoints_follow_a_rewrite_even_if_it_has_failed() {
        let mut schedule = Schedule::default();
        for (group, result) in [
            (1, Some(false)),
            (2, Some(true)),
            (3, None),
            (2, Some(false)),
        ] {
            schedule.record(group, Weak::new(), result, Instant::now());
        }
        assert!(schedule.changed.keys().eq(&[2, 3]));
        assert!(schedule.resting.keys().eq(&[3]));
    }
}
