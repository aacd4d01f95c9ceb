//! Draws the operations and faults of a seeded run.

use std::time::Duration;

use consensus::NodeId;
use tokio::task::JoinSet;

use super::ledger::Existence;
use super::{Administrator, Change, Operation, steps, stores, traffic};
use crate::broker::{ACCOUNT, Broker};
use crate::cluster::Cluster;
use crate::dice::Dice;
use crate::plan::Plan;
use crate::{nemesis, topology};

/// The stream that is mirrored, and its mirror.
const ORIGIN: &str = "A";
const MIRROR: &str = "M";
const RESTORED: &str = "R";
const PAUSE_MAX_MS: u64 = 700;
/// How long a crash waits for the next step of an operation.
const STEP_MAX: Duration = Duration::from_millis(300);
/// Creations that are sent at once, to exceed `max_ha_assets`.
const BURST: u64 = 6;

#[derive(Debug, Clone, Copy)]
enum Action {
    Fault,
    Update,
    Seal,
    Scale,
    Tag,
    Promote,
    Move,
    CancelMove,
    RemovePeer,
    StepDown,
    MetaStepDown,
    Purge,
    Create,
    Delete,
    Restore,
    Evacuate,
    ReplaceStore,
    RemoveServer,
    LoseQuorum,
    /// Scales a stream down just after one of its followers has gone silent.
    SilenceAndScaleDown,
    ChangeCluster,
}

const ACTIONS: &[(Action, u64)] = &[
    (Action::Fault, 24),
    (Action::Update, 12),
    (Action::Seal, 1),
    (Action::Scale, 10),
    (Action::Tag, 4),
    (Action::Promote, 3),
    (Action::Move, 4),
    (Action::CancelMove, 1),
    (Action::RemovePeer, 3),
    (Action::StepDown, 8),
    (Action::MetaStepDown, 2),
    (Action::Purge, 1),
    (Action::Create, 3),
    (Action::Delete, 1),
    (Action::Restore, 4),
    (Action::Evacuate, 2),
    (Action::ReplaceStore, 5),
    (Action::RemoveServer, 2),
    (Action::LoseQuorum, 1),
    (Action::SilenceAndScaleDown, 2),
];
const SUPER_CLUSTER_ACTIONS: &[(Action, u64)] = &[(Action::ChangeCluster, 20), (Action::Create, 8)];
const LIMITED_ACTIONS: &[(Action, u64)] = &[(Action::Create, 6)];

struct Schedule<'a> {
    administrator: &'a mut Administrator,
    cluster: &'a mut Cluster,
    plan: &'a Plan,
    dice: Dice,
    /// Streams that were given a name of the form `N<number>`.
    created: u64,
}

/// Creates the streams, then administers and injects faults for as long as the plan says.
pub async fn run(administrator: &mut Administrator, cluster: &mut Cluster, plan: &Plan) {
    let dice = Dice::of(plan.seed, "schedule");
    let mut schedule = Schedule {
        administrator,
        cluster,
        plan,
        dice,
        created: 0,
    };
    schedule.prepare().await;
    let mut publisher = JoinSet::new();
    let ledger = schedule.administrator.ledger.clone();
    publisher.spawn(traffic::run(schedule.administrator.client(), ledger));
    let mut actions = ACTIONS.to_vec();
    actions.extend(SUPER_CLUSTER_ACTIONS.iter().filter(|_| plan.clusters > 1));
    actions.extend(LIMITED_ACTIONS.iter().filter(|_| plan.max_ha_assets > 0));
    let mut left = plan.raging;
    while !left.is_zero() {
        let pause = Duration::from_millis(schedule.dice.between(1, PAUSE_MAX_MS));
        left = left.saturating_sub(pause);
        tokio::time::sleep(pause).await;
        schedule.between_actions();
        if let Some(action) = schedule.dice.weighted(&actions) {
            schedule.act(action).await;
        }
    }
    for ordering in &mut schedule.administrator.orderings {
        ordering.stop_publishing().await;
    }
}

