//! Whether this server's copy of the meta state is as new as the cluster's was when first asked.
//!
//! A replica of the meta group that joined anew begins with nothing, and one that was down for long
//! with what it last knew. What is not in its state yet cannot be told from what does not exist.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::cluster::meta_group::MetaGroup;
use crate::peer::rpc;

const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// How far the meta state has to get, once that is known.
#[derive(Debug, Default)]
pub(crate) struct CatchingUp {
    target: Option<u64>,
}

impl CatchingUp {
    /// Whether everything is applied here that was committed when the leader was first reached.
    pub(crate) async fn is_done(&mut self, cluster: &Arc<Cluster>) -> bool {
        if self.target.is_none() {
            self.target = ask(cluster).await;
        }
        let applied = cluster.meta.group().map(|group| group.applied_index());
        self.target.is_some() && applied >= self.target
    }
}

/// The index that the meta leader has committed up to, or beyond.
async fn ask(cluster: &Arc<Cluster>) -> Option<u64> {
    let leader = cluster.meta_leader()?;
    if leader == cluster.env.node() {
        return read_index(&cluster.meta);
    }
    let request = rpc::MetaReadIndex {};
    let peers = &*cluster.env.peers;
    rpc::call(peers, leader, &request, ASK_TIMEOUT).await?
}

/// On the meta leader: the end of its log; `None` if it may have been replaced already.
pub(crate) fn read_index(meta: &MetaGroup) -> Option<u64> {
    let group = meta.group()?;
    let is_sure = meta.is_leader() && group.hears_majority()?;
    is_sure.then(|| group.applied_index() + group.commit_lag())
}
