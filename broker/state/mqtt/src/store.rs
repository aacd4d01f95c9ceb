//! An account's MQTT sessions and retained messages, as a state machine over a [`Log`]. A session is a cursor in that log.
//!
//! Its driver offers it input and asks for [`Round`]s. It makes each round's commit durable before it sends anything of that
//! round, and opens the store again if that fails.
//!
//! - `log`, `record`: what is stored; `writer`, `notes`: how; `import`: from another store; `recovery`: after an election.
//! - `edges`: ops in, outcomes and pushes out; `requests`: one op; `access`: what an edge's links permit; `exchange`: the types.
//! - `loaded`: the sessions in memory; `sessions`: their life; `tombstones`; `wills`; `subscriptions`; `shared`: groups.
//! - `predecessors`: the session of a peer that was restored.
//! - `inbound`, `publish`, `retained`: from a publish to the log; `admission`: what a full store refuses.
//! - `backlog`: a session's next message; `delivery`: from there to its device; `withholding`: what it may not receive;
//!   `exclusions`: what of that it is not owed.
//! - `index`, `claims`: which messages are needed; `removal`: of the others; `interest`: the filters for routing.
//! - `expiry`: removal of the queued messages that have expired.
//! - `listing`: sessions, for monitoring.

mod access;
mod admission;
mod backlog;
mod claims;
mod delivery;
mod edges;
pub(crate) mod exchange;
mod exclusions;
mod expiry;
mod import;
mod inbound;
mod index;
mod interest;
pub(crate) mod listing;
mod loaded;
pub mod log;
pub mod merge;
mod notes;
mod predecessors;
mod publish;
pub mod record;
mod recovery;
mod removal;
mod requests;
mod retained;
mod sessions;
mod shared;
mod subscriptions;
#[cfg(test)]
mod tests;
mod tombstones;
mod wills;
mod withholding;
mod writer;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ahash::AHashMap;
use bytes::Bytes;

pub use self::access::Access;
use self::admission::OVERWRITE_GROWTH_BYTES;
pub use self::admission::Resources;
use self::claims::Claims;
use self::delivery::Ready;
use self::edges::Edge;
pub use self::exchange::{EventFrame, Input, RetainedUpdate};
use self::expiry::Expiry;
pub use self::import::{Importer, Standalone};
use self::index::Index;
use self::interest::Interest;
pub use self::listing::{Listing, SessionSummary, Survey};
use self::loaded::{Changes, Loaded, MALFORMED};
pub use self::log::{Change, Commit, Log, Record};
use self::notes::Notes;
use self::publish::Postponed;
use self::record::{Entry, Key, Position};
use self::recovery::Rebuild;
use self::subscriptions::Routes;
use self::tombstones::Tombstones;
use self::writer::Writer;
use crate::limits::{Limits, Stats};
use crate::session::{Filter, Message};

/// How often [`Store::tick`] is to be called.
pub const TICK_MS: u64 = 250;
/// The largest message. With the rest of its round it has to fit one entry of the replicated log.
pub const MAX_MESSAGE_BYTES: usize = 16 << 20;
/// A round takes no more input once its commit and frames have so many bytes,
const ROUND_BYTES: usize = 1 << 20;
/// or once it has done so much work. A step is about one operation on an index.
const ROUND_STEPS: usize = 20_000;
/// What a read of the log counts, besides its results.
const READ_STEPS: usize = 8;

/// Nothing of a round may be sent before its commit is durable.
#[derive(Debug, Default)]
pub struct Round {
    pub commit: Commit,
    /// Filters to subscribe to in the store's queue group (`true`), or no longer. They summarise all subscriptions, so
    /// there are few.
    pub interest: Vec<(Arc<Filter>, bool)>,
    pub frames: Vec<EventFrame>,
    /// For the stores of other domains that have no session here.
    pub retained: Vec<RetainedUpdate>,
    /// Wills, for NATS subscribers.
    pub wills: Vec<Message<Bytes>>,
    /// Reply subjects, and the number of sessions that got the message; `None` if it was refused.
    pub confirmations: Vec<(Bytes, Option<usize>)>,
    /// For advisories.
    pub evictions: Vec<Eviction>,
    /// Why the stream cannot be used. Nothing of this round may be stored or sent, and the
    /// store must be opened again.
    pub violation: Option<&'static str>,
}

/// A session or group that lost its messages because the store's share was full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Eviction {
    pub client_id: String,
    pub cause: EvictionCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionCause {
    /// The session has ended.
    Absent { disconnected_ms: u64 },
    /// Only its withheld messages were dropped.
    Denied,
}

