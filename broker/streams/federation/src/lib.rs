//! One stream namespace across the clusters of a super-cluster.
//!
//! Every cluster keeps its own meta group. Their leaders exchange listings ([`sync`]) and agree on new names and subjects
//! ([`claims`]) over subjects of the system account ([`wire`]). [`rules`] has the decisions, free of I/O.

pub mod claims;
mod conflicts;
pub mod errors;
mod host;
pub mod moves;
pub mod ownership;
pub mod placement;
pub mod rules;
pub mod service;
pub mod sync;
pub mod transfer;
pub mod wire;

pub use host::Host;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Servers};
use parking_lot::Mutex;
use replicas::bus::{Handler, Incoming, Outgoing};
use replicas::env::Env;
use replicas::meta::allowance::{self, TierUsage};
use replicas::meta::directory::{Directory, DirectoryChange, EntryState};
use replicas::meta::{Assignment, MetaCommand, MetaState};
use replicas::tasks::Tasks;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use tokio::time::Instant;
use wire::{Call, Envelope, Heartbeat, Method};

/// The maximum number of other clusters, including leafnodes that extend the domain. The number is limited because each
/// cluster receives from all the others.
pub(crate) const MEMBERS_MAX: usize = 64;
/// A cluster that has been silent for this long is unreachable.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How long another cluster may take to answer.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long the meta group may take to apply a change, and how often that is checked.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
const APPLY_POLL: Duration = Duration::from_millis(2);

/// How this server takes part in a super-cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Membership {
    /// The name of a standalone server. It must survive restarts.
    pub standalone_name: String,
    /// False for a leafnode, so that its hub never waits for it.
    pub votes: bool,
    /// False for a hub without gateways, which is silent until a leafnode extends it.
    pub initiates: bool,
    pub has_gateway: bool,
    /// The server creates no stream before it has joined its hub.
    pub awaits_hub: bool,
}

pub struct Federation {
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    tasks: Arc<Tasks>,
    membership: Mutex<Option<Membership>>,
    peers: Mutex<BTreeMap<String, Peer>>,
    replies: OnceLock<Arc<Replies>>,
    /// Held from a decision on the directory until it is applied.
    deciding: tokio::sync::Mutex<()>,
    claims: Mutex<claims::Pending>,
    listing: Mutex<Option<sync::Cached>>,
}

/// The state received from another cluster since this server started.
#[derive(Default)]
struct Peer {
    heard: Option<Instant>,
    /// The digest of the cluster's listing, from its last heartbeat.
    digest: Option<u64>,
    usage: BTreeMap<String, TierUsage>,
    /// The accounts whose usage has changed since [`Federation::take_usage_changes`].
    usage_changes: BTreeSet<String>,
    sync: Arc<sync::State>,
}

impl Federation {
    pub fn new(cluster: &Cluster) -> Arc<Federation> {
        Arc::new(Federation {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            tasks: cluster.tasks.clone(),
            membership: Mutex::default(),
            peers: Mutex::default(),
            replies: OnceLock::new(),
            deciding: tokio::sync::Mutex::default(),
            claims: Mutex::default(),
            listing: Mutex::default(),
        })
    }

    /// Joins the super-cluster. Returns whether this is the first call.
    pub fn join(&self, membership: Membership) -> bool {
        self.servers
            .set_standalone_name(membership.standalone_name.clone());
        self.membership.lock().replace(membership).is_none()
    }

    pub fn membership(&self) -> Option<Membership> {
        self.membership.lock().clone()
    }

    /// Whether other clusters share this one's namespace, reachable or not.
    pub fn is_active(&self) -> bool {
        self.directory(|directory| !directory.members().is_empty())
    }

    pub fn is_member(&self, cluster: &str) -> bool {
        self.directory(|directory| directory.members().contains_key(cluster))
    }

    pub fn directory<T>(&self, read: impl FnOnce(&Directory) -> T) -> T {
        self.meta.read(|meta| read(meta.directory()))
    }

    /// The name of this cluster.
    pub fn name(&self) -> String {
        let name = self.servers.cluster_name();
        name.unwrap_or_else(|| self.servers.standalone_name())
    }

