use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use super::*;

const SECOND: i64 = 1_000_000_000;
const DAY: i64 = 86_400 * SECOND;
const START: i64 = EARLIEST_NS + 500 * DAY;

#[derive(Clone, Default)]
struct TestClock {
    wall_ns: Arc<AtomicI64>,
    monotonic_ns: Arc<AtomicU64>,
}

impl TestClock {
    fn pass(&self, ns: i64) {
        self.step(ns);
        self.monotonic_ns.fetch_add(ns as u64, Ordering::Relaxed);
    }

    fn step(&self, ns: i64) {
        self.wall_ns.fetch_add(ns, Ordering::Relaxed);
    }
}

impl Clock for TestClock {
    fn wall_ns(&self) -> i64 {
        self.wall_ns.load(Ordering::Relaxed)
    }

    fn monotonic_ns(&self) -> u64 {
        self.monotonic_ns.load(Ordering::Relaxed)
    }
}

fn started_at(wall_ns: i64) -> (TestClock, SteadyClock) {
    let source = TestClock::default();
    source.step(wall_ns);
    (source.clone(), SteadyClock::new(source))
}

/// Wall and steady time since `START`, and the doubt.
fn times(clock: &SteadyClock) -> (i64, i64, i64) {
    let now = clock.read();
    (now.wall_ns - START, now.steady_ns - START, now.doubt_ns)
}

#[test]
fn a_step_moves_the_wall_time_only_and_is_doubted_until_it_has_lasted() {
    let (source, clock) = started_at(START);
    source.step(DAY);
    assert_eq!(times(&clock), (DAY, 0, DAY));
    source.step(-DAY);
    assert_eq!(times(&clock), (0, 0, 0), "it was taken back");
    source.step(DAY);
    assert!(clock.is_doubted());
    source.pass(CLOCK_PROBATION_NS);
    assert_eq!(
        times(&clock),
        (DAY + CLOCK_PROBATION_NS, CLOCK_PROBATION_NS, 0)
    );
    assert!(!clock.is_doubted());
}

#[test]
fn a_small_correction_backwards_is_absorbed_at_half_pace() {
    let (source, clock) = started_at(START);
    source.step(-100);
    for expected_ns in [50, 100, 200] {
        source.pass(100);
        assert_eq!(times(&clock), (expected_ns, expected_ns, 0));
    }
}

#[test]
fn only_a_long_absence_is_a_step() {
    let (_, clock) = started_at(START + 20 * DAY);
    assert!(clock.resume(START, 0));
    assert_eq!(times(&clock), (20 * DAY, 20 * DAY, 0));

    let (_, clock) = started_at(START + 40 * DAY);
    assert!(!clock.resume(START, 0));
    assert_eq!(times(&clock), (40 * DAY, 0, 40 * DAY));
    assert_eq!(clock.vote_ns(), None);
    clock.set_peers(vec![START + 40 * DAY]);
    clock.confirm();
    assert_eq!((clock.read().stepped_ns, clock.is_doubted()), (0, false));
}

#[test]
fn a_clock_behind_the_last_run_has_no_vote_until_it_is_set() {
    let (source, clock) = started_at(START - DAY);
    clock.resume(START, 0);
    assert_eq!(clock.vote_ns(), None);
    clock.set_peers(vec![START]);
    assert_eq!(clock.now_ns(), START, "even one peer outvotes it");
    source.step(DAY);
    assert_eq!(clock.vote_ns(), Some(START));
}

#[test]
fn the_median_decides_and_the_earlier_clock_on_a_tie() {
    let cases: [(&[i64], i64); 6] = [
        (&[-1, -1], -1),
        (&[1, 1], 1),
        (&[-1, 1], 0),
        (&[1], 0),
        (&[-1], -1),
        (&[-1, 1, 2, 3], 1),
    ];
    for (peers, days) in cases {
        let (_, clock) = started_at(START);
        clock.set_peers(peers.iter().map(|days| START + days * DAY).collect());
        let now = clock.read();
        assert_eq!(
            (now.wall_ns, now.is_outvoted),
            (START + days * DAY, days != 0)
        );
    }
}

#[test]
fn a_step_that_the_peers_do_not_take_never_shows() {
    let (source, clock) = started_at(START);
    clock.set_peers(vec![START, START]);
    source.step(DAY);
    assert_eq!(times(&clock), (0, 0, 0));
    assert!(clock.is_doubted());
}

#[test]
fn setbacks_add_up_until_the_clock_is_corrected() {
    let (source, clock) = started_at(START - DAY);
    clock.resume(START, DAY);
    source.step(-DAY);
    clock.read();
    assert_eq!(clock.setback_ns(), 3 * DAY);

    let (_, clock) = started_at(START + 2 * DAY);
    assert!(clock.resume(START, 3 * DAY), "too short for the correction");
    assert_eq!(clock.setback_ns(), 3 * DAY);

    let (source, clock) = started_at(START + 4 * DAY);
    assert!(!clock.resume(START, 3 * DAY));
    assert_eq!(times(&clock), (4 * DAY, 0, 4 * DAY));
    source.pass(CLOCK_PROBATION_NS);
    clock.read();
    assert_eq!(clock.setback_ns(), 0);
}

#[test]
fn a_step_that_is_taken_back_is_no_setback() {
    let (source, clock) = started_at(START);
    for step_ns in [DAY, -DAY] {
        source.step(step_ns);
        clock.read();
    }
    assert_eq!(clock.setback_ns(), 0);
}

#[test]
fn a_regular_reading_takes_no_lock_and_a_correction_never_precedes_it() {
    let (source, clock) = started_at(START);
    clock.read();
    source.pass(ANCHOR_AGE_MAX_NS);
    let locked = clock.state.lock();
    let extrapolated = clock.extrapolate().expect("an anchor");
    drop(locked);
    assert_eq!(extrapolated.wall_ns, START + ANCHOR_AGE_MAX_NS);
    source.step(-ANCHOR_AGE_MAX_NS);
    assert_eq!(clock.read().steady_ns, extrapolated.steady_ns);
}
