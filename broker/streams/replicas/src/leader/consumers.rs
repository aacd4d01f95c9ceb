//! The running deliveries of a stream's consumers, on the stream's leader.

mod actions;
mod dead_letters;
mod handover;
mod inactivity;
mod lane_memory;
mod loads;
mod pauses;
mod progress;
mod requests;
mod round;
mod source;
mod upkeep;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use budget::Holding;
use handover::Phase;
use jetstream::ApiError;
use jetstream::api::consumer::ReleaseRequest;
use jetstream::consumer::feed::{Feed, Subscription};
use jetstream::consumer::{Action, ConsumerConfig, Delivery, End, State, validate_reset};
use jetstream::registry::Registry;
use jetstream::timestamp::Timestamp;
use messages::Filters;
pub use progress::Collected;
pub use requests::nobody_listens;

use super::ack_scope::{self, AckScope};
use super::interest::InterestWatch;
use crate::bus::Outgoing;
use crate::leader::pacing::Pacer;
use crate::replica::Replica;
use crate::replica::events::{ChangeEvent, Mailbox};

/// Distant deadlines of push consumers are rounded up to this, so that their heartbeats share wake-ups.
const TIMER_SLACK_NS: i64 = 20_000_000;
const DISTANT_NS: i64 = 1_000_000_000;

/// The deliveries of all of the stream's consumers, with queues of those that have work.
#[derive(Default)]
pub struct Consumers {
    account: String,
    ack_scope: Arc<AckScope>,
    /// Ack subjects carry their consumer's ID. Once true, it stays so under this leader.
    identifies_acks: bool,
    all: Registry<String, Consumer>,
    feed: Feed,
    mailbox: Arc<Mailbox>,
    ready: Queue,
    loads: loads::Loads,
    /// Consumers that may have progress to be collected.
    touched: Queue,
    /// Consumers with deferred progress, which is collected for all of them at `deferred_until_ns`.
    deferred: Queue,
    deferred_until_ns: Option<i64>,
    /// Consumers whose progress may not be applied yet.
    unapplied: Queue,
    deadlines: BTreeSet<(i64, u32)>,
    reports: handover::Reports,
    phase: Phase,
    /// Confirmations of acks and resets, which are sent once the progress collected with them is committed.
    confirmations: Vec<Outgoing>,
    /// Consumers that do not deliver until a request that creates or updates them is answered.
    held: BTreeSet<String>,
    /// Push consumers whose interest is polled once at `next_interest_poll_ns`.
    polled: BTreeSet<u32>,
    next_interest_poll_ns: i64,
    /// When to check whether a consumer has passed its inactivity threshold.
    inactivity_checks: BTreeSet<(i64, u32)>,
    config_changes: u64,
    /// The outcomes of the applied batches of the stream's mirror or sources.
    copied: Vec<(String, Option<ApiError>)>,
    /// The leadership has ended. Requests that still arrive are left for the next leader.
    has_ended: bool,
}

/// Ids in the order of their arrival, each at most once.
#[derive(Default)]
struct Queue {
    order: VecDeque<u32>,
    is_queued: Vec<bool>,
}

impl Queue {
    fn push(&mut self, id: u32) {
        if self.mark(id) {
            self.order.push_back(id);
        }
    }

    fn push_front(&mut self, id: u32) {
        if self.mark(id) {
            self.order.push_front(id);
        }
    }

    /// Marks an ID as queued. Returns false if it already was.
    fn mark(&mut self, id: u32) -> bool {
        let at = id as usize;
        if self.is_queued.len() <= at {
            self.is_queued.resize(at + 1, false);
        }
        !std::mem::replace(&mut self.is_queued[at], true)
    }

    fn pop(&mut self) -> Option<u32> {
        let id = self.order.pop_front()?;
        self.is_queued[id as usize] = false;
        Some(id)
    }
}

/// The work that remains after a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rest {
    Nothing,
    More,
    /// There is more work, but the leadership must be confirmed first. A newer leader may have received acks for
    /// messages that look overdue here.
    Unconfirmed,
    /// Deliveries and requests wait for the outcome of a leadership transfer.
    Suspended,
}

