//! The brokers of a run, which can be crashed and replaced, and the tasks that drive their network.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use consensus::{NodeId, Role};
use engine::Engine;
use engine::level::Level;
use parking_lot::Mutex;
use storage::fs::FileSystem;
use tokio::task::JoinSet;

use crate::archive::SimArchive;
use crate::broker::{ACCOUNT, Broker, Setup, World};
use crate::bus::Switch;
use crate::dice::Dice;
use crate::disk;
use crate::names;
use crate::network::Network;
use crate::observer::Observer;
use crate::plan::{Plan, Workload};
use crate::topology;
use crate::trace::Trace;

const FIREWALL_PERIOD_S: u64 = 7;
/// How often connections between brokers are looked at, and brokers whose log failed.
const LOOK: Duration = Duration::from_millis(50);

/// The engines that run, for background tasks.
pub type Engines = Arc<Mutex<BTreeMap<NodeId, Engine>>>;

/// The brokers of one cluster or super-cluster, by node ID.
pub struct Cluster {
    pub world: World,
    pub brokers: BTreeMap<NodeId, Broker>,
    pub observer: Observer,
    /// The streams that clients create.
    pub streams: Vec<&'static str>,
    running: Engines,
    tasks: JoinSet<()>,
}

impl Cluster {
    /// Sets up the brokers; none is started.
    pub fn new(plan: &Plan) -> Self {
        let trace = Trace::new();
        let network = Network::new(plan.seed, trace.clone());
        if !plan.has_witnesses {
            network.announce_level(Level::FLOOR);
        }
        let bus = Switch::new(network.clone(), trace.clone());
        let world = World {
            network,
            bus,
            trace,
            archive: SimArchive::new(Dice::of(plan.seed, "archive")),
        };
        let founders = |site| topology::founders(site, plan.brokers);
        let nodes: Vec<NodeId> = (0..plan.clusters).flat_map(founders).collect();
        let broker = |node: &NodeId| {
            let setup = Setup {
                node: *node,
                seed: plan.seed,
                nodes: founders(topology::site(*node)),
                is_founded: plan.is_founded,
                sync: plan.sync,
                timing: plan.timing.clone(),
                is_encrypted: plan.is_encrypted,
                is_archiving: plan.is_archiving,
                has_own_archive: plan.has_archive_each,
                forgets_votes: plan.forgets_votes,
                is_federated: plan.clusters > 1,
                max_ha_assets: plan.max_ha_assets,
            };
            let mut broker = Broker::new(setup, world.clone());
            broker.max_feature_level = world.network.announced_level();
            (*node, broker)
        };
        let mut cluster = Cluster {
            brokers: nodes.iter().map(broker).collect(),
            observer: Observer::default(),
            streams: names::streams(plan.is_copying),
            running: Arc::default(),
            tasks: JoinSet::new(),
            world,
        };
        cluster.tasks.spawn(cluster.world.network.clone().run());
        cluster.tasks.spawn(cluster.world.bus.clone().run());
        cluster.tasks.spawn(watch(
            cluster.world.clone(),
            cluster.running.clone(),
            (plan.workload == Workload::Messaging).then(|| cluster.observer.clone()),
        ));
        cluster
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        self.brokers.keys().copied().collect()
    }

    /// The brokers of one cluster.
    pub fn nodes_at(&self, site: u64) -> Vec<NodeId> {
        let nodes = self.brokers.keys().copied();
        nodes.filter(|node| topology::site(*node) == site).collect()
    }

    pub fn sites(&self) -> BTreeSet<u64> {
        self.brokers.keys().copied().map(topology::site).collect()
    }

    /// The running engines of one cluster.
    pub fn engines_at(&self, site: u64) -> impl Iterator<Item = &Engine> {
        let brokers = self.brokers.values();
        let there = brokers.filter(move |broker| topology::site(broker.node()) == site);
        there.filter_map(Broker::engine)
    }

    pub fn engines(&self) -> Engines {
        self.running.clone()
    }

    pub fn running(&self) -> Vec<NodeId> {
        let up = self.brokers.values().filter(|broker| broker.is_up());
        up.map(Broker::node).collect()
    }

    pub fn broker(&mut self, node: NodeId) -> Option<&mut Broker> {
        self.brokers.get_mut(&node)
    }

    /// Starts a broker, if its disk lets it.
    pub fn start(&mut self, node: NodeId) {
        let trace = self.world.trace.clone();
        let Some(broker) = self.brokers.get_mut(&node) else {
            return;
        };
        match broker.start() {
            Ok(()) => trace.say(format!("broker {} started", node.0)),
            Err(error) => trace.say(format!("broker {} cannot start: {error}", node.0)),
        }
        if let Some(engine) = broker.engine() {
            self.running.lock().insert(node, engine.clone());
        }
    }

    pub async fn crash(&mut self, node: NodeId) {
        self.running.lock().remove(&node);
        if let Some(broker) = self.brokers.get_mut(&node)
            && broker.is_up()
        {
            self.world.trace.say(format!("broker {} crashes", node.0));
            broker.crash().await;
        }
    }

    /// Crashes a broker and empties its store. Returns its new node ID; it is not started.
    pub async fn replace_store(&mut self, node: NodeId) -> NodeId {
        self.crash(node).await;
        let empty = self.brokers[&node].with_empty_store();
        let successor = empty.node();
        self.brokers.remove(&node);
        self.brokers.insert(successor, empty);
        let trace = &self.world.trace;
        trace.say(format!("store {} is replaced by {}", node.0, successor.0));
        trace.count("stores replaced");
        successor
    }

