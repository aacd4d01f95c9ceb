//! Decides which statuses, finalizers and Events to write to Kubernetes. No I/O.

use std::time::Duration;

use api::status::{CONFLICT, DRIFTED, READY, RECONCILING, STALLED, SYNCED};
use api::{Kind, Reason, Resource, SyncStatus};
use kube::runtime::events::EventType;
use reconcile::Outcome;
use serde_json::Value;

use crate::finalizer::FINALIZER;

/// The minimum time since the last status write, for a write that only updates counters or only resets a reason such as
/// `Created` to the steady one.
pub const QUIET_MIN: Duration = Duration::from_secs(50);

/// The status fields that are counters. Anything that they imply about a resource's health is in its conditions too.
const STATISTICS: [&str; 18] = [
    "deadLetter",
    "scheduling",
    "messages",
    "bytes",
    "firstSequence",
    "lastSequence",
    "consumers",
    "values",
    "pending",
    "ackPending",
    "redelivered",
    "waiting",
    "ackFloor",
    "replicas",
    "mirror",
    "sources",
    "usage",
    "lastSyncTime",
];
/// The reasons that report a change.
const CHANGES: [Reason; 5] = [
    Reason::Created,
    Reason::Updated,
    Reason::Corrected,
    Reason::Adopted,
    Reason::Renewed,
];

/// Whether a deletion has work to do on the servers or in the key store. Other resources get no finalizer.
pub fn needs_cleanup(resource: &Resource) -> bool {
    resource.kind() == Kind::User || resource.policies().deletes()
}

/// The desired finalizers of a resource, or `None` if it already has them.
pub fn finalizers(resource: &Resource, is_desired: bool) -> Option<Vec<String>> {
    let found = resource.metadata().finalizers.clone().unwrap_or_default();
    let has = found.iter().any(|name| name == FINALIZER);
    if has == is_desired {
        return None;
    }
    let others = found.into_iter().filter(|name| name != FINALIZER);
    let ours = is_desired.then(|| FINALIZER.to_owned());
    Some(others.chain(ours).collect())
}

/// The interval between counter updates of one object, so that all objects together stay within the write rate.
pub fn counter_interval(objects: usize, writes_per_second: u16) -> Duration {
    let all = Duration::from_secs(objects as u64).checked_div(writes_per_second.into());
    all.unwrap_or(Duration::MAX).max(QUIET_MIN)
}

/// Whether a status is to be written, `age` after the last one.
pub fn is_due(old: &Value, new: &Value, age: Duration, counter_interval: Duration) -> bool {
    let without = |status: &Value, ignored: &[&str]| {
        let mut fields = status.as_object().cloned().unwrap_or_default();
        fields.retain(|name, _| !ignored.contains(&name.as_str()));
        Value::Object(fields)
    };
    if old == new {
        return false;
    }
    if without(old, &STATISTICS) == without(new, &STATISTICS) {
        return age >= counter_interval;
    }
    let (was, is) = (without_outcome(old), without_outcome(new));
    if !is_confirmation(old, new) || without(&was, &STATISTICS) != without(&is, &STATISTICS) {
        return true;
    }
    // With many objects, replacing a reason such as `Created` is not worth its own write. A stale diff must still be cleared.
    match old["diff"].is_null() && counter_interval > QUIET_MIN {
        true => was != is && age >= counter_interval,
        false => age >= QUIET_MIN,
    }
}

/// A status without the diff and the conditions that report the last reconciliation.
fn without_outcome(status: &Value) -> Value {
    let mut fields = status.as_object().cloned().unwrap_or_default();
    fields.remove("diff");
    if let Some(Value::Array(conditions)) = fields.get_mut("conditions") {
        let outcome = [READY, RECONCILING, STALLED, SYNCED, DRIFTED, CONFLICT];
        conditions.retain(|it| !outcome.iter().any(|type_| it["type"] == *type_));
    }
    Value::Object(fields)
}

/// Whether the new status only confirms a change that the old one reports.
fn is_confirmation(old: &Value, new: &Value) -> bool {
    let reason = |status: &Value| {
        let ready = status["conditions"]
            .as_array()?
            .iter()
            .find(|it| it["type"] == READY)?;
        Reason::parse(ready["reason"].as_str()?)
    };
    reason(old).is_some_and(|it| CHANGES.contains(&it)) && reason(new) == Some(Reason::Synced)
}

/// The Event to emit for an outcome: its type, reason and note. `None` if there is nothing new to report.
pub fn event(
    before: Option<&SyncStatus>,
    outcome: &Outcome,
) -> Option<(EventType, Reason, String)> {
    let ready = |status: &SyncStatus| {
        let found = status.conditions.iter().find(|found| found.type_ == READY);
        found.and_then(|found| Some((Reason::parse(&found.reason)?, found.message.clone())))
    };
    let (reason, message) = ready(outcome.sync())?;
    if outcome.action.is_some() {
        let changes = outcome.diff().iter().take(5);
        let changes: Vec<String> = changes
            .map(|diff| {
                format!(
                    "{} changed from {} to {}",
                    diff.field, diff.observed, diff.desired
                )
            })
            .collect();
        let note = match changes.as_slice() {
            [] => message,
            some => format!("{message}: {}", some.join(", ")),
        };
        return Some((EventType::Normal, reason, note));
    }
    outcome.error.as_ref()?;
    let reported = before.and_then(ready);
    let is_known = reported == Some((reason, message.clone()));
    (!is_known).then_some((EventType::Warning, reason, message))
}

/// The Event for a stream that moves between servers, derived from two statuses: the move has started, is
/// blocked or has finished.
pub fn moved(old: &Value, new: &Value) -> Option<(EventType, Reason, String)> {
    let (before, now) = (&old["moving"], &new["moving"]);
    if now.is_null() {
        let note = "replicas finished moving to the target servers".to_owned();
        return (!before.is_null()).then_some((EventType::Normal, Reason::Moved, note));
    }
    // Later steps of the same move appear only in the status.
    if !before.is_null() && before["servers"] == now["servers"] {
        return None;
    }
    let reason = now["reason"].as_str().unwrap_or_default();
    let servers = now["servers"].as_array().into_iter().flatten();
    let servers: Vec<&str> = servers.filter_map(Value::as_str).collect();
    Some(match servers.as_slice() {
        [] => (EventType::Warning, Reason::MoveBlocked, reason.to_string()),
        some => {
            let note = format!("moving replicas to servers {}", some.join(", "));
            (EventType::Normal, Reason::Moving, note)
        }
    })
}
