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
}

impl Unanswered {
    pub(super) fn sent(&self, to: NodeId, last_index: u64) {
        let mut all = self.0.lock();
        let outstanding = all.entry(to).or_insert_with(|| Outstanding {
            last_index,
            since: Instant::now(),
        });
        outstanding.last_index = last_index;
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
}
