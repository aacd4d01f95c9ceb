//! Whether a consumer's `scheduling` is in effect, and which of its keys are blocked. Pure.

use api::consumer::{BlockedKey, Scheduling, SchedulingStatus};
use api::status::DELIVERY_BLOCKED;
use api::{ConsumerStatus, Reason, SyncStatus};
use client::ConsumerInfo;
use jetstream_api::keys;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::{ConditionState, Verdict};
use crate::config::Config;

const IGNORED: &str = "the server ignores spec.scheduling and delivers without order, fairness or priorities; it needs \
                       a current release of Weir";
const RATE_IGNORED: &str =
    "the server ignores the delivery rate in spec.scheduling; it needs a current release of Weir";

/// Extracts the scheduling status from a consumer's info.
pub(crate) fn status(info: &ConsumerInfo) -> Option<SchedulingStatus> {
    let found = info.scheduling.as_ref()?;
    let blocked = found.oldest_blocked.iter().map(|key| BlockedKey {
        key: key.key.clone(),
        sequence: key.stream_seq,
        since: whole_seconds(&key.since.to_string()),
    });
    Some(SchedulingStatus {
        active_keys: found.active_keys,
        blocked_keys: found.blocked_keys,
        delayed: found.delayed,
        oldest_blocked: blocked.collect(),
        error: found.error.clone(),
    })
}

/// Truncates a time to seconds. The API server drops fractions, so the status would otherwise differ at every reconciliation.
fn whole_seconds(time: &str) -> Option<Time> {
    let seconds = time.parse::<Timestamp>().ok()?.as_second();
    Timestamp::from_second(seconds).ok().map(Time)
}

/// Replaces a verdict that would make the Consumer ready while its `scheduling` has no effect.
/// nats-server and Weir 0.1.0 store the settings as plain metadata, so only the consumer's info shows whether they are active.
pub(crate) fn require_active(desired: &Config, info: &ConsumerInfo, verdict: Verdict) -> Verdict {
    let metadata = desired.get("metadata").unwrap_or(&Value::Null);
    let keys = Scheduling::KEYS
        .into_iter()
        .filter(|key| metadata.get(key).is_some());
    let (rates, others): (Vec<_>, Vec<_>) =
        keys.partition(|key| keys::DELIVERY_RATES.contains(key));
    let is_ready = matches!(
        verdict,
        Verdict::Synced | Verdict::Changed(_) | Verdict::Reported(_)
    );
    if is_ready && !rates.is_empty() && info.delivery_rate.is_none() {
        return Verdict::retrying(Reason::SchedulingNotActive, &RATE_IGNORED);
    }
    if others.is_empty() || !is_ready {
        return verdict;
    }
    match info.scheduling {
        None => Verdict::stalled(Reason::SchedulingNotActive, &IGNORED),
        Some(_) => verdict,
    }
}

/// Adds the condition `DeliveryBlocked`. It does not affect `Ready`: other keys keep flowing.
pub(crate) fn report(consumer: &mut ConsumerStatus, before: Option<&SyncStatus>, now: Timestamp) {
    let Some(scheduling) = &consumer.scheduling else {
        return;
    };
    let (status, reason, message) = match (&scheduling.error, scheduling.oldest_blocked.first()) {
        (Some(error), _) => ("True", Reason::HeldBack, error.clone()),
        (None, Some(oldest)) => {
            let message = format!(
                "blocked keys: {}; the oldest is {:?}, at sequence {}; see weir release",
                scheduling.blocked_keys, oldest.key, oldest.sequence
            );
            ("True", Reason::KeysBlocked, message)
        }
        (None, None) => ("False", Reason::NothingBlocked, String::new()),
    };
    let state = ConditionState {
        type_: DELIVERY_BLOCKED,
        status,
        reason,
        message,
    };
    let condition = state.condition(consumer.sync.observed_generation, before, now);
    consumer.sync.conditions.push(condition);
}
