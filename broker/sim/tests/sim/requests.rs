//! What clients are answered by three brokers that work, when they ask at the same time.

use std::time::Duration;

use consensus::NodeId;
use engine::Engine;
use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::client::Client;
use sim::cluster::Cluster;
use sim::network::PROPAGATION;
use sim::plan::Plan;
use sim::scenario::{
    PATIENCE, ask, client, perform, play, play_plan, publish, system_client, until,
};
use tokio::time::Instant;

const LOOK: Duration = Duration::from_millis(10);

async fn create(client: &mut Client, name: &str, subjects: &str) -> Value {
    let config = json!({ "name": name, "subjects": [subjects], "num_replicas": 3 });
    ask(client, &format!("STREAM.CREATE.{name}"), &config).await
}

#[test]
fn of_two_streams_that_want_the_same_subjects_one_gets_them() {
    play(async |cluster| {
        let (mut one, mut other) = (client(cluster, "one"), client(cluster, "other"));
        create(&mut one, "FIRST", "first").await;
        for number in 0..5 {
            let (name, rival) = (format!("A{number}"), format!("B{number}"));
            let subjects = format!("events{number}.>");
            let (first, second) = tokio::join!(
                create(&mut one, &name, &subjects),
                create(&mut other, &rival, &subjects),
            );
            let refused = [first, second].into_iter().filter_map(|answer| {
                let code = answer["error"]["err_code"].as_u64();
                code.filter(|code| *code == 10065)
            });
            assert_eq!(refused.count(), 1, "round {number}");
        }
    });
}

#[test]
fn who_asks_for_the_same_stream_at_the_same_time_gets_it() {
    play(async |cluster| {
        let (mut one, mut other) = (client(cluster, "one"), client(cluster, "other"));
        create(&mut one, "FIRST", "first").await;
        for number in 0..5 {
            let (name, subject) = (format!("S{number}"), format!("events{number}"));
            let (first, second) = tokio::join!(
                create(&mut one, &name, &subject),
                create(&mut other, &name, &subject),
            );
            for answer in [first, second] {
                assert_eq!(answer["config"]["name"], name, "{answer}");
            }
        }
    });
}

#[test]
fn who_is_told_of_a_new_stream_can_read_it_directly_at_once() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        create(&mut client, "FIRST", "first").await;
        for number in 0..5 {
            let name = format!("S{number}");
            let config = json!({ "name": name, "subjects": [name], "allow_direct": true });
            ask(&mut client, &format!("STREAM.CREATE.{name}"), &config).await;
            let get = Outgoing::new(format!("$JS.API.DIRECT.GET.{name}"), r#"{"seq":1}"#);
            let answer = client.request(get, PATIENCE).await.expect("an answer");
            assert!(answer.headers.starts_with(b"NATS/1.0 404"), "{answer:?}");
        }
    });
}

#[test]
fn a_long_answer_comes_whole_and_in_order() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let config =
            json!({ "name": "S", "subjects": ["s"], "num_replicas": 3, "allow_direct": true });
        ask(&mut client, "STREAM.CREATE.S", &config).await;
        let payload = "x".repeat(10_000);
        for _ in 0..30 {
            let stored = client.request(Outgoing::new("s", payload.clone()), PATIENCE);
            stored.await.expect("an answer");
        }
        let broker = client.broker().expect("one that runs");
        for _ in 0..5 {
            let mut answers = client.inbox(broker);
            let get = Outgoing {
                reply: Some(answers.subject.clone().into()),
                ..Outgoing::new("$JS.API.DIRECT.GET.S", r#"{"seq":1,"batch":30}"#)
            };
            client.publish(broker, &get);
            let deadline = Instant::now() + PATIENCE;
            for seq in 1..=30 {
                let answer = answers.next(deadline).await.expect("a message");
                let headers = String::from_utf8_lossy(&answer.headers).into_owned();
                assert!(
                    headers.contains(&format!("Nats-Sequence: {seq}\r\n")),
                    "{headers}"
                );
                assert_eq!(answer.payload.len(), payload.len());
            }
            let end = answers.next(deadline).await.expect("an end");
            assert!(end.headers.starts_with(b"NATS/1.0 204"), "{end:?}");
        }
    });
}

