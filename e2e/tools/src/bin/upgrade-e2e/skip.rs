//! An upgrade that skips a feature level: refused for one broker and undone, then made by stopping all of them.

use std::path::Path;

use e2e::upgrade::{checksums, content, inventory, level_is_raised, move_leader};
use e2e::{Broker, Cluster, Setup};
use serde_json::{Value, json};

const BROKERS: usize = 3;
/// The level below the lowest one of this checkout.
const PIN: &str = "max_feature_level: 4";

/// `released` must support level 4.
pub async fn run(released: &Path) {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let upgraded = Cluster::setups(BROKERS, dir.path());
    let mut cluster = start_pinned(released, &upgraded).await;
    content::write(&cluster.client().await, BROKERS).await;
    let expected = inventory::take(&cluster.client().await).await;

    println!("one broker skips a level: it is refused, and its store is untouched");
    cluster.stop(0).await;
    let before = checksums(&upgraded[0].store_dir);
    let refused = Broker::start(upgraded[0].clone()).await;
    refused.logs("below that level: n1, n2.").await;
    inventory::assert_streams(&cluster.broker(1).client().await, &expected).await;
    assert_eq!(refused.setup.json("/safez").await["current"], json!(false));
    refused.stop().await;
    assert_eq!(checksums(&upgraded[0].store_dir), before);

    println!("with an empty store, it does not join");
    let empty = Broker::start(Setup {
        store_dir: dir.path().join("empty"),
        ..upgraded[0].clone()
    })
    .await;
    empty
        .logs("waiting for the cluster to reach the lowest feature level")
        .await;
    inventory::assert_streams(&cluster.broker(1).client().await, &expected).await;
    assert!(!empty.log().contains("jetstream cluster joined"));
    empty.stop().await;

    println!("the old release takes its store back");
    cluster.restart(0).await;
    assert_leads_everything(&cluster, 0, &expected).await;
    assert_eq!(
        cluster.broker(0).metric("weir_feature_level").await,
        Some(4)
    );

    println!("all brokers are stopped and upgraded");
    crate::released::stop(cluster).await;
    let cluster = Cluster::start_with(upgraded).await;
    level_is_raised(&cluster).await;
    for number in 0..BROKERS {
        assert_leads_everything(&cluster, number, &expected).await;
    }
    content::resume(&cluster.client().await).await;
}

/// Two of three brokers are a quorum, although their meta checkpoints still list the stores that they have replaced.
pub async fn run_after_replacements(released: &Path) {
    println!("two brokers with replaced stores are upgraded without the third");
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let upgraded = Cluster::setups(BROKERS, dir.path());
    let mut cluster = start_pinned(released, &upgraded).await;
    content::write(&cluster.client().await, BROKERS).await;
    let expected = inventory::take(&cluster.client().await).await;
    for (number, setup) in upgraded[..2].iter().enumerate() {
        cluster.stop(number).await;
        std::fs::remove_dir_all(&setup.store_dir).expect("the store can be removed");
        cluster.restart(number).await;
        let replaced = [("safe", json!(true)), ("current", json!(true))];
        cluster.wait_for_safez(number, &setup.name, &replaced).await;
        assert_leads_everything(&cluster, number, &expected).await;
    }
    crate::released::stop(cluster).await;
    let cluster = Cluster::start_with(upgraded[..2].to_vec()).await;
    // The streams open at the floor. The levels above it wait for the third broker.
    for broker in cluster.brokers.iter().flatten() {
        e2e::until("the broker is healthy", async || {
            let health = broker.setup.json("/healthz").await;
            (health["status"] == "ok").then_some(()).ok_or(health)
        })
        .await;
    }
    content::publish(&cluster.client().await, "events.1", &[], "more").await;
}

async fn start_pinned(released: &Path, setups: &[Setup]) -> Cluster {
    let mut pinned = setups.to_vec();
    for setup in &mut pinned {
        setup.set_jetstream_options(PIN);
    }
    crate::released::start_at_once(released, pinned).await
}

async fn assert_leads_everything(cluster: &Cluster, number: usize, expected: &Value) {
    let client = cluster.client().await;
    for stream in expected.as_object().expect("streams").keys() {
        move_leader(&client, stream, &cluster.broker(number).setup.name).await;
    }
    inventory::assert_streams(&client, expected).await;
}
