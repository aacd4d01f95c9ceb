//! Stores the messages that mirrors and sources copy.
//!
//! The leader reads the origin and proposes batches of its messages. This module decides which of those messages are
//! new. The position in each origin is replicated state, so no message is lost or duplicated when the leader changes, a
//! command is repeated, or an origin reconnects.

use std::collections::BTreeMap;

use super::StreamMachine;
use super::ahead::Ahead;
use super::dead_letters::SENDER_PREFIX;
use super::dedupe::message_id;
use super::effect::{Changes, Effect};
use super::gaps::GAP_PREFIX;
use super::headers::{self, PublishHeaders};
use super::lineages::OWN_KEY;
use super::publish::{Origin, Refusal, Rollup};
use crate::codec::{Damaged, Reader, Writer};
use crate::command::{Copied, CopiedMessage, MessageId};
use crate::error::ApiError;

/// Most origins whose position is remembered. Beyond this limit, the positions of former sources are dropped.
const MAX_POSITIONS: usize = 10_000;
/// Longest key of a source, bytes.
const MAX_KEY_BYTES: usize = 8 * 1024 * 1024;
/// Longest identity of an origin, in bytes. It can come from the header of a restored message, so it has that size limit.
const MAX_IDENTITY_BYTES: usize = 64 * 1024;

/// How far a source has been copied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The last sequence of the origin that was stored or skipped.
    pub seq: u64,
    /// The origin's identity, which distinguishes streams of the same name; empty if it reported none.
    pub identity: String,
}

impl Position {
    /// Whether `identity` belongs to a new stream that has replaced the origin under the same name.
    fn is_replaced_by(&self, identity: &str) -> bool {
        !self.identity.is_empty() && !identity.is_empty() && self.identity != identity
    }
}

impl StreamMachine {
    /// How far the mirror or source with this key has been copied.
    pub fn position(&self, source: &str) -> Position {
        let mut position = self.copied.get(source).cloned().unwrap_or_default();
        if self.is_mirror_of(source) {
            position.seq = self.store.last_seq();
        }
        position
    }

    pub(super) fn is_mirror_of(&self, source: &str) -> bool {
        let mirror = self.config.mirror.as_ref();
        mirror.is_some_and(|mirror| mirror.key() == source)
    }

