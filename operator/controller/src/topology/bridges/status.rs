//! Builds a Bridge's status, and decides when to write it. No I/O.

use std::time::Duration;

use api::status::{READY, RECONCILING, STALLED};
use api::{Bridge, BridgeStatus, Reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::runtime::events::EventType;
use reconcile::bridge::{Health, Reading, State};

use crate::conditions::{self, ConditionState};

/// The minimum interval between status writes for one generation.
/// Each write causes a reconciliation, and a pod may report something new each time.
pub const MIN_GAP: Duration = Duration::from_secs(2);
/// Reasons that need no Event.
const ROUTINE: [Reason; 3] = [Reason::Starting, Reason::Standby, Reason::Deleting];

#[derive(Debug, PartialEq, Eq)]
pub enum Due {
    Now,
    /// Write after [`MIN_GAP`].
    Soon,
    No,
}

pub fn build(
    bridge: &Bridge,
    health: &Health,
    reading: Option<Reading>,
    now: Timestamp,
) -> BridgeStatus {
    let old = bridge.status.clone().unwrap_or_default();
    let (generation, now) = (bridge.metadata.generation, conditions::whole_seconds(now));
    let states = [
        (READY, State::Running),
        (RECONCILING, State::Waiting),
        (STALLED, State::Stalled),
    ];
    let states = states.map(|(type_, state)| {
        ConditionState::new(type_, health.state == state, health.reason, &health.message)
    });
    let [source, sink] = bridge.spec.kinds();
    let host = format!(
        "{}.{}.svc",
        bridge.owned_name(),
        bridge.namespace_or_default()
    );
    let http = bridge.spec.pipeline.source.http.as_ref();
    let reading = reading.as_ref();
    // A pod that has not read its lease yet reports no gaps, so the previous ones are kept.
    let gaps = reading.map(|it| &it.gaps).filter(|gaps| !gaps.is_empty());
    BridgeStatus {
        observed_generation: generation,
        conditions: conditions::merge(&old.conditions, states.into(), generation, now),
        source: Some(source),
        sink: Some(sink),
        url: http.map(|http| http.url(&host)),
        position: reading.and_then(|it| it.position.clone()).or(old.position),
        lag: reading.and_then(|it| it.lag),
        delivered: reading.map(|it| it.delivered),
        dead_letters: reading.map(|it| it.dead_letters),
        last_error: (reading.and_then(|it| it.last_error.clone())).or(old.last_error),
        gaps: gaps.cloned().unwrap_or(old.gaps),
        last_update_time: Some(Time(now)),
    }
}

/// When to write the status: at once for a new generation or reason, and once per `period` for numbers and messages.
pub fn due(old: &BridgeStatus, new: &BridgeStatus, period: Duration) -> Due {
    let undated = |status: &BridgeStatus| BridgeStatus {
        last_update_time: None,
        ..status.clone()
    };
    if undated(old) == undated(new) {
        return Due::No;
    }
    let times = old.last_update_time.iter().zip(&new.last_update_time);
    // The clock of the previous leader may have been ahead.
    let mut ages = times.map(|(old, new)| new.0.duration_since(old.0).unsigned_abs());
    let age = ages.next().unwrap_or(Duration::MAX);
    let essence = |status: &BridgeStatus| {
        let all = status.conditions.iter();
        all.map(|it| (it.status.clone(), it.reason.clone()))
            .collect::<Vec<_>>()
    };
    let has_new_reason = essence(old) != essence(new);
    if old.observed_generation != new.observed_generation || age >= period {
        Due::Now
    } else if !has_new_reason {
        Due::No
    } else if age >= MIN_GAP {
        Due::Now
    } else {
        Due::Soon
    }
}

/// The type of the Event to emit for a new reason, if any.
pub fn event(old: &BridgeStatus, health: &Health) -> Option<EventType> {
    let is_same = |it: &Condition| it.type_ == READY && it.reason == health.reason;
    if old.conditions.iter().any(is_same) || ROUTINE.contains(&health.reason) {
        return None;
    }
    Some(match health.state {
        State::Running | State::Paused => EventType::Normal,
        State::Waiting | State::Stalled => EventType::Warning,
    })
}
