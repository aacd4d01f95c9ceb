//! Detects streams without a quorum and a full disk, and reports them in logs and advisories.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::NodeId;
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Registry, Servers};
use replicas::activity::Duty;
use replicas::env::Env;
use replicas::replica::Replica;

/// Time between two reports of a stream that stays without a quorum.
const REPORT_INTERVAL_NS: i64 = 10_000_000_000;

/// Remembers what was reported, and when.
pub(crate) struct Stalls {
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    registry: Arc<Registry>,
    /// The streams without a quorum by group, each with the time of its last report.
    lost: BTreeMap<u64, i64>,
    is_full: bool,
}

impl Stalls {
    pub(crate) fn new(cluster: &Cluster) -> Stalls {
        Stalls {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
            lost: BTreeMap::new(),
            is_full: false,
        }
    }

    pub(crate) fn check(&mut self) {
        self.check_quorums();
        self.check_space();
    }

    fn check_quorums(&mut self) {
        let holders: Vec<NodeId> = self.meta.read(|meta| meta.streams().holders().collect());
        if holders.into_iter().all(|node| self.servers.is_online(node)) {
            return self.lost.clear();
        }
        let (here, now_ns) = (self.env.node(), self.env.clock.monotonic_ns());
        let mut stalled = BTreeMap::new();
        for local in self.registry.all() {
            let (group, replicas) = {
                let assignment = local.replica.assignment();
                (assignment.group, assignment.replicas.clone())
            };
            let mut online = replicas.clone();
            online.retain(|node| self.servers.is_online(*node));
            if !has_lost_quorum(replicas.len(), &online, here) {
                continue;
            }
            let reported_ns = self.lost.get(&group).copied();
            let is_due =
                reported_ns.is_none_or(|reported_ns| now_ns - reported_ns >= REPORT_INTERVAL_NS);
            if is_due {
                let (account, stream) = local.replica.key();
                tracing::warn!(account, stream, "stream has no quorum and is stalled");
                coordination::advisory::quorum_lost(&self.servers, &local);
            }
            stalled.insert(group, reported_ns.filter(|_| !is_due).unwrap_or(now_ns));
        }
        self.lost = stalled;
    }

    fn check_space(&mut self) {
        let full = self.registry.due_while(Duty::ReportFull, Replica::is_full);
        let is_full = self.env.disk.is_wal_full() && self.env.disk.error().is_none()
            || full.iter().any(|it| it.replica.write_error().is_none());
        if is_full && !self.is_full {
            let all = self.registry.all();
            let full = all.iter().find(|local| local.replica.is_full());
            let stream = full.map(|local| local.replica.key().1);
            coordination::advisory::out_of_storage(&self.servers, stream.unwrap_or_default());
        }
        self.is_full = is_full;
    }
}

/// Whether too few of a stream's servers are online, and this is the one that reports it.
fn has_lost_quorum(replicas: usize, online: &[NodeId], here: NodeId) -> bool {
    let needed = replicas / 2 + 1;
    online.len() < needed && online.iter().min() == Some(&here)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_of_those_that_are_left_tells_that_they_are_too_few() {
        let nodes = |numbers: &[u64]| numbers.iter().copied().map(NodeId).collect::<Vec<_>>();
        for (replicas, online, here, expected) in [
            (3, &[1, 2][..], 1, false),
            (3, &[2], 2, true),
            (5, &[2, 4], 2, true),
            (5, &[2, 4], 4, false),
            (2, &[1], 1, true),
            (1, &[1], 1, false),
            (3, &[], 1, false),
        ] {
            let lost = has_lost_quorum(replicas, &nodes(online), NodeId(here));
            assert_eq!(lost, expected, "{replicas} {online:?} {here}");
        }
    }
}
