//! `raftz`: the replicated groups that this server takes part in.
//!
//! Consumers live in the group of their stream, so there is one group for each replicated stream and
//! one for the cluster as a whole, which belongs to the system account.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use consensus::{Members, NodeId, Progress, Role};
use engine::{Engine, RaftGroup};
use jetstream::api::stream::StreamState;
use primitives::json::is_empty;
use serde::Serialize;

use crate::options::RaftzOptions;
use crate::{Sources, text};

/// Groups by name, by account.
pub type Raftz = BTreeMap<String, BTreeMap<String, GroupInfo>>;

#[derive(Debug, Serialize)]
pub struct GroupInfo {
    /// This server's id in the group.
    pub id: String,
    pub state: &'static str,
    pub size: usize,
    pub quorum_needed: usize,
    /// It does not vote.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub observer: bool,
    pub committed: u64,
    pub applied: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    pub ever_had_leader: bool,
    pub term: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub voted_for: Option<String>,
    /// Term of the last entry.
    pub pterm: u64,
    /// Index of the last entry.
    pub pindex: u64,
    pub system_account: bool,
    pub traffic_account: String,
    pub ipq_proposal_len: usize,
    pub ipq_entry_len: usize,
    pub ipq_resp_len: usize,
    pub ipq_apply_len: usize,
    pub wal: StreamState,
    pub peers: BTreeMap<String, Peer>,
}

/// Another replica.
#[derive(Debug, Default, Serialize)]
pub struct Peer {
    pub name: String,
    /// Whether the peer is a full member, and not one that is still joining.
    pub known: bool,
    /// Known only on the leader.
    #[serde(skip_serializing_if = "is_empty")]
    pub last_replicated_index: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<String>,
}

/// The groups of the requested account, by default the system account. `None` on a standalone server.
pub fn raftz(sources: &Sources, options: &RaftzOptions) -> Option<Raftz> {
    let engine = sources.engine()?;
    if !engine.env().is_clustered() {
        return None;
    }
    let account = match options.account.as_str() {
        "" => engine.env().system_account(),
        account => account,
    };
    let is_wanted = |group: &RaftGroup| {
        let named = options.group.is_empty() || options.group == group.name;
        named && group.account == account
    };
    let mut groups = Raftz::new();
    for group in engine.raft_groups().into_iter().filter(is_wanted) {
        let info = info(&engine, &group);
        let of_account = groups.entry(group.account).or_default();
        of_account.insert(group.name, info);
    }
    Some(groups)
}

fn info(engine: &Engine, RaftGroup { group, .. }: &RaftGroup) -> GroupInfo {
    let here = engine.env().node();
    let progress = group.progress();
    let members = group.members();
    let leader = group.leader();
    let system = engine.env().system_account();
    GroupInfo {
        id: here.to_string(),
        state: match group.role() {
            _ if group.is_stopped() => "CLOSED",
            Role::Leader { .. } => "LEADER",
            Role::Follower { .. } if progress.is_candidate => "CANDIDATE",
            Role::Follower { .. } => "FOLLOWER",
        },
        size: members.voters.len(),
        quorum_needed: members.voters.len() / 2 + 1,
        observer: members.learners.contains(&here),
        committed: progress.committed,
        applied: progress.applied,
        leader: leader.map(|leader| leader.to_string()),
        // A committed entry implies that there was a leader.
        ever_had_leader: leader.is_some() || progress.committed > 0,
        term: group.term(),
        voted_for: progress.voted_for.map(|node| node.to_string()),
        pterm: progress.last_term,
        pindex: progress.last_index,
        system_account: !system.is_empty(),
        traffic_account: system.to_owned(),
        ipq_proposal_len: progress.proposed,
        ipq_entry_len: progress.requests,
        ipq_resp_len: 0,
        ipq_apply_len: progress.unapplied(),
        wal: wal(&progress),
        peers: peers(engine, group, &members, here, &progress),
    }
}

fn wal(progress: &Progress) -> StreamState {
    StreamState {
        messages: progress.logged(),
        bytes: progress.log_bytes,
        first_seq: progress.first_index,
        last_seq: progress.last_index,
        ..StreamState::default()
    }
}

fn peers(
    engine: &Engine,
    group: &consensus::Group,
    members: &Members,
    here: NodeId,
    progress: &Progress,
) -> BTreeMap<String, Peer> {
    let known = group.replicas();
    let all: BTreeSet<&NodeId> = members.voters.union(&members.learners).collect();
    let others = all.into_iter().filter(|node| **node != here);
    let peer = |node: &NodeId| {
        let status = known.iter().find(|replica| replica.node == *node);
        let seen = status.and_then(|status| status.last_seen_ns);
        Peer {
            name: engine.server_name(*node),
            known: members.voters.contains(node),
            last_replicated_index: status
                .map_or(0, |status| progress.last_index.saturating_sub(status.lag)),
            last_seen: seen.map(|ns| text::precise(Duration::from_nanos(ns))),
        }
    };
    others.map(|node| (node.to_string(), peer(node))).collect()
}
