//! JetStream on one server: its meta group, its stream replicas, its accounts.

mod accounts;
mod alone;
mod archiving;
mod balance;
mod catching_up;
mod changes;
mod checkpoints;
mod clocks;
mod company;
mod copied;
mod formation;
mod housekeeping;
mod identity;
mod leaderless;
mod leaving;
mod leftovers;
mod mending;
mod relocation;
mod repacking;
mod stalls;
mod succession;
mod takeover;
mod upgrade;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use consensus::formation::Identity;
use consensus::{BoxFuture, GroupId, NodeId, Role};
use parking_lot::{Mutex, RwLock};
use storage::fs::FileSystem;
use tokio::sync::{Notify, Semaphore, mpsc, watch};
use tokio::task::{JoinSet, yield_now};

use crate::allowance::{Allowance, TierUsage};
use crate::api::{self, EarlyRoom, KnownRequests, ProposedRequests, Waiting};
use crate::asset::Asset;
use crate::bus::SubscriptionId;
use crate::env::{Env, Offer};
use crate::lead;
use crate::meta::{META_GROUP, ServerFacts, StreamKey};
use crate::meta_group::{Change, MetaGroup};
use crate::peer::{Question, UnsupportedRpc};

pub(crate) use alone::permit as permit_alone;
pub(crate) use changes::answer;
pub use formation::{Founding, removed, replace_everywhere};
pub use identity::load_identity;
pub use leaving::Remains;
pub use mending::OfflineReplica;
pub use succession::{hand_over_meta, successor};

/// Directory of the meta group's checkpoint in the store.
const META_DIR: &str = "meta";

/// Refuses a store that needs a newer release. It changes nothing; call it before anything that does.
pub fn check_store(fs: &dyn FileSystem, store_dir: &Path) -> std::io::Result<()> {
    clocks::check_format(fs, store_dir)?;
    MetaGroup::check_format(fs, &store_dir.join(META_DIR))
}

/// Brings the group of a stream in line with its assignment, beside everything else.
pub(crate) fn conform_soon(engine: &Engine, asset: Arc<Asset>) {
    let leading = engine.clone();
    engine.spawn(async move { changes::conform(&leading, &asset).await });
}

/// JetStream on this server. Cheap to clone.
#[derive(Clone)]
pub struct Engine {
    pub(crate) shared: Arc<Shared>,
}

pub(crate) struct Shared {
    pub env: Arc<Env>,
    pub meta: Arc<MetaGroup>,
    assets: RwLock<BTreeMap<StreamKey, Arc<Asset>>>,
    accounts: RwLock<BTreeMap<String, Account>>,
    pub(crate) requests: Waiting,
    /// Room for requests that wait for a leader.
    pub(crate) early: EarlyRoom,
    /// Requests that this server did lately.
    pub(crate) known: KnownRequests,
    pub(crate) proposed: ProposedRequests,
    stats: ApiCounters,
    /// Set once the server is part of its cluster and the meta group runs.
    ready: watch::Sender<bool>,
    founding: Mutex<Option<Founding>>,
    identity: Mutex<Option<Identity>>,
    /// Tags that this server carries now.
    tags: RwLock<Vec<String>>,
    /// What the cluster is called now; `None` on a server that stands alone.
    cluster: RwLock<Option<String>>,
    tasks: Mutex<JoinSet<()>>,
    pub troubles: mending::Troubles,
    /// Turns to send a backup.
    pub backups: Arc<Semaphore>,
    /// See [`api::MAX_REFUSALS`].
    pub refusals: Arc<Semaphore>,
    leaderless: leaderless::Leaderless,
    /// Whether the meta group's replica was damaged and joins anew.
    rejoins: AtomicBool,
    /// What accounts use on other servers, as those said last.
    usage_elsewhere: Mutex<BTreeMap<NodeId, BTreeMap<String, TierUsage>>>,
    /// What accounts may still store.
    rooms: usage::Rooms,
    /// The servers that are connected.
    pub(crate) peers_up: Mutex<BTreeSet<NodeId>>,
    /// Streams were changed or removed.
    streams_changed: Notify,
}

