//! Decides which thread writes, syncs and maintains the log, and closes it.
//!
//! The commit thread writes a batch and syncs it, so a lone append wakes one thread. The write-ahead thread writes
//! only during a sync. The upkeep thread does all other waiting for the disk. A simulation runs the same steps in turn.

use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::{Condvar, MutexGuard};

use super::shared::Shared;
use super::sync::SyncTurn;
use super::upkeep::{RETRY_INTERVAL, Upkeep};
use super::writer::{Core, Writer};
use super::{Error, SyncPolicy};
use crate::failure::catch_panic;

/// Above this, copying to the operating system is worth waking another thread for.
const WRITE_AT_ONCE_BYTES: u64 = 32 << 10;
/// Less than this is written faster in one piece after the running sync.
pub(super) const WRITE_AHEAD_BYTES: u64 = 32 << 10;
/// How long the end mark may be delayed. More records often follow, and they show what is durable just as well.
const MARK_DELAY: Duration = Duration::from_millis(20);
/// An appender syncs on its own thread only while syncs are faster than this.
const QUICK_SYNC: Duration = Duration::from_micros(500);
/// The disk counts as slow until syncs have been timed.
pub(super) const UNKNOWN_SYNC: Duration = Duration::from_millis(1);

/// Why a thread has stopped waiting.
enum Wake {
    Work,
    Timeout,
}

impl Core {
    /// Runs a step of a log that has not failed, and then the callbacks. Fails the log if the step fails. Returns whether
    /// it did any work.
    fn step<'a>(
        &self,
        mut writer: MutexGuard<'a, Writer>,
        step: impl FnOnce(&mut MutexGuard<'a, Writer>) -> Result<bool, Error>,
    ) -> bool {
        if writer.has_failed {
            return false;
        }
        match self.contain(|| step(&mut writer)) {
            Ok(has_worked) => {
                drop(writer);
                self.run_callbacks();
                has_worked
            }
            Err(error) => {
                self.fail(writer, error);
                false
            }
        }
    }

    /// Reports a panic as an error, which fails the log.
    fn contain(&self, step: impl FnOnce() -> Result<bool, Error>) -> Result<bool, Error> {
        catch_panic(step).map_err(|panic| Error::io("write", &self.store.dir, panic))?
    }

