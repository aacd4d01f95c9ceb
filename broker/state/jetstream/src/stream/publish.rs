//! Validates one published message, and applies the effects of storing it.

use std::borrow::Cow;

use bytes::Bytes;
use messages::{Filters, Purge};
use wire::headers::REQUEST_INFO;

use super::StreamMachine;
use super::ahead::Ahead;
use super::counter::{self, Counter};
use super::effect::{Changes, Effect};
use super::headers::{self, PublishHeaders, Ttl};
use super::schedules::{self, Scheduling};
use crate::api::publish::PubAck;
use crate::command::{MAX_HEADER_BYTES, Publish};
use crate::config::Retention;
use crate::decimal::Integer;
use crate::error::ApiError;

/// Why a message is not stored.
pub(super) enum Refusal {
    /// A rule of the stream refused the message. Every replica reaches the same result.
    Rule(ApiError),
    /// The store of this server failed.
    Store(messages::Error),
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Refusal {
        Refusal::Rule(error)
    }
}

impl From<messages::Error> for Refusal {
    fn from(error: messages::Error) -> Refusal {
        match error {
            messages::Error::TooLarge { .. } => {
                Refusal::Rule(ApiError::stream_store_failed("message too large"))
            }
            error => Refusal::Store(error),
        }
    }
}

/// Which older messages a message replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rollup {
    None,
    Subject,
    All,
}

/// Where a message comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Client,
    /// A client, in a fast batch.
    FastBatch,
    /// A stream that this one sources.
    Source,
    /// A schedule of this stream.
    Schedule,
}

impl Origin {
    pub(super) fn is_client(self) -> bool {
        matches!(self, Origin::Client | Origin::FastBatch)
    }
}

/// Marks a duplicate, and holds the sequence of the original message with the same ID.
pub(super) struct Seen(pub(super) u64);

/// A message that may be stored.
pub(super) struct Accepted<'a> {
    pub(super) message: Cow<'a, Publish>,
    /// The subject under which the message is stored, after the stream's transform.
    pub(super) subject: Bytes,
    pub(super) msg_id: Option<Bytes>,
    rollup: Rollup,
    ttl: Ttl,
    /// False if the stream has interest retention and no consumer matches the message, which is then not stored.
    is_wanted: bool,
    /// The bytes that the message adds to the stream.
    pub(super) size: u64,
    /// On a stream of counters, the counter's value after this message.
    pub(super) counter: Option<Counter>,
    value: Option<String>,
    scheduling: Scheduling,
}

