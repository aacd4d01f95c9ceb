//! A broker's time: its clock, checked against its monotonic clock, its last run and its peers.
//!
//! A [`Reading`] has two times. The wall time follows the clock at once and is for timestamps. The steady time leaves
//! out steps and is for measuring. [`StreamClock`] derives a stream's time from both.

mod stream;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwapOption;
use jetstream::stream::{CLOCK_PROBATION_NS, CLOCK_TOLERANCE_NS};
use parking_lot::{Mutex, MutexGuard};
pub use stream::StreamClock;

/// If the broker last ran longer ago than this, the clock may be wrong, and the gap is treated as a clock step.
const MAX_ABSENCE_NS: i64 = 30 * 86_400_000_000_000;
/// 2025-01-01. A clock that shows an earlier time has not been set.
const EARLIEST_NS: i64 = 1_735_689_600_000_000_000;

/// The longest time that a reading is extrapolated from an anchor, and the largest error allowed against the real clock.
const ANCHOR_AGE_MAX_NS: i64 = 100_000_000;
const ANCHOR_ERROR_MAX_NS: u64 = 5_000;

/// The source of time. The simulation has its own, which can jump.
pub trait Clock: Send + Sync {
    /// Nanoseconds since the Unix epoch. May jump in either direction.
    fn wall_ns(&self) -> i64;
    /// Nanoseconds since some moment before the process began. Never goes back.
    fn monotonic_ns(&self) -> u64;
}

/// The clocks of the machine.
struct SystemClock {
    started: Instant,
}

#[expect(clippy::disallowed_methods, reason = "the real clock")]
impl Clock for SystemClock {
    fn wall_ns(&self) -> i64 {
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
    }

    fn monotonic_ns(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

/// The comparison of the clock with those of peers after a start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PeerCheck {
    #[default]
    Unneeded,
    /// No peer has responded yet, so the downtime is neither confirmed nor refuted.
    Open,
    /// Holds the time that the peers trust minus the steady time.
    Done { skew_ns: i64 },
}

/// The time at one moment, in nanoseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reading {
    /// Time since 1970, by this broker's clock, or by its peers' clocks if they outvote it. It can step in either direction.
    pub wall_ns: i64,
    /// A monotonic time without steps. Only differences between its values are meaningful.
    pub steady_ns: i64,
    /// The sum of all forward steps since the start.
    pub stepped_ns: i64,
    /// The part of the apparent downtime before this start that may be a clock error.
    pub unverified_ns: i64,
    pub peer_check: PeerCheck,
    /// The part of the wall time that comes from forward steps which are not trusted yet (on probation).
    pub doubt_ns: i64,
    /// Whether the wall time comes from the peers, because they outvoted this broker's clock.
    pub is_outvoted: bool,
}

impl Reading {
    /// The wall time without the steps that are on probation.
    pub fn trusted_ns(&self) -> i64 {
        self.wall_ns - self.doubt_ns
    }
}

/// The clock of a broker.
pub struct SteadyClock {
    source: Box<dyn Clock>,
    state: Mutex<State>,
    /// Present while the clock is trusted and keeps pace with the monotonic clock. Reading then takes no lock.
    anchor: ArcSwapOption<Anchor>,
}

/// A reading from which later readings are extrapolated with the monotonic clock.
struct Anchor {
    reading: Reading,
    monotonic_ns: i64,
}

impl Anchor {
    fn extrapolate(&self, own_ns: i64, monotonic_ns: i64) -> Option<Reading> {
        let passed_ns = monotonic_ns - self.monotonic_ns;
        let reading = Reading {
            wall_ns: self.reading.wall_ns.saturating_add(passed_ns),
            steady_ns: self.reading.steady_ns.saturating_add(passed_ns),
            ..self.reading
        };
        let is_exact = reading.wall_ns.abs_diff(own_ns) <= ANCHOR_ERROR_MAX_NS;
        (is_exact && (0..=ANCHOR_AGE_MAX_NS).contains(&passed_ns)).then_some(reading)
    }
}

#[derive(Default)]
struct State {
    monotonic_ns: i64,
    steady_ns: i64,
    /// Wall time minus steady time.
    skew_ns: i64,
    stepped_ns: i64,
    unverified_ns: i64,
    peer_check: PeerCheck,
    /// The highest skew that was trusted before a clock step, in this run or an earlier one.
    highest_skew_ns: i64,
    /// The skew before a forward step, and the monotonic time at which its probation ends.
    probation: Option<(i64, i64)>,
    /// Set if the clock at startup was inconsistent with the last run. Holds that run's recorded time, and the
    /// monotonic time until which this broker's clock counts as implausible.
    last_run: Option<(i64, i64)>,
    /// The clocks of peers minus the monotonic clock, ascending.
    peers_ns: Vec<i64>,
    is_outvoted: bool,
}

/// Whether `wall_ns` is a plausible start time for a broker that last ran at `recorded_ns`.
fn can_follow(wall_ns: i64, recorded_ns: i64) -> bool {
    (-CLOCK_TOLERANCE_NS..=MAX_ABSENCE_NS).contains(&wall_ns.saturating_sub(recorded_ns))
}

