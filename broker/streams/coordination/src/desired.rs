//! The part of a stream's info that describes a change of servers.

use std::collections::BTreeSet;

use consensus::{Members, NodeId};
use jetstream::api::{DesiredCluster, DesiredOrigin, DesiredPeer, DesiredStatus};
use jetstream::timestamp::Timestamp;
use replicas::meta::Assignment;

use crate::Servers;
use crate::candidates::{Candidates, desired_replicas, fitting};
use crate::sizes::Sizes;

/// The stream's desired placement and the step that it waits for; `None` if it is already in place.
pub(crate) fn describe(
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
    let refusal = Candidates::new(servers, &servers.meta.plan(), Sizes::default())
        .relocate(stream, &keep)
        .err();
    Some(DesiredStatus {
        description: "waiting for servers eligible for placement".to_owned(),
        kind: "blocked",
        err: refusal.map(|it| it.to_string()).unwrap_or_default(),
    })
}

fn progress(servers: &Servers, stream: &Assignment, members: &Members) -> DesiredStatus {
    let desired: BTreeSet<NodeId> = stream.replicas.iter().copied().collect();
    let names = |nodes: BTreeSet<NodeId>| servers.names(nodes).join(", ");
    let status = |kind, description: &str| DesiredStatus {
        description: description.to_owned(),
        kind,
        err: String::new(),
    };
    let (missing, surplus) = (&desired - &members.voters, &members.voters - &desired);
    let mut away = missing.clone();
    away.retain(|node| !servers.is_online(*node));
    if !away.is_empty() {
        let text = format!("waiting for peer {}, which is offline", names(away));
        status("catchup", &text)
    } else if !desired.is_disjoint(&members.learners) {
        status("catchup", "waiting for desired peers to catch up")
    } else if !missing.is_empty() {
        status("membership", &format!("adding peer {}", names(missing)))
    } else if !surplus.is_empty() {
        status("membership", &format!("removing peer {}", names(surplus)))
    } else {
        status("meta", "reporting the completed move to the meta leader")
    }
}
