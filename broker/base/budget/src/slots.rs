//! A limit on concurrent operations, such as backups. No account can take all of the slots.

use std::sync::Arc;

use crate::pool::{Holding, Pool, Purpose};

/// A pool of its own, which counts slots instead of bytes.
#[derive(Debug, Default)]
pub struct Slots(Arc<Pool>);

impl Slots {
    /// Creates a lease that holds no slots yet.
    pub fn lease(&self, account: &str) -> Lease {
        Lease(self.0.share(account).holding(Purpose::Queues))
    }
}

/// The slots of one user within an account. They are free again when this is dropped.
#[derive(Debug)]
pub struct Lease(Holding);

impl Lease {
    pub fn count(&self) -> u64 {
        self.0.amount()
    }

    /// The slots of all leases of its account.
    pub fn count_of_account(&self) -> u64 {
        self.0.share().used(Purpose::Queues)
    }

    /// The most slots that this lease may hold out of `limit`. An account gets seven eighths of what the others leave.
    pub fn max(&self, limit: u64) -> u64 {
        let (total, of_account) = (self.0.share().pool().used(), self.count_of_account());
        let free = limit.saturating_sub(total.saturating_sub(of_account));
        (free - free / 8).saturating_sub(of_account.saturating_sub(self.count()))
    }

    /// Takes one more of `limit` slots. A lease gets at most half of what the others leave, so that a user that is stuck
    /// does not block the rest of its account.
    pub fn try_take(&self, limit: u64) -> bool {
        let before = self.count();
        // Take it first, so that concurrent callers cannot exceed the limit together.
        self.0.add(1);
        let fits = before + self.0.share().pool().used() <= limit && before < self.max(limit);
        if !fits {
            self.0.release(1);
        }
        fits
    }

    pub fn set(&self, count: u64) {
        self.0.set(count);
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
        let slots = Slots::default();
        let leases = [(); 3].map(|()| slots.lease("A"));
        assert_eq!(leases.each_ref().map(|it| fill(it, 64)), [32, 16, 8]);
        drop(leases);
        assert!(slots.0.shares().is_empty());
    }

    #[test]
    fn an_account_with_many_leases_leaves_an_eighth() {
        let slots = Slots::default();
        let leases = [(); 100].map(|()| slots.lease("A"));
        assert_eq!(leases.iter().map(|it| fill(it, 640)).sum::<u64>(), 560);
        assert_eq!(fill(&slots.lease("B"), 640), 40);
    }
}
