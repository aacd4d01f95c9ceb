//! Cost at ten times the size, counted in index steps of all three brokers, and links that are narrow.

use std::time::Duration;

use bytes::Bytes;
use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::broker::ACCOUNT;
use sim::client::Client;
use sim::cluster::Cluster;
use sim::dice::Dice;
use sim::plan::Plan;
use sim::scenario::{PATIENCE, ask, client, perform, play, play_plan, until_ready};
use subject::work;
use tokio::time::{Instant, sleep};

const OPERATIONS: usize = 20;

async fn api(client: &mut Client, subject: &str, body: Value) -> Value {
    perform(client, subject, &body).await
}

async fn stream(cluster: &Cluster, mut config: Value) -> Client {
    let mut client = client(cluster, "app");
    (config["name"], config["subjects"], config["num_replicas"]) =
        (json!("S"), json!(["s.>"]), json!(3));
    api(&mut client, "STREAM.CREATE.S", config).await;
    client
}

async fn consumer(client: &mut Client, number: usize, mut config: Value) {
    config["durable_name"] = json!(format!("C{number}"));
    api(
        client,
        &format!("CONSUMER.CREATE.S.C{number}"),
        json!({"stream_name": "S", "config": config}),
    )
    .await;
}

async fn put(client: &mut Client, subject: String, headers: &str, bytes: usize) {
    let headers = match headers {
        "" => Bytes::new(),
        headers => format!("NATS/1.0\r\n{headers}\r\n\r\n").into(),
    };
    let ack = client
        .request(
            Outgoing {
                headers,
                ..Outgoing::new(subject, vec![b'x'; bytes])
            },
            PATIENCE,
        )
        .await
        .expect("an acknowledgement");
    assert!(
        serde_json::from_slice::<Value>(&ack.payload)
            .unwrap()
            .get("error")
            .is_none(),
        "{ack:?}"
    );
}

async fn fill(client: &mut Client, count: usize, subject: impl Fn(usize) -> String) {
    let broker = client.broker().unwrap();
    for n in 0..count {
        match (count - n) % 100 {
            1 => put(client, subject(n), "", 1).await,
            _ => client.publish(broker, &Outgoing::new(subject(n), "x")),
        }
    }
}

/// The ack subject of the next message, if there is one.
async fn fetch(client: &mut Client, number: usize) -> Option<Bytes> {
    let pull = Outgoing::new(
        format!("$JS.API.CONSUMER.MSG.NEXT.S.C{number}"),
        r#"{"batch":1,"no_wait":true}"#,
    );
    client
        .request(pull, PATIENCE)
        .await
        .expect("a message or a status")
        .reply
}

async fn work_off(client: &mut Client, number: usize) {
    let ack = fetch(client, number).await.expect("a job");
    client
        .request(Outgoing::new(ack, ""), PATIENCE)
        .await
        .expect("a confirmation");
}

async fn steps(mut operation: impl AsyncFnMut(usize)) -> u64 {
    sleep(Duration::from_secs(1)).await;
    let before = work::steps();
    for n in 0..OPERATIONS {
        operation(n).await;
    }
    work::steps() - before
}

