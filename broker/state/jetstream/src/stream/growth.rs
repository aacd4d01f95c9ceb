//! What storing a message would add to a stream, less what it would remove. A leader admits publishes by that.

use super::StreamMachine;
use super::headers::PublishHeaders;
use super::limits::limit;
use super::publish::Rollup;
use crate::Publish;
use crate::config::{Discard, Retention};

/// The headers of the marker that deletes a key fit into this.
const MARKER_BYTES_MAX: usize = 128;
/// A value in memory that grows by more than this counts as new state.
const SMALL_GROWTH_BYTES: u64 = 1024;

/// The weight of a subject or a message id in [`StreamMachine::content_size`].
const ITEM_BYTES: u64 = 128;

/// The net effect of a message on memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Growth {
    /// It frees at least what it takes.
    None,
    /// It marks a deletion, or displaces an older message. That may take a little.
    Turnover,
    /// It adds an index entry, or replaces a somewhat smaller message.
    Entry,
    /// It adds a subject, a message id or a payload in memory.
    State,
}

/// How a message relates to the stored ones of its subject.
struct Replacement {
    /// A message that it removes.
    removed: Option<u64>,
    /// It becomes the subject's only message.
    removes_all: bool,
    /// It purges a key, or deletes one that has a value. Further markers count in full, or they could fill the stream.
    is_marker: bool,
}

impl StreamMachine {
    /// `is_in_memory` says whether the store keeps payloads in memory.
    pub fn growth(&self, message: &Publish, is_in_memory: bool) -> Growth {
        match self.has_new_id(&message.headers) {
            true => Growth::State,
            false => self.stored_growth(message, is_in_memory),
        }
    }

    /// A measure of what [`Growth::State`] adds. Unlike the memory itself, it does not depend on checkpoints or on the sizes
    /// of hash tables, so it is level while a stream replaces what it removes.
    pub fn content_size(&self, is_in_memory: bool) -> u64 {
        let state = self.store.state();
        let payload_bytes = if is_in_memory { state.bytes } else { 0 };
        (state.num_subjects + self.dedupe.len() as u64) * ITEM_BYTES + payload_bytes
    }

    /// Whether the stream removes about as much as it stores: it is drained, is at its limit, or has messages or ids that
    /// expire by this stream time.
    pub fn is_removing_by(&self, time_ns: i64) -> bool {
        let state = self.store.state();
        let is_queue = self.config.retention != Retention::Limits;
        let is_drained = match state.messages {
            0 => is_queue || self.config.max_age_ns > 0 || state.last_seq > 0,
            messages => is_queue && messages < state.last_seq,
        };
        let mean_size = state.bytes / state.messages.max(1);
        is_drained
            || self.rotates(mean_size)
            || self.next_removal_ns().is_some_and(|due| due <= time_ns)
    }

    /// Whether a message of this size displaces older ones. Sizes vary, so a stream that is close to `max_bytes` discards
    /// as much as it stores.
    fn rotates(&self, size: u64) -> bool {
        let (messages, bytes) = self.live_totals();
        self.config.discard == Discard::Old
            && (limit(self.config.max_msgs).is_some_and(|max| messages >= max)
                || limit(self.config.max_bytes).is_some_and(|max| bytes + size > max - max / 64))
    }

    /// The growth apart from the message's id.
    fn stored_growth(&self, message: &Publish, is_in_memory: bool) -> Growth {
        let (size, replacement) = (self.size_of(message), self.replacement(message));
        let covers = |seq: u64, size: u64| !is_in_memory || self.stored_size(seq) >= size;
        if let Some(replacement) = &replacement {
            let nearly = size.saturating_sub(SMALL_GROWTH_BYTES);
            match replacement.removed {
                Some(seq) if replacement.removes_all && covers(seq, size) => return Growth::None,
                Some(seq) if covers(seq, size) => return Growth::Turnover,
                _ if replacement.is_marker => return Growth::Turnover,
                Some(seq) if covers(seq, nearly) => return Growth::Entry,
                _ => {}
            }
        }
        match replacement {
            Some(_) if self.rotates(size) && covers(self.store.state().first_seq, size) => {
                Growth::Turnover
            }
            Some(_) if !is_in_memory => Growth::Entry,
            _ => Growth::State,
        }
    }

    /// The bytes by which a message counts against storage quotas: its size, less that of the message it replaces. A
    /// deletion marker is free.
    pub fn added_bytes(&self, message: &Publish) -> u64 {
        let removed = match self.replacement(message) {
            Some(replacement) if replacement.is_marker => return 0,
            replacement => replacement.and_then(|it| it.removed),
        };
        (self.size_of(message)).saturating_sub(removed.map_or(0, |seq| self.stored_size(seq)))
    }

    /// `None` if the message has a new subject, and removes nothing.
    fn replacement(&self, message: &Publish) -> Option<Replacement> {
        let subject = self.stored_subject(&message.subject);
        let rollup = self.check_rollup(&PublishHeaders::parse(&message.headers));
        let rollup = rollup.unwrap_or(Rollup::None);
        let is_marker = is_marker(&message.headers, &message.payload)
            && (rollup != Rollup::None || !self.is_deleted(&subject));
        if rollup != Rollup::None {
            let any = (rollup == Rollup::All).then(|| self.store.state().first_seq);
            return Some(Replacement {
                removed: Some(self.last_live(&subject).or(any)?),
                removes_all: true,
                is_marker,
            });
        }
        let oldest = self.first_live(&subject)?;
        let history = limit(self.config.max_msgs_per_subject);
        let is_full = history.is_some_and(|max| self.live_count(&subject) >= max);
        Some(Replacement {
            removed: is_full.then_some(oldest),
            removes_all: history == Some(1),
            is_marker,
        })
    }

    fn is_deleted(&self, subject: &[u8]) -> bool {
        let last = self
            .store
            .last_for(subject)
            .and_then(|seq| self.store.get(seq).ok()?);
        last.is_some_and(|last| is_marker(&last.headers, &last.payload))
    }

    /// A message whose size cannot be read counts as freeing nothing.
    fn stored_size(&self, seq: u64) -> u64 {
        self.store.size_of(seq).ok().flatten().unwrap_or(0)
    }
}

fn is_marker(headers: &[u8], payload: &[u8]) -> bool {
    payload.is_empty()
        && headers.len() <= MARKER_BYTES_MAX
        && wire::headers::get(headers, "KV-Operation").is_some()
}
