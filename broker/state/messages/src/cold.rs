//! Leaves the reads that wait for the disk to the caller, who runs them without the store's lock.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::sync::Arc;

/// How a read behaves if it would have to wait for the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Wait,
    Fail,
    /// The read fails, and is added to [`MISSES`].
    Collect,
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Wait) };
    static MISSES: RefCell<Vec<ColdRead>> = const { RefCell::new(Vec::new()) };
}

/// Runs `work`, in which a read that would wait for the disk fails with [`Error::Cold`](crate::Error::Cold) instead.
pub fn without_waiting<T>(work: impl FnOnce() -> T) -> T {
    with_mode(Mode::Fail, work)
}

/// Like [`without_waiting`], for `work` that does not return cold-read errors. If any occurred, the result is discarded
/// and the pending reads are returned instead.
pub fn collect_cold<T>(work: impl FnOnce() -> T) -> Result<T, Vec<ColdRead>> {
    let outer = MISSES.take();
    let result = with_mode(Mode::Collect, work);
    let misses = MISSES.replace(outer);
    misses.is_empty().then_some(result).ok_or(misses)
}

/// Suspends [`without_waiting`], but not [`collect_cold`], for reads that cannot report an error.
pub(crate) fn waiting<T>(work: impl FnOnce() -> T) -> T {
    match MODE.get() {
        Mode::Fail => with_mode(Mode::Wait, work),
        Mode::Wait | Mode::Collect => work(),
    }
}

pub(crate) fn may_wait() -> bool {
    MODE.get() == Mode::Wait
}

fn with_mode<T>(mode: Mode, work: impl FnOnce() -> T) -> T {
    struct Restore(Mode);
    impl Drop for Restore {
        fn drop(&mut self) {
            MODE.set(self.0);
        }
    }
    let _restore = Restore(MODE.replace(mode));
    work()
}

/// The work behind a [`ColdRead`]. Its result stays available to the store until it is dropped.
pub(crate) trait DiskRead: fmt::Debug + Send + Sync {
    fn size_bytes(&self) -> usize;

    fn run(&self);

    /// Equal for reads that share one result.
    fn identity(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    fn note_slow(&self) {}
}

/// A disk read that needs no access to its store. Run it, then repeat the call that returned it.
#[derive(Debug)]
pub struct ColdRead(Arc<dyn DiskRead>);

/// Keeps the records of a [`ColdRead`] available to their store, whatever else is read meanwhile.
pub struct Loaded(Arc<dyn DiskRead>);

impl ColdRead {
    /// Inside [`collect_cold`], the new read is also added to the collected reads.
    pub(crate) fn new(read: Arc<dyn DiskRead>) -> ColdRead {
        if MODE.get() == Mode::Collect {
            MISSES.with_borrow_mut(|misses| {
                if misses
                    .iter()
                    .all(|known| known.0.identity() != read.identity())
                {
                    misses.push(ColdRead(read.clone()));
                }
            });
        }
        ColdRead(read)
    }

    /// The size of its result.
    pub fn size_bytes(&self) -> usize {
        self.0.size_bytes()
    }

    /// Waits for the disk. If the read fails, the repeated call reports why.
    pub fn run(self) -> Loaded {
        self.0.run();
        Loaded(self.0)
    }
}

impl Loaded {
    /// Tells the store, which has no clock, that the read was slow. The next miss nearby reads and caches more.
    pub fn note_slow(&self) {
        self.0.note_slow();
    }
}
