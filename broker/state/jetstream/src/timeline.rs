//! Stream time, and how it relates to wall-clock time.
//!
//! Commands carry *stream time*, which measures elapsed time: it never goes back, and does not jump when a clock is
//! set. Ages, times to live and all timeouts count in it. Timestamps are stream time plus an offset, which the leader
//! sets when its clock steps. The offset is 0 in a stream whose clocks never stepped.

use std::collections::VecDeque;
use std::ops::Range;

use messages::MessageStore;

use crate::codec::{Damaged, Reader, Writer};

/// Clocks that differ by at most this much count as equal, and a smaller clock change is not a step.
pub const CLOCK_TOLERANCE_NS: i64 = 2_000_000_000;
/// How long a forward step must last before schedules follow it.
pub const CLOCK_PROBATION_NS: i64 = 600_000_000_000;
/// Most closed runs. Beyond this limit, adjacent runs are merged, which can only postpone the expiry of their messages.
const MAX_RUNS: usize = 256;
/// The offset of a merged run. It is so low that all of the run's messages count as stored at the run's end.
const MERGED_OFFSET_NS: i64 = i64::MIN / 2;

/// A stream's time, its offset from the clock, and the offsets under which its messages were stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline {
    now_ns: i64,
    /// `None` until the first `SetClock`. Until then, stream time and timestamps are equal.
    steps: Option<Steps>,
}

/// Time that passed while no broker ran, and that stream time has left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Downtime {
    /// The messages below this sequence were stored before it.
    pub before_seq: u64,
    pub length_ns: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Steps {
    offset_ns: i64,
    /// The trusted offset before the last step.
    former_offset_ns: i64,
    /// The stream time until which the former offset remains the trusted one.
    doubted_until_ns: Option<i64>,
    /// Oldest first. The open run follows them.
    closed: VecDeque<Run>,
    open_offset_ns: i64,
    last_timestamp_ns: i64,
    /// An upper bound on the stream time at which the last message was stored.
    last_stored_ns: i64,
}

/// Consecutive messages with one offset, whose timestamps do not decrease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    /// The first sequence of the next run.
    end_seq: u64,
    offset_ns: i64,
    /// An upper bound on the stream times at which the run's messages were stored.
    ended_ns: i64,
}

impl Timeline {
    pub(crate) fn starting_at(now_ns: i64) -> Timeline {
        let steps = None;
        Timeline { now_ns, steps }
    }

    /// Stream time: the highest time of a command so far.
    pub fn now_ns(&self) -> i64 {
        self.now_ns
    }

    /// The timestamp of a message that is stored now, nanoseconds since 1970.
    pub fn wall_ns(&self) -> i64 {
        self.now_ns.saturating_add(self.offset_ns())
    }

    /// Wall-clock time minus stream time.
    pub fn offset_ns(&self) -> i64 {
        self.steps.as_ref().map_or(0, |steps| steps.offset_ns)
    }

    /// Whether a `SetClock` has been applied. Only then are decreasing timestamps of copied messages tracked.
    pub fn is_set(&self) -> bool {
        self.steps.is_some()
    }

    /// How far the last step set the clock back; 0 if it went forward.
    pub fn set_back_ns(&self) -> i64 {
        let former_ns = self.steps.as_ref().map_or(0, |it| it.former_offset_ns);
        former_ns.saturating_sub(self.offset_ns()).max(0)
    }

    /// The stream time at which the probation of a forward step ends; `None` if no step is on probation.
    pub fn doubted_until_ns(&self) -> Option<i64> {
        self.steps.as_ref()?.doubted_until_ns
    }

    /// The clock offset, excluding a forward step that is still on probation.
    pub(crate) fn trusted_offset_ns(&self) -> i64 {
        match &self.steps {
            Some(steps) if steps.doubted_until_ns.is_some() => steps.former_offset_ns,
            _ => self.offset_ns(),
        }
    }

    /// The wall-clock time by the trusted offset, in nanoseconds since 1970. Schedules fire by this time.
    pub(crate) fn trusted_ns(&self) -> i64 {
        self.now_ns.saturating_add(self.trusted_offset_ns())
    }

    /// Advances stream time to a command's time. Returns true if that ended the probation of a forward step.
    pub(crate) fn advance(&mut self, time_ns: i64) -> bool {
        self.now_ns = self.now_ns.max(time_ns);
        let (now_ns, steps) = (self.now_ns, self.steps.as_mut());
        let ended = steps.and_then(|it| it.doubted_until_ns.take_if(|until| *until <= now_ns));
        ended.is_some()
    }

