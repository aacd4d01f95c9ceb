//! Counts loop iterations in indexes and their users, so that tests can assert how cost grows without a clock.

use std::cell::Cell;

thread_local! {
    static STEPS: Cell<u64> = const { Cell::new(0) };
}

/// Records steps of this thread.
#[inline]
pub fn add(steps: usize) {
    STEPS.set(STEPS.get().wrapping_add(steps as u64));
}

/// The steps that this thread has taken so far.
pub fn steps() -> u64 {
    STEPS.get()
}

/// The steps that `operation` takes.
pub fn measure(operation: impl FnOnce()) -> u64 {
    let before = steps();
    operation();
    steps().wrapping_sub(before)
}
