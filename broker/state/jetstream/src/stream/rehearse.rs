//! A dry run of a publish, for a message that is traced but not delivered.

use bytes::Bytes;

use super::StreamMachine;
use super::ahead::Ahead;
use super::publish::{Origin, Refusal, Seen};
use crate::api::publish::PubAck;
use crate::command::Publish;
use crate::error::ApiError;
use crate::staging;

impl StreamMachine {
    /// The ack that a message would get if it were published now. Nothing changes. A message of an atomic batch is
    /// validated as if it were the first of its batch.
    ///
    /// # Errors
    /// The error that the publisher would get.
    pub fn rehearse(&self, message: &Publish) -> Result<PubAck, ApiError> {
        if self.accepts_as_touch(message) {
            return match self.validate_touch(message) {
                Ok(touch) => Ok(touch.ack()),
                Err(Refusal::Rule(error)) => Err(error),
                Err(Refusal::Store(error)) => Err(ApiError::stream_store_failed(error)),
            };
        }
        let ahead = match self.config.allow_atomic && staging::is_batched(message) {
            true => Ahead::of_batch(),
            false => Ahead::default(),
        };
        match self.judge(message, Origin::Client, &ahead) {
            Ok(Ok(_)) => Ok(PubAck {
                seq: self.store.last_seq() + 1,
                ..PubAck::default()
            }),
            Ok(Err(Seen(seq))) => Ok(PubAck {
                seq,
                duplicate: true,
                ..PubAck::default()
            }),
            Err(Refusal::Rule(error)) => Err(error),
            Err(Refusal::Store(error)) => Err(ApiError::stream_store_failed(error)),
        }
    }

    /// Applies the stream's subject transform to `published`, for the message that gets the sequence `seq`.
    pub fn kept_subject(&self, published: &Bytes, seq: u64) -> Bytes {
        let Some(transform) = &self.transform else {
            return published.clone();
        };
        transform
            .apply(published, seq.saturating_sub(1))
            .map_or_else(|| published.clone(), Bytes::from)
    }
}
