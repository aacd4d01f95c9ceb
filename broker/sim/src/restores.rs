//! Volumes are snapshotted, restored and cloned, while two accounts create, scale and fill streams.
//!
//! A run has one [`Disaster`]. It checks that there is always one order, that no account sees another's messages, that
//! nothing acknowledged is lost if a broker that has it takes part, and that all brokers end up serving by themselves.

mod audit;
mod disaster;
mod tenants;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use audit::{Audit, Holdings};
use consensus::NodeId;
use disaster::{Disaster, Fate};
use engine::verdict::Verdict;
use jetstream::api::account::AccountLimits;
use tenants::{OTHER_ACCOUNT, Tenants};
use tokio::time::{Instant, sleep};

pub use audit::{DIFFERENT, FOREIGN, LOST, TWICE};

use crate::cluster::Cluster;
use crate::dice::Dice;
use crate::fault::Fault;
use crate::invariants;
use crate::nemesis;
use crate::plan::Plan;
use crate::report::Report;
use crate::scenario;
use crate::snapshot::Snapshot;

const STEP: Duration = Duration::from_millis(100);
/// After this time, what a broker has applied is on its disk.
const SYNCED: Duration = Duration::from_millis(20);
/// How long the brokers may take to serve again once all of them run.
const HEALING_MAX: Duration = Duration::from_secs(90);

struct Run {
    cluster: Cluster,
    tenants: Tenants,
    audit: Audit,
    disaster: Disaster,
    dice: Dice,
    /// The stores that were set aside.
    set_aside: BTreeSet<NodeId>,
}

pub(crate) async fn play(plan: &Plan) -> Report {
    let mut cluster = Cluster::new(plan);
    let disaster = Disaster::draw(plan.seed, &cluster.nodes());
    cluster.world.trace.say(format!("{disaster:?}"));
    for broker in cluster.brokers.values_mut() {
        broker.volume_id = disaster.has_volume_ids.then_some(0);
    }
    let mut run = Run {
        tenants: Tenants::new(&cluster.world, plan),
        audit: Audit::default(),
        dice: Dice::of(plan.seed, "restores"),
        set_aside: BTreeSet::new(),
        disaster,
        cluster,
    };
    for node in run.cluster.nodes() {
        run.start(node);
    }
    scenario::until_ready(&run.cluster).await;
    run.tenants.start();
    let snapshots = run.take_snapshots().await;
    let holdings = run.strike(snapshots).await;
    run.bring_back().await;
    run.check(plan, holdings).await;
    let trace = &run.cluster.world.trace;
    Report {
        seed: plan.seed,
        trace_hash: trace.hash(),
        events: trace.events(),
        acked: run.tenants.acks().len(),
        counts: trace.counts(),
        violations: run.audit.violations.into_iter().collect(),
        lines: trace.lines(),
        ..Report::default()
    }
}

impl Run {
    fn start(&mut self, node: NodeId) {
        self.cluster.start(node);
        if let Some(engine) = self.cluster.brokers[&node].engine() {
            engine.enable_account(OTHER_ACCOUNT, AccountLimits::default());
        }
    }

