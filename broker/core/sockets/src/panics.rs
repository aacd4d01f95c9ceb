//! Panic isolation: a panic is counted, and closes only the connection in which it happened.

use std::{
    future::Future,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::atomic::{AtomicU64, Ordering},
};

use futures::FutureExt;

/// Counts the panics caught since startup.
#[derive(Debug, Default)]
pub(crate) struct PanicCounter(AtomicU64);

impl PanicCounter {
    pub fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Runs `f`; `None` if it panicked.
    pub fn contain<R>(&self, f: impl FnOnce() -> R) -> Option<R> {
        // Any state that a panic leaves inconsistent belongs to one connection, which is closed.
        self.record(catch_unwind(AssertUnwindSafe(f)).ok())
    }

    /// Runs `f` to completion; `None` if it panicked.
    pub async fn contain_task<R>(&self, f: impl Future<Output = R>) -> Option<R> {
        self.record(AssertUnwindSafe(f).catch_unwind().await.ok())
    }

    fn record<R>(&self, outcome: Option<R>) -> Option<R> {
        if outcome.is_none() {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
        outcome
    }
}
