//! Crosses each kind of grant with each kind of withdrawal and each kind of running delivery. A withdrawal stops its
//! target within two seconds and leaves a bystander alone, and the target gets every message once the grant is back.
//!
//! All scenarios of one test share a cluster and its reloads, each in its own accounts. To add a kind, extend
//! [`scenario`]; the compiler then points to [`accounts`], which grants it, and to [`run`], which drives it.
//! `WEIR_SEED` chooses the details that are not crossed.

mod accounts;
mod run;
mod scenario;

use std::time::{Duration, SystemTime};

use e2e::{Broker, Cluster, until};
use futures::future::join_all;

use self::accounts::{Accounts, Phase};
use self::run::Run;
use self::scenario::{Grant, Scenario};

const BROKERS: usize = 3;
/// Nothing may arrive later than this after the brokers have a withdrawal.
const BOUND: Duration = Duration::from_secs(2);
/// How long an expiring JWT is valid. The brokers must have loaded it by then.
const JWT_LIFETIME: Duration = Duration::from_secs(5);

#[tokio::test]
async fn withdrawn_permissions_and_imports_stop_running_deliveries() {
    check(&[Grant::Permission, Grant::Import]).await;
}

#[tokio::test]
async fn withdrawn_activations_and_expired_accounts_stop_running_deliveries() {
    check(&[Grant::Activation]).await;
}

/// The grants must either all be configured, or all be in JWTs.
async fn check(grants: &[Grant]) {
    let seed: u64 = std::env::var("WEIR_SEED").map_or(1, |it| it.parse().unwrap());
    println!("WEIR_SEED={seed}");
    let scenarios = Scenario::generate(grants, seed);
    let accounts = Accounts::new(&scenarios);
    let files = tempfile::tempdir().unwrap();
    let mut brokers = start(files.path(), &accounts.config(Phase::Granted)).await;
    let starts = scenarios
        .iter()
        .map(|it| Run::start(it, &accounts, &brokers));
    let mut runs = join_all(starts).await;

    let expiry = SystemTime::now() + JWT_LIFETIME;
    reload(&mut brokers, &accounts.config(Phase::Withdrawn { expiry })).await;
    let until_expiry = match scenarios.iter().any(Scenario::expires) {
        true => expiry.duration_since(SystemTime::now()).unwrap_or_default(),
        false => Duration::ZERO,
    };
    // This is the promised bound, so it is the one wait that no event can replace.
    tokio::time::sleep(until_expiry + BOUND).await;
    join_all(runs.iter_mut().map(|run| run.check_withdrawn(&brokers))).await;

    reload(&mut brokers, &accounts.config(Phase::Restored)).await;
    join_all(runs.iter_mut().map(|run| run.check_restored(&brokers))).await;
}

async fn start(dir: &std::path::Path, config: &str) -> Vec<Broker> {
    let mut setups = Cluster::setups(BROKERS, dir);
    for setup in &mut setups {
        config.clone_into(&mut setup.extra);
    }
    let brokers = join_all(setups.into_iter().map(Broker::start)).await;
    for broker in &brokers {
        until("the broker knows the meta leader", async || {
            let page = broker.setup.json("/jsz").await;
            let has_leader = page["meta_cluster"]["leader"].is_string();
            has_leader.then_some(()).ok_or(page)
        })
        .await;
    }
    brokers
}

/// Returns when every broker has applied the configuration.
async fn reload(brokers: &mut [Broker], config: &str) {
    let reloads = |broker: &Broker| {
        let log = broker.log();
        assert!(!log.contains("Failed to reload"), "{log}");
        log.matches("Reloaded server configuration").count()
    };
    let before: Vec<usize> = brokers.iter().map(reloads).collect();
    for broker in brokers.iter_mut() {
        broker.reconfigure(config);
    }
    for (broker, count) in brokers.iter().zip(before) {
        until("the broker reloads", async || {
            (reloads(broker) > count).then_some(()).ok_or("not yet")
        })
        .await;
    }
}
