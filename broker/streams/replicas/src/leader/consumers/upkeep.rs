//! Periodic work for deliveries: deadlines and changes of interest.

use jetstream::consumer::ConsumerConfig;

use super::super::interest::InterestWatch;
use super::Consumers;
use crate::replica::Replica;

/// Interval between polls of interest that no watch reports, in nanoseconds.
const INTEREST_POLL_NS: i64 = 250_000_000;

impl Consumers {
    pub(super) fn check_time(&mut self, replica: &Replica, now_ns: i64) {
        while let Some((due_ns, _)) = self.deadlines.first()
            && *due_ns <= now_ns
            && let Some((_, id)) = self.deadlines.pop_first()
        {
            if let Some((_, consumer)) = self.all.get_mut(id) {
                consumer.deadline_ns = None;
            }
            self.ready.push(id);
        }
        if now_ns >= self.next_interest_poll_ns {
            self.next_interest_poll_ns = now_ns + INTEREST_POLL_NS;
            for id in std::mem::take(&mut self.polled) {
                self.check_push_interest(replica, id, now_ns);
            }
        }
        self.delete_inactive(replica, now_ns);
    }

    pub(super) fn watch_push_interest(&mut self, replica: &Replica, id: u32) {
        let Some((name, consumer)) = self.all.get_mut(id) else {
            return;
        };
        let config = consumer.delivery.config().clone();
        let subject = &config.deliver_subject;
        let watched = consumer.interest.as_ref();
        if config.is_push() && !watched.is_some_and(|watch| watch.is_for(subject)) {
            consumer.interest = Some(InterestWatch::open(replica, &self.mailbox, name, subject));
        }
    }

    pub(super) fn check_push_interest(&mut self, replica: &Replica, id: u32, now_ns: i64) {
        let Some((_, consumer)) = self.all.get_mut(id) else {
            return;
        };
        let config = consumer.delivery.config().clone();
        if !config.is_push() {
            return;
        }
        match &consumer.interest {
            Some(watch) if watch.is_supported() => watch.look(),
            _ => {
                self.polled.insert(id);
            }
        }
        let interest = has_reader(replica, &config);
        let was_bound = consumer.delivery.live_info().push_bound;
        consumer.delivery.set_push_interest(now_ns, interest);
        if interest != was_bound {
            self.ready.push(id);
        }
    }
}

/// Whether a push consumer's deliver subject has a subscriber, in the consumer's queue group if it has one. Wildcard
/// subscribers and those outside the group do not count, because they would use up the messages while the real clients
/// are away.
fn has_reader(replica: &Replica, config: &ConsumerConfig) -> bool {
    let group = (!config.deliver_group.is_empty()).then_some(config.deliver_group.as_str());
    let (account, bus) = (replica.account(), &replica.env.bus);
    bus.has_subscriber(&account, &config.deliver_subject, group)
}
