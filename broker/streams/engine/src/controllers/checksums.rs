//! Has this server's replicas compare their checksums with those of the other voters.
//!
//! Each replica decides only about itself. Once a majority has confirmed all that it has applied, it costs nothing until it applies more.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use consensus::{Checksums, Group, GroupId, NodeId};
use futures::future::join_all;
use replicas::env::Env;
use replicas::level::Feature;
use replicas::peer::rpc;

const INTERVAL: Duration = Duration::from_secs(1);
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
/// The groups of one round. Further ones take turns.
const GROUPS_MAX: usize = 512;

pub(crate) async fn run(env: Arc<Env>) {
    let mut last = None;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let has_checksums = env.level.has(Feature::Checksums);
        let mut groups = env.consensus.unconfirmed();
        if !has_checksums {
            // A replica that contradicts a leader still learns from its upgraded peers whether they follow that one.
            let differing = env.consensus.differing();
            groups.retain(|group| differing.contains(&group.id()));
        }
        let first = groups.partition_point(|group| Some(group.id()) <= last);
        groups.rotate_left(first);
        groups.truncate(GROUPS_MAX);
        last = groups.last().map(Group::id);
        let begun = groups.iter().filter(|_| has_checksums);
        let begun = begun.map(|it| it.begin_checksum(env.random.draw()));
        // A leader without a quorum must not hold up the other groups.
        let begun = tokio::time::timeout(RPC_TIMEOUT, join_all(begun));
        futures::future::join(compare(&env, &groups), begun)
            .await
            .1
            .ok();
    }
}

async fn compare(env: &Env, groups: &[Group]) {
    let own = Vec::from_iter(groups.iter().map(Group::checksums));
    let mut requests = BTreeMap::<NodeId, Vec<u64>>::new();
    for group in groups {
        let voters = BTreeSet::from_iter(group.voter_sets().into_iter().flatten());
        let is_peer = |node: &NodeId| *node != env.node() && env.peers.is_online(*node);
        for peer in voters.into_iter().filter(is_peer) {
            requests.entry(peer).or_default().push(group.id().0);
        }
    }
    let calls = requests.into_iter().map(|(peer, groups)| {
        let reply = rpc::call(
            &*env.peers,
            peer,
            &rpc::ReadChecksums { groups },
            RPC_TIMEOUT,
        );
        async move { (peer, reply.await.unwrap_or_default()) }
    });
    let mut theirs = BTreeMap::<u64, Vec<_>>::new();
    for (peer, reply) in join_all(calls).await {
        for (group, checksums) in reply {
            theirs.entry(group).or_default().push((peer, checksums));
        }
    }
    for (group, own) in groups.iter().zip(own) {
        if let Some(own) = own {
            group.compare(&own, &theirs.remove(&group.id().0).unwrap_or_default());
        }
    }
}

/// Handles [`rpc::ReadChecksums`].
pub(crate) fn read(env: &Env, groups: &[u64]) -> Vec<(u64, Checksums)> {
    let read = |group: &u64| Some((*group, env.consensus.group(GroupId(*group))?.checksums()?));
    groups.iter().take(GROUPS_MAX).filter_map(read).collect()
}
