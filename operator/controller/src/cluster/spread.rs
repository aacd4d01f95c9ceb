//! Separates brokers that share a node, as after a drain, once a suitable node is free.
//!
//! The operator only restarts a broker; the scheduler places it. That may be on the same node again, for reasons not
//! checked here, such as a lack of CPU. So each attempt is recorded on the broker's PVC, which outlives the pod, and is
//! not repeated for the same free nodes.

mod fit;

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Node, PersistentVolume};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use serde::{Deserialize, Serialize};

use super::dereference::Found;
use super::fleet::Server;
use super::roll;
use crate::difference::hash;
use crate::names;

pub const ATTEMPT_ANNOTATION: &str = "weir.dev/respread";
/// After a failed attempt, a different set of free nodes triggers another attempt only after this delay.
const RETRY_AFTER: SignedDuration = SignedDuration::from_hours(1);
/// The maximum number of nodes that are considered.
const MAX_NODES: u32 = 500;

/// An attempt to move a broker to another node by restarting it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The UID of the pod to replace.
    pub pod: String,
    /// A hash of the nodes that were free.
    nodes: String,
    at_s: i64,
    /// The rebalance request that triggered the attempt.
    request: Option<String>,
}

impl Attempt {
    pub fn of(found: &Found, server: &str) -> Option<Attempt> {
        let claim = found.claims.get(&names::claim(server))?;
        serde_json::from_str(claim.annotations().get(ATTEMPT_ANNOTATION)?).ok()
    }

    fn may_follow(&self, earlier: &Attempt) -> bool {
        let is_requested = self.request.is_some() && self.request != earlier.request;
        let is_due = self.at_s.saturating_sub(earlier.at_s) >= RETRY_AFTER.as_secs();
        is_requested || is_due && self.nodes != earlier.nodes
    }
}

pub fn shares_node(server: &Server, all: &[Server]) -> bool {
    let is_beside = |other: &Server| other.name != server.name && other.node == server.node;
    server.node.is_some() && all.iter().any(is_beside)
}

/// The broker to restart next, if any. `request` is the rebalance in progress.
///
/// # Errors
/// If nodes or volumes cannot be read.
pub async fn next(
    client: &Client,
    found: &Found,
    servers: &[Server],
    request: Option<&str>,
    now: Timestamp,
) -> kube::Result<Option<(String, Attempt)>> {
    let mut sharing: Vec<&Server> = servers
        .iter()
        .filter(|one| shares_node(one, servers))
        .collect();
    if sharing.is_empty() {
        return Ok(None);
    }
    sharing.sort_by_key(|server| std::cmp::Reverse(roll::order(server)));
    let used: BTreeSet<&String> = servers.iter().flat_map(|server| &server.node).collect();
    let params = ListParams::default()
        .fields("spec.unschedulable=false")
        .limit(MAX_NODES);
    let mut free = Api::<Node>::all(client.clone()).list(&params).await?.items;
    free.retain(|node| !used.contains(&node.name_any()));
    if free.is_empty() {
        return Ok(None);
    }
    let volumes = Api::<PersistentVolume>::all(client.clone());
    for server in sharing {
        let claim = found.claims.get(&names::claim(&server.name));
        let volume = claim.and_then(|claim| claim.spec.as_ref()?.volume_name.as_ref());
        let (Some(pod), Some(volume)) = (found.pods.get(&server.name), volume) else {
            continue;
        };
        let volume = volumes.get(volume).await?;
        let suitable = free.iter().filter(|node| fit::fits(pod, &volume, node));
        let suitable: BTreeSet<String> = suitable.map(ResourceExt::name_any).collect();
        let attempt = Attempt {
            pod: pod.uid().unwrap_or_default(),
            nodes: hash(&suitable),
            at_s: now.as_second(),
            request: request.map(str::to_owned),
        };
        let earlier = Attempt::of(found, &server.name);
        if !suitable.is_empty() && earlier.is_none_or(|earlier| attempt.may_follow(&earlier)) {
            return Ok(Some((server.name.clone(), attempt)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_attempt_is_repeated_only_for_other_nodes_or_on_request() {
        let attempt = |nodes: &str, at_s, request: Option<&str>| Attempt {
            pod: String::new(),
            nodes: nodes.to_owned(),
            at_s,
            request: request.map(str::to_owned),
        };
        let first = attempt("a", 0, Some("1"));
        assert!(!attempt("a", 99_999, None).may_follow(&first));
        assert!(!attempt("b", 60, None).may_follow(&first));
        assert!(attempt("b", 3600, None).may_follow(&first));
        assert!(!attempt("a", 60, Some("1")).may_follow(&first));
        assert!(attempt("a", 60, Some("2")).may_follow(&first));
    }
}
