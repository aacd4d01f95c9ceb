//! The memory that the connections of one account share for their unsent bytes.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use budget::{Budget, Holding};

/// Backlogs are counted in steps of this, so that the shared counters stay off the path of a single message.
const STEP_BYTES: usize = 16 * 1024;

#[derive(Debug)]
pub struct Pool {
    used: Holding,
    /// The limit of all pools together.
    total: u64,
    /// The number of connections that use any.
    users: AtomicUsize,
}

impl Pool {
    pub fn new(budget: &Arc<Budget>, account: &str) -> Arc<Pool> {
        Arc::new(Pool {
            used: budget.holding(account),
            total: budget.limit(),
            users: AtomicUsize::new(0),
        })
    }

    fn limit(&self) -> usize {
        usize::try_from(self.used.share().limit()).unwrap_or(usize::MAX)
    }
}

/// The pressure on one connection. There is none on those with a small part of their pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    None,
    /// Half of it is used.
    High,
    Exhausted,
}

/// One connection's part of the pool.
pub struct Charge {
    pool: Arc<Pool>,
    bytes: usize,
}

impl Charge {
    pub fn new(pool: Arc<Pool>) -> Charge {
        Charge { pool, bytes: 0 }
    }

    pub fn move_to(&mut self, pool: &Arc<Pool>) {
        let bytes = self.bytes;
        *self = Charge::new(pool.clone());
        self.set(bytes);
    }

    #[inline]
    pub fn covers(&self, pending: usize) -> bool {
        pending < self.bytes + STEP_BYTES
    }

    pub fn set(&mut self, pending: usize) {
        let bytes = pending - pending % STEP_BYTES;
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes == before {
            return;
        }
        self.pool
            .used
            .add((bytes as u64).wrapping_sub(before as u64));
        if before == 0 {
            self.pool.users.fetch_add(1, Relaxed);
        } else if bytes == 0 {
            self.pool.users.fetch_sub(1, Relaxed);
        }
    }

    /// Whether this connection alone holds more than all accounts may.
    pub fn exceeds_budget(&self) -> bool {
        self.bytes as u64 > self.pool.total
    }

    pub fn pressure(&self) -> Pressure {
        let used = self.pool.used.amount() as usize;
        match self.pool.limit() {
            limit if used <= limit / 2 => Pressure::None,
            _ if self.bytes <= used / self.pool.users.load(Relaxed).max(1) / 2 => Pressure::None,
            limit if used <= limit => Pressure::High,
            _ => Pressure::Exhausted,
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_backlogs_feel_an_exhausted_pool() {
        let pool = Pool::new(&Budget::new(114 * STEP_BYTES as u64), "A");
        let mut charges = Vec::from([1, 60, 60].map(|steps| {
            let mut charge = Charge::new(pool.clone());
            charge.set(steps * STEP_BYTES);
            charge
        }));
        let pressures = |charges: &[Charge]| Vec::from_iter(charges.iter().map(Charge::pressure));
        assert_eq!(
            pressures(&charges),
            [Pressure::None, Pressure::Exhausted, Pressure::Exhausted]
        );
        charges.pop();
        assert_eq!(pressures(&charges), [Pressure::None, Pressure::High]);
    }

    #[test]
    fn many_small_backlogs_of_one_account_spare_another() {
        let budget = Budget::new(800 * STEP_BYTES as u64);
        let charged = |pool: &Arc<Pool>, steps| {
            let mut charge = Charge::new(pool.clone());
            charge.set(steps * STEP_BYTES);
            charge
        };
        let (hog, neighbour) = (Pool::new(&budget, "A"), Pool::new(&budget, "B"));
        let many = Vec::from_iter((0..701).map(|_| charged(&hog, 1)));
        assert_eq!(many[0].pressure(), Pressure::Exhausted);
        assert_eq!(charged(&neighbour, 40).pressure(), Pressure::None);
    }
}
