//! The clusters and stores that must not be served: a forced recovery has replaced them, or they are in use elsewhere.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::NodeId;
use consensus::formation::ClusterId;
use tokio::sync::watch;

/// The clusters and stores that peers have reported as fenced since this process started.
pub type Superseded = Arc<watch::Sender<BTreeSet<Fenced>>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fenced {
    /// Every store of a cluster.
    Cluster(ClusterId),
    Store(NodeId),
    /// A store whose node id another running process has.
    Duplicate(NodeId),
}
