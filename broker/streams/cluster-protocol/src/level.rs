//! Feature levels: which formats, commands and peer messages a cluster may use. See `docs/operate/upgrades.md`.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// How long a request waits for the level that it needs.
const RAISE_WAIT_MAX: Duration = Duration::from_secs(2);

/// Everything that one release added to stored formats and the peer protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level(pub u32);

impl Level {
    /// The first release, which announces no level.
    pub const BASE: Level = Level(1);
    /// The lowest level at which this build serves. A store below it is raised before its streams open.
    pub const FLOOR: Level = Level(5);
    /// The highest level that this build supports.
    pub const NEWEST: Level = Level(5);

    pub fn has(self, feature: Feature) -> bool {
        self >= feature.level()
    }
}

macro_rules! features {
    ($($level:literal => { $($(#[$doc:meta])* $name:ident,)* })*) => {
        /// A format, command or behaviour that every member must support before one of them uses it.
        #[derive(Debug, Clone, Copy)]
        pub enum Feature {
            $($($(#[$doc])* $name,)*)*
        }

        impl Feature {
            /// The level that introduced it.
            pub const fn level(self) -> Level {
                match self {
                    $($(Feature::$name)|* => Level($level),)*
                }
            }
        }
    };
}

features! {
    2 => {
        /// Error frames in reply to unknown peer RPCs.
        ErrorFrames,
        /// A joining server becomes a voter only after the meta state has its record.
        RecordedJoins,
        /// Checkpoints that empty the log of a quiet cluster.
        QuietCheckpoints,
        /// Message ids in page files.
        PagedState,
        /// A duplicate window that survives the promotion of a mirror.
        MirroredIds,
        /// `Restore::Remove` and `Restore::Position`.
        RestoreCommands,
        /// Streams continue without stores that are lost for good.
        FencedStores,
        /// Consumers copy failed messages to another stream.
        DeadLetters,
        /// The directory of other clusters' streams.
        SuperClusters,
    }
    3 => {
        /// Large payloads that a stream shares with the WAL.
        BorrowedPayloads,
        /// Acknowledged writes in provisional WAL segments.
        ProvisionalSegments,
        /// A tombstone in the WAL for a replica that moved away.
        Tombstones,
        /// Assignments count their updates.
        AssignmentVersions,
        /// The meta state records the removal of a server.
        RecordedRemovals,
        /// Streams exclude clock steps and unverified downtime from their time.
        ClockOffsets,
        /// Replicas move out of a zone that their quorum depends on.
        ZoneSpreading,
        /// One heartbeat for all idle groups between two servers.
        CoalescedHeartbeats,
        /// Usage reports that list only the changed accounts.
        UsageChanges,
        /// Followers serve direct gets after a read index.
        FollowerReads,
        /// Placement probes and relayed moves between clusters, and the client's cluster in relayed requests.
        RemotePlacement,
        /// Epochs, and what mirrors and sources record of gaps and replaced origins.
        StreamEpochs,
        /// Log entries for the TTLs of stored messages.
        StoredTtls,
        /// Per-key order, fairness and priorities.
        Scheduling,
        /// Snapshots of waiting pulls, and forwarded acks.
        PullHandover,
        /// The log entry for the reset of a `last_per_subject` consumer.
        LastPerSubjectReset,
        /// MQTT acknowledgements that wait for streams.
        MqttTickets,
    }
    4 => {
        /// Archived objects that belong to their stream.
        SharedArchives,
        /// A leader that uses no lease waives it, so that its successor need not wait.
        WaivedLeases,
        /// Delivery rates, and the leases of keys.
        RatesAndKeyLeases,
        /// The times of schedules in a restore or a move.
        RestoredSchedules,
        /// A restore that replaces a live stream.
        StagedReplacements,
    }
    5 => {
        /// The backlogs of ordered consumers.
        Backlogs,
        /// The log entry that gives up the messages of a lost object.
        LostObjects,
        /// RPCs for the archive's ownership and headroom.
        ArchiveCoordination,
        /// Servers compare the delays of their disks.
        SlowDisks,
        /// The log entry that counts an object's chunks before it replaces another.
        CompleteObjects,
        /// `Restore::Pending`.
        PendingInParts,
        /// MQTT journal records that span several messages.
        JournalPieces,
    }
}

impl Default for Level {
    fn default() -> Self {
        Level::BASE
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The levels at which a server can work, both ends included.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelRange {
    pub min: Level,
    pub max: Level,
}

impl LevelRange {
    pub fn overlaps(self, other: LevelRange) -> bool {
        self.min.max(other.min) <= self.max.min(other.max)
    }
}

impl fmt::Display for LevelRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.min, self.max)
    }
}

/// The level that this server's store has recorded, and that it may therefore use. Clones share it.
///
/// Check it when proposing or writing, never when applying: replicas learn of a raise at different times.
#[derive(Debug, Clone, Default)]
pub struct ActiveLevel(watch::Sender<Level>);

impl ActiveLevel {
    pub fn get(&self) -> Level {
        *self.0.borrow()
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.get().has(feature)
    }

    /// The feature levels that this server announces to its peers. It works with none below the floor, even while its
    /// own store has yet to get there.
    pub fn range(&self) -> LevelRange {
        LevelRange {
            min: self.get().max(Level::FLOOR),
            max: Level::NEWEST,
        }
    }

    /// Whether a client's request may use this feature. A new cluster starts at the base level and raises it within moments, so
    /// this waits before it refuses.
    pub async fn allows(&self, feature: Feature) -> bool {
        let mut levels = self.changes();
        let raised = levels.wait_for(|active| active.has(feature));
        tokio::time::timeout(RAISE_WAIT_MAX, raised).await.is_ok()
    }

    pub fn changes(&self) -> watch::Receiver<Level> {
        self.0.subscribe()
    }

    pub fn set(&self, level: Level) {
        self.0
            .send_if_modified(|active| std::mem::replace(active, level) != level);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_waits_for_a_raise_that_is_under_way() {
        let level = ActiveLevel::default();
        let raise = async {
            tokio::time::sleep(RAISE_WAIT_MAX / 2).await;
            level.set(Level(2));
        };
        assert!(tokio::join!(level.allows(Feature::DeadLetters), raise).0);
        assert!(!level.allows(Feature::Scheduling).await);
    }
}
