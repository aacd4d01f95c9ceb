//! Restored and cloned volumes.

use std::ops::Range;

use sim::mix::{self, Summary};
use sim::plan::Plan;
use sim::report::Report;
use sim::restores::{DIFFERENT, FOREIGN, LOST, TWICE};

/// Runs with restored volumes, unless `SIM_RESTORE_SEEDS` says otherwise.
const SEEDS: u64 = 300;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn expect_no_violation(seeds: Range<u64>) -> Summary {
    let summary = mix::play(seeds, Plan::restores, |_| {});
    println!("{:#?}", summary.counts);
    for report in &summary.failures {
        println!("seed {}: {:?}", report.seed, report.violations);
    }
    summary
        .failures
        .iter()
        .for_each(Report::expect_no_violation);
    summary
}

#[test]
fn a_few_restores_lose_nothing() {
    let summary = expect_no_violation(1..4);
    assert!(summary.count("stores rebuilt") > 0);
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn any_subset_of_the_volumes_can_be_restored_or_cloned() {
    let first = number("SIM_FIRST").unwrap_or(1);
    let count = number("SIM_RESTORE_SEEDS").unwrap_or(SEEDS);
    let summary = expect_no_violation(first..first + count);
    if count >= SEEDS {
        for what in [
            "stores rebuilt",
            "clones set aside",
            "forked stores set aside",
        ] {
            assert!(summary.count(what) > 0, "no {what}");
        }
    }
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn without_witnesses_every_kind_of_violation_is_found() {
    let plan = |seed| Plan {
        has_witnesses: false,
        ..Plan::restores(seed)
    };
    let mut missing = vec![FOREIGN, TWICE, LOST, DIFFERENT];
    for first in (1..SEEDS).step_by(10) {
        for report in mix::play(first..first + 10, plan, |_| {}).failures {
            missing.retain(|kind| {
                let is_found = report.violations.iter().any(|it| it.starts_with(kind));
                if is_found {
                    println!("seed {}: {kind}", report.seed);
                }
                !is_found
            });
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("not found: {missing:?}");
}
