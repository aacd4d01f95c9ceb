//! The leader of a stream: it proposes clients' publishes and delivers to consumers.
//!
//! One task per led stream does all of it in rounds, so that its parts need no coordination:
//! changes the log made, then publishes, then requests of consumers, then deliveries that are due.
//! A round is bounded and yields to other streams. Deliveries do not wait for the disk, and are shared with other
//! workers when there are many. Direct gets bypass the task.

mod ack_scope;
mod atomic;
mod consumer_lock;
mod consumers;
mod copying;
mod direct;
pub mod handover;
pub mod inbox;
mod intake;
mod interest;
mod order;
mod outbox;
mod pacing;
mod rate_limit;
pub mod read_index;
pub mod receiver;
mod remote_pulls;
mod stream;
mod subscriptions;
#[cfg(test)]
mod tests;
mod updates;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub use ack_scope::ack_subjects;
use bytes::Bytes;
pub use consumer_lock::ConsumerLock;
use consumers::Rest;
pub use consumers::{Consumers, nobody_listens};
pub use copying::Copying;
pub use direct::{GetHandler, TO_LEADER};
use intake::Intake;
use jetstream::command::Action;
use jetstream::config::Retention;
use jetstream::consumer::{End, State};
use outbox::Outbox;
use parking_lot::Mutex;
pub use stream::LocalStream;
use subscriptions::Subscriptions;
pub use subscriptions::{DIRECT_GROUP, Requests};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
pub use updates::Update;

use crate::bus::Outgoing;
use crate::leader::inbox::{Inbox, SETTLE_MAX};
use crate::replica::events::Mailbox;
use crate::replica::{Replica, traces};

/// Publish commands proposed in one round.
const MAX_BATCHES_PER_ROUND: usize = 16;
/// Bounds on how long a leader with consumers or deadlines sleeps. The time doubles while nothing wakes the leader.
const RECHECK_MIN: Duration = Duration::from_millis(500);
const RECHECK_MAX: Duration = Duration::from_secs(60);
/// A deadline converts to a slightly different instant each time. Smaller differences than this do not move the timer.
const TIMER_TOLERANCE: Duration = Duration::from_micros(200);
/// The longest time that a client which changed a stream waits for the leader to adopt the change.
const MAX_FOLLOWING: Duration = Duration::from_secs(1);

/// Pause after a quorum has failed to confirm that this replica leads.
const RENEW_AGAIN: Duration = Duration::from_millis(50);

/// The leader's working set; dropped with the leadership.
pub struct Leadership {
    /// When it became the leader, nanoseconds since 1970.
    pub since_ns: i64,
    pub inbox: Inbox,
    /// Asks this leader to stop serving, and to freeze the stream for its staged replacement.
    pub freeze_requested: Notify,
    consumers: Mutex<Consumers>,

    consumer_locks: consumer_lock::ConsumerLocks,
    /// The state of copying for the stream's mirror or sources.
    pub copying: Mutex<Copying>,
    mailbox: Arc<Mailbox>,
    /// A lease renewal is in progress.
    is_renewing: AtomicBool,
    /// Held during a leadership transfer.
    transfer: tokio::sync::Mutex<()>,

    pub order: order::Order,
    /// The number of configuration changes that this leader has adopted.
    configs_followed: watch::Sender<u64>,
    /// Whether this leader has stopped receiving from clients.
    is_over: watch::Sender<bool>,
}

impl Leadership {
    /// Reports for the consumers whose waiting pulls have changed since the last call.
    pub fn waiting_pulls(&self, local: &LocalStream) -> Vec<crate::peer::WaitingPulls> {
        crate::blocking::lock(&self.consumers).take_reports(local)
    }

    /// Whether the waiting pull requests have been handed over to the next leader.
    pub fn is_handed_over(&self) -> bool {
        crate::blocking::lock(&self.consumers).is_handed_over()
    }

    /// Sets whether a mirror may answer the direct gets of its origin.
    pub fn allow_origin_reads(&self, is_allowed: bool) {
        self.copying.lock().allows_origin_reads = is_allowed;
        self.inbox.wake.notify_one();
    }

    /// Waits until consumers have dead letters to copy, and returns their names. Cancel safe.
    pub async fn dead_letters(&self) -> BTreeSet<String> {
        loop {
            let names = std::mem::take(&mut *self.mailbox.dead_letters.lock());
            if !names.is_empty() {
                return names;
            }
            self.mailbox.dead_letters_arrived.notified().await;
        }
    }

