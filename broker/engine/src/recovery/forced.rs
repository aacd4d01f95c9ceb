//! Forced recovery in place: one surviving store becomes a new cluster, which empty servers then join.
//!
//! The new cluster ID is stored first, with a mark that makes every later start finish the job. Each step can be
//! repeated. Everything in the survivor's logs counts as committed.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;

use consensus::formation::{ClusterId, Identity, Membership};
use consensus::{Machine, OpenError};

use crate::cluster::meta_group::MetaGroup;
use crate::env::Env;
use crate::identity::store_identity;
use crate::meta::{Assignment, META_GROUP};
use crate::peer::Lineage;
use crate::replica::Replica;

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

/// Makes this store the only member of the new cluster `id`, which fences the former one and those in `fenced`.
/// Follow it with [`finish`].
pub(crate) fn begin(
    env: &Env,
    meta: &MetaGroup,
    identity: &mut Identity,
    id: ClusterId,
    mut fenced: BTreeSet<ClusterId>,
) -> Result<(), Failure> {
    if meta.seal().is_none() && env.wal.log(META_GROUP).next_index() == 0 {
        return Err("this store has no cluster metadata; name another survivor".into());
    }
    let former = Lineage::of(identity);
    fenced.extend(former.cluster.iter().chain(&former.fenced));
    identity.cluster = Some(Membership {
        cluster: id,
        founders: [env.node()].into(),
        fenced,
    });
    identity.grant = None;
    identity.is_recovering = true;
    Ok(store_identity(&*env.fs, &env.options.store_dir, identity)?)
}

/// Does nothing unless a recovery has begun. Call it before the engine is started.
pub(crate) async fn finish(
    env: &Arc<Env>,
    meta: &Arc<MetaGroup>,
    identity: &mut Identity,
) -> Result<(), Failure> {
    if !identity.is_recovering {
        return Ok(());
    }

    tracing::warn!("forced recovery: rebuilding the cluster from this server's store");
    if !env.consensus.is_local(META_GROUP) {
        env.consensus.leave_others(META_GROUP, meta.clone()).await?;
    }
    let streams: Vec<Assignment> = meta.read(|meta| meta.streams().iter().cloned().collect());
    let mut kept = BTreeSet::new();
    for stream in &streams {
        let (account, name) = stream.key();
        let is_kept = detach(env, stream).await;
        if is_kept.map_err(|error| format!("stream {account} > {name}: {error}"))? {
            kept.insert(stream.group);
        } else {
            tracing::error!(
                account,
                stream = name,
                "forced recovery: stream is lost; this server has no replica of it"
            );
        }
    }
    meta.rewrite(|meta| meta.keep_only(env.node(), |stream| kept.contains(&stream.group)))?;
    env.consensus.admit_others(META_GROUP, meta.clone()).await?;
    env.consensus.sync_kind(META_GROUP).await?;
    identity.is_recovering = false;
    store_identity(&*env.fs, &env.options.store_dir, identity)?;
    tracing::warn!(
        streams = kept.len(),
        lost = streams.len() - kept.len(),
        "forced recovery finished; streams regain their replicas as servers join"
    );
    Ok(())
}

/// Makes a stream's group local; opening the stream makes it a replicated one again. False if nothing of it is here.
async fn detach(env: &Arc<Env>, stream: &Assignment) -> Result<bool, Failure> {
    let group = stream.group_id();
    if !stream.is_held_by(env.node()) {
        return Ok(false);
    }
    if env.consensus.is_local(group) {
        return Ok(true);
    }
    // A corrupt replica keeps its files and is reported as offline, like any other.
    let replica = match Replica::open(env.clone(), stream.clone()) {
        Err(error) if error.is_damage() => return Ok(true),
        opened => opened?,
    };
    if replica.seal().is_none() && env.wal.log(group).next_index() == 0 {
        return Ok(false);
    }
    match env.consensus.leave_others(group, replica).await {
        Ok(()) | Err(OpenError::Damaged(_)) => Ok(true),
        Err(error) => Err(error.into()),
    }
}