    /// Applies [`Action::SetClock`](crate::command::Action::SetClock).
    pub(crate) fn set_clock(&mut self, offset_ns: i64, doubt_ns: i64) {
        let trusted_ns = self.trusted_offset_ns();
        let steps = self.steps.get_or_insert(Steps {
            // The last timestamp is unknown, so make the next message start a new run.
            last_timestamp_ns: i64::MAX,
            last_stored_ns: self.now_ns,
            ..Steps::default()
        });
        if offset_ns == steps.offset_ns && doubt_ns == 0 {
            return;
        }
        steps.offset_ns = offset_ns;
        steps.former_offset_ns = match doubt_ns {
            0 => trusted_ns,
            _ => trusted_ns.min(offset_ns.saturating_sub(doubt_ns)),
        };
        let is_forward = offset_ns.saturating_sub(steps.former_offset_ns) > CLOCK_TOLERANCE_NS;
        steps.doubted_until_ns = is_forward.then(|| self.now_ns.saturating_add(CLOCK_PROBATION_NS));
    }

    /// Adds a downtime to the age of the messages that were stored before it.
    pub(crate) fn count_downtime(&mut self, downtime: Downtime) {
        // This starts to track runs if necessary, and changes no offset.
        self.set_clock(self.offset_ns(), 0);
        let Some(steps) = &mut self.steps else { return };
        let end_seq = downtime.before_seq;
        let at = steps.closed.partition_point(|run| run.end_seq < end_seq);
        let last = steps.closed.get(at).copied().unwrap_or(steps.open());
        if last.end_seq != end_seq {
            steps.closed.insert(at, Run { end_seq, ..last });
        }
        for run in steps.closed.iter_mut().take(at + 1) {
            run.offset_ns = run.offset_ns.saturating_add(downtime.length_ns);
            run.ended_ns = run.ended_ns.saturating_sub(downtime.length_ns);
        }
        steps.limit_runs();
    }

    /// Records a message that is stored now, and returns its timestamp.
    pub(crate) fn stamp(&mut self, seq: u64) -> i64 {
        let timestamp_ns = self.wall_ns();
        self.record(seq, timestamp_ns, self.offset_ns());
        timestamp_ns
    }

    /// Records a message that keeps the timestamp of another stream.
    pub(crate) fn record_copy(&mut self, seq: u64, timestamp_ns: i64) {
        self.record(seq, timestamp_ns, self.trusted_offset_ns());
    }

    /// The stream time of another stream's timestamp.
    pub(crate) fn time_of_copy(&self, timestamp_ns: i64) -> i64 {
        let time_ns = timestamp_ns.saturating_sub(self.trusted_offset_ns());
        match self.is_set() {
            true => time_ns.min(self.now_ns),
            false => time_ns,
        }
    }

    fn record(&mut self, seq: u64, timestamp_ns: i64, offset_ns: i64) {
        let Some(steps) = &mut self.steps else { return };
        if offset_ns != steps.open_offset_ns || timestamp_ns < steps.last_timestamp_ns {
            steps.closed.push_back(Run {
                end_seq: seq,
                ..steps.open()
            });
            steps.limit_runs();
        }
        (steps.open_offset_ns, steps.last_timestamp_ns) = (offset_ns, timestamp_ns);
        steps.last_stored_ns = self.now_ns;
    }

    /// Forgets the runs whose messages are all gone.
    pub(crate) fn forget_runs(&mut self, store: &dyn MessageStore) {
        let Some(steps) = &mut self.steps else { return };
        while (steps.closed.front()).is_some_and(|run| run.end_seq <= store.state().first_seq) {
            steps.closed.pop_front();
        }
    }

    /// The stream time at which a message was stored.
    pub fn stored_at(&self, seq: u64, timestamp_ns: i64) -> i64 {
        let Some(steps) = &self.steps else {
            return timestamp_ns;
        };
        let at = steps.closed.partition_point(|run| run.end_seq <= seq);
        let run = steps.closed.get(at).copied().unwrap_or(steps.open());
        timestamp_ns.saturating_sub(run.offset_ns).min(run.ended_ns)
    }

    /// The first message that was stored at or after a stream time; the next sequence if there is none.
    pub fn seq_stored_since(
        &self,
        store: &dyn MessageStore,
        time_ns: i64,
    ) -> Result<u64, messages::Error> {
        let Some(steps) = &self.steps else {
            return store.seq_at_time(time_ns);
        };
        steps.find(store, |run, seqs| run.stored_since(store, seqs, time_ns))
    }

