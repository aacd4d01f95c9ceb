//! The memory that all connections of a server share for their unsent bytes.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// Backlogs are counted in steps of this, so that the shared counters stay off the path of a single message.
const STEP_BYTES: usize = 16 * 1024;

#[derive(Debug)]
pub struct Pool {
    limit: usize,
    used: AtomicUsize,
    /// The number of connections with a charge.
    users: AtomicUsize,
}

impl Pool {
    pub fn new(limit: usize) -> Arc<Pool> {
        Arc::new(Pool {
            limit,
            used: AtomicUsize::new(0),
            users: AtomicUsize::new(0),
        })
    }
}

/// The pool's pressure on one connection. Connections with a small share are never under pressure.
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

    /// An empty one in the same pool.
    pub fn sibling(&self) -> Charge {
        Charge::new(self.pool.clone())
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
            .fetch_add(bytes.wrapping_sub(before), Relaxed);
        if before == 0 {
            self.pool.users.fetch_add(1, Relaxed);
        } else if bytes == 0 {
            self.pool.users.fetch_sub(1, Relaxed);
        }
    }

    pub fn exceeds_pool(&self) -> bool {
        self.bytes > self.pool.limit
    }

    pub fn pressure(&self) -> Pressure {
        let used = self.pool.used.load(Relaxed);
        match self.pool.limit {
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
        let pool = Pool::new(100 * STEP_BYTES);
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
}
