//! Takes JetStream out of service on a server that is no longer a member.
//!
//! The meta leader sends nothing to a server that it has removed, so that server's own meta state never shows the
//! removal. It would keep serving streams that have been moved, deleted or recreated since. So it asks its peers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use consensus::formation::Event;
use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::membership::Standing;
use super::{Cluster, RPC_TIMEOUT, read_index};
use crate::level::Level;
use crate::meta::MetaState;
use crate::peer::{Exclusion, rpc};

/// How often the connected peers are compared with those that were asked.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often the same peers are asked again.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Runs as long as the server does.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let (mut asked, mut next_check) = (BTreeSet::new(), Instant::now());
    loop {
        let peers = cluster.servers.connected();
        if peers != asked || Instant::now() >= next_check {
            check(&cluster).await;
            (asked, next_check) = (peers, Instant::now() + CHECK_INTERVAL);
        }
        match cluster.member.exclusion() {
            Some(_) if is_readmitted(&cluster).await => set(&cluster, None),
            // It may hold the only replica of a stream.
            Some(Exclusion::Removed) => cluster.member.notify_formation(Event::JoinsAnew),
            Some(Exclusion::Replaced) | None => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Asks the connected peers once. One that lags may not know of a removal, so any that does is believed.
pub(crate) async fn check(cluster: &Cluster) {
    let env = &cluster.env;
    let has_joined = cluster.meta.read(|meta| is_listed(meta, env.node()));
    if env.level.get() < Level::V3 || !(has_joined || cluster.member.exclusion().is_some()) {
        return;
    }
    let Some(id) = cluster.member.lineage.borrow().cluster else {
        return;
    };
    let request = rpc::IsExcluded {
        cluster: id,
        name: env.options.server_name.clone(),
    };
    let ask = |peer| rpc::call(&*env.peers, peer, &request, RPC_TIMEOUT);
    let peers = cluster.servers.connected();
    let answers = join_all(peers.into_iter().map(ask)).await;
    if let Some(exclusion) = answers.into_iter().flatten().flatten().max() {
        set(cluster, Some(exclusion));
    }
}

/// Handles [`rpc::IsExcluded`]. Only a current meta state of the server's own cluster excludes it.
pub(crate) async fn judge(
    cluster: &Cluster,
    node: NodeId,
    request: &rpc::IsExcluded,
) -> Option<Exclusion> {
    if cluster.member.lineage.borrow().cluster != Some(request.cluster) {
        return None;
    }
    let judge = || {
        let members = cluster.meta.group()?.members();
        let is_joining = members.voters.contains(&node) || members.learners.contains(&node);
        cluster
            .meta
            .read(|meta| match meta.server_named(&request.name) {
                _ if is_joining || is_listed(meta, node) => None,
                Some(_) => Some(Exclusion::Replaced),
                None => Some(Exclusion::Removed),
            })
    };
    judge()?;
    read_index::catch_up(&cluster.servers).await.then(judge)?
}

fn set(cluster: &Cluster, exclusion: Option<Exclusion>) {
    if cluster.member.exclusion() == exclusion {
        return;
    }
    match exclusion {
        Some(exclusion) => tracing::error!("{exclusion}"),
        None => tracing::info!("this server is a member of the JetStream cluster again"),
    }
    cluster.member.exclusion.send_replace(exclusion);
}

/// Whether a current meta state shows this server as a member.
async fn is_readmitted(cluster: &Cluster) -> bool {
    let here = cluster.env.node();
    let is_member = || {
        let standing = Standing::of(&cluster.servers);
        standing.is_voter(here) && cluster.meta.read(|meta| standing.is_member(meta, here))
    };
    is_member() && read_index::catch_up(&cluster.servers).await && is_member()
}

fn is_listed(meta: &MetaState, node: NodeId) -> bool {
    meta.servers().contains_key(&node)
}
