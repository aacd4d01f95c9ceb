//! Tracks the age of cached entries across all groups.

use std::collections::{BTreeMap, VecDeque};

use super::group::Group;
use super::{GroupId, Log};

/// Charged for every run besides its bytes. It includes the unused capacity of a command's buffer.
const ENTRY_COST_BYTES: u64 = 256;

/// Appended together, so evicted together.
struct Run {
    group: GroupId,
    first: u64,
    count: u64,
}

/// The eviction order of cached entries: first in, first out.
#[derive(Default)]
pub(super) struct Cache {
    runs: VecDeque<Run>,
    bytes: u64,
}

impl Cache {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn add(&mut self, group: GroupId, first: u64, count: u64, bytes: u64) {
        self.bytes += bytes;
        self.runs.push_back(Run {
            group,
            first,
            count,
        });
    }

    /// Accounts for entries that left the cache other than by eviction.
    pub(super) fn forget(&mut self, bytes: u64) {
        self.bytes -= bytes;
    }

    /// Evicts the oldest runs until the cache is within `limit`. An entry that is not in a file yet is never evicted.
    pub(super) fn shrink_to(&mut self, limit: u64, groups: &mut BTreeMap<GroupId, Group>) {
        while let Some(run) = self.runs.front() {
            let cost = self.bytes + self.runs.len() as u64 * ENTRY_COST_BYTES;
            if cost <= limit {
                break;
            }
            if let Some(group) = groups.get_mut(&run.group) {
                let (freed, all) = group.evict_before(run.first + run.count);
                self.bytes -= freed;
                if !all {
                    break;
                }
            }
            self.runs.pop_front();
        }
    }
}

impl Log {
    /// Evicts the written entries up to and including `index` from the cache. A later read gets them from the disk.
    pub fn evict_to(&self, index: u64) {
        let mut shared = self.core.shared.lock();
        if let Some(group) = shared.groups.get_mut(&self.group) {
            let (freed, _) = group.evict_before(index.saturating_add(1));
            shared.cache.forget(freed);
        }
    }
}
