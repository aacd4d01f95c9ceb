//! A quorum of brokers with healthy disks serves, whatever the disks of the others do.

use std::time::Duration;

use consensus::NodeId;
use engine::Engine;
use engine::bus::Outgoing;
use engine::disk::DiskFault;
use serde_json::{Value, json};
use sim::broker::ACCOUNT;
use sim::client::Client;
use sim::cluster::Cluster;
use sim::plan::Plan;
use sim::scenario::{client, perform, play_plan, publish, until, until_ready, until_serving};
use sim::topology;
use tokio::time::{Instant, sleep};

const SEEDS: u64 = 3;
const FAILOVER_MAX: Duration = Duration::from_secs(10);
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);

/// Plays a scenario with three brokers and a stream `S` on all of them.
fn with_stream(scenario: impl AsyncFn(&mut Cluster, &mut Client)) {
    for seed in 1..=SEEDS {
        play_plan(&Plan::administration_of(seed, 3), async |cluster| {
            cluster.heal().await;
            until_ready(cluster).await;
            let mut client = client(cluster, "user");
            let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 });
            perform(&mut client, "STREAM.CREATE.S", &config).await;
            publish(&mut client).await;
            scenario(cluster, &mut client).await;
        });
    }
}

fn engine(cluster: &Cluster, node: NodeId) -> &Engine {
    cluster.brokers[&node].engine().expect("it runs")
}

fn fault(cluster: &Cluster, node: NodeId) -> Option<DiskFault> {
    let problem = engine(cluster, node).env().disk.problem();
    problem.map(|it| it.fault)
}

fn fill(cluster: &Cluster, node: NodeId, free_bytes: u64) {
    let capacity = cluster.used_bytes(node) + free_bytes;
    cluster.brokers[&node].fs.set_capacity_bytes(Some(capacity));
}

/// The response to one publish of a kilobyte; null if there is none.
async fn try_publish(client: &mut Client) -> Value {
    let message = Outgoing::new("s", vec![b'x'; 1000]);
    let ack = client.request(message, ATTEMPT_TIMEOUT).await;
    let ack = ack.and_then(|ack| serde_json::from_slice(&ack.payload).ok());
    ack.unwrap_or_default()
}

async fn until_stored(client: &mut Client) {
    let deadline = Instant::now() + 2 * FAILOVER_MAX;
    while let response = try_publish(client).await
        && response["seq"].as_u64().is_none_or(|seq| seq == 0)
    {
        assert!(Instant::now() < deadline, "publishes get {response}");
        sleep(ATTEMPT_TIMEOUT / 10).await;
    }
}

