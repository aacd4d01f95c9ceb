//! Keeps a failed upload from replacing an object.
//!
//! A client publishes an object's chunks and then its metadata, which replaces that of the previous version. Some
//! clients do not wait for the chunks' acks, so the metadata follows even if a chunk was refused or lost.

use serde::Deserialize;

use super::StreamMachine;
use super::effect::{Changes, Effect};
use crate::command::Publish;
use crate::error::ApiError;

const NOT_REPLACED: &str = "object not replaced";

#[derive(Deserialize)]
struct Metadata {
    /// The last token of the chunks' subject.
    nuid: String,
    /// Zero for a link.
    chunks: u64,
    #[serde(default)]
    deleted: bool,
}

/// The name of the object store, if the message is an object's metadata.
pub fn metadata_bucket(message: &Publish) -> Option<&str> {
    let rest = message.subject.strip_prefix(b"$O.")?;
    let (bucket, rest) = str::from_utf8(rest).ok()?.split_once('.')?;
    rest.starts_with("M.").then_some(bucket)
}

/// Whether a publish was refused because its object lacks chunks.
pub fn is_incomplete_error(error: &ApiError) -> bool {
    error.description.starts_with(NOT_REPLACED)
}

impl StreamMachine {
    pub(super) fn publish_objects(
        &mut self,
        messages: &[Publish],
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<(), messages::Error> {
        for (position, message) in messages.iter().enumerate() {
            match self.incomplete_replacement(message).map(Err) {
                Some(outcome) => effects.push(Effect::Published { position, outcome }),
                None => self.publish_alone(position, message, changes, effects)?,
            }
        }
        Ok(())
    }

    /// The error for a message that would replace an object with one that lacks chunks.
    fn incomplete_replacement(&self, message: &Publish) -> Option<ApiError> {
        let bucket = metadata_bucket(message)?;
        if self.config.name.strip_prefix("OBJ_") != Some(bucket)
            || self.live_count(&message.subject) == 0
        {
            return None;
        }
        let Metadata {
            nuid,
            chunks,
            deleted,
        } = serde_json::from_slice(&message.payload).ok()?;
        let subject = self.stored_subject(&format!("$O.{bucket}.C.{nuid}").into());
        let stored = self.live_count(&subject);
        (stored < chunks && !deleted).then(|| {
            ApiError::stream_store_failed(format_args!(
                "{NOT_REPLACED}: only {stored} of its {chunks} chunks are stored"
            ))
        })
    }
}
