//! The CPU time of long-lived tasks, by kind.
//!
//! A task cannot use more than one core, so the busiest task's share of a broker's CPU time bounds the cores that the
//! broker can use. Threads do not show that share, because tasks move between them.

mod stopwatch;

use std::pin::Pin;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::JoinHandle;

/// A task adds to the shared counters once it has used this much, and when it ends.
const REPORT_AFTER: Duration = Duration::from_micros(200);

/// Spawns a measured task. `kind` is a metric label.
pub fn spawn<F>(kind: &'static str, task: F) -> JoinHandle<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    tokio::spawn(measure(kind, task))
}

/// Measures a future that the caller spawns as a task of its own.
pub fn measure<F: Future>(kind: &'static str, task: F) -> Measured<F> {
    let kind = Kind::named(kind);
    kind.tasks.fetch_add(1, Relaxed);
    let meter = Meter {
        kind,
        reported_ns: 0,
        unreported: Duration::ZERO,
    };
    Measured { task, meter }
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
    }
}

impl<F: Future> Future for Measured<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let started = stopwatch::start();
        let poll = this.task.poll(context);
        this.meter.add(stopwatch::stop(started));
        poll
    }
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
    unreported: Duration,
}

impl Meter {
    fn add(&mut self, used: Duration) {
        self.unreported += used;
        if self.unreported >= REPORT_AFTER {
            self.report();
        }
    }

    fn report(&mut self) {
        let used_ns = std::mem::take(&mut self.unreported).as_nanos() as u64;
        self.reported_ns += used_ns;
        self.kind.total_ns.fetch_add(used_ns, Relaxed);
        self.kind.busiest_ns.fetch_max(self.reported_ns, Relaxed);
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.report();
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
