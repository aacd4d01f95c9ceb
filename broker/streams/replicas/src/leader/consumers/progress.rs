//! Collects the consumers' progress for the log, at once or after the delay that each delivery allows.

use std::cell::LazyCell;

use jetstream::command::ConsumerProgress;
use jetstream::consumer::State;

use super::Consumers;
use crate::bus::Outgoing;
use crate::replica::Replica;

/// Progress for the log, and the clients to notify once it is there.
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
    /// Queues a message to be sent once the consumers' progress so far is committed.
    pub fn confirm(&mut self, message: Outgoing) {
        self.confirmations.push(message);
    }

    /// Makes the next [`Consumers::collect`] take all progress.
    pub(crate) fn end_deferral(&mut self) {
        self.deferred_until_ns = Some(i64::MIN);
    }

    /// Moves the progress that is due into `into`, to be proposed to the log.
    pub(crate) fn collect(&mut self, replica: &Replica, into: &mut Collected) {
        let now_ns = LazyCell::new(|| replica.now_ns());
        let retention = LazyCell::new(|| replica.read(|machine| machine.config().retention));
        let is_due = !self.confirmations.is_empty()
            || self.is_suspended()
            || self
                .deferred_until_ns
                .is_some_and(|due_ns| due_ns <= *now_ns);
        if is_due {
            self.deferred_until_ns = None;
            while let Some(id) = self.deferred.pop() {
                self.touched.push(id);
            }
        }
        while let Some(id) = self.touched.pop() {
            let Some((name, consumer)) = self.all.get_mut(id) else {
                continue;
            };
            if !is_due && let Some(delay_ns) = consumer.delivery.progress_delay_ns(*retention) {
                self.deferred.push(id);
                let due_ns = *now_ns + delay_ns;
                self.deferred_until_ns = Some(due_ns.min(self.deferred_until_ns.unwrap_or(due_ns)));
                continue;
            }
            while let Some(progress) = consumer.delivery.take_progress() {
                self.unapplied.push(id);
                into.progress.push(ConsumerProgress {
                    consumer: name.clone(),
                    progress,
                });
            }
        }
        into.confirmations.append(&mut self.confirmations);
    }

    /// The consumers whose replicated state is behind by the measure of `count`, each with the count that it has to
    /// reach. Their progress is no longer deferred.
    pub(crate) fn flush_unapplied(
        &mut self,
        replica: &Replica,
        count: fn(&State) -> u64,
    ) -> Vec<(String, u64)> {
        for id in self.touched.order.iter().chain(&self.deferred.order) {
            self.unapplied.push(*id);
        }
        let ids: Vec<u32> = std::iter::from_fn(|| self.unapplied.pop()).collect();
        let behind: Vec<_> = replica.read(|machine| {
            let behind = ids.into_iter().filter_map(|id| {
                let (name, consumer) = self.all.get(id)?;
                let live = consumer.delivery.state();
                let replicated = &machine.consumers().get(name)?.state;
                if replicated.steps() < live.steps() {
                    self.unapplied.push(id);
                }
                (count(replicated) < count(live)).then(|| (name.clone(), count(live)))
            });
            behind.collect()
        });
        if !behind.is_empty() {
            self.end_deferral();
        }
        behind
    }
}