    /// Stores a batch of an origin's messages. The batch is ignored if it begins after the current position, or if its
    /// origin is no longer configured.
    pub(super) fn copy(
        &mut self,
        copied: &Copied,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<(), messages::Error> {
        let gap_after = copied.is_gap.then(|| {
            let before = self.position(&copied.source);
            match !self.is_mirror_of(&copied.source) && before.is_replaced_by(&copied.identity) {
                true => copied.after,
                false => before.seq.max(copied.after),
            }
        });
        let stalled = if self.is_mirror_of(&copied.source) {
            self.copy_mirrored(copied, changes, effects)?
        } else if self.source_indexes.contains_key(&copied.source) {
            self.copy_sourced(copied, changes, effects)?
        } else {
            return Ok(());
        };
        if let Some(after) = gap_after {
            self.record_gap(&copied.source, after, self.position(&copied.source).seq);
        }
        if let Some(note) = &copied.note {
            self.record_note(&copied.source, note);
        }
        effects.push(Effect::Copied {
            source: copied.source.clone(),
            stalled,
        });
        Ok(())
    }

    fn copy_mirrored(
        &mut self,
        copied: &Copied,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<Option<ApiError>, messages::Error> {
        if copied.after > self.store.last_seq() {
            return Ok(None);
        }
        if !copied.is_gap {
            let recorded_after = self.ids_recorded_after.unwrap_or(self.store.last_seq());
            self.ids_recorded_after = copied.remembers_ids.then_some(recorded_after);
        }
        if !copied.identity.is_empty() {
            // Only leaders read a mirror's identity, so replicas on a release that does not store it still apply the
            // same messages.
            let position = self.copied.entry(copied.source.clone()).or_default();
            position.identity.clone_from(&copied.identity);
        }
        for copy in &copied.messages {
            if copy.seq <= self.store.last_seq() {
                continue;
            }
            match self.mirror(copy, changes, effects) {
                Ok(()) => {}
                Err(Refusal::Rule(error)) => return Ok(Some(error)),
                Err(Refusal::Store(error)) => return Err(error),
            }
            if copied.remembers_ids
                && let Some(id) = message_id(&copy.message.headers)
            {
                let time_ns = self.timeline.time_of_copy(copy.time_ns);
                self.dedupe.remember(id, copy.seq, time_ns);
            }
        }
        self.store.skip_to(copied.up_to.saturating_add(1));
        Ok(None)
    }

    /// A sequence after which a mirror has recorded the ID of every message. The value is not persisted and may differ
    /// between replicas, so no command may depend on it.
    pub fn ids_recorded_after(&self) -> Option<u64> {
        self.ids_recorded_after
    }

    /// Adds IDs to the duplicate window. The leader reads them from a mirror's messages before the mirror is promoted.
    pub(super) fn remember_ids(&mut self, ids: &[MessageId]) {
        let in_stream_time = ids.iter().map(|id| MessageId {
            time_ns: self.timeline.time_of_copy(id.time_ns),
            ..id.clone()
        });
        self.dedupe.merge(&in_stream_time.collect::<Vec<_>>());
        if let Some(last) = ids.last().filter(|id| id.seq == self.store.last_seq()) {
            self.last_msg_id = last.id.to_vec();
        }
    }

    /// Stores a message under its sequence and time at the origin.
    fn mirror(
        &mut self,
        copy: &CopiedMessage,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let revived = self.follow_touch(copy);
        let message = revived.as_ref().unwrap_or(&copy.message);
        let headers = PublishHeaders::parse(&message.headers);
        // A roll-up header from the origin that is invalid for this mirror is stored but ignored.
        let rollup = self.check_rollup(&headers).unwrap_or(Rollup::None);
        let size = self.size(&message.subject, message);
        let is_rollup = rollup != Rollup::None;
        self.check_room(&message.subject, size, is_rollup, &Ahead::default())?;
        let last_for_subject = self.last_to_republish(&message.subject);
        self.store.append(
            copy.seq,
            copy.time_ns,
            &message.subject,
            &message.headers,
            &message.payload,
        )?;
        self.timeline.record_copy(copy.seq, copy.time_ns);
        changes.stored(copy.seq);
        let ttl = headers.ttl.filter(|_| self.config.allow_msg_ttl);
        if let Some(ttl) = ttl.and_then(headers::ttl) {
            let time_ns = self.timeline.time_of_copy(copy.time_ns);
            self.ttls.insert(copy.seq, ttl, time_ns);
        }
        self.trim_subject(&message.subject, changes)?;
        self.remove_touch_record(&message.subject, changes)?;
        self.trim_stream(changes)?;
        self.roll_up(rollup, &message.subject, copy.seq, changes, effects)?;
        self.end_mirrored_schedule(&headers, changes)?;
        if let Some(last_seq) = last_for_subject {
            let (seq, time_ns) = (copy.seq, copy.time_ns);
            effects.extend(self.republished(&message.subject, message, seq, time_ns, last_seq));
        }
        Ok(())
    }

    /// When a mirror stores the final firing of an origin's schedule, it also removes the schedule's message, if it
    /// allows purges.
    fn end_mirrored_schedule(
        &mut self,
        headers: &PublishHeaders<'_>,
        changes: &mut Changes,
    ) -> Result<(), messages::Error> {
        let may_purge = self.config.allow_rollup_hdrs && !self.config.deny_purge;
        match headers.scheduler {
            Some(scheduler) if may_purge && headers.schedule_next == Some(b"purge") => {
                self.remove_subject(scheduler, u64::MAX, changes)
            }
            _ => Ok(()),
        }
    }

    fn copy_sourced(
        &mut self,
        copied: &Copied,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<Option<ApiError>, messages::Error> {
        let mut position = self.copied.get(&copied.source).cloned().unwrap_or_default();
        if position.is_replaced_by(&copied.identity) {
            position.seq = 0;
        }
        if !copied.identity.is_empty() {
            position.identity.clone_from(&copied.identity);
        }
        if copied.after > position.seq {
            return Ok(None);
        }
        let mut stalled = None;
        let after = position.seq;
        for copy in copied.messages.iter().filter(|copy| copy.seq > after) {
            if let Err(error) = self.outcome(&copy.message, Origin::Source, changes, effects)? {
                stalled = Some(error);
                break;
            }
            position.seq = copy.seq;
        }
        if stalled.is_none() {
            position.seq = position.seq.max(copied.up_to);
        }
        self.copied.insert(copied.source.clone(), position);
        Ok(stalled)
    }

    /// Drops the positions of former sources once there are more than `MAX_POSITIONS`. Until then they are kept, so
    /// that a source that is added again resumes at its position.
    pub(super) fn forget_old_sources(&mut self) {
        if self.copied.len() <= MAX_POSITIONS {
            return;
        }
        self.copied.retain(|key, _| {
            self.source_indexes.contains_key(key)
                || key == OWN_KEY
                || key.starts_with(SENDER_PREFIX)
                || key.starts_with(GAP_PREFIX)
        });
    }

    pub(super) fn encode_positions(&self, out: &mut Writer) {
        out.u64(self.copied.len() as u64);
        for (source, position) in &self.copied {
            out.str(source);
            out.u64(position.seq);
            out.str(&position.identity);
        }
    }
}

pub(super) fn decode_positions(input: &mut Reader) -> Result<BTreeMap<String, Position>, Damaged> {
    let mut positions = BTreeMap::new();
    // The limit exceeds `MAX_POSITIONS`, because the positions of configured sources are never dropped.
    for _ in 0..input.count(usize::from(u16::MAX) * 16, "source count")? {
        let source = input.string(MAX_KEY_BYTES, "source")?;
        let seq = input.u64("source position")?;
        let identity = input.string(MAX_IDENTITY_BYTES, "source identity")?;
        positions.insert(source, Position { seq, identity });
    }
    Ok(positions)
}
