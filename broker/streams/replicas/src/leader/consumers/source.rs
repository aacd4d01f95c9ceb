//! Gives deliveries access to the stream, always together with the changes since their last access.
//!
//! The store's journal is drained under the same lock under which the store is then read. So pending counts are kept
//! incrementally and are exact.

use std::cell::RefCell;
use std::sync::Arc;

use budget::Purpose;
use jetstream::StreamMachine;
use jetstream::consumer::feed::Feed;
use jetstream::consumer::source::{Gaps, Reach, StoreSource};
use jetstream::consumer::{Action, Delivery, Issuer, Setup};
use messages::Filters;

use super::{Consumer, Consumers};
use crate::leader::pacing::Pacer;
use crate::replica::Replica;

impl Consumers {
    /// Runs `work` on the stream's state, after draining the store's journal into the feed.
    pub(super) fn with_machine<T>(
        &mut self,
        replica: &Replica,
        work: impl FnOnce(&mut Self, &StreamMachine) -> T,
    ) -> T {
        let mut caused = Vec::new();
        let result = replica.read(|machine| {
            self.drain(machine, &mut caused);
            work(self, machine)
        });
        if !caused.is_empty() {
            let mut out = Vec::new();
            for (id, actions) in caused {
                self.perform(replica, id, actions, &mut out);
            }
            replica.env.bus.publish(&self.account, &out);
        }
        result
    }

    /// Runs `work` on a delivery, after bringing the delivery up to date with the stream.
    pub(super) fn with_source<T>(
        &mut self,
        replica: &Replica,
        id: u32,
        work: impl FnOnce(&mut Delivery, &StoreSource<'_>) -> T,
    ) -> Option<T> {
        self.with_machine(replica, |this, machine| {
            let (_, consumer) = this.all.get_mut(id)?;
            let gaps = consumer.catch_up(&mut this.feed, replica, machine);
            let result = consumer.with_source(replica, &this.account, machine, gaps, work);
            consumer.report(&mut this.feed);
            this.touched.push(id);
            Some(result)
        })
    }

    pub(super) fn drain(&mut self, machine: &StreamMachine, caused: &mut Vec<(u32, Vec<Action>)>) {
        let purges = std::mem::take(&mut *self.mailbox.purges.lock());
        if self.all.is_empty() {
            return;
        }
        for (name, first_seq) in purges {
            if let Some(delivery) = self.wake_delivery(&name) {
                delivery.purged(first_seq);
            }
        }
        let journal = machine.store().take_journal();
        if journal.is_empty() {
            return;
        }
        let Some(changes) = journal.changes() else {
            return crate::blocking::run(true, || self.resync(machine, caused));
        };
        let wakeups = self.feed.record(changes);
        wakeups.run.iter().for_each(|id| self.ready.push(*id));
        for &id in &wakeups.read {
            let Some((_, consumer)) = self.all.get_mut(id) else {
                continue;
            };
            let (Some(news), _) = self.feed.read(&mut consumer.subscription) else {
                continue;
            };
            let mut actions = Vec::new();
            let source = unattended(machine, &consumer.filters);
            consumer.delivery.catch_up(&news, &source, &mut actions);
            consumer.memory.set(consumer.delivery.extra_bytes());
            if consumer.delivery.has_work() {
                self.ready.push(id);
            }
            caused.extend((!actions.is_empty()).then_some((id, actions)));
        }
        self.feed.trim(wakeups);
    }

    fn resync(&mut self, machine: &StreamMachine, caused: &mut Vec<(u32, Vec<Action>)>) {
        for id in Vec::from_iter(self.all.ids()) {
            let Some((_, consumer)) = self.all.get_mut(id) else {
                continue;
            };
            self.feed
                .skip(&mut consumer.subscription, machine.store().last_seq());
            let mut actions = Vec::new();
            let source = unattended(machine, &consumer.filters);
            consumer.delivery.resync(&source, &mut actions);
            self.ready.push(id);
            caused.extend((!actions.is_empty()).then_some((id, actions)));
        }
    }

    /// Starts the delivery of a replicated consumer, or gives it its new configuration.
    pub(super) fn attach(
        &mut self,
        replica: &Replica,
        machine: &StreamMachine,
        name: &str,
        now_ns: i64,
    ) -> Option<u32> {
        let (replicated, store) = (machine.consumers().get(name)?, machine.store());
        let config = Arc::new(replicated.config.clone());
        let filters = replicated.filters.clone();
        let offset_ns = machine.timeline().offset_ns();
        let paused_until = config
            .pause_until
            .filter(|until| until.0 > now_ns.saturating_add(offset_ns));
        let max_message_bytes = match u64::try_from(machine.config().max_msg_size) {
            Ok(max) if max > 0 => max,
            _ => replica.env.bus.max_payload(&self.account),
        };
        if self.all.is_empty() {
            store.set_journaling(true);
        }
        let former = self.all.id(name).and_then(|id| self.all.remove(id));
        // An updated consumer gets the ID that it just freed, so its timers stay valid.
        let id = self.all.next_id();
        let source = unattended(machine, &filters);
        let is_scheduled = replicated.scheduling.is_some();
        let subscribe =
            |feed: &mut Feed| feed.subscribe(id, &filters, is_scheduled, store.last_seq());
        let mut consumer = match former {
            Some((_, mut former)) => {
                self.feed.unsubscribe(former.subscription, &former.filters);
                former
                    .delivery
                    .update_config(now_ns, config, max_message_bytes, &source);
                Consumer {
                    subscription: subscribe(&mut self.feed),
                    filters,
                    paused_until,
                    ..former
                }
            }
            None => {
                let stream_id = &self.ack_scope.stream_id;
                let created_ns = replicated.created_ns;
                let setup = Setup {
                    stream: &self.ack_scope.stream_tokens,
                    consumer: name,
                    issuer: Issuer::new(stream_id, created_ns, offset_ns, &replicated.state),
                    config,
                    state: replicated.state.clone(),
                    max_message_bytes,
                };
                Consumer {
                    delivery: Delivery::new(setup, &source, now_ns),
                    subscription: subscribe(&mut self.feed),
                    filters,
                    paused_until,
                    pacer: Pacer::default(),
                    load: None,
                    last_cost: 0,
                    memory: replica.memory_share().holding(Purpose::Consumers),
                    lane_memory: None,
                    cost_since_read_ahead: 0,
                    deadline_ns: None,
                    inactivity_check_ns: None,
                    is_expiring: false,
                    interest: None,
                }
            }
        };
        if self.identifies_acks {
            consumer.delivery.identify_acks();
        }
        consumer.delivery.set_clock_offset(offset_ns);
        consumer.memory.set(consumer.delivery.extra_bytes());
        self.feed.set_interest(
            &mut consumer.subscription,
            false,
            consumer.delivery.has_unfinished(),
        );
        Some(self.all.insert(name.to_owned(), consumer))
    }
}

impl Consumer {
    /// Brings the delivery up to date with the stream. Returns the sequence ranges that it can skip when searching.
    pub(super) fn catch_up(
        &mut self,
        feed: &mut Feed,
        replica: &Replica,
        machine: &StreamMachine,
    ) -> Gaps {
        let delivery = &mut self.delivery;
        let (news, gaps) = feed.read(&mut self.subscription);
        if let Some(news) = news {
            let source = StoreSource {
                gaps,
                ..unattended(machine, &self.filters)
            };
            // This produces no actions, because removals of unacknowledged messages were handled when the journal was
            // drained.
            delivery.catch_up(&news, &source, &mut Vec::new());
        }
        delivery.set_clock_offset(machine.timeline().offset_ns());
        delivery.set_memory_pressure(replica.consumer_pressure().0);
        gaps
    }

