//! Derives a Bridge's health from its pod's status and from the bridge's own report.

use std::net::{IpAddr, SocketAddr};

use api::bridge::MONITOR_PORT;
use api::{Bridge, Reason};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod, PodStatus};
use kube::ResourceExt as _;
use reconcile::bridge::{Health, Reading, State, read};
use reconcile::pages;

use super::build::{CONTAINER, TEMPLATE_ANNOTATION};

/// The newest pod of the Deployment's current template.
pub fn current<'a>(deployment: &Deployment, pods: &'a [Pod]) -> Option<&'a Pod> {
    let template = deployment.spec.as_ref()?.template.metadata.as_ref()?;
    let template = template.annotations.as_ref()?.get(TEMPLATE_ANNOTATION);
    let current = pods.iter().filter(|pod| {
        pod.metadata.deletion_timestamp.is_none()
            && pod.annotations().get(TEMPLATE_ANNOTATION) == template
    });
    current.max_by_key(|pod| pod.creation_timestamp())
}

pub async fn observe(
    bridge: &Bridge,
    deployment: &Deployment,
    pod: Option<&Pod>,
) -> (Health, Option<Reading>) {
    let Some(status) = pod.and_then(|pod| pod.status.as_ref()) else {
        return (without_pod(deployment), None);
    };
    let address = match address(status) {
        Ok(address) => SocketAddr::new(address, MONITOR_PORT),
        Err(health) => return (health, None),
    };
    let error = match read(address).await {
        Ok(reading) => return (reading.health.clone(), Some(reading)),
        Err(error) => error,
    };
    let is_ready = container(status).is_some_and(|container| container.ready);
    if !is_ready && matches!(error, pages::Error::Request(_)) {
        let message = format!("the pod does not serve its status yet: {error}");
        return (Health::waiting(Reason::Starting, message), None);
    }
    let message = format!(
        "cannot read the pod's status: {error}; NetworkPolicies must admit the operator to port {MONITOR_PORT}"
    );
    // The kubelet's probe bypasses NetworkPolicies, and for sources other than HTTP it shows whether messages move.
    if is_ready && bridge.spec.pipeline.source.http.is_none() {
        return (Health::new(State::Running, Reason::Running, message), None);
    }
    (Health::waiting(Reason::StatusUnavailable, message), None)
}

fn starting() -> Health {
    Health::waiting(Reason::Starting, "waiting for the pod to start")
}

fn without_pod(deployment: &Deployment) -> Health {
    let status = deployment.status.iter();
    let mut conditions = status.flat_map(|status| status.conditions.iter().flatten());
    let failure = conditions.find(|it| it.type_ == "ReplicaFailure" && it.status == "True");
    match failure.and_then(|failure| failure.message.as_ref()) {
        Some(message) => Health::waiting(Reason::PodNotCreated, message),
        None => starting(),
    }
}

fn container(status: &PodStatus) -> Option<&ContainerStatus> {
    let mut containers = status.container_statuses.iter().flatten();
    containers.find(|container| container.name == CONTAINER)
}

/// The pod's address if its bridge is running, and otherwise the reason why it is not.
pub fn address(status: &PodStatus) -> Result<IpAddr, Health> {
    let mut conditions = status.conditions.iter().flatten();
    if let Some(refused) = conditions.find(|it| it.type_ == "PodScheduled" && it.status == "False")
    {
        let message = refused.message.as_deref().unwrap_or_default();
        return Err(Health::waiting(Reason::Unschedulable, message));
    }
    let container = container(status).ok_or_else(starting)?;
    let state = container.state.clone().unwrap_or_default();
    if state.running.is_some() {
        let address = status.pod_ip.as_ref().and_then(|ip| ip.parse().ok());
        return address.ok_or_else(starting);
    }
    let waiting = state.waiting.unwrap_or_default();
    let (reason, message) = (waiting.reason, waiting.message.unwrap_or_default());
    let last = container.last_state.clone().and_then(|it| it.terminated);
    Err(match (reason.as_deref(), state.terminated.or(last)) {
        (Some(reason), _) if reason.contains("Image") => {
            Health::waiting(Reason::ImagePullFailed, message)
        }
        (_, Some(ended)) => {
            let log = ended.message.unwrap_or_default();
            let message = format!(
                "the bridge exited with code {} ({}): {}",
                ended.exit_code,
                ended.reason.unwrap_or_default(),
                log.lines()
                    .last()
                    .unwrap_or("see `kubectl logs --previous`")
            );
            Health::waiting(Reason::PodCrashing, message)
        }
        (Some(reason), _) if reason.ends_with("Error") => {
            Health::waiting(Reason::PodCrashing, message)
        }
        _ => starting(),
    })
}
