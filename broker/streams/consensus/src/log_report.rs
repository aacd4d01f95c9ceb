//! What a server reports about its log of a group, for peers whose stores may have been rolled back.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// A place in a Raft log. Of two logs, the one that ends at the greater position is the newer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    pub term: u64,
    pub index: u64,
}

/// An upper bound of what a replica may have promised and forgotten.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Floor {
    /// The replica may have voted in this term and in those before it.
    pub term: u64,
    /// It may have acknowledged the entries up to here.
    pub end: Option<Position>,
}

/// One server's log of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogReport {
    /// The term of its vote.
    pub term: u64,
    pub end: Option<Position>,
    /// The last entry that it knows to be committed.
    pub committed: Option<Position>,
    /// `None` unless its replica is running. A closed one may have a checkpoint beyond `end`.
    pub replica: Option<ReplicaReport>,
}

/// The part of a [`LogReport`] that only a running replica has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReport {
    pub voter_sets: Vec<BTreeSet<NodeId>>,
    /// It supports no candidate whose log ends before this, itself included.
    pub floor: Option<Position>,
    /// The [gate](crate::Gate) keeps it out of its group.
    pub is_muted: bool,
    pub is_leader: bool,
}