impl State {
    /// Whether this broker's own clock is plausible enough to take part in the vote.
    fn is_plausible(&self, own_ns: i64, monotonic_ns: i64) -> bool {
        let fits =
            |(recorded_ns, until_ns)| monotonic_ns >= until_ns || can_follow(own_ns, recorded_ns);
        own_ns >= EARLIEST_NS && self.last_run.is_none_or(fits)
    }

    /// The median of all plausible clocks, taking the earlier one on a tie; `None` if this broker's clock agrees with it.
    fn overruled(&self, own_ns: i64, monotonic_ns: i64) -> Option<i64> {
        let peer = |at: usize| self.peers_ns[at].saturating_add(monotonic_ns);
        let median_ns = match (self.peers_ns.len(), self.is_plausible(own_ns, monotonic_ns)) {
            (0, _) => own_ns,
            (count, false) => peer((count - 1) / 2),
            (1, true) => own_ns.min(peer(0)),
            (count, true) => own_ns.clamp(peer(count / 2 - 1), peer(count / 2)),
        };
        // Hysteresis: the tolerance is halved while outvoted, so that a clock near the limit does not step back and forth.
        let tolerance_ns = CLOCK_TOLERANCE_NS.unsigned_abs() >> u8::from(self.is_outvoted);
        (median_ns.abs_diff(own_ns) > tolerance_ns).then_some(median_ns)
    }

    /// The size of the current clock step: the wall time minus the time that the monotonic clock predicts.
    fn step_ns(&self, own_ns: i64, monotonic_ns: i64) -> i64 {
        let wall_ns = self.overruled(own_ns, monotonic_ns).unwrap_or(own_ns);
        let steady_ns = self
            .steady_ns
            .saturating_add(monotonic_ns - self.monotonic_ns);
        wall_ns.saturating_sub(steady_ns.saturating_add(self.skew_ns))
    }

    fn step(&mut self, step_ns: i64) {
        let trusted_ns = self.skew_ns - self.doubt_ns();
        self.highest_skew_ns = self.highest_skew_ns.max(trusted_ns);
        if step_ns > 0 {
            self.probation = Some((trusted_ns, self.monotonic_ns + CLOCK_PROBATION_NS));
            self.stepped_ns = self.stepped_ns.saturating_add(step_ns);
        }
        self.skew_ns = self.skew_ns.saturating_add(step_ns);
    }

    fn doubt_ns(&self) -> i64 {
        let probation = self
            .probation
            .filter(|(_, until_ns)| self.monotonic_ns < *until_ns);
        let doubt_ns =
            probation.map_or(0, |(trusted_ns, _)| self.skew_ns.saturating_sub(trusted_ns));
        if doubt_ns > CLOCK_TOLERANCE_NS {
            doubt_ns
        } else {
            0
        }
    }
}

impl SteadyClock {
    pub fn new(source: impl Clock + 'static) -> Self {
        let state = State {
            steady_ns: source.wall_ns(),
            monotonic_ns: source.monotonic_ns() as i64,
            ..State::default()
        };
        SteadyClock {
            source: Box::new(source),
            state: Mutex::new(state),
            anchor: ArcSwapOption::empty(),
        }
    }

    /// Follows the machine's clock.
    #[expect(clippy::disallowed_methods, reason = "the real clock")]
    pub fn of_system() -> Self {
        let started = Instant::now();
        SteadyClock::new(SystemClock { started })
    }

    /// The machine's monotonic clock.
    pub fn monotonic_ns(&self) -> i64 {
        self.source.monotonic_ns() as i64
    }

    pub fn read(&self) -> Reading {
        self.extrapolate().unwrap_or_else(|| self.read_locked())
    }

    fn extrapolate(&self) -> Option<Reading> {
        // The clocks are sampled before the anchor is loaded. If the anchor is still there, the samples predate its removal.
        let (own_ns, monotonic_ns) = (self.source.wall_ns(), self.monotonic_ns());
        self.anchor
            .load()
            .as_ref()?
            .extrapolate(own_ns, monotonic_ns)
    }

