//! What a replica reports about itself and its group.

use std::collections::BTreeSet;

use crate::NodeId;

/// The replicas of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// The replicas whose majority commits.
    pub voters: BTreeSet<NodeId>,
    /// Replicas that only follow, e.g. while they catch up.
    pub learners: BTreeSet<NodeId>,
}

/// What the leader knows about another replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The replica.
    pub node: NodeId,
    /// It has every committed entry, was heard of lately, and is not leaving newer entries unacknowledged.
    pub current: bool,
    /// It is reachable, has answered within an election timeout, and is not leaving entries unacknowledged.
    pub is_responsive: bool,
    /// Index of the last entry that it is known to have.
    pub matched: u64,
    /// Entries it still misses.
    pub lag: u64,
    /// Time since its last answer, in nanoseconds; `None` if it never answered this leader.
    pub last_seen_ns: Option<u64>,
}

/// One replica's log positions and pending work, for monitoring.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// Whether the replica is a candidate.
    pub is_candidate: bool,
    /// Index of the last entry that is committed, as far as this replica knows.
    pub committed: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Index of the first entry that the log still holds.
    pub first_index: u64,
    /// Index of the last entry of the log.
    pub last_index: u64,
    /// Term of that entry.
    pub last_term: u64,
    /// The term and index at which this server's earlier replica of the group ended; zeros if there was none.
    pub former_end: (u64, u64),
    /// Bytes of the entries that the log holds.
    pub log_bytes: u64,
    /// Whom this replica voted for last.
    pub voted_for: Option<NodeId>,
    /// Commands of this replica that are not applied yet.
    pub proposed: usize,
    /// Requests of other replicas that have no answer yet.
    pub requests: usize,
}

impl Progress {
    /// Entries that the log holds.
    pub fn logged(&self) -> u64 {
        (self.last_index + 1).saturating_sub(self.first_index)
    }

    /// Committed entries that are not applied yet.
    pub fn unapplied(&self) -> usize {
        usize::try_from(self.committed.saturating_sub(self.applied)).unwrap_or(usize::MAX)
    }
}

/// The quorum that a group would have if one replica were gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Support {
    /// The other voters that responded recently and are nearly caught up.
    pub current: usize,
    /// The number of voters that a commit needs.
    pub needed: usize,
}

impl Support {
    /// Whether the group would keep its quorum.
    pub fn holds(&self) -> bool {
        self.current >= self.needed
    }
}
