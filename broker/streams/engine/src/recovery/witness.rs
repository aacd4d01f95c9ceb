//! Exchanges the records of the stores with the peers, and lets this store into its cluster when they allow it.
//!
//! The rules are in [`coordination::verdict::witnesses`]. This task gathers their inputs, and opens the consensus
//! [gate](consensus::Gate). [`super::rollback`] continues with a store that was rolled back.

mod companions;
mod progress;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use companions::Companions;
use consensus::formation::ClusterId;
use consensus::{GroupId, NodeId};
use coordination::meta_group::MetaGroup;
use coordination::verdict::Verdict;
use coordination::verdict::witnesses::{Assessment, Inquiry, assess};
use coordination::{Cluster, LocalMember, Servers, Witnessed};
use diagnostics::health::StoreAction;
use futures::future::join_all;
use parking_lot::Mutex;
use progress::{MARK_INTERVAL, Progress};
use replicas::env::StorageEnv;
use replicas::level::Feature;
use replicas::meta::META_GROUP;
use replicas::peer::rpc;
use replicas::tasks::Tasks;
use replicas::witness::{Entry, Stage, Statement, Testimony};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout};

use super::log_reports;

/// How often a store that has not entered its cluster looks again.
const STARTING_INTERVAL: Duration = Duration::from_millis(50);
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a stop waits for its last mark to be stored, and again for the peers to take it.
const LAST_MARK_TIMEOUT: Duration = Duration::from_millis(250);
/// How long after its entry a store still takes the logs of arriving peers as [hints](consensus::Gate::hint).
const HINT_PERIOD: Duration = Duration::from_secs(10);
/// A wait is logged once it has lasted this long, because every start has a short one.
const QUIET_WAIT: Duration = Duration::from_secs(3);

pub(crate) struct Witness {
    env: Arc<StorageEnv>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    member: Arc<LocalMember>,
    tasks: Arc<Tasks>,
    state: Mutex<State>,
    /// The peers that have connected since the last step. The links report them while holding locks that a step takes.
    connected: Mutex<BTreeSet<NodeId>>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    inquiry: Inquiry,
    /// The cluster that the store has left for standalone operation. It is about to found another.
    former_cluster: Option<ClusterId>,
    /// `None` until the store belongs to a cluster.
    progress: Option<Progress>,
    peers: BTreeMap<NodeId, Peer>,
    companions: Companions,
    serial: u64,
    started: Option<Instant>,
    majority_since: Option<Instant>,
    entered: Option<Instant>,
    verdict: Verdict,
    /// When that verdict is logged, unless it changes first.
    log_at: Option<Instant>,
}

/// The exchange with one process of a peer.
#[derive(Default)]
struct Peer {
    /// Its latest testimony, whichever cluster it belongs to, and the serial number of that.
    received: Option<(u64, Testimony)>,
    /// The last statement that it has taken. It then has this store's records of the others too.
    sent: Option<Statement>,
    is_sending: bool,
    hints: Hints,
}

#[derive(Default, PartialEq)]
enum Hints {
    #[default]
    Missing,
    Requested,
    Settled,
}

impl Witness {
    pub(crate) fn new(env: &Arc<StorageEnv>, cluster: &Cluster) -> Arc<Witness> {
        Arc::new(Witness {
            env: env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            member: cluster.member.clone(),
            tasks: cluster.tasks.clone(),
            state: Mutex::default(),
            connected: Mutex::default(),
            changed: Notify::new(),
        })
    }

    /// Mutes the replicas of a clustered server, and starts the exchange. Call it before any group is opened.
    /// `configured` is the number of servers that the configuration lists.
    pub(crate) fn start(self: &Arc<Self>, configured: usize) {
        self.env.consensus.gate().close();
        let mut state = self.state.lock();
        let cluster = self.member.lineage.borrow().cluster;
        state.former_cluster = cluster.filter(|_| self.env.consensus.is_local(META_GROUP));
        state.started = Some(Instant::now());
        state.inquiry = Inquiry {
            node: self.env.node(),
            own: Statement {
                start: self.env.options.start_id,
                name: self.env.options.server_name.clone(),
                ..Statement::default()
            },
            configured,
            is_new: cluster.is_none(),
            ..Inquiry::default()
        };
        drop(state);
        self.step();
        self.tasks.spawn(self.clone().run());
    }

    async fn run(self: Arc<Self>) {
        let mut lineages = self.member.lineage();
        loop {
            let interval = match self.step().has_entered() {
                true => MARK_INTERVAL,
                false => STARTING_INTERVAL,
            };
            tokio::select! {
                biased;
                () = self.changed.notified() => {}
                Ok(()) = lineages.changed() => {}
                () = tokio::time::sleep(interval) => {}
            }
        }
    }

