//! Detects at once when a push consumer's deliver subject gains or loses subscribers.
//!
//! Clients create a consumer first and subscribe afterwards. The pending count in the create response must still be
//! right when delivery starts, so delivery cannot wait for the next poll of the bus.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::bus::WatchId;
use crate::env::Env;
use crate::replica::Replica;
use crate::replica::events::{ChangeEvent, Mailbox};

/// The watch over one consumer's deliver subject; ends when dropped.
pub struct InterestWatch {
    env: Arc<Env>,
    id: Option<WatchId>,
    subject: String,
    /// An event is queued and not handled yet. This keeps clients that subscribe and unsubscribe rapidly from flooding
    /// the event list.
    noted: Arc<AtomicBool>,
}

impl InterestWatch {
    /// Starts a watch, which queues an event for the consumer `name` when the interest in `subject` may have changed.
    pub(crate) fn open(
        replica: &Replica,
        mailbox: &Arc<Mailbox>,
        name: &str,
        subject: &str,
    ) -> InterestWatch {
        let noted = Arc::new(AtomicBool::new(false));
        let (mailbox, name, seen) = (mailbox.clone(), name.to_owned(), noted.clone());
        let watcher = move || {
            if !seen.swap(true, Ordering::AcqRel) {
                mailbox.post(ChangeEvent::InterestChanged(name.clone()));
            }
        };
        let bus = &replica.env.bus;
        InterestWatch {
            id: bus.watch_interest(&replica.account(), subject, Arc::new(watcher)),
            env: replica.env.clone(),
            subject: subject.to_owned(),
            noted,
        }
    }

    pub(crate) fn is_for(&self, subject: &str) -> bool {
        self.subject == subject
    }

    /// False if the bus reports no changes and has to be polled.
    pub(crate) fn is_supported(&self) -> bool {
        self.id.is_some()
    }

    /// Re-arms the watch. Call it before checking the interest.
    pub(crate) fn look(&self) {
        self.noted.store(false, Ordering::Release);
    }
}

impl Drop for InterestWatch {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.env.bus.unwatch_interest(id);
        }
    }
}
