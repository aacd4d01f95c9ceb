//! Each feature carries on from the state that a release stored for it.

use e2e::upgrade::fixture::{self, INVENTORY};
use e2e::upgrade::inventory::{self, assert_streams};
use e2e::upgrade::super_cluster::AWAY_SERVER;
use e2e::upgrade::{self, bridges, ledger, level_is_raised, move_leader};
use e2e::{Broker, Cluster, Setup};
use tempfile::TempDir;

use super::{of_each_release, read_inventory};

/// In a clustered fixture, the broker that was killed and has to replay its log. The others have checkpoints.
const KILLED: &str = "n2";

async fn open(setups: Vec<Setup>, dir: &TempDir) -> Cluster {
    let cluster = Cluster::start_with(setups).await;
    assert_streams(&cluster.client().await, &read_inventory(dir, INVENTORY)).await;
    level_is_raised(&cluster).await;
    cluster
}

/// Opens a clustered fixture, and checks the replicas of the broker that it then makes the leader of every stream.
async fn open_led_by(leader: &str, name: &str, dir: &TempDir) -> Cluster {
    let cluster = open(fixture::setups(name, dir.path()), dir).await;
    let client = cluster.client().await;
    let expected = read_inventory(dir, INVENTORY);
    for stream in expected.as_object().unwrap().keys() {
        move_leader(&client, stream, leader).await;
    }
    assert_streams(&client, &expected).await;
    cluster
}

