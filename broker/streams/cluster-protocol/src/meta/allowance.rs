//! The quotas of accounts, by the number of replicas of their streams.

use std::collections::BTreeMap;

use jetstream::StreamConfig;
use jetstream::api::account::AccountLimits;
use jetstream::config::Storage;
use serde::{Deserialize, Serialize};

use crate::meta::{Promised, Promises};

/// An account's quotas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Allowance {
    /// One set of limits for all of the account's streams. Every replica counts.
    Flat(AccountLimits),
    /// Separate limits for each replica count (tier), in which each byte counts once. Streams with any other replica
    /// count are not allowed.
    Tiered(BTreeMap<u64, AccountLimits>),
}

/// What an account uses, by the number of replicas. Every replica is counted.
pub type TierUsage = BTreeMap<u64, Usage>;

pub type UsageByAccount = BTreeMap<String, TierUsage>;

/// One quota of an account, and how much of it is used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuotaUse {
    pub account: String,
    /// The number of replicas, if the account has tiers.
    pub tier: Option<u64>,
    pub resource: &'static str,
    pub used: u64,
    pub limit: u64,
}

impl From<AccountLimits> for Allowance {
    fn from(limits: AccountLimits) -> Self {
        Allowance::Flat(limits)
    }
}

impl Allowance {
    /// The limits for streams with this replica count; `None` if such streams are not allowed.
    pub fn of(&self, replicas: u64) -> Option<&AccountLimits> {
        match self {
            Allowance::Flat(limits) => Some(limits),
            Allowance::Tiered(tiers) => tiers.get(&replicas),
        }
    }

    /// Whether streams with these two replica counts share their limits.
    pub fn counts_together(&self, one: u64, other: u64) -> bool {
        matches!(self, Allowance::Flat(_)) || one == other
    }

    /// How many times each byte of a stream counts: once for each replica under flat limits, and once in a tier.
    fn weight(&self, replicas: u64) -> u64 {
        match self {
            Allowance::Flat(_) => replicas,
            Allowance::Tiered(_) => 1,
        }
    }

    /// The bytes that a stream's `max_bytes` reserves of its account's limit.
    pub fn reservation(&self, config: &StreamConfig) -> u64 {
        let bytes = max_bytes(config).saturating_mul(self.weight(replicas_of(config)));
        // Cap the reservation at the largest possible quota, so that this quota admits any single stream.
        bytes.min(i64::MAX.unsigned_abs())
    }

    /// The reservations of the streams that share limits with streams of this number of replicas.
    pub fn promised(&self, promises: &Promises, replicas: u64) -> Promised {
        let shared = promises.iter();
        shared
            .filter(|(of, _)| self.counts_together(**of, replicas))
            .map(|(of, promised)| promised.weighted(self.weight(*of)))
            .sum()
    }

    /// The bytes that streams of this number of replicas may still store, counting every replica;
    /// `None` means no limit.
    pub fn left(&self, replicas: u64, storage: Storage, used: &TierUsage) -> Option<i64> {
        let Some(limits) = self.of(replicas) else {
            return Some(0);
        };
        let tier = self.tier(replicas);
        let (used, factor) = (usage_in(used, tier), tier.unwrap_or(1));
        let (used, limit) = match storage {
            Storage::Memory => (used.memory_bytes, limits.max_memory),
            Storage::File => (used.file_bytes, limits.max_storage),
        };
        let limit = u64::try_from(limit).ok()?.saturating_mul(factor);
        let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        Some(signed(limit) - signed(used))
    }

    /// The account's quotas that have a limit, with their use.
    pub fn uses(&self, account: &str, used: &TierUsage) -> Vec<QuotaUse> {
        let tiers = match self {
            Allowance::Flat(limits) => vec![(None, limits)],
            Allowance::Tiered(tiers) => tiers.iter().map(|(tier, it)| (Some(*tier), it)).collect(),
        };
        let mut uses = Vec::new();
        for (tier, limits) in tiers {
            let used = usage_in(used, tier);
            // The limits of a tier count each byte once.
            let once = |bytes: u64| bytes / tier.unwrap_or(1).max(1);
            for (resource, used, limit) in [
                ("file_bytes", once(used.file_bytes), limits.max_storage),
                ("memory_bytes", once(used.memory_bytes), limits.max_memory),
                ("streams", used.streams, limits.max_streams),
            ] {
                uses.extend(u64::try_from(limit).map(|limit| QuotaUse {
                    account: account.to_owned(),
                    tier,
                    resource,
                    used,
                    limit,
                }));
            }
        }
        uses
    }

