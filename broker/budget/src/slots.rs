//! A limit on concurrent operations, such as backups. No account can take all of the slots.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct Slots(Mutex<Taken>);

#[derive(Debug, Default)]
struct Taken {
    total: u64,
    by_account: BTreeMap<Arc<str>, u64>,
}

impl Slots {
    /// Creates a lease that holds no slots yet.
    pub fn lease(self: &Arc<Self>, account: &str) -> Lease {
        Lease {
            slots: self.clone(),
            account: account.into(),
            count: AtomicU64::new(0),
        }
    }
}

/// The slots of one user within an account. They are free again when this is dropped.
#[derive(Debug)]
pub struct Lease {
    slots: Arc<Slots>,
    account: Arc<str>,
    count: AtomicU64,
}

impl Lease {
    pub fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// The slots of all leases of its account.
    pub fn count_of_account(&self) -> u64 {
        self.of_account(&self.slots.0.lock())
    }

    /// The most slots that this lease may hold out of `limit`. An account gets seven eighths of what the others leave.
    pub fn max(&self, limit: u64) -> u64 {
        self.max_beside(&self.slots.0.lock(), limit)
    }

    /// Takes one more of `limit` slots. A lease gets at most half of what the others leave, so that a user that is stuck
    /// does not block the rest of its account.
    pub fn try_take(&self, limit: u64) -> bool {
        let mut taken = self.slots.0.lock();
        let count = self.count();
        let fits =
            count < limit.saturating_sub(taken.total) && count < self.max_beside(&taken, limit);
        if fits {
            self.record(&mut taken, count + 1);
        }
        fits
    }

    pub fn set(&self, count: u64) {
        if count != self.count() {
            self.record(&mut self.slots.0.lock(), count);
        }
    }

    fn of_account(&self, taken: &Taken) -> u64 {
        taken.by_account.get(&self.account).copied().unwrap_or(0)
    }

    fn max_beside(&self, taken: &Taken, limit: u64) -> u64 {
        let of_account = self.of_account(taken);
        let free = limit.saturating_sub(taken.total - of_account);
        (free - free / 8).saturating_sub(of_account - self.count())
    }

    fn record(&self, taken: &mut Taken, count: u64) {
        let before = self.count.swap(count, Relaxed);
        taken.total = taken.total - before + count;
        match self.of_account(taken) - before + count {
            0 => taken.by_account.remove(&self.account),
            sum => taken.by_account.insert(self.account.clone(), sum),
        };
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(lease: &Lease, limit: u64) -> u64 {
        while lease.try_take(limit) {}
        lease.count()
    }

    #[test]
    fn each_lease_gets_half_of_what_is_left() {
        let slots = Arc::new(Slots::default());
        let leases = [(); 3].map(|()| slots.lease("A"));
        assert_eq!(leases.each_ref().map(|it| fill(it, 64)), [32, 16, 8]);
        drop(leases);
        assert!(slots.0.lock().by_account.is_empty());
    }

    #[test]
    fn an_account_with_many_leases_leaves_an_eighth() {
        let slots = Arc::new(Slots::default());
        let leases = [(); 100].map(|()| slots.lease("A"));
        assert_eq!(leases.iter().map(|it| fill(it, 640)).sum::<u64>(), 560);
        assert_eq!(fill(&slots.lease("B"), 640), 40);
    }
}
