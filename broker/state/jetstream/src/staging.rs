//! Buffers the messages of atomic batches on the leader until their commit.
//!
//! An uncommitted batch exists only in the leader's memory. At its commit, all of its messages go into the stream's log
//! as one command. A leader change loses the whole batch, and the publisher then gets an "incomplete" error at the
//! commit.

use std::collections::HashMap;

use bytes::Bytes;
use wire::headers::{Builder, get_number};

use crate::api::{demands_higher_level, without_demand};
use crate::command::{BatchBounds, Publish};
use crate::error::ApiError;

/// Most bytes of one batch.
pub const MAX_BATCH_BYTES: usize = 32 * 1024 * 1024;
/// Most bytes of all waiting batches of one stream.
pub const MAX_BYTES: usize = 128 * 1024 * 1024;
/// Longest id of a batch, bytes.
const MAX_ID_BYTES: usize = 64;

pub const BATCH_ID: &str = "Nats-Batch-Id";
pub const BATCH_SEQUENCE: &str = "Nats-Batch-Sequence";
const BATCH_COMMIT: &str = "Nats-Batch-Commit";

/// The result of adding a message to an atomic batch.
#[derive(Debug, PartialEq)]
pub enum Outcome {
    /// The message waits for the commit.
    Staged,
    /// The message is refused. If it belonged to a waiting batch, that batch is abandoned for this
    /// reason.
    Refused {
        error: ApiError,
        abandoned: Option<Abandoned>,
    },
    /// The message commits its batch, which must now be stored.
    Committed { id: String, messages: Vec<Publish> },
}

/// A batch that will not be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Abandoned {
    pub id: String,
    /// `timeout`, `large`, `incomplete` or `unsupported`.
    pub reason: &'static str,
}

/// The waiting batches of one stream.
#[derive(Debug, Default)]
pub struct Staging {
    batches: HashMap<String, Batch>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Batch {
    messages: Vec<Publish>,
    /// How many of the first messages have a buffer of their own.
    detached_count: usize,
    bytes: usize,
    /// The batch is abandoned if no message arrives by this time, in nanoseconds since 1970.
    deadline_ns: i64,
}

/// The error for a refused message, and its effect on the message's batch.
enum Refusal {
    /// Only this message is refused. Its batch, if there is one, is unaffected.
    Message(ApiError),
    /// The message's whole batch is refused.
    Batch(ApiError),
    /// The message's whole batch is refused, and an advisory gives this reason.
    Abandoned(ApiError, &'static str),
}

impl Refusal {
    const INCOMPLETE: Refusal =
        Refusal::Abandoned(ApiError::ATOMIC_PUBLISH_INCOMPLETE_BATCH, "incomplete");

    fn too_large(limit: usize) -> Refusal {
        Refusal::Abandoned(ApiError::atomic_publish_too_large_batch(limit), "large")
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Commit {
    No,
    WithThis,
    WithoutThis,
}

/// A message's stated position in its batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub batch: String,
    /// The message's index in the batch, starting at 0.
    pub position: usize,
}

impl Place {
    pub fn of(message: &Publish) -> Place {
        let id = header(message, BATCH_ID).unwrap_or_default();
        let sequence = get_number(&message.headers, BATCH_SEQUENCE).unwrap_or(0u64);
        Place {
            batch: String::from_utf8_lossy(id).into_owned(),
            position: usize::try_from(sequence.saturating_sub(1)).unwrap_or(usize::MAX),
        }
    }
}

/// Whether a publish belongs to a batch.
pub fn is_batched(message: &Publish) -> bool {
    !message.headers.is_empty() && header(message, BATCH_ID).is_some()
}

impl Staging {
    /// Adds a message to its batch. A batch may have at most `messages_max` messages.
    pub fn accept(
        &mut self,
        now_ns: i64,
        bounds: &BatchBounds,
        messages_max: usize,
        message: Publish,
    ) -> Outcome {
        let id = String::from_utf8_lossy(header(&message, BATCH_ID).unwrap_or_default());
        let id = id.into_owned();
        let refused = |error, abandoned| Outcome::Refused { error, abandoned };
        match self.add(now_ns, &id, bounds, messages_max, message) {
            Ok(None) => Outcome::Staged,
            Ok(Some(messages)) => Outcome::Committed { id, messages },
            Err(Refusal::Message(error)) => refused(error, None),
            Err(Refusal::Batch(error)) => {
                self.remove(&id);
                refused(error, None)
            }
            Err(Refusal::Abandoned(error, reason)) => {
                self.remove(&id);
                refused(error, Some(Abandoned { id, reason }))
            }
        }
    }

