//! Cluster metadata and placement: which servers and streams there are, who leads, and what of it is on this server. A
//! standalone server is a cluster of one.

pub(crate) mod accounts;
pub(crate) mod advisory;
pub(crate) mod candidates;
pub(crate) mod dead_letters;
mod desired;
pub(crate) mod drift;
pub(crate) mod exclusion;
mod foreign;
pub(crate) mod info;
mod leaderless;
pub(crate) mod membership;
pub(crate) mod meta_group;
pub(crate) mod meta_plan;
pub(crate) mod offline;
pub(crate) mod placement;
pub(crate) mod read_index;
mod registry;
pub(crate) mod succession;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use consensus::formation::Event;
use consensus::{Group, NodeId, Role};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::disk;
use crate::env::Env;
use crate::meta::ServerFacts;
use crate::peer::{Exclusion, Lineage, rpc};
use crate::tasks::Tasks;
use meta_group::MetaGroup;
pub(crate) use registry::Registry;

const RPC_TIMEOUT: Duration = Duration::from_secs(1);

/// This server's view of its cluster.
pub struct Cluster {
    pub(crate) env: Arc<Env>,
    pub(crate) meta: Arc<MetaGroup>,
    pub(crate) registry: Registry,
    /// Set once the server is part of its cluster and the meta group runs.
    pub(crate) ready: watch::Sender<bool>,
    /// Set while the server is no longer a member.
    pub(crate) exclusion: watch::Sender<Option<Exclusion>>,
    /// `None` on a standalone server.
    name: RwLock<Option<String>>,
    /// A standalone server's cluster name in a super-cluster.
    pub(crate) standalone_name: RwLock<String>,
    /// This server's placement tags, which a reload may change.
    pub(crate) tags: RwLock<Vec<String>>,
    /// When this server started, and how many servers its configuration lists.
    pub(crate) start: OnceLock<(Instant, usize)>,
    /// The servers that are connected.
    pub(crate) peers_up: Mutex<BTreeSet<NodeId>>,
    leaderless: leaderless::Leaderless,
    /// The queue of the bootstrap and join task.
    pub(crate) formation: Mutex<Option<mpsc::Sender<Event>>>,
    /// Held while the meta group's members change.
    membership_turn: tokio::sync::Mutex<()>,
    /// The cluster's first members, once this server is one.
    pub(crate) founders: Mutex<BTreeSet<NodeId>>,
    /// Which cluster the store belongs to.
    pub(crate) lineage: watch::Sender<Lineage>,

    pub(crate) tasks: Tasks,
}

impl Cluster {
    pub(crate) fn new(env: Arc<Env>, meta: Arc<MetaGroup>) -> Arc<Cluster> {
        Arc::new(Cluster {
            name: RwLock::new(env.options.cluster.clone()),
            standalone_name: RwLock::default(),
            tags: RwLock::new(env.options.tags.clone()),
            start: OnceLock::new(),
            env,
            meta,
            registry: Registry::default(),
            ready: watch::Sender::new(false),
            exclusion: watch::Sender::new(None),
            peers_up: Mutex::default(),
            leaderless: leaderless::Leaderless::default(),
            formation: Mutex::default(),
            membership_turn: tokio::sync::Mutex::default(),
            founders: Mutex::default(),
            lineage: watch::Sender::default(),

            tasks: Tasks::default(),
        })
    }

    /// Waits until JetStream can be used on this server.
    pub async fn ready(&self) {
        let mut ready = self.ready.subscribe();
        // The sender lives as long as this engine.
        ready.wait_for(|ready| *ready).await.ok();
    }

    pub fn lineage(&self) -> watch::Receiver<Lineage> {
        self.lineage.subscribe()
    }

    /// Updates the peer handshake with the stores that the meta state fences.
    pub(crate) fn announce_fenced_stores(&self) {
        let fenced = self.meta.read(|meta| meta.fenced_stores().clone());
        self.lineage.send_if_modified(|lineage| {
            let is_new = lineage.fenced_stores != fenced;
            lineage.fenced_stores = fenced;
            is_new
        });
    }

    pub fn is_ready(&self) -> bool {
        *self.ready.borrow() && self.exclusion().is_none()
    }

    pub(crate) fn exclusion(&self) -> Option<Exclusion> {
        *self.exclusion.borrow()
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

    pub(crate) fn standalone_name(&self) -> String {
        self.standalone_name.read().clone()
    }

    /// The store that has this name now.
    pub(crate) fn server_named(&self, name: &str) -> Option<NodeId> {
        let standing = membership::Standing::of(self);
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

    /// On the meta leader: records a member's facts if they have changed. Those of a removed server are ignored.
    pub(crate) fn put_facts(&self, node: NodeId, facts: ServerFacts) {
        let known = self
            .meta
            .read(|meta| meta.servers().get(&node) == Some(&facts));
        let members = self.meta.group().map(|group| group.members());
        let is_member = members.is_some_and(|members| {
            members.voters.contains(&node) || members.learners.contains(&node)
        });
        if !known && is_member && self.meta.is_leader() {
            self.meta
                .propose(&crate::meta::MetaCommand::PutServer { node, facts })
                .ok();
        }
    }

    /// On the meta leader: removes a stream whose restore was aborted.
    pub fn remove_abandoned(&self, account: String, name: String, group: u64) {
        let is_meant = self.meta.read(|meta| {
            let stream = meta.stream(&account, &name);
            stream.is_some_and(|stream| stream.group == group && stream.is_restored)
        });
        if is_meant && self.meta.is_leader() {
            let command = crate::meta::MetaCommand::RemoveStream {
                account,
                name,
                reply: None,
            };
            // The stream's leader repeats its report until the stream is gone.
            self.meta.propose(&command).ok();
        }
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

    /// Whether this server is being emptied.
    pub fn is_evacuating(&self) -> bool {
        let here = self.env.node();
        self.meta.read(|meta| meta.is_evacuating(here))
    }

    /// Whether a group has a leader that can commit: a reachable one, or this server while a quorum answers it.
    pub fn has_leader(&self, group: &Group) -> bool {
        let is_heard = |leader| self.is_leader_reachable(leader);
        let leads_here = group.hears_majority();
        leads_here.unwrap_or_else(|| group.leader().is_some_and(is_heard))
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

    /// Whether a route to the server is up.
    pub fn is_online(&self, node: NodeId) -> bool {
        self.env.peers.is_online(node)
    }

    /// Whether this server's disk is full.
    pub(crate) fn is_full(&self) -> bool {
        disk::is_full(&self.env.disk.watch.symptoms(), self.env.wal.is_full())
    }

    /// Tells the meta leader that the stream cannot be restored.
    pub(crate) async fn abandon_restore(&self, account: String, name: String, group: u64) {
        if self.meta.is_leader() {
            self.remove_abandoned(account, name, group);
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
