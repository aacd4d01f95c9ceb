//! Stream time as a leader continues it. [`Timeline`] is the replicated side.

use jetstream::command::Action;
use jetstream::stream::{CLOCK_TOLERANCE_NS, Timeline};

use super::Reading;

/// The clock of one stream replica. It runs with the steady time, and turns steps of the wall time into
/// [`Action::SetClock`].
#[derive(Clone, Copy, Debug, Default)]
pub struct StreamClock {
    /// Stream time minus steady time.
    base_ns: i64,
    /// A stream time that was ahead of that, with the steady time then. It continues at half pace until it is caught up.
    floor: (i64, i64),
    /// The offset that the stream has, or will have once this leader's commands are applied.
    offset_ns: i64,
    /// Whether the stream has had a `SetClock`, or one was proposed.
    is_set: bool,
    /// Whether a `SetClock` is due even without a new step.
    is_due: bool,
    /// The part of [`Reading::stepped_ns`] that the stream is known to account for.
    accounted_ns: i64,
    /// The same for [`Reading::unverified_ns`].
    is_downtime_accounted: bool,
}

impl StreamClock {
    /// Begins a leadership. The time since the last command counts by the wall time, except for steps that the
    /// stream may not know of.
    pub fn take_over(&mut self, timeline: &Timeline, now: Reading) {
        let by_wall_ns = now.wall_ns.saturating_sub(timeline.offset_ns());
        let idle_ns = by_wall_ns.saturating_sub(timeline.now_ns());
        let mut unverified_ns = now.stepped_ns - self.accounted_ns;
        if !self.is_downtime_accounted {
            unverified_ns = unverified_ns.saturating_add(now.unverified_ns);
        }
        if idle_ns >= timeline.set_back_ns() - CLOCK_TOLERANCE_NS {
            // The clock may have been put right again while no leader saw it.
            unverified_ns = unverified_ns.max(timeline.set_back_ns());
        }
        let time_ns = match unverified_ns.min(idle_ns) {
            ..=CLOCK_TOLERANCE_NS => by_wall_ns,
            unverified_ns => by_wall_ns - unverified_ns,
        };
        *self = StreamClock {
            base_ns: time_ns.saturating_sub(now.steady_ns),
            floor: (timeline.now_ns(), now.steady_ns),
            offset_ns: timeline.offset_ns(),
            is_set: timeline.is_set(),
            is_due: now.doubt_ns > 0 && timeline.doubted_until_ns().is_none(),
            ..*self
        };
    }

    /// Notes that a command was applied. If it agrees with the wall time, the stream accounts for all steps so far.
    pub fn applied(&mut self, timeline: &Timeline, now: Reading) {
        if timeline.wall_ns().abs_diff(now.wall_ns) <= CLOCK_TOLERANCE_NS.unsigned_abs() {
            self.accounted_ns = now.stepped_ns;
            self.is_downtime_accounted = true;
        }
    }

    /// The stream time.
    pub fn at(&self, now: Reading) -> i64 {
        let (floor_ns, since_ns) = self.floor;
        let at_least_ns = floor_ns.saturating_add((now.steady_ns - since_ns) / 2);
        let time_ns = now.steady_ns.saturating_add(self.base_ns);
        time_ns.max(at_least_ns)
    }

    /// How far the stream's timestamps are behind the wall time, negative if ahead; 0 within the tolerance.
    pub fn lag_ns(&self, now: Reading) -> i64 {
        let timestamp_ns = self.at(now).saturating_add(self.offset_ns);
        match now.wall_ns.saturating_sub(timestamp_ns) {
            lag_ns if lag_ns.saturating_abs() > CLOCK_TOLERANCE_NS => lag_ns,
            _ => 0,
        }
    }

    /// The command to propose before any other, if one is due. Only from feature level 3.
    /// `is_copying` says that messages with another stream's timestamps follow.
    pub fn correction(&mut self, now: Reading, is_copying: bool) -> Option<Action> {
        if self.lag_ns(now) != 0 {
            let time_ns = self.at(now);
            self.continue_from(time_ns, time_ns, now);
            self.offset_ns = now.wall_ns.saturating_sub(time_ns);
        } else if !self.is_due && (self.is_set || !is_copying) {
            return None;
        }
        (self.is_set, self.is_due) = (true, false);
        Some(Action::SetClock {
            offset_ns: self.offset_ns,
            doubt_ns: now.doubt_ns,
        })
    }

    /// Makes the last correction due again, because the log did not take it.
    pub fn repeat(&mut self) {
        self.is_due = true;
    }

    /// The same if the stream does not have it yet.
    pub fn repeat_unless_in(&mut self, timeline: &Timeline) {
        self.is_due |= (timeline.offset_ns(), timeline.is_set()) != (self.offset_ns, self.is_set);
    }

    /// Whether nothing is left to correct until the broker's clock steps.
    pub fn is_settled(&self, timeline: &Timeline, now: Reading) -> bool {
        let is_applied = (timeline.offset_ns(), timeline.is_set()) == (self.offset_ns, self.is_set);
        is_applied && !self.is_due && self.lag_ns(now) == 0
    }

    /// Below feature level 3, stream time itself has to meet the wall time. If it is ahead, it slows to half pace.
    /// If it is behind, it jumps, but only once the step is trusted and if that ages no message.
    pub fn converge(&mut self, now: Reading, has_expiring_messages: bool) {
        let (time_ns, lag_ns) = (self.at(now), self.lag_ns(now));
        if lag_ns < 0 || (lag_ns > 0 && now.doubt_ns == 0 && !has_expiring_messages) {
            self.continue_from(time_ns, time_ns.saturating_add(lag_ns), now);
        }
    }

    fn continue_from(&mut self, time_ns: i64, target_ns: i64, now: Reading) {
        self.floor = (time_ns, now.steady_ns);
        self.base_ns = target_ns.saturating_sub(now.steady_ns);
    }
}