    /// Waits until the leader subscribes to the subjects and direct gets of the current configuration. Gives up after a
    /// timeout, because the leadership may have ended.
    pub async fn follows_config(&self, replica: &Replica) {
        let changes = self.with_consumers(replica, |consumers| consumers.config_changes());
        let mut followed = self.configs_followed.subscribe();
        let follows = followed.wait_for(|followed| *followed >= changes);
        tokio::time::timeout(MAX_FOLLOWING, follows).await.ok();
    }

    /// Returns once this leader has stopped receiving from clients, or after a timeout.
    pub async fn over(&self) {
        let mut is_over = self.is_over.subscribe();
        let over = is_over.wait_for(|is_over| *is_over);
        tokio::time::timeout(MAX_FOLLOWING, over).await.ok();
    }

    /// Runs `work` on the consumers, after applying the pending changes from the log to them.
    pub fn with_consumers<T>(
        &self,
        replica: &Replica,
        work: impl FnOnce(&mut Consumers) -> T,
    ) -> T {
        let mut consumers = crate::blocking::lock(&self.consumers);
        let events = std::mem::take(&mut *self.mailbox.events.lock());
        if !events.is_empty() {
            consumers.follow(replica, events);
        }
        work(&mut consumers)
    }

    /// Runs `work` on the consumers after handling all queued client requests, so that a query reflects the acks sent
    /// before it.
    pub fn with_settled_consumers<T>(
        &self,
        replica: &Replica,
        work: impl FnOnce(&mut Consumers) -> T,
    ) -> T {
        let mut messages = Vec::new();
        let outcome = self.with_consumers(replica, |consumers| {
            consumers.requests(replica, &self.inbox, &mut messages);
            work(consumers)
        });
        if !messages.is_empty() {
            replica.env.bus.publish(&replica.account(), &messages);
        }
        self.inbox.wake.notify_one();
        outcome
    }

    /// Waits until the stream reflects everything that clients sent earlier: publishes are stored, and acknowledged
    /// messages are removed if the retention policy requires it. Each of the two waits is limited to [`SETTLE_MAX`].
    pub async fn settle(&self, replica: &Replica) {
        self.inbox.settle().await;
        if replica.read(|machine| machine.config().retention) == Retention::Limits {
            return;
        }
        let removed = self.progress_applied(replica, State::finished);
        tokio::time::timeout(SETTLE_MAX, removed).await.ok();
    }

    /// Waits until each consumer's replicated state has reached the `count` that its delivery has now.
    async fn progress_applied(&self, replica: &Replica, count: fn(&State) -> u64) {
        let targets = self.with_settled_consumers(replica, |it| it.flush_unapplied(replica, count));
        loop {
            let applied = replica.log.applied.notified();
            let is_applied = replica.read(|machine| {
                targets.iter().all(|(name, target)| {
                    let consumer = machine.consumers().get(name);
                    consumer.is_none_or(|it| count(&it.state) >= *target)
                })
            });
            if is_applied {
                return;
            }
            applied.await;
        }
    }
}

/// The work of one leadership, for the task that drives it.
pub struct Leader {
    local: Arc<LocalStream>,
    leadership: Arc<Leadership>,
    subscriptions: Subscriptions,
    outbox: Outbox,
}

impl Leader {
    /// Starts this replica's work as the stream's leader. The stream is fully available to clients when this returns.
    pub fn start(local: &Arc<LocalStream>, role_count: u64) -> Leader {
        let leadership = begin(local);
        let mut subscriptions = Subscriptions::open(local, &leadership);
        let readable = leadership.copying.lock().readable(&local.replica);
        subscriptions.answer_direct_gets(&readable);
        Leader {
            outbox: Outbox::new(&local.replica, role_count),
            local: local.clone(),
            leadership,
            subscriptions,
        }
    }

    pub fn leadership(&self) -> &Arc<Leadership> {
        &self.leadership
    }

    /// Runs the leader's loop. Never returns.
    pub async fn run(&mut self) {
        lead(
            &self.local.replica,
            &self.leadership,
            &mut self.subscriptions,
            &mut self.outbox,
        )
        .await;
    }

    /// Ends the leadership. Unproposed publishes are deferred to the next leader; unhandled requests are returned.
    pub fn stop(mut self, why: End) -> Vec<inbox::Request> {
        drop(self.subscriptions);
        // The replica still leads if the stream is about to be frozen.
        let mut consumers = crate::blocking::lock(&self.leadership.consumers);
        consumers.end_deferral();
        consumers.collect(&self.local.replica, &mut self.outbox.progress);
        drop(consumers);
        self.outbox.flush_progress(&self.local.replica);
        self.local.end_leadership(why);
        let requests = self.leadership.inbox.take_requests();
        self.outbox.leave_over(&self.local.replica);
        let batches = std::iter::repeat_with(|| self.leadership.inbox.take_batch());
        batches
            .take_while(|batch| !batch.publishes.is_empty())
            .for_each(|batch| self.local.replica.defer(batch));
        requests
    }
}

