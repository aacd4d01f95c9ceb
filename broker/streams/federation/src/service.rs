//! Runs this server's part in a super-cluster: heartbeats, and the responses to other clusters.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use coordination::placement::Refusal;
use coordination::{assignment, policies, read_index};
use replicas::bus::{Handler, Incoming, Outgoing, SubscriptionId};
use replicas::meta::allowance::UsageByAccount;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use super::{Federation, MEMBERS_MAX, conflicts, moves, rules};
use crate::host::Host;
use crate::rules::Difference;
use crate::wire::{self, Call, Envelope, Heartbeat, Method, json};

/// How often to check for a change that needs a heartbeat.
const TICK: Duration = Duration::from_millis(100);
/// Time between two heartbeats without a change, and between two reports of usage that has not changed.
const HEARTBEAT: Duration = Duration::from_millis(500);
const USAGE_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of queued messages from other clusters, and of calls that are handled concurrently. Any further
/// callers time out.
const WAITING_MAX: usize = 1024;
const CALLS_MAX: usize = 1024;

/// A message of another server.
pub(super) struct Message {
    pub(super) is_heartbeat: bool,
    pub(super) reply: Option<Bytes>,
    pub(super) payload: Bytes,
}

pub(super) struct Mailbox(pub(super) mpsc::Sender<Message>);

impl Handler for Mailbox {
    fn deliver(&self, message: &Incoming<'_>) {
        let message = Message {
            is_heartbeat: message.subject == wire::HEARTBEATS.as_bytes(),
            reply: message.reply.map(Bytes::copy_from_slice),
            payload: Bytes::copy_from_slice(message.payload),
        };
        self.0.try_send(message).ok();
    }
}

/// Takes API requests that another cluster relays, as if their clients were connected here.
struct Relayed(Weak<dyn Host>);

impl Handler for Relayed {
    fn deliver(&self, message: &Incoming<'_>) {
        if let Some(host) = self.0.upgrade() {
            host.take_relayed(Bytes::copy_from_slice(message.payload));
        }
    }
}

struct Service {
    federation: Arc<Federation>,
    host: Arc<dyn Host>,
    mailbox: Arc<Mailbox>,
    /// The cluster name that is listened for, which a reload may change.
    name: String,
    subscriptions: Vec<SubscriptionId>,
    calls_in_progress: Arc<Semaphore>,
    /// The last heartbeat: when, and its digest.
    sent: Option<(Instant, u64)>,
    sent_usage: Option<(Instant, UsageByAccount)>,
    /// The members that were logged as unreachable.
    lost: BTreeSet<String>,
    warned: BTreeSet<String>,
}

/// Call it once JetStream is ready. Never returns.
pub async fn run(federation: Arc<Federation>, host: Arc<dyn Host>) {
    let (sender, mut messages) = mpsc::channel(WAITING_MAX);
    let mailbox = Arc::new(Mailbox(sender));
    let env = &federation.env;
    (env.bus).subscribe(env.system_account(), wire::HEARTBEATS, mailbox.clone());
    let initiates = federation.membership().is_some_and(|it| it.initiates);
    let mut service = Service {
        federation: federation.clone(),
        host,
        mailbox,
        name: String::new(),
        subscriptions: Vec::new(),
        calls_in_progress: Arc::new(Semaphore::new(CALLS_MAX)),
        sent: None,
        sent_usage: None,
        lost: federation.members().into_iter().collect(),
        warned: BTreeSet::new(),
    };
    if !initiates && !federation.is_active() {
        // Stay silent until a leafnode sends a message, or a reload makes this server a leafnode.
        while tokio::time::timeout(USAGE_INTERVAL, messages.recv())
            .await
            .is_err()
            && !federation.membership().is_some_and(|it| it.initiates)
        {}
    }
    federation.listen();

    federation.tasks.spawn(moves::run(federation.clone()));
    federation.tasks.spawn(conflicts::run(federation.clone()));
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => service.tick(),
            Some(message) = messages.recv() => match message.is_heartbeat {
                true => service.receive_heartbeat(&message.payload),
                false => service.respond(message),
            },
        }
    }
}

impl Service {
    fn tick(&mut self) {
        self.follow_name();
        if self.federation.meta.is_leader() {
            self.send_heartbeat();
            self.log_reachability();
        }
    }

    fn follow_name(&mut self) {
        let name = self.federation.name();
        if name == self.name {
            return;
        }
        let env = &self.federation.env;
        let (bus, account) = (&env.bus, env.system_account());
        self.subscriptions
            .drain(..)
            .for_each(|id| bus.unsubscribe(id));
        let relayed = Arc::new(Relayed(Arc::downgrade(&self.host)));
        self.subscriptions = vec![
            bus.subscribe(account, &wire::relay_subject(&name), relayed),
            bus.subscribe(account, &wire::calls_subject(&name), self.mailbox.clone()),
        ];
        self.name = name;
    }

