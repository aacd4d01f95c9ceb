//! Limits the backups that this server sends at the same time. Restores are limited by memory instead.

use budget::Lease;
use serde_json::Value;

const SHARED: u64 = 16;
/// Further slots that only management users get, so that other clients cannot block an account's backup.
const RESERVED: u64 = 16;
const RESERVED_PER_ACCOUNT: u64 = 2;
/// A slot covers the free memory divided by this, and at least the second value.
const FREE_PER_SLOT: u64 = 32;
const SLOT_BYTES_MIN: u64 = 1 << 20;

#[derive(Default)]
pub(crate) struct Slots {
    shared: budget::Slots,
    reserved: budget::Slots,
}

impl Slots {
    /// `client` describes the requester. The slot is free again when the result is dropped.
    pub(crate) fn take(&self, account: &str, client: &Value) -> Option<Lease> {
        let slot = self.shared.lease(account);
        if slot.try_take(SHARED) {
            return Some(slot);
        }
        // A request through an import may be from the management user of another account.
        let is_management = client["management"] == true && client["acc"] == account;
        let slot = self.reserved.lease(account);
        let is_entitled = is_management && slot.count_of_account() < RESERVED_PER_ACCOUNT;
        (is_entitled && slot.try_take(RESERVED)).then_some(slot)
    }

    /// A backup that holds many `bytes` of memory counts as several, up to all the shared slots that its account may take.
    pub(crate) fn take_extra(&self, account: &str, bytes: u64, free_bytes: u64) -> Lease {
        let count = bytes / SLOT_BYTES_MIN.max(free_bytes / FREE_PER_SLOT);
        let slots = self.shared.lease(account);
        slots.set(count.min(slots.max(SHARED)));
        slots
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_accounts_own_management_user_gets_its_reserved_slots() {
        let slots = Slots::default();
        let take_all = |account: &str, client: Value| {
            std::iter::from_fn(|| slots.take(account, &client)).collect::<Vec<_>>()
        };
        let held = ["A", "B"].map(|account| take_all(account, json!({"acc": account})));
        assert_eq!(held.each_ref().map(Vec::len), [14, 2]);
        assert!(take_all("A", json!({"acc": "B", "management": true})).is_empty());
        let reserved = ["A", "C"].map(|it| take_all(it, json!({"acc": it, "management": true})));
        assert_eq!(reserved.each_ref().map(Vec::len), [2, 2]);
    }

    #[test]
    fn a_large_backup_leaves_slots_for_other_accounts() {
        for (mib, free_mib, left) in [(0, 0, 13), (5, 0, 8), (99, 0, 0), (99, 4096, 13)] {
            let slots = Slots::default();
            let take = |account| slots.take(account, &Value::Null);
            let _backup = (take("A"), slots.take_extra("A", mib << 20, free_mib << 20));
            let held = ["A", "B"].map(|it| Vec::from_iter(std::iter::from_fn(|| take(it))));
            assert_eq!(held.each_ref().map(Vec::len), [left, 2]);
        }
    }
}
