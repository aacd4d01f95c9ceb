//! Runs this server's part in a super-cluster: heartbeats, and the answers to other clusters.

mod conflicts;
mod moves;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use super::Engine;
use super::usage::Quotas;
use crate::api::{self, Api};
use crate::bus::{Handler, Incoming, Outgoing, SubscriptionId};
use crate::cluster::placement::Refusal;
use crate::federation::wire::{self, Call, Difference, Envelope, Heartbeat, Method, json};
use crate::federation::{MEMBERS_MAX, Membership, rules};
use crate::level::Level;
use crate::meta::allowance::TierUsage;
use crate::router::Job;

/// Time between two looks for news to tell.
const TICK: Duration = Duration::from_millis(100);
/// Time between two heartbeats without news, and between two reports of usage that has not changed.
const HEARTBEAT: Duration = Duration::from_millis(500);
const USAGE_AGAIN: Duration = Duration::from_secs(5);
/// Messages of other clusters that wait, and calls that are answered at the same time. Callers time out on the rest.
const WAITING_MAX: usize = 1024;
const ANSWERING_MAX: usize = 1024;

impl Engine {
    /// Shares the stream namespace with the Weir clusters that the system account reaches. May be called again when the
    /// configuration changes. Without this call the server neither listens for other clusters nor sends them anything.
    pub fn federate(&self, membership: Membership) {
        if self.api.federation.join(membership) {
            self.cluster
                .tasks
                .spawn(run(self.api.clone(), self.quotas.clone()));
        }
    }
}

/// A message of another server.
pub(super) struct Letter {
    pub(super) is_heartbeat: bool,
    pub(super) reply: Option<Bytes>,
    pub(super) payload: Bytes,
}

pub(super) struct Mailbox(pub(super) mpsc::Sender<Letter>);

impl Handler for Mailbox {
    fn deliver(&self, message: &Incoming<'_>) {
        let letter = Letter {
            is_heartbeat: message.subject == wire::HEARTBEATS.as_bytes(),
            reply: message.reply.map(Bytes::copy_from_slice),
            payload: Bytes::copy_from_slice(message.payload),
        };
        self.0.try_send(letter).ok();
    }
}

/// Takes API requests that another cluster relays, as if their clients were connected here.
struct Relayed(Arc<crate::router::Router>);

impl Handler for Relayed {
    fn deliver(&self, message: &Incoming<'_>) {
        if let Some(job) = Job::decode_relayed(Bytes::copy_from_slice(message.payload)) {
            self.0.take_relayed(job);
        }
    }
}

struct Node {
    api: Arc<Api>,
    quotas: Arc<Quotas>,
    mailbox: Arc<Mailbox>,
    /// The cluster name that is listened for, which a reload may change.
    name: String,
    subscriptions: Vec<SubscriptionId>,
    answering: Arc<Semaphore>,
    /// The last heartbeat: when, and its digest.
    told: Option<(Instant, u64)>,
    told_usage: Option<(Instant, BTreeMap<String, TierUsage>)>,
    /// The members that were logged as unreachable.
    lost: BTreeSet<String>,
    warned: BTreeSet<String>,
}

async fn run(api: Arc<Api>, quotas: Arc<Quotas>) {
    api.cluster.member.ready().await;
    let (sender, mut letters) = mpsc::channel(WAITING_MAX);
    let mailbox = Arc::new(Mailbox(sender));
    let env = &api.cluster.env;
    (env.bus).subscribe(env.system_account(), wire::HEARTBEATS, mailbox.clone());
    let initiates = api.federation.membership().is_some_and(|it| it.initiates);
    let mut node = Node {
        api: api.clone(),
        quotas,
        mailbox,
        name: String::new(),
        subscriptions: Vec::new(),
        answering: Arc::new(Semaphore::new(ANSWERING_MAX)),
        told: None,
        told_usage: None,
        lost: api.federation.members().into_iter().collect(),
        warned: BTreeSet::new(),
    };
    if !initiates && !api.federation.is_active() {
        // Either a leafnode makes itself known, or a reload makes this server one.
        while tokio::time::timeout(USAGE_AGAIN, letters.recv())
            .await
            .is_err()
            && !api.federation.membership().is_some_and(|it| it.initiates)
        {}
    }
    api.federation.listen();
    let (cluster, federation) = (&api.cluster, &api.federation);
    cluster
        .tasks
        .spawn(moves::run(cluster.clone(), federation.clone()));
    cluster
        .tasks
        .spawn(conflicts::run(cluster.clone(), federation.clone()));
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => node.tick(),
            Some(letter) = letters.recv() => match letter.is_heartbeat {
                true => node.hear(&letter.payload),
                false => node.answer(letter),
            },
        }
    }
}

impl Node {
    fn tick(&mut self) {
        self.follow_name();
        if !self.api.cluster.meta.is_leader() {
            return;
        }
        if self.api.cluster.env.level.get() >= Level::V2 {
            self.beat();
            self.log_reachability();
        } else if self.api.federation.has_heard_any() {
            self.warn_once(
                "JetStream joins the super-cluster once this cluster is at feature level 2".into(),
            );
        }
    }

    fn follow_name(&mut self) {
        let name = self.api.federation.name();
        if name == self.name {
            return;
        }
        let env = &self.api.cluster.env;
        let (bus, account) = (&env.bus, env.system_account());
        self.subscriptions
            .drain(..)
            .for_each(|id| bus.unsubscribe(id));
        let relayed = Arc::new(Relayed(self.api.router.clone()));
        self.subscriptions = vec![
            bus.subscribe(account, &wire::relay_subject(&name), relayed),
            bus.subscribe(account, &wire::calls_subject(&name), self.mailbox.clone()),
        ];
        self.name = name;
    }

