//! Raft's read index for a stream: the log index that a linearizable read must see.

use std::time::Duration;

use consensus::{Group, Lease};
use jetstream::StreamMachine;
use tokio::time::{Instant, timeout};

use super::LocalStream;
use crate::env::Env;

/// How long a follower's read waits for earlier publishes without a reply subject.
const SETTLE_MAX: Duration = Duration::from_millis(500);

/// How long obtaining a read index may take. A lease lasts two worst-case round trips, which is also what a follower
/// needs if the leader has to renew its lease.
pub(super) fn time_limit(env: &Env) -> Duration {
    SETTLE_MAX + 2 * lease_time(env)
}

fn lease_time(env: &Env) -> Duration {
    Duration::from_millis(env.consensus.timing().lease_ms)
}

/// Whether the lease holds. Heartbeats are too rare to maintain it, so a read in the second half of the lease starts a
/// renewal.
fn use_lease(local: &LocalStream, group: &Group) -> bool {
    let lease = group.lease();
    let Lease::Until(end) = lease else {
        return lease.holds();
    };
    let left = end.saturating_duration_since(Instant::now());
    if !left.is_zero()
        && left < lease_time(&local.replica.env) / 2
        && let Some(leadership) = local.leadership()
    {
        super::renew_lease(&local.replica, &leadership);
    }
    !left.is_zero()
}

/// Whether a leader can read at once: it holds its lease, and no follower can be ahead of it.
pub(super) fn is_reached(local: &LocalStream) -> bool {
    local.replica.group().is_none_or(|group| {
        !group.is_replicated()
            || use_lease(local, group) && group.announced_commit() <= group.applied_index()
    })
}

/// Waits until a leader can read. False if no quorum confirms that it leads.
pub async fn reach(local: &LocalStream) -> bool {
    match local.replica.group() {
        Some(group) => {
            confirm(local, group).await && group.until_applied(group.announced_commit()).await
        }
        None => true,
    }
}

async fn confirm(local: &LocalStream, group: &Group) -> bool {
    use_lease(local, group) || group.renew_lease().await
}

/// The read index for a follower; `None` unless this replica serves as the leader, and holds or can renew its lease.
pub async fn for_follower(local: &LocalStream) -> Option<u64> {
    let (leadership, group) = (local.leadership()?, local.replica.group()?);
    timeout(SETTLE_MAX, leadership.inbox.settle()).await.ok();
    if !confirm(local, group).await {
        return None;
    }
    // The machine acknowledges a command before the group counts it as applied.
    let applied = local.replica.read(StreamMachine::applied_index);
    let index = applied.max(group.announced_commit());
    group.announce_commit(index);
    Some(index)
}