impl Schedule<'_> {
    async fn prepare(&mut self) {
        if self.dice.percent(25) {
            self.create_first(RESTORED, 3, 0).await;
            self.administrator.work_before_backup().await;
            self.administrator.back_up_and_delete(RESTORED).await;
        }
        self.create_first(ORIGIN, 3, 0).await;
        let (replicas, site) = (self.replicas(), self.site());
        self.create_first("B", replicas, site).await;
        if self.dice.percent(40) {
            let (stream, origin) = (MIRROR.to_owned(), ORIGIN.to_owned());
            self.administrator
                .perform(Operation::CreateMirror { stream, origin })
                .await;
        }
    }

    async fn create_first(&mut self, stream: &'static str, replicas: u64, site: u64) {
        let administrator = &mut *self.administrator;
        match self.plan.is_ordering {
            true => {
                administrator
                    .create_ordered(stream, replicas, site, stream == ORIGIN)
                    .await
            }
            false => administrator.create(stream, replicas, site).await,
        }
    }

    /// Restarts brokers, truncates the meta logs so that those that are away need a snapshot, and approves fences.
    fn between_actions(&mut self) {
        self.administrator.start_orderings();
        if self.dice.percent(50) {
            nemesis::restart_some(self.cluster, &mut self.dice);
        }
        if self.dice.percent(50) {
            let engines = self.cluster.brokers.values().filter_map(Broker::engine);
            for group in engines.filter_map(|engine| engine.meta().group()) {
                tokio::spawn(async move { group.checkpoint().await.ok() });
            }
        }
        let site = self.site();
        if let Some(fence) = self.administrator.offered_fence(self.cluster, site) {
            self.administrator.submit(fence);
        }
    }

    /// `None` if the action is not possible now.
    async fn act(&mut self, action: Action) -> Option<()> {
        let mut stream = ORIGIN.to_owned();
        match action {
            Action::Fault => {
                let fault = self.dice.weighted(self.plan.faults)?;
                nemesis::strike(self.cluster, fault, &mut self.dice).await;
                return Some(());
            }
            Action::Create => self.create(),
            Action::CancelMove => stream = self.move_and_cancel().await?,
            Action::SilenceAndScaleDown => return self.silence_and_scale_down().await,
            Action::ReplaceStore => {
                let (_, successor) = self.replace_store().await?;
                self.cluster.start(successor);
            }
            Action::RemoveServer => {
                let (node, _) = self.replace_store().await?;
                self.administrator.submit(Operation::RemoveServer { node });
            }
            Action::LoseQuorum => {
                let holders = self.holders(ORIGIN);
                self.administrator
                    .lose_stores(self.cluster, holders.get(..2)?)
                    .await;
            }
            _ => {
                let operation = self.operation(action)?;
                stream = operation.stream().unwrap_or(ORIGIN).to_owned();
                self.administrator.submit(operation);
            }
        }
        let is_admission = matches!(action, Action::ReplaceStore);
        if self.dice.percent(if is_admission { 60 } else { 15 }) {
            self.crash_a_leader(&stream).await;
        }
        Some(())
    }

    /// Returns the stream. Few moves last long enough for an independent request to meet one.
    async fn move_and_cancel(&mut self) -> Option<String> {
        let operation = self.operation(Action::Move)?;
        let stream = operation.stream()?.to_owned();
        let answered = tokio::time::timeout(STEP_MAX, self.administrator.submit(operation));
        answered.await.ok()?.ok()?;
        self.administrator.submit(Operation::CancelMove {
            stream: stream.clone(),
        });
        Some(stream)
    }

    /// The follower may never return, if its groups could do without it when it went silent.
    async fn silence_and_scale_down(&mut self) -> Option<()> {
        let stream = self.idle_stream(Action::Scale)?;
        let mut followers = self.holders(&stream);
        followers.retain(|node| Some(*node) != self.cluster.leader_of(&stream));
        let follower = self.dice.pick(&followers)?;
        let is_lost = self.is_dispensable(follower) && self.dice.percent(60);
        let world = &self.cluster.world;
        world
            .trace
            .say(format!("broker {} goes silent", follower.0));
        world.network.silence(follower, &self.cluster.nodes());
        let change = Change::Scale(1);
        self.administrator
            .submit(Operation::Update { stream, change });
        if is_lost {
            tokio::time::sleep(STEP_MAX).await;
            self.cluster.replace_store(follower).await;
        }
        Some(())
    }

    fn is_dispensable(&self, node: NodeId) -> bool {
        stores::casualties(self.cluster, &[node]).is_some_and(|streams| streams.is_empty())
    }

    async fn crash_a_leader(&mut self, stream: &str) {
        let steps = self.dice.between(1, 5);
        if !steps::wait(self.cluster, stream, steps, STEP_MAX).await {
            return;
        }
        let site = self.site();
        let leader = match self.dice.percent(70) {
            true => self.cluster.meta_leader(site),
            false => self.cluster.leader_of(stream),
        };
        if let Some(leader) = leader {
            self.cluster.world.trace.count("leaders crashed at a step");
            self.cluster.crash(leader).await;
        }
    }

    fn operation(&mut self, action: Action) -> Option<Operation> {
        let stream = self.idle_stream(action)?;
        let holders = self.holders(&stream);
        let holder = self.dice.pick(&holders);
        let change = match action {
            Action::Update => {
                self.dice
                    .pick(&[Change::AddSubject, Change::RaiseLimit, Change::DenyPurge])?
            }
            Action::Seal => Change::Seal,
            Action::Scale => Change::Scale(self.replicas()),
            Action::Tag => Change::Tag(self.dice.pick(&topology::TAGS)?.0),
            Action::Promote => Change::Promote,
            Action::ChangeCluster => Change::Site(self.site()),
            Action::Move => {
                return Some(Operation::Move {
                    stream,
                    from: holder?,
                });
            }
            Action::RemovePeer => {
                return Some(Operation::RemovePeer {
                    stream,
                    peer: holder?,
                });
            }
            Action::StepDown => {
                return Some(Operation::StepDown {
                    stream,
                    preferred: holder?,
                });
            }
            Action::MetaStepDown => return Some(Operation::MetaStepDown { site: self.site() }),
            Action::Purge => return Some(Operation::Purge { stream }),
            Action::Delete => return Some(Operation::Delete { stream }),
            Action::Restore => return Some(Operation::Restore { stream }),
            Action::Evacuate => {
                let (node, cancel) = (holder?, self.is_evacuating(holder?));
                return Some(Operation::Evacuate { node, cancel });
            }
            _ => return None,
        };
        Some(Operation::Update { stream, change })
    }

    /// A stream that suits the action and has no request in flight.
    fn idle_stream(&mut self, action: Action) -> Option<String> {
        let records = self.administrator.ledger.lock();
        let suitable = records.streams.iter().filter(|(name, record)| {
            let is_present = record.existence == Existence::Present;
            !record.is_busy
                && match action {
                    Action::Restore => *name == RESTORED && !is_present,
                    _ if !is_present => false,
                    Action::Promote => !record.config()["mirror"].is_null(),
                    Action::Seal => *name != MIRROR,
                    Action::Purge => record.config()["deny_purge"] == true && !record.lost_quorum,
                    Action::Delete => ![ORIGIN, RESTORED].contains(&name.as_str()),
                    _ => true,
                }
        });
        let names: Vec<&String> = suitable.map(|(name, _)| name).collect();
        self.dice.pick(&names).cloned()
    }

    /// Creates a stream; with `max_ha_assets` many at once, and in a super-cluster one in each cluster, all with the same subject.
    fn create(&mut self) {
        let count = if self.plan.max_ha_assets > 0 {
            BURST
        } else {
            self.plan.clusters
        };
        let shared = (self.plan.clusters > 1).then(|| format!("shared.{}", self.created));
        for number in 0..count {
            self.created += 1;
            self.administrator.submit(Operation::Create {
                stream: format!("N{}", self.created),
                replicas: 3,
                site: number % self.plan.clusters,
                shared: shared.clone(),
            });
        }
        if count > 1 {
            self.cluster.world.trace.count("concurrent creations");
        }
    }

    /// Empties a store that every quorum can do without. Returns its node ID and that of the new store.
    async fn replace_store(&mut self) -> Option<(NodeId, NodeId)> {
        let mut nodes = self.cluster.nodes();
        nodes.retain(|node| self.is_dispensable(*node));
        let node = self.dice.pick(&nodes)?;
        Some((node, self.cluster.replace_store(node).await))
    }

    /// The brokers that have a replica open.
    fn holders(&self, stream: &str) -> Vec<NodeId> {
        let engines = self.cluster.brokers.values().filter_map(Broker::engine);
        let holders = engines.filter(|engine| engine.replica(ACCOUNT, stream).is_some());
        let mut holders: Vec<NodeId> = holders.map(|engine| engine.env().node()).collect();
        // During a move between clusters, those of one of them.
        let first = holders.first().copied();
        holders.retain(|node| first.is_some_and(|first| topology::are_peers(first, *node)));
        holders
    }

    fn is_evacuating(&self, node: NodeId) -> bool {
        let mut engines = self.cluster.engines_at(topology::site(node));
        engines.any(|engine| engine.meta().read(|meta| meta.is_evacuating(node)))
    }

    fn site(&mut self) -> u64 {
        self.dice.roll(self.plan.clusters)
    }

    fn replicas(&mut self) -> u64 {
        let replicas = self.dice.pick(&[1, 1, 2, 3, 3, 5]).unwrap_or(1);
        replicas.min(self.plan.brokers)
    }
}
