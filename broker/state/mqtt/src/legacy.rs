//! The session store of feature level 5, which keeps all queues in memory. [`crate::store`] replaces it at level 6.
//!
//! Its driver offers it input and asks for [`Round`]s. It makes each round's record durable before it sends anything of that
//! round, and starts over from the journal if that fails.
//!
//! - `state`: what is durable; `checkpoint`: keeps the journal short; `pinned`: messages that are still in their frames.
//! - `edges`: ops in, outcomes and pushes out; `domains`: other stores.
//! - `sessions`: connecting, disconnecting, wills and expiry; `late_wills`: those of a failed broker.
//! - `subscriptions`, `retained`, `token_index`: the indexes.
//! - `publish`: from a message to queues; `shared`: to which member; `delivery`: from queues to devices.
//! - `admission`: what a full store refuses; `expiry`: frees expired messages in queues.
//! - `tickets`: QoS 2 from a device into a stream; `listing`: sessions, for monitoring.

mod admission;
mod checkpoint;
mod delivery;
mod domains;
mod edges;
mod expiry;
mod export;
mod late_wills;
mod listing;
pub mod pieces;
mod pinned;
mod publish;
mod retained;
mod sessions;
mod shared;
mod state;
mod subscriptions;
#[cfg(test)]
mod tests;
mod tickets;
mod token_index;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ahash::AHashMap;
use bytes::Bytes;

use self::admission::FullAt;
pub use self::admission::Resources;
use self::checkpoint::Checkpoint;
use self::delivery::{Pace, Ready};
use self::edges::Edge;
use self::expiry::Sweep;
pub use self::export::Export;
use self::pinned::Pinned;
use self::publish::Recipient;
use self::shared::Declined;
use self::state::{Alteration, MessageId, Record, SessionKey};
pub use self::state::{ReplayError, State};
use self::subscriptions::Subscriptions;
use self::token_index::TokenIndex;
use crate::limits::{Limits, Stats};
use crate::session::{Filter, Message};
use crate::store::{Access, EventFrame, Input, MAX_MESSAGE_BYTES, RetainedUpdate, TICK_MS};

/// A round takes no more input once its record and frames have so many bytes.
const ROUND_BYTES: usize = 1 << 20;

/// Nor once its searches of retained topics have taken so many steps.
const ROUND_SEARCH_STEPS: usize = 10_000;
/// Memory that is counted for each of these, besides its text.
const SESSION_BYTES: usize = 512;
const SUBSCRIPTION_BYTES: usize = 512;
const MESSAGE_BYTES: usize = 128;
const ENTRY_BYTES: usize = 64;

#[derive(Debug, Default)]
pub struct Round {
    /// Empty if nothing has changed.
    pub record: Vec<u8>,
    /// About the size that the journal would have without its superseded records.
    pub live_bytes: u64,
    /// About the memory of the store.
    pub memory_bytes: u64,
    /// This record begins a checkpoint.
    pub begins_checkpoint: bool,
    /// With this record, those before the last one that began a checkpoint are obsolete.
    pub ends_checkpoint: bool,
    /// Filters that got their first subscriber (`true`) or lost their last.
    pub interest: Vec<(Arc<Filter>, bool)>,
    pub frames: Vec<EventFrame>,
    /// For the stores of other domains.
    pub retained: Vec<RetainedUpdate>,
    /// Wills, for NATS subscribers.
    pub wills: Vec<Message<Bytes>>,
    /// Reply subjects, and the number of sessions that got the message; `None` if it was refused.
    pub confirmations: Vec<(Bytes, Option<usize>)>,
    /// An invariant that this round broke. Then nothing of it may be stored or sent, and the store must be rebuilt.
    pub violation: Option<&'static str>,
}

/// The capacity for a round's buffer, given its length in the last round. Growing it would copy it several times.
fn expected_bytes(last: usize) -> usize {
    (2 * last).next_power_of_two().min(ROUND_BYTES)
}

pub struct Store {
    id: u64,
    limits: Limits,
    resources: Resources,
    full_at: Option<FullAt>,
    now_ms: u64,
    state: State,
    stats: Stats,
    last_session: SessionKey,
    last_message: MessageId,

