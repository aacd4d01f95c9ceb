//! Plays ranges of seeds on all cores. The seed also selects the plan.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::plan::Plan;
use crate::report::Report;
use crate::run::run;
use crate::trace::Counts;

/// The plan of a seed. Most are administration in one cluster, which costs the least.
pub fn plan(seed: u64) -> Plan {
    // A prime, so that the messaging plans get all their variants, which depend on other remainders.
    match seed % 97 {
        1 | 2 => Plan::new(seed),
        3 => Plan::founding(seed),
        4..14 => Plan::super_cluster(seed),
        _ => Plan::administration(seed),
    }
}

/// What a range of seeds did.
#[derive(Debug, Default)]
pub struct Summary {
    pub counts: Counts,
    /// The runs with violations, by seed.
    pub failures: Vec<Report>,
}

/// Plays every seed, also after a failure. `played` is called with each report.
pub fn play(
    seeds: Range<u64>,
    plan: impl Fn(u64) -> Plan + Sync,
    played: impl Fn(&Report) + Sync,
) -> Summary {
    let next = AtomicU64::new(seeds.start);
    let summary = Mutex::new(Summary::default());
    let work = || {
        let taken = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for seed in taken.take_while(|seed| *seed < seeds.end) {
            let report = run(&plan(seed)).expect("a runtime");
            played(&report);
            summary.lock().add(report);
        }
    };
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get());
    std::thread::scope(|scope| (0..cores).for_each(|_| drop(scope.spawn(work))));
    let mut summary = summary.into_inner();
    summary.failures.sort_by_key(|report| report.seed);
    summary
}

impl Summary {
    fn add(&mut self, report: Report) {
        let totals = [
            ("runs", 1),
            ("messages acknowledged", report.acked as u64),
            ("segments archived", report.archived as u64),
            ("holes punched", report.holes),
        ];
        for (what, count) in report.counts.clone().into_iter().chain(totals) {
            *self.counts.entry(what).or_default() += count;
        }
        if !report.violations.is_empty() {
            self.failures.push(report);
        }
    }

    pub fn failed_seeds(&self) -> Vec<u64> {
        self.failures.iter().map(|report| report.seed).collect()
    }

    pub fn count(&self, what: &str) -> u64 {
        self.counts.get(what).copied().unwrap_or(0)
    }
}
