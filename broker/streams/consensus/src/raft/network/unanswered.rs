//! Tracks how long each follower has left log entries unacknowledged.
//!
//! Heartbeats use another connection, and the commit index stands still when no follower receives entries. Neither
//! shows that replication has stalled.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::NodeId;

#[derive(Clone, Default)]
pub(crate) struct Unanswered(Arc<Mutex<BTreeMap<NodeId, Outstanding>>>);

struct Outstanding {
    last_index: u64,
    /// The last acknowledgement, or the first append after all were acknowledged.
    since: Instant,
    /// A snapshot is being sent in place of the entries.
    has_snapshot: bool,
}

impl Unanswered {
    pub(super) fn sent(&self, to: NodeId, last_index: u64) {
        let mut all = self.0.lock();
        let outstanding = all.entry(to).or_insert_with(|| Outstanding {
            last_index,
            since: Instant::now(),
            has_snapshot: false,
        });
        (outstanding.last_index, outstanding.has_snapshot) = (last_index, false);
    }

    pub(super) fn sends_snapshot(&self, to: NodeId) {
        if let Some(outstanding) = self.0.lock().get_mut(&to) {
            outstanding.has_snapshot = true;
        }
    }

    pub(super) fn acknowledged(&self, by: NodeId, index: u64) {
        let mut all = self.0.lock();
        match all.get_mut(&by) {
            Some(outstanding) if index < outstanding.last_index => {
                outstanding.since = Instant::now();
            }
            _ => drop(all.remove(&by)),
        }
    }

    pub(super) fn forget(&self, node: NodeId) {
        self.0.lock().remove(&node);
    }

    pub(crate) fn exceeds(&self, node: NodeId, limit: Duration) -> bool {
        let all = self.0.lock();
        all.get(&node)
            .is_some_and(|outstanding| outstanding.since.elapsed() > limit)
    }

    /// Whether the follower has left entries unacknowledged for longer than `limit`, and is not receiving a snapshot.
    pub(crate) fn hangs(&self, node: NodeId, limit: Duration) -> bool {
        let all = self.0.lock();
        all.get(&node)
            .is_some_and(|it| !it.has_snapshot && it.since.elapsed() > limit)
    }
}
