//! The memory that the connections of one account share for their unsent bytes.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use budget::{Budget, Holding};

/// Backlogs are counted in steps of this, so that the shared counters stay off the path of a single message.
const STEP_BYTES: usize = 16 * 1024;

/// The pools of all accounts.
#[derive(Debug)]
pub struct Pools {
    budget: Arc<Budget>,
    /// The number of pools that hold anything.
    in_use: AtomicUsize,
}

impl Pools {
    pub fn new(limit: u64) -> Arc<Pools> {
        Arc::new(Pools {
            budget: Budget::new(limit),
            in_use: AtomicUsize::new(0),
        })
    }

    pub fn of(self: &Arc<Self>, account: &str) -> Arc<Pool> {
        Arc::new(Pool {
            all: self.clone(),
            used: self.budget.holding(account),
            users: AtomicUsize::new(0),
        })
    }
}

#[derive(Debug)]
pub struct Pool {
    all: Arc<Pools>,
    used: Holding,
    /// The number of connections that use any.
    users: AtomicUsize,
}

/// Whether a part is at most half of the average.
fn is_small(part: u64, sum: u64, count: &AtomicUsize) -> bool {
    part <= sum / count.load(Relaxed).max(1) as u64 / 2
}

/// The pressure on one connection. There is none on those with a small part of their pool, nor on a small pool: the
/// larger ones have to give way.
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
            let is_first = self.pool.users.fetch_add(1, Relaxed) == 0;
            self.pool.all.in_use.fetch_add(is_first.into(), Relaxed);
        } else if bytes == 0 {
            let is_last = self.pool.users.fetch_sub(1, Relaxed) == 1;
            self.pool.all.in_use.fetch_sub(is_last.into(), Relaxed);
        }
    }

    /// Whether this connection alone holds more than all accounts may.
    pub fn exceeds_budget(&self) -> bool {
        self.bytes as u64 > self.pool.all.budget.limit()
    }

    pub fn pressure(&self) -> Pressure {
        let Pool { all, used, users } = &*self.pool;
        let (limit, used) = (used.share().limit(), used.amount());
        match limit {
            limit if used <= limit / 2 => Pressure::None,
            _ if is_small(self.bytes as u64, used, users) => Pressure::None,
            _ if is_small(used, all.budget.used(), &all.in_use) => Pressure::None,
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
        let pool = Pools::new(114 * STEP_BYTES as u64).of("A");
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
        let pools = Pools::new(800 * STEP_BYTES as u64);
        let charged = |pool: &Arc<Pool>, steps| {
            let mut charge = Charge::new(pool.clone());
            charge.set(steps * STEP_BYTES);
            charge
        };
        let (hog, neighbour) = (pools.of("A"), pools.of("B"));
        let many = Vec::from_iter((0..701).map(|_| charged(&hog, 1)));
        assert_eq!(many[0].pressure(), Pressure::Exhausted);
        assert_eq!(charged(&neighbour, 200).pressure(), Pressure::None);
        assert_eq!(charged(&neighbour, 400).pressure(), Pressure::Exhausted);
    }
}
