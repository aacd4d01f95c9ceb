//! Tracks how long each follower has left log entries unacknowledged, and whether it gets a snapshot instead.
//!
//! Heartbeats use another connection, and the commit index stands still when no follower receives entries. Neither
//! shows that replication has stalled.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{GroupId, NodeId};

/// The groups of a server whose followers wait for a snapshot, which they get once the log is purged.
pub(crate) type SnapshotRequests = Mutex<BTreeSet<GroupId>>;

#[derive(Clone)]
pub(crate) struct Unanswered(Arc<Followers>);

struct Followers {
    group: GroupId,
    outstanding: Mutex<BTreeMap<NodeId, Outstanding>>,
    requests: Arc<SnapshotRequests>,
}

struct Outstanding {
    last_index: u64,
    /// The last acknowledgement, or the first append after all were acknowledged.
    since: Instant,
    transfer: Transfer,
}

/// How a follower is brought up to date.
#[derive(Clone, Copy)]
enum Transfer {
    Entries,
    /// It has refused entries for its memory, or its last snapshot has failed.
    Neither,
    /// With the index at which it ends.
    Snapshot(u64),
}

impl Outstanding {
    fn new() -> Outstanding {
        Outstanding {
            last_index: 0,
            since: Instant::now(),
            transfer: Transfer::Entries,
        }
    }

    fn has_snapshot(&self) -> bool {
        matches!(self.transfer, Transfer::Snapshot(_))
    }
}

impl Unanswered {
    pub(crate) fn new(group: GroupId, requests: Arc<SnapshotRequests>) -> Unanswered {
        Unanswered(Arc::new(Followers {
            group,
            outstanding: Mutex::default(),
            requests,
        }))
    }

    pub(super) fn sent(&self, to: NodeId, last_index: u64) {
        let mut all = self.0.outstanding.lock();
        let outstanding = all.entry(to).or_insert_with(Outstanding::new);
        outstanding.last_index = last_index;
        if outstanding.has_snapshot() {
            outstanding.transfer = Transfer::Entries;
        }
    }

    fn set_transfer(&self, to: NodeId, transfer: Transfer) {
        let mut all = self.0.outstanding.lock();
        all.entry(to).or_insert_with(Outstanding::new).transfer = transfer;
    }

    pub(super) fn needs_snapshot(&self, node: NodeId) {
        self.set_transfer(node, Transfer::Neither);
        self.0.requests.lock().insert(self.0.group);
    }

    pub(super) fn sends_snapshot(&self, to: NodeId, last_index: u64) {
        self.set_transfer(to, Transfer::Snapshot(last_index));
    }

    pub(super) fn snapshot_failed(&self, to: NodeId) {
        self.set_transfer(to, Transfer::Neither);
    }

    pub(super) fn acknowledged(&self, by: NodeId, index: u64) {
        let mut all = self.0.outstanding.lock();
        match all.get_mut(&by) {
            Some(outstanding) if index < outstanding.last_index => {
                outstanding.since = Instant::now();
                outstanding.transfer = Transfer::Entries;
            }
            _ => drop(all.remove(&by)),
        }
    }

    /// The index up to which a snapshot will replace the entries that the follower lacks, if it gets one.
    pub(crate) fn replaced_until(&self, node: NodeId) -> Option<u64> {
        match self.0.outstanding.lock().get(&node)?.transfer {
            Transfer::Entries => None,
            Transfer::Neither => Some(u64::MAX),
            Transfer::Snapshot(last_index) => Some(last_index),
        }
    }

    pub(super) fn forget(&self, node: NodeId) {
        self.0.outstanding.lock().remove(&node);
    }

    pub(crate) fn exceeds(&self, node: NodeId, limit: Duration) -> bool {
        let all = self.0.outstanding.lock();
        all.get(&node)
            .is_some_and(|outstanding| outstanding.since.elapsed() > limit)
    }

    /// Whether the follower has left entries unacknowledged for longer than `limit`, and is not receiving a snapshot.
    pub(crate) fn hangs(&self, node: NodeId, limit: Duration) -> bool {
        let all = self.0.outstanding.lock();
        all.get(&node)
            .is_some_and(|it| !it.has_snapshot() && it.since.elapsed() > limit)
    }
}