    /// The first message whose timestamp is at or after `wanted_ns`; the next sequence if there is none.
    ///
    /// A timestamp in the future comes from a wrong clock, and would match every look-up. For such a message the real
    /// time of storing is used instead, unless `wanted_ns` is closer to its timestamp than to the present.
    pub fn seq_at_time(
        &self,
        store: &dyn MessageStore,
        wanted_ns: i64,
    ) -> Result<u64, messages::Error> {
        let Some(steps) = &self.steps else {
            return store.seq_at_time(wanted_ns);
        };
        let wall_ns = self.wall_ns();
        steps.find(store, |run, seqs| {
            let Some(seq) = store.seq_at_time_in(seqs.clone(), wanted_ns)? else {
                return Ok(None);
            };
            let timestamp_ns = store.time_of(seq)?.unwrap_or(wanted_ns);
            let is_future = timestamp_ns > wall_ns.saturating_add(CLOCK_TOLERANCE_NS);
            match is_future && wanted_ns.abs_diff(wall_ns) < wanted_ns.abs_diff(timestamp_ns) {
                true => run.stored_since(store, seqs, wanted_ns.saturating_sub(steps.offset_ns)),
                false => Ok(Some(seq)),
            }
        })
    }

    /// Encodes the clock offsets and runs; `None` before the first `SetClock`.
    pub(crate) fn encode_steps(&self) -> Option<bytes::Bytes> {
        let (steps, mut out) = (self.steps.as_ref()?, Writer::default());
        out.i64(steps.offset_ns);
        out.i64(steps.former_offset_ns);
        out.option(steps.doubted_until_ns, Writer::i64);
        out.i64(steps.open_offset_ns);
        out.i64(steps.last_timestamp_ns);
        out.i64(steps.last_stored_ns);
        out.u64(steps.closed.len() as u64);
        for run in &steps.closed {
            out.u64(run.end_seq);
            out.i64(run.offset_ns);
            out.i64(run.ended_ns);
        }
        Some(out.finish())
    }

    pub(crate) fn decode_steps(&mut self, input: &mut Reader) -> Result<(), Damaged> {
        let steps = self.steps.insert(Steps {
            offset_ns: input.i64("clock offset")?,
            former_offset_ns: input.i64("former clock offset")?,
            doubted_until_ns: input.option("clock doubt", |input| input.i64("clock doubt"))?,
            open_offset_ns: input.i64("run offset")?,
            last_timestamp_ns: input.i64("last timestamp")?,
            last_stored_ns: input.i64("last store time")?,
            closed: VecDeque::new(),
        });
        for _ in 0..input.count(MAX_RUNS, "run count")? {
            steps.closed.push_back(Run {
                end_seq: input.u64("run end")?,
                offset_ns: input.i64("run offset")?,
                ended_ns: input.i64("run end time")?,
            });
        }
        Ok(())
    }
}

impl Steps {
    fn open(&self) -> Run {
        Run {
            end_seq: u64::MAX,
            offset_ns: self.open_offset_ns,
            ended_ns: self.last_stored_ns,
        }
    }

    /// The first sequence that `search` finds, run by run; the next sequence of the store if it finds none.
    fn find(
        &self,
        store: &dyn MessageStore,
        search: impl Fn(Run, Range<u64>) -> Result<Option<u64>, messages::Error>,
    ) -> Result<u64, messages::Error> {
        let mut start_seq = 0;
        for run in self.closed.iter().copied().chain([self.open()]) {
            if let Some(seq) = search(run, start_seq..run.end_seq)? {
                return Ok(seq);
            }
            start_seq = run.end_seq;
        }
        Ok(store.last_seq() + 1)
    }

    /// Merges the two neighbours whose ends are closest, if there are too many runs.
    fn limit_runs(&mut self) {
        if self.closed.len() <= MAX_RUNS {
            return;
        }
        let runs = &mut self.closed;
        let distance = |at: &usize| runs[at + 1].ended_ns.saturating_sub(runs[*at].ended_ns);
        if let Some(at) = (0..runs.len() - 1).min_by_key(distance) {
            runs.remove(at);
            runs[at].offset_ns = MERGED_OFFSET_NS;
        }
    }
}

impl Run {
    fn stored_since(
        self,
        store: &dyn MessageStore,
        seqs: Range<u64>,
        time_ns: i64,
    ) -> Result<Option<u64>, messages::Error> {
        match self.ended_ns < time_ns {
            true => Ok(None),
            false => store.seq_at_time_in(seqs, time_ns.saturating_add(self.offset_ns)),
        }
    }
}
