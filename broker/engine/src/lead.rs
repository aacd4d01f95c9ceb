//! What the leader of a stream does: propose what clients send, deliver to consumers.
//!
//! One task per led stream does all of it in rounds, so that its parts need no coordination:
//! changes the log made, then publishes, then requests of consumers, then deliveries that are due.
//! A round is bounded and yields to other streams.

mod atomic;
mod consumer_lock;
mod consumers;
mod copying;
mod early;
mod events;
mod interest;
mod interim;
mod order;
mod outbox;
mod readers;
mod relay;
mod subscriptions;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use consensus::Role;
use jetstream::command::Action;
use jetstream::config::Retention;
use jetstream::consumer::End;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::asset::Asset;
use crate::backup::restore;
use crate::bus::Outgoing;
use crate::engine::Engine;
use crate::forward;
use crate::inbox::{Inbox, RequestKind, SETTLE_MAX};
use crate::meta::MetaState;
use crate::traces;

pub use consumer_lock::ConsumerLock;
pub use consumers::Consumers;
pub use copying::Copying;
pub use early::until_awaited;
pub use events::LiveEvent;
pub use interim::take as take_pulls;
pub use readers::{Readers, Waiting, note as note_readers, run as tell_readers};

use consumers::Rest;
use interim::Interim;
use outbox::Outbox;
use relay::Relay;
use subscriptions::Subscriptions;

/// Publish commands proposed in one round.
const MAX_BATCHES_PER_ROUND: usize = 16;
/// Longest sleep of a leader that has consumers, so that clock jumps are noticed.
const MAX_SLEEP: Duration = Duration::from_millis(500);
/// Longest wait of who changed a stream for its leader to work by that.
const MAX_FOLLOWING: Duration = Duration::from_secs(1);

/// Pause after nobody confirmed that this replica leads.
const RENEW_AGAIN: Duration = Duration::from_millis(50);

/// The leader's working set; dropped with the leadership.
pub struct Live {
    /// When it became the leader, nanoseconds since 1970.
    pub since_ns: i64,
    pub inbox: Inbox,
    consumers: Mutex<Consumers>,
    pub(crate) purges: consumers::Purges,
    consumer_locks: consumer_lock::ConsumerLocks,
    /// What the stream's mirror or sources bring.
    pub copying: Mutex<Copying>,
    events: Mutex<Vec<LiveEvent>>,
    /// The others are being asked whether this replica still leads.
    is_renewing: AtomicBool,
    early: early::Places,
    pub(crate) order: order::Order,
    /// How many changes of the configuration this leader works by.
    configs_followed: watch::Sender<u64>,
    /// Whether it hears nothing more from clients.
    is_over: watch::Sender<bool>,
}

impl Live {
    /// Takes note of what the log changed, and has the leader look at it.
    pub fn events(&self, events: Vec<LiveEvent>) {
        if self.note(events) {
            self.inbox.wake.notify_one();
        }
    }

    /// The same for who wakes the leader later. Returns whether there is anything to look at.
    pub fn note(&self, events: Vec<LiveEvent>) -> bool {
        let is_news = !events.is_empty();
        if is_news {
            self.events.lock().extend(events);
        }
        is_news
    }

    /// Returns once clients find the subjects and direct gets that the configuration names now, or after a while if this
    /// replica does not lead any more.
    pub async fn follows_config(&self, asset: &Asset) {
        let changes = self.with_consumers(asset, |consumers| consumers.config_changes());
        let mut followed = self.configs_followed.subscribe();
        let follows = followed.wait_for(|followed| *followed >= changes);
        tokio::time::timeout(MAX_FOLLOWING, follows).await.ok();
    }

    /// Returns once this leader hears nothing more from clients, or after a while.
    pub async fn over(&self) {
        let mut is_over = self.is_over.subscribe();
        let over = is_over.wait_for(|is_over| *is_over);
        tokio::time::timeout(MAX_FOLLOWING, over).await.ok();
    }

    /// Works with the consumers' deliveries, brought up to date with the log first.
    pub fn with_consumers<T>(&self, asset: &Asset, work: impl FnOnce(&mut Consumers) -> T) -> T {
        let mut consumers = crate::blocking::lock(&self.consumers);
        let events = std::mem::take(&mut *self.events.lock());
        if !events.is_empty() {
            consumers.follow(asset, events);
        }
        work(&mut consumers)
    }

