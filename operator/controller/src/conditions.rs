//! Builds conditions, whose transition times change only when their status does. Pure.

use api::Reason;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

/// The current state of one condition, without its generation and transition time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionState {
    pub type_: &'static str,
    /// The condition's status. `None` is `Unknown`.
    pub holds: Option<bool>,
    pub reason: Reason,
    pub message: String,
}

impl ConditionState {
    pub fn new(
        type_: &'static str,
        holds: bool,
        reason: Reason,
        message: impl Into<String>,
    ) -> ConditionState {
        ConditionState {
            type_,
            holds: Some(holds),
            reason,
            message: message.into(),
        }
    }
}

/// Builds the conditions to report. A condition whose status is unchanged keeps its transition time.
pub fn merge(
    before: &[Condition],
    states: Vec<ConditionState>,
    generation: Option<i64>,
    now: Timestamp,
) -> Vec<Condition> {
    let conditions = states.into_iter().map(|state| {
        let status = match state.holds {
            Some(true) => "True",
            Some(false) => "False",
            None => "Unknown",
        };
        let former = before.iter().find(|former| former.type_ == state.type_);
        let since = former.filter(|former| former.status == status);
        Condition {
            last_transition_time: since
                .map_or(Time(now), |former| former.last_transition_time.clone()),
            message: state.message,
            observed_generation: generation,
            reason: state.reason.to_string(),
            status: status.to_owned(),
            type_: state.type_.to_owned(),
        }
    });
    conditions.collect()
}

/// Like [`merge`], but also keeps the previous conditions of other types.
pub fn update(
    before: &[Condition],
    states: Vec<ConditionState>,
    generation: Option<i64>,
    now: Timestamp,
) -> Vec<Condition> {
    let mut new = merge(before, states, generation, now);
    let is_replaced = |old: &Condition| new.iter().any(|condition| condition.type_ == old.type_);
    let others: Vec<Condition> = before
        .iter()
        .filter(|old| !is_replaced(old))
        .cloned()
        .collect();
    new.extend(others);
    new
}

/// Truncates a time to whole seconds, as the API server stores it.
pub fn whole_seconds(now: Timestamp) -> Timestamp {
    Timestamp::from_second(now.as_second()).unwrap_or(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transition_times_change_only_with_the_status() {
        let at = |second| Timestamp::from_second(second).expect("a time");
        let state = |holds| {
            vec![ConditionState::new(
                "Ready",
                holds,
                api::Reason::Working,
                "b",
            )]
        };
        let first = merge(&[], state(true), Some(1), at(1));
        let second = merge(&first, state(true), Some(2), at(2));
        assert_eq!(second[0].last_transition_time.0, at(1));
        assert_eq!(second[0].observed_generation, Some(2));
        let third = merge(&second, state(false), Some(2), at(3));
        assert_eq!(third[0].last_transition_time.0, at(3));
        assert_eq!(third[0].status, "False");
    }
}
