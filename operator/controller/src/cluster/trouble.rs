//! Derives from a pod's status why its server is not running. Pure.

use api::Reason;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::names;

/// Reasons are truncated, because a registry may respond with a whole page.
const MAX_REASON_CHARACTERS: usize = 512;
/// The prefix that the kubelet puts before the original error during an image pull backoff.
const LAST_ATTEMPT: &str = "ErrImagePull: ";
const CRASH_LOOP: &str = "CrashLoopBackOff";
/// After this many restarts, a backoff shows that the broker cannot run, and not that it crashed twice.
const CRASH_LOOP_RESTARTS: i32 = 3;
/// How long an autoscaler may take to replace a node.
const NEW_NODE_GRACE: SignedDuration = SignedDuration::from_mins(5);

/// A problem that keeps a pod from running.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Trouble {
    #[error("pod is unschedulable: {0}")]
    NotPlaced(String),
    #[error("image pull failed: {0}")]
    NoImage(String),
    #[error("pod is in CrashLoopBackOff; see `kubectl logs --previous`")]
    Crashes,
    #[error("{}; raise resources.limits.memory", oom_kill(.limit.as_deref()))]
    OutOfMemory {
        limit: Option<String>,
        /// The pod is in CrashLoopBackOff.
        repeatedly: bool,
    },
    #[error("it has no pod")]
    NoPod,
    /// The pod was rejected, for example by a ResourceQuota or an admission policy.
    #[error("its pod cannot be created: {message}")]
    Rejected {
        message: String,
        /// The rejection has lasted too long to be a ResourceQuota that still counts the previous pod.
        lasts: bool,
    },
    #[error("PVC {claim} is not bound: {why}")]
    NoVolume { claim: String, why: String },
    /// The pod cannot start, for example because a Secret or volume is missing.
    #[error("pod cannot start: {0}")]
    CannotStart(String),
    /// A sidecar or init container is failing.
    #[error("container {name} is failing: {why}")]
    Container { name: String, why: String },
    /// The pod's node is down. Kubernetes does not replace a StatefulSet's pod while it might still be running.
    #[error(
        "its node {0} is not ready; bring the node back or, once you are sure that it is powered off, release its pods \
         with `kubectl taint node {0} node.kubernetes.io/out-of-service=nodeshutdown:NoExecute`"
    )]
    NodeDown(String),
    #[error(
        "its node {node} is down and its pod fits no other ({why}); bring the node back, add one that its volume can \
         reach, or, if the volume is lost with the node, delete its PVC and pod"
    )]
    Stranded {
        node: String,
        why: String,
        since: Option<Timestamp>,
    },
}

impl Trouble {
    /// `None` if Kubernetes reports no problem yet.
    pub fn of(pod: &Pod) -> Option<Trouble> {
        let status = pod.status.as_ref()?;
        let mut conditions = status.conditions.iter().flatten();
        let refused = conditions
            .find(|condition| condition.type_ == "PodScheduled" && condition.status == "False");
        if let Some(refused) = refused {
            return Some(Trouble::NotPlaced(reason(refused.message.as_deref())));
        }
        let containers = [&status.init_container_statuses, &status.container_statuses];
        let mut others = containers.into_iter().flatten().flatten();
        let own = broker(pod).and_then(|broker| Trouble::of_broker(pod, broker));
        own.or_else(|| others.find_map(Trouble::of_other))
    }

    /// The problem of an unready pod whose current or last node is down. The container statuses from a dead node are stale.
    pub fn with_node_down(pod: &Pod, node: &str) -> Option<Trouble> {
        let node = node.to_owned();
        let is_scheduled = pod.spec.as_ref().is_some_and(|it| it.node_name.is_some());
        match Trouble::of(pod) {
            _ if is_scheduled => Some(Trouble::NodeDown(node)),
            Some(Trouble::NotPlaced(why)) => {
                let since = pod.metadata.creation_timestamp.as_ref().map(|time| time.0);
                Some(Trouble::Stranded { node, why, since })
            }
            other => other,
        }
    }

    /// Whether a node is down, and a user has to decide what to do about it.
    pub fn awaits_node(&self, now: Timestamp) -> bool {
        match self {
            Trouble::NodeDown(_) => true,
            Trouble::Stranded { since, .. } => {
                since.is_some_and(|since| now.duration_since(since) >= NEW_NODE_GRACE)
            }
            _ => false,
        }
    }

