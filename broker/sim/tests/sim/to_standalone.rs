//! What becomes of streams when all servers but one are lost for good.

use std::time::Duration;

use engine::verdict::witnesses::MAJORITY_WAIT;
use serde_json::json;
use sim::broker::{ACCOUNT, OFFERED_BYTES};
use sim::plan::Plan;
use sim::scenario::{PATIENCE, ask, client, play, play_plan, publish, system_client, until_ready};

/// Until clients are told that nobody leads.
const LEADERLESS: Duration = Duration::from_secs(15);

#[test]
fn the_last_server_goes_on_alone_with_its_replicas_once_a_person_said_so() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 });
        ask(&mut client, "STREAM.CREATE.S", &config).await;
        for seq in 1..=5 {
            assert_eq!(publish(&mut client).await, seq);
        }
        let nodes = cluster.nodes();
        let last = nodes[0];
        for lost in &nodes[1..] {
            cluster.crash(*lost).await;
        }
        tokio::time::sleep(LEADERLESS).await;
        cluster.crash(last).await;
        let broker = cluster.broker(last).expect("it is there");
        let refused = broker.start_alone().await.expect_err("nobody said so");
        assert!(refused.to_string().contains("META.RESCUE"), "{refused}");
        cluster.crash(last).await;

        cluster.start(last);
        tokio::time::sleep(LEADERLESS).await;
        let rescue = json!({ "quorum_needed": 1 });
        let answer = ask(&mut system_client(cluster), "META.RESCUE", &rescue).await;
        let words = answer["error"]["description"].as_str().unwrap_or_default();
        assert!(words.contains("runs standalone"), "{answer}");
        cluster.crash(last).await;

        for life in 0..2 {
            let broker = cluster.broker(last).expect("it is there");
            broker.start_alone().await.expect("it starts");
            let offer = broker.engine().expect("it runs").env().offer();
            assert!(
                offer.max_file_bytes > OFFERED_BYTES,
                "what it stores is offered on top"
            );
            let info = ask(&mut client, "STREAM.INFO.S", &json!({})).await;
            assert_eq!(info["state"]["messages"], 5 + life, "{info}");
            assert_eq!(publish(&mut client).await, 6 + life);
            tokio::time::sleep(PATIENCE).await;
            let info = ask(&mut client, "STREAM.INFO.S", &json!({})).await;
            assert_eq!(info["config"]["num_replicas"], 1, "{info}");
            cluster.crash(last).await;
        }

        // The others were not lost after all. They go on without it, and nobody mixes the two.
        for node in &nodes {
            cluster.start(*node);
        }
        tokio::time::sleep(MAJORITY_WAIT + LEADERLESS).await;
        for node in nodes {
            let engine = cluster.brokers[&node].engine().expect("it runs");
            let members = engine.meta().group().expect("it is open").members().voters;
            assert_eq!(members.len(), if node == last { 1 } else { 3 });
            let local = engine.replica(ACCOUNT, "S").expect("it is open");
            let messages = local.replica.read(|machine| machine.store().last_seq());
            assert_eq!(messages, if node == last { 7 } else { 5 });
            assert!(node != last || local.replica.is_leader());
        }
    });
}

#[test]
fn a_survivor_is_rescued_without_a_restart_whether_it_led_or_not() {
    for survivor in 0..3 {
        play(async |cluster| {
            let mut lost = cluster.nodes();
            lost.remove(survivor);
            for node in lost {
                cluster.crash(node).await;
            }
            tokio::time::sleep(LEADERLESS).await;
            let rescue = json!({ "quorum_needed": 1 });
            let response = ask(&mut system_client(cluster), "META.RESCUE", &rescue).await;
            assert!(
                response.to_string().contains("runs standalone"),
                "{response}"
            );
        });
    }
}

#[test]
fn a_rescue_permits_no_standalone_start_once_a_quorum_is_back() {
    for survivor in 0..3 {
        play(async |cluster| {
            let mut away = cluster.nodes();
            let survivor = away.remove(survivor);
            for node in &away {
                cluster.crash(*node).await;
            }
            tokio::time::sleep(LEADERLESS).await;
            let rescue = json!({ "quorum_needed": 1 });
            let response = ask(&mut system_client(cluster), "META.RESCUE", &rescue).await;
            assert!(
                response.to_string().contains("runs standalone"),
                "{response}"
            );

            cluster.start(away[0]);
            tokio::time::sleep(LEADERLESS).await;
            cluster.crash(survivor).await;
            let broker = cluster.broker(survivor).expect("it exists");
            let refusal = broker.start_alone().await.expect_err("it has no permit");
            assert!(refusal.to_string().contains("META.RESCUE"), "{refusal}");
            cluster.crash(survivor).await;
        });
    }
}

#[test]
fn a_follower_is_rescued_although_its_former_leader_also_survives() {
    let plan = Plan {
        brokers: 5,
        ..Plan::new(1)
    };
    play_plan(&plan, async |cluster| {
        cluster.heal().await;
        until_ready(cluster).await;
        let leader = cluster.meta_leader(0).expect("it is ready");
        let mut lost = cluster.nodes();
        lost.retain(|node| *node != leader);
        let follower = lost.remove(0);
        for node in lost {
            cluster.crash(node).await;
        }
        tokio::time::sleep(LEADERLESS).await;
        let rescue = json!({ "quorum_needed": 1 });
        ask(&mut system_client(cluster), "META.RESCUE", &rescue).await;
        // Both servers handle the request, and the response may have been the leader's.
        tokio::time::sleep(PATIENCE).await;
        cluster.crash(follower).await;
        let broker = cluster.broker(follower).expect("it exists");
        broker.start_alone().await.expect("it has a permit");
    });
}

#[test]
fn a_survivor_without_a_quorum_binds_no_empty_server_to_its_cluster() {
    for survivor in 0..3 {
        play(async |cluster| {
            let mut lost = cluster.nodes();
            lost.remove(survivor);
            for node in &lost {
                cluster.crash(*node).await;
            }
            tokio::time::sleep(LEADERLESS).await;
            let empty = cluster.replace_store(lost[0]).await;
            cluster.start(empty);
            tokio::time::sleep(LEADERLESS).await;
            let engine = cluster.brokers[&empty].engine().expect("it runs");
            assert_eq!(engine.lineage().borrow().cluster, None);

            cluster.start(lost[1]);
            cluster.heal().await;
            until_ready(cluster).await;
            let engine = cluster.brokers[&empty].engine().expect("it runs");
            assert!(engine.lineage().borrow().cluster.is_some());
        });
    }
}
