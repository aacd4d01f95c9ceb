//! Resumes the tasks that have yielded on a worker which then blocked.
//!
//! Tokio keeps a task that has yielded, or used up its budget, in a list that only its worker reads. Such a task
//! therefore also waits for [`resume_yielded`].

use std::pin::{Pin, pin};
use std::task::Context;

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

static RESUME: Notify = Notify::const_new();

/// Ends when it is dropped.
pub(crate) type Registration = Pin<Box<Notified<'static>>>;

/// Wakes the tasks in [`yield_now`], and the measured ones that have used up their budget.
pub fn resume_yielded() {
    RESUME.notify_waiters();
}

/// Replaces tokio's function in tasks that must keep running while the disk hangs.
pub async fn yield_now() {
    futures::future::select(pin!(tokio::task::yield_now()), pin!(RESUME.notified())).await;
}

/// Has [`resume_yielded`] wake the running task.
#[cold]
pub(crate) fn register(context: &mut Context<'_>) -> Registration {
    let mut registration = Box::pin(RESUME.notified());
    if registration.as_mut().poll(context).is_ready() {
        context.waker().wake_by_ref();
    }
    registration
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use tokio::task::coop;

    use super::*;

    async fn yield_to_a_blocking_task(by_budget: bool) {
        let (resumed, has_resumed) = channel();
        let watchdog = move || {
            while has_resumed.try_recv().is_err() {
                resume_yielded();
                std::thread::yield_now();
            }
        };
        // The task that was spawned last stays on this worker.
        let blocker = tokio::spawn(async { std::thread::spawn(watchdog).join().unwrap() });
        if by_budget {
            while coop::has_budget_remaining() {
                coop::consume_budget().await;
            }
            coop::consume_budget().await;
        } else {
            yield_now().await;
        }
        resumed.send(()).unwrap();
        blocker.await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_task_that_has_yielded_resumes_while_its_worker_blocks() {
        for by_budget in [false, true].repeat(20) {
            let task = || yield_to_a_blocking_task(by_budget);
            crate::spawn("yielding", task()).await.unwrap();
            crate::spawn_chained("yielding", task()).await.unwrap();
        }
    }
}
