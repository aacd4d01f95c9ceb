//! Step 5: derives the conditions of a resource from its verdict. Pure.

pub(crate) mod pause;
pub(crate) mod policy;
pub(crate) mod replication;
pub(crate) mod scheduling;
#[cfg(test)]
mod tests;

use api::status::{
    CONFLICT, DEAD_LETTER_READY, DRIFTED, MQTT_AVAILABLE, READY, RECONCILING, STALLED, SYNCED,
};
use api::{FieldDiff, Kind, Reason, Resource, SyncStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;

use crate::broker::RequestError;
use crate::plan::Blocked;
use crate::report::Action;

/// The result of reconciling one resource, from which its conditions are derived.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Verdict {
    /// The server already matched the desired state.
    Synced,
    /// The server was changed to match the desired state.
    Changed(Action),
    /// The cleanup of a deleted resource is complete.
    Gone(Option<Action>),
    /// The resource may go, but the deletion that its policy requires was skipped for the given cause.
    Skipped(String),
    /// The server differs from the spec, and the management policy only reports drift.
    Reported(String),
    /// The asset or secret has another owner.
    Conflict(String),
    /// Another resource of this installation owns the asset, and may be about to be pruned.
    Contested(String),
    /// A user has to change something first.
    Stalled { reason: Reason, message: String },
    /// A retry may succeed.
    Retrying { reason: Reason, message: String },
    /// Another resource has yet to be created or changed, which triggers a reconciliation.
    Waiting { reason: Reason, message: String },
    /// The cluster is hibernated, so its servers are stopped.
    Hibernated(String),
}

impl Verdict {
    pub(crate) fn stalled(reason: Reason, error: &impl ToString) -> Verdict {
        Verdict::Stalled {
            reason,
            message: error.to_string(),
        }
    }

    pub(crate) fn retrying(reason: Reason, error: &impl ToString) -> Verdict {
        Verdict::Retrying {
            reason,
            message: error.to_string(),
        }
    }

    pub(crate) fn waiting(reason: Reason, error: &impl ToString) -> Verdict {
        Verdict::Waiting {
            reason,
            message: error.to_string(),
        }
    }

    /// The verdict for a deleted resource whose stream, consumer or account is permanently unreachable.
    pub(crate) fn abandoned(resource: &Resource, cause: &impl ToString) -> Verdict {
        match resource.kind() != Kind::User && resource.policies().deletes() {
            true => Verdict::Skipped(format!("nothing was deleted: {}", cause.to_string())),
            false => Verdict::Gone(None),
        }
    }

    pub(crate) fn of_request(error: &RequestError) -> Verdict {
        match error {
            RequestError::NotReachable(_) => Verdict::retrying(Reason::BrokerNotReachable, error),
            RequestError::NoAnswer { .. } => Verdict::retrying(Reason::NoLeader, error),
            RequestError::Refused { .. } if error.is_transient() => {
                Verdict::retrying(Reason::BrokerNotReady, error)
            }
            RequestError::Refused { .. } => Verdict::stalled(Reason::RefusedByBroker, error),
            RequestError::NotUnderstood { .. } => {
                Verdict::stalled(Reason::AnswerNotUnderstood, error)
            }
        }
    }

    pub(crate) fn of_blocked(reason: Blocked) -> Verdict {
        match reason {
            Blocked::Conflict(message) => Verdict::Conflict(message),
            Blocked::Illegal(message) => Verdict::stalled(Reason::ChangeNotPossible, &message),
            Blocked::LosesData(message) => Verdict::stalled(Reason::ApprovalNeeded, &message),
            Blocked::Policy(policy) => Verdict::Reported(format!(
                "the server differs from the spec; managementPolicy {policy:?} does not correct drift"
            )),
            Blocked::Missing => Verdict::stalled(
                Reason::NotFound,
                &"not found on the server, and managementPolicy Observe does not create it",
            ),
        }
    }

    pub(crate) fn action(&self) -> Option<Action> {
        match self {
            Verdict::Changed(action) => Some(*action),
            Verdict::Gone(action) => *action,
            _ => None,
        }
    }

    /// The error message for the user, if any.
    pub(crate) fn error(&self) -> Option<&str> {
        match self {
            Verdict::Synced | Verdict::Changed(_) | Verdict::Gone(_) | Verdict::Hibernated(_) => {
                None
            }
            Verdict::Reported(message)
            | Verdict::Conflict(message)
            | Verdict::Contested(message)
            | Verdict::Skipped(message)
            | Verdict::Stalled { message, .. }
            | Verdict::Waiting { message, .. }
            | Verdict::Retrying { message, .. } => Some(message),
        }
    }
}

/// The content of a condition, without its generation and transition time.
struct ConditionState {
    type_: &'static str,
    status: &'static str,
    reason: Reason,
    message: String,
}

impl ConditionState {
    fn condition(
        self,
        generation: Option<i64>,
        before: Option<&SyncStatus>,
        now: Timestamp,
    ) -> Condition {
        let mut earlier = before.into_iter().flat_map(|before| &before.conditions);
        let same = earlier.find(|found| found.type_ == self.type_ && found.status == self.status);
        Condition {
            type_: self.type_.to_owned(),
            status: self.status.to_owned(),
            reason: self.reason.to_string(),
            message: self.message,
            observed_generation: generation,
            last_transition_time: same
                .map_or(Time(now), |found| found.last_transition_time.clone()),
        }
    }
}

/// Why MQTT clients of an account are refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MqttUnavailable {
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

