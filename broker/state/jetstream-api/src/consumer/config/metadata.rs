//! Which API level a consumer needs.

use super::{AckPolicy, ConsumerConfig, PriorityPolicy};
use crate::level;
use crate::timestamp::Timestamp;

impl ConsumerConfig {
    /// Pauses the consumer until `until`, or resumes it if that is unset.
    pub fn set_pause(&mut self, until: Option<Timestamp>) {
        self.pause_until = until.filter(|until| !until.is_unset());
        self.state_required_level();
    }

    /// Sets the required API level in the metadata from the configuration, replacing any level that the client sent.
    pub fn state_required_level(&mut self) {
        let pauses = self.pause_until.is_some_and(|until| !until.is_unset());
        let needed = match self.ack_policy {
            AckPolicy::FlowControl => 4,
            _ => u32::from(pauses || self.priority_policy != PriorityPolicy::None),
        };
        level::stamp(&mut self.metadata, needed);
    }
}
