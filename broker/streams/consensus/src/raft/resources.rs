//! What all replicas of a server share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use tokio::sync::Semaphore;

use crate::Limits;
use crate::reachable::Reachable;

/// Elections that a server runs at once after a start or a failover.
const ELECTIONS_MAX: usize = 32;

pub(crate) struct Resources {
    pub(crate) reachable: Reachable,
    pub(crate) may_waive_leases: Arc<AtomicBool>,
    pub(crate) log_reversions: Arc<AtomicU64>,
    pub(super) snapshot_window: Arc<Semaphore>,
    pub(super) election_slots: Arc<Semaphore>,
}

impl Resources {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            reachable: Reachable::default(),
            may_waive_leases: Arc::default(),
            log_reversions: Arc::default(),
            snapshot_window: Arc::new(Semaphore::new(limits.snapshot_window)),
            election_slots: Arc::new(Semaphore::new(ELECTIONS_MAX)),
        }
    }
}