    /// Lets time pass, and does what a server does with the verdict on its store.
    async fn pass(&mut self, duration: Duration) {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            sleep(STEP.min(end - Instant::now())).await;
            self.audit.watch(&self.cluster);
            for node in self.cluster.running() {
                let broker = &self.cluster.brokers[&node];
                let verdict = broker.engine().map(|it| it.verdict()).unwrap_or_default();
                if verdict.ends_store() && broker.name_prefix.is_empty() {
                    self.cluster
                        .world
                        .trace
                        .say(format!("store {}: {verdict}", node.0));
                    self.set_aside.insert(node);
                    let successor = self.cluster.replace_store(node).await;
                    self.start(successor);
                }
            }
        }
    }

    /// The same, while leaders change and logs are cut.
    async fn live(&mut self, duration: Duration) {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            let pause = Duration::from_millis(self.dice.between(200, 1500));
            self.pass(pause.min(end - Instant::now())).await;
            if self.dice.percent(30) {
                nemesis::strike(&mut self.cluster, Fault::Checkpoint, &mut self.dice).await;
            }
            let engines = self.cluster.brokers.values().filter_map(|it| it.engine());
            for group in engines.flat_map(|engine| engine.env().consensus.groups()) {
                if self.dice.percent(5) {
                    tokio::spawn(async move { group.transfer_leader(None).await.ok() });
                }
            }
        }
    }

    async fn take_snapshots(&mut self) -> BTreeMap<NodeId, (Snapshot, Holdings)> {
        let mut snapshots = BTreeMap::new();
        for (pause, nodes) in self.disaster.snapshots.clone() {
            self.live(pause).await;
            let held = Vec::from_iter(nodes.iter().map(|node| Holdings::of(&self.cluster, *node)));
            sleep(SYNCED).await;
            for (node, holdings) in nodes.into_iter().zip(held) {
                self.cluster
                    .world
                    .trace
                    .say(format!("volume {} is snapshotted", node.0));
                snapshots.insert(node, (self.cluster.brokers[&node].snapshot(), holdings));
            }
        }
        if let Some(node) = self.disaster.cut_off {
            self.cluster
                .world
                .network
                .isolate(node, &self.cluster.nodes());
        }
        self.live(self.disaster.age).await;
        snapshots
    }

    /// Returns what each volume has afterwards.
    async fn strike(
        &mut self,
        mut snapshots: BTreeMap<NodeId, (Snapshot, Holdings)>,
    ) -> BTreeMap<NodeId, Holdings> {
        let nodes = self.cluster.nodes();
        let current = nodes
            .iter()
            .map(|node| (*node, Holdings::of(&self.cluster, *node)));
        let mut holdings = BTreeMap::from_iter(current);
        sleep(SYNCED).await;
        for (node, held) in &mut holdings {
            held.retain_current(&self.cluster, *node);
        }
        self.tenants.mark_disaster();
        let fates = self.disaster.fates.clone();
        for (node, (fate, _)) in &fates {
            match fate {
                Fate::Runs => {}
                Fate::Isolated => self.cluster.world.network.isolate(*node, &nodes),
                Fate::Restarted | Fate::Restored | Fate::Cloned => {
                    self.cluster.brokers[node].cut_off()
                }
            }
        }
        for (node, (fate, _)) in &fates {
            if !matches!(fate, Fate::Runs | Fate::Isolated) {
                self.cluster.crash(*node).await;
            }
            if let (Fate::Restored, Some(broker)) = (fate, self.cluster.brokers.get_mut(node)) {
                let (snapshot, held) = snapshots.remove(node).expect("it has a snapshot");
                broker.restore(snapshot);
                holdings.insert(*node, held);
                self.cluster.world.trace.count("volumes restored");
            }
        }
        self.audit.begin(self.disaster.absent_witnesses());
        for (node, (snapshot, _)) in snapshots {
            self.run_clone(node, snapshot).await;
        }
        holdings
    }

    /// Runs an old copy of a volume under another name, while its original is down.
    async fn run_clone(&mut self, node: NodeId, snapshot: Snapshot) {
        let broker = self.cluster.broker(node).expect("it is there");
        let volume_id = broker.volume_id;
        let original = broker.snapshot();
        broker.restore(snapshot);
        broker.name_prefix = "copy-of-";
        self.start(node);
        self.pass(Duration::from_secs(6)).await;
        let verdict = self.cluster.brokers[&node].engine().map(|it| it.verdict());
        match verdict {
            Some(Verdict::CopyOf(_)) => self.cluster.world.trace.count("clones set aside"),
            Some(
                Verdict::AwaitsOriginal(_) | Verdict::AwaitsMembers(..) | Verdict::RolledBack(..),
            ) => {}
            _ => self.audit.report(format!(
                "clone: the copy of store {} has the verdict {verdict:?}",
                node.0
            )),
        }
        self.cluster.crash(node).await;
        let broker = self.cluster.broker(node).expect("it is there");
        broker.restore(original);
        broker.volume_id = volume_id;
        broker.name_prefix = "";
    }

    async fn bring_back(&mut self) {
        let begun = Instant::now();
        let mut returns = Vec::from_iter(self.disaster.fates.clone());
        returns.sort_by_key(|(_, (_, delay))| *delay);
        let isolated = returns
            .iter()
            .filter(|(_, (fate, _))| *fate == Fate::Isolated);
        let mut isolated = BTreeSet::from_iter(isolated.map(|(node, _)| *node));
        for (node, (fate, delay)) in returns {
            isolated.remove(&node);
            self.live(delay.saturating_sub(begun.elapsed())).await;
            match fate {
                Fate::Runs => {}
                Fate::Isolated => self.cluster.world.network.reconnect(node, &isolated),
                Fate::Restarted | Fate::Restored | Fate::Cloned => self.start(node),
            }
        }
        self.cluster.world.network.heal();
        self.live(Duration::from_secs(10)).await;
    }

    async fn check(&mut self, plan: &Plan, mut holdings: BTreeMap<NodeId, Holdings>) {
        self.tenants.stop().await;
        let deadline = Instant::now() + HEALING_MAX;
        while let Some(problem) = audit::unsettled(&self.cluster) {
            if Instant::now() > deadline {
                self.audit.report(format!("progress: {problem}"));
                break;
            }
            self.pass(STEP * 5).await;
        }
        let trace = self.cluster.world.trace.clone();
        let absent = self.disaster.absent_witnesses();
        for node in &self.set_aside {
            trace.count("forked stores set aside");
            if !absent.contains(node) {
                self.audit.report(format!(
                    "fork: store {} was set aside, although it took part",
                    node.0
                ));
            }
        }
        let engines = self.cluster.brokers.values().filter_map(|it| it.engine());
        for _ in engines.filter(|engine| engine.rolled_back_ns() != 0) {
            trace.count("stores rebuilt");
        }
        let alarms = invariants::false_alarms(plan, &self.cluster);
        if absent.is_empty() && self.disaster.is_noticeable() {
            alarms
                .into_iter()
                .for_each(|alarm| self.audit.report(alarm));
        }
        holdings.retain(|node, _| !absent.contains(node));
        self.audit.finish(
            &self.cluster,
            &self.tenants.acks(),
            &holdings,
            &self.set_aside,
        );
    }
}
