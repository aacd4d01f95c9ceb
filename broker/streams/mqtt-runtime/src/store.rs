//! Runs an account's MQTT session store on the leader of the stream that holds its journal.
//!
//! The stream's task commits and sends each round, while [`rounds`] computes the next.

mod inbox;
mod journal;
mod rounds;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mqtt::frame;
use mqtt::legacy::Round;
use mqtt::limits::{STREAM, Stats};
use mqtt::session::Filter;
use mqtt::store::{Listing, RetainedUpdate};
use parking_lot::Mutex;
use replicas::bus::{Handler, Outgoing, SubscriptionId};
use replicas::env::Env;
use replicas::replica::Replica;
use replicas::tasks::Tasks;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use wire::mqtt::{RETAINED, RETAINED_QUEUE, STATE, StoreQueue};

use self::inbox::{Frames, Inbox, Messages, Retained};
use self::journal::{Failure, Journal};
use self::rounds::Rounds;

/// Pause before a store whose journal failed starts over.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
const MAX_RESTART_PAUSE: Duration = Duration::from_secs(30);
/// The minimum time between two warnings about an account's limits.
const WARNING_PAUSE: Duration = Duration::from_secs(60);
/// Further requests for a list of sessions are refused.
const MAX_QUEUED_LISTINGS: usize = 4;

/// A part of a client ID, and where to send the sessions that match it.
type ListingRequest = (String, oneshot::Sender<Listing>);

/// The session stores that run on this server, by the group of their stream.
#[derive(Default)]
pub struct Stores(Mutex<BTreeMap<u64, Arc<Handle>>>);

/// The interface of a running store for other tasks.
struct Handle {
    account: String,
    /// `None` until its first round.
    stats: Mutex<Option<Stats>>,
    listings: mpsc::Sender<ListingRequest>,
}

/// Removes a store from [`Stores`] when it is dropped, unless a newer one has replaced it.
struct Registration<'a> {
    stores: &'a Stores,
    group: u64,
    handle: Arc<Handle>,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut stores = self.stores.0.lock();
        if stores
            .get(&self.group)
            .is_some_and(|it| Arc::ptr_eq(it, &self.handle))
        {
            stores.remove(&self.group);
        }
    }
}

impl Stores {
    /// Runs the store of a stream for one leadership, and never returns. Does nothing for other streams.
    pub async fn run(
        &self,
        env: &Arc<Env>,
        tasks: &Tasks,
        replica: &Arc<Replica>,
        role_count: u64,
    ) {
        let (account, stream) = replica.key();
        // A mirror or a user's own stream that happens to have this name is not a session store.
        let is_journal = || replica.config().subjects.iter().any(|it| it == STATE);
        if stream != STREAM || !is_journal() {
            return std::future::pending().await;
        }
        let mut pause = RESTART_PAUSE;
        loop {
            // Boxed, so that the supervisors of other streams need no space for it.
            let Err(error) = Box::pin(self.serve(env, tasks, replica, role_count)).await;
            sleep(pause).await;
            // Log only after the pause. If the error came from losing the leadership, this task is cancelled before then.
            tracing::error!(account, %error, "MQTT session store failed; restarting it");
            pause = MAX_RESTART_PAUSE.min(pause * 2);
        }
    }

    /// The statistics of each store, ordered by account.
    pub fn stats(&self) -> Vec<(String, Stats)> {
        let stores = self.0.lock();
        let stats = stores
            .values()
            .filter_map(|it| Some((it.account.clone(), (*it.stats.lock())?)));
        Vec::from_iter(BTreeMap::from_iter(stats))
    }

    /// The sessions whose client ID contains `filter`. `None` if the stream's store is not running here, or is busy.
    pub async fn list(&self, group: u64, filter: String) -> Option<Listing> {
        let (reply, listing) = oneshot::channel();
        self.0
            .lock()
            .get(&group)?
            .listings
            .try_send((filter, reply))
            .ok()?;
        listing.await.ok()
    }