#[tokio::test]
async fn message_ids() {
    for (_, dir) in of_each_release("message-ids") {
        let cluster = open(fixture::setups("message-ids", dir.path()), &dir).await;
        upgrade::message_ids::resume(&cluster.client().await).await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn dead_letters() {
    for leader in ["n0", KILLED] {
        for (_, dir) in of_each_release("dead-letters") {
            let cluster = open(fixture::setups("dead-letters", dir.path()), &dir).await;
            let client = cluster.client().await;
            for stream in read_inventory(&dir, INVENTORY).as_object().unwrap().keys() {
                move_leader(&client, stream, leader).await;
            }
            upgrade::dead_letters::resume(&client, cluster.brokers.len()).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn mqtt() {
    for leader in ["n0", KILLED] {
        for (_, dir) in of_each_release("mqtt") {
            let mut setups = fixture::setups("mqtt", dir.path());
            let ports = upgrade::mqtt::listen(&mut setups);
            let cluster = open(setups, &dir).await;
            let client = cluster.client().await;
            move_leader(&client, upgrade::mqtt::STREAM, leader).await;
            upgrade::mqtt::is_migrated(&client).await;
            upgrade::mqtt::resume(ports[1]).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn migrated_mqtt_sessions_survive_the_kill_of_all_brokers() {
    for (_, dir) in of_each_release("mqtt") {
        let mut setups = fixture::setups("mqtt", dir.path());
        let ports = upgrade::mqtt::listen(&mut setups);
        let mut cluster = open(setups, &dir).await;
        upgrade::mqtt::is_migrated(&cluster.client().await).await;
        let mut setups = Vec::new();
        for broker in &mut cluster.brokers {
            setups.push(broker.take().unwrap().kill().await);
        }
        let _cluster = open(setups, &dir).await;
        upgrade::mqtt::resume(ports[1]).await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn mqtt_keeps_its_journal_while_a_rollback_is_possible() {
    for (_, dir) in of_each_release("mqtt") {
        let mut setups = fixture::setups("mqtt", dir.path());
        for setup in &mut setups {
            setup.set_jetstream_options("max_feature_level: 5");
        }
        let ports = upgrade::mqtt::listen(&mut setups);
        let cluster = Cluster::start_with(setups).await;
        upgrade::mqtt::resume(ports[1]).await;
        let contents = upgrade::mqtt::contents(&cluster.client().await).await;
        assert_eq!(contents, Ok((true, false)));
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn mqtt_capture() {
    for leader in ["n0", KILLED] {
        for (_, dir) in of_each_release("mqtt-capture") {
            let mut setups = fixture::setups("mqtt-capture", dir.path());
            let ports = upgrade::mqtt_capture::listen(&mut setups);
            let cluster = open(setups, &dir).await;
            let client = cluster.client().await;
            move_leader(&client, upgrade::mqtt::STREAM, leader).await;
            upgrade::mqtt::is_migrated(&client).await;
            upgrade::mqtt_capture::resume(ports[1], &client).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn lanes() {
    for leader in ["n0", KILLED] {
        for (_, dir) in of_each_release("lanes") {
            let cluster = open(fixture::setups("lanes", dir.path()), &dir).await;
            let client = cluster.client().await;
            move_leader(&client, "PARCELS", leader).await;
            upgrade::lanes::resume(&client).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn epochs() {
    for leader in ["n0", KILLED] {
        for (_, dir) in of_each_release("epochs") {
            let cluster = open(fixture::setups("epochs", dir.path()), &dir).await;
            let client = cluster.client().await;
            for stream in read_inventory(&dir, INVENTORY).as_object().unwrap().keys() {
                move_leader(&client, stream, leader).await;
            }
            upgrade::epochs::resume(&client).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn paged_indexes() {
    for (_, dir) in of_each_release("paged") {
        assert!(upgrade::paged::is_paged(dir.path()));
        let mut cluster = open(fixture::setups("paged", dir.path()), &dir).await;
        let client = cluster.client().await;
        upgrade::paged::resume(&client).await;
        // A broker that cannot read the tables or the catalog rebuilds them, which only its log shows.
        let log = cluster.broker(0).log();
        assert!(
            !log.contains("corrupt") && !log.contains("rebuilt"),
            "{log}"
        );
        let expected = inventory::take(&client).await;
        cluster.stop(0).await;
        cluster.restart(0).await;
        assert_streams(&cluster.client().await, &expected).await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn shared_archive() {
    use upgrade::shared_archive::{STREAM, resume};
    for (_, dir) in of_each_release("shared-archive") {
        let mut cluster = open(fixture::setups("shared-archive", dir.path()), &dir).await;
        let client = cluster.broker(0).client().await;
        for leader in ["n1", KILLED, "n0"] {
            move_leader(&client, STREAM, leader).await;
            assert_streams(&client, &read_inventory(&dir, INVENTORY)).await;
        }
        // A rebuilt replica finds the release's objects too.
        cluster.stop(1).await;
        std::fs::remove_dir_all(&cluster.setup_mut(1).store_dir).unwrap();
        cluster.restart(1).await;
        cluster
            .wait_for_safez(1, "n1", &[("current", true.into())])
            .await;
        move_leader(&client, STREAM, "n1").await;
        resume(&cluster).await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn rates_and_leases() {
    for leader in ["n0", KILLED] {
        for (_, dir) in of_each_release("rates") {
            let cluster = open(fixture::setups("rates", dir.path()), &dir).await;
            let client = cluster.client().await;
            move_leader(&client, upgrade::rates::STREAM, leader).await;
            upgrade::rates::resume(&client).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn backlogs() {
    for leader in ["n0", KILLED] {
        for (_, dir) in of_each_release("backlogs") {
            let cluster = open_led_by(leader, "backlogs", &dir).await;
            upgrade::backlogs::resume(&cluster.client().await).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn lost_object() {
    for leader in ["n0", KILLED] {
        for (_, dir) in of_each_release("lost-object") {
            let cluster = open_led_by(leader, "lost-object", &dir).await;
            upgrade::lost_object::resume(&cluster.client().await).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn complete_objects() {
    for leader in ["n0", KILLED] {
        for (_, dir) in of_each_release("complete-objects") {
            let cluster = open_led_by(leader, "complete-objects", &dir).await;
            upgrade::complete_objects::resume(&cluster.client().await).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn pending_messages_in_parts() {
    for leader in ["n0", KILLED] {
        for (_, dir) in of_each_release("pending-parts") {
            let cluster = open_led_by(leader, "pending-parts", &dir).await;
            upgrade::pending_parts::resume(&cluster.client().await).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn mqtt_record_in_pieces() {
    for (_, dir) in of_each_release("mqtt-pieces") {
        let mut setups = fixture::setups("mqtt-pieces", dir.path());
        let ports = upgrade::mqtt::listen(&mut setups);
        let cluster = open(setups, &dir).await;
        upgrade::mqtt::is_migrated(&cluster.client().await).await;
        upgrade::mqtt_pieces::resume(ports[0]).await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn super_cluster() {
    for (_, dir) in of_each_release("super-cluster") {
        let mut setups = fixture::setups("super-cluster", dir.path());
        let away = setups.remove(AWAY_SERVER);
        let cluster = Cluster::start_with(setups).await;
        let home = cluster.client().await;
        upgrade::super_cluster::names_stay_taken(&home).await;
        level_is_raised(&cluster).await;

        let server = Broker::start(away).await;
        let away = server.client().await;
        for client in [&home, &away] {
            assert_streams(client, &read_inventory(&dir, INVENTORY)).await;
        }
        upgrade::super_cluster::resume(&home, &away).await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-interfaces"]
async fn credential_ledger() {
    for (_, dir) in of_each_release("ledger") {
        ledger::resume(e2e::weir(), dir.path()).await;
    }
}

#[tokio::test]
async fn streams_and_consumers_of_bridges() {
    for (_, dir) in of_each_release("bridges") {
        open(fixture::setups("bridges", dir.path()), &dir).await;
    }
}

#[tokio::test]
#[ignore = "needs weir-bridge and Valkey: .ci/full bridges-upgrade"]
async fn weir_bridge_resumes_at_its_positions() {
    for (_, dir) in of_each_release("bridges") {
        let cluster = open(fixture::setups("bridges", dir.path()), &dir).await;
        bridges::resume(cluster.broker(0), dir.path()).await;
    }
}
