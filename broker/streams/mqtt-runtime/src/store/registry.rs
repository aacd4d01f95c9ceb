//! The running session stores, as other tasks reach them, and what they report.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mqtt::limits::Stats;
use mqtt::store::Listing;
use parking_lot::Mutex;
use replicas::replica::Replica;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// Further listings, or further deletions, are refused.
pub(super) const MAX_QUEUED_REQUESTS: usize = 4;
/// The minimum time between two warnings about an account's limits.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// A part of a client ID, and where to send the sessions that match it.
pub(super) type ListingRequest = (String, oneshot::Sender<Listing>);
/// A client ID, and where to send whether it had a session.
pub(super) type DeletionRequest = (String, oneshot::Sender<bool>);

/// By the group of their stream.
#[derive(Default)]
pub(super) struct Registry(Mutex<BTreeMap<u64, Arc<Handle>>>);

/// The interface of a running store for other tasks.
pub(super) struct Handle {
    pub account: String,
    pub listings: mpsc::Sender<ListingRequest>,
    /// `None` for a legacy store.
    pub deletions: Option<mpsc::Sender<DeletionRequest>>,
    /// `None` until its first round.
    stats: Mutex<Option<Stats>>,
    counts: Mutex<Option<Counts>>,
}

/// The statistics that come from the stream, and not from the store's memory.
#[derive(Clone, Copy)]
pub(super) struct Counts {
    pub queued_messages: u64,
    pub retained_messages: u64,
    pub backlog_bytes: u64,
}

impl Counts {
    pub(super) fn add_to(self, stats: Stats) -> Stats {
        Stats {
            queued_messages: self.queued_messages,
            retained_messages: self.retained_messages,
            backlog_bytes: self.backlog_bytes,
            ..stats
        }
    }
}

impl Handle {
    pub(super) fn stats(&self) -> Option<Stats> {
        let stats = (*self.stats.lock())?;
        let counts = *self.counts.lock();
        Some(counts.map_or(stats, |counts| counts.add_to(stats)))
    }

    pub(super) fn set_counts(&self, counts: Counts) {
        *self.counts.lock() = Some(counts);
    }
}

/// The options that make a store refuse each of these.
pub(super) struct LimitNames {
    pub sessions: &'static str,
    pub publishes: &'static str,
    pub retained: &'static str,
}

impl Registry {
    pub(super) fn get(&self, group: u64) -> Option<Arc<Handle>> {
        self.0.lock().get(&group).cloned()
    }

    /// Ordered by account.
    pub(super) fn stats(&self) -> Vec<(String, Stats)> {
        let stores = self.0.lock();
        let stats = stores
            .values()
            .filter_map(|it| Some((it.account.clone(), it.stats()?)));
        Vec::from_iter(BTreeMap::from_iter(stats))
    }

    pub(super) fn register<'a>(
        &'a self,
        replica: &'a Replica,
        limit_names: LimitNames,
        listings: mpsc::Sender<ListingRequest>,
        deletions: Option<mpsc::Sender<DeletionRequest>>,
    ) -> Registration<'a> {
        let group = replica.id();
        let handle = Arc::new(Handle {
            account: replica.account(),
            listings,
            deletions,
            stats: Mutex::default(),
            counts: Mutex::default(),
        });
        self.0.lock().insert(group, handle.clone());
        Registration {
            registry: self,
            replica,
            group,
            handle,
            limit_names,
            logged: [0; 6],
            warned_at: None,
        }
    }
}

/// Removes a store from the [`Registry`] when it is dropped, unless a newer one has replaced it.
pub(super) struct Registration<'a> {
    registry: &'a Registry,
    replica: &'a Replica,
    group: u64,
    handle: Arc<Handle>,
    limit_names: LimitNames,
    /// The refusals of each kind that warnings have covered.
    logged: [u64; 6],
    warned_at: Option<Instant>,
}

impl Registration<'_> {
    pub(super) fn handle(&self) -> Arc<Handle> {
        self.handle.clone()
    }

    /// Publishes the statistics of a committed round, and reports its refusals.
    pub(super) fn report(&mut self, stats: Stats) {
        self.warn(&stats);
        let before = self.handle.stats.lock().replace(stats);
        let refused = refusals(&stats).saturating_sub(before.as_ref().map_or(0, refusals));
        if refused > 0 {
            (self.replica.memory_share()).refuse(budget::Reason::MqttStore, refused as usize);
        }
    }

    /// Logs which limit has refused or dropped something.
    fn warn(&mut self, stats: &Stats) {
        let counts = [
            (stats.refused_sessions, self.limit_names.sessions),
            (
                stats.refused_subscriptions,
                "max_session_subscriptions or max_state_bytes",
            ),
            (stats.refused_publishes, self.limit_names.publishes),
            (stats.refused_retained, self.limit_names.retained),
            (stats.denied_messages, "the permissions of a leafnode link"),
            (
                stats.dropped_messages,
                "max_queued_messages or max_queued_bytes",
            ),
        ];
        let account = &self.handle.account[..];
        for ((total, limit), logged) in counts.into_iter().zip(&mut self.logged) {
            if total > *logged && (self.warned_at).is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
                tracing::warn!(
                    account,
                    limit,
                    count = total - *logged,
                    "MQTT limit reached"
                );
                *logged = total;
                self.warned_at = Some(Instant::now());
            }
        }
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut stores = self.registry.0.lock();
        if stores
            .get(&self.group)
            .is_some_and(|it| Arc::ptr_eq(it, &self.handle))
        {
            stores.remove(&self.group);
        }
    }
}

/// Everything that a store's limits have refused or dropped.
fn refusals(stats: &Stats) -> u64 {
    stats.refused_sessions
        + stats.refused_subscriptions
        + stats.refused_publishes
        + stats.refused_retained
        + stats.dropped_messages
}
