//! How many servers each pool has now, on the way to what the resource says. Pure.
//!
//! New servers are added at once, with empty volumes: one that left long ago must not come back with
//! what it held then, for the others have removed it. A server leaves alone, the last of its pool first:
//! from the first step on it gets no streams, also if it has none, then the brokers count on it no longer,
//! then it stops, and only when its pod is gone the next one leaves.

use std::collections::BTreeSet;

use api::cluster::ScaleDownPolicy;
use jetstream::spread::Location;
use kube::ResourceExt;

use super::build::{self, Sizes};
use super::dereference::Found;
use super::observe::Observed;
use super::validate::{ValidCluster, ValidPool};
use crate::names;

#[cfg(test)]
mod tests;

/// On StatefulSets: how many servers there are, also while none of them runs.
pub const SERVERS_ANNOTATION: &str = "weir.dev/servers";
/// The zones, and so the brokers, that a quorum needs to survive the loss of one.
const ZONES_NEEDED: usize = 3;

/// What there is, and what comes next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub sizes: Sizes,
    pub next: Next,
    /// Servers that left, and that the brokers still count on.
    pub forget: Vec<String>,
    /// Servers that must not be evacuated any more.
    pub keep: Vec<String>,
    /// Claims of servers that left, whose names are needed again.
    pub clear: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    Nothing,
    /// Servers are being added.
    Growing,
    /// Have this server's replicas moved to others.
    Evacuate {
        server: String,
    },
    /// Nothing is on this server: have the brokers count on it no longer. Before it stops, since two servers
    /// decide nothing without each other.
    Remove {
        server: String,
    },
    /// It goes on by itself: the server, and what it waits for.
    Wait {
        server: String,
        why: String,
    },
    /// The server stays, and why.
    Refused {
        server: String,
        why: String,
    },
}

pub fn plan(cluster: &ValidCluster, found: &Found, observed: &Observed) -> Plan {
    let mut clear = Vec::new();
    let mut sizes = Sizes::new();
    let mut leaving = None;
    let mut grows = false;
    for pool in &cluster.pools {
        let has = servers_of(pool, found);
        grows |= has.is_some_and(|has| pool.replicas > has);
        let size = has.unwrap_or(pool.replicas).max(pool.replicas);
        let old = old_claims(pool, has.unwrap_or(size), found);
        if !old.is_empty() {
            let left = old.iter().filter(|server| has_left(server, observed));
            clear.extend(left.map(|server| names::claim(server)));
            sizes.insert(pool.name.clone(), has.unwrap_or(size));
            continue;
        }
        if size > pool.replicas && leaving.is_none() {
            leaving = Some((pool, size));
        }
        sizes.insert(pool.name.clone(), size);
    }
    let next = match leaving {
        // Their data stay on their volumes, and nobody could take them over.
        _ if cluster.spec.hibernated => Next::Nothing,
        None if grows => Next::Growing,
        None => Next::Nothing,
        Some(_) if let Some(server) = stopping(cluster, &sizes, found, observed) => Next::Wait {
            server,
            why: "its pod is terminating".to_owned(),
        },
        Some((pool, size)) => {
            let last = size.saturating_sub(1);
            let server = names::server(&pool.stateful_set, last);
            let step = leave(cluster, &server, &sizes, observed);
            if step.is_none() {
                sizes.insert(pool.name.clone(), last);
            }
            step.unwrap_or(Next::Wait {
                server,
                why: "its pod is being deleted".to_owned(),
            })
        }
    };
    let leaving = match &next {
        Next::Evacuate { server } | Next::Remove { server } | Next::Wait { server, .. } => {
            Some(server.clone())
        }
        _ => None,
    };
    Plan {
        forget: forgotten(cluster, &sizes, observed),
        keep: kept(observed, leaving.as_deref()),
        clear,
        sizes,
        next,
    }
}

/// What keeps a server from leaving; `None` if nothing does.
fn leave(cluster: &ValidCluster, server: &str, sizes: &Sizes, observed: &Observed) -> Option<Next> {
    let total: u16 = sizes.values().sum();
    let server = server.to_owned();
    if total < 2 {
        let why =
            "it is the last broker; to stop it and keep its data, set hibernated: true".to_owned();
        return Some(Next::Refused { server, why });
    }
    // It never joined, or was removed: nothing is on it that the others know of. Brokers that can not say
    // so would call every server a stranger.
    let knows_members = observed.meta_leader.is_some() && !observed.stop_safety.is_empty();
    if knows_members && observed.non_members.contains(&server) {
        return None;
    }
    if let Some(zone) = lost_zone(cluster, sizes) {
        let why = format!(
            "no broker would remain in zone {zone}, and one zone could then stop replicated streams; keep more \
             brokers, add a pool in that zone, or set scaleDown.allowFewerZones: true"
        );
        return Some(Next::Refused { server, why });
    }
    let Some(stop_safety) = observed.stop_safety.get(&server) else {
        let why = "no broker reports which replicas it holds".to_owned();
        return Some(Next::Wait { server, why });
    };
    if cluster.spec.scale_down.policy == ScaleDownPolicy::Refuse && stop_safety.replicas > 0 {
        let why =
            "it holds stream replicas; move them, or set scaleDown.policy: Evacuate".to_owned();
        return Some(Next::Refused { server, why });
    }
    if !stop_safety.evacuating {
        return Some(Next::Evacuate { server });
    }
    if stop_safety.replicas > 0 || stop_safety.leaders > 0 {
        let why = "its stream replicas are moving to other brokers".to_owned();
        return Some(Next::Wait { server, why });
    }
    // Of two servers neither is ever dispensable, until one is removed.
    if stop_safety.safe || total == 2 {
        return Some(Next::Remove { server });
    }
    let why = "the remaining brokers would lose quorum without it".to_owned();
    Some(Next::Wait { server, why })
}

