//! Warns when the accounts' quotas add up to more than a standalone server has.
//!
//! A cluster is not checked, because servers may still be added to it.

use std::sync::atomic::Ordering;

use super::{Quotas, STORAGES};

#[derive(Default)]
pub(super) struct Overcommit {
    /// The excess at the last check, indexed by storage type.
    excess_bytes: [u64; 2],
}

impl Overcommit {
    /// Visits the accounts only after a change of limits, and logs only an excess that has grown.
    pub(super) fn check(&mut self, quotas: &Quotas) {
        let env = &quotas.env;
        if env.is_clustered() || !quotas.has_new_limits.swap(false, Ordering::AcqRel) {
            return;
        }
        for storage in STORAGES {
            let account_quotas = quotas.accounts.total_quota(storage);
            let server_limit = env.offer().max_bytes(storage);
            let excess = account_quotas.saturating_sub(server_limit);
            if excess > std::mem::replace(&mut self.excess_bytes[storage as usize], excess) {
                tracing::warn!(
                    ?storage,
                    account_quotas,
                    server_limit,
                    "JetStream storage is overcommitted"
                );
            }
        }
    }
}