    /// Takes the sync lock, unless the log is closed.
    pub(super) fn turn(&self) -> Option<SyncTurn<'_>> {
        let turn = self.sync_turn.lock();
        (!self.shared.lock().closed).then_some(turn)
    }

    /// One group commit with its end mark; `true` if it wrote or synced anything.
    fn commit(&self, turn: &SyncTurn<'_>) -> bool {
        self.write_and_sync(turn) & self.mark()
    }

    /// Writes the end mark if it is missing; `false` if the log has failed.
    fn mark(&self) -> bool {
        self.step(self.writer.lock(), |writer| {
            self.mark_end(writer).map(|()| true)
        })
    }

    fn write_and_sync(&self, turn: &SyncTurn<'_>) -> bool {
        self.step(self.writer.lock(), |writer| {
            // A batch that spans two segments still needs only one sync.
            let has_written = self.write_to_active(writer)? | self.write_to_next(writer)?;
            let is_due = self.is_sync_due(writer);
            if is_due {
                self.sync(turn, writer)?;
            }
            Ok(has_written || is_due)
        })
    }

    /// Syncs if `is_wanted`; `true` if it did.
    pub(super) fn flush(&self, turn: &SyncTurn<'_>, is_wanted: impl Fn(&Writer) -> bool) -> bool {
        self.step(self.writer.lock(), |writer| {
            if !is_wanted(writer) {
                return Ok(false);
            }
            self.sync(turn, writer).map(|()| true)
        }) && self.mark()
    }

    /// One group commit and all upkeep, on this thread; `true` if anything was done.
    pub(super) fn commit_pending(&self) -> bool {
        let mut upkeep = self.upkeep.lock();
        let Some(has_committed) = self.turn().map(|turn| self.commit(&turn)) else {
            return false;
        };
        self.maintain_all(&mut upkeep) || has_committed
    }

    pub(super) fn maintain_all(&self, upkeep: &mut Upkeep) -> bool {
        let mut has_changed = false;
        while self.maintain_or_fail(upkeep) {
            has_changed = true;
        }
        has_changed
    }

    fn maintain_or_fail(&self, upkeep: &mut Upkeep) -> bool {
        // Files that are deleted after a failure could leave a gap that a restart takes for corruption.
        let is_intact = self.shared.lock().failed.is_none();
        is_intact
            && self
                .contain(|| self.maintain(upkeep))
                .unwrap_or_else(|error| {
                    self.fail(self.writer.lock(), error);
                    false
                })
    }

    /// Writes out everything, durably, and refuses what comes after.
    pub(super) fn close(&self) -> Result<(), Error> {
        let (mut upkeep, turn) = (self.upkeep.lock(), self.sync_turn.lock());
        let was_open = !std::mem::replace(&mut self.shared.lock().closed, true);
        self.wake_all();
        if was_open {
            while self.commit(&turn) | self.maintain_all(&mut upkeep) {}
            self.flush(&turn, |writer| !writer.active.is_synced());
            // This sync makes the end mark durable.
            self.flush(&turn, |_| true);
        }
        let (failed, queued) = {
            let mut shared = self.shared.lock();
            (shared.failed.clone(), shared.queue.abandon())
        };
        let is_stuck = !queued.is_empty();
        let callbacks = queued.into_iter().filter_map(|record| record.done);
        self.callbacks.push(callbacks, &Err(Error::Closed));
        self.run_callbacks();
        self.callbacks.join();
        // Release the directory lock. Nothing more is written, even through remaining handles.
        self.lock.lock().take();
        match failed {
            Some(error) => Err(error),
            None if is_stuck => Err(Error::Full),
            None => Ok(()),
        }
    }

    /// Asks for a commit of what is queued.
    pub(super) fn wake_writer(&self, mut shared: MutexGuard<'_, Shared>) {
        let is_news = shared.queue.hurry();
        self.signal(shared, is_news);
    }

    /// Gets the queue written. This thread writes it if that is quick, because a handoff to the commit thread and back
    /// costs many times as much. It also syncs only if the appender is idle until then (`rests`).
    pub(super) fn write_soon(&self, mut shared: MutexGuard<'_, Shared>, rests: bool) {
        let is_little = shared.queue.bytes() <= WRITE_AT_ONCE_BYTES;
        let may_write = is_little && (rests || self.options.sync != SyncPolicy::Always);
        if !may_write || shared.queue.is_urgent() {
            return self.wake_writer(shared);
        }
        shared.queue.hurry();
        drop(shared);
        // The writer's lock admits one thread.
        crate::fs::inline(|| self.write_at_once());
        self.hand_back();
    }

    /// Writes the queue, unless another thread is writing, or a new segment or a slow sync is needed.
    fn write_at_once(&self) {
        let turn = match self.options.sync {
            SyncPolicy::Always => match self.sync_turn.try_lock() {
                None => return,
                turn => turn,
            },
            SyncPolicy::Interval(_) => None,
        };
        let Some(writer) = self.writer.try_lock() else {
            return;
        };
        self.step(writer, |writer| match &turn {
            Some(turn) => {
                if !writer.syncs_quickly() || !self.write_to_active(writer)? {
                    return Ok(false);
                }
                self.sync(turn, writer).map(|()| true)
            }
            None => Ok(!self.is_interval_over(writer) && self.write_to_active(writer)?),
        });
    }

    /// Called after a write by any thread other than the commit thread. Wakes that thread if it now has work or must
    /// set a timer.
    pub(super) fn hand_back(&self) {
        let mut shared = self.shared.lock();
        let needs_timer = self.commit_delay(&shared).is_some()
            && !std::mem::replace(&mut shared.has_commit_timer, true);
        let is_news = needs_timer || shared.needs_sync || shared.queue.is_urgent();
        self.signal(shared, is_news);
    }

    /// Wakes the threads that have work. The commit thread is woken only if `is_news` is set.
    pub(super) fn signal(&self, shared: MutexGuard<'_, Shared>, is_news: bool) {
        self.wake_helpers(&shared);
        if !is_news {
            return;
        }
        let wakeup = shared.wakeup.clone();
        drop(shared);
        self.wake_commit.notify_one();
        if let Some(wakeup) = wakeup {
            wakeup();
        }
    }

    pub(super) fn wake_helpers(&self, shared: &Shared) {
        if shared.wants_write_ahead() {
            self.wake_write_ahead.notify_one();
        }
        if shared.wants_upkeep() {
            self.wake_upkeep.notify_one();
        }
    }

    pub(super) fn wake_all(&self) {
        for thread in [&self.wake_commit, &self.wake_write_ahead, &self.wake_upkeep] {
            thread.notify_all();
        }
    }

    /// Updates the flags that proposals read without a lock.
    pub(super) fn publish_limits(&self, shared: &Shared) {
        let limit_bytes = shared.reviewed_bytes + self.options.size_limit_bytes;
        self.is_ahead_of_checkpoints
            .store(shared.segments.size() > limit_bytes, Ordering::Relaxed);
        self.is_full
            .store(shared.is_low_on_space(), Ordering::Relaxed);
    }

    /// Runs all three threads until the log is closed or has failed.
    pub(super) fn run_writer(&self) {
        self.writer.lock().may_spawn = true;
        std::thread::scope(|scope| {
            let spawn = |name: &str, run: fn(&Core)| {
                let thread = std::thread::Builder::new().name(name.to_owned());
                if let Err(error) = thread.spawn_scoped(scope, move || run(self)) {
                    let error = Error::io("start a thread for", &self.store.dir, error);
                    self.fail(self.writer.lock(), error);
                }
            };
            spawn("wal-write-ahead", Core::run_write_ahead);
            spawn("wal-upkeep", Core::run_upkeep);
            self.run_commits();
        });
    }

    fn run_commits(&self) {
        let has_work = |shared: &Shared| shared.needs_sync || shared.wants_write();
        let delay = |shared: &mut Shared| {
            let delay = self.commit_delay(shared);
            shared.has_commit_timer = delay.is_some();
            delay
        };
        let mut next_mark = Duration::ZERO;
        while let Some(reason) = self.wait(&self.wake_commit, has_work, delay)
            && let Some(turn) = self.turn()
        {
            match (self.options.sync, reason) {
                (SyncPolicy::Interval(_), _) => _ = self.commit(&turn),
                // Lazy values stay queued, because writing them would take another sync.
                (SyncPolicy::Always, Wake::Timeout) => _ = self.mark(),
                (SyncPolicy::Always, Wake::Work) => {
                    self.write_and_sync(&turn);
                    // A rare commit is marked at once, and frequent ones share a mark.
                    let now = (self.options.now)();
                    if now >= next_mark && self.shared.lock().wants_mark() {
                        self.mark();
                        next_mark = now + MARK_DELAY;
                    }
                }
            }
            MutexGuard::unlock_fair(turn);
        }
    }

    fn run_write_ahead(&self) {
        while self
            .wait(&self.wake_write_ahead, Shared::wants_write_ahead, |_| None)
            .is_some()
        {
            self.write_ahead();
        }
    }

    pub(super) fn write_ahead(&self) {
        self.step(self.writer.lock(), |writer| {
            Ok(self.write_to_active(writer)? || self.write_to_next(writer)?)
        });
        self.hand_back();
    }

    fn run_upkeep(&self) {
        let retry = |shared: &mut Shared| shared.full.then_some(RETRY_INTERVAL);
        while self
            .wait(&self.wake_upkeep, Shared::wants_upkeep, retry)
            .is_some()
        {
            let mut upkeep = self.upkeep.lock();
            if !self.shared.lock().closed {
                self.maintain_or_fail(&mut upkeep);
            }
        }
    }

    /// The delay after which an idle log needs a sync or its end mark.
    fn commit_delay(&self, shared: &Shared) -> Option<Duration> {
        match self.options.sync {
            SyncPolicy::Interval(interval) if shared.unsynced => Some(interval),
            _ => shared.unmarked.then_some(MARK_DELAY),
        }
    }

    /// Blocks until the thread has work or its timeout has passed; `None` when the log has ended.
    fn wait(
        &self,
        wake: &Condvar,
        has_work: impl Fn(&Shared) -> bool,
        timeout: impl Fn(&mut Shared) -> Option<Duration>,
    ) -> Option<Wake> {
        let mut shared = self.shared.lock();
        self.wake_helpers(&shared);
        while shared.check_open().is_ok() && !has_work(&shared) {
            match timeout(&mut shared) {
                Some(pause) if wake.wait_for(&mut shared, pause).timed_out() => break,
                Some(_) => {}
                None => wake.wait(&mut shared),
            }
        }
        shared.check_open().ok()?;
        Some(match has_work(&shared) {
            true => Wake::Work,
            false => Wake::Timeout,
        })
    }
}

impl Writer {
    /// Whether syncs are fast, and no other appender seems likely to share the next one.
    fn syncs_quickly(&self) -> bool {
        !self.is_crowded && self.unanswered.is_empty() && self.usual_sync <= QUICK_SYNC
    }
}

impl Shared {
    /// Whether a commit was asked for, and the next record has somewhere to go.
    fn wants_write(&self) -> bool {
        self.queue.is_urgent() && self.queue.front_bytes() <= self.room.max(self.spare.room())
    }

    /// Whether the end mark is missing, and no record is about to take its place.
    pub(super) fn wants_mark(&self) -> bool {
        self.unmarked && !self.wants_write()
    }

    fn wants_write_ahead(&self) -> bool {
        let is_worth_it =
            self.options.sync != SyncPolicy::Always || self.queue.bytes() >= WRITE_AHEAD_BYTES;
        self.is_syncing && is_worth_it && self.wants_write()
    }
}