    by_client_id: AHashMap<Box<[u8]>, SessionKey>,
    subscriptions: Subscriptions,
    declined: Declined,
    edges: BTreeMap<u64, Edge>,
    /// Edges that this round may have a frame for.
    touched_edges: BTreeSet<u64>,
    /// Of sessions that have a connection and flights.
    paces: BTreeMap<SessionKey, Pace>,
    ready: Ready,
    /// Sessions of failed edges that are about to be detached without their wills.
    without_will: BTreeSet<SessionKey>,
    /// An edge has outlived the previous instance of the store. If none has, the whole site was down, and missed what
    /// other domains retained meanwhile.
    has_surviving_edge: bool,
    /// Sessions from before such an outage. Other domains do not retain their wills, since the devices may be there now.
    local_wills: BTreeSet<SessionKey>,
    session_deadlines: BTreeSet<(u64, SessionKey)>,
    retained_deadlines: BTreeSet<(u64, MessageId)>,
    /// The size of the packed retained messages.
    retained_message_bytes: usize,
    /// Built when a search first needs it.
    retained_tokens: Option<TokenIndex>,
    /// Its size, whether it is built or not.
    retained_token_bytes: usize,
    checkpoint: Option<Checkpoint>,
    sweep: Sweep,
    pinned: Pinned,
    /// Empty; kept for its capacity.
    spare_recipients: Vec<Recipient>,

    record: Record,
    last_record_bytes: usize,
    /// Bytes of this round's pushes and wills.
    output_bytes: usize,
    search_steps: usize,
    round: Round,
    /// [`Store::prepare`] has begun this round.
    is_begun: bool,
    /// This round repeats a delivery. An edge reads a frame's outcomes before its pushes, so with more input a PUBREL could
    /// overtake that PUBLISH, which the device would then take for a new message.
    has_repeats: bool,
    /// A tick is due at the end of this round.
    is_tick_due: bool,
}

impl Store {
    /// `id` tells it from every other store, and stays the same across failovers.
    pub fn new(id: u64, mut state: State, limits: Limits, now_ms: u64) -> Store {
        let last_message = state.messages.iter().next_back().map_or(0, |(id, _)| id);
        // A journal that a user has purged can lack messages that are in use.
        state.messages.retain(|stored| !stored.packed.is_empty());
        let last_session = state.sessions.iter().next_back().map_or(0, |(key, _)| key);
        let mut store = Store {
            id,
            limits,
            resources: Resources::UNLIMITED,
            full_at: None,
            now_ms,
            stats: Stats::default(),
            last_session,
            last_message,
            state,
            by_client_id: AHashMap::new(),
            subscriptions: Subscriptions::default(),
            declined: Declined::default(),
            edges: BTreeMap::new(),
            touched_edges: BTreeSet::new(),
            paces: BTreeMap::new(),
            ready: Ready::default(),
            without_will: BTreeSet::new(),
            has_surviving_edge: false,
            local_wills: BTreeSet::new(),
            session_deadlines: BTreeSet::new(),
            retained_deadlines: BTreeSet::new(),
            retained_message_bytes: 0,
            retained_tokens: None,
            retained_token_bytes: 0,
            checkpoint: None,
            sweep: Sweep::default(),
            pinned: Pinned {
                bytes: 0,
                after: last_message,
            },
            spare_recipients: Vec::new(),
            record: Record::default(),
            last_record_bytes: 0,
            output_bytes: 0,
            search_steps: 0,
            round: Round::default(),
            is_begun: false,
            has_repeats: false,
            is_tick_due: false,
        };
        store.index_edges();
        store.index_sessions();
        store.index_messages();
        store
    }

    pub fn stats(&self) -> Stats {
        Stats {
            sessions: self.state.sessions.len() as u64,
            retained_messages: self.state.retained.len() as u64,
            ..self.stats
        }
    }

    /// Counts messages that the driver had no space for.
    pub fn count_refused(&mut self, publishes: u64) {
        self.stats.refused_publishes += publishes;
    }