    /// The same, with the requests that clients sent before: who acknowledges and then asks finds
    /// the acknowledgement counted.
    pub fn with_settled_consumers<T>(
        &self,
        asset: &Asset,
        work: impl FnOnce(&mut Consumers) -> T,
    ) -> T {
        let mut messages = Vec::new();
        let outcome = self.with_consumers(asset, |consumers| {
            for request in self.inbox.take_requests() {
                consumers.request(asset, request, &mut messages);
            }
            work(consumers)
        });
        if !messages.is_empty() {
            asset.env.bus.publish(&asset.account(), &messages);
        }
        self.inbox.wake.notify_one();
        outcome
    }

    /// Returns once everything that clients sent before shows in the stream: messages are stored, and those
    /// that are not kept after their acknowledgement are gone; after [`SETTLE_MAX`] each in any case.
    pub async fn settle(&self, asset: &Asset) {
        self.inbox.settle().await;
        if asset.read(|machine| machine.config().retention) == Retention::Limits {
            return;
        }
        let finished = self.with_settled_consumers(asset, |consumers| consumers.finished(asset));
        let removed = async {
            loop {
                let applied = asset.applied.notified();
                let is_applied = asset.read(|machine| {
                    finished.iter().all(|(name, count)| {
                        let consumer = machine.consumers().get(name);
                        consumer.is_none_or(|it| it.state.finished() >= *count)
                    })
                });
                if is_applied {
                    return;
                }
                applied.await;
            }
        };
        tokio::time::timeout(SETTLE_MAX, removed).await.ok();
    }
}

/// Leads the stream whenever this replica is told to, until the group ends.
pub async fn supervise(engine: Engine, asset: Arc<Asset>) {
    let mut roles = asset.role_changes();
    // Kept when this replica leads: its interest is known to the others already when it follows again.
    let mut relay = None;
    let mut interim = None;
    loop {
        let role_count = asset.role_count();
        let role = *roles.borrow_and_update();
        if let Role::Leader { term } = role {
            // Nothing else can be done with a stream that waits for its backup.
            let is_complete = tokio::select! {
                biased;
                () = asset.ended() => return,
                changed = roles.changed() => match changed {
                    Ok(()) => false,
                    Err(_) => return,
                },
                () = restore::run(&engine, &asset) => true,
            };
            if !is_complete {
                continue;
            }
            let live = begin(&asset, term);
            if asset.assignment.read().moving.is_some() {
                crate::engine::conform_soon(&engine, asset.clone());
            }
            let mut subscriptions = Subscriptions::open(&asset, &live);
            let mut outbox = Outbox::new(&asset, role_count);
            if asset.env.is_clustered() {
                engine.spawn(readers::invite(asset.clone(), live.clone()));
            }
            tokio::select! {
                biased;
                () = asset.ended() => {}
                changed = roles.changed() => if changed.is_err() { return },
                () = lead(&engine, &asset, &live, &mut subscriptions, &mut outbox) => {}
            }
            let why = reason(&engine, &asset);
            if why == End::LeadershipChange && !asset.has_ended() {
                // Before nobody listens any more.
                let next = Interim::start(&asset, interim.take());
                drop(subscriptions);
                keep_pulls(&live, &next);
                interim = Some(next);
            } else {
                drop(subscriptions);
            }
            end(&asset, &live, why);
            readers::dismissed(&engine, &asset);
            leave_over(&asset, &live, outbox);
        } else {
            relay.get_or_insert_with(|| Relay::start(&asset));
            interim = Some(Interim::start(&asset, interim.take()));
            tokio::select! {
                biased;
                () = asset.ended() => {}
                changed = roles.changed() => if changed.is_err() { return },
                () = forward_strays(&engine, &asset) => {}
            }
        }
        if asset.has_ended() {
            return;
        }
    }
}

/// Keeps the pull requests that came too late for this leader for the next one.
fn keep_pulls(live: &Live, interim: &Interim) {
    let requests = live.inbox.take_requests().into_iter();
    let pulls = requests.filter(|request| request.kind == RequestKind::Pull);
    pulls.for_each(|request| interim.hold(request));
}

/// Keeps the publishes that came too late for this leader for the next one.
fn leave_over(asset: &Asset, live: &Live, outbox: Outbox) {
    outbox.leave_over(asset);
    loop {
        let batch = live.inbox.take_batch();
        if batch.publishes.is_empty() {
            return;
        }
        asset.strays.push(batch);
    }
}

