//! The changes from the log that affect live deliveries.

use std::collections::BTreeSet;
use std::sync::Arc;

use jetstream::{ApiError, Effect};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// All that a replica knows of the leadership above it: where to leave what the log changed.
#[derive(Default)]
pub struct Mailbox {
    pub events: Mutex<Vec<ChangeEvent>>,
    /// Consumers with the sequence at which a purge has the stream begin for them. Filled under the lock of the state.
    pub purges: Mutex<Vec<(String, u64)>>,
    pub wake: Arc<Notify>,
    /// Consumers whose dead letters are to be copied, and the signal for it.
    pub dead_letters: Mutex<BTreeSet<String>>,
    pub dead_letters_arrived: Notify,
}

impl Mailbox {
    pub fn post(&self, event: ChangeEvent) {
        self.events.lock().push(event);
        self.wake.notify_one();
    }
}

/// A change that live deliveries have to follow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeEvent {
    /// Messages changed. The store's journal lists which.
    MessagesChanged,
    ConsumerChanged(String),
    ConsumerDeleted(String),
    /// This consumer has new dead letters in the log.
    DeadLettersWaiting(String),
    /// This consumer's progress is committed up to the barrier with this number.
    BarrierCommitted(String, u64),
    ConfigUpdated,
    ClockSet,
    /// A stretch of this source came through the log; `stalled` tells why the stream could not
    /// take all of it.
    Copied {
        source: String,
        stalled: Option<ApiError>,
    },
    /// This consumer's deliver subject may have gained or lost subscribers.
    InterestChanged(String),
}

impl ChangeEvent {
    /// The live side of an effect; `None` for effects that answer clients.
    pub fn from_effect(effect: Effect) -> Option<ChangeEvent> {
        Some(match effect {
            Effect::NewMessages { .. } | Effect::Removed(_) | Effect::ConsumersPurged(_) => {
                ChangeEvent::MessagesChanged
            }
            Effect::ConsumerCreated { name } | Effect::ConsumerUpdated { name } => {
                ChangeEvent::ConsumerChanged(name)
            }
            Effect::ConsumerDeleted { name } => ChangeEvent::ConsumerDeleted(name),
            Effect::DeadLettersWaiting { name } => ChangeEvent::DeadLettersWaiting(name),
            Effect::BarrierCommitted { name, number } => {
                ChangeEvent::BarrierCommitted(name, number)
            }
            Effect::ConfigUpdated => ChangeEvent::ConfigUpdated,
            Effect::ClockSet => ChangeEvent::ClockSet,
            Effect::Copied { source, stalled } => ChangeEvent::Copied { source, stalled },
            Effect::Published { .. }
            | Effect::Judged { .. }
            | Effect::BatchTold { .. }
            | Effect::Answered(_)
            | Effect::Republish { .. } => {
                return None;
            }
        })
    }
}
