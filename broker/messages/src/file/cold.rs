//! Leaves the reads that wait for the disk to the caller, who runs them without the store's lock.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::sync::Arc;

use super::reader::RecordRead;
use crate::Error;

/// The assumed size of a segment's times.
const TIMES_BYTES: usize = 256 << 10;

/// What a read does that would wait for the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Wait,
    Fail,
    /// It fails, and joins [`MISSES`].
    Collect,
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Wait) };
    static MISSES: RefCell<Vec<ColdRead>> = const { RefCell::new(Vec::new()) };
}

/// Runs `work`, in which a read that would wait for the disk fails with [`Error::Cold`] instead.
pub fn without_waiting<T>(work: impl FnOnce() -> T) -> T {
    with_mode(Mode::Fail, work)
}

/// As [`without_waiting`], for `work` that does not return such errors. If there were any, its result is void and is
/// replaced by their reads.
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

pub(super) fn may_wait() -> bool {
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

/// A disk read that needs no access to its store. Run it, then repeat the call that returned it.
pub struct ColdRead(Miss);

/// Keeps the records of a [`ColdRead`] available to their store, whatever else is read meanwhile.
pub struct Loaded(Miss);

#[derive(Clone)]
pub(super) enum Miss {
    Records(Arc<RecordRead>),
    /// Reads the times of a segment into their cache.
    Times(Arc<dyn Fn() + Send + Sync>),
}

impl Miss {
    pub(super) fn report(self) -> Error {
        if MODE.get() == Mode::Collect {
            MISSES.with_borrow_mut(|misses| {
                if !misses.iter().any(|known| known.0.repeats(&self)) {
                    misses.push(ColdRead(self.clone()));
                }
            });
        }
        Error::Cold(Box::new(ColdRead(self)))
    }

    fn repeats(&self, other: &Miss) -> bool {
        matches!((self, other), (Miss::Records(a), Miss::Records(b)) if a.shares_load(b))
    }
}

impl ColdRead {
    /// The size of its result.
    pub fn size_bytes(&self) -> usize {
        match &self.0 {
            Miss::Records(read) => read.size_bytes(),
            Miss::Times(_) => TIMES_BYTES,
        }
    }

    /// Waits for the disk. If the read fails, the repeated call reports why.
    pub fn run(self) -> Loaded {
        match &self.0 {
            Miss::Records(read) => read.run(),
            Miss::Times(read) => read(),
        }
        Loaded(self.0)
    }
}

impl Loaded {
    /// Tells the store, which has no clock, that the read was slow. The next miss nearby reads and caches more.
    pub fn note_slow(&self) {
        if let Miss::Records(read) = &self.0 {
            read.note_slow();
        }
    }
}

impl fmt::Debug for ColdRead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Miss::Records(read) => read.fmt(f),
            Miss::Times(_) => f.write_str("the times of a segment"),
        }
    }
}