    /// Copies the messages that have begun to wait since the last call, so that they do not keep their receive buffers
    /// alive. Call it after accepting the messages that arrived together.
    pub fn detach(&mut self) {
        for batch in self.batches.values_mut() {
            for message in &mut batch.messages[batch.detached_count..] {
                *message = detached(message);
            }
            batch.detached_count = batch.messages.len();
        }
    }

    /// Whether an uncommitted batch has this ID.
    pub fn contains(&self, id: &str) -> bool {
        self.batches.contains_key(id)
    }

    /// The size of all waiting messages.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of uncommitted batches.
    pub fn len(&self) -> usize {
        self.batches.len()
    }

    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Abandons the batches that have been idle for too long.
    pub fn expire(&mut self, now_ns: i64) -> Vec<Abandoned> {
        let is_idle = |_: &String, batch: &mut Batch| batch.deadline_ns <= now_ns;
        let abandoned = self.batches.extract_if(is_idle).map(|(id, batch)| {
            self.bytes -= batch.bytes;
            let reason = "timeout";
            Abandoned { id, reason }
        });
        abandoned.collect()
    }

    /// The next time at which [`expire`](Staging::expire) must be called.
    pub fn next_deadline(&self) -> Option<i64> {
        self.batches.values().map(|batch| batch.deadline_ns).min()
    }

    /// Drops all batches. Call it when the stream no longer allows atomic batches.
    pub fn clear(&mut self) {
        *self = Staging::default();
    }

    /// Adds a message to its batch. Returns the complete batch if the message commits it.
    fn add(
        &mut self,
        now_ns: i64,
        id: &str,
        bounds: &BatchBounds,
        messages_max: usize,
        mut message: Publish,
    ) -> Result<Option<Vec<Publish>>, Refusal> {
        if id.len() > MAX_ID_BYTES {
            let error = ApiError::ATOMIC_PUBLISH_INVALID_BATCH_ID;
            return Err(Refusal::Message(error));
        }
        let sequence = get_number::<u64>(&message.headers, BATCH_SEQUENCE)
            .ok_or(Refusal::Message(ApiError::ATOMIC_PUBLISH_MISSING_SEQ))?;
        let commit = commit(&message);
        let is_part = commit != Some(Commit::WithoutThis);
        let is_too_large = sequence.saturating_sub(u64::from(!is_part)) > messages_max as u64;
        if !self.batches.contains_key(id) {
            self.begin(id, sequence, bounds)
                .map_err(|error| match is_too_large {
                    true => {
                        Refusal::Message(ApiError::atomic_publish_too_large_batch(messages_max))
                    }
                    false => Refusal::Message(error),
                })?;
        }
        let commit = commit.ok_or(Refusal::Batch(
            ApiError::ATOMIC_PUBLISH_INVALID_BATCH_COMMIT,
        ))?;
        if demands_higher_level(&message.headers) {
            let error = ApiError::REQUIRED_API_LEVEL;
            return Err(Refusal::Abandoned(error, "unsupported"));
        }
        let batch = self.batches.get_mut(id).ok_or(Refusal::INCOMPLETE)?;
        if sequence != batch.messages.len() as u64 + 1 || sequence == 1 && !is_part {
            return Err(Refusal::INCOMPLETE);
        }
        if is_too_large {
            return Err(Refusal::too_large(messages_max));
        }
        batch.deadline_ns = now_ns.saturating_add(bounds.idle_ns);
        if is_part {
            if let Some(headers) = without_demand(&message.headers) {
                message.headers = headers;
            }
            let size = message.size();
            batch.bytes += size;
            self.bytes += size;
            batch.messages.push(message);
            if batch.bytes > MAX_BATCH_BYTES || self.bytes > MAX_BYTES {
                return Err(Refusal::too_large(MAX_BATCH_BYTES));
            }
        }
        if commit == Commit::No {
            return Ok(None);
        }
        let mut messages = self
            .remove(id)
            .map(|batch| batch.messages)
            .unwrap_or_default();
        if !is_part {
            mark_committed(messages.last_mut().ok_or(Refusal::INCOMPLETE)?);
        }
        Ok(Some(messages))
    }

