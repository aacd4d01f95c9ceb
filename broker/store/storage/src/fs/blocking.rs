//! Keeps blocking disk calls from stalling an async runtime's workers, without depending on a runtime.

use std::cell::Cell;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread::{self, Thread};
use std::time::Duration;

/// How long an [`inline()`] call can block before the watchdog notices.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(50);

/// Runs a call on the current thread, after moving that thread's other tasks elsewhere.
pub type BlockingHook = fn(&mut dyn FnMut());

static HOOK: OnceLock<BlockingHook> = OnceLock::new();
static WATCHDOG: OnceLock<Thread> = OnceLock::new();
/// The number of running [`inline()`] calls.
static INLINE_CALLS: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static IS_INLINE: Cell<bool> = const { Cell::new(false) };
}

/// Sets the process's hook for [`blocking`]. Only the first call has an effect.
pub fn set_blocking_hook(hook: BlockingHook) {
    HOOK.get_or_init(|| hook);
}

/// Starts the process's watchdog, which calls `on_blocked` periodically while a thread waits for the disk without the hook.
pub fn start_watchdog(on_blocked: impl Fn() + Send + 'static) -> io::Result<()> {
    let builder = thread::Builder::new().name("disk-watchdog".to_owned());
    let watchdog: thread::JoinHandle<()> = builder.spawn(move || {
        loop {
            thread::sleep(WATCHDOG_INTERVAL);
            match INLINE_CALLS.load(Relaxed) {
                0 => thread::park(),
                _ => on_blocked(),
            }
        }
    })?;
    WATCHDOG.get_or_init(|| watchdog.thread().clone());
    Ok(())
}

/// Runs a call that may wait for the disk.
pub fn blocking<T>(call: impl FnOnce() -> T) -> T {
    let Some(hook) = HOOK.get().filter(|_| !IS_INLINE.get()) else {
        return call();
    };
    let (mut call, mut result) = (Some(call), None);
    hook(&mut || result = call.take().map(|call| call()));
    result.expect("the hook runs the call once")
}

/// Runs `work` without the hook, which costs more than a small write. If the disk hangs, so does the thread with its tasks;
/// the caller must make sure that this happens to one thread at most.
pub(crate) fn inline<T>(work: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            IS_INLINE.set(self.0);
            INLINE_CALLS.fetch_sub(1, Relaxed);
        }
    }
    let _restore = Restore(IS_INLINE.replace(true));
    INLINE_CALLS.fetch_add(1, Relaxed);
    if let Some(watchdog) = WATCHDOG.get() {
        watchdog.unpark();
    }
    work()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watchdog_acts_for_as_long_as_an_inline_call_blocks() {
        let (sender, alarms) = std::sync::mpsc::channel();
        start_watchdog(move || _ = sender.send(())).unwrap();
        assert_eq!(inline(|| alarms.iter().take(3).count()), 3);
    }
}