    pub(crate) fn votes(&self) -> bool {
        self.membership().is_none_or(|membership| membership.votes)
    }

    /// Records a heartbeat. Returns false if its cluster is new and the limit on clusters is reached.
    pub(crate) fn hear(&self, heartbeat: &mut Heartbeat) -> bool {
        let is_member = self.is_member(&heartbeat.cluster);
        let mut peers = self.peers.lock();
        if peers.len() >= MEMBERS_MAX && !is_member && !peers.contains_key(&heartbeat.cluster) {
            return false;
        }
        let peer = peers.entry(heartbeat.cluster.clone()).or_default();
        peer.heard = Some(Instant::now());
        peer.digest = Some(heartbeat.digest);
        if let Some(usage) = heartbeat.usage.take() {
            peer.usage_changes
                .extend(allowance::differing(&peer.usage, &usage));
            peer.usage = usage;
        }
        true
    }

    pub fn is_reachable(&self, cluster: &str) -> bool {
        let heard = self.peers.lock().get(cluster).and_then(|peer| peer.heard);
        let env = &self.env;
        heard.is_some_and(|heard| heard.elapsed() < SILENCE_MAX)
            && (env.bus).has_interest(env.system_account(), &wire::calls_subject(cluster))
    }

    pub fn members(&self) -> Vec<String> {
        self.directory(|directory| directory.members().keys().cloned().collect())
    }

    /// The other clusters, each with whether it votes.
    fn votes_by_member(&self) -> Vec<(String, bool)> {
        self.directory(|directory| {
            let members = directory.members().iter();
            members.map(|(name, it)| (name.clone(), it.votes)).collect()
        })
    }

    /// The first other cluster that has this very stream, in a state that `accepts` takes.
    fn holder(&self, stream: &Assignment, accepts: fn(EntryState) -> bool) -> Option<String> {
        self.directory(|directory| {
            let mut all = directory.holders(&stream.account, &stream.config.name);
            let found = all.find(|(_, it)| it.created_ns == stream.created_ns && accepts(it.state));
            found.map(|(cluster, _)| cluster.clone())
        })
    }

    pub fn reachable_members(&self) -> Vec<String> {
        let mut members = self.members();
        members.retain(|member| self.is_reachable(member));
        members
    }

    /// The accounts for which another cluster has reported a different usage since the last call.
    pub fn take_usage_changes(&self) -> Vec<String> {
        let mut peers = self.peers.lock();
        peers
            .values_mut()
            .flat_map(|peer| std::mem::take(&mut peer.usage_changes))
            .collect()
    }

    /// Adds what an account uses in the other clusters, as they last reported it.
    pub fn add_usage(&self, account: &str, sum: &mut TierUsage) {
        for member in self.members() {
            let peers = self.peers.lock();
            if let Some(usage) = peers.get(&member).and_then(|peer| peer.usage.get(account)) {
                allowance::add(sum, usage);
            }
        }
    }

    /// The cluster that receives the requests for a stream which this cluster does not serve.
    pub fn owner(&self, account: &str, stream: &str) -> Option<String> {
        let holders: Vec<_> = self.directory(|directory| {
            let holders = directory.holders(account, stream);
            let holders = holders.map(|(cluster, entry)| (entry.state, cluster.clone()));
            holders.collect()
        });
        let best = holders
            .into_iter()
            .min_by_key(|(state, cluster)| (!self.is_reachable(cluster), *state));
        best.map(|(_, cluster)| cluster)
    }

    /// Publishes in the system account. False if there is no subscriber.
    pub fn send(&self, message: Outgoing) -> bool {
        let env = &self.env;
        env.bus.deliver(env.system_account(), &[message]).is_empty()
    }

    /// Listens for the replies to this server's requests.
    pub(crate) fn listen(&self) {
        let env = &self.env;
        let replies = self.replies.get_or_init(|| {
            Arc::new(Replies {
                prefix: wire::reply_prefix(env.options.start_id),
                next: AtomicU64::new(0),
                waiting: Mutex::default(),
            })
        });
        let subject = format!("{}*", replies.prefix);
        (env.bus).subscribe(env.system_account(), &subject, replies.clone());
    }