    /// Starts a new batch. Fails unless `sequence` is 1 and the stream is below its limit on open batches.
    fn begin(&mut self, id: &str, sequence: u64, bounds: &BatchBounds) -> Result<(), ApiError> {
        if sequence != 1 {
            return Err(ApiError::ATOMIC_PUBLISH_INCOMPLETE_BATCH);
        }
        if self.batches.len() as u64 >= bounds.count {
            return Err(ApiError::ATOMIC_PUBLISH_TOO_MANY_INFLIGHT);
        }
        self.batches.insert(id.to_owned(), Batch::default());
        Ok(())
    }

    fn remove(&mut self, id: &str) -> Option<Batch> {
        let batch = self.batches.remove(id)?;
        self.bytes -= batch.bytes;
        Some(batch)
    }
}

/// Parses the `Nats-Batch-Commit` header; `None` if its value is invalid.
fn commit(message: &Publish) -> Option<Commit> {
    match wire::headers::get(&message.headers, BATCH_COMMIT) {
        None => Some(Commit::No),
        Some(b"1") => Some(Commit::WithThis),
        Some(b"eob") => Some(Commit::WithoutThis),
        Some(_) => None,
    }
}

/// Adds the commit header to a batch's last message. This is needed after an `eob` commit, whose own message is not
/// stored.
fn mark_committed(message: &mut Publish) {
    let headers = Builder::extending(&message.headers).add(BATCH_COMMIT, "1");
    message.headers = Bytes::from(headers.build());
}

/// Copies a message into a buffer of its own.
fn detached(message: &Publish) -> Publish {
    let parts = [&message.subject[..], &message.headers, &message.payload];
    let mut whole = Bytes::from(parts.concat());
    Publish {
        subject: whole.split_to(message.subject.len()),
        headers: whole.split_to(message.headers.len()),
        payload: whole,
    }
}

fn header<'a>(message: &'a Publish, name: &str) -> Option<&'a [u8]> {
    wire::headers::get(&message.headers, name).filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUNDS: BatchBounds = BatchBounds {
        count: 3,
        idle_ns: 10,
    };

    fn message(id: &str, sequence: &str, commit: &str) -> Publish {
        let mut headers = Builder::new()
            .add(BATCH_ID, id)
            .add("Nats-Batch-Sequence", sequence);
        if !commit.is_empty() {
            headers = headers.add(BATCH_COMMIT, commit.trim());
        }
        Publish {
            subject: Bytes::from_static(b"a"),
            headers: headers.build().into(),
            payload: Bytes::from_static(b"x"),
        }
    }

    impl Staging {
        /// Takes a message of a batch that may have four.
        fn take(&mut self, now_ns: i64, message: Publish) -> Outcome {
            self.accept(now_ns, &BOUNDS, 4, message)
        }
    }

    fn refusal(outcome: Outcome) -> (u16, Option<&'static str>) {
        match outcome {
            Outcome::Refused { error, abandoned } => {
                (error.err_code, abandoned.map(|abandoned| abandoned.reason))
            }
            other => panic!("not refused: {other:?}"),
        }
    }

    #[test]
    fn only_a_message_that_has_to_wait_is_copied() {
        let mut staging = Staging::default();
        let sent = [("1", ""), ("2", ""), ("3", "1")].map(|(n, commit)| message("a", n, commit));
        staging.take(0, sent[0].clone());
        staging.detach();
        assert!(sent[0].headers.is_unique());
        let copy = staging.batches["a"].messages[0].headers.clone();
        staging.detach();
        staging.take(0, sent[1].clone());
        let Outcome::Committed { messages, .. } = staging.take(0, sent[2].clone()) else {
            panic!("not committed");
        };
        assert_eq!(messages, sent);
        let expected = [&copy, &sent[1].headers, &sent[2].headers];
        for (stored, headers) in messages.iter().zip(expected) {
            assert_eq!(stored.headers.as_ptr(), headers.as_ptr());
        }
    }

