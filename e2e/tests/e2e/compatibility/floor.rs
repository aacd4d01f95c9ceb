//! Stores below the lowest feature level of this release are raised by a quorum, and are otherwise left as they are.

use e2e::upgrade::fixture::{self, INVENTORY};
use e2e::upgrade::inventory::assert_streams;
use e2e::upgrade::{Release, checksums, content, level_is_raised, move_leader};
use e2e::{Broker, Cluster, Setup, until};
use serde_json::json;
use tempfile::TempDir;

use super::{of_each_release, read_inventory, unpack};

const FLOOR: u64 = 5;
const WAITS: &str = "JetStream is off and its store is untouched";
/// What a broker logs as it passes each stage of the raise.
const STAGES: [&str; 4] = [
    WAITS,
    "jetstream cluster joined",
    "JETSTREAM",
    "feature level raised",
];

fn below_floor(fixture: &str) -> impl Iterator<Item = (Release, TempDir)> {
    of_each_release(fixture).filter(|(release, _)| release.level < FLOOR)
}

fn last_below_floor() -> Release {
    let releases = Release::all().filter(|release| release.level < FLOOR);
    releases.last().unwrap()
}

/// Every broker has every stream as the release left it, and the cluster takes more.
async fn assert_whole(cluster: &Cluster, dir: &TempDir) {
    level_is_raised(cluster).await;
    let client = cluster.client().await;
    let expected = read_inventory(dir, INVENTORY);
    for broker in cluster.brokers.iter().flatten() {
        for stream in expected.as_object().unwrap().keys() {
            move_leader(&client, stream, &broker.setup.name).await;
        }
        assert_streams(&client, &expected).await;
    }
    content::resume(&client).await;
}

#[tokio::test]
async fn a_broker_without_an_upgraded_quorum_changes_nothing_and_says_so() {
    for (_, dir) in below_floor("clustered") {
        let before = checksums(dir.path());
        for mut setup in fixture::setups("clustered", dir.path()) {
            if setup.name == "n1" {
                setup.set_jetstream_options("key: 'set together with the upgrade'");
            }
            let broker = Broker::start(setup).await;
            broker.logs(WAITS).await;
            let health = broker.setup.json("/healthz").await;
            let error = health["error"].as_str().unwrap();
            assert!(error.contains("stop all servers") && error.contains("release by release"));
            assert_eq!(broker.setup.json("/safez").await["current"], json!(false));
            broker.stop().await;
        }
        assert_eq!(checksums(dir.path()), before);
    }
}

#[tokio::test]
async fn a_pin_below_the_floor_is_refused_before_any_write() {
    let dir = unpack(last_below_floor(), "standalone");
    let before = checksums(dir.path());
    let mut setup = fixture::setups("standalone", dir.path()).remove(0);
    setup.set_jetstream_options("max_feature_level: 4");
    let mut broker = Broker::spawn(setup);
    assert!(!broker.exited().await.success());
    broker
        .logs("max_feature_level is 4, but this release needs feature level 5")
        .await;
    assert_eq!(checksums(dir.path()), before);
}

#[tokio::test]
async fn a_reload_cannot_pin_a_level_below_the_floor() {
    let dir = tempfile::tempdir().unwrap();
    let mut setup = Setup::alone("n0", dir.path());
    let mut broker = Broker::start(setup.clone()).await;
    setup.set_jetstream_options("max_feature_level: 4");
    broker.reconfigure(&setup.extra);
    broker
        .logs("Failed to reload server configuration: max_feature_level is 4")
        .await;
    assert_eq!(
        broker.metric("weir_feature_level").await,
        broker.metric("weir_feature_level_supported").await
    );
}