struct Consumer {
    delivery: Delivery,
    filters: Filters,
    subscription: Subscription,
    pacer: Pacer,
    load: Option<loads::Load>,
    /// The cost of the consumer's last run, in units of a small message.
    last_cost: usize,
    /// The cost of its runs since the archive last read ahead for it.
    cost_since_read_ahead: usize,
    /// The part of the delivery's memory that the replica is not charged for.
    memory: Holding,
    /// The consumer's part of its account's lanes, once it has run with scheduling settings.
    lane_memory: Option<lane_memory::LaneCharges>,
    deadline_ns: Option<i64>,
    /// The consumer's entry in `inactivity_checks`.
    inactivity_check_ns: Option<i64>,
    /// The consumer's deletion for inactivity has been proposed.
    is_expiring: bool,
    /// The end of a pause, until that end has been announced.
    paused_until: Option<Timestamp>,
    /// Watches the deliver subject of a push consumer.
    interest: Option<InterestWatch>,
}

impl Consumers {
    pub(crate) fn new(account: String, mailbox: Arc<Mailbox>) -> Consumers {
        Consumers {
            account,
            mailbox,
            ..Consumers::default()
        }
    }

    /// Starts a delivery for each of the stream's existing consumers.
    pub(crate) fn load(&mut self, replica: &Replica) {
        self.ack_scope = Arc::new(AckScope::of(replica));
        self.update_ack_form(replica);
        let names: Vec<String> =
            replica.read(|machine| machine.consumers().keys().cloned().collect());
        for name in names {
            self.open(replica, &name);
            if let Some((_, consumer)) = self.all.id(&name).and_then(|id| self.all.get_mut(id)) {
                consumer.delivery.take_over(replica.now_ns());
            }
        }
    }

    /// Begins to identify acks once the feature level has risen, or a reload has added leafnodes.
    fn update_ack_form(&mut self, replica: &Replica) {
        if self.identifies_acks || !ack_scope::identifies_acks(replica) {
            return;
        }
        self.identifies_acks = true;
        for id in Vec::from_iter(self.all.ids()) {
            if let Some((_, consumer)) = self.all.get_mut(id) {
                consumer.delivery.identify_acks();
            }
        }
    }

    fn get(&self, name: &str) -> Option<&Consumer> {
        Some(self.all.get(self.all.id(name)?)?.1)
    }

    /// A consumer's delivery. Its count of pending messages may be out of date; see [`Consumers::inspect`].
    pub fn delivery(&self, name: &str) -> Option<&Delivery> {
        self.get(name).map(|consumer| &consumer.delivery)
    }

    /// How often the stream's configuration has changed under this leader.
    pub(crate) fn config_changes(&self) -> u64 {
        self.config_changes
    }

    /// Takes the outcomes of the batches copied from sources since the last call.
    pub(crate) fn take_copied(&mut self) -> Vec<(String, Option<ApiError>)> {
        std::mem::take(&mut self.copied)
    }

    /// Applies the log's change events to the deliveries.
    pub(crate) fn follow(&mut self, replica: &Replica, events: Vec<ChangeEvent>) {
        if self.has_ended {
            return;
        }
        let mut out = Vec::new();
        self.with_machine(replica, |_, _| ());
        for event in events {
            match event {
                ChangeEvent::MessagesChanged => {}
                ChangeEvent::ConsumerChanged(name) => {
                    let before = self.pause_of(&name);
                    let is_wide = replica.read(|machine| {
                        let consumer = machine.consumers().get(&name);
                        consumer.is_some_and(|one| one.config.has_wildcards())
                    });
                    crate::blocking::run(is_wide && replica.is_large(), || {
                        self.open(replica, &name)
                    });
                    self.announce_pause(replica, &name, before, &mut out);
                }
                ChangeEvent::ConsumerDeleted(name) => self.close(replica, &name, &mut out),
                ChangeEvent::DeadLettersWaiting(name) => self.copy_dead_letters(name),
                ChangeEvent::BarrierCommitted(name, number) => {
                    if let Some(delivery) = self.wake_delivery(&name) {
                        delivery.barrier_committed(number);
                    }
                }
                ChangeEvent::ConfigUpdated => self.config_changes += 1,
                // A pause ends at a wall time, which now maps to a different stream time. Run every consumer to
                // recompute its deadline.
                ChangeEvent::ClockSet => self.all.ids().for_each(|id| self.ready.push(id)),
                ChangeEvent::Copied { source, stalled } => self.copied.push((source, stalled)),
                ChangeEvent::InterestChanged(name) => {
                    if let Some(id) = self.all.id(&name) {
                        self.check_push_interest(replica, id, replica.now_ns());
                    }
                }
            }
        }
        if !out.is_empty() {
            replica.env.bus.publish(&self.account, &out);
        }
    }

