//! What was last read of each open replica, so that a report on all of them reads only those that have changed.

use std::collections::BTreeMap;

use jetstream::StreamMachine;
use jetstream::config::Storage;
use replicas::meta::allowance::{self, TierUsage, Usage, UsageByAccount};
use replicas::replica::Replica;

/// Sums over the replicas that are not set aside.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    /// Bytes of messages.
    pub memory_bytes: u64,
    pub file_bytes: u64,
    /// The bytes that streams reserve through `max_bytes`.
    pub reserved_memory_bytes: u64,
    pub reserved_file_bytes: u64,
    /// The streams with more than one replica.
    pub replicated: usize,
}

impl Totals {
    pub(super) fn of(replica: &Replica, machine: &StreamMachine) -> Totals {
        let assignment = replica.assignment();
        let mut totals = Totals::default();
        if assignment.is_set_aside() {
            return totals;
        }
        let bytes = machine.store().state().bytes;
        match machine.config().storage {
            Storage::Memory => totals.memory_bytes = bytes,
            Storage::File => totals.file_bytes = bytes,
        }
        let reserved = u64::try_from(assignment.config.max_bytes).unwrap_or(0);
        match assignment.config.storage {
            Storage::Memory => totals.reserved_memory_bytes = reserved,
            Storage::File => totals.reserved_file_bytes = reserved,
        }
        totals.replicated = usize::from(assignment.replicas.len() > 1);
        totals
    }

    pub(super) fn and(self, other: Totals) -> Totals {
        Totals {
            memory_bytes: self.memory_bytes + other.memory_bytes,
            file_bytes: self.file_bytes + other.file_bytes,
            reserved_memory_bytes: (self.reserved_memory_bytes)
                .saturating_add(other.reserved_memory_bytes),
            reserved_file_bytes: (self.reserved_file_bytes)
                .saturating_add(other.reserved_file_bytes),
            replicated: self.replicated + other.replicated,
        }
    }
}

/// One replica's part of the census.
pub(super) struct Entry {
    account: String,
    /// The replica's usage by tier; empty unless it leads. A map would take ten times the memory.
    led: Vec<(u64, Usage)>,
    totals: Totals,
    /// Whether the replica is healthy, and stays so for as long as it does not change.
    is_settled: bool,
}

impl Entry {
    /// `None` if the replica's state is being changed.
    pub(super) fn of(replica: &Replica) -> Option<Entry> {
        // The health of a replicated group also depends on other servers.
        let is_alone_and_idle = match replica.group() {
            Some(group) => !group.is_replicated() && group.commit_lag() == 0,
            None => replica.is_attached(),
        };
        let is_leader = replica.is_leader();
        let mut entry = replica.try_read(|machine| Entry {
            account: replica.account(),
            led: match is_leader {
                true => Vec::from_iter(replica.usage_in(machine)),
                false => Vec::new(),
            },
            totals: Totals::of(replica, machine),
            is_settled: is_leader && is_alone_and_idle && replica.has_assigned_config(machine),
        })?;
        entry.is_settled &= replica.stop_reason().is_none();
        Some(entry)
    }

    fn led(&self) -> TierUsage {
        self.led.iter().copied().collect()
    }
}

#[derive(Default)]
pub(super) struct Census {
    by_group: BTreeMap<u64, Entry>,
    led: UsageByAccount,
}

impl Census {
    /// Replaces or removes a replica's entry.
    pub(super) fn set(&mut self, group: u64, entry: Option<Entry>) {
        if let Some(old) = self.by_group.remove(&group)
            && let Some(sum) = self.led.get_mut(&old.account)
        {
            allowance::subtract(sum, &old.led());
            if sum.is_empty() {
                self.led.remove(&old.account);
            }
        }
        let Some(entry) = entry else {
            return;
        };
        if !entry.led.is_empty() {
            let sum = self.led.entry(entry.account.clone()).or_default();
            allowance::add(sum, &entry.led());
        }
        self.by_group.insert(group, entry);
    }

    pub(super) fn led_by(&self, account: &str) -> TierUsage {
        self.led.get(account).cloned().unwrap_or_default()
    }

    pub(super) fn totals(&self) -> Totals {
        let all = self.by_group.values().map(|entry| entry.totals);
        all.fold(Totals::default(), Totals::and)
    }

    pub(super) fn unsettled(&self) -> Vec<u64> {
        let unsettled = self.by_group.iter().filter(|(_, it)| !it.is_settled);
        unsettled.map(|(group, _)| *group).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A follower if it has no bytes.
    fn entry(file_bytes: u64) -> Entry {
        let usage = Usage {
            file_bytes,
            streams: 1,
            ..Usage::default()
        };
        Entry {
            account: "A".to_owned(),
            led: Vec::from_iter((file_bytes > 0).then_some((1, usage))),
            totals: Totals {
                file_bytes,
                ..Totals::default()
            },
            is_settled: file_bytes > 0,
        }
    }

    #[test]
    fn the_sums_follow_every_sequence_of_changes() {
        let changes = [1, 2].map(|group| [None, Some(0), Some(7)].map(|bytes| (group, bytes)));
        let changes = changes.as_flattened();
        for sequence in 0..changes.len().pow(4) {
            let mut census = Census::default();
            let mut expected = BTreeMap::new();
            for step in 0..4 {
                let (group, bytes) = changes[sequence / changes.len().pow(step) % changes.len()];
                census.set(group, bytes.map(entry));
                expected.insert(group, bytes);
                let sum: u64 = expected.values().flatten().sum();
                let followers = expected.values().filter(|it| **it == Some(0));
                assert_eq!(census.totals().file_bytes, sum);
                assert_eq!(allowance::total(&census.led_by("A")).file_bytes, sum);
                assert_eq!(census.led.is_empty(), sum == 0);
                assert_eq!(census.unsettled().len(), followers.count());
            }
        }
    }
}
