//! Combines pods, StatefulSets and broker reports into the state of each server. Pure.

use std::collections::BTreeMap;

use diagnostics::health::StoreVerdict;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::build::{self, Sizes};
use super::dereference::Found;
use super::observe::{Observed, StopSafety};
use super::stores::Idle;
use super::trouble::Trouble;
use super::validate::ValidCluster;
use crate::names;

const REVISION_LABEL: &str = "controller-revision-hash";

/// The state of one server.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Server {
    pub name: String,
    pub pool: String,
    pub node: Option<String>,
    pub pod: PodState,
    /// The problem that keeps the server from running.
    pub trouble: Option<Trouble>,
    /// The pod's UID, so that a replacement pod of the same name is never evicted by mistake.
    pub uid: Option<String>,
    /// The pod does not match the StatefulSet's current revision, or its restart was requested.
    pub outdated: bool,
    /// A change to it waits for a maintenance window. A restart before that does not apply it.
    pub is_postponed: bool,
    pub config: ConfigState,
    /// Its file has the current credentials, but other changes reach it only with a restart.
    pub keeps_config: bool,
    /// The broker is one of 0.4.0 that has loaded only the credentials in its file.
    pub has_unloaded_options: bool,
    /// The pod was annotated to load the desired configuration.
    pub was_offered: bool,
    /// The pod has not been ready since before that, so the configuration is not the cause.
    pub was_unready: bool,
    pub stop_safety: Option<StopSafety>,
    /// The broker's verdict on its store.
    pub store: Option<StoreVerdict>,
    /// When the broker's process started, if it runs.
    pub started: Option<Timestamp>,
    pub leads_meta: bool,
    /// The server's ID in the system account.
    pub id: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PodState {
    #[default]
    Missing,
    Stopping,
    /// The broker is not running: its pod is unscheduled, its image is missing, or it is crash-looping.
    Down,
    /// The broker is running but not ready.
    Starting,
    Ready,
}

/// Whether a server has loaded the current version of its file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ConfigState {
    /// The server did not report its configuration.
    #[default]
    Unknown,
    Current,
    Stale {
        /// When the update to the desired configuration was requested.
        requested_at: Option<Timestamp>,
    },
    /// The server refused to reload, so it needs a restart.
    Refused,
}

impl Server {
    pub fn idle_store(&self) -> Option<Idle<'_>> {
        Idle::of(&self.name, self.store.as_ref())
    }

    /// The cause to append to a message that the server is not ready, or an empty string.
    pub fn because(&self) -> String {
        let trouble = self.trouble.as_ref();
        trouble.map_or_else(String::new, |trouble| format!(": {trouble}"))
    }
}

/// All servers that should exist now.
pub fn assess(
    cluster: &ValidCluster,
    sizes: &Sizes,
    found: &Found,
    stateful_sets: &[StatefulSet],
    observed: &Observed,
    config_hashes: &BTreeMap<String, String>,
) -> Vec<Server> {
    let servers = build::servers(cluster, sizes).into_iter();
    servers
        .map(|(pool, name)| {
            let pod = found.pods.get(&name);
            let set = stateful_sets
                .iter()
                .find(|set| set.name_any() == pool.stateful_set);
            let report = observed.servers.get(&name);
            let hash = config_hashes.get(&name);
            let has_unloaded_options = report.is_some_and(|it| it.has_unloaded_options);
            let config = match (report.and_then(|report| report.config.as_ref()), hash) {
                (Some(config), Some(hash)) if config == hash => ConfigState::Current,
                (Some(_), Some(hash)) if pod.is_some_and(|pod| has_refused(pod, hash)) => {
                    ConfigState::Refused
                }
                (Some(_), Some(hash)) => ConfigState::Stale {
                    requested_at: pod.and_then(|pod| requested_at(pod, hash)),
                },
                _ => ConfigState::Unknown,
            };
            Server {
                pool: pool.name.clone(),
                node: found.nodes.get(&name).cloned(),
                pod: pod.map_or(PodState::Missing, state),
                trouble: trouble(found, &name),
                uid: pod.and_then(|pod| pod.metadata.uid.clone()),
                outdated: pod.zip(set).is_some_and(|(pod, set)| is_outdated(pod, set))
                    || has_unloaded_options,
                is_postponed: cluster.hold.postpones(&pool.name),
                config,
                keeps_config: cluster.hold.keeps_config(&name) || has_unloaded_options,
                has_unloaded_options,
                was_offered: pod
                    .zip(hash)
                    .is_some_and(|(pod, hash)| requested_at(pod, hash).is_some()),
                was_unready: pod
                    .zip(hash)
                    .is_some_and(|(pod, hash)| was_unready(pod, hash)),
                stop_safety: observed.stop_safety.get(&name).cloned(),
                store: observed.quorum.get(&name).and_then(|it| it.store.clone()),
                started: pod.and_then(started),
                leads_meta: observed.meta_leader.as_ref() == Some(&name),
                id: report.map(|report| report.id.clone()),
                name,
            }
        })
        .collect()
}

/// The names of all servers that should exist now, and the states of their pods.
pub fn states(cluster: &ValidCluster, sizes: &Sizes, found: &Found) -> Vec<(String, PodState)> {
    let servers = build::servers(cluster, sizes).into_iter();
    let states = servers.map(|(_, name)| {
        let pod = found.pods.get(&name).map_or(PodState::Missing, state);
        (name, pod)
    });
    states.collect()
}