    /// Locks the state for a change that affects readings.
    fn change(&self) -> MutexGuard<'_, State> {
        self.remove_anchor(self.state.lock())
    }

    /// Removes the anchor, and advances the state past every reading that may have been extrapolated from it.
    fn remove_anchor<'a>(&self, mut state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        if self.anchor.load().is_some() {
            self.anchor.store(None);
            let passed_ns = (self.monotonic_ns() - state.monotonic_ns).min(ANCHOR_AGE_MAX_NS);
            state.monotonic_ns += passed_ns;
            state.steady_ns += passed_ns;
        }
        state
    }

    fn read_locked(&self) -> Reading {
        let state = self.state.lock();
        // Threads that waited for the lock use the anchor that the first one set, instead of each replacing it.
        if let Some(reading) = self.extrapolate() {
            return reading;
        }
        let mut state = self.remove_anchor(state);
        let is_step = |step_ns: i64| step_ns.saturating_abs() > CLOCK_TOLERANCE_NS;
        let sample = || (self.source.wall_ns(), self.monotonic_ns());
        let (mut own_ns, mut monotonic_ns) = sample();
        if is_step(state.step_ns(own_ns, monotonic_ns)) {
            // The process may have been suspended between reading the two clocks, so sample them again.
            (own_ns, monotonic_ns) = sample();
        }
        let step_ns = state.step_ns(own_ns, monotonic_ns);
        let passed_ns = monotonic_ns - std::mem::replace(&mut state.monotonic_ns, monotonic_ns);
        state.is_outvoted = state.overruled(own_ns, monotonic_ns).is_some();
        if is_step(step_ns) {
            state.steady_ns += passed_ns;
            state.step(step_ns);
        } else {
            // A small backward correction is absorbed by running the steady time at half speed.
            state.steady_ns += (passed_ns + step_ns).max(passed_ns / 2);
        }
        let reading = Reading {
            wall_ns: state.steady_ns.saturating_add(state.skew_ns),
            steady_ns: state.steady_ns,
            stepped_ns: state.stepped_ns,
            unverified_ns: state.unverified_ns,
            peer_check: state.peer_check,
            doubt_ns: state.doubt_ns(),
            is_outvoted: state.is_outvoted,
        };
        if reading.doubt_ns == 0 && reading.wall_ns == own_ns {
            self.anchor.store(Some(Arc::new(Anchor {
                reading,
                monotonic_ns,
            })));
        }
        reading
    }

    /// The wall time, nanoseconds since 1970.
    pub(crate) fn now_ns(&self) -> i64 {
        self.read().wall_ns
    }

    /// Compares the clock with the recorded time and [setback](Self::setback_ns) of the broker's last run. Returns
    /// whether the clock is consistent with them. Call it once, at startup.
    pub fn resume(&self, recorded_ns: i64, setback_ns: i64) -> bool {
        let mut state = self.change();
        state.highest_skew_ns = setback_ns;
        let absence_ns = state.steady_ns.saturating_sub(recorded_ns);
        let may_be_corrected = setback_ns > 0 && absence_ns >= setback_ns - CLOCK_TOLERANCE_NS;
        if can_follow(state.steady_ns, recorded_ns) && !may_be_corrected {
            return true;
        }
        state.last_run = Some((recorded_ns, state.monotonic_ns + CLOCK_PROBATION_NS));
        if absence_ns > 0 {
            state.steady_ns = recorded_ns;
            state.step(absence_ns);
        } else {
            state.highest_skew_ns = setback_ns.saturating_sub(absence_ns);
        }
        false
    }

    /// The total by which the clock has been set back, minus the trusted forward steps. If a gap of this length
    /// precedes the next start, it may be a correction of the clock instead of downtime.
    pub fn setback_ns(&self) -> i64 {
        let state = self.state.lock();
        let trusted_ns = state.skew_ns - state.doubt_ns();
        match state.highest_skew_ns.saturating_sub(trusted_ns) {
            ..=CLOCK_TOLERANCE_NS => 0,
            setback_ns => setback_ns,
        }
    }

    /// Replaces the peers' clock offsets. Each is a peer's time minus [`monotonic_ns`](Self::monotonic_ns).
    pub fn set_peers(&self, mut peers_ns: Vec<i64>) {
        peers_ns.sort_unstable();
        self.change().peers_ns = peers_ns;
    }

    /// Counts downtime only up to `trusted_ns`, and marks the rest as unverified. Returns whether all of it is verified.
    pub fn verify_downtime(&self, trusted_ns: i64) -> bool {
        let now = self.read();
        let unverified_ns = now.wall_ns.saturating_sub(trusted_ns);
        let is_verified = unverified_ns <= CLOCK_TOLERANCE_NS;
        let skew_ns = trusted_ns.saturating_sub(now.steady_ns);
        let mut state = self.change();
        state.peer_check = PeerCheck::Done { skew_ns };
        state.unverified_ns = match is_verified {
            true => 0,
            // Forward steps are already excluded through `stepped_ns`.
            false => (unverified_ns - now.stepped_ns).max(0),
        };
        is_verified
    }

    /// Marks the time since the last run as unverified, until peers respond. Call it only before streams are opened.
    pub fn await_peers(&self, recorded_ns: i64) {
        self.verify_downtime(recorded_ns);
        self.change().peer_check = PeerCheck::Open;
    }

    /// Trusts all steps so far, because peers have confirmed the time. Call it only before streams are opened.
    pub fn confirm(&self) {
        self.read();
        let mut state = self.change();
        (state.stepped_ns, state.probation) = (0, None);
    }

    /// Whether a step is on probation, or peers outvote the clock.
    pub fn is_doubted(&self) -> bool {
        let now = self.read();
        now.doubt_ns > 0 || now.is_outvoted
    }

    /// This broker's own clock, for its peers; `None` if it is likely to be wrong.
    pub fn vote_ns(&self) -> Option<i64> {
        let (own_ns, monotonic_ns) = (self.source.wall_ns(), self.monotonic_ns());
        let is_plausible = self.state.lock().is_plausible(own_ns, monotonic_ns);
        is_plausible.then_some(own_ns)
    }
}