    /// Has the next round look at timeouts. They count ticks, so a store that was held up gives nobody up for that.
    pub fn tick(&mut self) {
        self.is_tick_due = true;
    }

    /// Whether a round without input would do something.
    pub fn has_work(&self) -> bool {
        self.is_begun || self.is_tick_due || !self.ready.is_empty() || self.checkpoint.is_some()
    }

    /// Whether ticks can be left out.
    pub fn is_dormant(&self) -> bool {
        self.edges.is_empty()
            && self.pinned.bytes == 0
            && self.sweep.is_idle()
            && self.session_deadlines.is_empty()
            && self.retained_deadlines.is_empty()
    }

    /// Adds as much of the input to the next round as fits, and leaves that round open. The driver calls this while the
    /// last round commits.
    pub fn prepare(&mut self, inputs: &mut VecDeque<Input>, now_ms: u64) {
        if self.is_round_full() {
            return;
        }
        self.now_ms = now_ms;
        if !std::mem::replace(&mut self.is_begun, true) {
            self.record
                .0
                .reserve(expected_bytes(self.last_record_bytes));
            self.begin_checkpoint();
        }
        self.expire();
        if self.is_tick_due {
            self.sweep_queues();
        }
        self.update_full_at();
        while !self.is_round_full()
            && let Some(input) = inputs.pop_front()
        {
            match input {
                Input::Frame {
                    frame,
                    is_remote,
                    access,
                } => {
                    if !self.receive(&frame, is_remote, &access) {
                        inputs.push_front(Input::Frame {
                            frame,
                            is_remote,
                            access,
                        });
                    }
                }
                Input::Retained {
                    subject,
                    payload,
                    access,
                } => self.receive_retained(&subject, &payload, &access),
                Input::Message { message, confirm } => {
                    let dropped = self.stats.dropped_messages;
                    let sessions = self
                        .publish(&message.borrowed(), None, None)
                        .ok()
                        .filter(|count| *count > 0 || self.stats.dropped_messages == dropped);
                    let confirmation = confirm.map(|reply| (reply, sessions));
                    self.round.confirmations.extend(confirmation);
                }
            }
        }
        if std::mem::take(&mut self.is_tick_due) {
            self.watch_edges();
            self.resend_overdue();
            self.release_frames();
        }
        self.deliver();
    }

    /// Takes as much of the input as fits, and ends the round.
    pub fn run(&mut self, inputs: &mut VecDeque<Input>, now_ms: u64) -> Round {
        self.prepare(inputs, now_ms);
        (self.is_begun, self.has_repeats) = (false, false);
        self.finish_frames();
        self.continue_checkpoint();
        (self.output_bytes, self.search_steps) = (0, 0);
        self.last_record_bytes = self.record.0.len();
        self.state.journal_bytes += state::stored_size(&self.record.0);
        Round {
            record: self.record.take(self.state.has_tickets),
            live_bytes: self.checkpoint_bytes() as u64,
            memory_bytes: self.stats.state_bytes,
            interest: self.subscriptions.take_interest(),
            ..std::mem::take(&mut self.round)
        }
    }

    /// Whether this round takes no more input.
    pub fn is_round_full(&self) -> bool {
        self.record.0.len() + self.output_bytes >= ROUND_BYTES
            || matches!(&self.checkpoint, Some(it) if self.record.0.len() as isize >= it.input_bytes)
            || self.search_steps >= ROUND_SEARCH_STEPS
            || self.has_repeats
    }

    fn charge(&mut self, bytes: usize) {
        self.stats.state_bytes += bytes as u64;
    }

    fn refund(&mut self, bytes: usize) {
        self.stats.state_bytes -= bytes as u64;
    }

    /// Journals and applies a change to a session.
    #[inline]
    fn alter(&mut self, key: SessionKey, alteration: Alteration) {
        let Some(session) = self.state.sessions.get_mut(&key) else {
            return;
        };
        self.record.put_alteration(key, &alteration);
        let removed = session.alter(alteration);
        self.round.violation = self.round.violation.or(session.violation());
        if let Some(entry) = removed {
            self.discard(&entry);
        }
    }
}
