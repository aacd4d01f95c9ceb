//! Memory that the backlogs of several accounts refer to.
//!
//! The pool counts it once. Each account counts all of it for as long as it holds on to it, so none pays for another's delay.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::{Pool, Purpose, Share};

/// A charge to the pool but to no account, released on drop.
#[derive(Debug)]
pub struct SharedCharge {
    pool: Arc<Pool>,
    amount: u64,
}

/// A charge to an account's backlogs but not to the pool, released on drop.
#[derive(Debug)]
pub struct Attribution {
    share: Arc<Share>,
    amount: u64,
}

impl SharedCharge {
    pub fn new(pool: &Arc<Pool>, amount: u64) -> SharedCharge {
        pool.used.fetch_add(amount, Relaxed);
        pool.backlogged.fetch_add(amount, Relaxed);
        SharedCharge {
            pool: pool.clone(),
            amount,
        }
    }

    pub fn attribute_to(&self, share: &Arc<Share>) -> Attribution {
        share.used[Purpose::Backlogs as usize].fetch_add(self.amount, Relaxed);
        Attribution {
            share: share.clone(),
            amount: self.amount,
        }
    }
}

impl Drop for SharedCharge {
    fn drop(&mut self) {
        self.pool.used.fetch_sub(self.amount, Relaxed);
        self.pool.backlogged.fetch_sub(self.amount, Relaxed);
    }
}

impl Drop for Attribution {
    fn drop(&mut self) {
        self.share.used[Purpose::Backlogs as usize].fetch_sub(self.amount, Relaxed);
    }
}
