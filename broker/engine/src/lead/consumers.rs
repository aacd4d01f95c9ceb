//! The live deliveries of a led stream's consumers.

mod actions;
mod inactivity;
mod pauses;
mod requests;
mod upkeep;

pub(super) use requests::nobody_listens;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jetstream::command::ConsumerProgress;
use jetstream::consumer::delivery::Step;
use jetstream::consumer::source::StoreSource;
use jetstream::consumer::{Action, ConsumerConfig, Delivery, End, Setup, State, validate_reset};
use jetstream::timestamp::Timestamp;
use jetstream::{ApiError, StreamMachine};
use messages::Filters;

use super::LiveEvent;
use super::interest::InterestWatch;
use crate::asset::Asset;
use crate::bus::Outgoing;

/// Pause before a message that could not be read is tried again, in nanoseconds.
const READ_RETRY_NS: i64 = 100_000_000;
/// Deliveries that run in one round.
const MAX_RUNS_PER_ROUND: usize = 256;

/// All deliveries of the stream, and which of them have something to do.
#[derive(Default)]
pub struct Consumers {
    by_name: BTreeMap<String, Consumer>,
    ready: BTreeSet<String>,
    /// Consumers that may have progress to be collected.
    touched: BTreeSet<String>,
    deadlines: BTreeSet<(i64, String)>,
    /// Consumers that clients have asked for messages, until the other replicas know who still waits.
    pub(super) asked: BTreeSet<String>,
    /// Those where somebody waited then.
    pub(super) with_readers: BTreeSet<String>,
    /// Confirmations of acknowledgements and resets, due when the progress collected with them is committed.
    confirmations: Vec<Outgoing>,
    /// Consumers that do not deliver until a request that creates or updates them is answered.
    held: BTreeSet<String>,
    /// Push consumers whose interest is polled once at `next_interest_poll_ns`.
    polled: BTreeSet<String>,
    next_interest_poll_ns: i64,
    /// When to check whether a consumer has passed its inactivity threshold.
    inactivity_checks: BTreeSet<(i64, String)>,
    config_changes: u64,
    /// Outcomes of copying, for whoever copies.
    copied: Vec<(String, Option<ApiError>)>,
    /// The leadership is over: what clients still send here is for the next leader.
    has_ended: bool,
}

/// What a round leaves to be done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rest {
    Nothing,
    More,
    /// There is more, once it is certain that no other replica leads: that one would know of
    /// acknowledgements for what seems overdue here.
    Unconfirmed,
}

struct Consumer {
    delivery: Delivery,
    filters: Filters,
    deadline_ns: Option<i64>,
    /// Its entry in `inactivity_checks`.
    inactivity_check_ns: Option<i64>,
    /// Its deletion for inactivity has been proposed.
    is_expiring: bool,
    /// The end of a pause that is not told yet.
    paused_until: Option<Timestamp>,
    /// Watches the deliver subject of a push consumer.
    interest: Option<InterestWatch>,
}

/// Progress for the log, and whom to tell once it is in there.
#[derive(Default)]
pub struct Collected {
    pub progress: Vec<ConsumerProgress>,
    pub confirmations: Vec<Outgoing>,
}

impl Collected {
    pub fn is_empty(&self) -> bool {
        self.progress.is_empty() && self.confirmations.is_empty()
    }
}

