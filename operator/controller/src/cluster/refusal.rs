//! Why the newest spec of a Cluster cannot be applied, and how its conditions show that. Pure.

use api::Reason;
use api::cluster::CONFIG_APPLIED;
use api::status::{READY, RECONCILING, STALLED};

use super::{Error, apply, dereference};
use crate::conditions::ConditionState;
use crate::explain::chain;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub reason: Reason,
    pub message: String,
    /// It may end without a user's action.
    pub is_transient: bool,
}

impl Refusal {
    /// `None` for an error that another spec would meet too, such as an unreachable API server.
    pub fn of(error: &Error) -> Option<Refusal> {
        let (reason, is_transient) = match error {
            Error::Invalid(invalid) => (invalid.reason(), invalid.is_transient()),
            Error::Dereference(dereference::Error::KeysLost(_)) => (Reason::KeysLost, false),
            Error::Dereference(dereference::Error::NoKeysToCopy(_)) => {
                (Reason::SecretNotFound, false)
            }
            Error::Dereference(dereference::Error::KeysDiffer(_)) => (Reason::KeysDiffer, false),
            Error::Dereference(dereference::Error::Read { source, .. }) => of_request(source)?,
            Error::Apply(taken @ apply::Error::Taken { .. }) => {
                return Some(Refusal::lasting(Reason::NameTaken, taken.to_string()));
            }
            Error::Apply(apply::Error::Request { source, .. }) => of_request(source)?,
            _ => return None,
        };
        Some(Refusal {
            reason,
            message: chain(error),
            is_transient,
        })
    }

    pub fn lasting(reason: Reason, message: String) -> Refusal {
        Refusal {
            reason,
            message,
            is_transient: false,
        }
    }

    /// The refusal of the newest spec, `first`, extended by this one of the last applied spec.
    pub fn after(self, mut first: Refusal) -> Refusal {
        if self.message != first.message {
            first.message += &format!(
                "; the last applied spec cannot be run either: {}",
                self.message
            );
        }
        first
    }

    /// Adds the refusal to the conditions of the last applied spec. A problem that they already report stays first.
    pub fn correct(&self, states: &mut [ConditionState]) {
        let is_stalled = !self.is_transient
            || states
                .iter()
                .any(|it| it.type_ == STALLED && it.holds == Some(true));
        let message = format!("{}; the brokers run the last applied spec", self.message);
        for state in states {
            let holds = match (state.type_, state.holds) {
                (READY, Some(false)) | (STALLED, Some(true)) => {
                    state.message += &format!("; also, {message}");
                    continue;
                }
                (READY, _) | (CONFIG_APPLIED, Some(true)) => false,
                (RECONCILING, _) => !is_stalled,
                (STALLED, _) if is_stalled => true,
                _ => continue,
            };
            *state = ConditionState::new(state.type_, holds, self.reason, message.clone());
        }
    }
}

/// The reason for a request that Kubernetes refuses because of its content, and whether that may end by itself.
fn of_request(error: &kube::Error) -> Option<(Reason, bool)> {
    match error {
        kube::Error::BuildRequest(_) => Some((Reason::InvalidSpec, false)),
        kube::Error::Api(status) if matches!(status.code, 400 | 413 | 422) => {
            Some((Reason::InvalidSpec, false))
        }
        // Such as a quota, a policy, or RBAC. Nothing can be created in a namespace that is being deleted.
        kube::Error::Api(status)
            if status.code == 403 && !super::guard::is_terminating(&status.message) =>
        {
            Some((Reason::Failed, true))
        }
        _ => None,
    }
}