#[derive(Default)]
struct Account {
    /// What it may use; `None` without JetStream, which it is told when it asks.
    allowance: Option<Allowance>,
    /// Without JetStream: the subjects of the services it imports.
    imports: Vec<String>,
    subscriptions: Vec<SubscriptionId>,
    requests: ApiCounters,
}

/// API requests since the start.
#[derive(Default)]
pub(crate) struct ApiCounters {
    total: AtomicU64,
    errors: AtomicU64,
}

impl ApiCounters {
    fn count(&self, is_refused: bool) {
        self.total.fetch_add(1, Ordering::Relaxed);
        self.errors
            .fetch_add(u64::from(is_refused), Ordering::Relaxed);
    }

    /// All requests, and those that were refused.
    fn get(&self) -> (u64, u64) {
        (
            self.total.load(Ordering::Relaxed),
            self.errors.load(Ordering::Relaxed),
        )
    }
}

impl Engine {
    /// Prepares JetStream; nothing runs yet.
    pub fn new(env: Env) -> std::io::Result<(Engine, Start)> {
        let env = Arc::new(env);
        clocks::resume(&env);
        let dir = env.options.store_dir.join(META_DIR);
        let (meta, changes) = MetaGroup::open(env.fs.clone(), &dir)?;
        let requests = Waiting::new(env.offer().ceilings.max_waiting_requests);
        let tags = RwLock::new(env.options.tags.clone());
        let cluster = RwLock::new(env.options.cluster.clone());
        let shared = Arc::new(Shared {
            env,
            tags,
            cluster,
            meta,
            assets: RwLock::default(),
            accounts: RwLock::default(),
            requests,
            early: EarlyRoom::default(),
            known: KnownRequests::default(),
            proposed: ProposedRequests::default(),
            stats: ApiCounters::default(),
            ready: watch::Sender::new(false),
            founding: Mutex::default(),
            identity: Mutex::default(),
            tasks: Mutex::default(),
            troubles: mending::Troubles::default(),
            backups: Arc::new(Semaphore::new(crate::backup::AT_ONCE)),
            refusals: Arc::new(Semaphore::new(api::MAX_REFUSALS)),
            peers_up: Mutex::default(),
            leaderless: leaderless::Leaderless::default(),
            rejoins: AtomicBool::new(false),
            usage_elsewhere: Mutex::default(),
            rooms: usage::Rooms::default(),
            streams_changed: Notify::new(),
        });
        let engine = Engine { shared };
        upgrade::activate(&engine);
        Ok((engine, Start { changes }))
    }

    /// Starts JetStream on a server that stands alone, with everything it stored.
    pub async fn start_alone(&self, start: Start) -> Result<(), consensus::OpenError> {
        api::serve_requests(self);
        let shared = &self.shared;
        alone::leave_others(&shared.env, META_GROUP, shared.meta.clone()).await?;
        let group = shared
            .env
            .consensus
            .local(META_GROUP, shared.meta.clone())
            .await?;
        shared.meta.attach(group);
        self.run_meta(start.changes).await;
        self.spawn(alone::forget_others(self.clone()));
        Ok(())
    }

    /// Starts JetStream on a server of a cluster. It is ready once the cluster is formed.
    pub fn start_clustered(&self, start: Start, founding: Founding, identity: Identity) {
        api::serve_requests(self);
        alone::revoke(self.env());
        *self.shared.founding.lock() = Some(founding);
        *self.shared.identity.lock() = Some(identity);
        let engine = self.clone();
        self.spawn(async move { formation::run(engine, start.changes).await });
    }

    /// Waits until JetStream can be used on this server.
    pub async fn ready(&self) {
        let mut ready = self.shared.ready.subscribe();
        // The sender lives as long as this engine.
        ready.wait_for(|ready| *ready).await.ok();
    }

    pub fn is_ready(&self) -> bool {
        *self.shared.ready.borrow()
    }