    /// The tier whose limits apply: the number of replicas, if the account has tiers.
    pub fn tier(&self, replicas: u64) -> Option<u64> {
        matches!(self, Allowance::Tiered(_)).then_some(replicas)
    }
}

/// The bytes that one replica of a stream may grow to; zero if there is no limit.
pub fn max_bytes(config: &StreamConfig) -> u64 {
    u64::try_from(config.max_bytes).unwrap_or(0)
}

/// The number of replicas that a stream is to have.
pub fn replicas_of(config: &StreamConfig) -> u64 {
    u64::try_from(config.num_replicas).unwrap_or(1).max(1)
}

/// The usage of one tier, or of the whole account if it has none.
fn usage_in(usage: &TierUsage, tier: Option<u64>) -> Usage {
    match tier {
        Some(tier) => usage.get(&tier).copied().unwrap_or_default(),
        None => total(usage),
    }
}

pub fn total(usage: &TierUsage) -> Usage {
    let mut sum = Usage::default();
    for part in usage.values() {
        sum += *part;
    }
    sum
}

/// Adds `more` to `sum`, tier by tier.
pub fn add(sum: &mut TierUsage, more: &TierUsage) {
    for (replicas, usage) in more {
        *sum.entry(*replicas).or_default() += *usage;
    }
}

/// Reverses [`add`].
pub fn subtract(sum: &mut TierUsage, less: &TierUsage) {
    for (replicas, usage) in less {
        let tier = sum.entry(*replicas).or_default();
        tier.memory_bytes -= usage.memory_bytes;
        tier.file_bytes -= usage.file_bytes;
        tier.streams -= usage.streams;
        tier.consumers -= usage.consumers;
    }
    sum.retain(|_, tier| *tier != Usage::default());
}

/// The accounts whose usage differs between two reports. An account may be listed twice.
pub fn differing(one: &UsageByAccount, other: &UsageByAccount) -> Vec<String> {
    let accounts = one.keys().chain(other.keys());
    accounts
        .filter(|account| one.get(*account) != other.get(*account))
        .cloned()
        .collect()
}

/// Storage and asset counts of one account on one server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub memory_bytes: u64,
    pub file_bytes: u64,
    pub streams: u64,
    pub consumers: u64,
}

impl std::ops::AddAssign for Usage {
    fn add_assign(&mut self, other: Usage) {
        self.memory_bytes += other.memory_bytes;
        self.file_bytes += other.file_bytes;
        self.streams += other.streams;
        self.consumers += other.consumers;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(max_storage: i64) -> AccountLimits {
        AccountLimits {
            max_storage,
            ..AccountLimits::default()
        }
    }

    fn files(file_bytes: u64) -> Usage {
        Usage {
            file_bytes,
            ..Usage::default()
        }
    }

    #[test]
    fn flat_limits_count_every_replica_of_every_stream() {
        let flat = Allowance::from(limits(100));
        let used = BTreeMap::from([(1, files(39)), (3, files(60))]);
        assert_eq!(flat.left(3, Storage::File, &used), Some(1));
        assert_eq!(flat.left(3, Storage::Memory, &used), None);
        let used = BTreeMap::from([(1, files(40)), (3, files(61))]);
        assert_eq!(flat.left(1, Storage::File, &used), Some(-1));
    }

    #[test]
    fn a_tier_counts_its_own_streams_once() {
        let tiered = Allowance::Tiered(BTreeMap::from([(1, limits(10)), (3, limits(100))]));
        let used = BTreeMap::from([(1, files(10)), (3, files(299))]);
        assert_eq!(tiered.left(1, Storage::File, &used), Some(0));
        assert_eq!(tiered.left(3, Storage::File, &used), Some(1));
        assert_eq!(
            tiered.left(5, Storage::Memory, &used),
            Some(0),
            "there is no such tier"
        );
    }
}
