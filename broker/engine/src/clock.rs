//! Time as JetStream sees it.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;

/// Tells the time; the simulation has its own, with jumps.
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

/// A jump ahead that is longer is not followed at once.
pub(crate) const JUMP_MAX: Duration = Duration::from_secs(60);
/// How long such a jump has to last until it is followed.
const PROBATION: Duration = Duration::from_secs(600);
/// A server that starts later than this after it last ran was hardly off for so long: its clock is doubted.
///
/// Doubting one that is right costs something, too: until it is followed, messages get the time at which the
/// server stopped, and then look older than they are. So no usual pause, a holiday included, may come to that.
const ABSENCE_MAX: Duration = Duration::from_secs(30 * 86_400);

/// Wall-clock time that never goes back, and not far ahead for a moment.
///
/// Deadlines are moments of wall-clock time, because they have to mean the same on every broker that
/// may come to lead a stream. A clock that is set back by an hour must not put them off by an hour:
/// until it has caught up, time goes on at half its pace, so a wait takes twice as long at most. And
/// one that is two days ahead by mistake must not have two days of messages expire, which nobody could
/// bring back: time goes on at its own pace until the clock has been ahead for a while.
///
/// The same mistake at the start shows no jump. There the clock is compared with the time that the server wrote
/// down when it ran last ([`SteadyClock::resume`]), and with the times of other servers ([`SteadyClock::begin_beside`]).
/// Those decide also later: who alone is ahead is not followed, however long it stays there.
pub struct SteadyClock {
    source: Box<dyn Clock>,
    latest: Mutex<Reading>,
}

struct Reading {
    told_ns: i64,
    monotonic_ns: u64,
    /// When the machine's clock was first seen too far ahead, by the monotonic one.
    ahead_since_ns: Option<u64>,
    /// The last time before the start that was written down, until the clock tells one that can follow it.
    resumed_ns: Option<i64>,
}

impl Reading {
    /// Time as it would be if the clock had not jumped.
    fn expected_ns(&self, monotonic_ns: u64) -> i64 {
        let passed_ns = monotonic_ns.saturating_sub(self.monotonic_ns);
        self.told_ns.saturating_add_unsigned(passed_ns)
    }

    /// The same, while it is not certain that it had to.
    fn doubting(&mut self, wall_ns: i64, monotonic_ns: u64) -> Option<i64> {
        let expected_ns = self.expected_ns(monotonic_ns);
        let ahead = ahead(wall_ns, expected_ns);
        let is_awaited = self.resumed_ns.is_some_and(|ns| can_follow(wall_ns, ns));
        if is_awaited || ahead <= JUMP_MAX {
            self.ahead_since_ns = None;
            self.resumed_ns = self.resumed_ns.filter(|_| !is_awaited);
            return None;
        }
        let since_ns = *self.ahead_since_ns.get_or_insert_with(|| {
            tracing::warn!(
                ?ahead,
                probation = ?PROBATION,
                "system clock jumped forward; the new time is adopted if it persists"
            );
            monotonic_ns
        });
        let lasted = Duration::from_nanos(monotonic_ns.saturating_sub(since_ns));
        let is_certain = lasted >= PROBATION;
        if is_certain {
            self.resumed_ns = None;
        }
        (!is_certain).then_some(expected_ns)
    }

    /// Compares a clock that tells `wall_ns` with the time of others. It is believed as far as they go.
    fn hear(&mut self, others_ns: i64, wall_ns: i64, monotonic_ns: u64) {
        let expected_ns = self.expected_ns(monotonic_ns);
        let is_right = ahead(wall_ns, others_ns) <= JUMP_MAX;
        if !is_right && ahead(expected_ns, others_ns) > JUMP_MAX {
            // They may be wrong themselves. Whether the clock stays where it is decides.
            return;
        }
        self.told_ns = expected_ns.max(if is_right { wall_ns } else { others_ns });
        self.monotonic_ns = monotonic_ns;
        self.ahead_since_ns = (!is_right).then_some(monotonic_ns);
        self.resumed_ns = None;
    }
}

/// How far one time is ahead of another.
fn ahead(ns: i64, of_ns: i64) -> Duration {
    Duration::from_nanos(ns.saturating_sub(of_ns).max(0).unsigned_abs())
}

/// Whether a server that ran last at `recorded_ns` may well start at `wall_ns`.
fn can_follow(wall_ns: i64, recorded_ns: i64) -> bool {
    wall_ns >= recorded_ns && ahead(wall_ns, recorded_ns) <= ABSENCE_MAX
}

impl SteadyClock {
    pub fn new(source: impl Clock + 'static) -> Self {
        let latest = Reading {
            told_ns: source.wall_ns(),
            monotonic_ns: source.monotonic_ns(),
            ahead_since_ns: None,
            resumed_ns: None,
        };
        SteadyClock {
            source: Box::new(source),
            latest: Mutex::new(latest),
        }
    }

