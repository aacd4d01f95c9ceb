//! The replicas of this server that are out of service, and when to open them again.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Cluster;
use crate::meta::StreamKey;
use crate::replica;

/// Waits before a replica is opened again: doubled from the first to the longest.
pub(crate) const FIRST_WAIT: Duration = Duration::from_secs(1);
pub(crate) const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// Replicas of this server that are out of service, by stream.
#[derive(Default)]
pub(crate) struct OfflineReplicas(Mutex<BTreeMap<StreamKey, Trouble>>);

struct Trouble {
    group: u64,
    reason: Reason,
    attempts: u32,
    next_try: Instant,
    is_tried_now: bool,
}

/// Why a replica is out of service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Reason {
    pub text: String,
    /// A newer server wrote what this one does not know: no fault of this one, and nothing to be mended.
    pub is_unsupported: bool,
}

impl From<String> for Reason {
    fn from(text: String) -> Self {
        let is_unsupported = false;
        Reason {
            text,
            is_unsupported,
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
    /// Only a newer server can serve it.
    pub is_unsupported: bool,
}

impl OfflineReplicas {
    /// Notes that a replica does not work; it will be opened again.
    pub(crate) fn note(&self, key: &StreamKey, group: u64, reason: impl Into<Reason>) {
        let reason = reason.into();
        let mut troubles = self.0.lock();
        let trouble = troubles.entry(key.clone()).or_insert_with(|| Trouble {
            group,
            reason: Reason::default(),
            attempts: 0,
            next_try: Instant::now(),
            is_tried_now: false,
        });
        let wait = FIRST_WAIT * 2u32.saturating_pow(trouble.attempts.min(16));
        trouble.attempts += 1;
        trouble.next_try = Instant::now() + wait.min(LONGEST_WAIT);
        trouble.is_tried_now = false;
        if trouble.reason != reason {
            let (account, stream) = key;
            let text = reason.text.as_str();
            tracing::error!(
                account,
                stream,
                reason = text,
                "stream replica is out of service"
            );
            trouble.reason = reason;
        }
    }

    pub(crate) fn over(&self, key: &StreamKey) {
        self.0.lock().remove(key);
    }

    /// The stream of this group is gone; whether its replica was out of service.
    pub(crate) fn forget(&self, key: &StreamKey, group: u64) -> bool {
        let mut troubles = self.0.lock();
        let trouble = troubles.get(key);
        let is_meant = trouble.is_some_and(|trouble| trouble.group == group);
        if is_meant {
            troubles.remove(key);
        }
        is_meant
    }

    pub(crate) fn is_known(&self, key: &StreamKey) -> bool {
        self.0.lock().contains_key(key)
    }

    /// Those it is time to open again; each is named once until the next note.
    pub(crate) fn take_due(&self) -> Vec<StreamKey> {
        let mut troubles = self.0.lock();
        let now = Instant::now();
        let due = troubles
            .iter_mut()
            .filter(|(_, trouble)| !trouble.is_tried_now && trouble.next_try <= now);
        due.map(|(key, trouble)| {
            trouble.is_tried_now = true;
            key.clone()
        })
        .collect()
    }

    pub(crate) fn reason(&self, key: &StreamKey) -> Option<Reason> {
        let troubles = self.0.lock();
        troubles.get(key).map(|trouble| trouble.reason.clone())
    }

    /// Ordered by account and stream.
    pub(crate) fn list(&self) -> Vec<OfflineReplica> {
        let troubles = self.0.lock();
        let offline = troubles.iter().map(|((account, stream), trouble)| {
            let Reason {
                text: reason,
                is_unsupported,
            } = trouble.reason.clone();
            OfflineReplica {
                account: account.clone(),
                stream: stream.clone(),
                group: trouble.group,
                reason,
                is_unsupported,
            }
        });
        offline.collect()
    }
}

impl Cluster {
    /// Why this server cannot serve a stream that a newer one created or changed.
    pub(crate) fn unsupported(&self, key: &StreamKey) -> Option<String> {
        let here = self.registry.offline.reason(key);
        let here = here.filter(|reason| reason.is_unsupported);
        match here {
            Some(reason) => Some(reason.text),
            None => self.meta.assignment(key)?.unsupported(),
        }
    }
}
