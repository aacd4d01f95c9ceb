//! When the writer runs: its own thread in production, sometimes the one that appends, and the end of the log.

use std::time::Duration;

use parking_lot::MutexGuard;

use super::queue::Taken;
use super::shared::Shared;
use super::writer::{Core, RETRY_INTERVAL, Writer, answer};
use super::{Error, SyncPolicy};

/// Above this, copying to the operating system is worth waking another thread for.
const WRITE_AT_ONCE_BYTES: u64 = 32 * 1024;
/// How long the end may be without its mark after somebody else than the writer wrote there: who waits for an answer
/// does not wait for that, and often more follows.
const MARK_DELAY: Duration = Duration::from_millis(20);

impl Core {
    /// Syncs if the interval is over and there is something to sync; `true` if it did.
    pub(super) fn flush_if_due(&self, writer: &mut Writer) -> bool {
        let may_wait = matches!(self.options.sync, SyncPolicy::Interval(_));
        let is_due = may_wait && self.is_sync_due(writer, (self.options.now)());
        is_due && writer.synced_to < writer.head && self.flush(writer)
    }

    pub(super) fn flush(&self, writer: &mut Writer) -> bool {
        if self.shared.lock().failed.is_some() {
            return false;
        }
        let result = self.sync(writer).and_then(|()| {
            let mut shared = self.shared.lock();
            self.note_synced(&mut shared, true);
            shared.unmarked = true;
            drop(shared);
            self.mark_end(writer)
        });
        match result {
            Ok(()) => true,
            Err(error) => {
                self.fail(error, Vec::new());
                false
            }
        }
    }

    /// Writes out everything, durably, and refuses what comes after.
    pub(super) fn close(&self) -> Result<(), Error> {
        let mut writer = self.writer.lock();
        let already = std::mem::replace(&mut self.shared.lock().closed, true);
        self.wake.notify_all();
        while !already && self.commit(&mut writer) {}
        // Once for the records, once for the mark behind them.
        let durable = already || (self.flush(&mut writer) && self.flush(&mut writer));
        let (failed, waiting) = {
            let mut shared = self.shared.lock();
            (shared.failed.clone(), shared.queue.abandon())
        };
        let stuck = !waiting.is_empty();
        answer(waiting, &Err(Error::Closed));
        // Nothing is written any more, whoever still holds a handle.
        self.lock.lock().take();
        match failed {
            Some(error) => Err(error),
            None if stuck => Err(Error::Full),
            None => {
                debug_assert!(durable, "a flush that fails is fatal");
                Ok(())
            }
        }
    }

    /// Signals the driver if the queue just became urgent.
    pub(super) fn wake_writer(&self, mut shared: MutexGuard<'_, Shared>) {
        let asked = shared.queue.hurry() || shared.wants_room;
        self.signal(shared, asked);
    }

    /// Has the queue written: by this thread if that is quick, because waking the writer and being woken by
    /// it costs many times as much. Only an appender that `rests` until then does a sync.
    pub(super) fn write_soon(&self, mut shared: MutexGuard<'_, Shared>, rests: bool) {
        let is_little = shared.queue.bytes() <= WRITE_AT_ONCE_BYTES;
        let may_write = is_little && (rests || self.options.sync != SyncPolicy::Always);
        // The writer has been told, or looks at the queue once more before it rests.
        if !may_write || shared.queue.is_urgent() || shared.wants_room {
            return self.wake_writer(shared);
        }
        shared.queue.hurry();
        drop(shared);
        if !self.write_at_once() {
            let shared = self.shared.lock();
            let is_left = shared.queue.is_urgent();
            self.signal(shared, is_left);
        }
    }

    /// Writes the queue unless the writer is at work, or another segment or a sync that may take long is due.
    /// `false` when the writer has something left to do.
    fn write_at_once(&self) -> bool {
        let Some(mut writer) = self.writer.try_lock() else {
            return false;
        };
        let now = (self.options.now)();
        let is_quick = match self.options.sync {
            SyncPolicy::Always => writer.syncs_quickly(),
            SyncPolicy::Interval(_) => !self.is_sync_due(&writer, now),
        };
        if !is_quick {
            return false;
        }
        let (batch, was_settled) = {
            let mut shared = self.shared.lock();
            let limit = self.options.batch_limit_bytes;
            if shared.failed.is_some() {
                return true;
            }
            let Taken::Batch(batch) = shared.queue.take(limit, writer.room(), now) else {
                return false;
            };
            (batch, !shared.unsynced && !shared.unmarked)
        };
        if let Err(error) = self.write_batch(&mut writer, batch) {
            self.fail(error, Vec::new());
        }
        drop(writer);
        let shared = self.shared.lock();
        let is_left = shared.queue.is_urgent();
        // The writer rests until it is called, and must know that a sync or a mark will be due.
        let is_first_unsettled = was_settled && (shared.unsynced || shared.unmarked);
        self.signal(shared, is_first_unsettled);
        !is_left
    }

    pub(super) fn signal(&self, mut shared: MutexGuard<'_, Shared>, asked: bool) {
        if !asked {
            return;
        }
        shared.called = true;
        let wakeup = shared.wakeup.clone();
        drop(shared);
        self.wake.notify_one();
        if let Some(wakeup) = wakeup {
            wakeup();
        }
    }

    /// Commits until the log is closed or broken.
    pub(super) fn run_writer(&self) {
        let mut stuck = false;
        while self.wait_for_work(stuck) {
            let mut writer = self.writer.lock();
            let committed = self.commit(&mut writer);
            let flushed = self.flush_if_due(&mut writer);
            stuck = !committed && !flushed;
        }
    }

    /// Blocks until there is something to do; `false` when there will be no more.
    fn wait_for_work(&self, stuck: bool) -> bool {
        let mut shared = self.shared.lock();
        // Who called while the writer was at work may have brought what it did not find.
        let called = std::mem::take(&mut shared.called);
        let is_wanted = shared.wants_room || shared.queue.is_urgent();
        if stuck && !called && is_wanted && !shared.closed {
            self.wake.wait_for(&mut shared, RETRY_INTERVAL);
        }
        loop {
            if shared.closed || shared.failed.is_some() {
                return false;
            }
            if shared.queue.is_urgent() || shared.wants_room {
                return true;
            }
            let due_after = match self.options.sync {
                SyncPolicy::Interval(interval) if shared.unsynced => Some(interval),
                _ => shared.unmarked.then_some(MARK_DELAY),
            };
            match due_after {
                Some(pause) if self.wake.wait_for(&mut shared, pause).timed_out() => return true,
                Some(_) => {}
                None => self.wake.wait(&mut shared),
            }
        }
    }
}
