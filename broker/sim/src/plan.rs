//! What a run is made of.

use std::time::Duration;

use consensus::Timing;
use storage::wal::SyncPolicy;

use crate::dice::Dice;
use crate::fault::{self, Fault};

/// One of so many runs has streams that copy others: it takes longer.
const COPYING_SHARE: u64 = 5;

/// The remainders of the seeds, by the same number, whose runs have ordered consumers.
const ORDERING_REMAINDERS: [u64; 2] = [2, 4];

/// What the clients of a run do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// Many publishers and consumers on streams that do not change; see [`crate::workload`].
    Messaging,
    /// Few messages, and many changes to streams and brokers; see [`crate::administration`].
    Administration,
    /// Volumes are restored and cloned while streams are created and scaled; see [`crate::restores`].
    Restores,
}

/// What a run is made of.
#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    pub workload: Workload,
    /// More than one form a super-cluster.
    pub clusters: u64,
    /// Brokers in each cluster.
    pub brokers: u64,
    /// Most replicated streams on one broker; 0 for no limit.
    pub max_ha_assets: usize,
    /// How long things break, in simulated time.
    pub raging: Duration,
    pub faults: &'static [(Fault, u64)],
    /// Whether the brokers begin as members of a cluster, or have to found it.
    pub is_founded: bool,
    pub sync: SyncPolicy,
    pub timing: Timing,
    /// Whether what the brokers store is encrypted.
    pub is_encrypted: bool,
    /// Whether old segments go to object storage.
    pub is_archiving: bool,
    /// Whether each broker has its own.
    pub has_archive_each: bool,
    /// Whether there are streams that copy others.
    pub is_copying: bool,
    /// Whether there are consumers with per-key order, fairness or priorities.
    pub is_ordering: bool,
    /// A bug on purpose: what was voted is forgotten in a crash.
    pub forgets_votes: bool,
    /// False for brokers that take each other for the release before, which trusts every store and counts group IDs.
    pub has_witnesses: bool,
    /// Whether a majority may lose what it acknowledged. Otherwise no replica may be reported to differ.
    pub may_diverge: bool,
}

impl Plan {
    /// Everything that can go wrong goes wrong, and nobody made a mistake.
    pub fn new(seed: u64) -> Self {
        Plan {
            seed,
            workload: Workload::Messaging,
            clusters: 1,
            brokers: 3,
            max_ha_assets: 0,
            raging: Duration::from_secs(8),
            faults: fault::ALL,
            is_founded: true,
            sync: SyncPolicy::Always,
            timing: Timing::default(),
            is_encrypted: seed.is_multiple_of(3),
            is_archiving: seed.is_multiple_of(2),
            has_archive_each: seed.is_multiple_of(14),
            is_copying: seed % COPYING_SHARE == 1,
            is_ordering: ORDERING_REMAINDERS.contains(&(seed % COPYING_SHARE)),
            forgets_votes: false,
            has_witnesses: true,
            may_diverge: false,
        }
    }

    /// Administration under faults, in one cluster of three or five brokers.
    pub fn administration(seed: u64) -> Self {
        let mut dice = Dice::of(seed, "plan");
        let brokers = if dice.percent(60) { 5 } else { 3 };
        Plan {
            max_ha_assets: if dice.percent(15) { 4 } else { 0 },
            ..Plan::administration_of(seed, brokers)
        }
    }

    /// The same with so many brokers, and no limit.
    pub fn administration_of(seed: u64, brokers: u64) -> Self {
        Plan {
            workload: Workload::Administration,
            brokers,
            faults: fault::CONTROL_PLANE,
            raging: Duration::from_secs(10),
            is_encrypted: false,
            is_archiving: false,
            is_copying: false,
            ..Plan::new(seed)
        }
    }

    /// Administration under faults, in two or three clusters of three brokers.
    pub fn super_cluster(seed: u64) -> Self {
        Plan {
            clusters: Dice::of(seed, "clusters").between(2, 3),
            ..Plan::administration_of(seed, 3)
        }
    }

    /// Any subset of three or five volumes is restored or cloned.
    pub fn restores(seed: u64) -> Self {
        let brokers = if Dice::of(seed, "plan").percent(40) {
            5
        } else {
            3
        };
        Plan {
            workload: Workload::Restores,
            is_encrypted: seed.is_multiple_of(5),
            ..Plan::administration_of(seed, brokers)
        }
    }

    /// A mistake on purpose: writes are acknowledged before they are on the disk.
    pub fn syncing_late(seed: u64) -> Self {
        Plan {
            faults: fault::POWER,
            sync: SyncPolicy::Interval(Duration::from_secs(1)),
            is_ordering: false,
            may_diverge: true,
            ..Plan::new(seed)
        }
    }

    /// A mistake on purpose: votes are forgotten in a crash. The wide range of election timeouts
    /// leaves time between the election of a leader and the end of the one before.
    pub fn forgetting_votes(seed: u64) -> Self {
        Plan {
            faults: fault::ELECTIONS,
            raging: Duration::from_secs(30),
            timing: Timing {
                heartbeat_ms: 100,
                election_min_ms: 250,
                election_max_ms: 2500,
                lease_ms: 75,
                ..Timing::default()
            },
            forgets_votes: true,
            // Comparing logs at a start would hide the mistake.
            has_witnesses: false,
            may_diverge: true,
            is_ordering: false,
            ..Plan::new(seed)
        }
    }

    /// Three strangers become a cluster, whatever happens meanwhile.
    pub fn founding(seed: u64) -> Self {
        Plan {
            faults: fault::FOUNDING,
            is_founded: false,
            ..Plan::new(seed)
        }
    }
}
