//! Compares what the brokers hold with what was acknowledged, and with each other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use consensus::NodeId;
use engine::meta::StreamKey;
use engine::verdict::Verdict;
use engine::{Engine, Replica};
use tokio::time::Instant;

use super::tenants::{Ack, payload_prefix};
use crate::cluster::Cluster;
use crate::observer;

/// The kinds of violation, with which their texts begin.
pub const FOREIGN: &str = "foreign message";
pub const DIFFERENT: &str = "replicas differ";
pub const TWICE: &str = "sequence acknowledged twice";
pub const LOST: &str = "acknowledged message lost";

const WATCH_INTERVAL: Duration = Duration::from_secs(1);

type Messages = BTreeMap<u64, Bytes>;

fn messages(replica: &Replica) -> Messages {
    let stored = observer::view(replica).messages.into_iter();
    stored
        .map(|(seq, message)| (seq, message.payload))
        .collect()
}

/// The messages that one broker has applied.
#[derive(Default)]
pub(super) struct Holdings(BTreeMap<StreamKey, Messages>);

impl Holdings {
    pub(super) fn of(cluster: &Cluster, node: NodeId) -> Holdings {
        let replicas = cluster.brokers[&node]
            .engine()
            .map(Engine::replicas)
            .unwrap_or_default();
        Holdings(
            replicas
                .iter()
                .map(|it| (it.replica.key(), messages(&it.replica)))
                .collect(),
        )
    }

    /// Forgets the replicas that the broker has given up since, as in a scale-down.
    pub(super) fn retain_current(&mut self, cluster: &Cluster, node: NodeId) {
        let current = Holdings::of(cluster, node);
        self.0.retain(|stream, _| current.0.contains_key(stream));
    }

    fn has(&self, ack: &Ack) -> bool {
        let payload = self.0.get(&ack.stream).and_then(|it| it.get(&ack.seq));
        payload.is_some_and(|it| *it == ack.payload)
    }
}

#[derive(Default)]
pub(super) struct Audit {
    pub violations: BTreeSet<String>,
    /// When the replicas are compared next; `None` before the disaster.
    next_watch: Option<Instant>,
    /// The brokers that may be from a history which the others have left.
    absent: BTreeSet<NodeId>,
    /// The first payload seen since the disaster, by group and sequence.
    order: BTreeMap<(u64, u64), Bytes>,
}

impl Audit {
    pub(super) fn begin(&mut self, absent: BTreeSet<NodeId>) {
        self.next_watch = Some(Instant::now());
        self.absent = absent;
    }

    pub(super) fn report(&mut self, violation: String) {
        self.violations.insert(violation);
    }

    pub(super) fn watch(&mut self, cluster: &Cluster) {
        if self.next_watch.is_some_and(|at| at <= Instant::now()) {
            self.next_watch = Some(Instant::now() + WATCH_INTERVAL);
            self.compare(cluster);
        }
    }

    /// Checks every replica for foreign messages, and those that take part in their groups for one order.
    fn compare(&mut self, cluster: &Cluster) {
        for engine in cluster.brokers.values().filter_map(|it| it.engine()) {
            let node = engine.env().node();
            for local in engine.replicas() {
                let key = local.replica.key();
                let prefix = payload_prefix(&key);
                let is_muted = local.replica.group().is_none_or(|it| it.is_muted());
                for (seq, payload) in messages(&local.replica) {
                    if !payload.starts_with(prefix.as_bytes()) {
                        self.report(format!("{FOREIGN}: in {key:?} on broker {}", node.0));
                    }
                    if is_muted || self.absent.contains(&node) {
                        continue;
                    }
                    let first = self.order.entry((local.replica.id(), seq));
                    if *first.or_insert_with(|| payload.clone()) != payload {
                        self.report(format!("{DIFFERENT}: {key:?} on broker {}", node.0));
                    }
                }
            }
        }
    }

    /// `holdings` are those of the volumes that took part, as the disaster left them.
    pub(super) fn finish(
        &mut self,
        cluster: &Cluster,
        acks: &[Ack],
        holdings: &BTreeMap<NodeId, Holdings>,
        set_aside: &BTreeSet<NodeId>,
    ) {
        let absent = std::mem::take(&mut self.absent);
        self.compare(cluster);
        let now = Vec::from_iter(
            cluster
                .running()
                .into_iter()
                .map(|node| Holdings::of(cluster, node)),
        );
        let mut sequences = BTreeSet::new();
        for ack in acks {
            let is_later = ack.later_through.is_some_and(|it| !absent.contains(&it));
            if !is_later && !holdings.values().any(|it| it.has(ack)) {
                continue;
            }
            if is_later && !sequences.insert((&ack.stream, ack.seq)) {
                self.report(format!("{TWICE}: in {:?}", ack.stream));
            }
            let mut holders = now
                .iter()
                .filter(|it| it.0.contains_key(&ack.stream))
                .peekable();
            // A stream that only a forked store held is set aside with it.
            let is_kept = match holders.peek() {
                Some(_) => holders.all(|it| it.has(ack)),
                None => !set_aside.is_empty(),
            };
            if !is_kept {
                self.report(format!(
                    "{LOST}: in {:?}, later than the disaster: {is_later}",
                    ack.stream
                ));
            }
        }
    }
}

/// Why the cluster is not yet serving all its streams, with all their replicas.
pub(super) fn unsettled(cluster: &Cluster) -> Option<String> {
    let mut applied = BTreeMap::new();
    for (node, broker) in &cluster.brokers {
        let Some(engine) = broker.engine() else {
            return Some(format!("broker {} is down", node.0));
        };
        let verdict = engine.verdict();
        if verdict != Verdict::Serve || !engine.is_ready() || engine.membership_problem().is_some()
        {
            return Some(format!("broker {} does not serve: {verdict}", node.0));
        }
        if let Some((stream, problem)) = engine.replica_problems().pop() {
            return Some(format!("{stream:?} on broker {} {problem}", node.0));
        }
        if engine.under_replicated() > 0 {
            let moving = engine.meta().streams(|it| it.moving.is_some());
            let moving =
                Vec::from_iter(moving.iter().map(|it| (it.key(), &it.replicas, &it.moving)));
            return Some(format!(
                "broker {} reports missing replicas: {moving:?}",
                node.0
            ));
        }
        for local in engine.replicas() {
            let key = local.replica.key();
            let index = local.replica.group().map(|it| it.applied_index());
            let is_assigned = engine
                .meta()
                .assignment(&key)
                .is_some_and(|it| it.is_held_by(*node));
            if !is_assigned || *applied.entry(local.replica.id()).or_insert(index) != index {
                return Some(format!(
                    "{key:?} on broker {} is not assigned, or lags",
                    node.0
                ));
            }
        }
    }
    None
}
