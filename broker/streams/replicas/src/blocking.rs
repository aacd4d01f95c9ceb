//! Keeps long work on one stream, and waiting for that stream's locks, from blocking the runtime's other tasks.

pub mod parallel;

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
pub use task_cpu::chain::block_in_place as hand_off;
use tokio::runtime::{Handle, RuntimeFlavor};

/// How long a worker waits for a lock before it hands its other tasks to another thread.
const LOCK_WAIT: Duration = Duration::from_millis(2);

/// Runs `work` on this thread. If it `is_long`, another thread takes over this worker's tasks meanwhile.
pub fn run<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    let (mut work, mut result) = (Some(work), None);
    let mut call = || result = work.take().map(|work| work());
    if is_long {
        hand_off(&mut call)
    } else {
        call()
    }
    result.expect("the work was done")
}

/// Runs a future that blocks between its awaits. Unlike work on the blocking pool, it ends when its task is aborted.
pub async fn off_worker<T>(work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    std::future::poll_fn(|context| run(true, || work.as_mut().poll(context))).await
}

/// Runs `work` on a blocking thread.
pub async fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    if !has_threads() {
        return work();
    }
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down.
        Err(_) => std::future::pending().await,
    }
}

/// Starts `work` on a blocking thread, and does not wait for it.
pub(crate) fn detach(work: impl FnOnce() + Send + 'static) {
    match has_threads() {
        true => drop(tokio::task::spawn_blocking(work)),
        false => work(),
    }
}

/// False in the simulation, which must stay on one thread.
pub(crate) fn has_threads() -> bool {
    Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread)
}

pub(crate) fn lock<T>(lock: &Mutex<T>) -> MutexGuard<'_, T> {
    lock.try_lock_for(LOCK_WAIT)
        .unwrap_or_else(|| run(true, || lock.lock()))
}

pub(crate) fn read<T>(lock: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    lock.try_read_for(LOCK_WAIT)
        .unwrap_or_else(|| run(true, || lock.read()))
}

pub(crate) fn write<T>(lock: &RwLock<T>) -> RwLockWriteGuard<'_, T> {
    lock.try_write_for(LOCK_WAIT)
        .unwrap_or_else(|| run(true, || lock.write()))
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn other_tasks_run_while_the_only_worker_waits_for_a_lock() {
        static STREAM: RwLock<()> = RwLock::new(());
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .build()
            .unwrap();
        let (_busy, (sender, ran)) = (STREAM.write(), mpsc::channel());
        runtime.spawn(async move {
            tokio::spawn(async move { sender.send(()) });
            drop(read(&STREAM));
        });
        assert_eq!(ran.recv_timeout(Duration::from_secs(60)), Ok(()));
    }
}
