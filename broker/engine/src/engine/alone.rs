//! A server of a cluster that goes on without it, because the others are lost for good.
//!
//! Lost servers look like ones that cannot be reached, and those may be the majority that goes on. So a person has to say it,
//! twice: with the call `META.RESCUE`, and by starting the server without a cluster. It then has all streams of which it
//! has a replica, for itself. It never becomes a member again, and no lost server that comes back meets it: there are not
//! two clusters of one name.

use std::sync::Arc;
use std::time::Duration;

use consensus::{GroupId, Machine, NodeId, OpenError, StorageError};

use crate::cluster::Cluster;
use crate::cluster::membership::permit_file;
use crate::cluster::offline::Reason;
use crate::env::Env;
use crate::meta::{Assignment, MetaCommand};
use crate::replica::{Replica, is_volatile};

/// Streams that are made this server's own at a time.
const BATCH: usize = 64;
/// How long they may take until it is looked at what is left.
const LOOK: Duration = Duration::from_millis(100);

/// Whoever starts the server in its cluster again has other plans.
pub(super) fn revoke(env: &Env) {
    let is_permitted = env.fs.exists(&permit_file(env)).unwrap_or(false);
    if is_permitted && let Err(error) = env.fs.remove_file(&permit_file(env)) {
        tracing::warn!(%error, "cannot revoke the forced recovery permit; this server can still be started standalone");
    }
}

/// On a server that stands alone: makes a group its own that it had in common with others. The machine has to be opened
/// anew after that.
///
/// # Errors
/// Also if nobody said that the others are lost.
pub(super) async fn leave_others(
    env: &Env,
    group: GroupId,
    machine: Arc<dyn Machine>,
) -> Result<(), OpenError> {
    if !env.consensus.is_replica(group) {
        return Ok(());
    }
    if !env.fs.exists(&permit_file(env)).unwrap_or(false) {
        let reason = "this server is a member of a JetStream cluster but was started standalone. \
                      If the other members are permanently lost, restart it with its cluster \
                      configuration and send a $JS.API.META.RESCUE request; the response lists \
                      the recovery steps"
            .to_owned();
        return Err(StorageError::Inconsistent { group, reason }.into());
    }
    tracing::warn!(%group, "forced recovery: removing the lost members and continuing with this server's data");
    env.consensus.leave_others(group, machine).await
}

/// The same for the group of a stream, which is not open.
pub(super) async fn keep_stream(env: &Arc<Env>, assignment: &Assignment) -> Result<(), Reason> {
    let group = assignment.group_id();
    if env.is_clustered() || is_volatile(env, assignment) || !env.consensus.is_replica(group) {
        return Ok(());
    }
    let replica = Replica::open(env.clone(), assignment.clone())?;
    let left = leave_others(env, group, replica).await;
    left.map_err(|error| Reason::from(error.to_string()))
}

/// Has the state of the cluster say what is true now: there are no other servers, and this one has the only replicas.
/// Streams that only others had stay known, to be deleted by who knows that they are lost.
pub(super) async fn forget_others(cluster: Arc<Cluster>) {
    let here = cluster.env.node();
    let gone: Vec<NodeId> = cluster
        .meta
        .read(|meta| meta.servers().keys().copied().collect());
    for node in gone {
        // Who is listed does no harm to a server that asks nobody.
        let command = MetaCommand::RemoveServer { node };
        cluster.meta.propose(&command).ok();
    }
    loop {
        let shared: Vec<Assignment> = cluster.meta.read(|meta| {
            let held = meta
                .streams()
                .iter()
                .filter(|stream| stream.is_held_by(here));
            let shared = held.filter(|stream| stream.holders().any(|node| node != here));
            shared.take(BATCH).cloned().collect()
        });
        if shared.is_empty() {
            return;
        }
        for stream in shared {
            for command in keep_alone(stream, here) {
                // What is not taken now is in the next batch.
                cluster.meta.propose(&command).ok();
            }
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// What makes a server the only one that holds a stream.
fn keep_alone(stream: Assignment, here: NodeId) -> [MetaCommand; 2] {
    let finish = MetaCommand::FinishMove {
        account: stream.account.clone(),
        name: stream.config.name.clone(),
        group: stream.group,
        replicas: vec![here],
    };
    let mut alone = Assignment {
        replicas: vec![here],
        ..stream
    };
    alone.config.num_replicas = 1;
    let update = MetaCommand::UpdateStream {
        stream: Box::new(alone),
        reply: None,
    };
    [update, finish]
}

#[cfg(test)]
mod tests {
    use jetstream::StreamConfig;

    use super::*;
    use crate::meta::MetaState;
    use crate::testing;

    #[test]
    fn a_stream_that_was_moving_is_held_by_the_one_that_is_left() {
        let mut meta = MetaState::default();
        let mut stream = testing::assignment(StreamConfig {
            name: "S".into(),
            num_replicas: 3,
            ..StreamConfig::default()
        });
        stream.replicas = [1, 2, 3].map(NodeId).into();
        let (stream, reply) = (Box::new(stream), None);
        meta.apply(MetaCommand::AddStream { stream, reply });
        let stream = |meta: &MetaState| meta.stream(testing::ACCOUNT, "S").cloned().unwrap();
        let moved = stream(&meta).moved_to([2, 3, 4].map(NodeId).into(), 1, None);
        let (moved, reply) = (Box::new(moved), None);
        meta.apply(MetaCommand::UpdateStream {
            stream: moved,
            reply,
        });
        for command in keep_alone(stream(&meta), NodeId(1)) {
            meta.apply(command);
        }
        let kept = stream(&meta);
        assert_eq!(kept.holders().collect::<Vec<_>>(), [NodeId(1)]);
        assert_eq!((kept.config.num_replicas, kept.moving), (1, None));
    }
}
