//! The affinity and the spread constraints of brokers.
//!
//! The defaults are only preferences. A requirement would leave a broker Pending on a small cluster, during a drain, or beside
//! another broker's local volume. `cluster::spread` separates brokers again once a node is free.

use api::cluster::PodTemplate;
use k8s_openapi::api::core::v1::{
    Affinity, PodAffinityTerm, PodSpec, TopologySpreadConstraint, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use super::super::validate::ValidCluster;
use crate::{names, pod};

const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
const WEIGHT_MAX: i32 = 100;

/// Fails if the user's rules cannot be parsed, or conflict.
pub fn apply(cluster: &ValidCluster, spec: &mut PodSpec) -> Result<(), String> {
    let given = cluster.spec.pod_template.clone().unwrap_or_default();
    let brokers = LabelSelector {
        match_labels: Some(names::selector(&cluster.name)),
        ..LabelSelector::default()
    };
    let constraints = constraints(&given, &brokers)?;
    spec.affinity = Some(affinity(&given, &brokers)?);
    spec.topology_spread_constraints = (!constraints.is_empty()).then_some(constraints);
    Ok(())
}

/// The user's affinity, and a rule that keeps the brokers of all pools on different nodes.
fn affinity(given: &PodTemplate, brokers: &LabelSelector) -> Result<Affinity, String> {
    let mut affinity: Affinity = pod::optional("affinity", given.affinity.as_ref())?;
    if given.node_affinity.is_some() {
        if affinity.node_affinity.is_some() {
            return Err("podTemplate: set either nodeAffinity or affinity.nodeAffinity".to_owned());
        }
        affinity.node_affinity.clone_from(&given.node_affinity);
    }
    let term = PodAffinityTerm {
        topology_key: HOSTNAME_LABEL.to_owned(),
        label_selector: Some(brokers.clone()),
        ..PodAffinityTerm::default()
    };
    let apart = affinity.pod_anti_affinity.get_or_insert_default();
    if given.one_per_node {
        let required = &mut apart.required_during_scheduling_ignored_during_execution;
        required.get_or_insert_default().push(term);
    } else {
        let preferred = &mut apart.preferred_during_scheduling_ignored_during_execution;
        preferred
            .get_or_insert_default()
            .push(WeightedPodAffinityTerm {
                weight: WEIGHT_MAX,
                pod_affinity_term: term,
            });
    }
    Ok(affinity)
}

/// The user's constraints, and a preference for each key of `spreadOver` that they do not name.
fn constraints(
    given: &PodTemplate,
    brokers: &LabelSelector,
) -> Result<Vec<TopologySpreadConstraint>, String> {
    let mut all: Vec<TopologySpreadConstraint> = pod::list(
        "topologySpreadConstraints",
        &given.topology_spread_constraints,
    )?;
    let default = vec![names::ZONE_LABEL.to_owned()];
    for key in given.spread_over.clone().unwrap_or(default) {
        if all.iter().all(|it| it.topology_key != key) {
            all.push(TopologySpreadConstraint {
                max_skew: 1,
                topology_key: key,
                when_unsatisfiable: "ScheduleAnyway".to_owned(),
                ..TopologySpreadConstraint::default()
            });
        }
    }
    for constraint in &mut all {
        constraint
            .label_selector
            .get_or_insert_with(|| brokers.clone());
    }
    Ok(all)
}
