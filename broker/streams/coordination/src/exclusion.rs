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
use replicas::peer::{Exclusion, rpc};
use tokio::time::{Instant, sleep};

use super::{LocalMember, RPC_TIMEOUT, Standing, read_index};

/// How often to check whether the set of connected peers has changed since the last query.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often the same peers are asked again.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Runs as long as the server does.
pub async fn run(member: Arc<LocalMember>) {
    let (mut asked, mut next_check) = (BTreeSet::new(), Instant::now());
    loop {
        let peers = member.servers.connected();
        if peers != asked || Instant::now() >= next_check {
            check(&member).await;
            (asked, next_check) = (peers, Instant::now() + CHECK_INTERVAL);
        }
        match member.exclusion() {
            Some(_) if is_readmitted(&member).await => set(&member, None),
            // A removed server asks to join again, because it may hold the only replica of a stream.
            Some(Exclusion::Removed) => member.notify_formation(Event::JoinsAnew),
            Some(Exclusion::Replaced) | None => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Asks the connected peers once whether this server is excluded. A lagging peer may not know of a removal, so one
/// positive response is enough.
pub async fn check(member: &LocalMember) {
    let env = &member.servers.env;
    let has_joined = member.servers.meta.is_listed(env.node());
    if !has_joined && member.exclusion().is_none() {
        return;
    }
    let Some(id) = member.lineage.borrow().cluster else {
        return;
    };
    let request = rpc::IsExcluded {
        cluster: id,
        name: env.options.server_name.clone(),
    };
    let ask = |peer| rpc::call(&*env.peers, peer, &request, RPC_TIMEOUT);
    let peers = member.servers.connected();
    let answers = join_all(peers.into_iter().map(ask)).await;
    if let Some(exclusion) = answers.into_iter().flatten().flatten().max() {
        set(member, Some(exclusion));
    }
}

/// Handles [`rpc::IsExcluded`]. A server is reported as excluded only on the basis of a current meta state of its own
/// cluster.
pub async fn decide(
    member: &LocalMember,
    node: NodeId,
    request: &rpc::IsExcluded,
) -> Option<Exclusion> {
    if member.lineage.borrow().cluster != Some(request.cluster) {
        return None;
    }
    let meta = &member.servers.meta;
    let decide = || {
        let members = meta.group()?.members();
        let is_joining = members.voters.contains(&node) || members.learners.contains(&node);
        meta.read(|meta| match meta.server_named(&request.name) {
            _ if is_joining || meta.servers().contains_key(&node) => None,
            Some(_) => Some(Exclusion::Replaced),
            None => Some(Exclusion::Removed),
        })
    };
    decide()?;
    read_index::catch_up(&member.servers).await.then(decide)?
}

fn set(member: &LocalMember, exclusion: Option<Exclusion>) {
    if member.exclusion() == exclusion {
        return;
    }
    match exclusion {
        Some(exclusion) => tracing::error!("{exclusion}"),
        None => tracing::info!("this server is a member of the JetStream cluster again"),
    }
    member.exclusion.send_replace(exclusion);
}

/// Whether a current meta state shows this server as a member.
async fn is_readmitted(member: &LocalMember) -> bool {
    let (here, meta) = (member.servers.env.node(), &member.servers.meta);
    let is_member = || {
        let standing = Standing::of(&member.servers);
        standing.is_voter(here) && meta.read(|meta| standing.is_member(meta, here))
    };
    is_member() && read_index::catch_up(&member.servers).await && is_member()
}