    /// Sends a request at once. The future is its reply, or `None` if none comes in time.
    pub(crate) fn request<T: DeserializeOwned>(
        &self,
        subject: String,
        payload: Bytes,
        timeout: Duration,
    ) -> impl Future<Output = Option<T>> + use<T> {
        let deadline = Instant::now() + timeout;
        let awaited = self.replies.get().and_then(|replies| {
            let (ticket, reply) = replies.expect();
            let request = Outgoing {
                reply: Some(format!("{}{}", replies.prefix, ticket.number).into()),
                ..Outgoing::new(subject, payload)
            };
            self.send(request).then_some((ticket, reply))
        });
        async move {
            let (_ticket, reply) = awaited?;
            let reply = tokio::time::timeout_at(deadline, reply).await.ok()?.ok()?;
            serde_json::from_slice(&reply).ok()
        }
    }

    /// Asks the meta leader of a cluster, which may be this one.
    pub async fn call<M: Method>(&self, cluster: &str, method: M) -> Option<M::Reply> {
        let call: Call = method.into();
        let timeout = call.timeout();
        let envelope = Envelope {
            from: self.name(),
            votes: self.votes(),
            call,
        };
        self.request(wire::calls_subject(cluster), wire::json(&envelope), timeout)
            .await
    }

    /// On the meta leader: waits until `shows` finds a proposed change in the meta state.
    pub(crate) async fn applied(&self, shows: impl Fn(&MetaState) -> bool) -> bool {
        let (meta, deadline) = (&self.meta, Instant::now() + APPLY_TIMEOUT);
        while !meta.read(&shows) {
            if !meta.is_leader() || Instant::now() >= deadline {
                return false;
            }
            tokio::time::sleep(APPLY_POLL).await;
        }
        true
    }

    /// Makes a change of the directory durable. The caller holds `deciding`.
    async fn record(&self, change: DirectoryChange) -> bool {
        let (env, meta) = (&self.env, &self.meta);
        if let DirectoryChange::Put { cluster, .. } = &change
            && !self.is_member(cluster)
            && self.members().len() >= MEMBERS_MAX
        {
            return false;
        }
        let token = env.random.draw();
        let command = MetaCommand::ChangeDirectory { token, change };
        meta.propose(&command).is_ok()
            && (self.applied(|meta| meta.directory().token() == token)).await
    }

    /// Drops a member and frees its names and subjects.
    pub async fn forget(&self, cluster: &str) -> bool {
        let _deciding = self.deciding.lock().await;
        let change = DirectoryChange::Forget {
            cluster: cluster.to_owned(),
        };
        let is_forgotten = self.record(change).await;
        if is_forgotten {
            self.peers.lock().remove(cluster);
            tracing::warn!(cluster, "cluster removed from the JetStream super-cluster");
        }
        is_forgotten
    }
}

struct Replies {
    prefix: String,
    next: AtomicU64,
    waiting: Mutex<HashMap<u64, oneshot::Sender<Bytes>>>,
}

/// Registers a request that awaits its reply, until this is dropped.
struct Ticket {
    replies: Arc<Replies>,
    number: u64,
}

impl Replies {
    fn expect(self: &Arc<Self>) -> (Ticket, oneshot::Receiver<Bytes>) {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let (sender, reply) = oneshot::channel();
        self.waiting.lock().insert(number, sender);
        let replies = self.clone();
        (Ticket { replies, number }, reply)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.replies.waiting.lock().remove(&self.number);
    }
}

impl Handler for Replies {
    fn deliver(&self, message: &Incoming<'_>) {
        let number = message.subject.strip_prefix(self.prefix.as_bytes());
        let number = number.and_then(|number| std::str::from_utf8(number).ok()?.parse().ok());
        if let Some(sender) = number.and_then(|number: u64| self.waiting.lock().remove(&number)) {
            sender.send(Bytes::copy_from_slice(message.payload)).ok();
        }
    }
}