    fn beat(&mut self) {
        let federation = &self.api.federation;
        let digest = federation.digest();
        let is_told = |(at, told): (Instant, u64)| told == digest && at.elapsed() < HEARTBEAT;
        let group = self.api.cluster.meta.group();
        if self.told.is_some_and(is_told) || group.and_then(|it| it.hears_majority()) != Some(true)
        {
            return;
        }
        let usage = self.quotas.cluster_usage();
        let is_known = (self.told_usage.as_ref())
            .is_some_and(|(at, told)| *told == usage && at.elapsed() < USAGE_AGAIN);
        if !is_known {
            self.told_usage = Some((Instant::now(), usage.clone()));
        }
        self.told = Some((Instant::now(), digest));
        let heartbeat = Heartbeat {
            cluster: self.name.clone(),
            node: self.api.cluster.env.node(),
            votes: federation.votes(),
            digest,
            usage: (!is_known).then_some(usage),
        };
        federation.send(Outgoing::new(wire::HEARTBEATS, json(&heartbeat)));
    }

    fn log_reachability(&mut self) {
        let federation = &self.api.federation;
        for cluster in federation.members() {
            if !federation.is_reachable(&cluster) {
                if self.lost.insert(cluster.clone()) {
                    tracing::warn!(cluster, "JetStream of another cluster is unreachable");
                }
            } else if self.lost.remove(&cluster) {
                tracing::info!(cluster, "JetStream of another cluster is reachable");
            }
        }
    }

    fn warn_once(&mut self, text: String) {
        if self.warned.len() < MEMBERS_MAX && self.warned.insert(text.clone()) {
            tracing::warn!("{text}");
        }
    }

    fn hear(&mut self, payload: &[u8]) {
        let Ok(mut heartbeat) = serde_json::from_slice::<Heartbeat>(payload) else {
            return;
        };
        let (api, cluster): (Arc<Api>, _) = (Arc::clone(&self.api), heartbeat.cluster.clone());
        if cluster == self.name {
            let is_ours = heartbeat.node == api.cluster.env.node()
                || api.cluster.servers.is_online(heartbeat.node)
                || api
                    .cluster
                    .meta
                    .read(|meta| meta.servers().contains_key(&heartbeat.node));
            if !is_ours {
                self.warn_once(format!(
                    "JetStream is not shared with another cluster that is also named {cluster:?}"
                ));
            }
        } else if !api.federation.hear(&mut heartbeat) {
            self.warn_once(format!(
                "JetStream is not shared with cluster {cluster:?}: the limit of {MEMBERS_MAX} other clusters is reached"
            ));
        } else if api.cluster.meta.is_leader() && api.federation.needs_sync(&heartbeat) {
            self.api.cluster.tasks.spawn(async move {
                api.federation.sync(&cluster).await;
            });
        }
    }

    fn answer(&self, letter: Letter) {
        let api: Arc<Api> = Arc::clone(&self.api);
        let Some(reply) = letter.reply.filter(|_| api.cluster.meta.is_leader()) else {
            return;
        };
        let Ok(permit) = self.answering.clone().try_acquire_owned() else {
            return;
        };
        self.api.cluster.tasks.spawn(async move {
            if let Ok(envelope) = serde_json::from_slice(&letter.payload)
                && let Some(answer) = answer(&api, envelope).await
            {
                api.federation.send(Outgoing::new(reply, answer));
            }
            drop(permit);
        });
    }
}

/// `None` leaves the caller to try again, perhaps with the next leader.
async fn answer(api: &Arc<Api>, Envelope { from, votes, call }: Envelope) -> Option<Bytes> {
    let federation = &api.federation;
    if api.cluster.env.level.get() < Level::V2 || !federation.confirm_leader().await {
        return None;
    }
    Some(match &call {
        Call::Sync(call) => call.reply(Difference {
            votes: federation.votes(),
            ..rules::difference(&federation.listing(), &call.0)
        }),
        Call::Claim(claim) => claim.reply(federation.grant(&from, votes, claim).await?),
        Call::Infos(call) => {
            call.reply(api::gather_infos(&api.cluster, &call.account, &call.names).await)
        }
        Call::Forget(call) if federation.is_reachable(&call.cluster) => call.reply(false),
        Call::Forget(call) => call.reply(federation.forget(&call.cluster).await.then_some(true)?),
        Call::Refresh => wire::Refresh.reply(federation.sync_all().await),
        Call::Probe(probe) => probe.reply(match api.accounts.allowance(&probe.account) {
            Some(_) => crate::cluster::assignment::probe(&api.cluster.servers, &probe.config, &[]),
            None => Err(Refusal::default()),
        }),
        Call::Prepare(arrival) => arrival.reply(
            moves::prepare(
                &api.cluster,
                &api.accounts,
                federation,
                from,
                (**arrival).clone(),
            )
            .await?,
        ),
        Call::Activate(call) => call.reply(
            moves::activate(
                &api.cluster,
                &api.federation,
                &call.key,
                call.id,
                call.created_ns,
            )
            .await?,
        ),
        Call::Abort(call) => call.reply(
            moves::abort(&api.cluster, &api.federation, &call.key, call.id)
                .await
                .then_some(true)?,
        ),
        Call::Conclude(call) => call.reply(
            moves::conclude(
                &api.cluster,
                &api.federation,
                &call.key,
                call.id,
                call.failure.clone(),
            )
            .await,
        ),
    })
}
