//! The charge for resident memory that no other holding explains.

use std::sync::Arc;

use super::{Holding, Pool, Purpose};

/// The account name under which metrics show this charge.
const ACCOUNT: &str = "(process)";

impl Pool {
    /// Replaces the charge with the result of `measure`, which gets the usage of all other holdings. No
    /// [restore](Holding::restore) happens meanwhile. The pool stays allocated while the charge is not zero.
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
}