    #[test]
    fn a_batch_is_complete_with_its_commit() {
        let mut staging = Staging::default();
        assert_eq!(staging.take(0, message("b", "1", "")), Outcome::Staged);
        let Outcome::Committed { id, messages } = staging.take(0, message("b", "2", "1")) else {
            panic!("the batch is complete");
        };
        assert_eq!((id.as_str(), messages.len()), ("b", 2));
        assert_eq!(staging.next_deadline(), None);
    }

    #[test]
    fn an_end_of_batch_is_no_part_of_it() {
        let mut staging = Staging::default();
        for sequence in ["1", "2", "3", "4"] {
            staging.take(0, message("b", sequence, ""));
        }
        let Outcome::Committed { messages, .. } = staging.take(0, message("b", "5", "eob")) else {
            panic!("the batch is complete");
        };
        assert_eq!(messages.len(), 4);
        assert_eq!(header(&messages[3], BATCH_COMMIT), Some(&b"1"[..]));
        let alone = staging.take(0, message("c", "1", "eob"));
        assert_eq!(refusal(alone), (10176, Some("incomplete")));
    }

    #[test]
    fn a_batch_with_a_gap_or_a_broken_commit_is_given_up() {
        let mut staging = Staging::default();
        for (sequence, commit, expected) in [
            ("3", "", (10176, Some("incomplete"))),
            ("1", "", (10176, Some("incomplete"))),
            ("2", "2", (10200, None)),
            ("2", " ", (10200, None)),
        ] {
            staging.take(0, message("b", "1", ""));
            let refused = staging.take(0, message("b", sequence, commit));
            assert_eq!(refusal(refused), expected);
            let later = staging.take(0, message("b", "2", "1"));
            assert_eq!(refusal(later), (10176, None));
        }
        let later = staging.take(0, message("b", "5", "1"));
        assert_eq!(refusal(later), (10199, None));
    }

    #[test]
    fn a_message_without_a_place_changes_no_batch() {
        let mut staging = Staging::default();
        staging.take(0, message("b", "1", ""));
        assert_eq!(
            refusal(staging.take(0, message("b", "z", ""))),
            (10175, None)
        );
        let long = "x".repeat(65);
        assert_eq!(
            refusal(staging.take(0, message(&long, "1", ""))),
            (10179, None)
        );
        let last = staging.take(0, message("b", "2", "1"));
        assert!(matches!(last, Outcome::Committed { .. }));
    }

    #[test]
    fn an_api_level_is_demanded_and_not_stored() {
        let demanding = |level: &str| {
            let mut message = message("b", "1", "1");
            let headers = Builder::extending(&message.headers);
            let headers = headers.add("Nats-Required-Api-Level", level).build();
            message.headers = headers.into();
            message
        };
        let mut staging = Staging::default();
        let refused = staging.take(0, demanding("99"));
        assert_eq!(refusal(refused), (10185, Some("unsupported")));
        let Outcome::Committed { messages, .. } = staging.take(0, demanding("1")) else {
            panic!("the batch is complete");
        };
        assert_eq!(messages, [message("b", "1", "1")]);
    }

    #[test]
    fn waiting_batches_are_bounded_in_number_bytes_and_time() {
        let mut staging = Staging::default();
        for id in ["1", "2", "3"] {
            staging.take(5, message(id, "1", ""));
        }
        assert_eq!(refusal(staging.take(5, message("b", "1", "1"))).0, 10210);
        assert!(staging.expire(14).is_empty());
        let given_up = staging.expire(15);
        assert_eq!(given_up.len(), 3);
        assert!(given_up.iter().all(|batch| batch.reason == "timeout"));
        assert_eq!(staging.bytes, 0);
        for sequence in ["1", "2", "3", "4"] {
            staging.take(0, message("b", sequence, ""));
        }
        let fifth = staging.take(0, message("b", "5", ""));
        assert_eq!(refusal(fifth), (10199, Some("large")));
        let mut large = message("b", "1", "");
        large.payload = vec![0; MAX_BATCH_BYTES].into();
        assert_eq!(refusal(staging.take(0, large)), (10199, Some("large")));
        assert_eq!(staging.bytes, 0);
    }
}