    /// The stream must have stayed locked since [`Consumer::catch_up`].
    pub(super) fn with_source<T>(
        &mut self,
        replica: &Replica,
        account: &str,
        machine: &StreamMachine,
        gaps: Gaps,
        work: impl FnOnce(&mut Delivery, &StoreSource<'_>) -> T,
    ) -> T {
        // Cache the last lookup, because most runs send all messages to one subject.
        let latest = RefCell::new((Vec::new(), Reach::Nobody));
        let reach = |subject: &[u8]| {
            let mut latest = latest.borrow_mut();
            if latest.0 != subject {
                subject.clone_into(&mut latest.0);
                latest.1 = reach(replica, account, &self.pacer, subject);
            }
            latest.1
        };
        let source = StoreSource {
            gaps,
            reach: &reach,
            deadlines: machine.deadlines(|| replica.moment(machine)),
            ..unattended(machine, &self.filters)
        };
        work(&mut self.delivery, &source)
    }

    /// Reports the delivery's memory use, and registers which stream changes should wake it. Call it before the journal
    /// is next drained.
    pub(super) fn report(&mut self, feed: &mut Feed) {
        let delivery = &self.delivery;
        self.memory.set(delivery.extra_bytes());
        feed.set_interest(
            &mut self.subscription,
            delivery.is_wanted(),
            delivery.has_unfinished(),
        );
    }
}

/// A message source for operations that deliver nothing.
fn unattended<'a>(machine: &'a StreamMachine, filters: &'a Filters) -> StoreSource<'a> {
    StoreSource {
        store: machine.store(),
        timeline: machine.timeline(),
        deadlines: None,
        held: machine.held(),
        filters,
        gaps: Gaps::UNKNOWN,
        reach: &|_| Reach::Ready,
    }
}

fn reach(replica: &Replica, account: &str, pacer: &Pacer, subject: &[u8]) -> Reach {
    match std::str::from_utf8(subject)
        .ok()
        .filter(|subject| replica.env.bus.has_interest(account, subject))
    {
        None => Reach::Nobody,
        Some(subject) if pacer.must_wait(&replica.env, account, subject) => Reach::Congested,
        Some(_) => Reach::Ready,
    }
}
