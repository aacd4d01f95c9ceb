//! Notices followers that have lost entries which they had acknowledged.
//!
//! openraft is set to send those again without complaint, since a sync interval loses them in a power failure. Without
//! one, it means that a disk does not honour fsync.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::raft::frame::AppendResponse;
use crate::raft::types::LogId;
use crate::{GroupId, NodeId};

pub(crate) struct Reversions {
    group: GroupId,
    /// The last index that each follower has acknowledged to this leader.
    acknowledged: Mutex<BTreeMap<NodeId, u64>>,
    /// The number of reversions in all groups.
    count: Arc<AtomicU64>,
}

/// An append that is on its way.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    to: NodeId,
    /// The follower had acknowledged the entry that the append builds on.
    must_match: bool,
    last: Option<LogId>,
}

impl Reversions {
    pub(crate) fn new(group: GroupId, count: Arc<AtomicU64>) -> Arc<Reversions> {
        let acknowledged = Mutex::default();
        Arc::new(Reversions {
            group,
            acknowledged,
            count,
        })
    }

    pub(super) fn forget(&self, node: NodeId) {
        self.acknowledged.lock().remove(&node);
    }

    pub(super) fn sent(&self, to: NodeId, prev: Option<LogId>, last: Option<LogId>) -> Sent {
        let acknowledged = self.acknowledged.lock().get(&to).copied();
        let must_match = prev.is_some_and(|prev| Some(prev.index) <= acknowledged);
        Sent {
            to,
            must_match,
            last,
        }
    }

    pub(super) fn received(&self, sent: Sent, response: AppendResponse) {
        let mut acknowledged = self.acknowledged.lock();
        match (response, sent.last) {
            (AppendResponse::Success, Some(last)) => {
                let index = acknowledged.entry(sent.to).or_default();
                *index = last.index.max(*index);
            }
            (AppendResponse::Conflict, _) if sent.must_match => {
                if let Some(index) = acknowledged.remove(&sent.to) {
                    self.count.fetch_add(1, Ordering::Relaxed);
                    tracing::warn!(group = %self.group, peer = %sent.to, index, "follower has lost acknowledged entries; sending them again");
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_conflict_within_what_was_acknowledged_before_counts_and_only_once() {
        let (count, peer) = (Arc::<AtomicU64>::default(), NodeId(2));
        let reversions = Reversions::new(GroupId(1), count.clone());
        let at = |index| Some(LogId::new_term_index(1, index));
        let (first, overtaking) = (
            reversions.sent(peer, at(0), at(5)),
            reversions.sent(peer, at(5), at(9)),
        );
        reversions.received(first, AppendResponse::Success);
        reversions.received(overtaking, AppendResponse::Conflict);
        assert_eq!(count.load(Ordering::Relaxed), 0);
        let again = reversions.sent(peer, at(5), at(9));
        (0..2).for_each(|_| reversions.received(again, AppendResponse::Conflict));
        assert_eq!(count.load(Ordering::Relaxed), 1);
    }
}
