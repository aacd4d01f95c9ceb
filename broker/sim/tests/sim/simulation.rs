//! Many short runs, each with its own seed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use serde_json::json;
use sim::broker::Broker;
use sim::run::{Plan, Report, run};
use sim::scenario;
use storage::wal::SyncPolicy;
use tokio::time::Instant;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

/// Runs unless `SIM_SEEDS` says otherwise.
const SEEDS: u64 = 50;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn seeds() -> u64 {
    number("SIM_SEEDS").unwrap_or(SEEDS)
}

fn play(plan: &Plan) -> Report {
    run(plan).expect("a runtime")
}

/// Gives what is logged the time of the simulation, in milliseconds.
struct SimulatedTime(OnceLock<Instant>);

impl FormatTime for SimulatedTime {
    fn format_time(&self, line: &mut Writer<'_>) -> std::fmt::Result {
        let start = self.0.get_or_init(Instant::now);
        write!(line, "{:>9} ms ", start.elapsed().as_millis())
    }
}

/// Plays one plan and tells everything about it. What the brokers log helps to understand a failure:
/// RUST_LOG=info.
fn play_one(plan: &Plan) {
    tracing_subscriber::fmt()
        .with_timer(SimulatedTime(OnceLock::new()))
        .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
        .with_writer(std::io::stderr)
        .init();
    let report = play(plan);
    println!("{}", report.lines.join("\n"));
    report.expect_no_violation();
}

/// Plays the plans of many seeds on all cores; the reports are in the order of the seeds.
fn play_all(seeds: std::ops::Range<u64>, plan: impl Fn(u64) -> Plan + Sync) -> Vec<Report> {
    let next = AtomicU64::new(seeds.start);
    let cores = std::thread::available_parallelism().map_or(2, |cores| cores.get());
    let work = || {
        let mut reports = Vec::new();
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return reports;
            }
            reports.push(play(&plan(seed)));
        }
    };
    let mut reports: Vec<Report> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        let done = workers
            .into_iter()
            .map(|worker| worker.join().expect("a worker"));
        done.flatten().collect()
    });
    reports.sort_by_key(|report| report.seed);
    reports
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
    if let Some(seed) = number("SIM_SEED") {
        return play_one(&Plan::new(seed));
    }
    let first = number("SIM_FIRST").unwrap_or(1);
    let reports = play_all(first..first + seeds(), Plan::new);
    for report in &reports {
        report.expect_no_violation();
    }
    let acked: usize = reports.iter().map(|report| report.acked).sum();
    assert!(
        acked > 50 * reports.len(),
        "the clients got too little done: {acked} acknowledged in {} runs",
        reports.len()
    );
    let archived: usize = reports.iter().map(|report| report.archived).sum();
    assert!(
        archived > reports.len(),
        "only {archived} segments archived"
    );
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn strangers_become_one_cluster_whatever_breaks() {
    if let Some(seed) = number("SIM_FOUNDING_SEED") {
        return play_one(&Plan::founding(seed));
    }
    for report in play_all(1..1 + seeds().div_ceil(2), Plan::founding) {
        report.expect_no_violation();
    }
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn the_same_seed_gives_the_same_run() {
    let runs = || {
        let reports = play_all(1..1 + (seeds() / 10).max(2), Plan::new);
        let traces = reports.iter().map(|it| (it.trace_hash, it.events));
        traces.collect::<Vec<_>>()
    };
    let (first, second) = (runs(), runs());
    assert_eq!(first, second);
    assert_ne!(first[0], first[1]);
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
    assert!(!is_caught(1..4, right));
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn forgetting_votes_is_caught() {
    assert!(is_caught(1..9, Plan::forgetting_votes));
    let right = |seed| Plan {
        forgets_votes: false,
        ..Plan::forgetting_votes(seed)
    };
    assert!(!is_caught(1..4, right));
}