async fn leader(cluster: &Cluster) -> NodeId {
    until("there is a meta leader", || cluster.meta_leader(0)).await
}

#[test]
fn who_asks_while_nobody_leads_is_answered_by_the_next_leader() {
    play_plan(&Plan::new(1), async |cluster| {
        cluster.heal().await;
        let mut client = client(cluster, "one");
        // The brokers have heard of each other, and the cluster is just being founded.
        tokio::time::sleep(LOOK).await;
        ask(&mut client, "INFO", &json!({})).await;
        create(&mut client, "KEPT", "kept").await;
        for number in 0..6 {
            let gone = leader(cluster).await;
            cluster.crash(gone).await;
            let answer = match number % 3 {
                0 => ask(&mut client, "INFO", &json!({})).await,
                1 => ask(&mut client, "STREAM.INFO.KEPT", &json!({})).await,
                _ => {
                    let name = format!("S{number}");
                    let config = json!({ "name": name, "subjects": [name] });
                    ask(&mut client, &format!("STREAM.CREATE.{name}"), &config).await
                }
            };
            assert!(answer.get("error").is_none(), "{answer}");
            cluster.start(gone);
            // Two of three are needed when the next one is gone.
            tokio::time::sleep(PATIENCE).await;
        }
    });
}

#[test]
fn who_reads_a_message_while_the_leader_steps_down_gets_it() {
    play(async |cluster| {
        let (mut reader, mut operator) = (client(cluster, "reader"), client(cluster, "operator"));
        let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 });
        ask(&mut operator, "STREAM.CREATE.S", &config).await;
        publish(&mut operator).await;
        for delay in 0..60 {
            let read = async {
                tokio::time::sleep(Duration::from_millis(delay % 20)).await;
                ask(&mut reader, "STREAM.MSG.GET.S", &json!({ "seq": 1 })).await
            };
            let none = json!({});
            let step_down = ask(&mut operator, "STREAM.LEADER.STEPDOWN.S", &none);
            let (answer, _) = tokio::join!(read, step_down);
            assert_eq!(answer["message"]["seq"], 1, "after {delay} ms: {answer}");
        }
    });
}

#[test]
fn who_changes_something_while_the_leader_steps_down_is_answered() {
    play(async |cluster| {
        let (mut asker, mut operator) = (client(cluster, "asker"), client(cluster, "operator"));
        let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 });
        ask(&mut operator, "STREAM.CREATE.S", &config).await;
        for delay in 0..60 {
            let name = format!("C{delay}");
            let change = async {
                tokio::time::sleep(Duration::from_millis(delay % 30)).await;
                let create = json!({ "stream_name": "S", "config": { "durable_name": name } });
                let call = format!("CONSUMER.DURABLE.CREATE.S.{name}");
                let created = ask(&mut asker, &call, &create).await;
                assert_eq!(created["name"], *name, "after {delay} ms: {created}");
                let call = format!("CONSUMER.DELETE.S.{name}");
                let deleted = ask(&mut asker, &call, &Value::Null).await;
                assert_eq!(deleted["success"], true, "after {delay} ms: {deleted}");
            };
            let none = json!({});
            let step_down = ask(&mut operator, "STREAM.LEADER.STEPDOWN.S", &none);
            tokio::join!(change, step_down);
        }
    });
}

