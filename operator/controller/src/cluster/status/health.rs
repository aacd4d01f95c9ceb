//! The brokers' health in the status of a Cluster that cannot be reconciled. Pure.

use std::collections::BTreeMap;

use api::Reason;
use api::cluster::{Cluster, ClusterStatus};
use api::status::READY;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;

use super::{condition_states, count};
use crate::cluster::fleet::{self, PodState, Server};
use crate::cluster::observe::Observed;
use crate::conditions::{self, ConditionState};

/// Updates what `status` reports about the brokers that it lists.
pub fn with_health(
    cluster: &Cluster,
    mut status: ClusterStatus,
    pods: &BTreeMap<String, Pod>,
    observed: &Observed,
    now: Timestamp,
) -> ClusterStatus {
    if status.members.is_empty() {
        return status;
    }
    let mut servers = Vec::new();
    for member in &mut status.members {
        let pod = pods
            .get(&member.name)
            .map_or(PodState::Missing, fleet::state);
        member.healthy = pod == PodState::Ready;
        servers.push(Server {
            name: member.name.clone(),
            pod,
            stop_safety: observed.stop_safety.get(&member.name).cloned(),
            ..Server::default()
        });
    }
    let ready = status.members.iter().filter(|it| it.healthy).count();
    status.ready_replicas = count(ready);
    status.servers = format!("{ready}/{}", servers.len());
    status.meta_leader.clone_from(&observed.meta_leader);
    let quorum = condition_states::quorum(observed);
    let mut states = vec![
        condition_states::available(&servers, &quorum),
        quorum,
        condition_states::safe(&servers, observed),
    ];
    let mut before = status.conditions.iter();
    if ready < servers.len() && before.any(|it| it.type_ == READY && it.status == "True") {
        // `Unknown` stays true when the brokers return, whereas only a complete pass can report them as ready again.
        states.push(ConditionState {
            type_: READY,
            holds: None,
            reason: Reason::ServersNotReady,
            message: "a broker stopped being ready while the Cluster was not reconciled; see the condition Available".to_owned(),
        });
    }
    let updated = conditions::merge(&status.conditions, states, cluster.metadata.generation, now);
    // The order stays, so that an unchanged status is not written again.
    for condition in updated {
        match status
            .conditions
            .iter_mut()
            .find(|it| it.type_ == condition.type_)
        {
            Some(former) => *former = condition,
            None => status.conditions.push(condition),
        }
    }
    status
}
