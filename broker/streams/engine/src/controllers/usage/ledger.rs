//! Running sums of what this server's replicas use.

use std::collections::{BTreeMap, BTreeSet};

use jetstream::config::Storage;
use replicas::meta::allowance::{self, TierUsage, UsageByAccount};
use replicas::replica::Replica;

pub(super) struct StreamUsage {
    account: String,
    /// The replica's usage for its account. Empty unless the replica leads.
    led: TierUsage,
    storage: Storage,
    bytes: u64,
}

impl StreamUsage {
    pub(super) fn of(replica: &Replica) -> Self {
        let (storage, bytes) = replica.read(|it| (it.config().storage, replica.charged_bytes(it)));
        StreamUsage {
            account: replica.account(),
            led: match replica.is_leader() {
                true => replica.usage(),
                false => TierUsage::new(),
            },
            storage,
            bytes,
        }
    }
}

#[derive(Default)]
pub(super) struct Ledger {
    by_group: BTreeMap<u64, StreamUsage>,
    led: UsageByAccount,
    /// The accounts whose entry in `led` has changed since they were last taken.
    changed: BTreeSet<String>,
    /// Bytes of messages, indexed by [`Storage`].
    stored: [u64; 2],
}

impl Ledger {
    /// Replaces or removes a replica's usage, and returns its account.
    pub(super) fn set(&mut self, group: u64, new: Option<StreamUsage>) -> Option<String> {
        let old = self.by_group.remove(&group);
        let account = new.as_ref().or(old.as_ref())?.account.clone();
        let before = self.led.remove(&account).unwrap_or_default();
        let mut sum = before.clone();
        if let Some(old) = old {
            self.stored[old.storage as usize] -= old.bytes;
            allowance::subtract(&mut sum, &old.led);
        }
        if let Some(new) = new {
            self.stored[new.storage as usize] += new.bytes;
            allowance::add(&mut sum, &new.led);
            self.by_group.insert(group, new);
        }
        if sum != before {
            self.changed.insert(account.clone());
        }
        if !sum.is_empty() {
            self.led.insert(account.clone(), sum);
        }
        Some(account)
    }

    /// Each account's usage in the streams that this server leads.
    pub(super) fn led(&self) -> &UsageByAccount {
        &self.led
    }

    pub(super) fn led_by(&self, account: &str) -> TierUsage {
        self.led.get(account).cloned().unwrap_or_default()
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.changed)
    }

    pub(super) fn stored(&self, storage: Storage) -> u64 {
        self.stored[storage as usize]
    }
}

#[cfg(test)]
mod tests {
    use replicas::meta::allowance::Usage;

    use super::*;

    fn stream(bytes: u64) -> Option<StreamUsage> {
        let usage = Usage {
            file_bytes: bytes,
            streams: 1,
            ..Usage::default()
        };
        Some(StreamUsage {
            account: "A".into(),
            led: [(1, usage)].into(),
            storage: Storage::File,
            bytes,
        })
    }

    #[test]
    fn sums_follow_replacements_and_removals() {
        let mut ledger = Ledger::default();
        for (group, bytes) in [(1, 10), (2, 20), (1, 5)] {
            ledger.set(group, stream(bytes));
        }
        assert_eq!(ledger.led_by("A")[&1].file_bytes, 25);
        assert_eq!(ledger.take_changed().len(), 1);
        ledger.set(1, stream(5));
        assert!(ledger.take_changed().is_empty());
        ledger.set(1, None);
        assert_eq!(ledger.stored(Storage::File), 20);
        ledger.set(2, None);
        assert!(ledger.led().is_empty());
    }
}
