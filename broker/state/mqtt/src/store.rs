//! An account's MQTT sessions and retained messages, as a state machine over a [`Log`].

mod access;
pub(crate) mod exchange;
mod import;
pub(crate) mod listing;
pub mod log;
pub mod merge;
pub mod record;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

pub use self::access::Access;
pub use self::exchange::{EventFrame, Input, RetainedUpdate};
pub use self::import::Importer;
pub use self::listing::{Listing, SessionSummary, Survey};
pub use self::log::{Change, Commit, Log, Record};
use crate::limits::{Limits, Stats};
use crate::session::{Filter, Message};

/// How often [`Store::tick`] is to be called.
pub const TICK_MS: u64 = 250;
/// The largest message. With the rest of its round it has to fit one entry of the replicated log.
pub const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// What the account and the server have available for a store at present.
#[derive(Clone, Copy, Debug)]
pub struct Resources {
    /// With so much memory, the store takes no new sessions or subscriptions.
    pub memory_bytes: usize,
    /// The storage at which backlogs stop growing. Sessions and retained messages may take a quarter more.
    pub share_bytes: u64,
    /// The storage that the applied records occupy.
    pub used_bytes: u64,
    /// The most that one commit may have. A publish is refused if its copies, such as a retained one, would not fit.
    pub command_bytes: usize,
    /// A quota, the disk or the memory is exhausted, so the store adds nothing that it can refuse.
    pub is_overdrawn: bool,
}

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
    /// The stream has a malformed record, or an invariant is broken. Nothing of this round may be stored or sent, and the
    /// store must be opened again.
    pub violation: Option<&'static str>,
}

/// An absent session that ended because the store's share was full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Eviction {
    pub client_id: String,
    pub disconnected_ms: u64,
}

pub struct Store {}

impl Store {
    /// Loads the connected sessions. `id` tells the store from every other, and stays the same across failovers. An empty
    /// stream is an empty store.
    pub fn open(
        _id: u64,
        _log: &dyn Log,
        _limits: Limits,
        _now_ms: u64,
    ) -> Result<Store, &'static str> {
        unimplemented!()
    }

    pub fn set_limits(&mut self, _limits: Limits, _resources: Resources) {
        unimplemented!()
    }

    /// `state_bytes` is the store's memory. The queued and retained messages are 0; [`Store::count_messages`] adds them.
    pub fn stats(&self) -> Stats {
        unimplemented!()
    }

    /// Sets the numbers of queued and retained messages. It may visit every subject of the stream.
    pub fn count_messages(_log: &dyn Log, _stats: &mut Stats) {
        unimplemented!()
    }

    /// Counts messages that the driver had no space for.
    pub fn count_refused(&mut self, _publishes: u64) {
        unimplemented!()
    }

    /// Has the next round look at timeouts. They count ticks, so a store that was held up gives up no edge for that.
    pub fn tick(&mut self) {
        unimplemented!()
    }

    /// Whether a round without input would do something.
    pub fn has_work(&self) -> bool {
        unimplemented!()
    }

    /// Whether ticks can be left out.
    pub fn is_dormant(&self) -> bool {
        unimplemented!()
    }

    /// Whether this round takes no more input.
    pub fn is_round_full(&self) -> bool {
        unimplemented!()
    }

    /// Stops deliveries to an edge until the next tick.
    pub fn hold(&mut self, _edge: u64) {
        unimplemented!()
    }

    /// Adds as much of the input to the next round as fits, and leaves that round open. The driver may call this while the
    /// last round commits.
    pub fn prepare(&mut self, _log: &dyn Log, _inputs: &mut VecDeque<Input>, _now_ms: u64) {
        unimplemented!()
    }

    /// Takes as much of the input as fits, and ends the round. The log must have applied the last round.
    pub fn run(&mut self, _log: &dyn Log, _inputs: &mut VecDeque<Input>, _now_ms: u64) -> Round {
        unimplemented!()
    }

    /// Ends a session in the next round, and closes its connection. For `$share/NAME/FILTER` it discards the backlog of that
    /// group. False if there is neither.
    pub fn delete(&mut self, _log: &dyn Log, _client_id: &str) -> bool {
        unimplemented!()
    }

    /// Begins a listing of the sessions whose client id contains `filter`.
    pub fn survey(&self, _filter: &str) -> Survey {
        unimplemented!()
    }
}