/// The `MqttAvailable` condition. It does not affect `Ready`, because most accounts of a cluster may not use MQTT.
pub(crate) fn mqtt_condition(
    checked: Result<(), MqttUnavailable>,
    generation: Option<i64>,
    before: Option<&SyncStatus>,
    now: Timestamp,
) -> Condition {
    let (status, reason, message) = match checked {
        Ok(()) => (
            "True",
            Reason::LimitsSufficient,
            "the account's JetStream limits allow MQTT sessions".to_owned(),
        ),
        Err(MqttUnavailable { reason, message }) => ("False", reason, message),
    };
    let state = ConditionState {
        type_: MQTT_AVAILABLE,
        status,
        reason,
        message,
    };
    state.condition(generation, before, now)
}

/// The `DeadLetterReady` condition. It does not affect `Ready`, because the consumer keeps delivering while
/// its dead letters wait.
pub(crate) fn dead_letter_condition(
    error: Option<String>,
    generation: Option<i64>,
    before: Option<&SyncStatus>,
    now: Timestamp,
) -> Condition {
    let (status, reason) = match error {
        None => ("True", Reason::TargetAvailable),
        Some(_) => ("False", Reason::TargetUnavailable),
    };
    let state = ConditionState {
        type_: DEAD_LETTER_READY,
        status,
        reason,
        message: error.unwrap_or_else(|| "the dead-letter stream accepts dead letters".to_owned()),
    };
    state.condition(generation, before, now)
}

/// Builds the part of the status that all kinds share. `before` is the previously reported one.
pub(crate) fn sync_status(
    verdict: &Verdict,
    diff: Vec<FieldDiff>,
    generation: Option<i64>,
    before: Option<&SyncStatus>,
    now: Timestamp,
) -> SyncStatus {
    let is_synced = matches!(verdict, Verdict::Synced | Verdict::Changed(_));
    // Keep the time while nothing changes, or every reconciliation would write the status.
    let was_synced = *verdict == Verdict::Synced
        && before.is_some_and(|before| {
            before.observed_generation == generation && before.is_true(SYNCED)
        });
    let conditions = conditions(verdict).into_iter();
    let conditions = conditions.map(|state| state.condition(generation, before, now));
    SyncStatus {
        observed_generation: generation,
        conditions: conditions.collect(),
        diff,
        last_sync_time: if is_synced && !was_synced {
            Some(Time(now))
        } else {
            before.and_then(|before| before.last_sync_time.clone())
        },
        last_seen: before.and_then(|before| before.last_seen.clone()),
        owned_asset_created: before.and_then(|before| before.owned_asset_created.clone()),
    }
}

fn conditions(verdict: &Verdict) -> Vec<ConditionState> {
    let (reason, message) = reason(verdict);
    // Only the relevant conditions carry the message.
    let state = |type_, status, matters: bool| ConditionState {
        type_,
        status,
        reason,
        message: if matters {
            message.clone()
        } else {
            String::new()
        },
    };
    let (ready, reconciling, stalled, synced, drifted, conflict) = match verdict {
        Verdict::Synced => ("True", "False", "False", "True", "False", "False"),
        Verdict::Changed(Action::Corrected) => ("True", "False", "False", "True", "True", "False"),
        Verdict::Changed(_) => ("True", "False", "False", "True", "False", "False"),
        Verdict::Contested(_) => ("False", "True", "False", "False", "False", "True"),
        Verdict::Gone(_) | Verdict::Skipped(_) => {
            ("False", "False", "False", "True", "False", "False")
        }
        Verdict::Reported(_) => ("True", "False", "False", "False", "True", "False"),
        Verdict::Conflict(_) => ("False", "False", "True", "False", "False", "True"),
        Verdict::Stalled { .. } => ("False", "False", "True", "False", "False", "False"),
        Verdict::Retrying { .. } | Verdict::Waiting { .. } => {
            ("False", "True", "False", "Unknown", "Unknown", "Unknown")
        }
        Verdict::Hibernated(_) => ("False", "False", "False", "Unknown", "Unknown", "Unknown"),
    };
    vec![
        state(READY, ready, true),
        state(RECONCILING, reconciling, reconciling == "True"),
        state(STALLED, stalled, stalled == "True"),
        state(SYNCED, synced, true),
        state(DRIFTED, drifted, drifted == "True"),
        state(CONFLICT, conflict, conflict == "True"),
    ]
}

fn reason(verdict: &Verdict) -> (Reason, String) {
    let (reason, message) = match verdict {
        Verdict::Synced => (Reason::Synced, "the server matches the spec"),
        Verdict::Changed(action) | Verdict::Gone(Some(action)) => match action {
            Action::Created => (Reason::Created, "created on the server"),
            Action::Updated => (Reason::Updated, "updated on the server to match the spec"),
            Action::Corrected => (
                Reason::Corrected,
                "drift detected on the server and corrected",
            ),
            Action::Adopted => (
                Reason::Adopted,
                "already existed on the server and was adopted",
            ),
            Action::Renewed => (Reason::Renewed, "credentials were renewed"),
            Action::Deleted => (Reason::Deleted, "deleted from the server"),
        },
        Verdict::Gone(None) => (Reason::Retained, "nothing was deleted from the server"),
        Verdict::Reported(message) => (Reason::ManagementPolicy, message.as_str()),
        Verdict::Skipped(message) => (Reason::DeletionSkipped, message.as_str()),
        Verdict::Conflict(message) | Verdict::Contested(message) => {
            (Reason::Conflict, message.as_str())
        }
        Verdict::Hibernated(message) => (Reason::Hibernated, message.as_str()),
        Verdict::Stalled { reason, message }
        | Verdict::Waiting { reason, message }
        | Verdict::Retrying { reason, message } => (*reason, message.as_str()),
    };
    (reason, message.to_owned())
}
