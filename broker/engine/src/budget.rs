//! Memory that all streams of a server share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub struct Memory {
    /// Publishes and requests, from their arrival until they are applied or answered.
    pub queues: Arc<Budget>,
    /// Indexes, message ids, consumers and the messages of memory streams.
    pub state: Arc<Budget>,
}

impl Memory {
    pub fn new(queue_bytes: u64, state_bytes: u64) -> Memory {
        Memory {
            queues: Budget::new(queue_bytes),
            state: Budget::new(state_bytes),
        }
    }
}

impl Default for Memory {
    fn default() -> Memory {
        Memory::new(u64::MAX, u64::MAX)
    }
}

#[derive(Debug)]
pub struct Budget {
    limit: u64,
    used: AtomicU64,
}

impl Budget {
    pub fn new(limit: u64) -> Arc<Budget> {
        Arc::new(Budget {
            limit,
            used: AtomicU64::new(0),
        })
    }

    pub fn limit(&self) -> u64 {
        self.limit
    }

    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// Whether the use is an eighth beyond the limit. Until then, what helps to lower it is still allowed.
    pub fn is_overdrawn(&self) -> bool {
        self.used() / 9 >= self.limit / 8
    }

    /// Whether less than an eighth is left. What can wait should, so that publishes are the last to be refused.
    pub fn is_short(&self) -> bool {
        self.used() / 7 >= self.limit / 8
    }

    pub fn is_exhausted(&self) -> bool {
        self.used() >= self.limit
    }
}

/// What one user holds of a budget; given back when dropped.
#[derive(Debug)]
pub struct Holding {
    budget: Arc<Budget>,
    bytes: AtomicU64,
}

impl Holding {
    pub fn new(budget: &Arc<Budget>) -> Holding {
        Holding {
            budget: budget.clone(),
            bytes: AtomicU64::new(0),
        }
    }

    /// Takes more, unless this user already holds as much as is left. So no user can take all, and one that is stuck
    /// leaves the others enough.
    pub fn try_add(&self, bytes: u64) -> bool {
        let fits = self.bytes.load(Relaxed) < self.budget.limit.saturating_sub(self.budget.used());
        if fits {
            self.bytes.fetch_add(bytes, Relaxed);
            self.budget.used.fetch_add(bytes, Relaxed);
        }
        fits
    }

    pub fn release(&self, bytes: u64) {
        self.bytes.fetch_sub(bytes, Relaxed);
        self.budget.used.fetch_sub(bytes, Relaxed);
    }

    /// Reports what is held, whether it fits or not.
    pub fn set(&self, bytes: u64) {
        let before = self.bytes.swap(bytes, Relaxed);
        if bytes != before {
            self.budget
                .used
                .fetch_add(bytes.wrapping_sub(before), Relaxed);
        }
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_gets_half_of_what_the_others_leave() {
        let budget = Budget::new(64);
        let users = [(); 3].map(|()| Holding::new(&budget));
        assert_eq!(
            users
                .each_ref()
                .map(|user| (0..100).filter(|_| user.try_add(1)).count()),
            [32, 16, 8]
        );
        drop(users);
        assert_eq!(budget.used(), 0);
    }
}
