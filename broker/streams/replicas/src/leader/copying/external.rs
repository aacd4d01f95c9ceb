//! Extra handling for origins in another domain or account: a watch on the link to them, and the removal of the
//! consumers that they keep.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jetstream::copier::{Copier, Setup};

use super::schedule::Waker;
use super::{api_request, without_domain};
use crate::bus::{Bus, WatchId};
use crate::replica::Replica;

/// The maximum number of consumers whose deletion waits for the link to their origin. The oldest are dropped beyond it.
const MAX_RETIRED: usize = 1024;
/// Time between two attempts to delete those consumers, in nanoseconds.
const RELEASE_AGAIN_NS: i64 = 1_000_000_000;

/// Watches whether an origin's API has a responder. The watch ends when this is dropped.
pub(super) struct Reachability {
    bus: Arc<dyn Bus>,
    id: Option<WatchId>,
    account: String,
    subject: String,
    has_changed: Arc<AtomicBool>,
    is_reachable: bool,
}

impl Reachability {
    pub(super) fn watch(replica: &Replica, setup: &Setup, waker: Waker) -> Reachability {
        let (bus, account) = (replica.env.bus.clone(), setup.account.clone());
        let subject = without_domain(&setup.domain, setup.request_subject());
        let has_changed = Arc::new(AtomicBool::new(false));
        let flag = has_changed.clone();
        let watcher = move || {
            flag.store(true, Ordering::Release);
            waker.wake();
        };
        Reachability {
            id: bus.watch_interest(&account, &subject, Arc::new(watcher)),
            is_reachable: bus.has_interest(&account, &subject),
            bus,
            account,
            subject,
            has_changed,
        }
    }

    /// Returns `Some(false)` when the last path to the origin was lost, and `Some(true)` when there may be a new path.
    pub(super) fn take_change(&mut self) -> Option<bool> {
        if !self.has_changed.swap(false, Ordering::AcqRel) {
            return None;
        }
        let was_reachable = self.is_reachable;
        self.is_reachable = self.bus.has_interest(&self.account, &self.subject);
        (was_reachable || self.is_reachable).then_some(self.is_reachable)
    }
}

impl Drop for Reachability {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.bus.unwatch_interest(id);
        }
    }
}

/// External origins that this stream no longer copies. Their consumers must be deleted from here: an origin with
/// `workqueue` or `interest` retention keeps messages for the consumer, and cannot see that the mirror or source is
/// gone.
#[derive(Default)]
pub(super) struct Retired {
    setups: Vec<Setup>,
    due_ns: i64,
}

impl Retired {
    pub(super) fn is_empty(&self) -> bool {
        self.setups.is_empty()
    }

    pub(super) fn next_deadline(&self) -> Option<i64> {
        (!self.is_empty()).then_some(self.due_ns)
    }

    pub(super) fn add(&mut self, setup: &Setup) {
        if !setup.is_external() || setup.source.consumer.is_some() {
            return;
        }
        if self.setups.len() == MAX_RETIRED {
            self.setups.remove(0);
        }
        self.setups.push(setup.clone());
        self.due_ns = 0;
    }

    /// Deletes the consumers that none of the `current` copiers needs, as far as their origins can be reached.
    pub(super) fn release(&mut self, replica: &Replica, current: &[&Copier]) {
        let now_ns = replica.now_ns();
        if now_ns < self.due_ns {
            return;
        }
        self.due_ns = now_ns.saturating_add(RELEASE_AGAIN_NS);
        self.setups.retain(|setup| {
            let (origin, name) = (&setup.source.name, setup.consumer_name());
            let mut successors = current.iter().filter(|copier| {
                let other = copier.setup();
                other.source.name == *origin && other.api_subject("") == setup.api_subject("")
            });
            if successors
                .clone()
                .any(|copier| copier.setup().consumer_name() == name)
            {
                return false;
            }
            // Keep the old consumer until the consumers that replace it exist, so that the origin keeps retaining the
            // messages.
            if successors.any(|copier| copier.deliver_subject().is_none()) {
                return true;
            }
            let subject = setup.api_subject(&format!("CONSUMER.DELETE.{origin}.{name}"));
            let request = api_request(&setup.domain, subject, format!("$JSC.R.{name}"), "");
            let missed = replica.env.bus.deliver(&setup.account, &[request]);
            !missed.is_empty()
        });
    }
}