#[tokio::test]
#[ignore = "slow: .ci/full test-interfaces"]
async fn a_missing_member_blocks_nothing_and_catches_up_later() {
    for ((_, dir), missing) in below_floor("clustered").zip((0..3).cycle()) {
        let mut setups = fixture::setups("clustered", dir.path());
        let late = setups.remove(missing);
        let mut cluster = Cluster::start_with(setups).await;
        // The levels above the floor wait for every member.
        until("the floor is reached", async || {
            let level = cluster.broker(0).metric("weir_feature_level").await;
            level.filter(|it| *it == FLOOR).ok_or(level)
        })
        .await;
        let client = cluster.client().await;
        let expected = read_inventory(&dir, INVENTORY);
        let events = e2e::upgrade::api(&client, "STREAM.INFO.EVENTS", json!({})).await;
        assert_eq!(
            events["state"]["last_seq"],
            expected["EVENTS"]["state"]["last_seq"]
        );
        cluster.grow(late).await;
        for broker in cluster.brokers.iter().flatten() {
            let config = broker.setup.json("/jsz").await["config"].take();
            assert!(config["store_dir"].is_string(), "{config}");
        }
        assert_whole(&cluster, &dir).await;
    }
}

/// The second broker completes the quorum. Both are killed once the first has reached a stage.
#[tokio::test]
#[ignore = "slow: .ci/full test-interfaces"]
async fn a_crash_during_the_raise_loses_nothing() {
    let releases = Release::all().filter(|release| release.level < FLOOR);
    for (release, stage) in releases.zip(STAGES.into_iter().rev()) {
        let dir = unpack(release, "clustered");
        let setups = fixture::setups("clustered", dir.path());
        let first = Broker::start(setups[0].clone()).await;
        first.logs(WAITS).await;
        let second = Broker::start(setups[2].clone()).await;
        first.logs(stage).await;
        first.kill().await;
        second.kill().await;
        assert_whole(&Cluster::start_with(setups).await, &dir).await;
    }
}

#[tokio::test]
async fn empty_brokers_found_no_second_cluster_beside_an_old_store() {
    let dir = unpack(last_below_floor(), "clustered");
    let setups = fixture::setups("clustered", dir.path());
    let survivor = Broker::start(setups[0].clone()).await;
    let before = checksums(&survivor.setup.store_dir);
    let mut empty = Vec::new();
    for setup in &setups[1..] {
        std::fs::remove_dir_all(&setup.store_dir).unwrap();
        let broker = Broker::start(setup.clone()).await;
        broker
            .logs("waiting for the cluster to reach the lowest feature level")
            .await;
        empty.push(broker);
    }
    until("the empty brokers are connected", async || {
        let routes = empty[0].setup.json("/routez").await;
        let connected = routes["routes"].as_array().into_iter().flatten();
        let mut names = connected.map(|route| &route["remote_name"]);
        names
            .any(|name| name == "n2")
            .then_some(())
            .ok_or(routes.clone())
    })
    .await;
    for broker in empty {
        assert!(!broker.log().contains("jetstream cluster joined"));
    }
    assert_eq!(checksums(&survivor.setup.store_dir), before);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-interfaces"]
async fn a_forced_recovery_raises_the_only_surviving_store() {
    for (_, dir) in below_floor("clustered") {
        let mut setups = fixture::setups("clustered", dir.path());
        let survivor = Broker::start(setups[0].clone()).await;
        let reason = survivor.setup.json("/healthz").await["error"].take();
        let cluster_id = reason
            .as_str()
            .unwrap()
            .split_once("servers of cluster ")
            .unwrap()
            .1;
        let cluster_id = cluster_id.split(' ').next().unwrap();
        survivor.stop().await;
        for setup in &mut setups {
            setup.set_jetstream_options(&format!(
                "recovery {{ cluster_id: \"{cluster_id}\", survivor: n0 }}"
            ));
        }
        let cluster = Cluster::start_with(setups).await;
        level_is_raised(&cluster).await;
        assert_streams(&cluster.client().await, &read_inventory(&dir, INVENTORY)).await;
    }
}
