//! What becomes of messages that a mirror has not copied yet, and that nobody else wants; and of
//! their ids when the mirror is promoted.

use std::time::Duration;

use engine::bus::Outgoing;
use jetstream::lineage::{LINEAGE_HEADER, Lineage, POSITION_HEADER};
use serde_json::{Value, json};
use sim::broker::ACCOUNT;
use sim::client::Client;
use sim::cluster::Cluster;

use sim::scenario::{PATIENCE, ask, client, perform, play, store, until_ready, until_serving};

/// Longer than a consumer that nobody keeps would live.
const ABSENCE: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(500);
const LOOKS: usize = 240;
const HOUR_NS: u64 = 3_600_000_000_000;

/// A stream that keeps only what somebody is interested in, and its mirror on one broker.
async fn create(client: &mut Client, retention: &str) {
    create_streams(client, retention).await;
    until(client, "CONSUMER.NAMES.O", |answer| answer["total"] == 1).await;
}

async fn create_streams(client: &mut Client, retention: &str) {
    let origin =
        json!({ "name": "O", "subjects": ["o"], "num_replicas": 3, "retention": retention });
    ask(client, "STREAM.CREATE.O", &origin).await;
    let mirror = json!({ "name": "M", "mirror": { "name": "O" }, "num_replicas": 1 });
    ask(client, "STREAM.CREATE.M", &mirror).await;
}

/// The same streams with three messages, of which the mirror has all. Then the origin keeps only what
/// somebody is interested in.
async fn create_and_change(client: &mut Client) {
    create_streams(client, "limits").await;
    publish(client, 3).await;
    until(client, "STREAM.INFO.M", |m| m["state"]["messages"] == 3).await;
    let changed = json!({
        "name": "O",
        "subjects": ["o"],
        "num_replicas": 3,
        "retention": "interest",
    });
    let answer = ask(client, "STREAM.UPDATE.O", &changed).await;
    assert_eq!(answer["config"]["retention"], "interest", "{answer}");
}

async fn until(client: &mut Client, subject: &str, is_met: impl Fn(&Value) -> bool) {
    let mut answer = Value::Null;
    for _ in 0..LOOKS {
        answer = client
            .api(subject, &json!({}), PATIENCE)
            .await
            .unwrap_or_default();
        if is_met(&answer) {
            return;
        }
        tokio::time::sleep(LOOK).await;
    }
    panic!("{subject} stays at {answer}");
}

async fn publish(client: &mut Client, count: u64) {
    for _ in 0..count {
        store(client, Outgoing::new("o", "x")).await;
    }
}

/// A client of a broker that does not hold the mirror.
async fn elsewhere(cluster: &mut Cluster) -> (consensus::NodeId, Client) {
    let holder = cluster.leader_of("M").expect("the mirror has a leader");
    let mut client = client(cluster, "other");
    while client.broker() == Some(holder) {
        client.turn_away();
    }
    (holder, client)
}

/// Waits until the mirror has so many messages, and its origin none that it kept for the mirror.
async fn all_copied(client: &mut Client, messages: u64) {
    until(client, "STREAM.INFO.M", |m| {
        m["state"]["messages"] == messages
    })
    .await;
    until(client, "STREAM.INFO.O", |o| o["state"]["messages"] == 0).await;
}

#[test]
fn what_a_mirror_lacks_waits_for_it() {
    for retention in ["interest", "workqueue"] {
        play(async |cluster| {
            let mut client = client(cluster, "one");
            create(&mut client, retention).await;
            publish(&mut client, 3).await;
            let (holder, mut client) = elsewhere(cluster).await;
            cluster.crash(holder).await;
            until_serving(cluster, "O").await;
            publish(&mut client, 4).await;
            tokio::time::sleep(ABSENCE).await;
            publish(&mut client, 3).await;
            cluster.start(holder);
            all_copied(&mut client, 10).await;
        });
    }
}