    /// Changes the tags of this server while it runs. The cluster hears of it within a moment, and
    /// streams that may not be here any more move away.
    pub fn set_tags(&self, tags: Vec<String>) {
        *self.shared.tags.write() = tags;
    }

    /// Changes what the cluster is called, if there is one.
    pub fn set_cluster_name(&self, name: &str) {
        if let Some(now) = &mut *self.shared.cluster.write() {
            name.clone_into(now);
        }
    }

    /// What the cluster is called; `None` on a server that stands alone.
    pub fn cluster_name(&self) -> Option<String> {
        self.shared.cluster.read().clone()
    }

    /// Changes what this server offers to streams. The cluster hears of it within a moment.
    pub fn set_offer(&self, offer: Offer) {
        *self.env().offer.write() = offer;
    }

    /// Answers a question of another server.
    pub async fn handle_peer(
        &self,
        from: NodeId,
        question: Bytes,
    ) -> Result<Bytes, UnsupportedRpc> {
        Ok(self.answer_peer(from, Question::decode(&question)?).await)
    }

    async fn answer_peer(&self, from: NodeId, question: Question) -> Bytes {
        let answer = match question {
            Question::Formation { message } => {
                formation::receive(self, from, &message);
                return Bytes::new();
            }
            Question::Facts { node, facts } => {
                self.shared.put_facts(node, facts);
                return Bytes::new();
            }
            Question::StreamInfos { account, names } => {
                serde_json::to_vec(&api::local_stream_infos(self, &account, &names))
            }
            Question::Usage { account } => serde_json::to_vec(&self.account_report(&account)),
            Question::Moved {
                account,
                name,
                group,
                replicas,
            } => {
                self.shared.finish_move(account, name, group, replicas);
                return Bytes::new();
            }
            Question::RestoreFailed {
                account,
                name,
                group,
            } => {
                self.shared.remove_abandoned(account, name, group);
                return Bytes::new();
            }
            Question::Publish {
                group,
                batch,
                messages,
            } => {
                let asset = self.asset_of_group(group);
                let accept = |asset: Arc<Asset>| crate::forward::accept(&asset, batch, &messages);
                serde_json::to_vec(&asset.is_some_and(accept))
            }
            Question::Misses { node } => serde_json::to_vec(&!self.is_online(node)),
            Question::Reliance { node } => serde_json::to_vec(&self.report_groups(node)),
            Question::Pulls { group, requests } => {
                let asset = self.asset_of_group(group);
                serde_json::to_vec(&asset.is_some_and(|asset| lead::take_pulls(&asset, &requests)))
            }
            Question::Readers { told } => {
                lead::note_readers(self, told);
                return Bytes::new();
            }
            Question::ReadersDismissed { group } => {
                if let Some(asset) = self.asset_of_group(group) {
                    asset.readers.clear();
                }
                return Bytes::new();
            }
            Question::AllUsage { accounts } => {
                self.shared.usage_elsewhere.lock().insert(from, accounts);
                return Bytes::new();
            }
            Question::Congested { account, subject } => {
                serde_json::to_vec(&self.env().bus.backlog(&account, &subject).is_congested)
            }
            Question::Level => serde_json::to_vec(&upgrade::accepted(self.env())),
            Question::Time => serde_json::to_vec(&self.env().clock.credible_ns()),
            Question::MetaIndex => serde_json::to_vec(&catching_up::read_index(self)),
            Question::Leaving => {
                self.env().consensus.set_reachable(from, false);
                return Bytes::new();
            }
            Question::Release { group } => {
                serde_json::to_vec(&mending::release(self, GroupId(group), from).await)
            }
            Question::ConsumerLimits {
                account,
                stream,
                limits,
            } => serde_json::to_vec(&api::check_consumers_here(self, &account, &stream, &limits)),
            Question::AwaitsBackup { group } => {
                let asset = self.asset_of_group(group);
                serde_json::to_vec(&asset.map(|asset| asset.awaits_backup()))
            }
            Question::Asker { reply, request } => {
                serde_json::to_vec(&crate::audit::client_here(self, &reply, &request))
            }
            Question::Request { request } => serde_json::to_vec(&api::take_passed(self, &request)),
            Question::Message { group, seq } => {
                let copy = match self.asset_of_group(group) {
                    Some(asset) => crate::repair::copy(&asset, seq).await,
                    None => None,
                };
                serde_json::to_vec(&copy)
            }
        };
        Bytes::from(answer.unwrap_or_default())
    }

