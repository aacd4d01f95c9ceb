//! The timeouts for an origin. Those of an external origin adapt, because on a slow link one message can take longer
//! than many heartbeat intervals, and a retry only adds to the load.

const SECOND: i64 = 1_000_000_000;
/// Shortest and longest wait for the next message or heartbeat, nanoseconds.
pub(super) const SILENCE_NS: (i64, i64) = (5 * SECOND, 600 * SECOND);
/// Shortest and longest wait for a response, nanoseconds.
pub(super) const ANSWER_NS: (i64, i64) = (3 * SECOND, 60 * SECOND);
/// The silence timeout shrinks by a second for this many seconds of steady traffic.
const RECOVERY: i64 = 4;

#[derive(Debug)]
pub(super) struct Timeouts {
    adapts: bool,
    pub silence_ns: i64,
    pub answer_ns: i64,
}

impl Timeouts {
    pub(super) fn new(adapts: bool) -> Timeouts {
        Timeouts {
            adapts,
            silence_ns: SILENCE_NS.0,
            answer_ns: ANSWER_NS.0,
        }
    }

    /// Records an arrival, `gap_ns` after the previous one.
    pub(super) fn heard(&mut self, gap_ns: i64) {
        let gap_ns = gap_ns.max(0);
        self.set_silence((self.silence_ns - gap_ns / RECOVERY).max(gap_ns.saturating_mul(3)));
    }

    pub(super) fn silence_expired(&mut self) {
        self.set_silence(2 * self.silence_ns);
    }

    /// Adapts the timeouts to a response that arrived after `delay_ns`.
    pub(super) fn answered(&mut self, delay_ns: i64) {
        self.set_answer(delay_ns.saturating_mul(2));
        self.set_silence(self.silence_ns.max(delay_ns.saturating_mul(2)));
    }

    pub(super) fn answer_expired(&mut self) {
        self.set_answer(2 * self.answer_ns);
    }

    /// Resets the response timeout, because a new link has no backlog.
    pub(super) fn link_changed(&mut self) {
        self.answer_ns = ANSWER_NS.0;
    }

    fn set_silence(&mut self, ns: i64) {
        if self.adapts {
            self.silence_ns = ns.clamp(SILENCE_NS.0, SILENCE_NS.1);
        }
    }

    fn set_answer(&mut self, ns: i64) {
        if self.adapts {
            self.answer_ns = ns.clamp(ANSWER_NS.0, ANSWER_NS.1);
        }
    }
}