    /// All machines lose their power in the same moment.
    pub async fn power_failure(&mut self) {
        self.world.trace.say("power failure".to_owned());
        self.running.lock().clear();
        for broker in self.brokers.values_mut() {
            broker.lose_power();
        }
        for broker in self.brokers.values_mut() {
            broker.end().await;
        }
    }

    /// Crashes brokers whose log failed: in production their processes have ended.
    pub async fn bury_broken(&mut self) {
        for node in self.nodes() {
            if self.brokers[&node].is_broken() {
                self.crash(node).await;
            }
        }
    }

    /// Restarts brokers whose disk had been told to fail before it was healed.
    pub async fn restart_broken(&mut self) {
        self.bury_broken().await;
        for node in self.nodes() {
            if !self.brokers[&node].is_up() {
                self.start(node);
            }
        }
    }

    /// Makes everything work again.
    pub async fn heal(&mut self) {
        self.world.trace.say("healed".to_owned());
        self.world.network.heal();
        self.bury_broken().await;
        for broker in self.brokers.values_mut() {
            broker.fs.set_capacity_bytes(None);
            broker.faults.set(None);
            broker.archive.heal();
            broker.pace.set_longest(disk::QUICK);
        }
        for node in self.nodes() {
            self.start(node);
        }
    }

    /// The broker that leads a stream in the latest term, as far as the brokers know.
    pub fn leader_of(&self, stream: &str) -> Option<NodeId> {
        let leading = self.brokers.values().filter_map(|broker| {
            let asset = broker.engine()?.replica(ACCOUNT, stream)?;
            match asset.replica.group()?.role() {
                Role::Leader { term } => Some((term, broker.node())),
                Role::Follower { .. } => None,
            }
        });
        leading.max().map(|(_, node)| node)
    }

    /// The broker that leads a cluster's meta group in the latest term.
    pub fn meta_leader(&self, site: u64) -> Option<NodeId> {
        let leading =
            self.engines_at(site)
                .filter_map(|engine| match engine.meta().group()?.role() {
                    Role::Leader { term } => Some((term, engine.env().node())),
                    Role::Follower { .. } => None,
                });
        leading.max().map(|(_, node)| node)
    }

    /// Whether every broker has all that was acknowledged, as far as the leaders know.
    pub fn is_whole(&self) -> bool {
        let count = self.brokers.len();
        let has_all = |engine: &Engine| {
            let is_calm = engine.offline_replicas().is_empty()
                && engine.env().wal.damaged().is_empty()
                && engine.is_ready();
            let is_clean = |asset: &Arc<engine::LocalStream>| {
                asset
                    .replica
                    .read(|machine| machine.store().damaged().is_empty())
            };
            is_calm && engine.replicas().iter().all(is_clean)
        };
        let engines: Vec<&Engine> = self.brokers.values().filter_map(Broker::engine).collect();
        if engines.len() < count || !engines.iter().all(|engine| has_all(engine)) {
            return false;
        }
        let groups = engines
            .iter()
            .flat_map(|engine| engine.env().consensus.groups());
        let mut whole = BTreeSet::new();
        let mut known = BTreeSet::new();
        for group in groups {
            known.insert(group.id());
            let replicas = group.replicas();
            let is_whole = matches!(group.role(), Role::Leader { .. })
                && group.members().voters.len() == count
                && replicas.len() + 1 == count
                && replicas.iter().all(|replica| replica.current);
            if is_whole {
                whole.insert(group.id());
            }
        }
        !known.is_empty() && whole == known
    }

    /// Bytes that a broker's disk holds.
    pub fn used_bytes(&self, node: NodeId) -> u64 {
        let space = self.brokers[&node].fs.space(std::path::Path::new("/"));
        space.map_or(0, |space| space.total - space.free)
    }
}

impl Drop for Cluster {
    /// The network and the bus know the brokers, which know both: without this no run would give its memory back.
    fn drop(&mut self) {
        for broker in self.brokers.values() {
            broker.cut_off();
        }
        self.world.network.lose_everything();
    }
}

/// Tells brokers who can be reached, as routes would, and looks at what they apply.
async fn watch(world: World, running: Engines, observer: Option<Observer>) {
    // By the start of the asking broker, so that one that was started again is told anew.
    let mut links: BTreeMap<(u64, NodeId, NodeId), bool> = BTreeMap::new();
    let (mut known, started) = (BTreeSet::new(), tokio::time::Instant::now());
    loop {
        tokio::time::sleep(LOOK).await;
        let engines: Vec<Engine> = running.lock().values().cloned().collect();
        known.extend(engines.iter().map(|engine| engine.env().node()));
        for engine in &engines {
            let life = engine.env().options.start_id;
            for other in known.iter().copied() {
                let here = engine.env().node();
                if other == here || !topology::are_peers(here, other) {
                    continue;
                }
                let is_up = world.network.is_connected(here, other);
                let was_up = links.insert((life, here, other), is_up).unwrap_or(false);
                if is_up != was_up {
                    engine.peer_changed(other, is_up);
                    // Firewalls drop packets in some periods, and send resets in the others.
                    let resets =
                        (started.elapsed().as_secs() / FIREWALL_PERIOD_S).is_multiple_of(2);
                    if !is_up && world.network.is_refused(here, other, resets) {
                        engine.peer_ended(other);
                    }
                }
            }
            if let Some(observer) = &observer {
                observer.look(engine, &world.trace);
                observer.look_at_identity(engine);
            }
        }
    }
}