    fn of_broker(pod: &Pod, broker: &ContainerStatus) -> Option<Trouble> {
        let waiting = broker.state.as_ref()?.waiting.as_ref();
        let why = waiting.and_then(|waiting| waiting.reason.as_deref());
        let message = || reason(waiting.and_then(|waiting| waiting.message.as_deref()));
        match why {
            Some(
                "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull",
            ) => Some(Trouble::NoImage(message())),
            Some("CreateContainerConfigError" | "CreateContainerError" | "RunContainerError") => {
                Some(Trouble::CannotStart(message()))
            }
            _ if !broker.ready && oom_killed_at(pod).is_some() => Some(Trouble::OutOfMemory {
                limit: memory_limit(pod),
                repeatedly: why == Some(CRASH_LOOP),
            }),
            Some(CRASH_LOOP) => Some(Trouble::Crashes),
            // The kubelet reports a container as terminated for part of each backoff.
            None if broker.restart_count > 0
                && broker.state.as_ref()?.terminated.as_ref()?.exit_code != 0 =>
            {
                Some(Trouble::Crashes)
            }
            _ => None,
        }
    }

    fn of_other(container: &ContainerStatus) -> Option<Trouble> {
        let state = container.state.as_ref()?;
        let why = match (&state.waiting, &state.terminated) {
            _ if container.name == names::CONTAINER => return None,
            (Some(waiting), _) => match waiting.reason.as_deref()? {
                "ContainerCreating" | "PodInitializing" => return None,
                CRASH_LOOP => CRASH_LOOP.to_owned(),
                _ => reason(waiting.message.as_deref()),
            },
            (_, Some(ended)) if ended.exit_code != 0 => format!("exit code {}", ended.exit_code),
            _ => return None,
        };
        let name = container.name.clone();
        Some(Trouble::Container { name, why })
    }

    /// `None` for a problem that ends by itself.
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Trouble::NoPod | Trouble::Rejected { lasts: false, .. } => return None,
            Trouble::NotPlaced(_) => {
                "Add or uncordon a node that fits, or correct the Cluster's resources.requests, nodeSelector or tolerations."
            }
            Trouble::NoImage(_) => "Correct the Cluster's image or imagePullSecrets.",
            Trouble::Crashes => {
                "Correct what its log reports, or revert the last change to the Cluster or its Secrets. Keep its volume."
            }
            Trouble::OutOfMemory { .. } => "Raise the Cluster's resources.limits.memory.",
            Trouble::Rejected { .. } => {
                "Raise the ResourceQuota, or adapt the Cluster's podTemplate to the admission policy."
            }
            Trouble::NoVolume { .. } => {
                "Create the StorageClass or repair its provisioner, or correct the Cluster's storage.className."
            }
            Trouble::CannotStart(_) => {
                "Restore the Secret or volume that the pod needs, or correct the Cluster's podTemplate."
            }
            Trouble::Container { .. } => "Correct that container in the Cluster's podTemplate.",
            Trouble::NodeDown(_) | Trouble::Stranded { .. } => {
                "Bring the node back. Stop no other broker meanwhile, and keep the volume."
            }
        })
    }

    /// The reason for `Stalled`, if the problem needs a user's action.
    pub fn stalls(&self) -> Option<Reason> {
        match self {
            Trouble::Rejected {
                message,
                lasts: true,
            } => Some(match message.contains(" quota: ") {
                true => Reason::ResourceQuotaExceeded,
                false => Reason::PodRejected,
            }),
            Trouble::OutOfMemory {
                repeatedly: true, ..
            } => Some(Reason::OutOfMemory),
            _ => None,
        }
    }
}

/// Whether a pod's broker has crashed repeatedly, and waits for its next start.
pub fn keeps_crashing(pod: &Pod) -> bool {
    broker(pod).is_some_and(|broker| {
        let waiting = broker.state.as_ref().and_then(|it| it.waiting.as_ref());
        broker.restart_count >= CRASH_LOOP_RESTARTS
            && waiting.is_some_and(|it| it.reason.as_deref() == Some(CRASH_LOOP))
    })
}

fn broker(pod: &Pod) -> Option<&ContainerStatus> {
    let mut containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    containers.find(|container| container.name == names::CONTAINER)
}

