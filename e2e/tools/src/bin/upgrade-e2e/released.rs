//! Starts and stops brokers of the last release.

use std::path::Path;

use e2e::upgrade::{api, level_is_raised};
use e2e::{Broker, Cluster, Setup};
use serde_json::{Value, json};

pub async fn start_at_once(program: &Path, mut setups: Vec<Setup>) -> Cluster {
    for setup in &mut setups {
        setup.program = Some(program.to_owned());
    }
    Cluster::start_with(setups).await
}

/// A cluster is grown from a standalone broker. That compacts the meta log, as in a long-running cluster: every broker has
/// a meta checkpoint, and a new one needs a meta snapshot.
pub async fn start(program: &Path, mut setups: Vec<Setup>) -> Cluster {
    for setup in &mut setups {
        setup.program = Some(program.to_owned());
    }
    let others = setups.split_off(1);
    if others.is_empty() {
        return Cluster::start_with(setups).await;
    }
    let standalone = Broker::start(Setup {
        routes: None,
        ..setups[0].clone()
    })
    .await;
    api(
        &standalone.client().await,
        "STREAM.CREATE.SEED",
        json!({"name": "SEED"}),
    )
    .await;
    standalone.stop().await;
    let mut cluster = Cluster::start_with(setups).await;
    for setup in others {
        cluster.grow(setup).await;
    }
    api(&cluster.client().await, "STREAM.DELETE.SEED", Value::Null).await;
    level_is_raised(&cluster).await;
    cluster
}

/// Leaves one broker with its streams only in its log, while the others will stop with checkpoints.
pub async fn vary_replicas(cluster: &mut Cluster) {
    cluster
        .wait_for_safez(0, "n2", &[("current", json!(true))])
        .await;
    cluster.kill(2).await;
}

pub async fn stop(mut cluster: Cluster) {
    for broker in cluster.brokers.drain(..).flatten() {
        broker.stop().await;
    }
}