fn begin(local: &LocalStream) -> Arc<Leadership> {
    let (account, stream) = local.replica.key();
    match local.replica.group().and_then(|it| it.election_reason()) {
        Some(reason) => tracing::info!(account, stream, ?reason, "became stream leader"),
        None => tracing::debug!(account, stream, "became stream leader"),
    }
    let inbox = Inbox::new(
        &local.replica.env.offer().ceilings,
        local.replica.memory_share(),
    );
    let mailbox = Arc::new(Mailbox {
        wake: inbox.wake.clone(),
        ..Mailbox::default()
    });
    let leadership = Arc::new(Leadership {
        since_ns: local.replica.env.now_ns(),
        inbox,
        freeze_requested: Notify::new(),
        consumers: Mutex::new(Consumers::new(account, mailbox.clone())),
        mailbox,
        consumer_locks: consumer_lock::ConsumerLocks::default(),
        copying: Mutex::default(),

        is_renewing: AtomicBool::new(false),
        transfer: tokio::sync::Mutex::default(),

        order: order::Order::new(local.replica.env.is_clustered()),
        configs_followed: watch::Sender::default(),
        is_over: watch::Sender::default(),
    });
    // Install the mailbox first, so that it catches every change after the consumers are loaded from the state.
    local
        .replica
        .role
        .set_mailbox(Some(leadership.mailbox.clone()));
    crate::blocking::run(local.replica.is_large(), || {
        crate::blocking::lock(&leadership.consumers).load(&local.replica)
    });
    *local.leadership.lock() = Some(leadership.clone());
    leadership.copying.lock().follow_config(&local.replica);
    leadership
}

/// Deletes the consumers with memory storage that date from before this server started. Their clients create new ones,
/// and would otherwise receive deliveries from both. The consumers of an interest stream stay, because their backlog
/// would be deleted with them.
pub fn forget_memory_consumers(replica: &Replica) {
    let names: Vec<String> = replica.read(|machine| {
        let consumers = machine.consumers().iter();
        let is_interest = machine.config().retention == Retention::Interest;
        let forgotten = consumers.filter(|(_, it)| it.config.mem_storage && !is_interest);
        forgotten.map(|(name, _)| name.clone()).collect()
    });
    for name in names {
        // If this fails the consumer remains until its inactivity threshold has passed.
        replica.propose(Action::DeleteConsumer { name }, None).ok();
    }
}

async fn lead(
    replica: &Arc<Replica>,
    leadership: &Arc<Leadership>,
    subscriptions: &mut Subscriptions,
    outbox: &mut Outbox,
) {
    greet_batches(replica);
    let (mut followed, mut recheck, mut intake) = (0, RECHECK_MIN, Intake::new());
    let mut timer = std::pin::pin!(tokio::time::sleep(RECHECK_MIN));
    loop {
        if intake.expects_more(&leadership.inbox) {
            task_cpu::yield_now().await;
        }
        let woken = leadership.inbox.wake.notified();
        let applied = replica.log.applied.notified();
        let more = round(replica, leadership, &mut intake, outbox);
        let changes = leadership.with_consumers(replica, |consumers| consumers.config_changes());
        let is_changed = changes != followed;
        if is_changed {
            subscriptions.follow_config(replica, leadership);
            leadership.copying.lock().follow_config(replica);
        }
        if leadership.copying.lock().take_readable_changed() || is_changed {
            let readable = leadership.copying.lock().readable(replica);
            subscriptions.answer_direct_gets(&readable);
        }
        if is_changed {
            followed = changes;
            leadership.configs_followed.send_replace(followed);
        }
        if outbox.is_blocked() && !more {
            // The log is busy or full. Wait for it, but wake up regularly to handle timers.
            let _ = tokio::time::timeout(Duration::from_millis(10), applied).await;
        } else if more {
            task_cpu::yield_now().await;
        } else if let Some(next_turn) = intake.next_turn() {
            tokio::select! {
                biased;
                () = applied => {}
                () = woken => {}
                () = tokio::time::sleep_until(next_turn) => {}
            }
        } else {
            let Some(wait) = time_to_deadline(replica, leadership, outbox) else {
                woken.await;
                recheck = RECHECK_MIN;
                continue;
            };
            // Setting a timer takes a lock that all workers share, so one that expires too early is left running.
            let due = Instant::now() + wait.clamp(Duration::from_millis(1), recheck);
            if timer.is_elapsed() || due + TIMER_TOLERANCE < timer.deadline() {
                timer.as_mut().reset(due);
            }
            recheck = tokio::select! {
                biased;
                () = woken => RECHECK_MIN,
                () = &mut timer => RECHECK_MAX.min(2 * recheck),
            };
        }
    }
}

