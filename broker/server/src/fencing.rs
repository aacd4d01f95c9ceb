//! The clusters and stores that a forced recovery has replaced.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::NodeId;
use consensus::formation::ClusterId;
use tokio::sync::watch;

/// What peers have reported as fenced while this process ran.
pub type Superseded = Arc<watch::Sender<BTreeSet<Fenced>>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fenced {
    /// Every store of a cluster.
    Cluster(ClusterId),
    Store(NodeId),
}
