//! Servers that leave the cluster.

use std::sync::Arc;

use consensus::NodeId;
use consensus::formation::Event;

use super::candidates::Candidates;
use crate::cluster::Cluster;
use crate::meta::{Assignment, MetaCommand};

pub(crate) fn tell(cluster: &Arc<Cluster>, event: Event) {
    if let Some(formation) = &*cluster.formation.lock() {
        formation.try_send(event).ok();
    }
}

/// A server is being removed from the cluster, and is not to come back by itself.
pub fn removed(cluster: &Arc<Cluster>, node: NodeId) {
    tell(cluster, Event::Removed(node));
}

/// Moves all replicas of a server that is gone to `new`, or wherever there is room. A stream that had
/// its only replica there cannot be rebuilt. It stays assigned, unless `new` has taken the server's
/// name: a store that was replaced never joins again.
pub fn replace_everywhere(cluster: &Arc<Cluster>, old: NodeId, new: Option<NodeId>) {
    let affected: Vec<_> = cluster.meta.read(|meta| {
        let held = meta
            .streams()
            .iter()
            .filter(|stream| stream.replicas.contains(&old));
        held.map(Assignment::key).collect()
    });
    let now_ns = cluster.env.now_ns();
    let mut candidates = Candidates::new(cluster);
    candidates.exclude(old);
    for (account, name) in affected {
        let mut plan = cluster.meta.plan();
        let Some(stream) = plan.stream(&account, &name) else {
            continue;
        };
        let staying: Vec<NodeId> = stream
            .replicas
            .iter()
            .copied()
            .filter(|node| *node != old)
            .collect();
        let replicas = match new {
            Some(_) if stream.holders().all(|node| node == old) => {
                tracing::error!(
                    account,
                    stream = name,
                    "removing the stream: the server with its only replica has returned with an empty store"
                );
                let command = MetaCommand::RemoveStream {
                    account,
                    name,
                    reply: None,
                };
                plan.propose(&command).ok();
                continue;
            }
            Some(new) => staying.into_iter().chain([new]).collect(),
            None if staying.is_empty() && !cluster.is_online(old) => {
                tracing::error!(stream = name, "the only replica of the stream is lost");
                continue;
            }
            None => match candidates.place(&stream.config, &staying) {
                Ok(replicas) => replicas,
                Err(error) => {
                    tracing::warn!(stream = name, %error, "cannot replace lost replica: no eligible server");
                    continue;
                }
            },
        };
        let command = MetaCommand::UpdateStream {
            stream: Box::new(stream.moved_to(replicas, now_ns, None)),
            reply: None,
        };
        plan.propose(&command).ok();
    }
}