    /// Follows the machine's clock.
    pub fn of_system() -> Self {
        let started = Instant::now();
        SteadyClock::new(SystemClock { started })
    }

    /// Nanoseconds since the Unix epoch.
    pub fn now_ns(&self) -> i64 {
        let mut latest = self.latest.lock();
        let (wall_ns, monotonic_ns) = (self.source.wall_ns(), self.source.monotonic_ns());
        let doubted = latest.doubting(wall_ns, monotonic_ns);
        let passed_ns = monotonic_ns.saturating_sub(latest.monotonic_ns);
        let at_least_ns = latest.told_ns.saturating_add_unsigned(passed_ns / 2);
        latest.told_ns = doubted.unwrap_or(wall_ns).max(at_least_ns);
        latest.monotonic_ns = monotonic_ns;
        latest.told_ns
    }

    /// Goes on after `recorded_ns`, the time when the server ran last. To be called at the start, before anybody
    /// has asked for the time.
    pub fn resume(&self, recorded_ns: i64) {
        let mut latest = self.latest.lock();
        if !can_follow(latest.told_ns, recorded_ns) {
            // A clock that is behind is followed: it goes on from where it is until it is set.
            latest.told_ns = latest.told_ns.min(recorded_ns);
            latest.resumed_ns = Some(recorded_ns);
        }
    }

    /// Begins with the time of other servers if the clock is ahead of it. Time may go back by that, so it is to be
    /// called before a stream is opened.
    pub fn begin_beside(&self, others_ns: i64) {
        let mut latest = self.latest.lock();
        latest.told_ns = latest.told_ns.min(others_ns);
        latest.hear(others_ns, self.source.wall_ns(), self.source.monotonic_ns());
    }

    /// Has the time of other servers decide whether a clock that is ahead is followed.
    pub fn hear(&self, others_ns: i64) {
        let mut latest = self.latest.lock();
        let (wall_ns, monotonic_ns) = (self.source.wall_ns(), self.source.monotonic_ns());
        latest.hear(others_ns, wall_ns, monotonic_ns);
    }

    /// Whether the clock is too far ahead to be followed now.
    pub fn is_doubted(&self) -> bool {
        self.now_ns();
        self.latest.lock().ahead_since_ns.is_some()
    }

    /// The time if nothing speaks against it, so that others may go by it.
    pub fn credible_ns(&self) -> Option<i64> {
        let now_ns = self.now_ns();
        let is_followed = now_ns.abs_diff(self.source.wall_ns()) <= JUMP_MAX.as_nanos() as u64;
        let is_credible = is_followed && self.latest.lock().resumed_ns.is_none();
        is_credible.then_some(now_ns)
    }
}

/// The time of a stream as its leader goes on with it.
///
/// The clock of the leader before may have been ahead. Then the stream's time does not stand still until
/// this one's has caught up, which would put off all that waits, but goes on at half its pace.
#[derive(Clone, Copy, Debug, Default)]
pub struct StreamClock {
    stream_ns: i64,
    own_ns: i64,
}

impl StreamClock {
    /// A leadership begins at `own_ns` by the leader's clock, and at `stream_ns` by the stream's.
    pub fn new(stream_ns: i64, own_ns: i64) -> Self {
        StreamClock { stream_ns, own_ns }
    }

