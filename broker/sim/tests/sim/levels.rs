//! How a cluster reaches the lowest feature level at which it serves.

use std::time::Duration;

use consensus::NodeId;
use engine::level::Level;
use sim::cluster::Cluster;
use sim::plan::Plan;
use sim::scenario::{play_plan, until_ready};
use tokio::time::sleep;

/// Far longer than a raise takes.
const SETTLE: Duration = Duration::from_secs(30);
const BELOW_FLOOR: Level = Level(Level::FLOOR.0 - 1);

/// Pins a broker as only the previous release can be pinned.
fn pin(cluster: &Cluster, node: NodeId, level: Level) {
    let engine = cluster.brokers[&node].engine().expect("it runs");
    engine.env().offer.write().ceilings.max_feature_level = level;
}

/// The running brokers that serve. Each of them must have recorded the floor.
fn serving(cluster: &Cluster) -> Vec<NodeId> {
    let engines = cluster.brokers.values().filter_map(|it| it.engine());
    let ready = engines.filter(|engine| engine.is_ready());
    ready
        .inspect(|engine| assert!(engine.meta().stored_level() >= Level::FLOOR))
        .map(|engine| engine.env().node())
        .collect()
}

/// Plays a scenario on a cluster that has formed, and that its first broker holds below the floor.
fn play_below_floor(seed: u64, scenario: impl AsyncFnOnce(&mut Cluster)) {
    let plan = Plan {
        is_founded: false,
        ..Plan::new(seed)
    };
    play_plan(&plan, async |cluster| {
        let nodes = cluster.nodes();
        nodes.iter().for_each(|node| cluster.start(*node));
        pin(cluster, nodes[0], BELOW_FLOOR);
        sleep(SETTLE).await;
        assert_eq!(serving(cluster), []);
        scenario(cluster).await;
    });
}

#[test]
fn a_missing_member_does_not_hold_the_floor_back() {
    play_below_floor(1, async |cluster| {
        let nodes = cluster.nodes();
        cluster.crash(nodes[2]).await;
        pin(cluster, nodes[0], Level::NEWEST);
        until_ready(cluster).await;
        assert_eq!(serving(cluster), nodes[..2]);
        cluster.start(nodes[2]);
        until_ready(cluster).await;
        assert_eq!(serving(cluster), nodes);
    });
}

#[test]
fn a_minority_does_not_reach_the_floor() {
    play_below_floor(1, async |cluster| {
        let nodes = cluster.nodes();
        cluster.crash(nodes[1]).await;
        cluster.crash(nodes[2]).await;
        pin(cluster, nodes[0], Level::NEWEST);
        sleep(SETTLE).await;
        assert_eq!(serving(cluster), []);
    });
}

#[test]
fn a_store_that_has_recorded_the_floor_opens_without_its_peers() {
    play_below_floor(1, async |cluster| {
        let nodes = cluster.nodes();
        pin(cluster, nodes[0], Level::NEWEST);
        until_ready(cluster).await;
        cluster.power_failure().await;
        for node in &nodes {
            cluster.crash(*node).await;
        }
        cluster.start(nodes[0]);
        let engine = cluster.brokers[&nodes[0]].engine().expect("it runs");
        let opened = tokio::time::timeout(SETTLE, engine.ready()).await;
        assert!(opened.is_ok());
    });
}

/// The power fails once some brokers have applied the raise, and after they have had different times to record it.
#[test]
fn a_power_failure_during_the_raise_only_delays_it() {
    for seed in 1..=12 {
        play_below_floor(seed, async |cluster| {
            let nodes = cluster.nodes();
            pin(cluster, nodes[0], Level::NEWEST);
            let has_applied = |cluster: &Cluster| {
                let mut engines = cluster.brokers.values().filter_map(|it| it.engine());
                engines.any(|engine| engine.meta().read(|meta| meta.level()) >= Level::FLOOR)
            };
            while !has_applied(cluster) {
                sleep(Duration::from_millis(1)).await;
            }
            sleep(Duration::from_millis((seed - 1).pow(2))).await;
            serving(cluster);
            cluster.power_failure().await;
            cluster.heal().await;
            until_ready(cluster).await;
            assert_eq!(serving(cluster), nodes);
        });
    }
}
