//! The errors that this crate returns.

use crate::{GroupId, NodeId};

/// A command was rejected, and will never be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This replica is not the leader.
    #[error("this server is not the Raft leader; propose to {leader:?}")]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// Too many commands are in flight. Retry when some have been applied.
    #[error("too many Raft proposals in flight")]
    Busy,
    /// The command is longer than [`Limits::command_bytes_max`](crate::Limits::command_bytes_max).
    #[error("command of {size} bytes exceeds the limit of {limit} bytes")]
    TooLarge {
        /// Length of the command, in bytes.
        size: usize,
        /// The limit, in bytes.
        limit: usize,
    },
    /// The disk has no room for more log; free some space.
    #[error("disk is full; free space in the store directory")]
    Full,
    /// The group has been shut down or stopped after an error.
    #[error("Raft group is closed")]
    Closed,
}

/// A group could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The group is already open here.
    #[error("Raft group {0} is already open")]
    AlreadyOpen(GroupId),
    /// Durable entries of the group, or its last checkpoint, are no longer readable. Opening it could lose acknowledged
    /// writes, so restore the store or let this replica rejoin.
    #[error(
        "stored state of Raft group {0} is corrupt: restore the store or rebuild this replica \
         from its peers"
    )]
    Damaged(GroupId),
    /// The timing is not usable.
    #[error("invalid Raft timing: {0}")]
    Timing(String),
    /// The log or the machine could not be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// The log or the machine of a group failed.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The write-ahead log.
    #[error("WAL error in Raft group {group}: {reason}")]
    Log {
        /// The group.
        group: GroupId,
        /// What the log reported.
        reason: String,
    },
    /// The machine.
    #[error("state machine error in Raft group {group}: {reason}")]
    Machine {
        /// The group.
        group: GroupId,
        /// What the machine reported.
        reason: String,
    },
    /// The stored state is inconsistent. Restore the store or let this server rejoin.
    #[error("stored state of Raft group {group} is inconsistent: {reason}")]
    Inconsistent {
        /// The group.
        group: GroupId,
        /// The inconsistency.
        reason: String,
    },
}

impl StorageError {
    pub(crate) fn log(group: GroupId, cause: impl ToString) -> Self {
        let reason = cause.to_string();
        StorageError::Log { group, reason }
    }

    pub(crate) fn machine(group: GroupId, cause: impl ToString) -> Self {
        let reason = cause.to_string();
        StorageError::Machine { group, reason }
    }
}

/// A checkpoint, transfer or membership change did not happen (or is not known to have happened).
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// Only the leader can do this.
    #[error("this server is not the Raft leader; ask {leader:?}")]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The requested node is not a voter of the group, or there is no other voter to transfer the leadership to.
    #[error("no other voter is available for leadership transfer")]
    NoTarget,
    /// Another change of members is still under way.
    #[error("another membership change is in progress; retry when it completes")]
    InProgress,
    /// The set of members is empty, or a local group was asked to change it.
    #[error("invalid membership change: {0}")]
    Members(String),
    /// These members are offline or behind, and the new membership cannot do without them.
    #[error("membership change is waiting for members that are offline or behind: {0:?}")]
    Away(Vec<NodeId>),
    /// It did not happen in time; it may still happen.
    #[error("timed out after {0} ms; the change may still complete")]
    Timeout(u64),
    /// The group has been shut down or stopped after an error.
    #[error("Raft group is closed")]
    Closed,
    /// The log or the machine failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}
