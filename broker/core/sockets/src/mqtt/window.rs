//! Limits the requests that wait for the session stores, for each account and for all together.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const ACCOUNT_BYTES_MAX: usize = 16 << 20;
/// What an account may always have, so that the stalled stores of others cannot stop it.
const ACCOUNT_FLOOR_BYTES: usize = 256 << 10;
/// Beyond their floors, all accounts share the pool's size divided by this. The requests are also copied to the backlog of
/// a link, and once more for each retransmission.
const POOL_SHARE: u64 = 8;

/// One account's part of the limit.
pub(super) struct Window {
    /// The sum of `excess` over all accounts.
    total: Arc<AtomicUsize>,
    total_max: usize,
    /// The account's bytes above its floor.
    excess: usize,
}

impl Window {
    pub fn new(total: &Arc<AtomicUsize>, pool_bytes: u64) -> Window {
        Window {
            total: total.clone(),
            total_max: usize::try_from(pool_bytes / POOL_SHARE).unwrap_or(usize::MAX),
            excess: 0,
        }
    }

    /// Records the account's unanswered bytes, and returns whether its connections must stop reading.
    pub fn update(&mut self, bytes: usize) -> bool {
        let excess = bytes.saturating_sub(ACCOUNT_FLOOR_BYTES);
        if excess != self.excess {
            (self.total).fetch_add(excess.wrapping_sub(self.excess), Relaxed);
            self.excess = excess;
        }
        bytes >= ACCOUNT_BYTES_MAX || excess > 0 && self.total.load(Relaxed) >= self.total_max
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        self.update(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: usize = 64 << 10;

    /// The bytes at which the account is paused.
    fn fill(window: &mut Window) -> usize {
        let mut sizes = (0..).step_by(STEP);
        sizes.find(|bytes| window.update(*bytes)).unwrap()
    }

    #[test]
    fn accounts_share_the_limit_and_each_keeps_its_floor() {
        for pool in [32 << 20, 256 << 20, 4 << 30, u64::MAX] {
            for accounts in [1, 2, 16, 100] {
                let total = Arc::default();
                let mut windows = Vec::from_iter((0..accounts).map(|_| Window::new(&total, pool)));
                let sizes = Vec::from_iter(windows.iter_mut().map(fill));
                let (shared, own) = ((pool / POOL_SHARE) as usize, ACCOUNT_FLOOR_BYTES + STEP);
                let alone = ACCOUNT_BYTES_MAX.min(shared + ACCOUNT_FLOOR_BYTES);
                assert_eq!(sizes[0], alone, "{pool}");
                assert!(sizes.iter().all(|bytes| *bytes >= own), "{pool}");
                assert!(sizes.iter().sum::<usize>() <= shared + accounts * own);

                drop(windows);
                assert_eq!(fill(&mut Window::new(&total, pool)), alone, "{pool}");
            }
        }
    }
}