fn terms(cluster: &Cluster) -> Vec<u64> {
    let engines = cluster.engines_at(0);
    let groups = engines.flat_map(|engine| engine.env().consensus.groups());
    groups.map(|group| group.term()).collect()
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_broker_with_a_faulty_disk_leads_nothing_until_that_works_again() {
    for expected in [DiskFault::Hung, DiskFault::Full] {
        for is_meta_leader in [false, true] {
            with_stream(async |cluster, client| {
                let leader = match is_meta_leader {
                    true => cluster.meta_leader(0),
                    false => cluster.leader_of("S"),
                };
                let sick = leader.expect("there is a leader");
                match expected {
                    DiskFault::Hung => cluster.brokers[&sick].pace.hang(),
                    _ => fill(cluster, sick, 0),
                }
                sleep(FAILOVER_MAX).await;
                assert_eq!(fault(cluster, sick), Some(expected));
                let local = engine(cluster, sick).replica(ACCOUNT, "S").unwrap();
                assert!(!local.replica.is_leader() && !engine(cluster, sick).meta().is_leader());
                assert_eq!(
                    local.replica.group().unwrap().leader(),
                    cluster.leader_of("S")
                );
                for _ in 0..300 {
                    assert!(try_publish(client).await["seq"].as_u64() > Some(0));
                }
                for name in ["A", "B", "C"] {
                    let call = format!("STREAM.CREATE.{name}");
                    let info = perform(client, &call, &json!({ "name": name })).await;
                    assert_ne!(info["cluster"]["leader"], topology::name(sick));
                }
                for node in cluster.nodes() {
                    let asked = cluster.meta_leader(0).expect("there is a leader");
                    let name = topology::name(node);
                    let safety = engine(cluster, asked).stop_safety(Some(&name)).await;
                    assert_eq!(safety.expect("it is known").safe, node == sick);
                }
                let group = engine(cluster, cluster.leader_of("S").unwrap()).replica(ACCOUNT, "S");
                let group = group.unwrap().replica.group().cloned().unwrap();
                assert!(group.transfer_leader(Some(sick)).await.is_err());

                for name in ["A", "B", "C"] {
                    perform(client, &format!("STREAM.DELETE.{name}"), &Value::Null).await;
                }
                cluster.heal().await;
                until("the broker is back", || {
                    (fault(cluster, sick).is_none() && cluster.is_whole()).then_some(())
                })
                .await;
                until("the leader has its report", || {
                    group.may_lead(sick).then_some(())
                })
                .await;
                let transfer = group.transfer_leader(Some(sick)).await;
                assert_eq!(transfer.expect("the leadership moves"), sick);
            });
        }
    }
}

#[test]
fn a_leader_that_is_far_slower_than_its_followers_hands_over() {
    with_stream(async |cluster, client| {
        let slow = cluster.leader_of("S").unwrap();
        cluster.brokers[&slow]
            .pace
            .set_longest(Duration::from_secs(4));
        let end = Instant::now() + 2 * FAILOVER_MAX;
        while Instant::now() < end {
            until_stored(client).await;
            sleep(ATTEMPT_TIMEOUT).await;
        }
        assert_eq!(fault(cluster, slow), Some(DiskFault::Slow));
        assert_ne!(cluster.leader_of("S"), Some(slow));
        cluster.heal().await;
        sleep(FAILOVER_MAX).await;
        // It still gets its share of new streams.
        for name in ["A", "B", "C"] {
            perform(
                client,
                &format!("STREAM.CREATE.{name}"),
                &json!({ "name": name }),
            )
            .await;
        }
        assert_eq!(fault(cluster, slow), Some(DiskFault::Slow));
        assert!(engine(cluster, slow).replicas().len() > 1);
        sleep(8 * FAILOVER_MAX).await;
        assert_eq!(fault(cluster, slow), None);
    });
}

#[test]
fn disks_that_are_all_slow_or_all_hung_cause_no_election() {
    with_stream(async |cluster, client| {
        let before = terms(cluster);
        for broker in cluster.brokers.values() {
            broker.pace.set_longest(Duration::from_secs(2));
        }
        let end = Instant::now() + 3 * FAILOVER_MAX;
        while Instant::now() < end {
            publish(client).await;
        }
        cluster.heal().await;
        sleep(FAILOVER_MAX).await;
        cluster.brokers.values().for_each(|it| it.pace.hang());
        try_publish(client).await;
        sleep(3 * FAILOVER_MAX).await;
        cluster.heal().await;
        sleep(FAILOVER_MAX).await;
        until_stored(client).await;
        assert_eq!(terms(cluster), before);
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_full_cluster_restarts_purges_and_deletes() {
    for (free_bytes, restarts) in [(0, true), (0, false), (200_000, true), (200_000, false)] {
        with_stream(async |cluster, client| {
            let config = json!({ "name": "T", "subjects": ["t"], "num_replicas": 3 });
            perform(client, "STREAM.CREATE.T", &config).await;
            for _ in 0..1000 {
                until_stored(client).await;
            }
            for (at, node) in (0..).zip(cluster.nodes()) {
                fill(cluster, node, free_bytes + at * free_bytes / 10);
            }
            for _ in 0..3000 {
                try_publish(client).await;
            }
            assert_eq!(try_publish(client).await["error"]["err_code"], 10047);
            if restarts {
                cluster.power_failure().await;
                cluster.nodes().into_iter().for_each(|it| cluster.start(it));
                assert_eq!(cluster.running().len(), 3);
                until_ready(cluster).await;
                until_serving(cluster, "S").await;
            }
            perform(client, "STREAM.DELETE.T", &Value::Null).await;
            perform(client, "STREAM.PURGE.S", &json!({})).await;
            until_stored(client).await;
        });
    }
}