/// Notifies publishers that their fast batches continue on this leader, and of their progress.
fn greet_batches(replica: &Replica) {
    let greetings: Vec<Outgoing> = replica.read(|machine| {
        let batches = machine.open_batches().filter(|_| !machine.config().no_ack);
        let greetings = batches.map(|(reply, word)| {
            let mut text = Vec::new();
            replica.acks.write_batch_reply(&word, &mut text);
            Outgoing::new(Bytes::copy_from_slice(reply), text)
        });
        greetings.collect()
    });
    if !greetings.is_empty() {
        replica.env.bus.publish(&replica.account(), &greetings);
    }
}

/// One pass over all work; true if there is more to do at once.
fn round(
    replica: &Arc<Replica>,
    leadership: &Arc<Leadership>,
    intake: &mut Intake,
    outbox: &mut Outbox,
) -> bool {
    outbox.flush(replica);
    outbox.expire_batches(replica);
    for _ in 0..MAX_BATCHES_PER_ROUND {
        if outbox.is_blocked() {
            break;
        }
        let Some(batch) = intake.take(replica, &leadership.inbox) else {
            break;
        };
        outbox.publish(replica, batch);
    }
    let mut messages = Vec::new();
    for dry_run in leadership.inbox.take_dry_runs() {
        traces::start_dry_run(replica, dry_run, &mut messages);
    }
    let rest = leadership.with_consumers(replica, |consumers| {
        consumers.requests(replica, &leadership.inbox, &mut messages);
        let rest = match outbox.has_space() {
            true => consumers.run(replica, &mut messages),
            false => Rest::Nothing,
        };
        consumers.collect(replica, &mut outbox.progress);
        rest
    });
    deliver(replica, leadership, &messages);
    outbox.flush(replica);
    copy(replica, leadership);
    outbox.tick_if_due(replica);
    if rest == Rest::Unconfirmed {
        renew_lease(replica, leadership);
    }
    let has_input = || {
        let (publishes, requests) = leadership.inbox.waiting();
        publishes > 0 && intake.next_turn().is_none() || requests > 0 && rest != Rest::Suspended
    };
    rest == Rest::More || !outbox.is_blocked() && has_input()
}

/// Sends the consumers' deliveries. A message that finds no subscriber is offered to the next client at once.
fn deliver(replica: &Replica, leadership: &Leadership, messages: &[Outgoing]) {
    if messages.is_empty() {
        return;
    }
    let missed = replica.env.bus.deliver(&replica.account(), messages);
    if !missed.is_empty() {
        leadership.with_consumers(replica, |consumers| {
            for message in missed
                .into_iter()
                .filter_map(|position| messages.get(position))
            {
                consumers.undelivered(replica, message);
            }
        });
        leadership.inbox.wake.notify_one();
    }
}

/// Renews the lease in a background task, and wakes the leader when that is done. If another replica leads by now, this
/// leadership ends soon.
fn renew_lease(replica: &Arc<Replica>, leadership: &Arc<Leadership>) {
    if leadership.is_renewing.swap(true, Ordering::AcqRel) {
        return;
    }
    let (replica, leadership) = (replica.clone(), leadership.clone());
    tokio::spawn(async move {
        if !replica.renew_lease().await || !replica.lease().holds() {
            tokio::time::sleep(RENEW_AGAIN).await;
        }
        leadership.is_renewing.store(false, Ordering::Release);
        leadership.inbox.wake.notify_one();
    });
}

fn copy(replica: &Replica, leadership: &Arc<Leadership>) {
    let mut copying = leadership.copying.lock();
    if copying.is_idle() {
        return;
    }
    let outcomes = leadership.with_consumers(replica, Consumers::take_copied);
    copying.note(replica, outcomes);
    copying.run(replica, leadership);
}

fn time_to_deadline(
    replica: &Replica,
    leadership: &Leadership,
    outbox: &Outbox,
) -> Option<Duration> {
    let consumers_ns = leadership.with_consumers(replica, |consumers| consumers.next_deadline());
    let copying_ns = leadership.copying.lock().next_deadline();
    let deadlines = [consumers_ns, copying_ns, outbox.next_deadline()];
    let due_ns = deadlines.into_iter().flatten().min()?;
    let wait_ns = u64::try_from(due_ns.saturating_sub(replica.now_ns())).unwrap_or(0);
    Some(Duration::from_nanos(wait_ns))
}
