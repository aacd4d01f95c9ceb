//! The charge for resident memory that no other holding explains.

use std::sync::Arc;

use super::{Holding, Pool, Purpose};

/// The account name under which metrics show this charge.
const ACCOUNT: &str = "(process)";
/// State that is charged in a step of at least this size has been loaded, not admitted piece by piece.
const LOADED_BYTES_MIN: i64 = 2 << 20;

impl Pool {
    /// Replaces the charge with the result of `measure`, which gets the usage of all other holdings. The pool stays
    /// allocated while the charge is not zero.
    pub fn charge_unexplained(self: &Arc<Self>, measure: impl FnOnce(u64) -> u64) {
        let mut holding = self.unexplained.lock();
        let own = holding.as_ref().map_or(0, Holding::amount);
        match measure(self.used().saturating_sub(own)) {
            0 => *holding = None,
            bytes => {
                let new = || self.share(ACCOUNT).holding(Purpose::Caches);
                holding.get_or_insert_with(new).set(bytes);
            }
        }
    }

    /// State is resident while it loads, so it may have been measured before it is charged. It must not count twice.
    #[inline]
    pub(super) fn explain(&self, added_bytes: i64) {
        if added_bytes >= LOADED_BYTES_MIN
            && let Some(holding) = &*self.unexplained.lock()
        {
            holding.set(holding.amount().saturating_sub(added_bytes as u64));
        }
    }
}