/// A client that does not wait for each acknowledgement, as those that put large objects.
#[test]
#[ignore = "slow: .ci/full test-sim"]
fn messages_keep_their_order_while_the_leader_steps_down() {
    play(async |cluster| {
        let (mut operator, publisher) = (client(cluster, "operator"), client(cluster, "p"));
        let config =
            json!({ "name": "S", "subjects": ["s"], "num_replicas": 3, "allow_direct": true });
        ask(&mut operator, "STREAM.CREATE.S", &config).await;
        let mut sent = 0;
        for round in 0..20 {
            let broker = cluster.nodes()[round % 3];
            let burst = async {
                for _ in 0..100 {
                    sent += 1;
                    publisher.publish(
                        broker,
                        &Outgoing {
                            reply: Some(format!("_INBOX.p.{sent}").into()),
                            ..Outgoing::new("s", sent.to_string())
                        },
                    );
                    tokio::time::sleep(Duration::from_micros(500)).await;
                }
            };
            let none = json!({});
            let step_down = ask(&mut operator, "STREAM.LEADER.STEPDOWN.S", &none);
            tokio::join!(burst, step_down);
            tokio::time::sleep(PATIENCE).await;
        }
        let info = ask(&mut operator, "STREAM.INFO.S", &Value::Null).await;
        let last_seq = info["state"]["last_seq"].as_u64().expect("a number");
        let mut before = 0;
        for seq in 1..=last_seq {
            let get = Outgoing::new("$JS.API.DIRECT.GET.S", json!({ "seq": seq }).to_string());
            let stored = operator.request(get, PATIENCE).await.expect("an answer");
            let number = String::from_utf8_lossy(&stored.payload).parse::<u64>();
            let number = number.expect("a number");
            assert!(number > before, "{number} is stored after {before}");
            before = number;
        }
    });
}

#[test]
fn a_new_stream_keeps_its_leader() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let mut led = Vec::new();
        for number in 0..12 {
            let name = format!("S{number}");
            let info = create(&mut client, &name, &name).await;
            led.push((name, info["cluster"]["leader"].clone()));
        }
        for _ in 0..20 {
            for (name, leader) in &led {
                let info = ask(&mut client, &format!("STREAM.INFO.{name}"), &Value::Null).await;
                assert_eq!(info["cluster"]["leader"], *leader, "{name}");
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
}

/// A client that changes streams while another server begins to decide on them.
#[test]
fn who_creates_streams_while_the_leader_of_all_steps_down_is_answered() {
    play(async |cluster| {
        let (mut asker, mut operator) = (client(cluster, "asker"), client(cluster, "operator"));
        create(&mut operator, "FIRST", "first").await;
        for delay in 0..40 {
            let name = format!("S{delay}");
            let change = async {
                tokio::time::sleep(Duration::from_millis(delay % 20)).await;
                let config = json!({ "name": name, "subjects": [name], "num_replicas": 3 });
                let created = ask(&mut asker, &format!("STREAM.CREATE.{name}"), &config).await;
                assert_eq!(
                    created["config"]["name"], *name,
                    "after {delay} ms: {created}"
                );
                let call = format!("STREAM.DELETE.{name}");
                let deleted = ask(&mut asker, &call, &Value::Null).await;
                assert_eq!(deleted["success"], true, "after {delay} ms: {deleted}");
            };
            let step_down = async {
                let next = leader(cluster).await;
                let engine = cluster.broker(next).and_then(|broker| broker.engine());
                let group = engine.and_then(|engine| engine.meta().group());
                group.expect("it leads").transfer_leader(None).await.ok();
            };
            tokio::join!(change, step_down);
        }
    });
}

#[test]
fn requests_that_wait_for_lost_replicas_hold_up_no_others() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        create(&mut client, "SHARED", "shared").await;
        let left = cluster.leader_of("SHARED").expect("it was created");
        let mut alone = None;
        for number in 0..20 {
            let name = format!("S{number}");
            let config = json!({ "name": name, "subjects": [name] });
            ask(&mut client, &format!("STREAM.CREATE.{name}"), &config).await;
            if cluster.leader_of(&name) == Some(left) {
                alone = Some(name);
                break;
            }
        }
        let alone = alone.expect("a stream on the same server");
        for node in cluster.nodes() {
            if node != left {
                cluster.crash(node).await;
            }
        }
        for number in 0..50 {
            let purge = Outgoing {
                reply: Some(format!("_INBOX.purge.{number}").into()),
                ..Outgoing::new("$JS.API.STREAM.PURGE.SHARED", "")
            };
            client.publish(left, &purge);
        }
        let info = ask(&mut client, &format!("STREAM.INFO.{alone}"), &Value::Null).await;
        assert_eq!(info["config"]["name"], alone, "{info}");
    });
}

