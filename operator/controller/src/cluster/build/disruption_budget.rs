//! The PodDisruptionBudget. It lets a node drain or another eviction stop one server at a time, and none while one catches up.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::super::validate::ValidCluster;
use super::{Objects, metadata};
use crate::names;

impl Objects {
    /// Forbids the eviction of any ready server.
    pub fn forbid_disruption(&mut self) {
        let budget = self.disruption_budget.as_mut();
        if let Some(spec) = budget.and_then(|budget| budget.spec.as_mut()) {
            spec.max_unavailable = Some(IntOrString::Int(0));
        }
    }
}

pub fn disruption_budget(cluster: &ValidCluster) -> PodDisruptionBudget {
    PodDisruptionBudget {
        metadata: metadata::owned(cluster, &cluster.name),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(1)),
            selector: Some(LabelSelector {
                match_labels: Some(names::selector(&cluster.name)),
                ..LabelSelector::default()
            }),
            // A server that is already down must not block a node drain.
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    }
}