pub struct Store {
    id: u64,
    limits: Limits,
    resources: Resources,
    /// What was committed since `resources` was set.
    unreported_bytes: u64,
    /// What is left of [`OVERWRITE_GROWTH_BYTES`].
    overwrite_bytes: usize,
    /// At how many ticks in a row the share was full.
    full_ticks: u64,
    now_ms: u64,
    stats: Stats,

    writer: Writer,
    notes: Notes,
    /// The last change of a retained message is applied together with this sequence.
    retained_seq: u64,
    index: Index,
    expiry: Expiry,
    tombstones: Tombstones,
    rebuild: Option<Rebuild>,
    postponed: Vec<Postponed>,
    /// Until then a new peer may take messages both from routing and from its session.
    handover_end_ms: u64,
    /// What was written since the stale sessions were last refreshed, and how many of them are due.
    unrefreshed_bytes: u64,
    due_refreshes: usize,

    sessions: AHashMap<Key, Box<Loaded>>,
    changes: Changes,
    routes: Routes,
    /// The entries in the queues of all sessions.
    queued: usize,
    ready: Ready,
    /// Sessions whose flights are sent again after a while.
    awaited: BTreeSet<Key>,
    /// Empty; kept for its capacity.
    spare_recipients: Vec<(Key, Entry, bool)>,
    /// Counts down from beyond every real position.
    last_unstored: Position,

    edges: BTreeMap<u64, Edge>,
    /// Edges that this round may have a frame for.
    touched_edges: BTreeSet<u64>,
    /// Sessions of failed edges that are still to be detached,
    orphans: VecDeque<Key>,
    /// and those of them whose wills are out of date.
    without_will: BTreeSet<Key>,
    /// An edge has outlived the previous instance of the store. If none has, the whole site was down, and missed what
    /// other domains retained meanwhile.
    has_surviving_edge: bool,
    /// Sessions from before such an outage. Other domains do not retain their wills, since the devices may be there now.
    local_wills: BTreeSet<Key>,

    round: Round,
    /// Bytes of this round's pushes and wills.
    output_bytes: usize,
    steps: usize,
    /// This round has begun.
    is_begun: bool,
    /// This round repeats a delivery. An edge reads a frame's outcomes before its pushes, so with more input a PUBREL could
    /// overtake that PUBLISH, which the device would then take for a new message.
    has_repeats: bool,
    /// This round has input whose sender waits for it. That is any input but the end of a delivery.
    is_awaited: bool,
    /// A tick is due at the end of this round.
    is_tick_due: bool,
}