    fn register(
        &self,
        replica: &Replica,
        listings: mpsc::Sender<ListingRequest>,
    ) -> Registration<'_> {
        let group = replica.id();
        let handle = Arc::new(Handle {
            account: replica.account(),
            stats: Mutex::default(),
            listings,
        });
        self.0.lock().insert(group, handle.clone());
        Registration {
            stores: self,
            group,
            handle,
        }
    }

    async fn serve(
        &self,
        env: &Arc<Env>,
        tasks: &Tasks,
        replica: &Arc<Replica>,
        role_count: u64,
    ) -> Result<Infallible, Failure> {
        let (mut journal, state) = Journal::open(env, replica, role_count).await?;
        let id = replica.assignment().created_ns as u64;
        let inbox = Arc::new(Inbox::new(replica.memory_share()));
        let (requests, listings) = mpsc::channel(MAX_QUEUED_LISTINGS);
        let mut rounds = Rounds::new(env, replica, id, state, inbox.clone(), listings).spawn(tasks);
        let registration = self.register(replica, requests);
        let mut port = Port::open(env, replica.account(), id, inbox);
        let mut warner = Warner::default();
        while let Some(computed) = rounds.recv().await {
            let (mut round, stats, sent) = (computed.round, computed.stats, computed.sent);
            if let Some(rule) = round.violation {
                return Err(Failure::Invariant(rule));
            }
            // Append one record at a time. Otherwise a second record could be stored although the first was refused.
            journal.append(&mut round).await?;
            warner.check(&port.account, &stats);
            let before = registration.handle.stats.lock().replace(stats);
            let refused = refusals(&stats).saturating_sub(before.as_ref().map_or(0, refusals));
            if refused > 0 {
                replica
                    .memory_share()
                    .refuse(budget::Reason::MqttStore, refused as usize);
            }
            sent.send(port.send(round)).ok();
        }
        Err(Failure::Ended)
    }
}

/// Everything that a store's limits have refused or dropped.
fn refusals(stats: &Stats) -> u64 {
    stats.refused_sessions
        + stats.refused_subscriptions
        + stats.refused_publishes
        + stats.refused_retained
        + stats.dropped_messages
}

/// Logs which of a store's limits has refused or dropped something.
#[derive(Default)]
struct Warner {
    logged: [u64; 6],
    at: Option<Instant>,
}

impl Warner {
    fn check(&mut self, account: &str, stats: &Stats) {
        let counts = [
            (stats.refused_sessions, "max_sessions or max_state_bytes"),
            (
                stats.refused_subscriptions,
                "max_session_subscriptions or max_state_bytes",
            ),
            (
                stats.refused_publishes,
                "max_state_bytes or the account's file storage",
            ),
            (
                stats.refused_retained,
                "max_retained_messages, max_state_bytes or the account's file storage",
            ),
            (stats.denied_messages, "the permissions of a leafnode link"),
            (
                stats.dropped_messages,
                "max_queued_messages or max_queued_bytes",
            ),
        ];
        for ((total, limit), logged) in counts.into_iter().zip(&mut self.logged) {
            if total > *logged && self.at.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
                tracing::warn!(
                    account,
                    limit,
                    count = total - *logged,
                    "MQTT limit reached"
                );
                (*logged, self.at) = (total, Some(Instant::now()));
            }
        }
    }
}

/// A store's subscriptions on the bus, which end when this is dropped.
struct Port<'a> {
    env: &'a Env,
    account: String,
    /// The reply subject of the store's frames. No client can use it.
    sender: Bytes,
    queue: StoreQueue,
    messages: Arc<dyn Handler>,
    listening: Vec<SubscriptionId>,
    interest: BTreeMap<Arc<Filter>, Vec<SubscriptionId>>,
    frames_sent: u64,
}

