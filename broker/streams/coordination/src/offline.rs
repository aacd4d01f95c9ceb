//! The replicas of this server that are out of service, and when to open them again.

use std::collections::BTreeMap;
use std::time::Duration;

use budget::Backoff;
use parking_lot::Mutex;
use replicas::meta::StreamKey;
use replicas::replica;
use tokio::time::Instant;

use super::meta_group::MetaGroup;

/// The delays before a replica is reopened.
pub const REOPEN_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// Replicas of this server that are out of service, by stream.
#[derive(Default)]
pub struct OfflineReplicas(Mutex<BTreeMap<StreamKey, Entry>>);

struct Entry {
    group: u64,
    reason: Reason,
    attempts: u32,
    next_try: Instant,
    is_recovering: bool,
}

/// Why a replica is out of service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reason {
    pub text: String,
    /// A newer release wrote it, so there is nothing to recover.
    pub is_unsupported: bool,
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        Reason {
            text,
            is_unsupported: false,
        }
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Self {
        Reason::from(text.to_owned())
    }
}

impl From<replica::OpenError> for Reason {
    fn from(error: replica::OpenError) -> Self {
        Reason {
            text: error.to_string(),
            is_unsupported: matches!(error, replica::OpenError::Unsupported(_)),
        }
    }
}

/// A replica of this server that is out of service, for monitoring.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OfflineReplica {
    pub account: String,
    pub stream: String,
    pub group: u64,
    /// Why, as of the last attempt to open it.
    pub reason: String,
    /// Only a newer server can serve the stream.
    pub is_unsupported: bool,
}

impl OfflineReplicas {
    /// Marks a replica as out of service, and schedules the next recovery attempt.
    pub fn note(&self, key: &StreamKey, group: u64, reason: impl Into<Reason>) {
        let reason = reason.into();
        let mut entries = self.0.lock();
        let entry = entries.entry(key.clone()).or_insert_with(|| Entry {
            group,
            reason: Reason::default(),
            attempts: 0,
            next_try: Instant::now(),
            is_recovering: false,
        });
        let wait = REOPEN_BACKOFF.delay(entry.attempts.into());
        entry.attempts += 1;
        entry.next_try = Instant::now() + wait;
        entry.is_recovering = false;
        if entry.reason != reason {
            let (account, stream) = key;
            let text = reason.text.as_str();
            tracing::error!(
                account,
                stream,
                reason = text,
                "stream replica is out of service"
            );
            entry.reason = reason;
        }
    }

    /// Removes the stream's entry, unless it belongs to another group of that name.
    pub fn forget(&self, key: &StreamKey, group: u64) {
        let mut entries = self.0.lock();
        if entries.get(key).is_some_and(|it| it.group == group) {
            entries.remove(key);
        }
    }

    pub fn is_known(&self, key: &StreamKey) -> bool {
        self.0.lock().contains_key(key)
    }

    /// Whether a recovery attempt is due. True once until the next [`Self::note`].
    pub fn begin_attempt(&self, key: &StreamKey) -> bool {
        let mut entries = self.0.lock();
        let due = entries
            .get_mut(key)
            .filter(|it| it.next_try <= Instant::now());
        due.is_some_and(|it| !std::mem::replace(&mut it.is_recovering, true))
    }

    /// Starts every backoff again from its shortest wait.
    pub fn reset_backoff(&self) {
        for entry in self.0.lock().values_mut() {
            entry.attempts = 0;
            entry.next_try = entry.next_try.min(Instant::now() + REOPEN_BACKOFF.delay(0));
        }
    }

    /// The replica's group, and why it is out of service.
    pub fn get(&self, key: &StreamKey) -> Option<(u64, Reason)> {
        let entries = self.0.lock();
        entries.get(key).map(|it| (it.group, it.reason.clone()))
    }

    pub fn reason(&self, key: &StreamKey) -> Option<Reason> {
        self.get(key).map(|(_, reason)| reason)
    }

    pub fn keys(&self) -> Vec<StreamKey> {
        self.0.lock().keys().cloned().collect()
    }

    /// Ordered by account and stream.
    pub fn list(&self) -> Vec<OfflineReplica> {
        let entries = self.0.lock();
        let describe = |((account, stream), entry): (&StreamKey, &Entry)| OfflineReplica {
            account: account.clone(),
            stream: stream.clone(),
            group: entry.group,
            reason: entry.reason.text.clone(),
            is_unsupported: entry.reason.is_unsupported,
        };
        entries.iter().map(describe).collect()
    }

    /// Why this server cannot serve a stream that a newer one created or changed.
    pub fn unsupported(&self, meta: &MetaGroup, key: &StreamKey) -> Option<String> {
        match self.reason(key).filter(|reason| reason.is_unsupported) {
            Some(reason) => Some(reason.text),
            None => meta.assignment(key)?.unsupported(),
        }
    }
}
