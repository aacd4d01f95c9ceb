//! What is written back to Kubernetes, decided without it: statuses, finalizers, events.

use std::time::Duration;

use api::status::READY;
use api::{DeletionPolicy, Kind, ManagementPolicy, Reason, Resource, SyncStatus};
use kube::runtime::events::EventType;
use reconcile::Outcome;
use serde_json::{Map, Value};

use crate::finalizer::FINALIZER;

/// Numbers that change all the time, and the news of a change, are written this rarely.
const QUIET_FOR: Duration = Duration::from_secs(50);

/// Numbers that say how much servers hold, not how well a resource is.
const STATISTICS: [&str; 16] = [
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
/// Reasons that tell of a change that was made.
const CHANGES: [Reason; 5] = [
    Reason::Created,
    Reason::Updated,
    Reason::Corrected,
    Reason::Adopted,
    Reason::Renewed,
];

/// Whether the deletion of a resource needs a visit to the servers or the key store. What stays as it
/// is needs none, so that it can always be deleted.
pub fn needs_cleanup(resource: &Resource) -> bool {
    let policies = resource.policies();
    match resource.kind() {
        Kind::User => true,
        _ => {
            policies.deletion == DeletionPolicy::Delete
                && policies.management != ManagementPolicy::Observe
        }
    }
}

/// The finalizers a resource should have; `None` if it has them.
pub fn finalizers(resource: &Resource, is_wanted: bool) -> Option<Vec<String>> {
    let found = resource.metadata().finalizers.clone().unwrap_or_default();
    let has = found.iter().any(|name| name == FINALIZER);
    if has == is_wanted {
        return None;
    }
    let others = found.into_iter().filter(|name| name != FINALIZER);
    let ours = is_wanted.then(|| FINALIZER.to_owned());
    Some(others.chain(ours).collect())
}

/// Whether a status is to be written. `written` is how long ago the last one was.
pub fn is_news(old: &Value, new: &Value, written: Option<Duration>) -> bool {
    if old == new {
        return false;
    }
    let is_quiet = written.is_some_and(|ago| ago < QUIET_FOR);
    let is_small = essence(old) == essence(new) || is_afterwards(old, new);
    !(is_quiet && is_small)
}

/// A status without what changes all the time.
fn essence(status: &Value) -> Map<String, Value> {
    let fields = status.as_object().into_iter().flatten();
    let essential = fields.filter(|(name, _)| !STATISTICS.contains(&name.as_str()));
    essential
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

/// Whether all is well after a change that people should have time to see.
fn is_afterwards(old: &Value, new: &Value) -> bool {
    let ready = |status: &Value, field: &str| {
        let conditions = status["conditions"].as_array();
        let mut ready = conditions.into_iter().flatten();
        let ready = ready.find(|found| found["type"] == READY);
        ready.map(|found| found[field].clone()).unwrap_or_default()
    };
    let reason = ready(old, "reason");
    CHANGES.iter().any(|change| reason == change.as_str())
        && ready(new, "reason") == Reason::Synced.as_str()
        && old["observedGeneration"] == new["observedGeneration"]
}

/// What people who look at the resource should be told: a reason and a sentence. Nothing if it was told
/// before.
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
    let told = before.and_then(ready);
    let is_known = told == Some((reason, message.clone()));
    (!is_known).then_some((EventType::Warning, reason, message))
}

/// What people should be told of a stream that changes servers, out of two statuses: that it begins, has to wait, or is
/// over.
pub fn moved(old: &Value, new: &Value) -> Option<(EventType, Reason, String)> {
    let (before, now) = (&old["moving"], &new["moving"]);
    if now.is_null() {
        let note = "replicas finished moving to the target servers".to_owned();
        return (!before.is_null()).then_some((EventType::Normal, Reason::Moved, note));
    }
    // Each step of one move is in the status.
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