    fn send_heartbeat(&mut self) {
        let federation = &self.federation;
        let digest = federation.digest();
        let is_current = |(at, sent): (Instant, u64)| sent == digest && at.elapsed() < HEARTBEAT;
        let group = self.federation.meta.group();
        if self.sent.is_some_and(is_current)
            || group.and_then(|it| it.hears_majority()) != Some(true)
        {
            return;
        }
        let usage = self.host.usage();
        let is_known = (self.sent_usage.as_ref())
            .is_some_and(|(at, sent)| *sent == usage && at.elapsed() < USAGE_INTERVAL);
        if !is_known {
            self.sent_usage = Some((Instant::now(), usage.clone()));
        }
        self.sent = Some((Instant::now(), digest));
        let heartbeat = Heartbeat {
            cluster: self.name.clone(),
            node: self.federation.env.node(),
            votes: federation.votes(),
            digest,
            usage: (!is_known).then_some(usage),
        };
        federation.send(Outgoing::new(wire::HEARTBEATS, json(&heartbeat)));
    }

    fn log_reachability(&mut self) {
        let federation = &self.federation;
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

    fn receive_heartbeat(&mut self, payload: &[u8]) {
        let Ok(mut heartbeat) = serde_json::from_slice::<Heartbeat>(payload) else {
            return;
        };
        let (federation, cluster) = (self.federation.clone(), heartbeat.cluster.clone());
        if cluster == self.name {
            let is_ours = heartbeat.node == federation.env.node()
                || federation.servers.is_online(heartbeat.node)
                || federation.meta.is_listed(heartbeat.node);
            if !is_ours {
                self.warn_once(format!(
                    "JetStream is not shared with another cluster that is also named {cluster:?}"
                ));
            }
        } else if !federation.hear(&mut heartbeat) {
            self.warn_once(format!(
                "JetStream is not shared with cluster {cluster:?}: the limit of {MEMBERS_MAX} other clusters is reached"
            ));
        } else if federation.meta.is_leader() && federation.needs_sync(&heartbeat) {
            self.federation.tasks.spawn(async move {
                federation.sync(&cluster).await;
            });
        }
    }

    fn respond(&self, message: Message) {
        let (federation, host) = (self.federation.clone(), self.host.clone());
        let Some(reply) = message.reply.filter(|_| federation.meta.is_leader()) else {
            return;
        };
        let Ok(permit) = self.calls_in_progress.clone().try_acquire_owned() else {
            return;
        };
        self.federation.tasks.spawn(async move {
            if let Ok(envelope) = serde_json::from_slice(&message.payload)
                && let Some(response) = respond(&federation, &*host, envelope).await
            {
                federation.send(Outgoing::new(reply, response));
            }
            drop(permit);
        });
    }
}

/// Handles a call. With `None`, no response is sent and the caller retries, perhaps with the next leader.
async fn respond(
    federation: &Arc<Federation>,
    host: &dyn Host,
    Envelope { from, votes, call }: Envelope,
) -> Option<Bytes> {
    read_index::confirm(&federation.meta).await?;
    Some(match &call {
        Call::Sync(call) => call.reply(Difference {
            votes: federation.votes(),
            ..rules::difference(&federation.listing(), &call.0)
        }),
        Call::Claim(claim) => claim.reply(federation.grant(&from, votes, claim).await?),
        Call::Infos(call) => call.reply(host.stream_infos(&call.account, &call.names).await),
        Call::Forget(call) if federation.is_reachable(&call.cluster) => call.reply(false),
        Call::Forget(call) => call.reply(federation.forget(&call.cluster).await.then_some(true)?),
        Call::Refresh => wire::Refresh.reply(federation.sync_all().await),
        Call::Probe(probe) => probe.reply(match host.has_jetstream(&probe.account) {
            true => assignment::probe(&federation.servers, &probe.config, &[]),
            false => Err(Refusal::default()),
        }),
        Call::Prepare(arrival) => {
            arrival.reply(moves::prepare(federation, host, from, (**arrival).clone()).await?)
        }
        Call::ChangePolicies(call) => {
            let change = call.change.clone();
            call.reply(policies::change(&federation.servers, &call.account, change, None).await)
        }
        Call::Activate(call) => call.reply(moves::activate(federation, call).await?),
        Call::Abort(call) => call.reply(moves::abort(federation, call).await.then_some(true)?),
        Call::Conclude(call) => call.reply(moves::conclude(federation, call).await),
    })
}