    /// Tells that the connection to another server came or went.
    pub fn peer_changed(&self, node: NodeId, is_up: bool) {
        let mut peers_up = self.shared.peers_up.lock();
        match is_up {
            true => peers_up.insert(node),
            false => peers_up.remove(&node),
        };
        drop(peers_up);
        if !is_up {
            // Others lead its streams now, and count them.
            self.shared.usage_elsewhere.lock().remove(&node);
        }
        self.env().consensus.set_reachable(node, is_up);
        formation::peer_changed(self, node, is_up);
        if !is_up {
            let engine = self.clone();
            self.spawn(async move { takeover::server_lost(engine, node).await });
        }
    }

    /// Tells that the process of a server that is not connected any more has ended.
    pub fn peer_ended(&self, node: NodeId) {
        self.env().consensus.set_ended(node);
    }

    pub fn env(&self) -> &Arc<Env> {
        &self.shared.env
    }

    pub fn meta(&self) -> &Arc<MetaGroup> {
        &self.shared.meta
    }

    /// The stream replicas of this server.
    pub fn assets(&self) -> Vec<Arc<Asset>> {
        self.shared.assets.read().values().cloned().collect()
    }

    pub fn asset(&self, account: &str, stream: &str) -> Option<Arc<Asset>> {
        let key = (account.to_owned(), stream.to_owned());
        self.shared.assets.read().get(&key).cloned()
    }

    pub(crate) fn asset_of_group(&self, group: u64) -> Option<Arc<Asset>> {
        let mut assets = self.assets().into_iter();
        assets.find(|asset| asset.assignment.read().group == group)
    }

    /// How many requests wait for a worker.
    pub(crate) fn waiting_requests(&self) -> usize {
        self.shared.requests.waiting()
    }

    /// The name of a server of the cluster.
    pub fn server_name(&self, node: NodeId) -> String {
        if node == self.shared.env.node() {
            return self.shared.env.options.server_name.clone();
        }
        let known = self
            .shared
            .meta
            .read(|meta| meta.servers().get(&node).map(|s| s.name.clone()));
        known.unwrap_or_else(|| node.to_string())
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.shared.tasks.lock();
        // Those that have ended would be kept otherwise.
        while tasks.try_join_next().is_some() {}
        // Boxed, or the runtime's part of a task would be compiled for each kind of task.
        let task: BoxFuture<'static, ()> = Box::pin(task);
        tasks.spawn(task);
    }

    /// Tells the system account whenever this server begins to lead the meta group.
    async fn tell_when_leading(&self) {
        let mut roles = self.meta().role_changes();
        loop {
            if matches!(*roles.borrow_and_update(), Role::Leader { .. }) {
                crate::advisory::domain_leader_elected(self);
            }
            if roles.changed().await.is_err() {
                return;
            }
        }
    }

