//! Publishes that a leader could not get into the log, until they are forwarded to the next one.

use std::collections::VecDeque;

use bytes::Bytes;
use jetstream::ApiError;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Replica;
use super::acks::publish_reply;
use super::batch::PublishBatch;
use crate::bus::Outgoing;
use crate::peer::{BatchId, Forwarded};

/// The maximum number of waiting batches. Further ones are refused.
const WAITING_MAX: usize = 256;
/// How many forwarded batches a leader remembers, to detect duplicates.
const ACCEPTED_MAX: usize = 1024;

#[derive(Default)]
pub struct Unproposed {
    /// The number of the first batch, and the batches.
    waiting: Mutex<(u64, VecDeque<PublishBatch>)>,
    /// Wakes the task that forwards them.
    arrived: Notify,
    /// The latest batches that other servers forwarded to this one.
    accepted: Mutex<VecDeque<BatchId>>,
}

impl Unproposed {
    pub fn is_empty(&self) -> bool {
        self.waiting.lock().1.is_empty()
    }

    fn accept(&self, id: BatchId) -> bool {
        let mut accepted = self.accepted.lock();
        if accepted.contains(&id) {
            return false;
        }
        if accepted.len() == ACCEPTED_MAX {
            accepted.pop_front();
        }
        accepted.push_back(id);
        true
    }
}

impl Replica {
    /// A copy of the oldest deferred batch.
    pub fn next_deferred(&self) -> Option<(BatchId, Vec<Forwarded>)> {
        let waiting = self.log.unproposed.waiting.lock();
        let (start, number) = (self.env.options.start_id, waiting.0);
        Some((BatchId { start, number }, copies(waiting.1.front()?)))
    }

    pub fn pop_deferred(&self) {
        let mut waiting = self.log.unproposed.waiting.lock();
        waiting.0 += u64::from(waiting.1.pop_front().is_some());
    }

    /// Returns once another batch has been deferred.
    pub async fn deferred(&self) {
        self.log.unproposed.arrived.notified().await;
    }

    /// Records a forwarded batch. Returns false if it is a duplicate.
    pub fn accept_forwarded(&self, id: BatchId) -> bool {
        self.log.unproposed.accept(id)
    }

    /// Keeps publishes for the next leader.
    pub(crate) fn defer(&self, batch: PublishBatch) {
        let batch = batch.without_retried();
        if batch.publishes.is_empty() {
            return;
        }
        batch.traces.refuse("deferred to the next stream leader");
        let mut waiting = self.log.unproposed.waiting.lock();
        if waiting.1.len() >= WAITING_MAX {
            drop(waiting);
            (self.memory_share()).refuse(budget::Reason::StreamStalled, batch.publishes.len());
            return self.refuse(
                batch.replies.into_iter().flatten(),
                ApiError::CLUSTER_NOT_AVAIL,
            );
        }
        waiting.1.push_back(batch);
        self.log.unproposed.arrived.notify_one();
    }

    /// Tells publishers that their messages are not stored and will not be.
    pub fn refuse(&self, replies: impl Iterator<Item = Bytes>, error: ApiError) {
        if self.assignment.read().config.no_ack {
            return;
        }
        let outcome = Err(error);
        let refusals: Vec<Outgoing> = replies
            .map(|reply| publish_reply(&self.acks, reply, &outcome))
            .collect();
        self.send(&refusals);
    }
}

fn copies(batch: &PublishBatch) -> Vec<Forwarded> {
    let publishes = batch.publishes.iter().zip(&batch.replies);
    let copies = publishes.map(|(publish, reply)| Forwarded {
        subject: publish.subject.to_vec(),
        reply: reply.as_ref().map(|reply| reply.to_vec()),
        headers: publish.headers.to_vec(),
        payload: publish.payload.to_vec(),
    });
    copies.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_that_comes_again_is_known() {
        let known = Unproposed::default();
        let id = |number| BatchId { start: 1, number };
        assert!(known.accept(id(0)));
        assert!(known.accept(BatchId {
            start: 2,
            number: 0
        }));
        assert!(!known.accept(id(0)));
        for number in 1..=ACCEPTED_MAX as u64 {
            assert!(known.accept(id(number)));
        }
        assert_eq!(known.accepted.lock().len(), ACCEPTED_MAX);
    }
}
