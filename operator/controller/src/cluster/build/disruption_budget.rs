//! The PodDisruptionBudget. It lets a node drain or another eviction stop only the servers that `drains` allows.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::super::drains::Evictable;
use super::super::validate::ValidCluster;
use super::{Objects, metadata};
use crate::names;

impl Objects {
    pub fn allow_evictions(&mut self, evictable: Evictable) {
        let budget = self.disruption_budget.as_mut();
        if let Some(spec) = budget.and_then(|budget| budget.spec.as_mut()) {
            *spec = PodDisruptionBudgetSpec {
                selector: spec.selector.take(),
                ..allowing(evictable)
            };
        }
    }
}

fn allowing(evictable: Evictable) -> PodDisruptionBudgetSpec {
    let (unavailable, of_unready) = match evictable {
        Evictable::One => (1, "IfHealthyBudget"),
        Evictable::Unready => (0, "AlwaysAllow"),
        Evictable::Only => (1, "AlwaysAllow"),
        Evictable::NoBroker => (0, "IfHealthyBudget"),
    };
    PodDisruptionBudgetSpec {
        max_unavailable: Some(IntOrString::Int(unavailable)),
        unhealthy_pod_eviction_policy: Some(of_unready.to_owned()),
        ..PodDisruptionBudgetSpec::default()
    }
}

pub fn disruption_budget(cluster: &ValidCluster) -> PodDisruptionBudget {
    PodDisruptionBudget {
        metadata: metadata::owned(cluster, &cluster.name),
        spec: Some(PodDisruptionBudgetSpec {
            selector: Some(LabelSelector {
                match_labels: Some(names::selector(&cluster.name)),
                ..LabelSelector::default()
            }),
            ..allowing(Evictable::One)
        }),
        ..PodDisruptionBudget::default()
    }
}
