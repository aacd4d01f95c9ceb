//! Forwards publishes that a leader could not get into its log to the next leader.
//!
//! Only publishes that were refused or never proposed are forwarded. Each batch has an ID, by which the next leader
//! detects a retry after a lost response, so nothing is stored twice. A publisher gets an error only for a message that
//! is certainly not stored.

use std::time::Duration;

use bytes::Bytes;
use consensus::NodeId;
use jetstream::ApiError;
use jetstream::fast::Place;
use replicas::bus::Incoming;
use replicas::env::Env;
use replicas::leader::LocalStream;
use replicas::peer::{BatchId, Forwarded, rpc};
use replicas::replica::Replica;
use tokio::time::Instant;

use super::{offer, retry};

/// How long to wait for the next leader.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Forwards what was deferred, or puts it into this replica's own inbox if it leads again.
pub(crate) async fn forward(env: &Env, local: &LocalStream, in_doubt: &mut Option<NodeId>) {
    let deadline = Instant::now() + WAIT_MAX;
    while let Some((id, messages)) = local.replica.next_deferred() {
        // The last known leader may be this replica, although it has stepped down.
        let is_leading = |node: &NodeId| local.replica.is_leader() || *node != env.node();
        let is_over = match local.replica.leader().filter(is_leading) {
            None => false,
            // A server that did not respond may have the batch, so no other may get it.
            Some(leader) if in_doubt.is_some_and(|asked| asked != leader) => true,
            Some(leader) if leader == env.node() => accept(local, None, &messages),
            Some(leader) => {
                let request = rpc::ForwardPublishes {
                    group: local.replica.id(),
                    batch: Some(id),
                    messages: messages.clone(),
                };
                let earlier = in_doubt.replace(leader);
                let answer = offer(env, leader, request).await;
                if answer.is_some() {
                    *in_doubt = earlier;
                }
                answer == Some(true)
            }
        };
        if !is_over && retry(deadline).await {
            continue;
        }
        if in_doubt.take().is_none() && !is_over {
            refuse(&local.replica, &messages, ApiError::CLUSTER_NOT_AVAIL);
        }
        local.replica.pop_deferred();
    }
}

/// Queues forwarded publishes as if they came from their publishers, and ignores a duplicate batch. Returns false
/// unless this replica leads.
pub(crate) fn accept(local: &LocalStream, id: Option<BatchId>, messages: &[Forwarded]) -> bool {
    let Some(leadership) = local.leadership() else {
        return false;
    };
    if id.is_some_and(|id| !local.replica.accept_forwarded(id)) {
        return true;
    }
    let (replica, account) = (&local.replica, local.replica.account());
    let numbered = messages.iter().enumerate();
    for (at, message) in numbered.filter(|(_, message)| !may_end_batch(message)) {
        let message = Incoming::from_forwarded(message, &account);
        let publish = || leadership.inbox.publish(&message);
        match leadership.order.hand_over(&message, publish) {
            Some(Ok(())) => {}
            None => refuse(replica, &messages[at..=at], ApiError::CLUSTER_NOT_AVAIL),
            Some(Err(reason)) => {
                let rest = &messages[at..];
                refuse(replica, rest, replica.refusal(reason, rest.len()));
                break;
            }
        }
    }
    true
}

/// Sends an error to the publishers, except for fast batches. Their own protocol reports gaps, and an error would end
/// the batch.
fn refuse(replica: &Replica, messages: &[Forwarded], error: ApiError) {
    let replies = messages
        .iter()
        .filter_map(|message| message.reply.as_deref())
        .filter(|reply| Place::parse(reply).is_none());
    replica.refuse(replies.map(Bytes::copy_from_slice), error);
}

/// Whether a message belongs to a fast batch that tolerates gaps. Later messages may have overtaken it, and a gap is
/// better than a message out of order, which would end the batch.
fn may_end_batch(message: &Forwarded) -> bool {
    let reply = message.reply.as_deref().unwrap_or_default();
    Place::parse(reply).is_some_and(|place| place.takes_gaps)
}