#[test]
fn a_server_that_was_removed_and_still_runs_is_not_taken_in_again() {
    play(async |cluster| {
        let nodes = cluster.nodes();
        let engines = nodes.into_iter().map(|node| {
            let engine = cluster.broker(node).and_then(|broker| broker.engine());
            engine.cloned().expect("it runs")
        });
        let engines: Vec<Engine> = engines.collect();
        let mut client = client(cluster, "one");
        create(&mut client, "FIRST", "first").await;
        let mut client = system_client(cluster);
        let meta_leader = leader(cluster).await;
        let (leading, following): (Vec<_>, Vec<_>) =
            (engines.iter()).partition(|it| it.env().node() == meta_leader);
        let (other, removed) = (leading[0], following[0]);
        let name = removed.stop_safety(None).await.expect("its own").server;
        perform(&mut client, "SERVER.REMOVE", &json!({ "peer": name })).await;
        // It has something new to say of itself, again and again.
        removed.set_tags(vec!["new".to_owned()]);
        tokio::time::sleep(PATIENCE).await;
        assert!(other.stop_safety(Some(&name)).await.is_none());
    });
}

#[test]
fn a_running_server_that_is_removed_gives_up_its_streams_first() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let names = ["A", "B", "C", "SHARED"];
        for (name, replicas) in names.into_iter().zip([1, 1, 1, 3]) {
            let config = json!({ "name": name, "num_replicas": replicas });
            perform(&mut client, &format!("STREAM.CREATE.{name}"), &config).await;
            tokio::time::sleep(PROPAGATION).await;
            let stored = client.request(Outgoing::new(name, "kept"), PATIENCE).await;
            assert!(stored.is_some());
        }
        let meta_leader = leader(cluster).await;
        let node = cluster.nodes().into_iter().find(|it| *it != meta_leader);
        let node = node.expect("a follower");
        let removed = cluster.brokers[&node].engine().cloned().expect("it runs");
        assert_eq!(removed.replicas().len(), 2);
        let request = json!({ "peer_id": node.to_string() });
        perform(&mut system_client(cluster), "SERVER.REMOVE", &request).await;

        let meta = cluster.brokers[&meta_leader]
            .engine()
            .expect("it runs")
            .meta();
        let is_gone = || !meta.read(|meta| meta.servers().contains_key(&node));
        until("it is removed", || is_gone().then_some(())).await;
        until("it holds nothing", || {
            removed.replicas().is_empty().then_some(())
        })
        .await;
        for name in names {
            let info = ask(&mut client, &format!("STREAM.INFO.{name}"), &Value::Null).await;
            assert_eq!(info["state"]["messages"], 1, "{info}");
        }
    });
}

#[test]
fn a_stream_can_be_made_after_a_client_gave_up_restoring_it() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 1 });
        let state = json!({ "messages": 1, "bytes": 1, "first_seq": 1, "last_seq": 1 });
        let backup = json!({ "config": config, "state": state });
        let answer = ask(&mut client, "STREAM.RESTORE.S", &backup).await;
        assert!(answer["deliver_subject"].is_string(), "{answer}");
        let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 });
        let answer = ask(&mut client, "STREAM.CREATE.S", &config).await;
        assert_eq!(answer["config"]["num_replicas"], 3, "{answer}");
    });
}

#[test]
fn updates_cannot_reserve_more_than_the_servers_have() {
    play(async |cluster| {
        let engine = cluster.engines_at(0).next().expect("it runs");
        let offered = engine.env().offer().max_file_bytes;
        let mut client = client(cluster, "one");
        let config = |name, bytes| json!({ "name": name, "num_replicas": 3, "max_bytes": bytes });
        for name in ["A", "B"] {
            let subject = format!("STREAM.CREATE.{name}");
            perform(&mut client, &subject, &config(name, offered / 4)).await;
        }
        let rest = offered - offered / 4;
        let refused = ask(&mut client, "STREAM.UPDATE.A", &config("A", rest + 1)).await;
        assert_eq!(refused["error"]["err_code"], 10047, "{refused}");
        perform(&mut client, "STREAM.UPDATE.A", &config("A", rest)).await;
    });
}