#[test]
fn what_a_mirror_lacks_waits_while_it_is_cut_off() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        create(&mut client, "interest").await;
        let (holder, mut client) = elsewhere(cluster).await;
        let nodes = cluster.nodes();
        cluster.world.network.isolate(holder, &nodes);
        until_serving(cluster, "O").await;
        publish(&mut client, 4).await;
        tokio::time::sleep(ABSENCE).await;
        publish(&mut client, 3).await;
        cluster.heal().await;
        all_copied(&mut client, 7).await;
    });
}

#[test]
fn what_a_mirror_lacks_waits_once_its_origin_keeps_only_that() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        create_and_change(&mut client).await;
        let (holder, mut client) = elsewhere(cluster).await;
        cluster.crash(holder).await;
        until_serving(cluster, "O").await;
        publish(&mut client, 4).await;
        tokio::time::sleep(ABSENCE).await;
        publish(&mut client, 3).await;
        cluster.start(holder);
        all_copied(&mut client, 10).await;
    });
}

#[test]
fn a_mirror_whose_origin_begins_to_remove_what_was_read_says_what_it_has() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        create_and_change(&mut client).await;
        publish(&mut client, 3).await;
        until(&mut client, "STREAM.INFO.O", |o| {
            o["state"]["messages"] == 0
        })
        .await;
        let copy = ask(&mut client, "STREAM.INFO.M", &json!({})).await;
        assert_eq!(copy["state"]["messages"], 6, "{copy}");
    });
}

#[test]
fn nothing_waits_for_a_mirror_that_was_deleted_while_its_origin_was_away() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let origin = json!({ "name": "O", "subjects": ["o"], "retention": "interest" });
        ask(&mut client, "STREAM.CREATE.O", &origin).await;
        let mirror = json!({ "name": "M", "mirror": { "name": "O" }, "num_replicas": 3 });
        ask(&mut client, "STREAM.CREATE.M", &mirror).await;
        until(&mut client, "CONSUMER.NAMES.O", |answer| {
            answer["total"] == 1
        })
        .await;
        let holder = cluster.leader_of("O").expect("the origin has a leader");
        cluster.crash(holder).await;
        until_ready(cluster).await;
        perform(&mut client, "STREAM.DELETE.M", &json!({})).await;
        cluster.start(holder);
        until(&mut client, "CONSUMER.NAMES.O", |answer| {
            answer["total"] == 0
        })
        .await;
        publish(&mut client, 1).await;
        until(&mut client, "STREAM.INFO.O", |o| {
            o["state"]["messages"] == 0
        })
        .await;
    });
}

#[test]
fn a_gap_outlasts_the_leader_that_found_it() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let origin = json!({ "name": "O", "subjects": ["o"], "num_replicas": 3 });
        ask(&mut client, "STREAM.CREATE.O", &origin).await;
        // A full mirror falls behind.
        let mut mirror = json!({
            "name": "M", "mirror": { "name": "O" }, "num_replicas": 3, "max_msgs": 2, "discard": "new",
        });
        ask(&mut client, "STREAM.CREATE.M", &mirror).await;
        publish(&mut client, 9).await;
        until(&mut client, "STREAM.INFO.M", |m| {
            m["state"]["last_seq"] == 2
        })
        .await;
        ask(&mut client, "STREAM.PURGE.O", &json!({ "keep": 2 })).await;
        let gap = json!({ "first_seq": 3, "last_seq": 7, "missing": 5 });
        until(&mut client, "STREAM.INFO.M", |m| m["mirror"]["gap"] == gap).await;

        let (leader, mut client) = elsewhere(cluster).await;
        cluster.crash(leader).await;
        until_serving(cluster, "M").await;
        mirror["max_msgs"] = 9.into();
        perform(&mut client, "STREAM.UPDATE.M", &mirror).await;
        until(&mut client, "STREAM.INFO.M", |m| {
            m["state"]["messages"] == 4 && m["mirror"]["gap"] == gap
        })
        .await;
    });
}

/// Publishes a message with an id; the sequence in its acknowledgement.
async fn publish_id(client: &mut Client, subject: &'static str, id: u64) -> u64 {
    let message = Outgoing {
        headers: format!("NATS/1.0\r\nNats-Msg-Id: {id}\r\n\r\n").into(),
        ..Outgoing::new(subject, "x")
    };
    store(client, message).await
}

