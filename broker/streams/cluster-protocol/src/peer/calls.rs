//! How RPCs reach other servers.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use consensus::formation::ClusterId;
use consensus::{BoxFuture, NodeId};

use crate::foreign::ForeignStore;
use crate::level::Level;
use crate::witness::{Fenced, Twin};

/// The transport of peer RPCs.
pub trait PeerCalls: Send + Sync {
    fn call(
        &self,
        to: NodeId,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'static, Option<Bytes>>;
    /// Whether the server is connected now. This server always is.
    fn is_online(&self, node: NodeId) -> bool;

    /// The other servers that are connected now.
    fn online(&self) -> Vec<NodeId>;

    /// False if the server has announced a release without this feature level. The level need not be active.
    fn supports(&self, _node: NodeId, _level: Level) -> bool {
        true
    }

    /// The cluster that a connected server's store belongs to, if it has announced one.
    fn cluster_of(&self, _node: NodeId) -> Option<ClusterId> {
        None
    }

    /// The expected size of a new cluster, not counting servers without JetStream; `None` if no such server is known.
    fn expected_servers(&self) -> Option<usize> {
        None
    }

    /// Whether a connected server belongs to a cluster that is below the floor. This server cannot join that yet.
    fn meets_older_cluster(&self) -> bool {
        false
    }

    /// The servers with a store of another cluster that are connected, or were a moment ago.
    fn foreign_stores(&self) -> Vec<ForeignStore> {
        Vec::new()
    }

    /// What peers have reported as fenced since this process started.
    fn fenced(&self) -> BTreeSet<Fenced> {
        BTreeSet::new()
    }

    /// The connected processes whose stores are copies of this one.
    fn twins(&self) -> Vec<Twin> {
        Vec::new()
    }
}
