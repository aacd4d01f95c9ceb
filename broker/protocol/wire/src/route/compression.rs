//! How servers agree on compressing what they send each other.
//!
//! Each names its [`Mode`] when a route is made. Either both compress, each as much as its own mode
//! says, or neither does.

use std::time::Duration;

/// How much a sender compresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// In blocks as the others, so that another level can follow at any time.
    Uncompressed,
    Fast,
    Better,
    Best,
}

impl Level {
    pub const ALL: [Level; 4] = [Level::Uncompressed, Level::Fast, Level::Better, Level::Best];

    /// As servers and `routez` call it.
    pub fn name(self) -> &'static str {
        match self {
            Level::Uncompressed => "s2_uncompressed",
            Level::Fast => "s2_fast",
            Level::Better => "s2_better",
            Level::Best => "s2_best",
        }
    }

    fn named(name: &str) -> Option<Level> {
        Level::ALL.into_iter().find(|level| level.name() == name)
    }

    /// The first level whose threshold the round trip does not exceed. Beyond all of them it is the
    /// best if the thresholds reach that far, else the last one they name.
    fn for_round_trip(round_trip: Duration, thresholds: &[Duration]) -> Level {
        let within = thresholds
            .iter()
            .position(|threshold| round_trip <= *threshold);
        let beyond = match thresholds.len() {
            3.. => 3,
            few => few.saturating_sub(1),
        };
        let level = Level::ALL.get(within.unwrap_or(beyond));
        level.copied().unwrap_or(Level::Best)
    }
}

/// What a server wants of its routes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    Off,
    /// What the other server wants; nothing if it says the same.
    #[default]
    Accept,
    Always(Level),
    /// More for longer round trips: up to each threshold the levels in their order. Zero leaves one out.
    Auto(Vec<Duration>),
}

const ACCEPT: &str = "accept";
const AUTO: &str = "s2_auto";

impl Mode {
    /// `s2_auto` with the default thresholds.
    pub fn auto() -> Mode {
        Mode::Auto([10, 50, 100].map(Duration::from_millis).to_vec())
    }

    /// As `INFO` has it.
    pub fn name(&self) -> &'static str {
        match self {
            Mode::Off => "off",
            Mode::Accept => ACCEPT,
            Mode::Always(level) => level.name(),
            Mode::Auto(_) => AUTO,
        }
    }

    /// Whether a route is compressed to a server whose mode has the name `theirs`, which is empty if
    /// it knows nothing of compression.
    pub fn agrees_with(&self, theirs: &str) -> bool {
        let is_wanted_there = theirs == AUTO || Level::named(theirs).is_some();
        match self {
            Mode::Off => false,
            Mode::Accept => is_wanted_there,
            Mode::Always(_) | Mode::Auto(_) => is_wanted_there || theirs == ACCEPT,
        }
    }

    /// How much this server compresses on a route where both agreed to.
    pub fn level(&self, theirs: &str, round_trip: Option<Duration>) -> Level {
        match self {
            // Not any more, but the other side still reads blocks.
            Mode::Off => Level::Uncompressed,
            Mode::Accept => Level::named(theirs).unwrap_or(Level::Fast),
            Mode::Always(level) => *level,
            Mode::Auto(thresholds) => {
                let round_trip = round_trip.unwrap_or(Duration::from_nanos(1));
                Level::for_round_trip(round_trip, thresholds)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn auto(thresholds_ms: &[u64]) -> Mode {
        let thresholds = thresholds_ms.iter().copied();
        Mode::Auto(thresholds.map(Duration::from_millis).collect())
    }

    #[test]
    fn both_compress_or_neither() {
        let modes = [
            Mode::Off,
            Mode::Accept,
            Mode::Always(Level::Fast),
            Mode::Always(Level::Best),
            auto(&[10, 50, 100]),
        ];
        for (here, ours) in modes.iter().enumerate() {
            for (there, theirs) in modes.iter().enumerate() {
                let agreed = ours.agrees_with(theirs.name());
                assert_eq!(agreed, theirs.agrees_with(ours.name()));
                // Neither is off, and one of them wants it.
                assert_eq!(agreed, here.min(there) > 0 && here.max(there) > 1);
            }
            assert!(!ours.agrees_with("") && !ours.agrees_with("zstd"));
        }
    }

    #[test]
    fn who_accepts_does_as_the_other_one() {
        assert_eq!(Mode::Accept.level("s2_best", None), Level::Best);
        assert_eq!(Mode::Accept.level("s2_auto", None), Level::Fast);
        let better = Mode::Always(Level::Better);
        assert_eq!(better.level("s2_best", None), Level::Better);
    }

    #[test]
    fn the_round_trip_decides_where_nothing_else_does() {
        let level = |mode: &Mode, ms| mode.level("accept", Some(Duration::from_millis(ms)));
        let all = auto(&[10, 50, 100]);
        let levels = [1, 10, 11, 50, 51, 100, 101].map(|ms| level(&all, ms));
        use Level::*;
        assert_eq!(
            levels,
            [Uncompressed, Uncompressed, Fast, Fast, Better, Better, Best]
        );
        assert_eq!(all.level("accept", None), Uncompressed);
        let some = auto(&[0, 0, 20, 30]);
        assert_eq!(
            [1, 20, 21, 40].map(|ms| level(&some, ms)),
            [Better, Better, Best, Best]
        );
        assert_eq!(
            [1, 20, 30].map(|ms| level(&auto(&[10, 20]), ms)),
            [Uncompressed, Fast, Fast]
        );
    }
}
