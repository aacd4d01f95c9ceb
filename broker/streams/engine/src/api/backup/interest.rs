//! Watches whether a backup's deliver subject has a subscriber.

use std::sync::Arc;
use std::time::Duration;

use replicas::bus::{Bus, WatchId};
use tokio::sync::Notify;

/// The poll interval, for a bus that does not report changes of interest.
const POLL: Duration = Duration::from_millis(500);

pub(crate) struct Interest {
    bus: Arc<dyn Bus>,
    account: String,
    subject: String,
    changed: Arc<Notify>,
    watch: Option<WatchId>,
}

impl Interest {
    pub(crate) fn watch(bus: &Arc<dyn Bus>, account: &str, subject: &str) -> Self {
        let changed = Arc::new(Notify::new());
        let notified = changed.clone();
        let watcher = Arc::new(move || notified.notify_one());
        Interest {
            watch: bus.watch_interest(account, subject, watcher),
            bus: bus.clone(),
            account: account.to_owned(),
            subject: subject.to_owned(),
            changed,
        }
    }

    /// Waits until exactly this subject has a subscriber. Wildcards do not count, because clients have matching ones
    /// before they are ready.
    pub(crate) async fn begins(&self) {
        while !self.bus.has_literal_interest(&self.account, &self.subject) {
            self.look_again().await;
        }
    }

    /// Returns once the last subscriber is gone.
    pub(crate) async fn ends(&self) {
        while self.bus.has_interest(&self.account, &self.subject) {
            self.look_again().await;
        }
    }

    async fn look_again(&self) {
        // After a notification or a timeout alike, the caller checks again.
        tokio::time::timeout(POLL, self.changed.notified())
            .await
            .ok();
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        if let Some(watch) = self.watch {
            self.bus.unwatch_interest(watch);
        }
    }
}
