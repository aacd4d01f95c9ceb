//! Forced recovery in place: one surviving store becomes a new cluster, which empty servers then join.
//!
//! The new cluster ID is stored first, with a mark that makes every later start finish the job. Each step can be
//! repeated. Everything in the survivor's logs counts as committed.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::Arc;

use consensus::formation::{ClusterId, Identity, Membership};
use consensus::{Machine, OpenError};
use coordination::meta_group::MetaGroup;
use replicas::env::StorageEnv;
use replicas::level::Level;
use replicas::meta::{Assignment, META_GROUP, MetaCommand, Streams};
use replicas::peer::Lineage;
use replicas::replica::Replica;

use crate::identity::store_identity;

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

/// Makes this store the only member of the new cluster `id`, which fences the former one and those in `fenced`.
/// Follow it with [`finish`].
pub(crate) fn begin(
    env: &StorageEnv,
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
    identity.cluster = Some(Membership::new(id, [env.node()].into(), fenced));
    identity.grant = None;
    identity.is_recovering = true;
    Ok(store_identity(&*env.fs, &env.options.store_dir, identity)?)
}

/// Does nothing unless a recovery has begun. Call it before the engine is started.
pub(crate) async fn finish(
    env: &Arc<StorageEnv>,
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
    // Detaching a stream writes today's formats. The survivor is the whole quorum now.
    if meta.stored_level() < Level::FLOOR {
        let level = Level::FLOOR;
        meta.rewrite(|meta| drop(meta.apply(MetaCommand::RaiseLevel { level })))?;
    }
    let streams: Vec<Assignment> = meta.read(|meta| meta.streams().iter().cloned().collect());
    let mut kept = BTreeMap::new();
    for stream in &streams {
        let (account, name) = stream.key();
        let is_kept = detach(env, stream).await;
        if is_kept.map_err(|error| format!("stream {account} > {name}: {error}"))? {
            kept.insert(stream.group, as_logged(env, stream));
        } else {
            tracing::error!(
                account,
                stream = name,
                "forced recovery: stream is lost; this server has no replica of it"
            );
        }
    }
    meta.rewrite(|meta| meta.keep_only(env.node(), kept.values()))?;
    meta.read(|meta| report_shared_subjects(meta.streams()));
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

/// Logs the subjects that two streams share. The survivor's logs end at different times, so it may have seen a subject
/// added to one stream but not removed from the other.
fn report_shared_subjects(streams: &Streams) {
    for stream in streams.iter() {
        let (account, name) = stream.key();
        for subject in &stream.config.subjects {
            let others = streams.overlapping(&account, subject);
            for other in others.into_iter().filter(|other| **other > name) {
                tracing::error!(
                    account,
                    stream = name,
                    other,
                    subject,
                    "forced recovery: two streams capture the same subject; remove it from one"
                );
            }
        }
    }
}

/// The assignment with the configuration in the stream's log, if that is newer: the survivor's meta log may have lagged.
fn as_logged(env: &Arc<StorageEnv>, stream: &Assignment) -> Assignment {
    let replica = Replica::open(env.clone(), stream.clone()).ok();
    let logged = replica.map(|it| it.read(|it| (it.assignment_version(), it.config().clone())));
    match logged.filter(|(version, _)| *version > stream.version) {
        Some((version, config)) => Assignment {
            version,
            ..stream.changed_to(Assignment {
                config,
                ..stream.clone()
            })
        },
        None => stream.clone(),
    }
}

/// Converts a stream's group to a local one; opening the stream makes it replicated again. Returns false if this server
/// has none of its data.
async fn detach(env: &Arc<StorageEnv>, stream: &Assignment) -> Result<bool, Failure> {
    let group = stream.group_id();
    if !stream.is_held_by(env.node()) {
        return Ok(false);
    }
    if env.consensus.is_local(group) {
        return Ok(true);
    }
    // A corrupt replica keeps its files and is reported as offline, like any other.
    let replica = match Replica::open(env.clone(), stream.clone()) {
        Err(error) if error.is_corruption() => return Ok(true),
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

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use jetstream::command::Action;
    use jetstream::{Command, StreamConfig};

    use super::*;
    use crate::testing;

    #[tokio::test]
    async fn the_newer_of_the_assigned_and_the_logged_configuration_is_kept() {
        let (engine, _start) = testing::lone_server();
        let config = |max_msgs| StreamConfig {
            name: "S".into(),
            max_msgs,
            ..StreamConfig::default()
        };
        let assigned = |version| Assignment {
            version,
            ..testing::assignment(config(1))
        };
        let replica = Replica::open(engine.env().clone(), assigned(1)).unwrap();
        let actions = [
            Action::SetAssignmentVersion(2),
            Action::UpdateConfig(Box::new(config(2))),
        ];
        for (index, action) in (1..).zip(actions) {
            let command = Command {
                time_ns: 1,
                proposal: None,
                action,
            };
            replica.apply(index, command.encode());
        }
        Machine::checkpoint(&*replica, Bytes::new()).unwrap();
        drop(replica);

        let kept = as_logged(engine.env(), &assigned(1));
        assert_eq!((kept.version, kept.config.max_msgs), (2, 2));
        assert_eq!(as_logged(engine.env(), &assigned(3)), assigned(3));
    }
}