/// Creates a mirror of messages with the ids 1 to 3. Returns the configuration that promotes it.
async fn mirror_with_ids(client: &mut Client, replicas: u64, mut mirror: Value) -> Value {
    let origin = json!({ "name": "O", "subjects": ["o"], "num_replicas": 3 });
    ask(client, "STREAM.CREATE.O", &origin).await;
    for id in 1..=3 {
        publish_id(client, "o", id).await;
    }
    mirror["name"] = "M".into();
    mirror["mirror"] = json!({ "name": "O" });
    mirror["num_replicas"] = replicas.into();
    ask(client, "STREAM.CREATE.M", &mirror).await;
    until(client, "STREAM.INFO.M", |m| m["state"]["last_seq"] == 3).await;
    json!({ "name": "M", "subjects": ["m"], "num_replicas": replicas, "duplicate_window": HOUR_NS })
}

async fn assert_ids_are_known(client: &mut Client) {
    for id in [3, 2, 1, 4] {
        assert_eq!(publish_id(client, "m", id).await, id);
    }
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_promoted_mirror_detects_duplicates() {
    for replicas in [1, 3] {
        // The first has recorded no ids, the second all; the third has removed messages whose ids it recorded.
        for mirror in [
            json!({}),
            json!({ "duplicate_window": HOUR_NS }),
            json!({ "duplicate_window": HOUR_NS, "max_msgs": 1 }),
        ] {
            play(async |cluster| {
                let mut client = client(cluster, "one");
                let mut promoted = mirror_with_ids(&mut client, replicas, mirror).await;
                ask(&mut client, "STREAM.UPDATE.M", &promoted).await;
                assert_ids_are_known(&mut client).await;

                cluster.power_failure().await;
                cluster.heal().await;
                until_ready(cluster).await;
                until_serving(cluster, "M").await;
                assert_ids_are_known(&mut client).await;

                promoted["num_replicas"] = 3.into();
                ask(&mut client, "STREAM.UPDATE.M", &promoted).await;
                tokio::time::sleep(PATIENCE * 2).await;
                let leader = cluster.leader_of("M").expect("it has a leader");
                cluster.crash(leader).await;
                until_serving(cluster, "M").await;
                assert_ids_are_known(&mut client).await;
            });
        }
    }
}

#[test]
fn the_next_leader_completes_an_interrupted_promotion() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let promoted = mirror_with_ids(&mut client, 3, json!({})).await;
        let leader = cluster.leader_of("M").expect("it has a leader");
        let engine = cluster.brokers[&leader].engine();
        let asset = engine
            .and_then(|engine| engine.replica(sim::broker::ACCOUNT, "M"))
            .expect("the leader holds it");
        client
            .api("STREAM.UPDATE.M", &promoted, Duration::ZERO)
            .await;
        let detached = async move {
            while asset.replica.config().mirror.is_some() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            assert!(asset.replica.config().subjects.is_empty());
        };
        tokio::time::timeout(PATIENCE, detached)
            .await
            .expect("the promotion begins");
        cluster.crash(leader).await;
        until_serving(cluster, "M").await;
        until(&mut client, "STREAM.INFO.M", |m| {
            m["config"]["subjects"][0] == "m"
        })
        .await;
        assert_ids_are_known(&mut client).await;
    });
}

