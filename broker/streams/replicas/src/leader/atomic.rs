//! Stages the messages of a stream's atomic batches until each batch is committed.

use std::collections::HashMap;
use std::sync::Arc;

use budget::{Holding, Pressure, Purpose, Reason};
use bytes::Bytes;
use jetstream::staging::{Outcome, Place, Staging};
use jetstream::{ApiError, Publish};

use super::outbox::refusal;
use crate::batches::OpenBatches;
use crate::bus::{Follower, Outgoing};
use crate::replica::Replica;
use crate::replica::advisory::batch_abandoned;
use crate::replica::batch::PublishBatch;
use crate::replica::traces::Traces;

/// The size of a stream's open batches that is allowed whatever the pressure on its account.
const STAGED_BYTES_MIN: u64 = 1 << 20;

pub(crate) struct AtomicBatches {
    staging: Staging,
    /// The stream's share of the open batches on this server.
    open: OpenBatches,
    memory: Holding,
    /// The trace followers of the staged messages, by batch ID.
    followers: HashMap<String, Traces>,
}

impl AtomicBatches {
    pub(crate) fn new(replica: &Replica) -> Self {
        AtomicBatches {
            staging: Staging::default(),
            open: replica.env.batches.atomic(&replica.account()),
            memory: replica.memory_share().holding(Purpose::State),
            followers: HashMap::new(),
        }
    }

    /// Stages a message until its batch is complete. Replies and other outgoing messages are added to `out`.
    /// Returns a complete batch with its ID. Its only reply subject is that of the message that committed it.
    pub(crate) fn accept(
        &mut self,
        replica: &Replica,
        message: Publish,
        reply: Option<Bytes>,
        follower: Option<Arc<dyn Follower>>,
        out: &mut Vec<Outgoing>,
    ) -> Option<(String, PublishBatch)> {
        let place = Place::of(&message);
        match self.stage(replica, message) {
            Outcome::Staged => {
                if let Some(follower) = follower {
                    let followers = self.followers.entry(place.batch).or_default();
                    followers.add(place.position, follower);
                }
                out.extend(reply.map(|reply| Outgoing::new(reply, "")));
                None
            }
            Outcome::Refused { error, abandoned } => {
                if error == ApiError::ATOMIC_PUBLISH_TOO_MANY_INFLIGHT {
                    replica.memory_share().refuse(Reason::OpenBatches, 1);
                }
                if let Some(follower) = follower {
                    follower.decided(Err(error.to_string()));
                }
                if !self.staging.contains(&place.batch) {
                    self.refuse_followers(&place.batch, &error.to_string());
                }
                out.extend(reply.map(|reply| refusal(replica, reply, error)));
                if let Some(batch) = abandoned {
                    batch_abandoned(replica, batch);
                }
                None
            }
            Outcome::Committed { id, messages } => {
                let mut traces = self.followers.remove(&id).unwrap_or_default();
                if let Some(follower) = follower {
                    traces.add(place.position, follower);
                }
                let batch = PublishBatch {
                    publishes: messages,
                    replies: vec![reply],
                    traces,
                    ..PublishBatch::default()
                };
                Some((id, batch))
            }
        }
    }

    fn stage(&mut self, replica: &Replica, message: Publish) -> Outcome {
        // An open batch is state. It may replace messages, so it is checked when it is complete.
        let share = replica.memory_share();
        let (pressure, limit) = replica.memory_pressure();
        let bytes_max = match pressure {
            Pressure::None => u64::MAX,
            _ if share.has_overrun_pool() => 0,
            Pressure::Exhausted => (share.pool().free() / 2).max(STAGED_BYTES_MIN),
            Pressure::Critical => STAGED_BYTES_MIN,
        };
        let checked = match self.staging.bytes() as u64 {
            bytes if bytes >= bytes_max => Err(replica.refusal(limit, 1)),
            _ => replica.read(|machine| machine.check_stream(&message)),
        };
        if let Err(error) = checked {
            return Outcome::Refused {
                error,
                abandoned: None,
            };
        }
        let (bounds, messages_max) = (self.open.bounds(), replica.env.batches.messages_max());
        let now_ns = replica.now_ns();
        let outcome = self.staging.accept(now_ns, &bounds, messages_max, message);
        self.report();
        outcome
    }

    /// See [`Staging::detach`].
    pub(crate) fn detach(&mut self) {
        self.staging.detach();
    }

    fn report(&self) {
        self.open.set(self.staging.len());
        self.memory.set(self.staging.bytes() as u64);
    }

    /// The next time at which a staged batch times out.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        self.staging.next_deadline()
    }

    /// Abandons the batches that have timed out.
    pub(crate) fn expire(&mut self, replica: &Replica) {
        if (self.next_deadline()).is_none_or(|due_ns| due_ns > replica.now_ns()) {
            return;
        }
        let abandoned = self.staging.expire(replica.now_ns());
        self.report();
        for batch in abandoned {
            self.refuse_followers(
                &batch.id,
                "atomic batch abandoned: timed out waiting for commit",
            );
            batch_abandoned(replica, batch);
        }
    }

    /// Discards all staged batches, because the stream no longer allows atomic publishes.
    pub(crate) fn clear(&mut self) {
        self.staging.clear();
        self.report();
        self.followers.clear();
    }

    /// Reports to the trace followers of a discarded batch why its messages were not stored.
    fn refuse_followers(&mut self, id: &str, reason: &str) {
        if let Some(followers) = self.followers.remove(id) {
            followers.refuse(reason);
        }
    }
}