impl<'a> Port<'a> {
    fn open(env: &'a Env, account: String, id: u64, inbox: Arc<Inbox>) -> Port<'a> {
        let queue = StoreQueue::new(id);
        let domain = &env.options.domain;
        let in_account = frame::account_subject(domain);
        let in_system = frame::system_subject(domain, &account);
        let listen = |account: &str, subject: &str, is_remote: bool| {
            let inbox = inbox.clone();
            (env.bus).subscribe(account, subject, Arc::new(Frames { inbox, is_remote }))
        };
        let mut listening = vec![listen(&account, &in_account, true)];
        if !env.system_account().is_empty() {
            listening.push(listen(env.system_account(), &in_system, false));
        }
        listening.push(env.bus.subscribe_in_group(
            &account,
            &format!("{RETAINED}>"),
            &format!("{RETAINED_QUEUE}{id:x}"),
            Arc::new(Retained(inbox.clone())),
        ));
        Port {
            env,
            account,
            sender: in_account.into(),
            messages: Arc::new(Messages {
                inbox,
                queue: queue.clone(),
            }),
            queue,
            listening,
            interest: BTreeMap::new(),
            frames_sent: 0,
        }
    }

    /// Sends a round's output. Returns the edges that are congested.
    fn send(&mut self, round: Round) -> Vec<u64> {
        let env = self.env;
        for (filter, is_subscribed) in round.interest {
            self.set_interest(filter, is_subscribed);
        }
        self.share_retained(&round.retained);
        let wills = round.wills.into_iter().map(|will| Outgoing {
            headers: self.queue.stamp(&will.subject, &will.headers).into(),
            reply: Some(will.reply).filter(|reply| !reply.is_empty()),
            ..Outgoing::new(will.subject, will.payload)
        });
        let confirmations = round.confirmations.into_iter().map(|(reply, sessions)| {
            let answer = match sessions {
                Some(sessions) => format!(r#"{{"sessions":{sessions}}}"#),
                None => r#"{"error":"the MQTT session store is full"}"#.to_owned(),
            };
            Outgoing::new(reply, answer)
        });
        let (wills, confirmations): (Vec<_>, Vec<_>) = (wills.collect(), confirmations.collect());
        if !wills.is_empty() {
            env.bus.publish_wills(&self.account, &wills);
        }
        if !confirmations.is_empty() {
            env.bus.publish(&self.account, &confirmations);
        }
        let mut congested = Vec::new();
        for event in round.frames {
            let account = match event.is_remote {
                true => &self.account,
                false => env.system_account(),
            };
            let subject = frame::edge_subject(event.edge);
            self.frames_sent += 1;
            let max_payload = env.bus.max_payload(account) as usize;
            let pieces = frame::split(event.encode(), self.frames_sent, max_payload);
            let pieces = pieces.into_iter().map(|(headers, payload)| Outgoing {
                headers,
                reply: Some(self.sender.clone()),
                ..Outgoing::new(subject.clone(), payload)
            });
            env.bus.publish(account, &pieces.collect::<Vec<_>>());
            if env.bus.backlog(account, &subject).is_congested {
                congested.push(event.edge);
            }
        }
        congested
    }

    fn share_retained(&self, updates: &[RetainedUpdate]) {
        let (bus, account) = (&self.env.bus, &self.account);
        if updates.is_empty() || !bus.backlog(account, &format!("{RETAINED}_")).is_remote {
            return;
        }
        let max_payload = bus.max_payload(account) as usize;
        let encoded = updates.iter().filter_map(RetainedUpdate::encode);
        let messages = encoded
            .filter(|(_, payload)| payload.len() <= max_payload)
            .map(|(subject, payload)| Outgoing {
                reply: Some(self.sender.clone()),
                ..Outgoing::new(subject, payload)
            });
        bus.publish(account, &Vec::from_iter(messages));
    }

    fn set_interest(&mut self, filter: Arc<Filter>, is_subscribed: bool) {
        let bus = &self.env.bus;
        if !is_subscribed {
            let ids = self.interest.remove(&filter).into_iter().flatten();
            return ids.for_each(|id| bus.unsubscribe(id));
        }
        let ids = filter.subjects().filter_map(|subject| {
            let (subject, handler) = (std::str::from_utf8(subject).ok()?, self.messages.clone());
            Some(bus.subscribe_in_group(&self.account, subject, self.queue.name(), handler))
        });
        let ids = ids.collect();
        self.interest.insert(filter, ids);
    }
}

impl Drop for Port<'_> {
    fn drop(&mut self) {
        for id in self.interest.values().flatten().chain(&self.listening) {
            self.env.bus.unsubscribe(*id);
        }
    }
}
