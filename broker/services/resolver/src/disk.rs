//! Runs work on a disk that may hang.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

/// Runs work one at a time and in order, so that a hung disk holds one thread and no caller.
pub struct DiskQueue {
    timeout: Duration,
    turn: Arc<tokio::sync::Mutex<()>>,
    last_finished_at: Arc<Mutex<Instant>>,
}

impl DiskQueue {
    pub fn new(timeout: Duration) -> DiskQueue {
        DiskQueue {
            timeout,
            turn: Arc::default(),
            last_finished_at: Arc::new(Mutex::new(Instant::now())),
        }
    }

    /// Fails once no work has finished for the timeout, counted from `requested_at` at the earliest. A backlog alone
    /// therefore fails nothing. Work that has begun continues.
    pub async fn run<T: Send + 'static>(
        &self,
        requested_at: Instant,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> anyhow::Result<T> {
        let last_finished_at = self.last_finished_at.clone();
        let mut running = pin!(async move {
            let turn = self.turn.clone().lock_owned().await;
            let work_in_turn = move || {
                let outcome = work();
                *last_finished_at.lock() = Instant::now();
                drop(turn);
                outcome
            };
            tokio::task::spawn_blocking(work_in_turn).await
        });
        loop {
            let deadline = self.deadline(requested_at);
            match timeout_at(deadline, running.as_mut()).await {
                Ok(outcome) => return Ok(outcome?),
                Err(_) if self.deadline(requested_at) > deadline => {}
                Err(elapsed) => {
                    return Err(anyhow::Error::new(elapsed).context("the disk does not respond"));
                }
            }
        }
    }

    fn deadline(&self, requested_at: Instant) -> Instant {
        requested_at.max(*self.last_finished_at.lock()) + self.timeout
    }
}

/// Whether [`DiskQueue::run`] failed because the disk does not respond.
pub fn is_hung(error: &anyhow::Error) -> bool {
    error.is::<Elapsed>()
}
