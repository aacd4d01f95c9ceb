//! Seeded runs with random faults.

use std::sync::Arc;

use serde_json::json;
use sim::broker::Broker;
use sim::mix::{self, Summary};
use sim::plan::Plan;
use sim::report::Report;
use sim::run::run;
use sim::scenario;
use storage::wal::SyncPolicy;

/// Runs of the messaging workload, unless `SIM_SEEDS` says otherwise.
const SEEDS: u64 = 50;
/// Runs of the mix, unless `SIM_MIX_SEEDS` says otherwise.
const MIX_SEEDS: u64 = 300;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn seeds() -> u64 {
    number("SIM_SEEDS").unwrap_or(SEEDS)
}

fn play(plan: &Plan) -> Report {
    run(plan).expect("a runtime")
}

/// Plays so many seeds from `SIM_FIRST` on, and fails with all that broke a promise.
fn play_all(count: u64, plan: fn(u64) -> Plan) -> Summary {
    let first = number("SIM_FIRST").unwrap_or(1);
    let summary = mix::play(first..first + count, plan, |_| {});
    println!(
        "{:#?}\nfailed seeds: {:?}",
        summary.counts,
        summary.failed_seeds()
    );
    summary
        .failures
        .iter()
        .for_each(Report::expect_no_violation);
    summary
}

/// Whether some of the seeds breaks a promise.
fn is_caught(seeds: std::ops::Range<u64>, plan: impl Fn(u64) -> Plan) -> bool {
    seeds
        .map(|seed| play(&plan(seed)))
        .any(|report| !report.violations.is_empty())
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn nothing_breaks_when_nothing_is_broken() {
    let plan = Plan {
        faults: &[],
        ..Plan::new(1)
    };
    let report = play(&plan);
    report.expect_no_violation();
    assert!(
        report.acked > 100 && report.confirmed > 100 && report.visits > 50,
        "only {} publishes, {} acknowledgements and {} reads",
        report.acked,
        report.confirmed,
        report.visits
    );
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn promises_are_kept_whatever_breaks() {
    let summary = play_all(seeds(), Plan::new);
    assert!(summary.count("messages acknowledged") > 50 * seeds());
    assert!(summary.count("segments archived") > seeds());
    assert!(summary.count("holes punched") > seeds());
    assert!(summary.count("ordered messages") > 5 * seeds());
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn strangers_become_one_cluster_whatever_breaks() {
    play_all(seeds().div_ceil(2), Plan::founding);
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn brokers_converge_on_what_was_acknowledged() {
    let summary = play_all(number("SIM_MIX_SEEDS").unwrap_or(MIX_SEEDS), mix::plan);
    let exercised = [
        "blocked keys released",
        "concurrent creations",
        "connections dropped",
        "evacuations",
        "fences",
        "leaders crashed at a step",
        "long outages",
        "meta snapshots installed",
        "moves between clusters",
        "moves by request",
        "moves by tag",
        "moves cancelled",
        "ordered messages",
        "peers removed",
        "promotions",
        "restores",
        "scale-downs",
        "scale-ups",
        "seals",
        "servers removed",
        "stores replaced",
        "updates",
    ];
    for what in exercised {
        assert_ne!(summary.count(what), 0, "no {what}");
    }
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn the_same_seed_gives_the_same_run() {
    for plan in [Plan::new, Plan::administration, Plan::super_cluster] {
        let runs = || {
            let reports = (1..4).map(|seed| play(&plan(seed)));
            Vec::from_iter(reports.map(|it| (it.trace_hash, it.events)))
        };
        let (first, second) = (runs(), runs());
        assert_eq!(first, second);
        assert_ne!(first[0], first[1]);
    }
}

/// Thousands of them are played in one process.
#[test]
fn a_run_gives_its_memory_back() {
    let mut buses = Vec::new();
    scenario::play(async |cluster| {
        let mut client = scenario::client(cluster, "client");
        let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 });
        scenario::ask(&mut client, "STREAM.CREATE.S", &config).await;
        scenario::publish(&mut client).await;
        let engines = cluster.brokers.values().filter_map(Broker::engine);
        buses.extend(engines.map(|engine| Arc::downgrade(&engine.env().bus)));
    });
    assert_eq!(buses.len(), 3);
    assert!(buses.iter().all(|bus| bus.upgrade().is_none()));
}

/// A bug put in on purpose has to be noticed, and must be what is noticed.
#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn acknowledging_before_the_sync_is_caught() {
    assert!(is_caught(1..9, Plan::syncing_late));
    let right = |seed| Plan {
        sync: SyncPolicy::Always,
        ..Plan::syncing_late(seed)
    };
    (1..4).for_each(|seed| play(&right(seed)).expect_no_violation());
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn forgetting_votes_is_caught() {
    assert!(is_caught(1..9, Plan::forgetting_votes));
    let right = |seed| Plan {
        forgets_votes: false,
        ..Plan::forgetting_votes(seed)
    };
    (1..4).for_each(|seed| play(&right(seed)).expect_no_violation());
}

/// In this run, a stream's leader crashes halfway through a scale-down, and the stream is then scaled up again.
#[test]
fn a_joint_membership_ends_when_its_change_is_reverted() {
    play(&mix::plan(178_621_947)).expect_no_violation();
}
