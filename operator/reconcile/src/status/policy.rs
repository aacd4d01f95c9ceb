//! Reports the settings of a policy that are not in effect. Pure.

use api::status::POLICY_INCOMPLETE;
use api::{Reason, SyncStatus};
use jetstream_api::keys::{POLICY, POLICY_ERROR};
use k8s_openapi::jiff::Timestamp;

use super::ConditionState;
use crate::observe::Info;

/// Why a stream or consumer does not follow its policy in full.
pub(crate) fn error_of(info: &Info) -> Option<String> {
    let metadata = match info {
        Info::Stream(info) => &info.config.metadata,
        Info::Consumer(info) => &info.config.metadata,
    };
    let error = metadata.get(POLICY_ERROR)?;
    let name = metadata.get(POLICY)?;
    Some(format!("policy {name} is not fully in effect: {error}"))
}

/// The message that was reported earlier.
pub(crate) fn reported(before: Option<&SyncStatus>) -> Option<String> {
    let mut conditions = before?.conditions.iter();
    let found = conditions.find(|it| it.type_ == POLICY_INCOMPLETE)?;
    Some(found.message.clone())
}

/// Adds the condition `PolicyIncomplete`. It does not affect `Ready`, because the other settings work.
pub(crate) fn report(
    status: &mut SyncStatus,
    message: String,
    before: Option<&SyncStatus>,
    now: Timestamp,
) {
    let state = ConditionState {
        type_: POLICY_INCOMPLETE,
        status: "True",
        reason: Reason::SettingNotApplied,
        message,
    };
    let condition = state.condition(status.observed_generation, before, now);
    status.conditions.push(condition);
}
