//! What keeps a server's pod from running, as Kubernetes says. Pure.

use k8s_openapi::api::core::v1::Pod;

use super::names;

/// Registries may answer with whole pages.
const MAX_REASON_CHARACTERS: usize = 512;
/// What a kubelet that waits before it tries again puts before the reason.
const LAST_ATTEMPT: &str = "ErrImagePull: ";

/// What keeps a pod from running.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Trouble {
    #[error("pod is unschedulable: {0}")]
    NotPlaced(String),
    #[error("image pull failed: {0}")]
    NoImage(String),
    #[error("pod is in CrashLoopBackOff; see `kubectl logs --previous`")]
    Crashes,
}

impl Trouble {
    /// `None` if Kubernetes has nothing to complain about yet.
    pub fn of(pod: &Pod) -> Option<Trouble> {
        let status = pod.status.as_ref()?;
        let mut conditions = status.conditions.iter().flatten();
        let refused = conditions
            .find(|condition| condition.type_ == "PodScheduled" && condition.status == "False");
        if let Some(refused) = refused {
            return Some(Trouble::NotPlaced(reason(refused.message.as_deref())));
        }
        let mut containers = status.container_statuses.iter().flatten();
        let broker = containers.find(|container| container.name == names::CONTAINER)?;
        let waiting = broker.state.as_ref()?.waiting.as_ref()?;
        match waiting.reason.as_deref()? {
            "ErrImagePull" | "ImagePullBackOff" | "InvalidImageName" | "ErrImageNeverPull" => {
                Some(Trouble::NoImage(reason(waiting.message.as_deref())))
            }
            "CrashLoopBackOff" => Some(Trouble::Crashes),
            _ => None,
        }
    }
}

/// The same words while it is tried and while the next attempt is waited for.
fn reason(message: Option<&str>) -> String {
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
    fn an_image_is_missed_in_the_same_words_between_attempts() {
        let missing = Some(Trouble::NoImage("a:1: not found".to_owned()));
        assert_eq!(waiting("ErrImagePull", "a:1: not found"), missing);
        let later = "Back-off pulling image \"a:1\": ErrImagePull: a:1: not found";
        assert_eq!(waiting("ImagePullBackOff", later), missing);
    }

    #[test]
    fn what_takes_its_time_is_no_trouble() {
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
