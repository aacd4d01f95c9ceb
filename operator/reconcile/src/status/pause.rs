//! Reports a pause that was requested on the server. Pure.

use api::status::MANUALLY_PAUSED;
use api::{ConsumerStatus, Reason, SyncStatus};
use k8s_openapi::jiff::Timestamp;

use super::ConditionState;

/// Adds the condition `ManuallyPaused`. It does not affect `Ready`, because the pause is intended.
pub(crate) fn report(consumer: &mut ConsumerStatus, before: Option<&SyncStatus>, now: Timestamp) {
    let Some(until) = &consumer.manually_paused_until else {
        return;
    };
    let state = ConditionState {
        type_: MANUALLY_PAUSED,
        status: "True",
        reason: Reason::Paused,
        message: format!("paused on the server until {until}; nats consumer resume ends the pause"),
    };
    let condition = state.condition(consumer.sync.observed_generation, before, now);
    consumer.sync.conditions.push(condition);
}
