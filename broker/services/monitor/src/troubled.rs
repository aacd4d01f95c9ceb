//! The consumers that monitoring shows even beyond its limits.

use diagnostics::{EVENT_SECONDS_MAX, POISON_DELIVERIES_MIN, STALL_SECONDS_MIN};
use engine::ConsumerNumbers;

/// Whether a consumer is stalled, keeps redelivering a message, or has lately abandoned a message.
pub(crate) fn is_troubled(numbers: &ConsumerNumbers) -> bool {
    numbers.stalled.as_secs_f64() >= STALL_SECONDS_MIN
        || numbers.oldest_deliveries >= POISON_DELIVERIES_MIN
        || numbers
            .abandoned_age
            .is_some_and(|age| age.as_secs_f64() < EVENT_SECONDS_MAX)
}
