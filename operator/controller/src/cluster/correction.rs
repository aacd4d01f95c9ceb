//! Whether a broker cannot run without a change that would otherwise wait for a maintenance window. Pure.
//!
//! A pod that is merely down does not count, because a drain or a crash must apply nothing.

use api::Reason;
use api::cluster::Cluster;
use api::status::{Reported as _, STALLED};
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kube::ResourceExt as _;

use super::dereference::Found;
use super::fleet::{self, PodState};
use super::last_applied::Templates;
use super::trouble::{self, Trouble};
use crate::names;

/// The scheduler's words for nodes that are cordoned, as by a drain.
const CORDONED: &str = "were unschedulable";
/// The scheduler's word for a resource that nodes lack.
const INSUFFICIENT: &str = "Insufficient";

pub fn is_needed(
    cluster: &Cluster,
    found: &Found,
    applied: &Templates,
    newest: &Templates,
) -> bool {
    let stalled = cluster.true_condition(STALLED);
    let is_rejected = stalled.is_some_and(|it| {
        it.reason == Reason::PodRejected || it.reason == Reason::ResourceQuotaExceeded
    });
    let needs = |pod: &Pod| {
        let pool = pod.labels().get(names::POOL_LABEL)?;
        let old = applied.get(pool)?.spec.as_ref()?;
        let new = newest.get(pool)?.spec.as_ref()?;
        let trouble = Trouble::of(pod).or_else(|| failed_mount(cluster, pod));
        Some(old != new && may_correct(pod, trouble.as_ref(), old, new))
    };
    let mut down = found
        .pods
        .values()
        .filter(|pod| fleet::state(pod) == PodState::Down);
    is_rejected || down.any(|pod| needs(pod) == Some(true))
}

/// Only Events show this problem, so it is taken from the previous status.
fn failed_mount(cluster: &Cluster, pod: &Pod) -> Option<Trouble> {
    let mut members = cluster.status.as_ref()?.members.iter();
    let problem = members
        .find(|it| it.name == pod.name_any())?
        .problem
        .as_ref()?;
    let why = problem.strip_prefix(&Trouble::CannotStart(String::new()).to_string())?;
    Some(Trouble::CannotStart(why.to_owned()))
}

/// Whether the pod differs in something that can cause its trouble.
fn may_correct(pod: &Pod, trouble: Option<&Trouble>, old: &PodSpec, new: &PodSpec) -> bool {
    let image = |pod: &PodSpec| {
        let broker = pod
            .containers
            .first()
            .map(|it| (it.image.clone(), it.image_pull_policy.clone()));
        (broker, pod.image_pull_secrets.clone())
    };
    let resources =
        |pod: &PodSpec| Vec::from_iter(pod.containers.iter().map(|it| it.resources.clone()));
    let start = |pod: &PodSpec| {
        let broker = pod
            .containers
            .first()
            .map(|it| (it.env.clone(), it.env_from.clone()));
        (broker, pod.volumes.clone(), pod.security_context.clone())
    };
    match trouble {
        Some(Trouble::NoImage(_)) => image(old) != image(new),
        Some(Trouble::NotPlaced(why)) if !why.contains(CORDONED) => {
            old.node_selector != new.node_selector
                || old.tolerations != new.tolerations
                || old.affinity != new.affinity
                || old.topology_spread_constraints != new.topology_spread_constraints
                || why.contains(INSUFFICIENT) && resources(old) != resources(new)
        }
        Some(Trouble::CannotStart(_)) => start(old) != start(new) || image(old) != image(new),
        Some(Trouble::Container { .. }) => {
            old.init_containers != new.init_containers
                || old.containers.get(1..) != new.containers.get(1..)
        }
        Some(Trouble::Crashes | Trouble::OutOfMemory { .. }) => trouble::keeps_crashing(pod),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn only_a_lasting_problem_that_the_change_concerns_counts() {
        let waits = |reason: &str, restarts: u8| {
            let broker = json!({"name": "broker", "restartCount": restarts, "state": {"waiting": {"reason": reason}}});
            json!({"containerStatuses": [broker]})
        };
        let unplaced = |why: &str| json!({"conditions": [{"type": "PodScheduled", "status": "False", "message": why}]});
        let ended = json!({"name": "broker", "restartCount": 9, "state": {"terminated": {"exitCode": 137}}});
        let image = json!({"containers": [{"name": "broker", "image": "new"}]});
        let memory = json!({"containers": [{"name": "broker", "resources": {"requests": {"memory": "1Gi"}}}]});
        let selector = json!({"containers": [{"name": "broker"}], "nodeSelector": {"a": "b"}});
        let spread = json!({"containers": [{"name": "broker"}], "topologySpreadConstraints": [{"maxSkew": 2}]});
        let full = "3 Insufficient memory";
        let drained = "1 node(s) were unschedulable, 2 Insufficient memory";
        let table: [(Value, &Value, bool); 12] = [
            (waits("ContainerCreating", 0), &image, false),
            (waits("ImagePullBackOff", 0), &image, true),
            (waits("ImagePullBackOff", 0), &memory, false),
            (waits("CrashLoopBackOff", 1), &memory, false),
            (waits("CrashLoopBackOff", 3), &memory, true),
            (json!({"containerStatuses": [ended]}), &memory, false),
            (unplaced(full), &memory, true),
            (unplaced(full), &image, false),
            (unplaced("3 node(s) didn't match"), &selector, true),
            (unplaced("3 node(s) didn't match"), &spread, true),
            (unplaced(drained), &memory, false),
            (unplaced(drained), &selector, false),
        ];
        let templates =
            |spec: &Value| from_value::<Templates>(json!({"default": {"spec": spec}})).unwrap();
        let applied = templates(&json!({"containers": [{"name": "broker"}]}));
        let cluster = Cluster::new("shop", Default::default());
        let mut found = crate::cluster::build::tests::found();
        for (status, change, expected) in table {
            let pod =
                json!({"metadata": {"labels": {names::POOL_LABEL: "default"}}, "status": status});
            found
                .pods
                .insert("shop-0".to_owned(), from_value(pod).unwrap());
            let is_needed = is_needed(&cluster, &found, &applied, &templates(change));
            assert_eq!(is_needed, expected, "{status} with {change}");
        }
    }
}
