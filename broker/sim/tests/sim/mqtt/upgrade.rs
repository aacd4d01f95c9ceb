//! The feature level rises during the exchange, so the session store migrates with flows in every stage.

use engine::level::Level;
use sim::scenario::until;
use tokio::time::sleep;

use super::*;

const STREAM: &str = "$MQTT_state";

/// Pins all brokers, whether they run or not.
fn pin(cluster: &mut Cluster, level: Level) {
    for broker in cluster.brokers.values_mut() {
        broker.max_feature_level = level;
        if let Some(engine) = broker.engine() {
            engine.env().offer.write().ceilings.max_feature_level = level;
        }
    }
}

/// Whether the leader's replica has a journal, and whether it has records.
fn contents(cluster: &Cluster) -> Option<(bool, bool)> {
    let engine = cluster.brokers[&cluster.leader_of(STREAM)?].engine()?;
    let local = engine.replica(ACCOUNT, STREAM)?;
    Some(local.replica.read(|machine| {
        let journal = machine.store().subject_count(b"$MQTT.state");
        (journal > 0, machine.store().state().messages > journal)
    }))
}

async fn until_migrated(cluster: &Cluster) {
    let is_migrated = || contents(cluster).filter(|it| *it == (false, true));
    until("records have replaced the journal", is_migrated).await;
}

#[test]
fn devices_stay_connected_while_their_sessions_migrate() {
    play_plan(&Plan::new(1), async |cluster| {
        pin(cluster, Level::FLOOR);
        let mut has_migrated = false;
        let upgrade = async |cluster: &mut Cluster| {
            sleep(RAGING / 3).await;
            assert_eq!(contents(cluster), Some((true, false)));
            pin(cluster, Level::NEWEST);
            until_migrated(cluster).await;
            has_migrated = true;
        };
        assert_eq!(exchange(cluster, true, upgrade).await, 2, "connections");
        assert!(has_migrated);
    });
}

/// The power fails at different moments after the first record is written.
#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn an_interrupted_migration_starts_over() {
    for seed in 1..=16 {
        eprintln!("seed {seed}");
        play_plan(&Plan::new(seed), async |cluster| {
            pin(cluster, Level::FLOOR);
            let upgrade = async |cluster: &mut Cluster| {
                sleep(RAGING / 3).await;
                pin(cluster, Level::NEWEST);
                while contents(cluster).is_none_or(|(_, has_records)| !has_records) {
                    sleep(Duration::from_millis(1)).await;
                }
                sleep(Duration::from_millis(seed - 1)).await;
                cluster.power_failure().await;
            };
            exchange(cluster, seed % 2 == 1, upgrade).await;
            until_migrated(cluster).await;
        });
    }
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn qos_2_is_delivered_exactly_once_through_an_upgrade_whatever_fails() {
    for seed in seeds() {
        eprintln!("seed {seed}");
        play_plan(&Plan::new(seed), async |cluster| {
            pin(cluster, Level::FLOOR);
            let upgrade = async |cluster: &mut Cluster| {
                nemesis::rage(cluster, &faults(), seed, RAGING / 3).await;
                // The level rises only while all brokers are online.
                cluster.heal().await;
                pin(cluster, Level::NEWEST);
                nemesis::rage(cluster, &faults(), !seed, RAGING).await;
            };
            exchange(cluster, seed % 2 == 1, upgrade).await;
            // The exchange may have ended during a fault.
            cluster.power_failure().await;
            pin(cluster, Level::NEWEST);
            cluster.heal().await;
            until_ready(cluster).await;
            until_migrated(cluster).await;
        });
    }
}
