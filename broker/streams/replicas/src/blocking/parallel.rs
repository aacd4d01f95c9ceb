//! Fork-join on the runtime's workers, for CPU-bound work whose caller holds locks.
//!
//! The caller processes items too, and waits only for items that another worker has started. So it is no slower than a
//! plain loop when all workers are busy, and a single-threaded runtime processes the items in order.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, mpsc};

use parking_lot::Mutex;
use tokio::runtime::Handle;

pub(crate) fn workers() -> usize {
    Handle::current().metrics().num_workers()
}

/// Applies `work` to each item, and returns the results in their order.
pub(crate) fn map<T: Send + 'static, R: Send + 'static>(
    items: Vec<T>,
    work: impl Fn(T) -> R + Send + Sync + 'static,
) -> Vec<R> {
    let count = items.len();
    if count < 2 || workers() < 2 {
        return items.into_iter().map(work).collect();
    }
    let (queue, (done, finished)) = (Mutex::new(items.into_iter().enumerate()), mpsc::channel());
    let drain = Arc::new(move || {
        for (position, item) in std::iter::from_fn(|| queue.lock().next()) {
            let result = catch_unwind(AssertUnwindSafe(|| work(item)));
            done.send((position, result)).ok();
        }
    });
    // Spawn one task more than needed, because tokio keeps the last spawned task on this worker.
    for _ in 0..count.min(workers()) {
        let drain = drain.clone();
        task_cpu::spawn("fork_join", async move { drain() });
    }
    drain();
    let next = |_| {
        let quick = finished.recv_timeout(super::LOCK_WAIT);
        quick
            .or_else(|_| super::run(true, || finished.recv()))
            .expect("the sender is still here")
    };
    let mut results: Vec<_> = (0..count).map(next).collect();
    results.sort_by_key(|(position, _)| *position);
    let results = results.into_iter();
    results
        .map(|(_, result)| result.unwrap_or_else(|panic| resume_unwind(panic)))
        .collect()
}