    /// Opens what the meta state assigns to this server, then follows its changes.
    pub(crate) async fn run_meta(&self, mut changes: mpsc::UnboundedReceiver<Change>) {
        clocks::compare(self).await;
        // What was reported so far is in the state that is looked at now.
        while changes.try_recv().is_ok() {}
        self.shared.reconcile(self).await;
        usage::settle_offer(self);
        self.shared.ready.send_replace(true);
        let engine = self.clone();
        self.spawn(async move {
            while let Some(change) = changes.recv().await {
                changes::follow(&engine, change).await;
                // Many streams may come at once, and each opens its files.
                yield_now().await;
            }
        });
        let engine = self.clone();
        self.spawn(async move { housekeeping::run(engine).await });
        let engine = self.clone();
        self.spawn(async move { clocks::run(engine).await });
        let engine = self.clone();
        self.spawn(async move { engine.tell_when_leading().await });
        let engine = self.clone();
        self.spawn(async move { relocation::run(engine).await });
        let engine = self.clone();
        self.spawn(async move { mending::run(engine).await });
        let engine = self.clone();
        self.spawn(async move { repacking::run(engine).await });
        if self.env().is_clustered() {
            self.spawn(lead::tell_readers(self.clone()));
        }
        let engine = self.clone();
        self.spawn(async move { archiving::run(engine).await });
        let engine = self.clone();
        self.spawn(async move { copied::run(engine).await });
        self.spawn(checkpoints::run(self.clone()));
        self.spawn(upgrade::run(self.clone()));
    }
}

/// What [`Engine::new`] leaves to be started.
pub struct Start {
    changes: mpsc::UnboundedReceiver<Change>,
}

impl Shared {
    /// This server, as the meta group should know it.
    fn facts(&self) -> ServerFacts {
        let (options, offer) = (&self.env.options, self.env.offer());
        ServerFacts {
            name: options.server_name.clone(),
            tags: self.tags.read().clone(),
            max_file_bytes: offer.max_file_bytes,
            max_memory_bytes: offer.max_memory_bytes,
            start: options.start_id,
        }
    }

    /// On the meta leader: writes down what a server says of itself, if it is new. One that was removed is not
    /// taken in again by what it says until it is stopped.
    fn put_facts(&self, node: NodeId, facts: ServerFacts) {
        let known = self
            .meta
            .read(|meta| meta.servers().get(&node) == Some(&facts));
        let members = self.meta.group().map(|group| group.members());
        let is_member = members.is_some_and(|members| {
            members.voters.contains(&node) || members.learners.contains(&node)
        });
        if !known && is_member && self.meta.is_leader() {
            self.meta
                .propose(&crate::meta::MetaCommand::PutServer { node, facts })
                .ok();
        }
    }

    /// On the meta leader: writes down that a stream's move is over, unless it has another goal now.
    pub fn finish_move(&self, account: String, name: String, group: u64, replicas: Vec<NodeId>) {
        let is_due = self.meta.read(|meta| {
            meta.stream(&account, &name).is_some_and(|stream| {
                stream.group == group && stream.moving.is_some() && stream.replicas == replicas
            })
        });
        if is_due && self.meta.is_leader() {
            let command = crate::meta::MetaCommand::FinishMove {
                account,
                name,
                group,
                replicas,
            };
            // The stream's leader reports it again until it is known.
            self.meta.propose(&command).ok();
        }
    }

    /// On the meta leader: removes a stream of which its leader says that its backup will not come.
    pub fn remove_abandoned(&self, account: String, name: String, group: u64) {
        let is_meant = self.meta.read(|meta| {
            let stream = meta.stream(&account, &name);
            stream.is_some_and(|stream| stream.group == group && stream.is_restored)
        });
        if is_meant && self.meta.is_leader() {
            let command = crate::meta::MetaCommand::RemoveStream {
                account,
                name,
                reply: None,
            };
            // The stream's leader says it again until it is gone.
            self.meta.propose(&command).ok();
        }
    }

    fn rejoins(&self) -> bool {
        self.rejoins.load(Ordering::Relaxed)
    }

    /// Whether a follower can hear the leader that it knows: who is left alone goes on knowing who led
    /// last, itself included.
    pub fn hears(&self, leader: NodeId) -> bool {
        leader != self.env.node() && self.env.peers.is_online(leader)
    }

    /// Who leads the meta group, if known.
    pub fn meta_leader(&self) -> Option<NodeId> {
        match *self.meta.role_changes().borrow() {
            Role::Leader { .. } => Some(self.env.node()),
            Role::Follower { leader } => {
                let known = leader.or_else(|| self.meta.group().and_then(|group| group.leader()));
                known.filter(|leader| !self.env.is_clustered() || self.hears(*leader))
            }
        }
    }
}