    /// Call it when a peer connects: it may be another process now, which has none of this store's records.
    pub(crate) fn connected(&self, node: NodeId) {
        self.connected.lock().insert(node);
        self.changed.notify_one();
    }

    /// Handles [`rpc::Testify`].
    pub(crate) fn receive(&self, from: NodeId, request: &rpc::Testify) -> bool {
        let state = &mut *self.state.lock();
        let peer = state.peers.entry(from).or_default();
        let statement = request.statement.clone();
        let known = peer
            .received
            .take_if(|(_, it)| it.statement.start == statement.start);
        let is_news = known.as_ref().is_none_or(|(_, known)| {
            known.statement.stage != statement.stage || known.statement.leads != statement.leads
        });
        if known.is_none() {
            // What was sent so far may have gone to an earlier process.
            peer.sent = None;
        }
        let witnessed = request.witnessed.clone().map(BTreeMap::from_iter);
        peer.received = match (known, witnessed) {
            (Some((serial, known)), _) if serial > request.serial => Some((serial, known)),
            (_, Some(witnessed)) | (Some((_, Testimony { witnessed, .. })), None) => Some((
                request.serial,
                Testimony {
                    statement,
                    witnessed,
                },
            )),
            (None, None) => None,
        };
        if is_news || request.witnessed.is_some() {
            self.changed.notify_one();
        }
        if let Some((_, testimony)) = &peer.received {
            Companions::hear(&mut state.inquiry, from, &testimony.statement);
        }
        peer.received.is_some()
    }

    /// Records an orderly stop, and announces a last mark. Every earlier copy of the store is then known to be behind.
    /// The groups and the engine's tasks must have stopped.
    pub(crate) async fn close(&self) {
        let Some((committed, request)) = self.write_last_mark() else {
            return;
        };
        if matches!(timeout(LAST_MARK_TIMEOUT, committed).await, Ok(Ok(()))) {
            let peers = &*self.env.peers;
            let call = |node| rpc::call(peers, node, &request, LAST_MARK_TIMEOUT);
            join_all(peers.online().into_iter().map(call)).await;
        }
    }

    fn write_last_mark(&self) -> Option<(oneshot::Receiver<()>, rpc::Testify)> {
        let state = &mut *self.state.lock();
        state.entered?;
        let members = &self.meta.members() & &self.assess(state).agreeing;
        let progress = state.progress.as_mut()?;
        progress.witness(&mut state.inquiry, &members);
        let committed = progress.close(&self.env, &mut state.inquiry);
        let request = rpc::Testify {
            serial: state.serial + 1,
            statement: Statement {
                is_stopping: true,
                ..state.inquiry.own.clone()
            },
            witnessed: None,
        };
        Some((committed, request))
    }

    pub(super) fn stage(&self) -> Stage {
        self.state.lock().inquiry.own.stage
    }

    /// Reads the inquiry with its current assessment.
    pub(super) fn inspect<T>(&self, read: impl FnOnce(&Inquiry, &Assessment) -> T) -> T {
        let state = &mut *self.state.lock();
        let assessment = self.assess(state);
        read(&state.inquiry, &assessment)
    }

    /// Lets a store that was rolled back into its cluster. False if the verdict is another one by now.
    pub(super) fn begin_rebuild(&self) -> bool {
        let state = &mut *self.state.lock();
        let assessment = self.assess(state);
        let Verdict::RolledBack(rollback, _) = &assessment.verdict else {
            return false;
        };
        let entry = state.inquiry.rebuild_entry(&assessment.agreeing);
        let has_entered = self.enter(state, entry, Stage::Rebuilding, &assessment.agreeing);
        if has_entered {
            tracing::warn!("{rollback}; catching up with the other servers");
            self.changed.notify_one();
        }
        has_entered
    }

    /// Reports how many streams have yet to catch up, and the servers that some of them wait for.
    pub(super) fn set_remaining(self: &Arc<Self>, streams: usize, awaited: Vec<String>) {
        self.state.lock().inquiry.remaining = Some((streams, awaited));
        self.step();
    }

    pub(super) fn finish_rebuild(self: &Arc<Self>) {
        {
            let state = &mut *self.state.lock();
            if let Some(progress) = &mut state.progress {
                progress.finish_rebuild(&mut state.inquiry);
            }
        }
        self.step();
    }

