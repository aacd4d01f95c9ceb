//! Fast batches: each message is stored on arrival, and the publisher gets periodic acks.
//!
//! A message's reply subject identifies its batch; see [`crate::fast`]. The progress of each batch is replicated state,
//! so batches continue under the next leader.

mod batches;

use std::borrow::Cow;

use super::StreamMachine;
use super::effect::{Changes, Effect};
use super::publish::Origin;
use crate::api::publish::{BatchReply, PubAck};
use crate::api::{demands_higher_level, without_demand};
use crate::command::{BatchBounds, Publish};
use crate::error::ApiError;
use crate::fast::Place;

pub(super) use batches::Batches;

/// Longest id of a batch, bytes.
const MAX_ID_BYTES: usize = 64;

impl StreamMachine {
    /// Publishes a list of messages. Those with a non-empty entry in `replies` belong to fast batches.
    pub(super) fn publish_in_batches(
        &mut self,
        messages: &[Publish],
        replies: &[bytes::Bytes],
        bounds: &BatchBounds,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<(), messages::Error> {
        let mut told = Vec::new();
        for (position, (message, reply)) in messages.iter().zip(replies).enumerate() {
            if reply.is_empty() {
                self.publish_alone(position, message, changes, effects)?;
                continue;
            }
            let outcome =
                self.publish_in_batch(message, reply, bounds, &mut told, changes, effects)?;
            effects.push(Effect::Judged { position, outcome });
            let told = told.drain(..);
            effects.extend(told.map(|reply| Effect::BatchTold { position, reply }));
        }
        Ok(())
    }

    /// For each open batch, the reply subject and the reply that lets its waiting publisher
    /// continue.
    pub fn open_batches(&self) -> impl Iterator<Item = (&[u8], BatchReply)> {
        self.batches.greetings()
    }

    /// The number of open fast batches.
    pub fn open_batch_count(&self) -> usize {
        self.batches.len()
    }

    fn publish_in_batch(
        &mut self,
        message: &Publish,
        reply: &[u8],
        bounds: &BatchBounds,
        told: &mut Vec<BatchReply>,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<Result<PubAck, ApiError>, messages::Error> {
        let place = match self.admit(message, reply, bounds, told) {
            Ok(Some(place)) => place,
            // The message only controlled its batch, and is not stored.
            Ok(None) => return Ok(Ok(PubAck::default())),
            Err(error) => {
                told.push(BatchReply::End(Err(error.clone())));
                return Ok(Err(error));
            }
        };
        let message = match without_demand(&message.headers) {
            None => Cow::Borrowed(message),
            Some(headers) => Cow::Owned(Publish {
                headers,
                ..message.clone()
            }),
        };
        let outcome = self.outcome(&message, Origin::FastBatch, changes, effects)?;
        self.batches.note(&place, &outcome, told);
        Ok(outcome)
    }

    /// Finds the message's batch, or begins it. `None` if there is nothing to store.
    fn admit<'a>(
        &mut self,
        message: &Publish,
        reply: &'a [u8],
        bounds: &BatchBounds,
        told: &mut Vec<BatchReply>,
    ) -> Result<Option<Place<'a>>, ApiError> {
        self.check_stream(message)?;
        if !self.config.allow_batched {
            return Err(ApiError::BATCH_PUBLISH_DISABLED);
        }
        let place = Place::parse(reply).ok_or(ApiError::BATCH_PUBLISH_INVALID_PATTERN)?;
        if place.id.len() > MAX_ID_BYTES {
            return Err(ApiError::BATCH_PUBLISH_INVALID_BATCH_ID);
        }
        self.batches.find_or_begin(&place, bounds)?;
        if demands_higher_level(&message.headers) {
            self.batches.remove(place.id);
            return Err(ApiError::REQUIRED_API_LEVEL);
        }
        let deadline_ns = self.now_ns().saturating_add(bounds.idle_ns);
        let is_next = self.batches.arrive(&place, reply, deadline_ns, told);
        Ok(is_next.then_some(place))
    }
}
