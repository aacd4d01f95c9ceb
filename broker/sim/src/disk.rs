//! The task that writes a broker's log, as slow as the simulated disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use storage::fs::DiskWatch;
use storage::wal::Wal;
use tokio::sync::{Notify, watch};

use crate::dice::Dice;

/// How long a full disk, or one that syncs at intervals, is left alone.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// A sync of a disk that is well takes up to this long.
pub const QUICK: Duration = Duration::from_millis(2);

/// How long syncs take. A handle: clones mean the same disk.
#[derive(Clone)]
pub struct Pace {
    delays: Arc<Mutex<(Dice, Duration)>>,
    is_hung: watch::Sender<bool>,
    /// The same for checkpoints, snapshots and other background work on files.
    pub(crate) is_work_hung: &'static AtomicBool,
}

impl Pace {
    pub fn new(dice: Dice) -> Self {
        Pace {
            delays: Arc::new(Mutex::new((dice, QUICK))),
            is_hung: watch::Sender::new(false),
            is_work_hung: Box::leak(Box::default()),
        }
    }

    /// Also ends a hang.
    pub fn set_longest(&self, longest: Duration) {
        self.delays.lock().1 = longest;
        self.end_hang();
    }

    fn end_hang(&self) {
        self.is_hung.send_replace(false);
        self.is_work_hung.store(false, Ordering::Relaxed);
    }

    /// No further sync of the log ends, and no background work on files.
    pub fn hang(&self) {
        self.is_hung.send_replace(true);
        self.is_work_hung.store(true, Ordering::Relaxed);
    }

    /// Waits for `work`, and ends a hang that blocks it.
    pub(crate) async fn finish_despite_hang(&self, work: impl Future<Output = ()>) {
        const BLOCKED_AFTER: Duration = Duration::from_secs(1);
        let mut work = std::pin::pin!(work);
        if tokio::time::timeout(BLOCKED_AFTER, &mut work)
            .await
            .is_err()
        {
            self.end_hang();
            work.await;
        }
    }

    async fn wait_for_sync(&self) {
        let micros = {
            let (dice, longest) = &mut *self.delays.lock();
            dice.between(50, longest.as_micros().max(50) as u64)
        };
        tokio::time::sleep(Duration::from_micros(micros)).await;
        self.is_hung
            .subscribe()
            .wait_for(|is_hung| !is_hung)
            .await
            .ok();
    }
}

/// Commits what waits in the log, one batch after the other, until the task is ended.
pub async fn write(wal: Wal, pace: Pace, watch: Arc<DiskWatch>) {
    let wake = Arc::new(Notify::new());
    let notify = wake.clone();
    wal.set_wakeup(Arc::new(move || notify.notify_one()));
    loop {
        // The simulated file system never waits, so the time of an operation passes before it.
        let operation = watch.begin();
        pace.wait_for_sync().await;
        drop(operation);
        wal.flush_interval_due();
        if !wal.commit_pending() {
            let _ = tokio::time::timeout(LOOK_AGAIN, wake.notified()).await;
        }
    }
}