fn trouble(found: &Found, server: &str) -> Option<Trouble> {
    let Some(pod) = found.pods.get(server) else {
        return Some(Trouble::NoPod);
    };
    let node = found.nodes.get(server);
    match node.filter(|node| found.down_nodes.contains(*node)) {
        Some(node) if state(pod) != PodState::Ready => Trouble::with_node_down(pod, node),
        _ => Trouble::of(pod),
    }
}

pub fn state(pod: &Pod) -> PodState {
    if pod.metadata.deletion_timestamp.is_some() {
        return PodState::Stopping;
    }
    let Some(status) = &pod.status else {
        return PodState::Down;
    };
    let conditions = status.conditions.iter().flatten();
    let is_ready = conditions
        .filter(|condition| condition.type_ == "Ready")
        .any(|condition| condition.status == "True");
    if is_ready {
        return PodState::Ready;
    }
    let containers = status.container_statuses.iter().flatten();
    let runs = containers
        .filter(|container| container.name == names::CONTAINER)
        .any(|container| {
            container
                .state
                .as_ref()
                .is_some_and(|state| state.running.is_some())
        });
    match runs {
        true => PodState::Starting,
        false => PodState::Down,
    }
}

/// When the broker in a pod started, if it runs.
pub fn started(pod: &Pod) -> Option<Timestamp> {
    let containers = pod.status.as_ref()?.container_statuses.as_ref()?;
    let mut containers = containers.iter();
    let broker = containers.find(|container| container.name == names::CONTAINER)?;
    let running = broker.state.as_ref()?.running.as_ref()?;
    Some(running.started_at.as_ref()?.0)
}

fn is_outdated(pod: &Pod, set: &StatefulSet) -> bool {
    let status = set.status.as_ref();
    let desired = status.and_then(|status| status.update_revision.as_ref());
    let revision = pod.labels().get(REVISION_LABEL);
    is_seen(set) && revision.is_some() && desired.is_some() && revision != desired
}

/// Whether the StatefulSet controller has observed the latest generation. Until then the status has the previous revision.
pub fn is_seen(set: &StatefulSet) -> bool {
    let seen = set
        .status
        .as_ref()
        .and_then(|status| status.observed_generation);
    seen.is_some() && seen == set.metadata.generation
}

fn has_refused(pod: &Pod, hash: &str) -> bool {
    let refused = pod.annotations().get(names::CONFIG_REFUSED_ANNOTATION);
    refused.is_some_and(|refused| refused == hash)
}

fn was_unready(pod: &Pod, hash: &str) -> bool {
    let mut conditions = pod.status.iter().flat_map(|it| &it.conditions).flatten();
    let unready = conditions.find(|it| it.type_ == "Ready" && it.status != "True");
    let since = unready.and_then(|it| it.last_transition_time.as_ref());
    since
        .zip(requested_at(pod, hash))
        .is_some_and(|(since, offered)| since.0 < offered)
}

/// When the pod was annotated to load the configuration with this hash.
fn requested_at(pod: &Pod, hash: &str) -> Option<Timestamp> {
    let annotations = pod.annotations();
    if annotations
        .get(names::CONFIG_ANNOTATION)
        .map(String::as_str)
        != Some(hash)
    {
        return None;
    }
    let since = annotations.get(names::CONFIG_SINCE_ANNOTATION)?;
    since.parse().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The problem that is reported for a broker with this pod, whose last node is `n1`.
    fn problem(pod: &Value, is_node_down: bool) -> String {
        let mut found = build::tests::found();
        let pod = serde_json::from_value(pod.clone()).unwrap();
        found.pods.insert("shop-0".to_owned(), pod);
        found.nodes.insert("shop-0".to_owned(), "n1".to_owned());
        found
            .down_nodes
            .extend(is_node_down.then(|| "n1".to_owned()));
        trouble(&found, "shop-0").map_or_else(String::new, |it| it.to_string())
    }

    #[test]
    fn a_pod_was_unready_only_if_that_began_before_the_offer() {
        for (status, second, expected) in
            [("False", 1, true), ("False", 3, false), ("True", 1, false)]
        {
            let annotations = json!({names::CONFIG_ANNOTATION: "a", names::CONFIG_SINCE_ANNOTATION: "2030-01-01T00:00:02Z"});
            let ready = json!({"type": "Ready", "status": status, "lastTransitionTime": format!("2030-01-01T00:00:0{second}Z")});
            let pod = json!({"metadata": {"annotations": annotations}, "status": {"conditions": [ready]}});
            assert_eq!(
                was_unready(&serde_json::from_value(pod).unwrap(), "a"),
                expected
            );
        }
    }

    #[test]
    fn a_dead_node_is_named_with_its_remedy() {
        let mut pod = json!({"spec": {"nodeName": "n1", "containers": []}, "status": {}});
        assert_eq!(problem(&pod, false), "");
        let taint = "kubectl taint node n1 node.kubernetes.io/out-of-service";
        assert!(problem(&pod, true).contains(taint));
        pod["metadata"] = json!({"deletionTimestamp": "2030-01-01T00:00:00Z"});
        assert!(problem(&pod, true).contains(taint));

        let refusal = json!({"type": "PodScheduled", "status": "False", "message": "affinity"});
        let pending = json!({"status": {"conditions": [refusal]}});
        assert_eq!(problem(&pending, false), "pod is unschedulable: affinity");
        let stranded = "its node n1 is down and its pod fits no other (affinity)";
        assert!(problem(&pending, true).starts_with(stranded));
        assert_eq!(problem(&json!({}), true), "");
    }
}
