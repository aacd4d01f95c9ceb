//! Raft's ReadIndex for the meta state.
//!
//! A follower's meta state may lag by any amount. Code that must not act on a stale state waits here first.

use std::time::Duration;

use replicas::peer::rpc;

use super::Servers;
use super::meta_group::MetaGroup;

/// How long [`catch_up`] waits.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);
const APPLY_POLL: Duration = Duration::from_millis(5);

/// Waits until the meta state here has everything that was committed before the call. False if there is no meta
/// leader to confirm that, or it takes too long.
pub async fn catch_up(servers: &Servers) -> bool {
    let meta = &servers.meta;
    let caught_up = async {
        let index = match servers.meta_leader()? {
            leader if leader == servers.env.node() => confirm(meta).await?,
            leader => {
                let request = rpc::MetaReadIndex {};
                rpc::call(&*servers.env.peers, leader, &request, CATCH_UP_MAX).await??
            }
        };
        while meta.group()?.applied_index() < index {
            tokio::time::sleep(APPLY_POLL).await;
        }
        (!meta.has_failed()).then_some(())
    };
    tokio::time::timeout(CATCH_UP_MAX, caught_up).await == Ok(Some(()))
}

/// The read index, if a quorum confirms that this server leads the meta group.
pub async fn confirm(meta: &MetaGroup) -> Option<u64> {
    let group = meta.group().filter(|_| meta.is_leader())?;
    group.confirm_leader().await.then(|| group.applied_index())
}
