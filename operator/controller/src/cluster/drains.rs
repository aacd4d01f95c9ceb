//! Decides which brokers a node drain may evict. Pure.
//!
//! A drained node may never return, and its volume may go with it. So a broker is evicted only if every replicated stream keeps
//! its quorum without it. That includes brokers that are not ready: without a quorum none is, not even the last survivor.

#[cfg(test)]
mod tests;

use super::catching_up::CatchingUp;
use super::fleet::PodState;
use super::observe::{Observed, StopSafety};
use super::stores;
use super::validate::ValidCluster;

/// The name of the meta group among a broker's blockers.
const META_GROUP: &str = "_meta_";
/// With fewer brokers the meta group pauses whenever one stops, so waiting for it would not help.
const BROKERS_FOR_QUORUM: usize = 3;

/// The brokers that may be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evictable {
    /// Any one, while all others are ready. Kubernetes upholds that by itself, also while the operator is down.
    One,
    /// Those that are not ready, because the others do without them.
    Unready,
    /// The only broker, whatever its state. Its streams have one replica.
    Only,
    NoBroker,
}

impl Evictable {
    /// `brokers` has the name and state of each broker that should run.
    pub fn of(
        cluster: &ValidCluster,
        brokers: &[(String, PodState)],
        observed: &Observed,
        catching_up: &CatchingUp,
    ) -> Evictable {
        if cluster.recovery.is_active() {
            return Evictable::NoBroker;
        }
        if brokers.len() == 1 {
            return Evictable::Only;
        }
        let is_repairing = catching_up.is_any() || stores::returning(&observed.quorum).is_some();
        let unready = brokers.iter().filter(|(_, pod)| *pod != PodState::Ready);
        let unready = Vec::from_iter(unready.map(|(name, _)| name));
        if unready.is_empty() {
            let may_stop = |(name, _): &(String, PodState)| {
                let safety = observed.stop_safety.get(name);
                observed.non_members.contains(name)
                    || safety.is_some_and(|safety| keeps_quorum(safety, brokers.len()))
            };
            let is_safe = !cluster.spec.update.require_quorum || brokers.iter().all(may_stop);
            return match is_safe && !is_repairing {
                true => Evictable::One,
                false => Evictable::NoBroker,
            };
        }
        match are_dispensable(&unready, observed) {
            false => Evictable::NoBroker,
            true if unready.len() == 1 && !is_repairing => Evictable::One,
            true => Evictable::Unready,
        }
    }
}

fn keeps_quorum(safety: &StopSafety, brokers: usize) -> bool {
    let of_meta = safety.blockers.iter().filter(|it| it.stream == META_GROUP);
    safety.safe || brokers < BROKERS_FOR_QUORUM && of_meta.count() == safety.blocked
}

/// Whether the others do without all of these brokers at once.
fn are_dispensable(brokers: &[&String], observed: &Observed) -> bool {
    let members = brokers
        .iter()
        .filter(|name| !observed.non_members.contains(**name));
    let checks: Option<Vec<&StopSafety>> = members
        .map(|name| observed.stop_safety.get(*name))
        .collect();
    // Without a leader, a broker whose JetStream is off answers for itself that nothing relies on it.
    observed.meta_leader.is_some()
        && checks.is_some_and(|checks| {
            // Each check counts on the other brokers that are online.
            let online = checks.iter().filter(|check| check.online).count();
            online <= 1 && checks.iter().all(|check| check.safe)
        })
}
