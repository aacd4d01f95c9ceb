//! Raft's read index for a stream: the log index that a linearizable read must see.

use std::time::Duration;

use jetstream::StreamMachine;

use super::LocalStream;

/// How long a follower's read waits for earlier publishes without a reply subject.
const SETTLE_MAX: Duration = Duration::from_millis(500);

/// `None` unless this replica serves as the leader, and holds or can renew its lease.
pub(super) async fn at_leader(local: &LocalStream) -> Option<u64> {
    local.leadership()?;
    let group = local.replica.group()?;
    if !group.lease().holds() && !group.renew_lease().await {
        return None;
    }
    // The machine acknowledges a command before the group counts it as applied.
    let applied = local.replica.read(StreamMachine::applied_index);
    Some(applied.max(group.announced_commit()))
}

pub(crate) async fn for_follower(local: &LocalStream) -> Option<u64> {
    let leadership = local.leadership()?;
    tokio::time::timeout(SETTLE_MAX, leadership.inbox.settle())
        .await
        .ok();
    at_leader(local).await
}
