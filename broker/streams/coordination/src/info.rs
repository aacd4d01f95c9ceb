//! The servers behind a stream or the meta group, as the API and monitoring show them.

use consensus::{Group, NodeId, ReplicaStatus};
use jetstream::api::{ClusterInfo, PeerInfo};
use jetstream::timestamp::Timestamp;
use replicas::leader::LocalStream;

use super::desired;
use crate::Servers;

/// The display name of a stream's Raft group.
pub fn raft_group_name(group: u64) -> String {
    format!("S-{group:x}")
}

fn is_quorum_online(servers: &Servers, group: &Group) -> bool {
    group.voter_sets().iter().all(|voters| {
        let online = voters.iter().filter(|node| servers.is_online(**node));
        online.count() * 2 > voters.len()
    })
}

/// The servers behind a stream; `None` on a standalone server.
pub fn cluster_info(servers: &Servers, local: &LocalStream) -> Option<ClusterInfo> {
    let name = servers.cluster_name()?;
    let assignment = local.replica.assignment().clone();
    let group = local.replica.group();
    // An idle leader steps down only when its next command is refused.
    let has_quorum = group.is_none_or(|group| is_quorum_online(servers, group));
    let leader = local.replica.leader().filter(|_| has_quorum);
    let known = group.map(Group::replicas).unwrap_or_default();
    let members = group.map(Group::members).unwrap_or_default();
    // A replica may have the whole log before the group can rely on it. For that it must be a voter in every voter set.
    let voter_sets = group.map(Group::voter_sets).unwrap_or_default();
    // A removed server stays assigned until another can replace it, which `desired` reports.
    let is_steady = leader.is_some() && assignment.moving.is_none();
    let is_removed = |node| is_steady && !servers.is_online(node) && !servers.meta.is_listed(node);
    let others = assignment
        .holders()
        .filter(|node| Some(*node) != leader && !is_removed(*node));
    let replicas = others.map(|node| {
        let status = known.iter().find(|local| local.node == node);
        let votes = voter_sets.iter().all(|voters| voters.contains(&node));
        servers.peer_info(node, votes && status.is_some_and(|it| it.current), status)
    });
    Some(ClusterInfo {
        name,
        raft_group: raft_group_name(assignment.group),
        leader: leader.map_or(String::new(), |node| servers.server_name(node)),
        leader_since: local
            .leadership()
            .filter(|_| has_quorum)
            .map(|leadership| Timestamp(leadership.since_ns)),
        system_account: !servers.env.system_account().is_empty(),
        traffic_account: servers.env.system_account().to_owned(),
        replicas: replicas.collect(),
        desired: desired::describe(servers, &assignment, &members),
    })
}

/// The meta group as this server sees it.
#[derive(Debug, Clone)]
pub struct MetaCluster {
    pub name: String,
    /// Name of the leading server, empty while there is none.
    pub leader: String,
    /// The leader's id, empty while there is none.
    pub leader_peer: String,
    /// The other servers, plus this one while there is no leader. Their progress is known only if this server leads.
    pub replicas: Vec<PeerInfo>,
    /// The number of servers in the meta group.
    pub size: usize,
    /// Committed entries that are not applied here yet.
    pub pending: u64,
    /// API requests that wait for this server.
    pub pending_requests: usize,
    /// The number and bytes of the entries in the local log: those after the last checkpoint, and some
    /// before it.
    pub logged: (u64, u64),
    /// The names of the servers that are being evacuated.
    pub evacuating: Vec<String>,
}

impl Servers {
    /// The meta group's info; `None` on a standalone server.
    pub fn meta_info(&self, pending_requests: usize) -> Option<MetaCluster> {
        let name = self.cluster_name()?;
        let group = self.meta.group();
        let leader = self.meta_leader();
        let reported = |it: &ReplicaStatus| self.peer_info(it.node, it.current, Some(it));
        let replicas = match (&group, self.meta.is_leader()) {
            (Some(group), true) => group.replicas().iter().map(reported).collect(),
            (Some(group), false) => self.members_seen(group, leader.is_some()),
            (None, _) => Vec::new(),
        };
        let servers = self.meta.read(|meta| meta.servers().len());
        let progress = group.as_ref().map(Group::progress).unwrap_or_default();
        Some(MetaCluster {
            name,
            leader: leader.map_or(String::new(), |node| self.server_name(node)),
            leader_peer: leader.map_or(String::new(), |node| node.to_string()),
            replicas,
            size: group
                .as_ref()
                .map_or(servers, |group| group.members().voters.len()),
            pending: group.as_ref().map_or(0, Group::commit_lag),
            pending_requests,
            logged: (progress.logged(), progress.log_bytes),
            evacuating: self.names(self.meta.read(|meta| meta.evacuating().clone())),
        })
    }

    /// The status of a group's voters, as far as a follower knows it. This server is included only while there is no
    /// leader.
    fn members_seen(&self, group: &Group, has_leader: bool) -> Vec<PeerInfo> {
        let here = self.env.node();
        let voters = group.members().voters.into_iter();
        let shown = voters.filter(|node| !has_leader || *node != here);
        let info = |node| self.peer_info(node, has_leader && self.is_online(node), None);
        shown.map(info).collect()
    }

    fn peer_info(&self, node: NodeId, current: bool, status: Option<&ReplicaStatus>) -> PeerInfo {
        let active_ns = status.and_then(|it| i64::try_from(it.last_seen_ns?).ok());
        PeerInfo {
            name: self.server_name(node),
            current,
            offline: !self.is_online(node),
            active_ns: active_ns.unwrap_or(0),
            lag: status.map_or(0, |it| it.lag),
            peer: node.to_string(),
        }
    }
}