    /// The stream's time at `now_ns` by the leader's clock, nanoseconds since 1970.
    pub fn at(&self, now_ns: i64) -> i64 {
        let passed_ns = now_ns.saturating_sub(self.own_ns);
        now_ns.max(self.stream_ns.saturating_add(passed_ns / 2))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

    use super::*;

    #[derive(Clone, Default)]
    struct Dials {
        wall_ns: Arc<AtomicI64>,
        monotonic_ns: Arc<AtomicU64>,
    }

    impl Dials {
        fn pass(&self, ns: u64) {
            self.wall_ns.fetch_add(ns as i64, Ordering::Relaxed);
            self.monotonic_ns.fetch_add(ns, Ordering::Relaxed);
        }

        fn jump(&self, ns: i64) {
            self.wall_ns.fetch_add(ns, Ordering::Relaxed);
        }
    }

    impl Clock for Dials {
        fn wall_ns(&self) -> i64 {
            self.wall_ns.load(Ordering::Relaxed)
        }

        fn monotonic_ns(&self) -> u64 {
            self.monotonic_ns.load(Ordering::Relaxed)
        }
    }

    #[test]
    fn a_clock_that_is_right_is_followed() {
        let dials = Dials::default();
        let clock = SteadyClock::new(dials.clone());
        for expected_ns in 1..=5 {
            dials.pass(1);
            assert_eq!(clock.now_ns(), expected_ns);
        }
        dials.jump(1000);
        assert_eq!(clock.now_ns(), 1005);
    }

    #[test]
    fn a_clock_far_ahead_is_followed_once_it_has_stayed_there() {
        let (second, day) = (1_000_000_000, 86_400_000_000_000);
        let dials = Dials::default();
        let clock = SteadyClock::new(dials.clone());
        dials.jump(2 * day);
        for expected in 1..=2 {
            dials.pass(second);
            assert_eq!(clock.now_ns(), expected * second as i64);
        }
        dials.jump(-2 * day);
        dials.pass(second);
        assert_eq!(clock.now_ns(), 3 * second as i64, "it was a mistake");
        dials.jump(2 * day);
        assert_eq!(clock.now_ns(), 3 * second as i64);
        dials.pass(600 * second);
        assert_eq!(clock.now_ns(), 2 * day + 603 * second as i64);
    }

    /// A clock that tells `wall_ns` when its server starts.
    fn started_at(wall_ns: i64) -> (Dials, SteadyClock) {
        let dials = Dials::default();
        dials.jump(wall_ns);
        (dials.clone(), SteadyClock::new(dials))
    }

    const SECOND: i64 = 1_000_000_000;
    const DAY: i64 = 86_400 * SECOND;

    #[test]
    fn a_clock_that_is_a_year_ahead_at_the_start_is_not_followed_until_it_has_stayed_there() {
        let (dials, clock) = started_at(365 * DAY);
        clock.resume(DAY);
        assert_eq!(clock.now_ns(), DAY);
        assert_eq!(clock.credible_ns(), None);
        dials.pass(600 * SECOND as u64);
        assert_eq!(clock.now_ns(), 365 * DAY + 600 * SECOND);

        let (dials, clock) = started_at(365 * DAY);
        clock.resume(DAY);
        assert_eq!(clock.now_ns(), DAY);
        dials.jump(-363 * DAY);
        assert_eq!(clock.now_ns(), 2 * DAY, "it was set");
        assert_eq!(clock.credible_ns(), Some(2 * DAY));
    }

    #[test]
    fn a_server_that_was_off_for_a_while_goes_on_with_its_clock() {
        let (_, clock) = started_at(20 * DAY);
        clock.resume(DAY);
        assert_eq!(clock.now_ns(), 20 * DAY);
    }

    #[test]
    fn a_clock_that_lost_its_battery_is_followed_once_it_is_set() {
        let (dials, clock) = started_at(0);
        clock.resume(500 * DAY);
        assert_eq!((clock.now_ns(), clock.credible_ns()), (0, None));
        dials.jump(501 * DAY);
        assert_eq!(clock.now_ns(), 501 * DAY);
    }

    #[test]
    fn a_clock_is_believed_as_far_as_those_of_others_go() {
        let (dials, clock) = started_at(10 * DAY);
        clock.begin_beside(9 * DAY);
        assert_eq!(clock.now_ns(), 9 * DAY);
        for seconds in 1..=3 {
            dials.pass(500 * SECOND as u64);
            let others_ns = 9 * DAY + seconds * 500 * SECOND;
            assert!(clock.is_doubted());
            clock.hear(others_ns);
            assert_eq!(clock.now_ns(), others_ns, "it alone is ahead");
        }
        clock.hear(10 * DAY + 1500 * SECOND);
        assert_eq!(clock.now_ns(), 10 * DAY + 1500 * SECOND);
        assert!(!clock.is_doubted());
    }

    #[test]
    fn others_that_are_behind_do_not_keep_a_clock_from_being_followed() {
        let (dials, clock) = started_at(10 * DAY);
        dials.jump(DAY);
        assert_eq!(clock.now_ns(), 10 * DAY);
        dials.pass(600 * SECOND as u64);
        clock.hear(DAY);
        assert_eq!(clock.now_ns(), 11 * DAY + 600 * SECOND);
    }

    #[test]
    fn a_stream_whose_time_is_ahead_goes_on_until_its_leader_has_caught_up() {
        let clock = StreamClock::new(1100, 1000);
        let times = [1000, 1100, 1200].map(|now_ns| clock.at(now_ns));
        assert_eq!(times, [1100, 1150, 1200]);
        assert_eq!(clock.at(1300), 1300);
    }

    #[test]
    fn a_clock_set_back_is_waited_for_at_half_the_pace() {
        let dials = Dials::default();
        let clock = SteadyClock::new(dials.clone());
        dials.pass(1000);
        assert_eq!(clock.now_ns(), 1000);
        dials.jump(-100);
        assert_eq!(clock.now_ns(), 1000);
        dials.pass(100);
        assert_eq!(clock.now_ns(), 1050);
        dials.pass(100);
        assert_eq!(clock.now_ns(), 1100);
        dials.pass(100);
        assert_eq!(clock.now_ns(), 1200, "it has caught up");
    }
}
