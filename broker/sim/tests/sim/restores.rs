//! Restored and cloned volumes.

use std::ops::Range;
use std::time::Duration;

use engine::bus::Outgoing;
use engine::verdict::Verdict;
use serde_json::{Value, json};
use sim::mix::{self, Summary};
use sim::plan::Plan;
use sim::report::Report;
use sim::restores::{DIFFERENT, FOREIGN, LOST, TWICE};
use sim::scenario::{client, perform, play_plan, store, until, until_ready};
use tokio::time::sleep;

use crate::divergence::set_aside;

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
fn a_restored_replica_of_a_deleted_stream_is_set_aside() {
    for (seed, storage) in [(1, "file"), (2, "memory")] {
        play_plan(&Plan::new(seed), async |cluster| {
            (cluster.nodes().into_iter()).for_each(|node| cluster.start(node));
            until_ready(cluster).await;
            let config = |name| json!({ "name": name, "storage": storage, "num_replicas": 3 });
            let mut admin = client(cluster, "admin");
            perform(&mut admin, "STREAM.CREATE.S", &config("S")).await;
            for _ in 0..5 {
                store(&mut admin, Outgoing::new("S", "kept")).await;
            }
            sleep(Duration::from_secs(1)).await;
            let node = cluster.nodes()[0];
            let snapshot = cluster.brokers[&node].snapshot();
            perform(&mut admin, "STREAM.DELETE.S", &Value::Null).await;
            // The snapshot has nothing of this one.
            perform(&mut admin, "STREAM.CREATE.NEW", &config("NEW")).await;
            store(&mut admin, Outgoing::new("NEW", "gone")).await;
            perform(&mut admin, "STREAM.DELETE.NEW", &Value::Null).await;
            sleep(Duration::from_secs(5)).await;

            cluster.crash(node).await;
            cluster.broker(node).expect("it is there").restore(snapshot);
            cluster.start(node);
            let engine = cluster.brokers[&node].engine().expect("it runs");
            let has_caught_up =
                || engine.rolled_back_ns() != 0 && engine.verdict() == Verdict::Serve;
            until("it has caught up", || has_caught_up().then_some(())).await;
            assert_eq!(set_aside(cluster, node).await, [["kept"; 5]], "{storage}");
        });
    }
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