/// While another replica leads: hands it what is left over. Never ends.
async fn forward_strays(engine: &Engine, asset: &Arc<Asset>) {
    loop {
        forward::forward(engine, asset).await;
        asset.strays.arrived.notified().await;
    }
}

/// Makes this replica the one that works for the stream.
pub(crate) fn begin(asset: &Arc<Asset>, term: u64) -> Arc<Live> {
    let (account, stream) = asset.key();
    tracing::debug!(account, stream, term, "leading stream");
    let purges = consumers::Purges::default();
    let live = Arc::new(Live {
        since_ns: asset.env.now_ns(),
        inbox: Inbox::new(&asset.env.offer().ceilings, &asset.env.memory.queues),
        consumers: Mutex::new(Consumers::new(account, purges.clone())),
        purges,
        consumer_locks: consumer_lock::ConsumerLocks::default(),
        copying: Mutex::default(),
        events: Mutex::default(),
        is_renewing: AtomicBool::new(false),
        early: early::Places::default(),
        order: order::Order::new(asset.env.is_clustered()),
        configs_followed: watch::Sender::default(),
        is_over: watch::Sender::default(),
    });
    // From here on the log's changes are noted; consumers that exist are taken from the state.
    asset.set_live(Some(live.clone()));
    crate::blocking::run(asset.is_large(), || {
        crate::blocking::lock(&live.consumers).load(asset)
    });
    live.copying.lock().follow_config(asset);
    if !asset.env.is_clustered() {
        forget_memory_consumers(asset);
    }
    live
}

/// Removes the consumers that were in memory only before this server started. Their clients make
/// new ones, and would otherwise get what the old ones deliver, too.
fn forget_memory_consumers(asset: &Asset) {
    let names: Vec<String> = asset.read(|machine| {
        let consumers = machine.consumers().iter();
        let in_memory = consumers.filter(|(_, consumer)| consumer.config.mem_storage);
        in_memory.map(|(name, _)| name.clone()).collect()
    });
    for name in names {
        // If this fails the consumer lives on until nobody has used it for long enough.
        asset.propose(Action::DeleteConsumer { name }, None).ok();
    }
}

/// Why readers get nothing more from this leader: clients end with a stream, and go on with another leader.
fn reason(engine: &Engine, asset: &Asset) -> End {
    let stream = asset.assignment.read().clone();
    let (account, name) = stream.key();
    let exists = |meta: &MetaState| {
        let now = meta.stream(&account, &name);
        now.is_some_and(|now| now.group == stream.group)
    };
    match engine.meta().read(exists) {
        true => End::LeadershipChange,
        false => End::ConsumerDeleted,
    }
}

fn end(asset: &Asset, live: &Live, why: End) {
    asset.set_live(None);
    live.is_over.send_replace(true);
    let mut out = Vec::new();
    crate::blocking::lock(&live.consumers).end(asset, why, &mut out);
    *live.copying.lock() = Copying::default();
    asset.env.bus.publish(&asset.account(), &out);
}

/// Tells clients that wait for messages of the stream that this server stops.
pub fn say_goodbye(asset: &Asset) {
    if let Some(live) = asset.live() {
        end(asset, &live, End::ServerShutdown);
    }
}

async fn lead(
    engine: &Engine,
    asset: &Arc<Asset>,
    live: &Arc<Live>,
    subscriptions: &mut Subscriptions,
    outbox: &mut Outbox,
) {
    let readable = live.copying.lock().readable(asset);
    subscriptions.answer_direct_gets(live, &readable);
    // Who is told of the stream may use all of it at once.
    crate::api::announce(engine, asset);
    greet_batches(asset);
    forward::forward(engine, asset).await;
    let mut followed = 0;
    loop {
        let woken = live.inbox.wake.notified();
        let more = round(asset, live, outbox);
        let changes = live.with_consumers(asset, |consumers| consumers.config_changes());
        let is_changed = changes != followed;
        if is_changed {
            subscriptions.follow_config(asset, live);
            live.copying.lock().follow_config(asset);
        }
        if live.copying.lock().take_caught_up() || is_changed {
            let readable = live.copying.lock().readable(asset);
            subscriptions.answer_direct_gets(live, &readable);
        }
        if is_changed {
            followed = changes;
            live.configs_followed.send_replace(followed);
        }
        if outbox.is_blocked() && !more {
            // The log is busy or full: wait for it, but look at time-driven work now and then.
            let room = asset.applied.notified();
            let _ = tokio::time::timeout(Duration::from_millis(10), room).await;
        } else if more {
            tokio::task::yield_now().await;
        } else {
            sleep(asset, live, outbox.next_deadline(asset), woken).await;
        }
    }
}