    fn open(&mut self, replica: &Replica, name: &str) {
        let now_ns = replica.now_ns();
        let Some(id) = self.with_machine(replica, |this, machine| {
            this.attach(replica, machine, name, now_ns)
        }) else {
            return;
        };
        let has_uncopied = replica.read(|machine| {
            let replicated = machine.consumers().get(name);
            replicated.is_some_and(|it| it.state.uncopied() > 0)
        });
        if has_uncopied {
            self.copy_dead_letters(name.to_owned());
        }
        self.watch_push_interest(replica, id);
        self.check_push_interest(replica, id, now_ns);
        self.ready.push(id);
    }

    fn close(&mut self, replica: &Replica, name: &str, out: &mut Vec<Outgoing>) {
        let Some(id) = self.all.id(name) else { return };
        let Some((_, mut consumer)) = self.all.remove(id) else {
            return;
        };
        if let Some(due_ns) = consumer.deadline_ns {
            self.deadlines.remove(&(due_ns, id));
        }
        if let Some(due_ns) = consumer.inactivity_check_ns {
            self.inactivity_checks.remove(&(due_ns, id));
        }
        if self.all.is_empty() {
            replica.read(|machine| machine.store().set_journaling(false));
        }
        self.reports.consumer_deleted(name);
        let mut actions = Vec::new();
        consumer.delivery.end(End::ConsumerDeleted, &mut actions);
        consumer.perform(replica, name, actions, out, &mut self.confirmations);
        out.push(crate::replica::advisory::consumer_deleted(replica, name));
        self.feed
            .unsubscribe(consumer.subscription, &consumer.filters);
    }

    /// Schedules a consumer for the next round, and returns its ID.
    fn wake(&mut self, name: &str) -> Option<u32> {
        self.all.id(name).inspect(|id| self.ready.push(*id))
    }

    fn wake_delivery(&mut self, name: &str) -> Option<&mut Delivery> {
        let id = self.wake(name)?;
        Some(&mut self.all.get_mut(id)?.1.delivery)
    }

    /// Restarts a consumer at `seq`, or after its ack floor if `seq` is 0. Returns the new start sequence, or `None` if
    /// there is no such consumer. Respond to the client with [`Consumers::confirm`].
    pub fn reset(
        &mut self,
        replica: &Replica,
        name: &str,
        seq: u64,
    ) -> Option<Result<u64, ApiError>> {
        let id = self.wake(name)?;
        if let Err(error) = self.check_no_dead_letters(name, "reset the consumer") {
            return Some(Err(error));
        }
        let now_ns = replica.now_ns();
        self.with_source(replica, id, |delivery, source| {
            let start = validate_reset(delivery.config(), delivery.state(), seq, source)?;
            delivery.reset(now_ns, start, source);
            delivery.skip_superseded(now_ns, source);
            Ok(start)
        })
    }

    /// Resumes a consumer that was kept for a mirror or source, at the first message that is not known to be stored there. If the
    /// requested configuration would start earlier, it resumes there instead.
    pub fn resume(&mut self, replica: &Replica, name: &str, asked: &ConsumerConfig) {
        let Some(id) = self.wake(name) else { return };
        let now_ns = replica.now_ns();
        self.with_source(replica, id, |delivery, source| {
            let next_seq = delivery.state().ack_floor().stream_seq + 1;
            let asked_seq = State::start(asked, source).map_or(next_seq, |state| state.next_seq());
            delivery.reset(now_ns, next_seq.min(asked_seq), source);
        });
    }

    /// Releases blocked keys, and returns how many. Respond to the client with [`Consumers::confirm`].
    pub fn release_keys(
        &mut self,
        replica: &Replica,
        name: &str,
        request: &ReleaseRequest,
    ) -> Result<u64, ApiError> {
        let now_ns = replica.now_ns();
        let released = self.wake(name).and_then(|id| {
            self.with_source(replica, id, |delivery, source| {
                delivery.release(now_ns, request.key.as_deref(), request.retry, source)
            })
        });
        released.unwrap_or(Err(ApiError::CONSUMER_NOT_FOUND))
    }

