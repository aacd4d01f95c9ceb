//! Whether this server may change the archive. `engine::controllers::archiving::proof` decides that.

use std::fmt;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::record::Claim;

/// How long a proof of ownership holds if it cannot be repeated.
const PROOF_LIFETIME: Duration = Duration::from_secs(60);

/// Why a server neither writes to the archive nor deletes from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// The archive or the cluster does not respond, or the server has only just started.
    Unproven,
    /// Another running store renews the record.
    InUse,
    /// Another store has used the archive last.
    Behind { approval: String },
    /// The archive lacks the record or the store's objects.
    Missing { approval: String },
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Unproven => f.write_str("the archive or a quorum of the cluster does not respond"),
            Obstacle::InUse => f.write_str(
                "another running copy of this store owns the archive; give this one its own copy of the archive, \
                 or stop the other to get a value to approve",
            ),
            Obstacle::Behind { approval } => write!(
                f,
                "this store was copied, moved or rolled back; if the original will never run again, approve {approval}"
            ),
            Obstacle::Missing { approval } => write!(
                f,
                "the archive lacks this store's ownership record or objects; correct its URL or mount, \
                 or approve {approval} to use it as it is"
            ),
        }
    }
}

/// A store's claim, and the version of it that is on the disk.
pub struct StoredClaim {
    pub current: Claim,
    pub durable: Claim,
}

pub struct Ownership {
    /// The last verdict, and its time.
    verdict: Mutex<(Result<(), Obstacle>, Instant)>,
    /// The path of the record that the verdict is about.
    record: Mutex<String>,
    approvals: Mutex<Vec<String>>,
    /// `None` until it has been read. Locked while it is written.
    pub claim: tokio::sync::Mutex<Option<StoredClaim>>,
    /// See [`Location::namespace`](super::record::Location::namespace).
    pub namespace: Option<String>,
}

impl Default for Ownership {
    fn default() -> Self {
        Ownership {
            verdict: Mutex::new((Err(Obstacle::Unproven), Instant::now())),
            record: Mutex::default(),
            approvals: Mutex::default(),
            claim: tokio::sync::Mutex::default(),
            namespace: None,
        }
    }
}

impl Ownership {
    pub fn obstacle(&self) -> Option<Obstacle> {
        let (verdict, at) = self.verdict.lock().clone();
        verdict
            .err()
            .or((at.elapsed() > PROOF_LIFETIME).then_some(Obstacle::Unproven))
    }

    pub fn is_proven(&self) -> bool {
        self.obstacle().is_none()
    }

    pub fn set(&self, owner: u64, verdict: Result<(), Obstacle>) {
        *self.record.lock() = record_path(owner);
        *self.verdict.lock() = (verdict, Instant::now());
    }

    /// The path of the record, while the ownership is proven.
    pub(super) fn proven_record(&self) -> Option<String> {
        self.is_proven().then(|| self.record.lock().clone())
    }

    pub fn set_approvals(&self, approvals: Vec<String>) {
        *self.approvals.lock() = approvals;
    }

    pub fn is_approved(&self, approval: &str) -> bool {
        self.approvals.lock().iter().any(|it| it == approval)
    }
}

pub(super) fn record_path(owner: u64) -> String {
    format!("{owner:016x}/owner")
}