#[test]
fn a_sourced_message_costs_the_same_beside_more_sources() {
    let [few, many] = [10, 100].map(|count| {
        let mut steps = 0;
        play(async |cluster| {
            let mut client = client(cluster, "app");
            perform(
                &mut client,
                "STREAM.CREATE.O",
                &json!({"name": "O", "subjects": ["o", "idle.*"]}),
            )
            .await;
            let filters = (1..count).map(|number| format!("idle.{number}"));
            let sources: Vec<_> = filters
                .chain(["o".to_owned()])
                .map(|filter| json!({"name": "O", "filter_subject": filter}))
                .collect();
            perform(
                &mut client,
                "STREAM.CREATE.S",
                &json!({"name": "S", "sources": sources}),
            )
            .await;
            publish(&mut client, 1).await;
            until(&mut client, "STREAM.INFO.S", |it| {
                it["state"]["messages"] == 1
            })
            .await;
            let before = subject::work::steps();
            publish(&mut client, 20).await;
            steps = subject::work::steps() - before;
            until(&mut client, "STREAM.INFO.S", |it| {
                it["state"]["messages"] == 21
            })
            .await;
        });
        steps
    });
    assert!(few > 0 && many * 2 <= few * 3, "{few} steps grew to {many}");
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn copies_take_no_leader_change_for_a_rewind() {
    // More than a stream remembers epochs.
    const TRANSFERS: u64 = 70;
    for retention in ["limits", "interest"] {
        play(async |cluster| {
            let mut client = client(cluster, "one");
            create_streams(&mut client, retention).await;
            until(&mut client, "STREAM.INFO.M", |it| {
                it["mirror"]["active"].as_i64() >= Some(0)
            })
            .await;
            let all = json!({ "name": "ALL", "sources": [{ "name": "O" }], "num_replicas": 3 });
            perform(&mut client, "STREAM.CREATE.ALL", &all).await;
            until(&mut client, "STREAM.INFO.ALL", |it| {
                it["sources"][0]["active"].as_i64() >= Some(0)
            })
            .await;
            for transfer in 0..TRANSFERS {
                let names = ["O"]
                    .into_iter()
                    .chain((transfer % 8 == 0).then_some("ALL"));
                for name in names {
                    perform(
                        &mut client,
                        &format!("STREAM.LEADER.STEPDOWN.{name}"),
                        &json!({}),
                    )
                    .await;
                    until_serving(cluster, name).await;
                }
                publish(&mut client, 2).await;
            }
            let count = 2 * TRANSFERS;
            until(&mut client, "STREAM.INFO.M", |it| {
                it["state"]["messages"] == count && it["mirror"]["error"].is_null()
            })
            .await;
            until(&mut client, "STREAM.INFO.ALL", |it| {
                let source = &it["sources"][0];
                source["seq"] == count
                    && it["state"]["messages"] == count
                    && source["gap"].is_null()
            })
            .await;
        });
    }
}

#[test]
fn a_leader_that_is_cut_off_reports_no_rewind() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let origin = json!({ "name": "O", "subjects": ["o"], "num_replicas": 3 });
        perform(&mut client, "STREAM.CREATE.O", &origin).await;
        publish(&mut client, 1).await;
        let leader = cluster.leader_of("O").expect("it has stored a message");
        let engine = cluster.brokers[&leader].engine().unwrap();
        let replica = &engine.replica(ACCOUNT, "O").unwrap().replica;
        // What a copy knows that has a message of this leader's successor.
        let mut copied = replica.read(|machine| machine.lineage()).unwrap();
        copied.begin_epoch(7, 1);
        let headers = wire::headers::Builder::new()
            .add("Nats-Stream-Identity", &copied.identity)
            .add(LINEAGE_HEADER, copied.to_string())
            .add_number(POSITION_HEADER, 2)
            .build();
        let config = json!({ "name": "C", "deliver_subject": "copy", "direct": true, "sourcing": true, "ack_policy": "none" });
        let mut is_told_of_a_rewind = async || {
            let mut inbox = client.inbox(leader);
            let body = json!({ "stream_name": "O", "config": config });
            let request = Outgoing {
                reply: Some(inbox.subject.clone().into()),
                headers: headers.clone().into(),
                ..Outgoing::new("$JS.API.CONSUMER.CREATE.O.C", body.to_string())
            };
            client.publish(leader, &request);
            let answer = inbox.next(tokio::time::Instant::now() + PATIENCE).await;
            answer.is_some_and(|it| Lineage::from_headers(&it.headers).is_some())
        };
        assert!(
            is_told_of_a_rewind().await,
            "it is one if no successor exists"
        );
        cluster.world.network.silence(leader, &cluster.nodes());
        assert!(replica.is_leader());
        assert!(!is_told_of_a_rewind().await);
    });
}
