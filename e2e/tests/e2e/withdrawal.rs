//! Crosses each kind of grant with each kind of withdrawal, each kind of running delivery and each fault of a broker. A
//! withdrawal stops its target within two seconds and leaves a bystander alone, and the target gets every stored
//! message once the grant is back.
//!
//! All scenarios of one test share a cluster and its fault, each in its own accounts. To add a kind, extend
//! [`scenario`]. [`accounts`] and [`claims`] grant it, [`receiver`] receives it, and [`run`] checks it.
//! `WEIR_SEED` chooses the details that are not crossed.

mod accounts;
mod brokers;
mod claims;
mod receiver;
mod run;
mod scenario;
mod shares;

use std::time::Duration;

use futures::{StreamExt as _, stream};
use tokio::time::sleep;

use self::brokers::Brokers;
use self::run::{Run, Step};
use self::scenario::{Fault, Medium, Phase, Scenario};

/// Nothing may arrive later than this after the brokers have a withdrawal. It is the promise under test, so no event
/// can replace a wait for it.
const BOUND: Duration = Duration::from_secs(2);
/// The number of scenarios that take a step at the same time.
const CONCURRENT_RUNS: usize = 32;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn configured_grants_on_healthy_brokers() {
    check(Medium::Configuration, Fault::None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow: .ci/full test-slow"]
async fn configured_grants_while_a_broker_is_down() {
    check(Medium::Configuration, Fault::Down).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow: .ci/full test-slow"]
async fn configured_grants_while_a_broker_restarts() {
    check(Medium::Configuration, Fault::Restart).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow: .ci/full test-slow"]
async fn preloaded_grants_on_healthy_brokers() {
    check(Medium::Preload, Fault::None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow: .ci/full test-slow"]
async fn preloaded_grants_while_a_broker_is_down() {
    check(Medium::Preload, Fault::Down).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow: .ci/full test-slow"]
async fn preloaded_grants_while_a_broker_restarts() {
    check(Medium::Preload, Fault::Restart).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn pushed_grants_on_healthy_brokers() {
    check(Medium::Push, Fault::None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow: .ci/full test-slow"]
async fn pushed_grants_while_a_broker_is_down() {
    check(Medium::Push, Fault::Down).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow: .ci/full test-slow"]
async fn pushed_grants_while_a_broker_restarts() {
    check(Medium::Push, Fault::Restart).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow: .ci/full test-slow"]
async fn pushed_grants_while_a_broker_cannot_write() {
    check(Medium::Push, Fault::Unwritable).await;
}

async fn check(medium: Medium, fault: Fault) {
    let seed: u64 = std::env::var("WEIR_SEED").map_or(1, |it| it.parse().unwrap());
    println!("WEIR_SEED={seed}");
    let scenarios = Scenario::generate(medium, fault, seed);
    let mut brokers = Brokers::start(medium, fault, seed, &scenarios).await;
    let mut runs: Vec<Run<'_>> = scenarios.iter().map(|it| Run::new(it, &brokers)).collect();
    take_step(&mut runs, Step::Prepare, &brokers).await;

    // The scenarios that wait for an expiry go last. Their JWTs then need to outlast only their own steps, and the
    // others are checked right at the bound.
    let first_expiring = scenarios.partition_point(|it| !it.expires());
    take_step(&mut runs[..first_expiring], Step::Begin, &brokers).await;
    take_step(&mut runs[first_expiring..], Step::Begin, &brokers).await;

    withdraw(&mut runs, &mut brokers, fault).await;
    sleep(BOUND).await;
    take_step(&mut runs[..first_expiring], Step::CheckRunning, &brokers).await;
    sleep(brokers.time_until_expired_for(BOUND)).await;
    take_step(&mut runs[first_expiring..], Step::CheckRunning, &brokers).await;

    if fault == Fault::Down {
        brokers.start_faulty().await;
        take_step(&mut runs, Step::FollowBrokers, &brokers).await;
        sleep(BOUND).await;
        take_step(&mut runs, Step::CheckRunning, &brokers).await;
    }
    take_step(&mut runs, Step::CheckReconnects, &brokers).await;

    brokers.apply(Phase::Restored).await;
    take_step(&mut runs, Step::CheckRestored, &brokers).await;

    let failures: Vec<&str> = runs.iter().filter_map(Run::failure).collect();
    assert!(
        failures.is_empty(),
        "{} of {} scenarios failed with WEIR_SEED={seed}:\n{}",
        failures.len(),
        runs.len(),
        failures.join("\n")
    );
}

/// Returns when every running broker has the withdrawals.
async fn withdraw(runs: &mut [Run<'_>], brokers: &mut Brokers<'_>, fault: Fault) {
    match fault {
        Fault::None => brokers.apply(Phase::Withdrawn).await,
        Fault::Down => {
            brokers.kill_faulty().await;
            take_step(runs, Step::FollowBrokers, brokers).await;
            brokers.apply(Phase::Withdrawn).await;
        }
        Fault::Restart => {
            brokers.apply(Phase::Withdrawn).await;
            brokers.kill_faulty().await;
            brokers.start_faulty().await;
            take_step(runs, Step::FollowBrokers, brokers).await;
        }
        Fault::Unwritable => {
            brokers.break_faulty_directory();
            brokers.apply(Phase::Withdrawn).await;
            brokers.assert_faulty_has_unsaved_accounts().await;
        }
    }
}

async fn take_step(runs: &mut [Run<'_>], step: Step, brokers: &Brokers<'_>) {
    stream::iter(runs)
        .for_each_concurrent(CONCURRENT_RUNS, |run| run.take(step, brokers))
        .await;
}
