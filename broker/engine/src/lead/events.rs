//! What the log changed, as far as live deliveries care.

use jetstream::{ApiError, Effect};

/// A change that live deliveries have to follow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LiveEvent {
    /// Which ones is told by the journal of the store.
    MessagesChanged,
    ConsumerChanged(String),
    ConsumerDeleted(String),
    ConfigUpdated,
    /// A stretch of this source came through the log; `stalled` tells why the stream could not
    /// take all of it.
    Copied {
        source: String,
        stalled: Option<ApiError>,
    },
    /// Somebody may have started or stopped to listen where this consumer delivers.
    InterestChanged(String),
}

impl LiveEvent {
    /// The live side of an effect; `None` for effects that answer clients.
    pub fn from_effect(effect: Effect) -> Option<LiveEvent> {
        Some(match effect {
            Effect::NewMessages { .. } | Effect::Removed(_) | Effect::ConsumersPurged(_) => {
                LiveEvent::MessagesChanged
            }
            Effect::ConsumerCreated { name } | Effect::ConsumerUpdated { name } => {
                LiveEvent::ConsumerChanged(name)
            }
            Effect::ConsumerDeleted { name } => LiveEvent::ConsumerDeleted(name),
            Effect::ConfigUpdated => LiveEvent::ConfigUpdated,
            Effect::Copied { source, stalled } => LiveEvent::Copied { source, stalled },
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
