//! Charges the memory of a snapshot that is being received, without counting an account's state twice.

use budget::{Holding, Purpose, Reason};

use crate::replica::Replica;

/// The pseudo-account for the memory that transfers need only until their install.
const SNAPSHOTS_ACCOUNT: &str = "(snapshots)";
/// That memory takes at most what is free divided by this.
const FREE_PER_DUPLICATES: u64 = 8;
/// Less than this is not worth another store.
const DUPLICATE_BYTES_MIN: u64 = 64 << 10;

/// An empty holding for what a transfer needs only while it runs.
pub(super) fn transient(replica: &Replica) -> Holding {
    let share = replica.env.memory.pool.share(SNAPSHOTS_ACCOUNT);
    share.holding(Purpose::Queues)
}

pub(super) struct Charge {
    /// By how much the staged store exceeds the replica's state. That remains after the install.
    growth: Holding,
    /// The rest, for which the install frees as much.
    duplicate: Holding,
    /// By how much the sender's state exceeds the replica's.
    announced_bytes: u64,
}

impl Charge {
    pub(super) fn new(replica: &Replica) -> Charge {
        Charge {
            growth: replica.memory_share().holding(Purpose::State),
            duplicate: transient(replica),
            announced_bytes: 0,
        }
    }

    /// Reserves what the sender's state takes beyond the replica's, if that fits.
    pub(super) fn reserve(&mut self, replica: &Replica, sender_bytes: u64) -> Result<(), Reason> {
        let growth = replica.admit_snapshot_memory(sender_bytes, self.growth.amount())?;
        self.announced_bytes = growth;
        self.growth.set(growth.max(self.growth.amount()));
        Ok(())
    }

    pub(super) fn set(&self, staged_bytes: u64, own_bytes: u64) {
        let growth = staged_bytes.saturating_sub(own_bytes);
        self.growth.set(growth.max(self.announced_bytes));
        self.duplicate.set(staged_bytes.min(own_bytes));
    }

    pub(super) fn clear(&mut self) {
        self.announced_bytes = 0;
        self.set(0, 0);
    }

    /// Whether the transfers of all groups together duplicate too much, and this one should free its share.
    pub(super) fn is_excessive(&self) -> bool {
        let all = self.duplicate.share();
        self.duplicate.amount() >= DUPLICATE_BYTES_MIN
            && all.used(Purpose::Queues) > all.pool().free() / FREE_PER_DUPLICATES
    }
}