fn assert_flat(workload: impl AsyncFn(&Cluster, usize) -> u64) {
    let [usual, tenfold] = [50, 500].map(|size| {
        let mut cost = 0;
        play(async |cluster| cost = workload(cluster, size).await);
        cost
    });
    assert!(
        usual > 0 && tenfold * 2 <= usual * 3,
        "{usual} steps grew to {tenfold}"
    );
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn a_put_costs_the_same_beside_more_keys_and_watchers() {
    assert_flat(async |cluster, size| {
        let mut client = stream(
            cluster,
            json!({"max_msgs_per_subject": 1, "allow_rollup_hdrs": true}),
        )
        .await;
        fill(&mut client, 10 * size, |n| format!("s.{n}.state")).await;
        let (broker, mut watchers) = (client.broker().unwrap(), Vec::new());
        for n in 0..=size {
            watchers.push(client.inbox(broker));
            let filter = if n == size {
                "s.>".to_owned()
            } else {
                format!("s.{n}.*")
            };
            consumer(&mut client, n, json!({"filter_subject": filter, "deliver_policy": "new", "ack_policy": "none", "deliver_subject": watchers[n].subject})).await;
        }
        steps(async |n| {
            put(
                &mut client,
                format!("s.{n}.state"),
                ["", "Nats-Rollup: sub"][n % 2],
                1,
            )
            .await;
            for watcher in [n, size] {
                assert_eq!(
                    watchers[watcher]
                        .next(Instant::now() + PATIENCE)
                        .await
                        .unwrap()
                        .subject,
                    format!("s.{n}.state")
                );
            }
        })
        .await
    });
}

#[test]
fn a_conditional_append_costs_the_same_with_more_aggregates_and_ids() {
    assert_flat(async |cluster, size| {
        let mut client = stream(cluster, json!({})).await;
        fill(&mut client, 10 * size, |n| format!("s.{}.{}", n / 5, n % 5)).await;
        steps(async |n| {
            let last = api(
                &mut client,
                "STREAM.MSG.GET.S",
                json!({"last_by_subj": format!("s.{n}.*")}),
            )
            .await;
            let expected = "Nats-Expected-Last-Subject-Sequence";
            let headers = format!(
                "{expected}: {}\r\n{expected}-Subject: s.{n}.*\r\nNats-Msg-Id: {n}",
                last["message"]["seq"]
            );
            put(&mut client, format!("s.{n}.5"), &headers, 1).await;
            assert_eq!(
                api(
                    &mut client,
                    "STREAM.PURGE.S",
                    json!({"filter": format!("s.{n}.>")})
                )
                .await["purged"],
                6
            );
        })
        .await
    });
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn a_job_costs_the_same_beside_more_tenants() {
    for retention in ["workqueue", "interest"] {
        assert_flat(async |cluster, size| {
            let mut client = stream(cluster, json!({"retention": retention})).await;
            let tenant =
                |n| json!({"filter_subject": format!("s.{n}.>"), "ack_policy": "explicit"});
            for n in 0..size {
                consumer(&mut client, n, tenant(n)).await;
            }
            fill(&mut client, 10 * size, |n| {
                format!("s.{}.{}", n % size, n / size)
            })
            .await;
            api(&mut client, "STREAM.INFO.S", json!({})).await;
            steps(async |n| {
                for _ in 0..2 {
                    work_off(&mut client, n).await;
                }
                consumer(&mut client, size + n, tenant(size + n)).await;
                assert_eq!(
                    api(&mut client, "STREAM.INFO.S", json!({})).await["state"]["messages"],
                    10 * size - 2 * (n + 1)
                );
            })
            .await
        });
    }
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn a_publish_that_evicts_costs_the_same_beside_more_idle_consumers_and_pending_acks() {
    assert_flat(async |cluster, size| {
        let mut client = stream(cluster, json!({"max_msgs": size})).await;
        fill(&mut client, size, |n| format!("s.{n}")).await;
        for n in 0..size {
            consumer(&mut client, n, json!({"ack_policy": "explicit"})).await;
        }
        for _ in 0..size {
            fetch(&mut client, 0).await.unwrap();
        }
        steps(async |n| put(&mut client, format!("s.{n}"), "", 1).await).await
    });
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn pending_counts_stay_exact_whatever_happens_to_the_stream() {
    const FILTERS: [&[&str]; 5] = [&[], &["s.1.*"], &["s.1.*"], &["s.*.2", "s.2.*"], &["s.0.0"]];
    for seed in 0..8 {
        play(async |cluster| {
            let mut client = stream(
                cluster,
                json!({"max_msgs": 20, "max_msgs_per_subject": 3, "allow_rollup_hdrs": true}),
            )
            .await;
            let (mut dice, mut starts) = (Dice::new(seed), Vec::new());
            for n in 0..20 {
                starts.push(dice.between(1, 9));
                consumer(&mut client, n, json!({"filter_subjects": FILTERS[n % 5], "ack_policy": "explicit", "deliver_policy": "by_start_sequence", "opt_start_seq": starts[n]})).await;
            }
            for step in 0..300 {
                let (subject, n) = (
                    format!("s.{}.{}", dice.between(0, 3), dice.between(0, 3)),
                    dice.between(0, 19) as usize,
                );
                match dice.between(0, 12) {
                    0 => put(&mut client, subject, "Nats-Rollup: sub", 1).await,
                    1 => drop(api(&mut client, "STREAM.PURGE.S", json!({"filter": subject})).await),
                    2 => drop(
                        ask(
                            &mut client,
                            "STREAM.MSG.DELETE.S",
                            &json!({"seq": step / 2}),
                        )
                        .await,
                    ),
                    3 | 4 => drop(fetch(&mut client, n).await),
                    _ => put(&mut client, subject, "", 1).await,
                }
                let info = api(&mut client, &format!("CONSUMER.INFO.S.C{n}"), json!({})).await;
                let next = starts[n].max(info["delivered"]["stream_seq"].as_u64().unwrap() + 1);
                let leader = cluster.brokers[&cluster.leader_of("S").unwrap()]
                    .engine()
                    .unwrap()
                    .replica(ACCOUNT, "S")
                    .unwrap();
                let wants = |subject: &&[u8]| {
                    n % 5 == 0
                        || FILTERS[n % 5]
                            .iter()
                            .any(|filter| subject::matches(filter.as_bytes(), subject))
                };
                let expected = leader.replica.read(|machine| {
                    (next..=machine.store().last_seq())
                        .filter_map(|seq| machine.store().subject_of(seq))
                        .filter(wants)
                        .count()
                });
                assert_eq!(info["num_pending"], expected, "seed {seed}, step {step}");
            }
        });
    }
}

#[test]
fn a_replica_that_missed_purged_entries_is_sent_only_the_missing_messages() {
    const SIZE: usize = 16 * 1024;
    play_plan(&Plan::new(2), async |cluster| {
        cluster
            .nodes()
            .into_iter()
            .for_each(|node| cluster.start(node));
        until_ready(cluster).await;
        let mut client = stream(cluster, json!({})).await;
        for n in 0..200 {
            put(&mut client, format!("s.{n}"), "", SIZE).await;
        }
        sleep(PATIENCE).await;
        let leader = cluster.leader_of("S").unwrap();
        let away = cluster
            .nodes()
            .into_iter()
            .find(|node| *node != leader)
            .unwrap();
        cluster.crash(away).await;
        put(&mut client, "s.missed".into(), "", SIZE).await;
        sleep(PATIENCE).await;
        let replica = |cluster: &Cluster, node| {
            cluster.brokers[&node]
                .engine()
                .unwrap()
                .replica(ACCOUNT, "S")
                .unwrap()
        };
        assert!(replica(cluster, leader).replica.checkpoint().await);
        let before = cluster.world.network.sent_bytes();
        cluster.start(away);
        sleep(4 * PATIENCE).await;
        assert_eq!(
            replica(cluster, away)
                .replica
                .read(|machine| machine.store().state().messages),
            201
        );
        let sent = cluster.world.network.sent_bytes() - before;
        assert!(sent < 20 * SIZE as u64, "{sent} bytes");
    });
}

#[test]
fn a_narrow_link_delays_a_burst_but_costs_no_election_and_no_other_request() {
    const COUNT: usize = 200;
    play(async |cluster| {
        let mut client = stream(cluster, json!({})).await;
        consumer(&mut client, 0, json!({"ack_policy": "none"})).await;
        let leader = cluster.leader_of("S").unwrap();
        let replica = cluster.brokers[&leader]
            .engine()
            .unwrap()
            .replica(ACCOUNT, "S")
            .unwrap();
        let (term, end) = (
            replica.replica.group().unwrap().term(),
            Instant::now() + Duration::from_secs(120),
        );
        cluster.world.network.limit_bandwidth(400_000);
        let mut acks = client.inbox(leader);
        for _ in 0..COUNT {
            client.publish(
                leader,
                &Outgoing {
                    reply: Some(acks.subject.clone().into()),
                    ..Outgoing::new("s.a", vec![0; 20_000])
                },
            );
            sleep(Duration::from_millis(25)).await;
        }
        for seq in 1..=COUNT {
            assert_eq!(
                serde_json::from_slice::<Value>(&acks.next(end).await.unwrap().payload).unwrap()["seq"],
                seq
            );
        }
        while client.broker() == Some(leader) {
            client.turn_away();
        }
        let remote = client.broker().unwrap();
        let mut messages = client.inbox(remote);
        client.publish(
            remote,
            &Outgoing {
                reply: Some(messages.subject.clone().into()),
                ..Outgoing::new("$JS.API.CONSUMER.MSG.NEXT.S.C0", COUNT.to_string())
            },
        );
        messages.next(end).await.unwrap();
        let info = client
            .api("CONSUMER.INFO.S.C0", &json!({}), PATIENCE)
            .await
            .expect("the route is not flooded");
        assert!(info["num_pending"].as_u64() > Some(100), "{info}");
        for _ in 1..COUNT {
            messages.next(end).await.unwrap();
        }
        assert_eq!(replica.replica.group().unwrap().term(), term);
    });
}

#[test]
fn a_request_for_a_stream_without_quorum_gets_an_error() {
    play(async |cluster| {
        let mut client = stream(cluster, json!({})).await;
        let left = cluster
            .nodes()
            .into_iter()
            .find(|node| Some(*node) != cluster.leader_of("S"));
        for node in cluster
            .nodes()
            .into_iter()
            .filter(|node| Some(*node) != left)
        {
            cluster.crash(node).await;
        }
        let answer = client
            .api("STREAM.PURGE.S", &json!({}), PATIENCE)
            .await
            .expect("an answer");
        assert_eq!(answer["error"]["err_code"], 10008);
    });
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn a_flood_of_requests_for_a_stream_without_quorum_is_answered_in_full() {
    play(async |cluster| {
        let mut client = stream(cluster, json!({})).await;
        let pair = json!({"name": "PAIR", "subjects": ["pair"], "num_replicas": 2});
        api(&mut client, "STREAM.CREATE.PAIR", pair).await;
        cluster
            .crash(cluster.leader_of("PAIR").expect("a leader"))
            .await;
        // The first refusal shows that the loss of quorum is known.
        let refusal = client.api("STREAM.PURGE.PAIR", &json!({}), PATIENCE).await;
        assert_eq!(refusal.expect("an answer")["error"]["err_code"], 10008);
        let broker = client.broker().expect("two are left");
        let mut inboxes = Vec::new();
        for _ in 0..3000 {
            let inbox = client.inbox(broker);
            let purge = Outgoing {
                reply: Some(inbox.subject.clone().into()),
                ..Outgoing::new("$JS.API.STREAM.PURGE.PAIR", "")
            };
            client.publish(broker, &purge);
            inboxes.push(inbox);
        }
        api(&mut client, "STREAM.INFO.S", json!({})).await;
        let deadline = Instant::now() + Duration::from_secs(10);
        for mut inbox in inboxes {
            let answer = inbox.next(deadline).await.expect("an answer");
            let answer: Value = serde_json::from_slice(&answer.payload).unwrap();
            assert_eq!(answer["error"]["err_code"], 10008);
        }
    });
}
