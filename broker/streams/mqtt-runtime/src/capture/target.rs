//! Stores a batch of MQTT publishes on the stream's leader. The batch comes from this server or a peer, and passes
//! through the inbox like any publish.

use std::sync::Arc;

use coordination::Registry;
use jetstream::ApiError;
use parking_lot::Mutex;
use replicas::bus::{Follower, Incoming, Kept};
use replicas::peer::rpc::StoreCaptured;
use replicas::replica::batch::place;
use replicas::replica::traces::DUPLICATE;
use tokio::sync::oneshot;

/// `None` if this server does not lead the stream.
pub async fn store(
    registry: &Registry,
    request: &StoreCaptured,
) -> Option<Vec<Result<(), String>>> {
    let mut outcomes = Vec::with_capacity(request.messages.len());
    for decision in enqueue(registry, request)? {
        let Ok(outcome) = decision.await else { break };
        outcomes.push(outcome);
    }
    Some(outcomes)
}

fn enqueue(
    registry: &Registry,
    request: &StoreCaptured,
) -> Option<Vec<oneshot::Receiver<Result<(), String>>>> {
    let local = registry.of_group(request.group)?;
    let (leadership, account) = (local.leadership()?, local.replica.account());
    let decisions = request.messages.iter().map_while(|(message, reply)| {
        // A fast batch does not report the outcome of each message.
        let is_batched = place(message, reply.as_ref()).is_some();
        let incoming = Incoming {
            account: &account,
            subject: &message.subject,
            reply: reply.as_deref().filter(|_| !is_batched),
            headers: &message.headers,
            payload: &message.payload,
            connection: 0,
            trace: None,
        };
        let (sender, decision) = oneshot::channel();
        let observer = Arc::new(Observer(Mutex::new(Some(sender))));
        leadership
            .inbox
            .publish_followed(&incoming, observer)
            .ok()?;
        Some(decision)
    });
    Some(decisions.collect())
}

/// Passes a message's outcome to its writer. It drops the sender without an outcome if the message should be retried.
#[derive(Debug)]
struct Observer(Mutex<Option<oneshot::Sender<Result<(), String>>>>);

impl Follower for Observer {
    fn decided(&self, outcome: Result<Kept<'_>, String>) {
        let Some(sender) = self.0.lock().take() else {
            return;
        };
        let outcome = match outcome {
            Err(reason) if reason == ApiError::CLUSTER_NOT_AVAIL.to_string() => return,
            Err(reason) if reason != DUPLICATE => Err(reason),
            _ => Ok(()),
        };
        sender.send(outcome).ok();
    }

    fn is_retried(&self) -> bool {
        true
    }
}