/// A zone that the brokers in the spec no longer cover, although replicated streams need it. A broker without a known
/// zone might be in it.
fn lost_zone(cluster: &ValidCluster, sizes: &Sizes) -> Option<String> {
    let zones = |sizes: &Sizes| -> Vec<Option<String>> {
        let servers = build::servers(cluster, sizes).into_iter();
        let tags = servers.map(|(pool, server)| cluster.tags(pool, &server));
        tags.map(|tags| Location::of(&tags).zone.map(str::to_owned))
            .collect()
    };
    let remaining = zones(&Sizes::new());
    if cluster.spec.scale_down.allow_fewer_zones || remaining.len() < ZONES_NEEDED {
        return None;
    }
    let covered: BTreeSet<String> = remaining.into_iter().collect::<Option<_>>()?;
    let mut present = zones(sizes).into_iter().flatten();
    present.find(|zone| covered.len() < ZONES_NEEDED && !covered.contains(zone))
}

/// A server that left and is not gone yet.
fn stopping(
    cluster: &ValidCluster,
    sizes: &Sizes,
    found: &Found,
    observed: &Observed,
) -> Option<String> {
    let pods = found.pods.keys().cloned();
    let mut left = pods.filter(|server| has_no_place(cluster, sizes, server));
    left.next()
        .or_else(|| forgotten(cluster, sizes, observed).into_iter().next())
}

/// Servers that a pool has, running or not. Those of a StatefulSet that somebody deleted come back with it, also those
/// that are to leave: they have to leave properly.
fn servers_of(pool: &ValidPool, found: &Found) -> Option<u16> {
    let Some(set) = found.stateful_sets.get(&pool.stateful_set) else {
        let ordinals = found.members.iter();
        let ordinals = ordinals.filter_map(|server| names::ordinal(&pool.stateful_set, server));
        return ordinals.max().map(|last| last.saturating_add(1));
    };
    let noted = set.annotations().get(SERVERS_ANNOTATION);
    let noted = noted.and_then(|noted| noted.parse().ok());
    let running = set.spec.as_ref().and_then(|spec| spec.replicas);
    noted.or_else(|| running.and_then(|running| running.try_into().ok()))
}

/// Servers to be added whose claims are still there from before they left.
fn old_claims(pool: &ValidPool, has: u16, found: &Found) -> Vec<String> {
    let added = (has..pool.replicas).map(|ordinal| names::server(&pool.stateful_set, ordinal));
    added
        .filter(|server| found.claims.contains_key(&names::claim(server)))
        .collect()
}

/// Whether the brokers say that they count on the server no longer.
fn has_left(server: &str, observed: &Observed) -> bool {
    observed.meta_leader.is_some()
        && !observed.stop_safety.contains_key(server)
        && !observed.offline.iter().any(|offline| offline == server)
}

/// Servers of this cluster that are away for good and still counted.
fn forgotten(cluster: &ValidCluster, sizes: &Sizes, observed: &Observed) -> Vec<String> {
    let away = observed.offline.iter();
    away.filter(|server| has_no_place(cluster, sizes, server))
        .cloned()
        .collect()
}

/// Whether a server is of one of these pools, and one more than they have.
fn has_no_place(cluster: &ValidCluster, sizes: &Sizes, server: &str) -> bool {
    cluster.pools.iter().any(|pool| {
        let size = sizes.get(&pool.name).copied().unwrap_or_default();
        names::ordinal(&pool.stateful_set, server).is_some_and(|ordinal| ordinal >= size)
    })
}

/// Servers whose evacuation is wanted no longer.
fn kept(observed: &Observed, leaving: Option<&str>) -> Vec<String> {
    let evacuating = observed
        .stop_safety
        .iter()
        .filter(|(_, stop_safety)| stop_safety.evacuating)
        .map(|(server, _)| server.clone());
    evacuating
        .filter(|server| Some(server.as_str()) != leaving)
        .collect()
}
