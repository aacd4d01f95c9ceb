//! The type configuration for openraft.

use std::any::Any;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use openraft::entry::{RaftEntry, RaftPayload};
use openraft::errors::ClientWriteError;
use openraft::raft::responder::Responder;
use openraft::rt::deterministic_rng::DeterministicRng;
use openraft::{EntryPayload, OptionalSend, RaftTypeConfig};

use super::continuity::Proposal;
use super::runtime::MeasuredTokio;
use crate::{NodeId, Position};

/// The types of all our groups. The random generator is task-local and seeded, so a group draws
/// the same election timeouts in every run of a simulation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Types;

pub(crate) type Runtime = DeterministicRng<MeasuredTokio>;
pub(crate) type LeaderId = openraft::vote::leader_id_std::LeaderId<u64, NodeId>;
pub(crate) type Vote = openraft::Vote<LeaderId>;
pub(crate) type LogId = openraft::type_config::alias::LogIdOf<Types>;
pub(crate) type Payload = EntryPayload<Command, Membership>;
pub(crate) type Membership = openraft::Membership<NodeId, ()>;
pub(crate) type StoredMembership = openraft::type_config::alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<Types>;
pub(crate) type WriteResult = openraft::raft::ClientWriteResult<Types>;

impl RaftTypeConfig for Types {
    type D = Command;
    type R = ();
    type NodeId = NodeId;
    type Node = ();
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<NodeId, ()>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = Runtime;
    type Responder<T>
        = Ticket<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// A command of the machine, opaque to everything here.
#[derive(Clone)]
pub(crate) struct Command {
    pub bytes: Bytes,
    /// Present until it is in the log of the replica that proposed it.
    pub proposal: Option<Arc<Proposal>>,
    /// The entry begins the group's checksum, and the machine does not get it. Its bytes are random.
    pub begins_checksum: bool,
    /// The command was left in the log; see [`Entry::stub`].
    pub is_stub: bool,
}

impl Command {
    /// A command that was read from a log, and so has no proposal.
    pub(crate) fn stored(bytes: Bytes) -> Self {
        Self {
            bytes,
            proposal: None,
            begins_checksum: false,
            is_stub: false,
        }
    }

    pub(crate) fn beginning_checksum(seed: Bytes) -> Self {
        Self {
            begins_checksum: true,
            ..Self::stored(seed)
        }
    }
}

impl PartialEq for Command {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes && self.begins_checksum == other.begins_checksum
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.bytes.len())
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A log entry, with its stored form if it has one already: an entry that came over the network is
/// written as it came, and one read from the log is sent as it is.
#[derive(Clone)]
pub(crate) struct Entry {
    pub log_id: LogId,
    pub payload: Payload,
    pub record: Option<Bytes>,
}

impl Entry {
    /// Stands for an entry that stays in the log until it is applied. openraft collects entries by their number, so it
    /// gets no commands except those that it replicates.
    pub(crate) fn stub(log_id: LogId) -> Self {
        let command = Command {
            is_stub: true,
            ..Command::stored(Bytes::new())
        };
        Self::new(log_id, EntryPayload::Normal(command))
    }

    pub(crate) fn is_stub(&self) -> bool {
        matches!(&self.payload, EntryPayload::Normal(command) if command.is_stub)
    }

    /// The command for the machine, if the entry has one.
    pub(crate) fn command(&self) -> Option<&Bytes> {
        match &self.payload {
            EntryPayload::Normal(command) if !command.begins_checksum => Some(&command.bytes),
            _ => None,
        }
    }

    /// The group's checksum after this entry, given the one before it.
    pub(crate) fn extend_checksum(&self, before: Option<u64>) -> Option<u64> {
        let bytes: &[u8] = match &self.payload {
            EntryPayload::Normal(it) if before.is_some() || it.begins_checksum => &it.bytes,
            _ => before.map(|_| &[])?,
        };
        Some(crate::digest(&[
            before.unwrap_or(0),
            self.log_id.leader_id.term,
            self.log_id.index,
            bytes.len() as u64,
            crc32fast::hash(bytes).into(),
        ]))
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.log_id == other.log_id && self.payload == other.payload
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.log_id, self.payload)
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl RaftEntry for Entry {
    type CommittedLeaderId = openraft::type_config::alias::CommittedLeaderIdOf<Types>;
    type Payload = Payload;

    fn new(log_id: LogId, payload: Payload) -> Self {
        Self {
            log_id,
            payload,
            record: None,
        }
    }

    fn log_id_parts(&self) -> (&Self::CommittedLeaderId, u64) {
        (&self.log_id.leader_id, self.log_id.index)
    }

    fn get_membership(&self) -> Option<Membership> {
        self.payload.get_membership()
    }
}

/// Accompanies a proposal through openraft and receives its outcome.
pub(crate) struct Ticket<T> {
    proposal: Arc<Proposal>,
    answer: PhantomData<fn(T)>,
}

impl<T> Ticket<T> {
    pub(crate) fn new(proposal: Arc<Proposal>) -> Self {
        Self {
            proposal,
            answer: PhantomData,
        }
    }
}

impl<T: OptionalSend + 'static> Responder<Types, T> for Ticket<T> {
    fn on_complete(self, result: T) {
        let result = &result as &dyn Any;
        match result.downcast_ref::<WriteResult>() {
            Some(Err(ClientWriteError::ForwardToLeader(_))) => self.proposal.refuse(),
            Some(Ok(_)) => self.proposal.complete(),
            // The entry was in the log, and its fate is unknown.
            _ => {}
        }
    }
}

pub(super) fn position_of(log_id: LogId) -> Position {
    Position {
        term: log_id.leader_id.term,
        index: log_id.index,
    }
}

pub(super) fn log_id_at(position: Position) -> LogId {
    LogId::new_term_index(position.term, position.index)
}

/// A vote that supports no candidate of this term. It still yields to the term's leader.
pub(super) fn abstention(term: u64) -> Vote {
    Vote::new(term, NodeId::default())
}

impl From<u64> for NodeId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}
