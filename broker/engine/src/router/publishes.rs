//! Forwards publishes that a leader could not get into its log to the next leader.
//!
//! Only what was refused or never proposed is forwarded, and each batch has an id by which the next leader recognises it
//! when its answer got lost. So nothing is stored twice. A publisher gets an error only for what is certainly not stored.

use std::time::Duration;

use bytes::Bytes;
use jetstream::ApiError;
use jetstream::fast::Place;
use replicas::leader::LocalStream;
use replicas::peer::{BatchId, Forwarded, rpc};
use replicas::replica::Replica;
use tokio::time::Instant;

use super::lookup::stream_leader;
use super::{offer, retry};

/// How long the next leader is looked for.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Forwards what was deferred, or puts it into this replica's own inbox if it leads again.
pub async fn forward(local: &LocalStream, in_doubt: &mut Option<consensus::NodeId>) {
    let deadline = Instant::now() + WAIT_MAX;
    while let Some((number, messages)) = local.replica.log.unproposed.front() {
        let batch = Some(BatchId {
            start: local.replica.env.options.start_id,
            number,
        });
        let is_over = match stream_leader(&local.replica) {
            None => false,
            // A server that did not respond may have the batch, so no other may get it.
            Some(leader) if in_doubt.is_some_and(|asked| asked != leader) => true,
            Some(leader) if leader == local.replica.env.node() => accept(local, None, &messages),
            Some(leader) => {
                let group = local.replica.assignment.read().group;
                let earlier = in_doubt.replace(leader);
                let answer = offer(
                    &local.replica.env,
                    leader,
                    rpc::ForwardPublishes {
                        group,
                        batch,
                        messages: messages.clone(),
                    },
                )
                .await;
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
        local.replica.log.unproposed.pop();
    }
}

/// Waits until the leader that has succeeded this replica takes publishes, or until it is not looked for any more.
pub async fn until_successor_serves(local: &LocalStream) {
    let (deadline, group) = (
        Instant::now() + WAIT_MAX,
        local.replica.assignment.read().group,
    );
    while !local.replica.has_ended() {
        // Only a leader that serves accepts a batch, even an empty one.
        let probe = rpc::ForwardPublishes {
            group,
            batch: None,
            messages: Vec::new(),
        };
        let serves = match local.replica.group().and_then(|group| group.leader()) {
            Some(leader) if leader == local.replica.env.node() => local.leadership().is_some(),
            Some(leader) => offer(&local.replica.env, leader, probe).await == Some(true),
            None => false,
        };
        if serves || !retry(deadline).await {
            return;
        }
    }
}

/// Takes forwarded publishes as if they came from their publishers, unless the batch came before; false
/// unless this replica leads.
pub fn accept(local: &LocalStream, id: Option<BatchId>, messages: &[Forwarded]) -> bool {
    let Some(leadership) = local.leadership() else {
        return false;
    };
    if id.is_some_and(|id| !local.replica.log.unproposed.accept(id)) {
        return true;
    }
    let account = local.replica.account();
    for (at, message) in messages
        .iter()
        .enumerate()
        .filter(|(_, message)| !may_end_batch(message))
    {
        let message = message.as_incoming(&account);
        match leadership
            .order
            .hand_over(&message, || leadership.inbox.publish(&message))
        {
            Some(Ok(())) => {}
            None => refuse(
                &local.replica,
                &messages[at..=at],
                ApiError::CLUSTER_NOT_AVAIL,
            ),
            Some(Err(reason)) => {
                refuse(
                    &local.replica,
                    &messages[at..],
                    local.replica.refusal(reason, messages.len() - at),
                );
                break;
            }
        }
    }
    true
}

/// A fast batch learns of its gaps by its own protocol, and would end on an error.
fn refuse(replica: &Replica, messages: &[Forwarded], error: ApiError) {
    let replies = messages
        .iter()
        .filter_map(|message| message.reply.as_deref())
        .filter(|reply| Place::parse(reply).is_none());
    replica.refuse(replies.map(Bytes::copy_from_slice), error);
}

/// Whether later messages of the same fast batch may have come first, and their publisher takes gaps. It
/// rather has one than a batch that ends because its messages are out of order.
fn may_end_batch(message: &Forwarded) -> bool {
    let reply = message.reply.as_deref().unwrap_or_default();
    Place::parse(reply).is_some_and(|place| place.takes_gaps)
}