impl StreamMachine {
    pub(super) fn publish_batch(
        &mut self,
        messages: &[Publish],
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<(), messages::Error> {
        for (position, message) in messages.iter().enumerate() {
            self.publish_alone(position, message, changes, effects)?;
        }
        Ok(())
    }

    pub(super) fn publish_alone(
        &mut self,
        position: usize,
        message: &Publish,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<(), messages::Error> {
        let outcome = match self.outcome(message, Origin::Client, changes, effects)? {
            Ok(ack) if ack.value.as_deref() == Some("") => Err(ApiError::MESSAGE_COUNTER_BROKEN),
            outcome => outcome,
        };
        effects.push(Effect::Published { position, outcome });
        Ok(())
    }

    /// Publishes a message. The inner error is a refusal by the stream's rules, and the outer one is a failure of the
    /// local store.
    pub(super) fn outcome(
        &mut self,
        message: &Publish,
        origin: Origin,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<Result<PubAck, ApiError>, messages::Error> {
        match self.publish(message, origin, changes, effects) {
            Ok(ack) => Ok(Ok(ack)),
            Err(Refusal::Rule(error)) => Ok(Err(error)),
            Err(Refusal::Store(error)) => Err(error),
        }
    }

    pub(super) fn publish(
        &mut self,
        message: &Publish,
        origin: Origin,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<PubAck, Refusal> {
        if origin == Origin::Client && self.accepts_as_touch(message) {
            return self.touch(message, changes);
        }
        match self.judge(message, origin, &Ahead::default())? {
            Err(Seen(seq)) => Ok(PubAck {
                seq,
                duplicate: true,
                ..PubAck::default()
            }),
            Ok(accepted) => Ok(self.store_accepted(accepted, changes, effects)?),
        }
    }

    /// Applies every rule to a message, without changing anything. `ahead` describes the earlier messages of its batch.
    pub(super) fn judge<'a>(
        &self,
        message: &'a Publish,
        origin: Origin,
        ahead: &Ahead,
    ) -> Result<Result<Accepted<'a>, Seen>, Refusal> {
        let subject = self.stored_subject(&message.subject);
        self.check_stream(message)?;
        let headers = PublishHeaders::parse(&message.headers);
        self.check_features(&headers, message, origin, ahead)?;
        self.check_named_stream(&headers)?;
        self.check_ttl(&headers, origin)?;
        // In a batch or on a replicated stream, check for a duplicate before the expectations, so that a retry is
        // reported as a duplicate.
        let is_seen_first = self.config.num_replicas > 1 || ahead.is_batch();
        if is_seen_first && let Some(seen) = self.seen(&headers, ahead)? {
            return Ok(Err(seen));
        }
        self.check_expectations(&headers, &subject, ahead)?;
        let scheduling = match origin {
            Origin::Client | Origin::FastBatch => self.judge_schedules(&headers, &subject)?,
            Origin::Source | Origin::Schedule => Scheduling::default(),
        };
        if headers.stream_source.is_some() && origin.is_client() {
            return Err(ApiError::MESSAGE_SOURCE_HDR_NOT_ALLOWED.into());
        }
        if !is_seen_first && let Some(seen) = self.seen(&headers, ahead)? {
            return Ok(Err(seen));
        }
        self.check_last_msg_id(&headers)?;
        let mut rollup = match self.check_rollup(&headers) {
            // A roll-up header from a source that is invalid for this stream is stored but ignored.
            Err(_) if origin == Origin::Source => Rollup::None,
            rollup => rollup?,
        };
        let is_wanted = self.has_interest(&subject);
        let mut ttl = match headers.ttl {
            // The TTL of a sourced message is ignored if this stream does not allow TTLs.
            Some(_) if origin == Origin::Source && !self.config.allow_msg_ttl => Ttl::Unset,
            Some(text) if is_wanted => headers::ttl(text).ok_or(ApiError::MESSAGE_TTL_INVALID)?,
            _ => Ttl::Unset,
        };
        let msg_id = headers.msg_id.map(|id| message.headers.slice_ref(id));
        let (mut message, mut counter, mut value) = (Cow::Borrowed(message), None, None);
        if headers.request_info.is_some() {
            message = Cow::Owned(without_request_info(&message));
        }
        if self.config.allow_msg_counter {
            let counted = self.count(&subject, &message, ahead)?;
            message = Cow::Owned(counted.message);
            self.check_stream(&message)?;
            (counter, value) = (Some(counted.counter), Some(counted.value));
        }
        let inherited = self.inherited_seconds(&subject, &message, origin, ahead)?;
        if let Some(seconds) = inherited.or(self.lengthened(ttl)) {
            ttl = Ttl::Seconds(seconds);
            message = Cow::Owned(living_for(seconds, &message));
        }
        if scheduling.begins.is_some() {
            message = Cow::Owned(schedules::replacing(&message));
            self.check_stream(&message)?;
            rollup = Rollup::Subject;
        }
        let removed_of_batch = match rollup {
            _ if !ahead.is_batch() => None,
            Rollup::Subject if ahead.count(&subject) > 0 => Some("sub"),
            Rollup::All if ahead.messages > 0 => Some("all"),
            _ => None,
        };
        if let Some(which) = removed_of_batch {
            let text = format_args!("batch rollup {which} invalid");
            return Err(ApiError::stream_rollup_failed(text).into());
        }
        let size = self.size(&subject, &message);
        if size > messages::MESSAGE_SIZE_BYTES_MAX || subject.len() > usize::from(u16::MAX) {
            return Err(ApiError::stream_store_failed("message too large").into());
        }
        if is_wanted {
            self.check_room(&subject, size, rollup != Rollup::None, ahead)?;
        }
        Ok(Ok(Accepted {
            message,
            subject,
            msg_id,
            rollup,
            ttl,
            is_wanted,
            size,
            counter,
            value,
            scheduling,
        }))
    }

    /// Stores a message that was validated against the stream's current state.
    pub(super) fn store_accepted(
        &mut self,
        accepted: Accepted<'_>,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<PubAck, messages::Error> {
        let (message, subject) = (accepted.message, accepted.subject);
        let (msg_id, rollup) = (accepted.msg_id, accepted.rollup);
        if !accepted.is_wanted {
            return self.skip(msg_id, &subject, rollup, changes, effects);
        }
        let last_for_subject = self.last_to_republish(&subject);
        let seq = self.store.last_seq() + 1;
        let time_ns = self.timeline.stamp(seq);
        self.store
            .append(seq, time_ns, &subject, &message.headers, &message.payload)?;
        changes.stored(seq);
        self.ttls.insert(seq, accepted.ttl, self.now_ns());
        self.remember(msg_id.as_deref(), seq);
        self.trim_subject(&subject, changes)?;
        self.remove_touch_record(&subject, changes)?;
        self.trim_stream(changes)?;
        self.roll_up(rollup, &subject, seq, changes, effects)?;
        self.follow_schedule(accepted.scheduling, &subject, seq, changes)?;
        if let Some(last_seq) = last_for_subject {
            effects.extend(self.republished(&subject, &message, seq, time_ns, last_seq));
        }
        Ok(PubAck {
            seq,
            value: accepted.value.map(String::into_boxed_str),
            ..PubAck::default()
        })
    }

    /// The bytes that a message would add to the stream.
    pub fn size_of(&self, message: &Publish) -> u64 {
        self.size(&message.subject, message)
    }

    pub(super) fn size(&self, subject: &[u8], message: &Publish) -> u64 {
        self.store
            .message_size(subject.len(), message.headers.len(), message.payload.len())
    }

    pub(super) fn stored_subject(&self, subject: &Bytes) -> Bytes {
        self.kept_subject(subject, self.store.last_seq() + 1)
    }

    /// Refuses a message if the stream is sealed, or if the message or its headers are too large.
    pub fn check_stream(&self, message: &Publish) -> Result<(), ApiError> {
        if self.config.sealed {
            return Err(ApiError::STREAM_SEALED);
        }
        let size = message.headers.len() + message.payload.len();
        if usize::try_from(self.config.max_msg_size).is_ok_and(|limit| limit > 0 && size > limit) {
            return Err(ApiError::STREAM_MESSAGE_EXCEEDS_MAXIMUM);
        }
        if message.headers.len() > MAX_HEADER_BYTES {
            return Err(ApiError::STREAM_HEADER_EXCEEDS_MAXIMUM);
        }
        Ok(())
    }

    /// Refuses batch and counter headers that the stream's settings or the message's context do not allow.
    fn check_features(
        &self,
        headers: &PublishHeaders<'_>,
        message: &Publish,
        origin: Origin,
        ahead: &Ahead,
    ) -> Result<(), ApiError> {
        if headers.batch_id.is_some() && !ahead.is_batch() && origin != Origin::FastBatch {
            return Err(ApiError::ATOMIC_PUBLISH_DISABLED);
        }
        if headers.expected_last_msg_id.is_some() && ahead.is_batch() {
            return Err(ApiError::atomic_publish_unsupported_header_batch(
                "Nats-Expected-Last-Msg-Id",
            ));
        }
        if self.config.allow_msg_counter {
            counter::check_headers(headers, &message.payload, origin == Origin::Source)?;
        } else if let Some(increment) = headers.increment
            && origin.is_client()
        {
            return Err(match Integer::parse(increment).is_some() {
                true => ApiError::MESSAGE_INCR_DISABLED,
                false => ApiError::MESSAGE_INCR_INVALID,
            });
        }
        Ok(())
    }

    /// Looks up the message's ID in the duplicate window. In an atomic batch, a duplicate is an error.
    fn seen(&self, headers: &PublishHeaders<'_>, ahead: &Ahead) -> Result<Option<Seen>, ApiError> {
        let Some(id) = headers.msg_id else {
            return Ok(None);
        };
        match self.dedupe.seen(id) {
            Some(_) if ahead.is_batch() => Err(ApiError::ATOMIC_PUBLISH_CONTAINS_DUPLICATE_MESSAGE),
            None if ahead.has_id(id) => Err(ApiError::ATOMIC_PUBLISH_CONTAINS_DUPLICATE_MESSAGE),
            seen => Ok(seen.map(Seen)),
        }
    }

    pub(super) fn check_named_stream(&self, headers: &PublishHeaders<'_>) -> Result<(), ApiError> {
        match headers.expected_stream {
            Some(name) if name != self.config.name.as_bytes() => Err(ApiError::STREAM_NOT_MATCH),
            _ => Ok(()),
        }
    }

    fn check_ttl(&self, headers: &PublishHeaders<'_>, origin: Origin) -> Result<(), ApiError> {
        let ttl = headers.ttl.and_then(headers::ttl);
        if !self.config.allow_msg_ttl
            && origin.is_client()
            && ttl.is_some_and(|ttl| ttl != Ttl::Unset)
        {
            return Err(ApiError::MESSAGE_TTL_DISABLED);
        }
        Ok(())
    }

    fn check_expectations(
        &self,
        headers: &PublishHeaders<'_>,
        subject: &[u8],
        ahead: &Ahead,
    ) -> Result<(), ApiError> {
        // If two expectations fail, only one is reported, so the order of the checks matters.
        if self.config.num_replicas > 1 || ahead.is_batch() {
            self.check_last_seq(headers, ahead)?;
            self.check_last_subject_seq(headers, subject, ahead)
        } else {
            self.check_last_subject_seq(headers, subject, ahead)?;
            self.check_last_seq(headers, ahead)
        }
    }

    fn check_last_seq(&self, headers: &PublishHeaders<'_>, ahead: &Ahead) -> Result<(), ApiError> {
        if let Some(expected) = headers.expected_last_seq {
            let last = self.store.last_seq() + ahead.messages;
            if headers::sequence(expected) != last {
                return Err(ApiError::stream_wrong_last_sequence(last));
            }
            // Only the first message of a batch may expect a last sequence. For later messages, the batch itself
            // determines it.
            if ahead.messages > 0 {
                return Err(ApiError::STREAM_WRONG_LAST_SEQUENCE_CONSTANT);
            }
        }
        Ok(())
    }

    fn check_last_subject_seq(
        &self,
        headers: &PublishHeaders<'_>,
        subject: &[u8],
        ahead: &Ahead,
    ) -> Result<(), ApiError> {
        match headers.expected_last_subject_seq {
            Some(expected) => {
                let subject = headers.expected_last_subject.unwrap_or(subject);
                if ahead.touches(subject) {
                    return Err(ApiError::STREAM_WRONG_LAST_SEQUENCE_CONSTANT);
                }
                let last = self.last_for(subject);
                if last != headers::sequence(expected) {
                    return Err(ApiError::stream_wrong_last_sequence(last));
                }
            }
            None if headers.expected_last_subject.is_some() => {
                return Err(ApiError::STREAM_EXPECTED_LAST_SEQ_PER_SUBJECT_INVALID);
            }
            None => {}
        }
        Ok(())
    }

    /// Sequence of the last message that matches a subject or filter, 0 if there is none.
    fn last_for(&self, subject: &[u8]) -> u64 {
        let last = match subject::is_literal(subject) {
            true => self.last_live(subject),
            false => {
                let filters = Filters::one(Bytes::copy_from_slice(subject));
                self.held.previous_live(&*self.store, &filters, u64::MAX)
            }
        };
        last.unwrap_or(0)
    }

    fn check_last_msg_id(&self, headers: &PublishHeaders<'_>) -> Result<(), ApiError> {
        if headers
            .expected_last_msg_id
            .is_some_and(|id| id != self.last_msg_id)
        {
            let last = String::from_utf8_lossy(&self.last_msg_id);
            return Err(ApiError::stream_wrong_last_msg_id(last));
        }
        Ok(())
    }

    pub(super) fn check_rollup(&self, headers: &PublishHeaders<'_>) -> Result<Rollup, ApiError> {
        let Some(rollup) = headers.rollup else {
            return Ok(Rollup::None);
        };
        if !self.config.allow_rollup_hdrs || self.config.deny_purge {
            return Err(ApiError::stream_rollup_failed("rollup not permitted"));
        }
        // Clients write the value in upper or lower case.
        if rollup.eq_ignore_ascii_case(b"sub") {
            return Ok(Rollup::Subject);
        }
        if rollup.eq_ignore_ascii_case(b"all") {
            return Ok(Rollup::All);
        }
        let value = String::from_utf8_lossy(rollup);
        Err(ApiError::stream_rollup_failed(format_args!(
            "rollup value invalid: {value:?}"
        )))
    }

    /// If `ttl` is shorter than the stream's delete marker TTL, returns the marker TTL in seconds to use instead.
    /// Otherwise the message could expire before an older delete marker of its subject, which would become the latest
    /// message again.
    fn lengthened(&self, ttl: Ttl) -> Option<i64> {
        let marker_seconds = self.config.subject_delete_marker_ttl_ns / 1_000_000_000;
        let is_short = matches!(ttl, Ttl::Seconds(seconds) if seconds < marker_seconds);
        (is_short && self.config.max_msgs_per_subject != 1).then_some(marker_seconds)
    }

    /// Whether the retention policy keeps a message of this subject. Interest retention needs a matching consumer.
    pub fn has_interest(&self, subject: &[u8]) -> bool {
        self.config.retention != Retention::Interest
            || self.consumers.matching(subject).next().is_some()
    }

    /// Assigns a sequence to a message that no consumer is interested in, without storing the message.
    fn skip(
        &mut self,
        msg_id: Option<Bytes>,
        subject: &Bytes,
        rollup: Rollup,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<PubAck, messages::Error> {
        let seq = self.store.last_seq() + 1;
        self.store.skip_to(seq + 1);
        if self.has_level_3_rules() {
            self.store.set_last_time(self.timeline.wall_ns());
        }
        self.remember(msg_id.as_deref(), seq);
        self.roll_up(rollup, subject, seq, changes, effects)?;
        Ok(PubAck {
            seq,
            ..PubAck::default()
        })
    }

    fn remember(&mut self, msg_id: Option<&[u8]>, seq: u64) {
        self.last_msg_id.clear();
        if let Some(id) = msg_id {
            self.last_msg_id.extend_from_slice(id);
            if self.config.duplicate_window_ns > 0 {
                self.dedupe.remember(id, seq, self.now_ns());
            }
        }
    }

    /// Removes the messages below `before_seq` that match a wildcard roll-up. Clients use that to purge many keys of a
    /// bucket at once.
    fn remove_matching(
        &mut self,
        filter: &Bytes,
        before_seq: u64,
        changes: &mut Changes,
    ) -> Result<(), messages::Error> {
        let first_seq = self.store.state().first_seq;
        let purge = Purge {
            filters: Filters::one(filter.clone()),
            before_seq,
            keep: 0,
        };
        if self.store.purge(&purge)? > 0 {
            changes.removed(first_seq, before_seq - 1);
            self.recount_held()?;
        }
        Ok(())
    }

    /// Removes the messages before `seq` that the message with that sequence replaces.
    pub(super) fn roll_up(
        &mut self,
        rollup: Rollup,
        subject: &Bytes,
        seq: u64,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<(), messages::Error> {
        let replaced = match rollup {
            Rollup::None => return Ok(()),
            Rollup::Subject => {
                match subject::is_literal(subject) {
                    true => self.remove_subject(subject, seq, changes)?,
                    false => self.remove_matching(subject, seq, changes)?,
                }
                Filters::one(subject.clone())
            }
            Rollup::All => {
                let first_seq = self.store.state().first_seq;
                if self.store.compact(seq)? > 0 {
                    changes.removed(first_seq, seq - 1);
                    self.recount_held()?;
                }
                Filters::everything()
            }
        };
        self.consumers_forget_purged(&replaced, effects);
        Ok(())
    }
}

fn without_request_info(message: &Publish) -> Publish {
    let is_unwanted = |name: &[u8]| name == REQUEST_INFO.as_bytes();
    Publish {
        headers: wire::headers::without(&message.headers, is_unwanted).into(),
        ..message.clone()
    }
}

/// Rewrites the message's `Nats-TTL` header, so that mirrors, backups and readers see the effective TTL.
pub(super) fn living_for(seconds: i64, message: &Publish) -> Publish {
    Publish {
        headers: wire::headers::with(&message.headers, "Nats-TTL", seconds.to_string()).into(),
        ..message.clone()
    }
}