    /// Unpins the client of a priority group, so that another can be served. Returns `None` if there is no such
    /// consumer, and false if it has no such group.
    pub fn unpin(
        &mut self,
        replica: &Replica,
        name: &str,
        group: &str,
        out: &mut Vec<Outgoing>,
    ) -> Option<bool> {
        let (id, mut actions) = (self.wake(name)?, Vec::new());
        let is_known = self.all.get_mut(id)?.1.delivery.unpin(group, &mut actions);
        self.perform(replica, id, actions, out);
        Some(is_known)
    }

    /// Suspends deliveries and expiry of a consumer, which need not exist yet.
    pub(super) fn hold(&mut self, name: &str) {
        self.held.insert(name.to_owned());
    }

    /// Ends a hold, if there is one. The consumer's inactivity period starts now.
    pub(super) fn release(&mut self, name: &str, now_ns: i64) {
        if self.held.remove(name)
            && let Some(delivery) = self.wake_delivery(name)
        {
            delivery.mark_used(now_ns);
        }
    }

    pub(super) fn held(&self) -> &BTreeSet<String> {
        &self.held
    }

    /// A consumer's delivery for reporting: up to date, and without the pull requests whose client has gone.
    pub fn inspect(&mut self, replica: &Replica, name: &str) -> Option<&Delivery> {
        let id = self.all.id(name)?;
        if self.with_source(replica, id, |delivery, source| {
            delivery.drop_abandoned_pulls(source)
        })? {
            self.ready.push(id);
        }
        // What a client has been shown should survive a crash.
        if self.all.get(id)?.1.delivery.has_progress() {
            self.end_deferral();
        }
        Some(&self.all.get(id)?.1.delivery)
    }

    /// The next time at which a consumer's timer is due.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        if self.all.is_empty() || self.is_suspended() {
            return None;
        }
        let timers = [self.deadlines.first(), self.inactivity_checks.first()];
        let timers = timers.into_iter().flatten().map(|(due_ns, _)| *due_ns);
        let poll = (!self.polled.is_empty()).then_some(self.next_interest_poll_ns);
        let deadlines = timers.chain(poll).chain(self.deferred_until_ns);
        Some(deadlines.min().unwrap_or(i64::MAX))
    }

    /// Ends the waiting pull requests, unless they were handed over to the next leader.
    pub(crate) fn end(&mut self, replica: &Replica, why: End, out: &mut Vec<Outgoing>) {
        let (stream, mut actions) = (replica.config(), Vec::new());
        for id in Vec::from_iter(self.all.ids()) {
            if let Some((_, mut consumer)) = self.all.remove(id) {
                let why = match why {
                    End::LeadershipChange if self.is_handed_over() => continue,
                    End::LeadershipChange => handover::interruption(&consumer.delivery, &stream),
                    why => why,
                };
                consumer.delivery.end(why, &mut actions);
            }
        }
        for action in actions {
            if let Action::Status { to, headers, .. } = action {
                out.push(Outgoing::status(to, headers));
            }
        }
        if !std::mem::replace(&mut self.has_ended, true) {
            replica.read(|machine| machine.store().set_journaling(false));
        }
    }

    fn perform(
        &mut self,
        replica: &Replica,
        id: u32,
        actions: Vec<Action>,
        out: &mut Vec<Outgoing>,
    ) {
        if !actions.is_empty()
            && let Some((name, consumer)) = self.all.get(id)
        {
            consumer.perform(replica, name, actions, out, &mut self.confirmations);
        }
    }
}

impl Consumer {
    fn next_deadline(&self, now_ns: i64) -> Option<i64> {
        // Wake up at the end of a pause to publish its advisory, even if no client is waiting.
        let pause_ns = self
            .paused_until
            .map(|until| until.0.saturating_sub(self.delivery.wall_ns(0)));
        let deadlines = [self.delivery.next_deadline(), pause_ns];
        let due_ns = deadlines.into_iter().flatten().min()?;
        let has_slack =
            self.delivery.config().is_push() && due_ns.saturating_sub(now_ns) >= DISTANT_NS;
        Some(if has_slack {
            due_ns.saturating_add(TIMER_SLACK_NS - due_ns % TIMER_SLACK_NS)
        } else {
            due_ns
        })
    }
}
