//! The record of a run: its events, the violations found, and when each workload last served.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// Violations beyond this many are dropped.
const VIOLATIONS_MAX: usize = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Default)]
struct Progress {
    /// When the latest successful operation began.
    served: Option<Instant>,
    last_failure: String,
}

#[derive(Default)]
pub struct Journal {
    violations: RefCell<Vec<String>>,
    workloads: RefCell<BTreeMap<String, Progress>>,
    acknowledged: Cell<u64>,
}

impl Journal {
    /// Prints an event with the time of day in UTC, for comparison with the brokers' logs.
    pub fn log(&self, event: impl Display) {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let (seconds, millis) = (now.as_secs(), now.subsec_millis());
        let (hour, minute, second) = (seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
        println!("{hour:02}:{minute:02}:{second:02}.{millis:03} {event}");
    }

    pub fn violation(&self, violation: String) {
        let mut violations = self.violations.borrow_mut();
        if violations.len() < VIOLATIONS_MAX {
            self.log("found a violation");
            violations.push(violation);
        }
    }

    pub fn violations(&self) -> Vec<String> {
        self.violations.borrow().clone()
    }

    /// Registers a workload, so that recoveries wait for it.
    pub fn expect(&self, workload: &str) {
        self.update(workload, |_| {});
    }

    pub fn served(&self, workload: &str, began: Instant) {
        self.acknowledged.set(self.acknowledged.get() + 1);
        self.update(workload, |it| it.served = it.served.max(Some(began)));
    }

    pub fn failed(&self, workload: &str, failure: &impl Display) {
        self.update(workload, |it| it.last_failure = failure.to_string());
    }

    fn update(&self, workload: &str, change: impl FnOnce(&mut Progress)) {
        let mut workloads = self.workloads.borrow_mut();
        change(workloads.entry(workload.to_owned()).or_default());
    }

    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.get()
    }

    /// The workloads without a successful operation that began after `since`, with their last failures.
    pub fn stalled_since(&self, since: Instant) -> Vec<(String, String)> {
        let workloads = self.workloads.borrow();
        let stalled = workloads.iter().filter(|(_, it)| it.served < Some(since));
        let stalled = stalled.map(|(name, it)| (name.clone(), it.last_failure.clone()));
        stalled.collect()
    }
}

/// Polls until `check` passes. After `limit` it returns the last failure.
pub async fn eventually<T>(
    limit: Duration,
    mut check: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T, String> {
    let end = Instant::now() + limit;
    loop {
        match check().await {
            Ok(found) => return Ok(found),
            Err(failure) if Instant::now() > end => {
                return Err(format!("after {limit:?}: {failure}"));
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}
