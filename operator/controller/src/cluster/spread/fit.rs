//! Whether the scheduler could put a pod with its volume on a node, ignoring free capacity. No I/O.

use k8s_openapi::api::core::v1::{
    Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, Pod, PodSpec,
    Taint, Toleration,
};
use kube::ResourceExt;

pub fn fits(pod: &Pod, volume: &PersistentVolume, node: &Node) -> bool {
    let Some(pod) = &pod.spec else {
        return false;
    };
    let mut conditions = node
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    let is_ready =
        conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True");
    let mut labels = pod.node_selector.iter().flatten();
    let mut taints = node
        .spec
        .iter()
        .flat_map(|spec| spec.taints.iter().flatten());
    let tolerations = pod.tolerations.as_deref().unwrap_or_default();
    let affinity = pod
        .affinity
        .as_ref()
        .and_then(|all| all.node_affinity.as_ref());
    let of_pod = affinity.and_then(|one| {
        one.required_during_scheduling_ignored_during_execution
            .as_ref()
    });
    let volume = volume.spec.as_ref();
    let of_volume = volume.and_then(|spec| spec.node_affinity.as_ref()?.required.as_ref());
    // A `hostPath` volume is tied to one node, but does not specify which.
    let is_host_path = volume.is_some_and(|spec| spec.host_path.is_some());
    is_ready
        && !is_host_path
        && !depends_on_other_pods(pod)
        && labels.all(|(key, value)| node.labels().get(key) == Some(value))
        && taints.all(|taint| is_tolerated(taint, tolerations))
        && of_pod
            .into_iter()
            .chain(of_volume)
            .all(|selector| selects(selector, node))
}

/// Whether the pod requires something of other pods' places. That is not evaluated here, and a restart could leave it Pending.
fn depends_on_other_pods(pod: &PodSpec) -> bool {
    let affinity = pod.affinity.clone().unwrap_or_default();
    let together = affinity.pod_affinity.unwrap_or_default();
    let apart = affinity.pod_anti_affinity.unwrap_or_default();
    let required = [
        together.required_during_scheduling_ignored_during_execution,
        apart.required_during_scheduling_ignored_during_execution,
    ];
    let mut constraints = pod.topology_spread_constraints.iter().flatten();
    required.iter().flatten().any(|terms| !terms.is_empty())
        || constraints.any(|it| it.when_unsatisfiable == "DoNotSchedule")
}

fn is_tolerated(taint: &Taint, tolerations: &[Toleration]) -> bool {
    let is_any_or = |field: &Option<String>, value: &str| {
        field
            .as_deref()
            .is_none_or(|field| field.is_empty() || field == value)
    };
    let tolerates = |one: &Toleration| {
        let is_same_value =
            one.value.as_deref().unwrap_or_default() == taint.value.as_deref().unwrap_or_default();
        // A node that would evict the pod after a while is not a suitable target.
        one.toleration_seconds.is_none()
            && is_any_or(&one.key, &taint.key)
            && is_any_or(&one.effect, &taint.effect)
            && (one.operator.as_deref() == Some("Exists") || is_same_value)
    };
    taint.effect == "PreferNoSchedule" || tolerations.iter().any(tolerates)
}

fn selects(selector: &NodeSelector, node: &Node) -> bool {
    let matches = |term: &NodeSelectorTerm| {
        let mut labels = term.match_expressions.iter().flatten();
        // The only field that Kubernetes supports is the name.
        let mut fields = term.match_fields.iter().flatten();
        labels.all(|one| is_met(one, node.labels().get(&one.key)))
            && fields.all(|one| is_met(one, node.metadata.name.as_ref()))
    };
    selector.node_selector_terms.iter().any(matches)
}

fn is_met(requirement: &NodeSelectorRequirement, value: Option<&String>) -> bool {
    let values = requirement.values.as_deref().unwrap_or_default();
    let is_listed = value.is_some_and(|value| values.contains(value));
    let number = |text: Option<&String>| text?.parse::<i64>().ok();
    let numbers = number(value).zip(number(values.first()));
    match requirement.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(value, bound)| value > bound),
        "Lt" => numbers.is_some_and(|(value, bound)| value < bound),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn suits(pod: Value, volume: Value, node: Value, ready: &str) -> bool {
        let node = json!({
            "metadata": {"name": "n2", "labels": {"zone": "z2"}},
            "spec": node,
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        });
        fits(
            &serde_json::from_value(json!({ "spec": pod })).expect("a pod"),
            &serde_json::from_value(json!({ "spec": volume })).expect("a volume"),
            &serde_json::from_value(node).expect("a node"),
        )
    }

    #[test]
    fn a_node_must_be_ready_and_suit_the_pod_and_its_volume() {
        let any = || json!({});
        let zone = |zone: &str| json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}]}]});
        assert!(suits(any(), any(), any(), "True") && !suits(any(), any(), any(), "Unknown"));
        for (name, expected) in [("z2", true), ("z1", false)] {
            let volume = json!({"nodeAffinity": {"required": zone(name)}});
            assert_eq!(suits(any(), volume, any(), "True"), expected);
            let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": zone(name)}});
            for pod in [
                json!({"nodeSelector": {"zone": name}}),
                json!({ "affinity": affinity }),
            ] {
                assert_eq!(suits(pod, any(), any(), "True"), expected);
            }
        }
        let tainted = json!({"taints": [{"key": "gpu", "value": "yes", "effect": "NoSchedule"}]});
        assert!(!suits(any(), any(), tainted.clone(), "True"));
        let tolerant = json!({"tolerations": [{"key": "gpu", "operator": "Exists"}]});
        assert!(suits(tolerant, any(), tainted, "True"));
    }

    #[test]
    fn a_pod_with_requirements_on_other_pods_is_not_moved() {
        let spread =
            |when: &str| json!({"topologySpreadConstraints": [{"whenUnsatisfiable": when}]});
        let required =
            json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "zone"}]});
        for (pod, expected) in [
            (spread("ScheduleAnyway"), true),
            (spread("DoNotSchedule"), false),
            (json!({"affinity": {"podAffinity": required}}), false),
            (json!({"affinity": {"podAntiAffinity": required}}), false),
        ] {
            assert_eq!(suits(pod, json!({}), json!({}), "True"), expected);
        }
    }
}
