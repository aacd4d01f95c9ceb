//! Whether a leader's appends claim a lease.
//!
//! Only reads and deliveries rely on one. Until the first of them, appends waive it, and followers that lose their leader
//! elect another without waiting.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::time::Instant;

#[derive(Default)]
pub(crate) struct LeaseClaim {
    is_claimed: AtomicBool,
    /// Every append that is sent later claims the lease.
    since: OnceLock<Instant>,
}

impl LeaseClaim {
    /// Whether an append that is sent now waives the lease.
    pub(super) fn is_waived(&self) -> bool {
        !self.is_claimed.load(Ordering::SeqCst)
    }

    /// Makes all further appends claim the lease. Returns a test for whether one that was sent at a given time did.
    pub(super) fn claim(&self) -> impl Fn(&Instant) -> bool + use<> {
        // The time is taken after `is_waived` has begun to return false.
        self.is_claimed.store(true, Ordering::SeqCst);
        let since = *self.since.get_or_init(Instant::now);
        move |sent| *sent > since
    }
}
