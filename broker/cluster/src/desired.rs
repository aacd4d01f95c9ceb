//! The part of a stream's info that describes a change of servers.

use std::collections::BTreeSet;

use consensus::{Members, NodeId};
use jetstream::api::{DesiredCluster, DesiredOrigin, DesiredPeer, DesiredStatus};
use jetstream::timestamp::Timestamp;
use replicas::meta::Assignment;

use crate::Servers;
use crate::candidates::{Candidates, desired_replicas, fitting};

/// The stream's desired placement and the step that it waits for; `None` if it is already in place.
pub fn describe(
    servers: &Servers,
    stream: &Assignment,
    members: &Members,
) -> Option<DesiredCluster> {
    let name = servers.cluster_name().unwrap_or_default();
    let Some(moving) = &stream.moving else {
        return waiting(servers, stream).map(|status| DesiredCluster {
            name,
            status: Some(status),
            ..DesiredCluster::default()
        });
    };
    let peers = stream.replicas.iter().map(|node| DesiredPeer {
        name: servers.server_name(*node),
        offline: !servers.is_online(*node),
        peer: node.to_string(),
    });
    Some(DesiredCluster {
        created: Timestamp(moving.begun_ns),
        name,
        replicas: peers.collect(),
        origin: moving.origin.as_ref().map(|origin| DesiredOrigin {
            replicas: origin.num_replicas,
            placement: origin.placement.clone(),
        }),
        status: Some(progress(servers, stream, members)),
    })
}

/// Why a misplaced stream cannot be moved; `None` if it is not misplaced.
fn waiting(servers: &Servers, stream: &Assignment) -> Option<DesiredStatus> {
    let unique_tag = servers.env.options.unique_tag.as_deref();
    let keep = servers.meta.read(|meta| fitting(meta, unique_tag, stream));
    if keep.len() >= desired_replicas(&stream.config) {
        return None;
    }
    let refusal = Candidates::new(servers, &servers.meta.plan())
        .relocate(stream, &keep)
        .err();
    Some(DesiredStatus {
        description: "waiting for servers eligible for placement".to_owned(),
        kind: "blocked",
        err: refusal
            .map(|refusal| refusal.to_string())
            .unwrap_or_default(),
    })
}

fn progress(servers: &Servers, stream: &Assignment, members: &Members) -> DesiredStatus {
    let desired: BTreeSet<NodeId> = stream.replicas.iter().copied().collect();
    let names = |nodes: &mut dyn Iterator<Item = NodeId>| {
        let names: Vec<String> = nodes.map(|node| servers.server_name(node)).collect();
        names.join(", ")
    };
    let is_learning = desired.iter().any(|node| members.learners.contains(node));
    let missing = || {
        desired
            .iter()
            .copied()
            .filter(|node| !members.voters.contains(node))
    };
    let away = || missing().filter(|node| !servers.is_online(*node));
    let surplus = || {
        members
            .voters
            .iter()
            .copied()
            .filter(|node| !desired.contains(node))
    };
    let (kind, description) = if away().next().is_some() {
        let names = names(&mut away());
        (
            "catchup",
            format!("waiting for peer {names}, which is offline"),
        )
    } else if is_learning {
        (
            "catchup",
            "waiting for desired peers to catch up".to_owned(),
        )
    } else if missing().next().is_some() {
        (
            "membership",
            format!("adding peer {}", names(&mut missing())),
        )
    } else if surplus().next().is_some() {
        (
            "membership",
            format!("removing peer {}", names(&mut surplus())),
        )
    } else {
        (
            "meta",
            "reporting the completed move to the meta leader".to_owned(),
        )
    };
    DesiredStatus {
        description,
        kind,
        err: String::new(),
    }
}