    /// Brings the inquiry up to date, acts on its assessment, and informs the peers.
    fn step(self: &Arc<Self>) -> Stage {
        let state = &mut *self.state.lock();
        let mut assessment = self.assess(state);
        self.request_hints(state, &assessment.agreeing);
        let has_hints = state.peers.values().all(|it| it.hints != Hints::Requested);
        if let Some(entry) = assessment.entry {
            if has_hints && self.enter(state, entry, Stage::Serving, &assessment.agreeing) {
                self.env.consensus.gate().release_from(GroupId(0));
            } else {
                assessment.verdict = Verdict::AwaitsMembers(Vec::new(), None);
            }
        }
        let inquiry = &mut state.inquiry;
        if !inquiry.own.stage.has_entered() {
            inquiry.own.stage = match assessment.verdict {
                Verdict::RolledBack(..) | Verdict::AwaitsOriginal(_) => Stage::RolledBack,
                _ => Stage::Starting,
            };
        } else if let Some(progress) = &mut state.progress {
            // A server that is no member may belong to a copy of the whole cluster.
            let members = &self.meta.members() & &assessment.agreeing;
            progress.witness(inquiry, &members);
            progress.prune(inquiry, |node| {
                self.meta.is_listed(node) || self.servers.is_online(node)
            });
            progress.advance(&self.env, inquiry);
            state.companions.update(inquiry);
            self.env.consensus.gate().expire_hints();
        }
        self.env.consensus.allow_peers(assessment.agreeing.clone());
        self.publish(state, assessment);
        self.testify(state);
        state.inquiry.own.stage
    }

    fn assess(&self, state: &mut State) -> Assessment {
        let cluster = self.member.lineage.borrow().cluster;
        let cluster = cluster.filter(|it| Some(*it) != state.former_cluster);
        let inquiry = &mut state.inquiry;
        if let Some(cluster) = cluster.filter(|_| cluster != inquiry.own.cluster) {
            state.progress = Some(Progress::open(&self.env, cluster, inquiry));
        }
        let peers = &self.env.peers;
        inquiry.online = peers.online().into_iter().collect();
        // A server of another cluster is no witness. One without a cluster is, because it may take a member's name.
        inquiry
            .online
            .retain(|peer| peers.cluster_of(*peer).is_none_or(|it| Some(it) == cluster));
        let is_older = |peer: &NodeId| !peers.supports(*peer, Feature::Witnesses.level());
        inquiry.older = inquiry.online.iter().copied().filter(is_older).collect();
        let testimonies = state.peers.iter().filter_map(|(node, peer)| {
            let (_, testimony) = peer.received.as_ref()?;
            let theirs = testimony.statement.cluster;
            let counts = (theirs.is_none() || theirs == cluster) && !inquiry.older.contains(node);
            counts.then(|| (*node, testimony.clone()))
        });
        inquiry.testimonies = testimonies.collect();
        let group = self.meta.group();
        inquiry.own.leads = group.is_some_and(|it| it.hears_majority() == Some(true));
        inquiry.members = self.members();
        inquiry.own.voters = inquiry
            .members
            .iter()
            .flatten()
            .map(|(node, _)| *node)
            .collect();
        inquiry.foreign = self.foreign_testimonies(&state.peers);
        if !inquiry.own.stage.has_entered() {
            let expected = peers.expected_servers().unwrap_or(inquiry.configured);
            inquiry.without_jetstream = inquiry.configured.saturating_sub(expected);
        }
        let elapsed = |since: Option<Instant>| since.map(|it| it.elapsed()).unwrap_or_default();
        inquiry.since_start = elapsed(state.started);
        inquiry.since_majority = elapsed(state.majority_since);
        let assessment = assess(inquiry);
        let since = state.majority_since.unwrap_or_else(Instant::now);
        state.majority_since = assessment.has_majority.then_some(since);
        assessment
    }

    fn foreign_testimonies(&self, peers: &BTreeMap<NodeId, Peer>) -> Vec<Testimony> {
        let online = self.env.peers.online();
        let lineage = self.member.lineage.borrow();
        let is_foreign =
            |cluster| Some(cluster) != lineage.cluster && !lineage.fenced.contains(&cluster);
        let received = online
            .iter()
            .filter_map(|node| peers.get(node)?.received.as_ref());
        let testimonies = received.map(|(_, testimony)| testimony);
        testimonies
            .filter(|it| it.statement.cluster.is_some_and(is_foreign))
            .cloned()
            .collect()
    }

    fn members(&self) -> Option<BTreeMap<NodeId, String>> {
        let mut voters = self.meta.group()?.members().voters;
        if voters.is_empty() {
            voters.clone_from(&self.member.founders.lock());
        }
        let named = |node| (node, self.servers.server_name(node));
        Some(voters.into_iter().map(named).collect())
    }

