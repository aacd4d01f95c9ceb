//! Gathers the facts for the [verdict](crate::verdict) on this server's store while JetStream runs.

use std::collections::BTreeSet;

use consensus::NodeId;
use replicas::foreign::StoreState;
use replicas::meta::META_GROUP;

use super::LocalMember;
use crate::verdict::{self, Facts, Verdict};

/// The latest outcome of the exchange with the peers. The default is that of a standalone server.
#[derive(Debug, Clone, Default)]
pub struct Witnessed {
    pub verdict: Verdict,
    /// See [`replicas::witness::Twin::waits_at`].
    pub waits_at: Option<u64>,
    pub former_name: Option<String>,
    /// The peers whose stores are from another history.
    pub rivals: BTreeSet<NodeId>,
    /// This server or a connected one has yet to compare its logs with those of the others.
    pub is_comparing_logs: bool,
    /// When this store last found that it was rolled back, in Unix nanoseconds; 0 if it never has.
    pub rolled_back_ns: i64,
}

impl LocalMember {
    pub fn verdict(&self) -> Verdict {
        let env = &self.servers.env;
        let witnessed = self.witnessed.read().clone();
        let cluster = self.lineage.borrow().cluster;
        verdict::decide(&Facts {
            name: env.options.server_name.clone(),
            node: env.node(),
            is_clustered: env.is_clustered(),
            cluster,
            reported_fences: env.peers.fenced(),
            state: self.store_state(),
            foreign_stores: env.peers.foreign_stores(),
            twins: env.peers.twins(),
            former_name: witnessed.former_name,
            exclusion: self.exclusion(),
            has_diverged: env.consensus.has_diverged(META_GROUP),
            witnessed: witnessed.verdict,
            ..Facts::default()
        })
    }

    pub fn set_witnessed(&self, witnessed: Witnessed) {
        *self.witnessed.write() = witnessed;
    }

    /// Whether the meta group's replica takes part in its group, and has nothing left to recover.
    pub(super) fn is_in_meta_group(&self) -> bool {
        let witnessed = self.witnessed.read();
        matches!(witnessed.verdict, Verdict::Serve | Verdict::CatchingUp(..))
    }

    pub fn is_rival(&self, peer: NodeId) -> bool {
        self.witnessed.read().rivals.contains(&peer)
    }

    /// Whether a replica that has moved off this server must stay for now. After a rollback of the servers that it has
    /// moved to, it may be the newest that is left.
    pub fn keeps_former_replicas(&self) -> bool {
        self.witnessed.read().is_comparing_logs
    }

    pub fn rolled_back_ns(&self) -> i64 {
        self.witnessed.read().rolled_back_ns
    }

    pub fn store_state(&self) -> StoreState {
        let meta = &self.servers.meta;
        let has_streams = meta.read(|meta| meta.streams().iter().next().is_some());
        let has_fenced = !self.lineage.borrow().fenced.is_empty();
        let waits_at = self.witnessed.read().waits_at;
        StoreState {
            is_empty: self.has_started() && !has_streams,
            is_recovered: has_fenced && self.servers.meta_leader().is_some(),
            waits_at,
        }
    }

    /// A description of each server that this one has met whose store belongs to another cluster.
    pub fn cluster_conflicts(&self) -> Vec<String> {
        let Some(cluster) = self.lineage.borrow().cluster else {
            return Vec::new();
        };
        let env = &self.servers.env;
        let own = self.store_state();
        let stores = env.peers.foreign_stores().into_iter();
        stores
            .map(|store| store.explain(&env.options.server_name, cluster, own))
            .collect()
    }

    /// Whether JetStream is suspended in favour of another cluster. Every API request checks it.
    pub(super) fn is_suspended(&self) -> bool {
        !self.servers.env.peers.foreign_stores().is_empty()
            && matches!(
                self.verdict(),
                Verdict::Suspended(_) | Verdict::Superseded(_)
            )
    }
}