/// When the broker last exited, if that was an OOM kill.
pub fn oom_killed_at(pod: &Pod) -> Option<Timestamp> {
    let broker = broker(pod)?;
    let mut states = broker.state.iter().chain(&broker.last_state);
    let exit = states.find_map(|state| state.terminated.as_ref())?;
    let at = exit.finished_at.as_ref()?.0;
    (exit.reason.as_deref() == Some("OOMKilled")).then_some(at)
}

pub fn memory_limit(pod: &Pod) -> Option<String> {
    let mut containers = pod.spec.as_ref()?.containers.iter();
    let broker = containers.find(|container| container.name == names::CONTAINER)?;
    let limits = broker.resources.as_ref()?.limits.as_ref()?;
    Some(limits.get("memory")?.0.clone())
}

pub fn oom_kill(limit: Option<&str>) -> String {
    match limit {
        Some(limit) => format!("it was OOMKilled with a memory limit of {limit}"),
        None => "it was OOMKilled because its node ran out of memory".to_owned(),
    }
}

/// Normalizes a message, so that it is the same during an image pull and during the backoff after it.
pub fn reason(message: Option<&str>) -> String {
    let message = message.unwrap_or("no reason reported by Kubernetes");
    let reason = match message.split_once(LAST_ATTEMPT) {
        Some((_, reason)) => reason,
        None => message,
    };
    reason.chars().take(MAX_REASON_CHARACTERS).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn of(status: Value) -> Option<Trouble> {
        let pod = serde_json::from_value(json!({ "status": status }));
        Trouble::of(&pod.expect("a pod"))
    }

    fn waiting(reason: &str, message: &str) -> Option<Trouble> {
        let state = json!({"waiting": {"reason": reason, "message": message}});
        of(json!({"containerStatuses": [{
            "name": "broker", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state,
        }]}))
    }

    #[test]
    fn an_image_pull_error_has_the_same_message_during_backoff() {
        let missing = Some(Trouble::NoImage("a:1: not found".to_owned()));
        assert_eq!(waiting("ErrImagePull", "a:1: not found"), missing);
        let later = "Back-off pulling image \"a:1\": ErrImagePull: a:1: not found";
        assert_eq!(waiting("ImagePullBackOff", later), missing);
    }

    #[test]
    fn an_oom_kill_is_named_and_stalls_when_it_repeats() {
        let killed = json!({"terminated": {"reason": "OOMKilled", "exitCode": 137, "finishedAt": "2030-01-01T00:00:00Z"}});
        let with = |state: Value, ready: bool| {
            let pod = json!({
                "spec": {"containers": [{"name": "broker", "resources": {"limits": {"memory": "256Mi"}}}]},
                "status": {"containerStatuses": [{"name": "broker", "ready": ready, "state": state, "lastState": killed}]},
            });
            Trouble::of(&serde_json::from_value(pod).expect("a pod"))
        };
        let restarting = with(json!({"running": {}}), false).expect("a trouble");
        assert!(
            restarting
                .to_string()
                .contains("OOMKilled with a memory limit of 256Mi")
        );
        assert_eq!(restarting.stalls(), None);
        let looping = with(json!({"waiting": {"reason": CRASH_LOOP}}), false).expect("a trouble");
        assert_eq!(looping.stalls(), Some(api::Reason::OutOfMemory));
        assert_eq!(with(json!({"running": {}}), true), None);
    }

    #[test]
    fn failing_sidecars_and_missing_secrets_are_named() {
        let status = json!({"initContainerStatuses": [
            {"name": "done", "state": {"terminated": {"exitCode": 0}}},
            {"name": "prepare", "state": {"waiting": {"reason": CRASH_LOOP}}},
        ]});
        let text = of(status).expect("a trouble").to_string();
        assert_eq!(text, "container prepare is failing: CrashLoopBackOff");
        let missing = waiting("CreateContainerConfigError", "secret not found");
        assert_eq!(
            missing,
            Some(Trouble::CannotStart("secret not found".to_owned()))
        );
    }

    #[test]
    fn a_slow_start_is_not_a_problem() {
        assert_eq!(waiting("ContainerCreating", ""), None);
        assert_eq!(waiting("CrashLoopBackOff", ""), Some(Trouble::Crashes));
        let placed = |status: &str| {
            of(
                json!({"conditions": [{"type": "PodScheduled", "status": status, "message": "full"}]}),
            )
        };
        assert_eq!(placed("True"), None);
        assert_eq!(placed("False"), Some(Trouble::NotPlaced("full".to_owned())));
    }
}
