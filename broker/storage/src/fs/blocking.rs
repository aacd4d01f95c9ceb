//! Keeps blocking disk calls from stalling an async runtime's workers, without depending on a runtime.

use std::cell::Cell;
use std::sync::OnceLock;

/// Runs a call on the current thread, after moving that thread's other tasks elsewhere.
pub type BlockingHook = fn(&mut dyn FnMut());

static HOOK: OnceLock<BlockingHook> = OnceLock::new();

thread_local! {
    static IS_INLINE: Cell<bool> = const { Cell::new(false) };
}

/// Sets the process's hook for [`blocking`]. Only the first call has an effect.
pub fn set_blocking_hook(hook: BlockingHook) {
    HOOK.get_or_init(|| hook);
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
        }
    }
    let _restore = Restore(IS_INLINE.replace(true));
    work()
}