    fn enter(
        &self,
        state: &mut State,
        entry: Entry,
        stage: Stage,
        agreeing: &BTreeSet<NodeId>,
    ) -> bool {
        let Some(progress) = &mut state.progress else {
            return false;
        };
        if state.entered.is_some() || self.member.verdict().ends_store() {
            return false;
        }
        if entry == Entry::Unconfirmed && state.inquiry.own.voters.len() > 1 {
            tracing::warn!("starting with a majority, although not all servers have answered");
        }
        progress.enter(&self.env, entry, stage, &mut state.inquiry, agreeing);
        state.entered = Some(Instant::now());
        true
    }

    fn publish(&self, state: &mut State, assessment: Assessment) {
        let inquiry = &state.inquiry;
        let is_present = |node: NodeId| inquiry.online.contains(&node) && self.meta.is_listed(node);
        let present = inquiry
            .testimonies
            .iter()
            .filter(|(node, _)| is_present(**node));
        let mut stages = present.map(|(_, it)| it.statement.stage);
        let is_comparing = |stage| matches!(stage, Stage::RolledBack | Stage::Rebuilding);
        let testified = inquiry.testimonies.keys().copied();
        self.member.set_witnessed(Witnessed {
            verdict: assessment.verdict,
            waits_at: state.entered.is_none().then(|| inquiry.own.own.number()),
            former_name: inquiry.own.is_renamed.then(|| inquiry.own.own.name.clone()),
            rivals: testified
                .filter(|it| !assessment.agreeing.contains(it))
                .collect(),
            is_comparing_logs: inquiry.own.stage != Stage::Serving || stages.any(is_comparing),
            rolled_back_ns: state.progress.as_ref().map_or(0, Progress::rolled_back_ns),
        });
        // The other verdicts are logged where they are acted on.
        let verdict = self.member.verdict();
        let is_wait = verdict.action() == StoreAction::Wait
            && !matches!(verdict, Verdict::Excluded(_) | Verdict::Suspended(_));
        if verdict != state.verdict {
            state.log_at = is_wait.then(|| Instant::now() + QUIET_WAIT);
            state.verdict = verdict;
        } else if state.log_at.take_if(|at| *at <= Instant::now()).is_some() {
            tracing::warn!("{verdict}");
        }
    }

    /// Sends this server's statement to the peers that lack it.
    fn testify(self: &Arc<Self>, state: &mut State) {
        let statement = match &state.progress {
            Some(progress) => progress.statement(&state.inquiry),
            None => state.inquiry.own.clone(),
        };
        let connected = std::mem::take(&mut *self.connected.lock());
        for node in connected {
            state.peers.entry(node).or_default().sent = None;
        }
        for node in self.env.peers.online() {
            let peer = state.peers.entry(node).or_default();
            if peer.is_sending || peer.sent.as_ref() == Some(&statement) {
                continue;
            }
            state.serial += 1;
            peer.is_sending = true;
            // Assume success, so that a new connection in the meantime is not overlooked.
            let last = peer.sent.replace(statement.clone());
            let needs_records = last.is_none_or(|last| last.cluster != statement.cluster);
            let request = rpc::Testify {
                serial: state.serial,
                statement: statement.clone(),
                witnessed: needs_records.then(|| Vec::from_iter(state.inquiry.witnessed.clone())),
            };
            let call = rpc::call(&*self.env.peers, node, &request, RPC_TIMEOUT);
            let witness = self.clone();
            self.tasks.spawn(async move {
                let reply = call.await;
                let mut state = witness.state.lock();
                let peer = state.peers.entry(node).or_default();
                peer.is_sending = false;
                peer.sent.take_if(|_| reply != Some(true));
                // A failure is retried at the next interval.
                if reply.is_some() && peer.sent.is_none() {
                    witness.changed.notify_one();
                }
            });
        }
    }

    /// Fetches the logs of the peers that answer around a restart.
    fn request_hints(self: &Arc<Self>, state: &mut State, agreeing: &BTreeSet<NodeId>) {
        if state.inquiry.is_new || state.entered.is_some_and(|at| at.elapsed() >= HINT_PERIOD) {
            return;
        }
        for (node, peer) in &mut state.peers {
            if peer.hints != Hints::Missing || !agreeing.contains(node) {
                continue;
            }
            peer.hints = Hints::Requested;
            let node = *node;
            let witness = self.clone();
            self.tasks.spawn(async move {
                let reports = log_reports::fetch(&witness.env, node, 0..u64::MAX).await;
                witness
                    .env
                    .consensus
                    .gate()
                    .hint(node, &reports.unwrap_or_default());
                witness.state.lock().peers.entry(node).or_default().hints = Hints::Settled;
                witness.changed.notify_one();
            });
        }
    }
}
