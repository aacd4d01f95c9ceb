//! The memory that handlers use while they work on large requests and responses.
//!
//! Each account has its own turns, so that a handler which waits for a quorum delays no other account.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use budget::{Holding, Pool, Purpose};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// What an account's handlers take together, unless a single one needs more.
const ACCOUNT_BYTES: u32 = 8 << 20;
/// Work up to this size is neither charged nor delayed.
const SMALL_BYTES: u64 = 128 << 10;

#[derive(Default)]
pub(super) struct Scratch(Mutex<BTreeMap<String, Weak<Semaphore>>>);

/// Returns the memory when it is dropped.
pub(super) struct Reservation {
    _turn: OwnedSemaphorePermit,
    _memory: Holding,
}

impl Scratch {
    /// Waits until the account may use `bytes`, and charges them. `waiting_bytes` are charged meanwhile, and the wait
    /// counts as backpressure. A handler must not call this twice on the same `Scratch`.
    pub(super) async fn reserve(
        &self,
        pool: &Arc<Pool>,
        account: &str,
        waiting_bytes: u64,
        bytes: u64,
    ) -> Option<Reservation> {
        if bytes <= SMALL_BYTES {
            return None;
        }
        let memory = pool.share(account).hold(Purpose::Queues, waiting_bytes);
        let permits = bytes.min(ACCOUNT_BYTES.into()) as u32;
        let since = Instant::now();
        let turn = self.turns_of(account).acquire_many_owned(permits).await;
        memory.share().add_paused(since.elapsed());
        memory.set(bytes);
        Some(Reservation {
            _turn: turn.ok()?,
            _memory: memory,
        })
    }

    fn turns_of(&self, account: &str) -> Arc<Semaphore> {
        let mut accounts = self.0.lock();
        accounts.retain(|_, turns| turns.strong_count() > 0);
        let known = accounts.get(account).and_then(Weak::upgrade);
        let turns = known.unwrap_or_else(|| Arc::new(Semaphore::new(ACCOUNT_BYTES as usize)));
        accounts.insert(account.to_owned(), Arc::downgrade(&turns));
        turns
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn large_work_waits_only_for_that_of_its_own_account() {
        let scratch = Scratch::default();
        let pool = Pool::unlimited();
        let reserve = |account, bytes| scratch.reserve(&pool, account, 0, bytes).now_or_never();
        let first = reserve("A", 1 << 30);
        assert_eq!(pool.used(), 1 << 30);
        assert!(reserve("A", SMALL_BYTES + 1).is_none());
        assert!(reserve("A", SMALL_BYTES).is_some());
        assert!(reserve("B", 1 << 30).is_some());
        drop(first);
        assert!(reserve("A", 1 << 30).is_some());
        assert_eq!(pool.used(), 0);
    }
}
