//! A consumer's dead-letter stream, and the termination reason that is kept for it.

use super::{AckPolicy, ConsumerConfig};
use crate::config::StreamConfig;
use crate::error::ApiError;
pub use crate::keys::{
    DEAD_LETTER_EXPIRED as EXPIRED_KEY, DEAD_LETTER_STREAM as TARGET_KEY,
    DEAD_LETTERS_FROM as ORIGINS_KEY,
};

pub const ANY_STREAM: &str = "*";

/// Longest termination reason that is kept, bytes.
pub const MAX_DETAIL_BYTES: usize = 1024;

/// Longest name of a stream, bytes.
const MAX_NAME_BYTES: usize = 255;

impl ConsumerConfig {
    /// The consumer's dead-letter stream. The key is ignored without explicit acks, because an older release may have
    /// stored it with any ack policy.
    pub fn dead_letter_stream(&self) -> Option<&str> {
        let target = self.metadata.get(TARGET_KEY)?;
        (self.ack_policy == AckPolicy::Explicit).then_some(target)
    }

    /// Whether a message that expires unfinished becomes a dead letter. The key has no effect without a dead-letter stream.
    pub fn dead_letters_expired(&self) -> bool {
        let is_set = self
            .metadata
            .get(EXPIRED_KEY)
            .is_some_and(|it| it == "true");
        is_set && self.dead_letter_stream().is_some()
    }

    pub fn check_dead_letter_stream(&self, origin: &str) -> Result<(), ApiError> {
        let expired = self.metadata.get(EXPIRED_KEY);
        if expired.is_some_and(|value| value != "true" && value != "false") {
            return Err(refusal(format!(
                "metadata {EXPIRED_KEY} must be true or false"
            )));
        }
        let Some(target) = self.metadata.get(TARGET_KEY) else {
            return Ok(());
        };
        let is_illegal = |c: char| c.is_whitespace() || c.is_control() || ".*>/\\".contains(c);
        let problem =
            if target.is_empty() || target.len() > MAX_NAME_BYTES || target.contains(is_illegal) {
                "must be a stream name"
            } else if target == origin {
                "must not be the consumer's own stream"
            } else if self.ack_policy != AckPolicy::Explicit {
                "requires the ack policy explicit"
            } else {
                return Ok(());
            };
        Err(refusal(format!("metadata {TARGET_KEY} {problem}")))
    }
}

impl StreamConfig {
    /// The streams whose dead letters it accepts; may include [`ANY_STREAM`].
    pub fn dead_letter_origins(&self) -> impl Iterator<Item = &str> {
        let lists = self.metadata.get(ORIGINS_KEY).into_iter();
        lists.flat_map(|list| list.split(',')).map(str::trim)
    }

    /// Fails if this stream cannot take dead letters from the stream `origin`.
    pub fn check_dead_letters_from(&self, origin: &str) -> Result<(), ApiError> {
        let mut origins = self.dead_letter_origins();
        if !origins.any(|name| name == origin || name == ANY_STREAM) {
            return Err(refusal(format!(
                "the stream does not accept dead letters from {origin}; add that name to its metadata {ORIGINS_KEY}"
            )));
        }
        match (&self.mirror, self.sealed) {
            (Some(_), _) => Err(refusal("a mirror cannot store dead letters")),
            (_, true) => Err(ApiError::STREAM_SEALED),
            _ => Ok(()),
        }
    }
}

/// An error about dead letters, for which the protocol has no code of its own.
pub fn refusal(why: impl std::fmt::Display) -> ApiError {
    ApiError {
        code: 400,
        ..ApiError::stream_general_error(why)
    }
}

/// A client's termination reason as a header value: one line of UTF-8, at most [`MAX_DETAIL_BYTES`] long.
pub fn detail(reason: &[u8]) -> String {
    let head = &reason[..reason.len().min(MAX_DETAIL_BYTES)];
    let mut text = String::from_utf8_lossy(head).replace(char::is_control, " ");
    text.truncate(text.floor_char_boundary(MAX_DETAIL_BYTES));
    text.trim().to_owned()
}
