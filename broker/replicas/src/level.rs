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
    /// Adds error frames between peers and the versioned meta checkpoint.
    pub const V2: Level = Level(2);
    /// Adds versioned assignments and recorded server removals.
    pub const V3: Level = Level(3);
    /// Adds archives that belong to their stream.
    pub const V4: Level = Level(4);
    /// Adds the formats of 0.4.0; see `docs/internals/formats.md`.
    pub const V5: Level = Level(5);
    /// The highest level that this build supports.
    pub const NEWEST: Level = Level::V5;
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

/// The level that this server may use now. Clones share it.
///
/// Check it when proposing or writing, never when applying: replicas learn of a raise at different times.
#[derive(Debug, Clone, Default)]
pub struct ActiveLevel(watch::Sender<Level>);

impl ActiveLevel {
    pub fn get(&self) -> Level {
        *self.0.borrow()
    }

    /// The feature levels that this server announces to its peers.
    pub fn range(&self) -> LevelRange {
        LevelRange {
            min: self.get(),
            max: Level::NEWEST,
        }
    }

    /// Whether a client's request may use this level. A new cluster starts at the base level and raises it within moments, so
    /// this waits before it refuses.
    pub async fn allows(&self, level: Level) -> bool {
        let mut levels = self.changes();
        let raised = levels.wait_for(|active| *active >= level);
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
            level.set(Level::V2);
        };
        assert!(tokio::join!(level.allows(Level::V2), raise).0);
        assert!(!level.allows(Level::V3).await);
    }
}
