//! Decides how many servers each pool has now, on the way to the size in the spec. Pure.
//!
//! New servers are added at once, with empty volumes. A server that was removed earlier must not return with its old data,
//! because it is no longer a member. Servers are removed one at a time, the last of a pool first. Each is evacuated, even if it
//! is empty, so that it gets no new streams; then it is removed from the meta group; then it is stopped. The next one starts only
//! when its pod is gone.

use std::collections::BTreeSet;

use api::cluster::ScaleDownPolicy;
use jetstream::spread::Location;
use kube::ResourceExt;

use super::build::{self, Sizes};
use super::claim_settings::is_bound;
use super::dereference::Found;
use super::observe::Observed;
use super::stores;
use super::validate::{ValidCluster, ValidPool};
use crate::names;

#[cfg(test)]
mod tests;

/// An annotation on StatefulSets with the number of servers, which applies even while none is running.
pub const SERVERS_ANNOTATION: &str = "weir.dev/servers";
/// How many zones, and thus brokers, a quorum needs to survive the loss of one.
const ZONES_NEEDED: usize = 3;

/// The current pool sizes and the next scaling step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub sizes: Sizes,
    pub next: Next,
    /// Servers that were scaled away but are still members of the meta group.
    pub forget: Vec<String>,
    /// Servers whose evacuation must be cancelled.
    pub keep: Vec<String>,
    /// The PVCs of removed servers, which must be deleted because their names are needed again.
    pub clear: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    Nothing,
    /// Servers are being added.
    Growing,
    /// Move this server's replicas to other servers.
    Evacuate {
        server: String,
    },
    /// Remove this empty server from the meta group. That must precede its stop, because a group of two has no quorum without it.
    Remove {
        server: String,
    },
    /// The scale-down waits for this server, and continues by itself.
    Wait {
        server: String,
        why: String,
    },
    /// This server cannot be removed, for the given reason.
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
        // A hibernated cluster does not scale, because no server is running that could take over the data.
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

/// The next step toward removing a server, or `None` if its pod can be deleted.
fn leave(cluster: &ValidCluster, server: &str, sizes: &Sizes, observed: &Observed) -> Option<Next> {
    let total: u16 = sizes.values().sum();
    let server = server.to_owned();
    if total < 2 {
        let why =
            "it is the last broker; to stop it and keep its data, set hibernated: true".to_owned();
        return Some(Next::Refused { server, why });
    }
    // A server that never joined, or was removed, holds no data that the others know of.
    // Brokers without the `safez` page would make every server look like that, so require at least one result.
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
    if let Some(store) = stores::returning(&observed.quorum) {
        let why = store.cause();
        return Some(Next::Wait { server, why });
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
    // With two servers neither is ever safe to stop, until one is removed.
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

/// A removed server whose pod or membership still exists.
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

/// The number of servers in a pool, running or not. If the StatefulSet was deleted, all previous members return with it,
/// including those that are being scaled away, so that they are removed properly. A Cluster that was created again has no
/// record of its members, so every server with a volume may be one.
fn servers_of(pool: &ValidPool, found: &Found) -> Option<u16> {
    let Some(set) = found.stateful_sets.get(&pool.stateful_set) else {
        let ordinals = found.members.iter();
        let ordinals = ordinals.filter_map(|server| names::ordinal(&pool.stateful_set, server));
        let last = ordinals.max().or_else(|| last_volume(pool, found));
        return last.map(|last| last.saturating_add(1));
    };
    let noted = set.annotations().get(SERVERS_ANNOTATION);
    let noted = noted.and_then(|noted| noted.parse().ok());
    let running = set.spec.as_ref().and_then(|spec| spec.replicas);
    noted.or_else(|| running.and_then(|running| running.try_into().ok()))
}

/// The highest ordinal in a pool that has a volume.
fn last_volume(pool: &ValidPool, found: &Found) -> Option<u16> {
    let prefix = names::claim(&pool.stateful_set);
    let claims = found.claims.iter();
    claims
        .filter(|(_, claim)| is_bound(claim) && claim.metadata.deletion_timestamp.is_none())
        .filter_map(|(name, _)| names::ordinal(&prefix, name))
        .max()
}

/// The servers to add whose PVCs still exist from before their removal.
fn old_claims(pool: &ValidPool, has: u16, found: &Found) -> Vec<String> {
    let added = (has..pool.replicas).map(|ordinal| names::server(&pool.stateful_set, ordinal));
    added
        .filter(|server| found.claims.contains_key(&names::claim(server)))
        .collect()
}

/// Whether the brokers confirm that the server is no longer a member.
fn has_left(server: &str, observed: &Observed) -> bool {
    observed.meta_leader.is_some()
        && !observed.stop_safety.contains_key(server)
        && !observed.offline.iter().any(|offline| offline == server)
}

/// Servers that were scaled away but are still offline members of the meta group.
fn forgotten(cluster: &ValidCluster, sizes: &Sizes, observed: &Observed) -> Vec<String> {
    let away = observed.offline.iter();
    away.filter(|server| has_no_place(cluster, sizes, server))
        .cloned()
        .collect()
}

/// Whether a server belongs to one of the pools but has an ordinal beyond its size.
fn has_no_place(cluster: &ValidCluster, sizes: &Sizes, server: &str) -> bool {
    cluster.pools.iter().any(|pool| {
        let size = sizes.get(&pool.name).copied().unwrap_or_default();
        names::ordinal(&pool.stateful_set, server).is_some_and(|ordinal| ordinal >= size)
    })
}

/// Servers that are being evacuated but are no longer leaving. An offline one is left alone until it returns, because an
/// administrator's removal of it may be waiting for an approval.
fn kept(observed: &Observed, leaving: Option<&str>) -> Vec<String> {
    let evacuating = observed
        .stop_safety
        .iter()
        .filter(|(_, stop_safety)| stop_safety.evacuating)
        .map(|(server, _)| server.clone());
    evacuating
        .filter(|server| Some(server.as_str()) != leaving && !observed.offline.contains(server))
        .collect()
}
