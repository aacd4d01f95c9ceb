//! Memory that replicas have freed since their last checkpoints.
//!
//! After a crash, a replica loads its checkpoint and replays its log, so it takes that memory again. If other streams had
//! grown into all of it, the server could never start.

use std::sync::Arc;

use budget::{Holding, Pool, Purpose, Share};
use parking_lot::Mutex;

/// Up to the pool's size divided by this is free at once, so that publishes succeed after a purge. A start has that much to spare,
/// because it has no queues yet.
const POOL_PER_REUSABLE: u64 = 5;
/// From the pool's size divided by this, checkpoints are due.
const POOL_PER_DUE: u64 = 8;

/// The sum of all replicas of a server.
pub struct Unsaved {
    /// Only a counter, outside the server's pool.
    total: Arc<Share>,
    /// The lock keeps a concurrent update from leaving an older sum.
    charge: Mutex<Holding>,
    pool_bytes: u64,
}

impl Unsaved {
    pub(super) fn new(server: &Arc<Share>) -> Arc<Unsaved> {
        Arc::new(Unsaved {
            total: Pool::unlimited().share(""),
            charge: Mutex::new(server.holding(Purpose::Caches)),
            pool_bytes: server.pool().limit(),
        })
    }

    /// The memory that checkpoints should release now, if any.
    pub fn due_bytes(&self) -> Option<u64> {
        let total = self.total.used(Purpose::Caches);
        (total > self.pool_bytes / POOL_PER_DUE).then_some(total / 2)
    }

    fn update_charge(&self) {
        let charge = self.charge.lock();
        let total = self.total.used(Purpose::Caches);
        let reusable = self.pool_bytes / POOL_PER_REUSABLE;
        charge.set(total.saturating_sub(reusable));
    }
}

/// Follows the memory of one replica.
pub(crate) struct Peak {
    of_server: Arc<Unsaved>,
    freed: Holding,
    sizes: Mutex<Sizes>,
}

#[derive(Default)]
struct Sizes {
    current: u64,
    /// The largest since the last durable checkpoint was captured.
    since_checkpoint: u64,
    /// The same since the latest capture, which may not be durable yet.
    since_capture: u64,
}

impl Peak {
    pub(crate) fn new(of_server: &Arc<Unsaved>) -> Peak {
        Peak {
            of_server: of_server.clone(),
            freed: of_server.total.holding(Purpose::Caches),
            sizes: Mutex::default(),
        }
    }

    pub(crate) fn freed_bytes(&self) -> u64 {
        self.freed.amount()
    }

    pub(crate) fn record(&self, bytes: u64) {
        self.change(|sizes| {
            sizes.current = bytes;
            sizes.since_checkpoint = sizes.since_checkpoint.max(bytes);
            sizes.since_capture = sizes.since_capture.max(bytes);
        });
    }

    /// Notes that a checkpoint has captured the state, which takes this much.
    pub(crate) fn captured(&self, bytes: u64) {
        self.change(|sizes| sizes.since_capture = bytes);
    }

    pub(crate) fn saved(&self) {
        self.change(|sizes| sizes.since_checkpoint = sizes.since_capture.max(sizes.current));
    }

    /// For a state that a snapshot replaces. Its install keeps the memory charged.
    pub(crate) fn forget(&self) {
        self.change(|sizes| *sizes = Sizes::default());
    }

    fn change(&self, change: impl FnOnce(&mut Sizes)) {
        let mut sizes = self.sizes.lock();
        change(&mut sizes);
        let freed_bytes = sizes.since_checkpoint - sizes.current;
        if freed_bytes != self.freed.amount() {
            self.freed.set(freed_bytes);
            self.of_server.update_charge();
        }
    }
}

impl Drop for Peak {
    fn drop(&mut self) {
        self.forget();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn most_of_what_is_freed_stays_charged_until_a_later_checkpoint_is_durable() {
        let pool = Pool::new(200 * MIB);
        let unsaved = Unsaved::new(&pool.share("server"));
        let peaks = [(); 2].map(|()| Peak::new(&unsaved));
        for peak in &peaks {
            peak.record(80 * MIB);
            peak.captured(80 * MIB);
            peak.record(70 * MIB);
        }
        assert_eq!((pool.used(), unsaved.due_bytes()), (0, None));
        for peak in &peaks {
            peak.record(0);
            peak.saved();
            peak.captured(0);
        }
        assert_eq!(pool.used(), 120 * MIB);
        assert_eq!(unsaved.due_bytes(), Some(80 * MIB));
        peaks[0].saved();
        assert_eq!(pool.used(), 40 * MIB);
        drop(peaks);
        assert_eq!((pool.used(), unsaved.due_bytes()), (0, None));
    }
}
