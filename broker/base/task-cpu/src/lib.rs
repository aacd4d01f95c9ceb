//! Spawns long-lived tasks, measures their CPU time by kind, and saves them polls and thread switches.
//!
//! A task cannot use more than one core, so the busiest task's share of a broker's CPU time bounds the cores that the
//! broker can use. Threads do not show that share, because tasks move between them.

pub mod chain;
mod when_woken;
mod yielding;

use std::pin::Pin;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use cpu_time::ThreadTime;
use tokio::task::{JoinHandle, coop};
pub use when_woken::when_woken;
pub use yielding::{resume_yielded, yield_now};

/// Reading a thread's CPU clock is a system call, so a task times one poll for about this much work.
const SAMPLE_INTERVAL_NS: u64 = 2_000_000;
/// The most polls that one sample stands for.
const STRIDE_MAX: u64 = 128;

/// Spawns a measured task. `kind` is a metric label.
pub fn spawn<F>(kind: &'static str, task: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    tokio::spawn(measure(kind, task))
}

/// Spawns a measured task that runs in a [`chain`] with the tasks that wake it.
pub fn spawn_chained<F>(kind: &'static str, task: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    tokio::spawn(chain::chained(measure(kind, task)))
}

/// Measures a future that the caller spawns as a task of its own.
pub fn measure<F: Future>(kind: &'static str, task: F) -> Measured<F> {
    let kind = Kind::named(kind);
    kind.tasks.fetch_add(1, Relaxed);
    let meter = Meter {
        kind,
        reported_ns: 0,
        mean_ns: 0,
        stride: 1,
        polls: 0,
    };
    Measured {
        task,
        meter,
        yielded: None,
    }
}

/// The CPU time of one kind of task since the process started.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    pub kind: &'static str,
    /// Tasks that have not ended.
    pub tasks: u64,
    /// The sum over all tasks, including those that have ended.
    pub total: Duration,
    /// The maximum over the same tasks.
    pub busiest: Duration,
}

/// The usage of every kind that has been spawned.
pub fn usage() -> impl Iterator<Item = Usage> {
    std::iter::successors(KINDS.get(), |kind| kind.next.get()).map(|kind| Usage {
        kind: kind.name,
        tasks: kind.tasks.load(Relaxed),
        total: Duration::from_nanos(kind.total_ns.load(Relaxed)),
        busiest: Duration::from_nanos(kind.busiest_ns.load(Relaxed)),
    })
}

pin_project_lite::pin_project! {
    /// The future of [`measure`].
    pub struct Measured<F> {
        #[pin]
        task: F,
        meter: Meter,
        yielded: Option<yielding::Registration>,
    }
}

impl<F: Future> Future for Measured<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let started = this.meter.count_poll().then(thread_time);
        let poll = this.task.poll(context);
        if let Some(started) = started {
            this.meter.add(thread_time().saturating_sub(started));
        }
        let has_yielded = poll.is_pending() && !coop::has_budget_remaining();
        *this.yielded = has_yielded.then(|| yielding::register(context));
        poll
    }
}

fn thread_time() -> Duration {
    ThreadTime::try_now().map_or(Duration::ZERO, |time| time.as_duration())
}

/// An append-only list, so that spawning takes no lock. Kinds are literals in the source, which bounds it.
static KINDS: OnceLock<Box<Kind>> = OnceLock::new();

#[derive(Default)]
struct Kind {
    name: &'static str,
    next: OnceLock<Box<Kind>>,
    tasks: AtomicU64,
    total_ns: AtomicU64,
    busiest_ns: AtomicU64,
}

impl Kind {
    fn named(name: &'static str) -> &'static Kind {
        let mut slot = &KINDS;
        loop {
            let kind = slot.get_or_init(|| {
                Box::new(Kind {
                    name,
                    ..Kind::default()
                })
            });
            if kind.name == name {
                return kind;
            }
            slot = &kind.next;
        }
    }
}

/// The CPU time of one task.
struct Meter {
    kind: &'static Kind,
    reported_ns: u64,
    /// The moving average of the timed polls.
    mean_ns: u64,
    /// The polls from one sample to the next, and how many of them have begun.
    stride: u8,
    polls: u8,
}

impl Meter {
    /// Returns whether to time this poll.
    #[inline]
    fn count_poll(&mut self) -> bool {
        self.polls += 1;
        self.polls >= self.stride
    }

    /// Adds a timed poll, and an estimate for the untimed ones before it. A rare long poll counts only once.
    fn add(&mut self, used: Duration) {
        let timed_ns = used.as_nanos() as u64;
        let untimed = u64::from(std::mem::take(&mut self.polls).saturating_sub(1));
        self.mean_ns = match self.mean_ns {
            0 => timed_ns,
            mean_ns => (7 * mean_ns + timed_ns) / 8,
        };
        let stride = (SAMPLE_INTERVAL_NS / self.mean_ns.max(1)).clamp(1, STRIDE_MAX);
        // The jitter keeps the samples from following a repeating pattern of polls.
        self.stride = (stride - self.mean_ns % stride.div_ceil(2)) as u8;
        let used_ns = timed_ns + untimed * timed_ns.min(SAMPLE_INTERVAL_NS);
        self.reported_ns += used_ns;
        self.kind.total_ns.fetch_add(used_ns, Relaxed);
        self.kind.busiest_ns.fetch_max(self.reported_ns, Relaxed);
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.kind.tasks.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use cpu_time::ThreadTime;

    use super::*;

    const WORK: Duration = Duration::from_millis(20);

    fn usage_of(kind: &str) -> Usage {
        usage().find(|usage| usage.kind == kind).unwrap()
    }

    #[test]
    fn a_kind_has_the_sum_and_the_maximum_of_its_tasks() {
        let [mut ended, mut running] = [(); 2].map(|()| measure("sum", async {}).meter);
        ended.add(WORK);
        ended.add(WORK);
        running.add(WORK);
        drop(ended);
        let usage = usage_of("sum");
        assert_eq!(
            (usage.tasks, usage.total, usage.busiest),
            (1, 3 * WORK, 2 * WORK)
        );
    }

    #[test]
    fn few_samples_estimate_a_pattern_of_short_polls() {
        let mut meter = measure("sampled", async {}).meter;
        let polls = (0..90_000).map(|at| Duration::from_micros([2, 5, 20][at % 3]));
        let mut samples = 0;
        for used in polls.clone() {
            if meter.count_poll() {
                samples += 1;
                meter.add(used);
            }
        }
        let ratio = usage_of("sampled").total.div_duration_f64(polls.sum());
        assert!(
            samples < 3000 && (0.85..1.15).contains(&ratio),
            "{samples} {ratio}"
        );
    }

    #[tokio::test]
    async fn computing_counts_and_blocking_does_not() {
        let compute = || {
            let started = ThreadTime::now();
            while started.elapsed() < WORK {}
        };
        let thread = ThreadTime::now();
        let task = async {
            compute();
            std::thread::spawn(compute).join().unwrap();
        };
        measure("blocking", task).await;
        assert!((WORK / 2..=thread.elapsed()).contains(&usage_of("blocking").total));
    }
}
