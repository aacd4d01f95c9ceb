//! Deletes consumers that have passed their inactivity threshold.
//!
//! A consumer that can expire has one timer. Activity does not move it: a timer that fires early is
//! set again, so a busy consumer costs one check per threshold.

use std::sync::atomic::Ordering;

use jetstream::command::Action;
use jetstream::consumer::State;

use super::{Consumer, Consumers};
use crate::replica::Replica;

/// Timers handled in one round.
const MAX_CHECKS_PER_ROUND: usize = 256;
/// Delay before a deletion that had no effect is proposed again, in nanoseconds.
const DELETE_RETRY_NS: i64 = 1_000_000_000;
/// Consumers with waiting pull requests are checked at multiples of this, so that they share a
/// wake-up and a short threshold does not become a busy loop. Nanoseconds.
const WAITING_TICK_NS: i64 = 1_000_000_000;

impl Consumer {
    /// The time at which the consumer would expire if it were last used now; `None` if its timer already fires by then.
    pub(super) fn earlier_inactivity_check(&self, now_ns: i64) -> Option<i64> {
        let due_ns = now_ns.saturating_add(self.delivery.inactivity_timeout_ns()?);
        let is_earlier = self
            .inactivity_check_ns
            .is_none_or(|set_ns| due_ns < set_ns);
        (is_earlier && !self.is_expiring).then_some(due_ns)
    }
}

impl Consumers {
    pub(super) fn schedule_inactivity_check(&mut self, id: u32, due_ns: i64) {
        let Some((_, consumer)) = self.all.get_mut(id) else {
            return;
        };
        if let Some(old_ns) = consumer.inactivity_check_ns.replace(due_ns) {
            self.inactivity_checks.remove(&(old_ns, id));
        }
        self.inactivity_checks.insert((due_ns, id));
    }

    pub(super) fn delete_inactive(&mut self, replica: &Replica, now_ns: i64) {
        for _ in 0..MAX_CHECKS_PER_ROUND {
            let next = self.inactivity_checks.first();
            if next.is_none_or(|(due_ns, _)| *due_ns > now_ns) {
                return;
            }
            if let Some((_, id)) = self.inactivity_checks.pop_first()
                && let Some(next_ns) = self.check_inactivity(replica, id, now_ns)
            {
                self.schedule_inactivity_check(id, next_ns);
            }
        }
    }

    /// Proposes the deletion of a consumer if it is due. Returns when to check again.
    fn check_inactivity(&mut self, replica: &Replica, id: u32, now_ns: i64) -> Option<i64> {
        self.check_push_interest(replica, id, now_ns);
        let since = self.with_source(replica, id, |delivery, source| {
            delivery.inactive_since(source)
        })?;
        let (name, consumer) = self.all.get_mut(id)?;
        consumer.inactivity_check_ns = None;
        consumer.is_expiring = false;
        if self.held.contains(name) {
            return None;
        }
        let timeout_ns = consumer.delivery.inactivity_timeout_ns()?;
        let opened_ns = replica.env.opened_ns.load(Ordering::Relaxed);
        let Some(since_ns) = since.filter(|_| opened_ns != i64::MAX) else {
            consumer.delivery.mark_used(now_ns);
            let next_ns = now_ns.saturating_add(timeout_ns.max(WAITING_TICK_NS));
            return Some(next_ns - next_ns % WAITING_TICK_NS);
        };
        let expiry_ns = since_ns.max(opened_ns).saturating_add(timeout_ns);
        if expiry_ns > now_ns {
            return Some(expiry_ns);
        }
        let state = consumer.delivery.state();
        let has_detached = |state: &State| state.detached().is_some_and(|it| it.has_messages());
        let has_expired = replica.read(|machine| {
            let replicated = machine.consumers().get(name);
            replicated.is_some_and(|it| has_detached(&it.state))
        });
        if state.uncopied() > 0 || has_detached(state) || has_expired {
            return Some(now_ns + DELETE_RETRY_NS);
        }
        consumer.is_expiring = true;
        let name = name.to_owned();
        replica.propose(Action::DeleteConsumer { name }, None).ok();
        Some(now_ns + DELETE_RETRY_NS)
    }
}