/// Tells publishers that their fast batches go on here, and how far they are.
fn greet_batches(asset: &Asset) {
    let greetings: Vec<Outgoing> = asset.read(|machine| {
        let batches = machine.open_batches().filter(|_| !machine.config().no_ack);
        let greetings = batches.map(|(reply, word)| {
            let mut text = Vec::new();
            asset.acks.write_batch_reply(&word, &mut text);
            Outgoing::new(Bytes::copy_from_slice(reply), text)
        });
        greetings.collect()
    });
    if !greetings.is_empty() {
        asset.env.bus.publish(&asset.account(), &greetings);
    }
}

/// One pass over all work; true if there is more to do at once.
fn round(asset: &Arc<Asset>, live: &Arc<Live>, outbox: &mut Outbox) -> bool {
    outbox.flush(asset);
    outbox.expire_batches(asset);
    for _ in 0..MAX_BATCHES_PER_ROUND {
        if outbox.is_blocked() {
            break;
        }
        let batch = live.inbox.take_batch();
        if batch.publishes.is_empty() {
            break;
        }
        outbox.publish(asset, batch);
    }
    let mut messages = Vec::new();
    for rehearsal in live.inbox.take_rehearsals() {
        traces::rehearse(asset, rehearsal, &mut messages);
    }
    let rest = live.with_consumers(asset, |consumers| {
        for request in live.inbox.take_requests() {
            consumers.request(asset, request, &mut messages);
        }
        let rest = match outbox.has_room() {
            true => consumers.run(asset, &mut messages),
            false => Rest::Nothing,
        };
        consumers.collect(&mut outbox.progress);
        rest
    });
    deliver(asset, live, &messages);
    outbox.flush(asset);
    copy(asset, live);
    outbox.tick_if_due(asset);
    if rest == Rest::Unconfirmed {
        renew_lease(asset, live);
    }
    rest == Rest::More || !outbox.is_blocked() && !live.inbox.is_empty()
}

/// Sends what consumers deliver. What reaches nobody is delivered to the next reader at once.
fn deliver(asset: &Asset, live: &Live, messages: &[Outgoing]) {
    if messages.is_empty() {
        return;
    }
    let missed = asset.env.bus.deliver(&asset.account(), messages);
    if !missed.is_empty() {
        live.with_consumers(asset, |consumers| {
            for message in missed
                .into_iter()
                .filter_map(|position| messages.get(position))
            {
                consumers.undelivered(asset, message);
            }
        });
        live.inbox.wake.notify_one();
    }
}

/// Asks the others whether this replica still leads, beside everything else, and wakes it when it knows.
/// If another one does, this leadership ends soon.
fn renew_lease(asset: &Arc<Asset>, live: &Arc<Live>) {
    if live.is_renewing.swap(true, Ordering::AcqRel) {
        return;
    }
    let (asset, live) = (asset.clone(), live.clone());
    tokio::spawn(async move {
        if !asset.renew_lease().await || !asset.lease().holds() {
            tokio::time::sleep(RENEW_AGAIN).await;
        }
        live.is_renewing.store(false, Ordering::Release);
        live.inbox.wake.notify_one();
    });
}

fn copy(asset: &Asset, live: &Arc<Live>) {
    let mut copying = live.copying.lock();
    if copying.is_idle() {
        return;
    }
    let outcomes = live.with_consumers(asset, Consumers::take_copied);
    copying.note(asset, outcomes);
    copying.run(asset, live);
}

async fn sleep(
    asset: &Asset,
    live: &Live,
    outbox_ns: Option<i64>,
    woken: tokio::sync::futures::Notified<'_>,
) {
    let consumers_ns = live.with_consumers(asset, |consumers| consumers.next_deadline());
    let copying_ns = live.copying.lock().next_deadline();

    let deadlines = [consumers_ns, copying_ns, outbox_ns];
    match deadlines.into_iter().flatten().min() {
        Some(due_ns) => {
            let wait = u64::try_from(due_ns.saturating_sub(asset.now_ns())).unwrap_or(0);
            let wait = Duration::from_nanos(wait).clamp(Duration::from_millis(1), MAX_SLEEP);
            let _ = tokio::time::timeout(wait, woken).await;
        }
        None => woken.await,
    }
}