impl Store {
    /// Loads the connected sessions. `id` tells the store from every other, and stays the same across failovers. An empty
    /// stream is an empty store.
    pub fn open(
        id: u64,
        log: &dyn Log,
        limits: Limits,
        now_ms: u64,
    ) -> Result<Store, &'static str> {
        let last_seq = log.last_seq();
        let (notes, noted) = Notes::load(log)?;
        let interest = Interest::load(log).ok_or(MALFORMED)?;
        let mut store = Store {
            id,
            limits,
            resources: Resources::UNLIMITED,
            unreported_bytes: 0,
            overwrite_bytes: OVERWRITE_GROWTH_BYTES,
            full_ticks: 0,
            now_ms,
            stats: Stats::default(),
            writer: Writer::new(last_seq),
            notes,
            retained_seq: 0,
            index: Index::new(Claims::new(id, interest)),
            expiry: Expiry::new(last_seq),
            tombstones: Tombstones::load(log),
            rebuild: Some(Rebuild::new(last_seq)),
            postponed: Vec::new(),
            handover_end_ms: 0,
            unrefreshed_bytes: 0,
            due_refreshes: 0,
            sessions: AHashMap::new(),
            changes: Changes::default(),
            routes: Routes::default(),
            queued: 0,
            ready: Ready::default(),
            awaited: BTreeSet::new(),
            spare_recipients: Vec::new(),
            last_unstored: Position::MAX,
            edges: BTreeMap::new(),
            touched_edges: BTreeSet::new(),
            orphans: VecDeque::new(),
            without_will: BTreeSet::new(),
            has_surviving_edge: false,
            local_wills: BTreeSet::new(),
            round: Round::default(),
            output_bytes: 0,
            steps: 0,
            is_begun: true,
            has_repeats: false,
            is_awaited: false,
            is_tick_due: false,
        };
        store.recover(log, noted);
        store.round.violation.map_or(Ok(store), Err)
    }

    /// `resources` must reflect every round that has ended.
    pub fn set_limits(&mut self, limits: Limits, resources: Resources) {
        self.limits = limits;
        self.resources = resources;
        self.unreported_bytes = 0;
        if !self.is_exhausted() {
            self.overwrite_bytes = OVERWRITE_GROWTH_BYTES;
        }
    }

    /// `state_bytes` is the store's memory. The queued and retained messages are 0; [`Store::count_messages`] adds them.
    pub fn stats(&self) -> Stats {
        Stats {
            sessions: self.index.sessions,
            subscriptions: self.index.subscriptions,
            state_bytes: self.memory_bytes() as u64,
            backlog_bytes: self.resources.used_bytes,
            backlog_limit_bytes: self.resources.share_bytes,
            ..self.stats
        }
    }

    /// Counts messages that the driver had no space for.
    pub fn count_refused(&mut self, publishes: u64) {
        self.stats.refused_publishes += publishes;
    }

    /// Has the next round look at timeouts. They count ticks, so a store that was held up gives up no edge for that.
    pub fn tick(&mut self) {
        self.is_tick_due = true;
    }

    /// Whether a round without input would do something.
    pub fn has_work(&self) -> bool {
        self.is_begun || self.has_due_work()
    }

    /// Whether the open round may wait a moment for more input. It has only ended deliveries, and has nothing to send.
    pub fn may_wait(&self) -> bool {
        !self.is_awaited && self.output_bytes == 0 && !self.is_round_full() && !self.has_due_work()
    }

    fn has_due_work(&self) -> bool {
        self.is_tick_due
            || !self.ready.is_empty()
            || self.rebuild.is_some()
            || self.notes.renewal.is_some()
            || self.due_refreshes > 0
            || !self.index.claims.releases.is_empty()
            || self.has_due_sessions()
            || self.has_due_expiries()
    }

    /// Whether ticks can be left out.
    pub fn is_dormant(&self) -> bool {
        self.edges.is_empty()
            && self.sessions.is_empty()
            && self.writer.memory_bytes() == 0
            && self.index.deadlines.is_empty()
            && self.expiry.is_idle()
            && !self.is_full()
    }

    /// Whether this round takes no more input.
    #[inline]
    pub fn is_round_full(&self) -> bool {
        self.is_round_filled(1) || self.has_repeats
    }

    /// Whether the round has used the given fraction of its size or its work.
    #[inline]
    fn is_round_filled(&self, divisor: usize) -> bool {
        self.writer.bytes + self.changes.bytes >= self.round_bytes() / divisor
            || self.output_bytes >= ROUND_BYTES / divisor
            || self.steps >= ROUND_STEPS / divisor
    }

    /// Adds as much of the input to the next round as fits, and leaves that round open. The driver may call this while the
    /// last round commits.
    pub fn prepare(&mut self, log: &dyn Log, inputs: &mut VecDeque<Input>, now_ms: u64) {
        self.writer.applied_seq = log.last_seq();
        self.is_begun = true;
        if self.is_round_full() {
            return;
        }
        self.now_ms = now_ms;
        self.expire(log);
        while !self.is_round_full()
            && let Some(input) = inputs.pop_front()
        {
            self.is_awaited |= !matches!(input, Input::Frame { .. });
            match input {
                Input::Frame {
                    ref frame,
                    is_remote,
                    ref access,
                } => {
                    if !self.receive(log, frame, is_remote, access) {
                        inputs.push_front(input);
                    }
                }
                Input::Retained {
                    subject,
                    payload,
                    access,
                } => self.receive_retained(log, &subject, &payload, &access),
                Input::Message { message, confirm } => self.receive_message(log, message, confirm),
            }
        }
        self.deliver(log);
    }

    /// Takes as much of the input as fits, and ends the round. The log must have applied the last round.
    pub fn run(&mut self, log: &dyn Log, inputs: &mut VecDeque<Input>, now_ms: u64) -> Round {
        self.prepare(log, inputs, now_ms);
        self.now_ms = now_ms;
        self.unload_idle();
        let is_tick = std::mem::take(&mut self.is_tick_due);
        if is_tick {
            self.watch_edges(log);
            self.resend_overdue(log);
            self.writer.relax();
            self.full_ticks = u64::from(self.is_full()) * (self.full_ticks + 1);
        }
        self.continue_rebuild(log);
        self.refresh_stale(is_tick);
        self.save_sessions();
        self.remove_released(log);
        self.remove_expired(log, is_tick);
        let interest = &mut self.index.claims.interest;
        self.round.interest = interest.take_changes(self.rebuild.is_none());
        interest.save_if_grown(&mut self.writer);
        self.finish_frames();
        self.write_notes();
        self.unreported_bytes += self.writer.bytes as u64;
        self.round.commit = self.writer.take();
        self.is_begun = false;
        self.has_repeats = false;
        self.is_awaited = false;
        self.output_bytes = 0;
        self.steps = 0;
        std::mem::take(&mut self.round)
    }
}
