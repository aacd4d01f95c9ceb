//! Which stores can be lost without harm, and the fence for streams that lost too many.

use std::collections::BTreeSet;

use consensus::NodeId;

use super::ledger::Existence;
use super::{Administrator, Operation};
use crate::cluster::Cluster;
use crate::topology;

/// The streams that have no quorum left if these stores of one cluster are lost, along with those lost before. `None` if the meta
/// group has none left, or if a broker is down whose log could tell otherwise.
pub fn casualties(cluster: &Cluster, stores: &[NodeId]) -> Option<BTreeSet<String>> {
    let is_lost = |node: &&NodeId| stores.contains(node) || !cluster.brokers.contains_key(node);
    let is_broken = |voters: &BTreeSet<NodeId>| {
        !voters.is_empty() && voters.iter().filter(is_lost).count() * 2 >= voters.len()
    };
    // Only its own log knows which voters a moving stream has.
    let is_unread = |node: NodeId| {
        let engine = cluster.brokers.get(&node).and_then(|it| it.engine());
        stores.contains(&node) && !engine.is_some_and(|it| it.is_ready())
    };
    let mut casualties = BTreeSet::new();
    for node in cluster.nodes_at(topology::site(*stores.first()?)) {
        let Some(engine) = cluster.brokers[&node].engine().filter(|it| it.is_ready()) else {
            match stores.contains(&node) {
                true => continue,
                false => return None,
            }
        };
        if engine.meta().group()?.voter_sets().iter().any(is_broken) {
            return None;
        }
        engine.meta().read(|meta| {
            let streams = meta.streams().iter();
            let broken = streams.filter(|it| {
                is_broken(&it.replicas.iter().copied().collect())
                    || it.moving.is_some() && it.holders().any(is_unread)
            });
            casualties.extend(broken.map(|it| it.config.name.clone()));
        });
        for local in engine.replicas() {
            if local.replica.group()?.voter_sets().iter().any(is_broken) {
                casualties.insert(local.replica.key().1);
            }
        }
    }
    Some(casualties)
}

impl Administrator {
    /// Empties the stores of brokers, which may cost streams their quorum. Returns the new node IDs, which are not started, or
    /// nothing if the meta group could not go on.
    pub async fn lose_stores(&mut self, cluster: &mut Cluster, stores: &[NodeId]) -> Vec<NodeId> {
        let Some(casualties) = casualties(cluster, stores) else {
            return Vec::new();
        };
        for name in casualties {
            self.world.trace.say(format!("{name} loses its quorum"));
            self.ledger.lock().stream(&name).lost_quorum = true;
        }
        // All at once, so that none takes another step.
        stores
            .iter()
            .for_each(|node| cluster.brokers[node].lose_power());
        let mut successors = Vec::new();
        for node in stores {
            successors.push(cluster.replace_store(*node).await);
        }
        successors
    }

    /// The fence that a meta leader offers. It is not approved if it covers a stream that should have kept its quorum.
    pub fn offered_fence(&self, cluster: &Cluster, site: u64) -> Option<Operation> {
        let leader = cluster.brokers[&cluster.meta_leader(site)?].engine()?;
        let report = leader.quorum_report(usize::MAX);
        let offer = report.lost_quorum?;
        let mut records = self.ledger.lock();
        let is_expected = offer.kept.iter().chain(&offer.removed).all(|stream| {
            let record = records.stream(&stream.name);
            record.lost_quorum |= record.existence != Existence::Present;
            record.lost_quorum
        });
        let is_new = offer
            .peer_ids
            .iter()
            .any(|id| !report.fenced_stores.contains(id));
        let peer_ids = offer.peer_ids.into_iter().collect();
        (is_expected && is_new).then_some(Operation::Fence { site, peer_ids })
    }
}