impl Consumers {
    /// Begins with the consumers the stream has.
    pub fn load(&mut self, asset: &Asset) {
        let names: Vec<String> =
            asset.read(|machine| machine.consumers().keys().cloned().collect());
        for name in names {
            self.open(asset, &name);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub fn delivery(&self, name: &str) -> Option<&Delivery> {
        self.by_name.get(name).map(|consumer| &consumer.delivery)
    }

    /// How many deliveries are over, by consumer.
    pub fn finished(&self) -> Vec<(String, u64)> {
        let consumers = self.by_name.iter();
        let finished = consumers.map(|(name, one)| (name.clone(), one.delivery.state().finished()));
        finished.collect()
    }

    /// How often the stream's configuration has changed under this leader.
    pub fn config_changes(&self) -> u64 {
        self.config_changes
    }

    /// What came of stretches of sources since the last call.
    pub fn take_copied(&mut self) -> Vec<(String, Option<ApiError>)> {
        std::mem::take(&mut self.copied)
    }

    /// Brings the deliveries up to date with what the log changed.
    pub fn follow(&mut self, asset: &Asset, events: Vec<LiveEvent>) {
        let mut out = Vec::new();
        let mut grown: Option<(u64, u64)> = None;
        for event in events {
            match event {
                LiveEvent::NewMessages {
                    first_seq,
                    last_seq,
                } => {
                    let first = grown.map_or(first_seq, |(first, _)| first);
                    grown = Some((first, last_seq));
                }
                LiveEvent::Removed(range) => {
                    self.grow(asset, grown.take());
                    self.removed(asset, range, &mut out);
                }
                LiveEvent::ConsumersPurged(told) => {
                    self.grow(asset, grown.take());
                    self.purged(asset, &told);
                }
                LiveEvent::ConsumerChanged(name) => {
                    let before = self.pause_of(&name);
                    self.open(asset, &name);
                    self.tell_pause(asset, &name, before, &mut out);
                }
                LiveEvent::ConsumerDeleted(name) => self.close(asset, &name, &mut out),
                LiveEvent::ConfigUpdated => self.config_changes += 1,
                LiveEvent::Copied { source, stalled } => self.copied.push((source, stalled)),
                LiveEvent::InterestChanged(name) => {
                    self.check_push_interest(asset, &name, asset.now_ns());
                }
            }
        }
        self.grow(asset, grown);
        if !out.is_empty() {
            asset.env.bus.publish(&asset.account(), &out);
        }
    }

    fn open(&mut self, asset: &Asset, name: &str) {
        let now_ns = asset.now_ns();
        asset.read(|machine| {
            let Some(replicated) = machine.consumers().get(name) else {
                return;
            };
            let config = Arc::new(replicated.config.clone());
            let filters = replicated.filters.clone();
            let max_message_bytes = max_message_bytes(asset, machine);
            let interest = |subject: &[u8]| has_interest(asset, subject);
            let source = StoreSource {
                store: machine.store(),
                filters: &filters,
                interest: &interest,
            };
            if let Some(existing) = self.by_name.get_mut(name) {
                existing
                    .delivery
                    .update_config(config, max_message_bytes, &source);
                existing.filters = filters;
            } else {
                let setup = Setup {
                    stream: &machine.config().name,
                    consumer: name,
                    config,
                    state: replicated.state.clone(),
                    max_message_bytes,
                };
                let delivery = Delivery::new(setup, &source, now_ns);
                let consumer = Consumer {
                    delivery,
                    filters,
                    deadline_ns: None,
                    inactivity_check_ns: None,
                    is_expiring: false,
                    paused_until: None,
                    interest: None,
                };
                self.by_name.insert(name.to_owned(), consumer);
            }
            if let Some(consumer) = self.by_name.get_mut(name) {
                let until = consumer.delivery.config().pause_until;
                consumer.paused_until = until.filter(|until| until.0 > now_ns);
            }
        });
        self.watch_push_interest(asset, name);
        self.check_push_interest(asset, name, now_ns);
        self.ready.insert(name.to_owned());
    }

    fn close(&mut self, asset: &Asset, name: &str, out: &mut Vec<Outgoing>) {
        self.ready.remove(name);
        if let Some(mut consumer) = self.by_name.remove(name) {
            if let Some(due_ns) = consumer.deadline_ns {
                self.deadlines.remove(&(due_ns, name.to_owned()));
            }
            if let Some(due_ns) = consumer.inactivity_check_ns {
                self.inactivity_checks.remove(&(due_ns, name.to_owned()));
            }
            let mut actions = Vec::new();
            consumer.delivery.end(End::ConsumerDeleted, &mut actions);
            actions::perform(
                asset,
                &consumer.delivery,
                name,
                actions,
                out,
                &mut self.confirmations,
            );
            out.push(crate::advisory::consumer_deleted(asset, name));
        }
    }

    fn grow(&mut self, asset: &Asset, grown: Option<(u64, u64)>) {
        let Some((first_seq, last_seq)) = grown else {
            return;
        };
        asset.read(|machine| {
            // The stream may have grown further since: counting goes to its end, once.
            let end_seq = machine.store().last_seq().max(last_seq);
            for (name, consumer) in &mut self.by_name {
                let delivery = &consumer.delivery;
                let news = delivery.counted_to() + 1;
                let first_seq = first_seq.max(news).max(delivery.state().next_seq());
                // Some may have been too large to stay, or were replaced at once.
                let matching = machine.store().count_matching(&consumer.filters, first_seq);
                consumer.delivery.new_messages(end_seq, matching);
                if matching > 0 {
                    self.ready.insert(name.clone());
                }
            }
        });
    }

    fn removed(
        &mut self,
        asset: &Asset,
        range: std::ops::RangeInclusive<u64>,
        out: &mut Vec<Outgoing>,
    ) {
        let names: Vec<String> = self.by_name.keys().cloned().collect();
        for name in names {
            let mut actions = Vec::new();
            let is_affected = self.with_source(asset, &name, |consumer, source| {
                let seen = consumer.delivery.state();
                let is_behind = *range.end() >= seen.next_seq();
                let is_pending = seen.pending().range(range.clone()).next().is_some();
                let is_exhausted = seen.exhausted().range(range.clone()).next().is_some();
                if !is_behind && !is_pending && !is_exhausted {
                    return false;
                }
                let delivery = &mut consumer.delivery;
                delivery.messages_removed(range.clone(), source, &mut actions);
                true
            });
            self.perform(asset, &name, actions, out);
            if is_affected == Some(true) {
                // It may have counted messages whose arrival it has not heard of yet and will not take for news.
                self.ready.insert(name);
            }
        }
    }

    fn purged(&mut self, asset: &Asset, told: &[(String, u64)]) {
        for (name, first_seq) in told {
            self.with_source(asset, name, |consumer, source| {
                consumer.delivery.purged(*first_seq, source);
            });
            self.ready.insert(name.clone());
        }
    }

    /// Starts a consumer again at `seq`, or after its ack floor if that is 0. Returns where it
    /// starts; `None` if there is no such consumer. Say so to the client with
    /// [`Consumers::confirm`].
    pub fn reset(&mut self, asset: &Asset, name: &str, seq: u64) -> Option<Result<u64, ApiError>> {
        let start = self.with_source(asset, name, |consumer, source| {
            let delivery = &mut consumer.delivery;
            let start = validate_reset(delivery.config(), delivery.state(), seq, source)?;
            delivery.reset(start, source);
            Ok(start)
        });
        self.ready.insert(name.to_owned());
        start
    }

    /// Has a consumer that was kept for a mirror or source go on with the first message that is not known to
    /// be stored there, or with an earlier one where the consumer that is asked for now would start.
    pub fn resume(&mut self, asset: &Asset, name: &str, asked: &ConsumerConfig) {
        self.with_source(asset, name, |consumer, source| {
            let delivery = &mut consumer.delivery;
            let next_seq = delivery.state().ack_floor().stream_seq + 1;
            let asked_seq = State::start(asked, source).map_or(next_seq, |state| state.next_seq());
            delivery.reset(next_seq.min(asked_seq), source);
        });
        self.ready.insert(name.to_owned());
    }

    /// Lets another client of a priority group be served. `None` if there is no such consumer,
    /// false if it has no such group.
    pub fn unpin(
        &mut self,
        asset: &Asset,
        name: &str,
        group: &str,
        out: &mut Vec<Outgoing>,
    ) -> Option<bool> {
        let consumer = self.by_name.get_mut(name)?;
        let mut actions = Vec::new();
        let is_known = consumer.delivery.unpin(group, &mut actions);
        self.perform(asset, name, actions, out);
        self.ready.insert(name.to_owned());
        Some(is_known)
    }

    /// Suspends deliveries and expiry of a consumer, which need not exist yet.
    pub(super) fn hold(&mut self, name: &str) {
        self.held.insert(name.to_owned());
    }

    /// Ends a hold, if there is one. The consumer's inactivity period starts now.
    pub(super) fn release(&mut self, name: &str, now_ns: i64) {
        if self.held.remove(name)
            && let Some(consumer) = self.by_name.get_mut(name)
        {
            consumer.delivery.mark_used(now_ns);
            self.ready.insert(name.to_owned());
        }
    }

    pub(super) fn held(&self) -> &BTreeSet<String> {
        &self.held
    }

    /// A consumer's delivery for reporting, without the pull requests whose client has gone.
    pub fn inspect(&mut self, asset: &Asset, name: &str) -> Option<&Delivery> {
        let has_pulls = self.delivery(name)?.waiting().next().is_some();
        if has_pulls
            && self.with_source(asset, name, |consumer, source| {
                consumer.delivery.drop_abandoned_pulls(source)
            })?
        {
            self.ready.insert(name.to_owned());
        }
        self.delivery(name)
    }

    /// Sends a message once all that happened so far is committed.
    pub fn confirm(&mut self, message: Outgoing) {
        self.confirmations.push(message);
    }

    /// Runs the deliveries that have something to do.
    pub fn run(&mut self, asset: &Asset, out: &mut Vec<Outgoing>) -> Rest {
        let now_ns = asset.now_ns();
        self.check_time(asset, now_ns);
        if self.ready.is_empty() {
            return Rest::Nothing;
        }
        let lease = asset.lease();
        for _ in 0..MAX_RUNS_PER_ROUND {
            if !lease.holds() {
                return Rest::Unconfirmed;
            }
            let Some(name) = self.ready.pop_first() else {
                return Rest::Nothing;
            };
            if !self.held.contains(&name) {
                self.run_one(asset, &name, now_ns, out);
            }
        }
        Rest::More
    }

    fn run_one(&mut self, asset: &Asset, name: &str, now_ns: i64, out: &mut Vec<Outgoing>) {
        let mut actions = Vec::new();
        let mut again = false;
        let outcome = self.with_source(asset, name, |consumer, source| {
            consumer.delivery.run(now_ns, source, &mut actions)
        });
        let mut retry_ns = None;
        match outcome {
            Some(Ok(Step::More)) => again = true,
            Some(Err(error)) => {
                match error {
                    messages::Error::Damaged { seq } => crate::repair::request(asset, seq),
                    messages::Error::Archived { seq } => crate::archive::request(asset, seq),
                    _ => {}
                }
                retry_ns = Some(now_ns + READ_RETRY_NS);
            }
            Some(Ok(Step::Idle)) | None => {}
        }
        self.perform(asset, name, actions, out);
        self.tell_end_of_pause(asset, name, now_ns, out);
        let Some(consumer) = self.by_name.get_mut(name) else {
            return;
        };
        let due_ns = retry_ns.or_else(|| consumer.delivery.next_deadline());
        if due_ns != consumer.deadline_ns {
            if let Some(old_ns) = consumer.deadline_ns {
                self.deadlines.remove(&(old_ns, name.to_owned()));
            }
            if let Some(due_ns) = due_ns {
                self.deadlines.insert((due_ns, name.to_owned()));
            }
            consumer.deadline_ns = due_ns;
        }
        if let Some(due_ns) = consumer.earlier_inactivity_check(now_ns) {
            self.schedule_inactivity_check(name, due_ns);
        }
        if again {
            self.ready.insert(name.to_owned());
        }
    }

    /// Moves progress out, for one command.
    pub fn collect(&mut self, into: &mut Collected) {
        while let Some(name) = self.touched.pop_first() {
            let Some(consumer) = self.by_name.get_mut(&name) else {
                continue;
            };
            while let Some(progress) = consumer.delivery.take_progress() {
                into.progress.push(ConsumerProgress {
                    consumer: name.clone(),
                    progress,
                });
            }
        }
        into.confirmations.append(&mut self.confirmations);
    }

    /// When there is work even if nothing arrives.
    pub fn next_deadline(&self) -> Option<i64> {
        if self.is_empty() {
            return None;
        }
        let timers = [self.deadlines.first(), self.inactivity_checks.first()];
        let timers = timers.into_iter().flatten().map(|(due_ns, _)| *due_ns);
        let poll = (!self.polled.is_empty()).then_some(self.next_interest_poll_ns);
        Some(timers.chain(poll).min().unwrap_or(i64::MAX))
    }

    /// Says goodbye to waiting clients.
    pub fn end(&mut self, why: End, out: &mut Vec<Outgoing>) {
        for consumer in self.by_name.values_mut() {
            let mut actions = Vec::new();
            consumer.delivery.end(why, &mut actions);
            for action in actions {
                if let Action::Status { to, headers, .. } = action {
                    out.push(Outgoing {
                        headers,
                        ..Outgoing::new(to, "")
                    });
                }
            }
        }
        self.by_name.clear();
        self.has_ended = true;
    }

    fn with_source<T>(
        &mut self,
        asset: &Asset,
        name: &str,
        work: impl FnOnce(&mut Consumer, &StoreSource<'_>) -> T,
    ) -> Option<T> {
        let consumer = self.by_name.get_mut(name)?;
        if !self.touched.contains(name) {
            self.touched.insert(name.to_owned());
        }
        let filters = consumer.filters.clone();
        let interest = |subject: &[u8]| has_interest(asset, subject);
        Some(asset.read(|machine| {
            let source = StoreSource {
                store: machine.store(),
                filters: &filters,
                interest: &interest,
            };
            work(consumer, &source)
        }))
    }

    fn perform(
        &mut self,
        asset: &Asset,
        name: &str,
        actions: Vec<Action>,
        out: &mut Vec<Outgoing>,
    ) {
        if let Some(consumer) = self.by_name.get(name) {
            actions::perform(
                asset,
                &consumer.delivery,
                name,
                actions,
                out,
                &mut self.confirmations,
            );
        }
    }
}

fn has_interest(asset: &Asset, subject: &[u8]) -> bool {
    let account = asset.account();
    std::str::from_utf8(subject).is_ok_and(|subject| asset.env.bus.has_interest(&account, subject))
}

/// Largest message that the stream can get.
fn max_message_bytes(asset: &Asset, machine: &StreamMachine) -> u64 {
    match u64::try_from(machine.config().max_msg_size) {
        Ok(max) if max > 0 => max,
        _ => asset.env.bus.max_payload(&asset.account()),
    }
}
