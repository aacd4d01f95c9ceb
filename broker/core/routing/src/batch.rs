//! Groups the deliveries of one read (or one internal batch) so that each target is written once.
//!
//! The state is per thread and a batch never spans an await.

pub(crate) mod link_traffic;
mod parallel;
mod write;

use std::{
    cell::{Cell, RefCell},
    sync::Arc,
};

pub use self::parallel::{SharedFlush, set_flush_spawner};
use crate::{model::connection::Connection, outbound::Writer};

thread_local! {
    static DEPTH: Cell<u32> = const { Cell::new(0) };
    static IS_URGENT: Cell<bool> = const { Cell::new(false) };
    static MUST_YIELD: Cell<bool> = const { Cell::new(false) };
    static DIRTY: RefCell<Vec<Arc<Connection>>> = const { RefCell::new(Vec::new()) };
}

/// Runs `f`; every connection it appended to is written when the outermost batch of this thread
/// ends. Must not block or await inside.
pub fn run<R>(f: impl FnOnce() -> R) -> R {
    let guard = Guard::enter();
    let result = f();
    drop(guard);
    result
}

/// Schedules a flush of a target that has no writer yet, for the end of the batch. Outside a batch it is flushed at
/// once.
pub fn schedule_flush(target: &Arc<Connection>) {
    if IS_URGENT.take() {
        flush_and_reclaim(target);
    } else if DEPTH.get() == 0 {
        target.flush();
    } else {
        DIRTY.with_borrow_mut(|dirty| dirty.push(target.clone()));
    }
}

#[cold]
fn flush_and_reclaim(target: &Connection) {
    target.flush();
    let out = target.out.lock();
    // Only its own task can write a connection with TLS or another transport.
    if out.writer == Writer::Idle && out.pending() > 0 {
        MUST_YIELD.set(true);
    }
    let pool = out.share().pool().clone();
    drop(out);
    pool.reclaim();
}

/// Whether the reader should end its batch, so that the tasks of its receivers can write before memory runs out.
#[inline]
pub fn must_yield() -> bool {
    MUST_YIELD.get()
}

/// Makes the next [`schedule_flush`] flush at once, and then evict backlogs that do not fit.
pub fn flush_next_at_once() {
    IS_URGENT.set(true);
}

struct Guard;

impl Guard {
    fn enter() -> Guard {
        DEPTH.set(DEPTH.get() + 1);
        Guard
    }
}

impl Drop for Guard {
    // In a destructor, so that a panicking handler does not strand the flushes scheduled before it.
    fn drop(&mut self) {
        let depth = DEPTH.get() - 1;
        DEPTH.set(depth);
        if depth == 0 {
            flush();
        }
    }
}

fn flush() {
    MUST_YIELD.set(false);
    link_traffic::flush();
    let mut dirty = DIRTY.take();
    if dirty.len() >= 2 * parallel::TARGETS_PER_THREAD {
        return parallel::flush(dirty);
    }
    for target in dirty.drain(..) {
        target.flush();
    }
    DIRTY.with_borrow_mut(|current| {
        if current.is_empty() {
            *current = dirty;
        }
    });
}
