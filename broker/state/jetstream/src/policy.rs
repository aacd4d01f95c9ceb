//! The rules of policies: which are valid, and which one a stream or consumer gets. [`crate::settings`] applies it.

mod set;
mod ties;
mod validate;

pub use jetstream_api::policy::*;
pub use set::{MAX_POLICIES, PolicySet, memory_bytes};
pub use validate::validate;

use crate::command::Purge;
use crate::consumer::{AckPolicy, ConsumerConfig};

/// Begins the names of the streams that the broker keeps for itself.
const INTERNAL_PREFIX: &str = "$MQTT_";
/// The prefixes of the names and of the subjects of buckets and object stores.
const STORES: [(&str, &str); 2] = [("KV_", "$KV."), ("OBJ_", "$O.")];

fn is_internal(stream: &str) -> bool {
    stream.starts_with(INTERNAL_PREFIX)
}

/// Whether a policy can match a consumer. Watchers and ordered consumers are ephemeral and have no acks.
pub fn is_eligible(consumer: &ConsumerConfig) -> bool {
    !consumer.is_copying() && (consumer.is_durable() || consumer.ack_policy != AckPolicy::None)
}

/// Whether a purge is one with which clients delete a single object, or the markers of a single key.
pub fn is_purge_of_one_entry(stream: &str, purge: &Purge) -> bool {
    let is_of_store = |(name, subject): &(&str, &str)| {
        stream.starts_with(*name) && purge.filter.starts_with(subject.as_bytes())
    };
    STORES.iter().any(is_of_store) && subject::is_literal(&purge.filter)
}

#[cfg(test)]
mod tests;
