//! How a replica enters its group.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// How a replica of a replicated group begins. `Founding` and `Join` matter only if its log is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// As one of these first members. Every member must be given the same set.
    Founding(BTreeSet<NodeId>),
    /// As a replica that the leader of an existing group adds by
    /// [`Group::change_members`](crate::Group::change_members).
    Join,
    /// As a replica whose log is corrupt, once the leader has released it by
    /// [`Group::release`](crate::Group::release), which must have been asked for after this server
    /// started. Its log is dropped, the machine goes on from its checkpoint, and the leader adds it
    /// as with `Join`.
    Rejoin(Release),
    /// As the only voter, if these are still its [voter sets](crate::Group::voter_sets); else as with
    /// `Join`. Entries that only the other replicas have are lost, and those must never form a quorum again.
    Alone(Vec<BTreeSet<NodeId>>),
}

/// A leader's confirmation that a replica has been removed and that the group no longer depends on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// The term in which this was committed.
    pub term: u64,
    /// The leader of that term.
    pub leader: NodeId,
    /// An index at or after the removal. Earlier releases do not send it.
    #[serde(default)]
    pub index: u64,
}
