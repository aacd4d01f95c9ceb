//! The cluster's servers as this one sees them: their names, their connections, and the leaders that it can reach.

pub(crate) mod standing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use consensus::{Group, NodeId, Role};
use parking_lot::{Mutex, RwLock};
use replicas::env::Env;
use replicas::peer::{MemoryReport, rpc};
use tokio::time::Instant;

use super::RPC_TIMEOUT;
use super::meta_group::MetaGroup;

pub struct Servers {
    pub(super) env: Arc<Env>,
    pub(super) meta: Arc<MetaGroup>,
    /// `None` on a standalone server.
    name: RwLock<Option<String>>,
    /// A standalone server's cluster name in a super-cluster.
    standalone_name: RwLock<String>,
    /// This server's placement tags, which a reload may change.
    tags: RwLock<Vec<String>>,
    /// When this server started, and how many servers its configuration lists.
    pub(super) start: OnceLock<(Instant, usize)>,
    connected: Mutex<BTreeSet<NodeId>>,
    /// The latest report of each server, including this one.
    memory_reports: Mutex<BTreeMap<NodeId, Arc<MemoryReport>>>,
}

impl Servers {
    pub(super) fn new(env: Arc<Env>, meta: Arc<MetaGroup>) -> Servers {
        Servers {
            name: RwLock::new(env.options.cluster.clone()),
            standalone_name: RwLock::default(),
            tags: RwLock::new(env.options.tags.clone()),
            start: OnceLock::new(),
            connected: Mutex::default(),
            memory_reports: Mutex::default(),
            env,
            meta,
        }
    }

    /// Records when the bootstrap began, and how many servers the configuration lists.
    pub fn set_start(&self, at: Instant, configured: usize) {
        self.start.set((at, configured)).ok();
    }

    pub(crate) fn memory_report(&self, node: NodeId) -> Option<Arc<MemoryReport>> {
        self.memory_reports.lock().get(&node).cloned()
    }

    pub fn set_memory_report(&self, node: NodeId, report: MemoryReport) {
        self.memory_reports.lock().insert(node, Arc::new(report));
    }

    /// The peers that have been reported as connected.
    pub fn connected(&self) -> BTreeSet<NodeId> {
        self.connected.lock().clone()
    }

    pub fn set_connected(&self, node: NodeId, is_connected: bool) {
        let mut connected = self.connected.lock();
        match is_connected {
            true => connected.insert(node),
            false => connected.remove(&node),
        };
    }

    /// This server's placement tags.
    pub fn tags(&self) -> Vec<String> {
        self.tags.read().clone()
    }

    pub fn set_tags(&self, tags: Vec<String>) {
        *self.tags.write() = tags;
    }

    pub fn set_standalone_name(&self, name: String) {
        *self.standalone_name.write() = name;
    }

    /// Renames the cluster. Does nothing on a standalone server.
    pub fn set_cluster_name(&self, name: &str) {
        if let Some(now) = &mut *self.name.write() {
            name.clone_into(now);
        }
    }

    /// `None` on a standalone server.
    pub fn cluster_name(&self) -> Option<String> {
        self.name.read().clone()
    }

    pub fn standalone_name(&self) -> String {
        self.standalone_name.read().clone()
    }

    /// The store that currently has this server name.
    pub fn server_named(&self, name: &str) -> Option<NodeId> {
        let standing = standing::Standing::of(self);
        self.meta.read(|meta| {
            let node = meta.server_named(name)?;
            Some(standing.successor(meta, node).unwrap_or(node))
        })
    }

    /// The name of a server of the cluster.
    pub fn server_name(&self, node: NodeId) -> String {
        if node == self.env.node() {
            return self.env.options.server_name.clone();
        }
        let known = self
            .meta
            .read(|meta| meta.servers().get(&node).map(|s| s.name.clone()));
        known.unwrap_or_else(|| node.to_string())
    }

    pub fn names(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<String> {
        nodes.into_iter().map(|it| self.server_name(it)).collect()
    }

    /// Whether a follower's last known leader is reachable. An isolated replica keeps a stale leader ID, even its own.
    pub fn is_leader_reachable(&self, leader: NodeId) -> bool {
        leader != self.env.node() && self.env.peers.is_online(leader)
    }

    /// The meta leader, if it is known and reachable.
    pub fn meta_leader(&self) -> Option<NodeId> {
        match *self.meta.role_changes().borrow() {
            Role::Leader { .. } => Some(self.env.node()),
            Role::Follower { leader } => {
                let known = leader.or_else(|| self.meta.group().and_then(|group| group.leader()));
                known.filter(|leader| !self.env.is_clustered() || self.is_leader_reachable(*leader))
            }
        }
    }

    /// Whether this server is being evacuated.
    pub fn is_evacuating(&self) -> bool {
        let here = self.env.node();
        self.meta.read(|meta| meta.is_evacuating(here))
    }

    /// Whether a group has a leader that can commit: a reachable one, or this server while a quorum responds to it.
    pub fn has_leader(&self, group: &Group) -> bool {
        let is_reachable = |leader| self.is_leader_reachable(leader);
        let leads_here = group.hears_majority();
        leads_here.unwrap_or_else(|| group.leader().is_some_and(is_reachable))
    }

    /// Whether this server has routes to a majority of a group's voters, itself included. Load does not affect that.
    pub fn reaches_quorum(&self, group: &Group) -> bool {
        if group.hears_majority() == Some(true) {
            return true;
        }
        let voters = group.members().voters;
        let is_reached = |node: &&NodeId| **node == self.env.node() || self.is_online(**node);
        voters.iter().filter(is_reached).count() > voters.len() / 2
    }

    /// The other members that are online.
    pub fn online_members(&self) -> Vec<NodeId> {
        let mut nodes = self
            .meta
            .read(|meta| Vec::from_iter(meta.servers().keys().copied()));
        nodes.retain(|node| *node != self.env.node() && self.is_online(*node));
        nodes
    }

    /// Whether a route to the server is up.
    pub fn is_online(&self, node: NodeId) -> bool {
        self.env.peers.is_online(node)
    }

    /// Reports to the meta leader that the stream cannot be restored.
    pub async fn abandon_restore(&self, account: String, name: String, group: u64) {
        if self.meta.is_leader() {
            self.meta.remove_abandoned(account, name, group);
        } else if let Some(leader) = self.meta_leader() {
            let request = rpc::ReportRestoreFailed {
                account,
                name,
                group,
            };
            let peers = &*self.env.peers;
            rpc::call(peers, leader, &request, RPC_TIMEOUT).await;
        }
    }
}
