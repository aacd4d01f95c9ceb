//! A message that fails is in the dead-letter stream exactly once before its origin drops it, whatever breaks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use engine::bus::Outgoing;
use jetstream::StreamMachine;
use serde_json::{Value, json};
use sim::broker::ACCOUNT;
use sim::client::{Client, Received};
use sim::cluster::Cluster;
use sim::fault;
use sim::names::EVENTS;
use sim::nemesis;
use sim::plan::Plan;
use sim::scenario::{ask, client, perform, play, play_plan, until, until_ready, until_serving};
use tokio::time::{Instant, sleep};

const DEAD: &str = "DEAD";
/// As short as a duplicate window may be, so that every failover outlasts it.
const SHORT_NS: u64 = 100_000_000;
const MESSAGES: u64 = 120;
const PACE: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(1);
const RAGING: Duration = Duration::from_secs(15);
const HEALING_MAX: Duration = Duration::from_secs(120);

/// For requests that are sent while faults are injected.
async fn insist(client: &mut Client, subject: &str, body: &Value) -> Value {
    loop {
        match client.api(subject, body, 3 * PATIENCE).await {
            Some(answer) if answer["error"].is_null() => return answer,
            _ => sleep(PACE).await,
        }
    }
}

fn target(max_msgs: i64) -> Value {
    json!({
        "name": DEAD, "num_replicas": 3, "max_msgs": max_msgs, "duplicate_window": SHORT_NS,
        "metadata": {"weir.dev/dead-letters-from": EVENTS},
    })
}

async fn create_origin(admin: &mut Client, retention: &str) {
    let stream = json!({
        "name": EVENTS, "subjects": ["events"], "num_replicas": 3, "retention": retention,
        "duplicate_window": 3_600_000_000_000u64,
    });
    perform(admin, "STREAM.CREATE.EVENTS", &stream).await;
    let config = json!({
        "durable_name": "c", "ack_policy": "explicit", "ack_wait": 1_000_000_000, "max_deliver": 2,
        "metadata": {"weir.dev/dead-letter-stream": DEAD},
    });
    let consumer = json!({"stream_name": EVENTS, "config": config});
    perform(admin, "CONSUMER.CREATE.EVENTS.c", &consumer).await;
}

async fn publish(client: &mut Client, number: u64) {
    let headers = wire::headers::Builder::new().add_number("Nats-Msg-Id", number);
    let message = Outgoing {
        headers: headers.build().into(),
        ..Outgoing::new("events", number.to_string())
    };
    loop {
        let ack = client.request(message.clone(), PATIENCE).await;
        let ack = ack.and_then(|ack| serde_json::from_slice::<Value>(&ack.payload).ok());
        if ack.is_some_and(|ack| ack["error"].is_null() && ack["seq"].is_u64()) {
            return;
        }
        sleep(PACE).await;
    }
}

/// A message, and the subject for its acknowledgement.
async fn fetch(client: &mut Client) -> Option<(u64, Bytes)> {
    let pull = json!({"batch": 1, "expires": 500_000_000}).to_string();
    let pull = Outgoing::new("$JS.API.CONSUMER.MSG.NEXT.EVENTS.c", pull);
    let Received { reply, payload, .. } = client.request(pull, PATIENCE).await?;
    Some((number(&payload)?, reply?))
}

fn number(text: &[u8]) -> Option<u64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

fn answer(client: &mut Client, to: Bytes, verb: &'static str) {
    if let Some(broker) = client.broker() {
        client.publish(broker, &Outgoing::new(to, verb));
    }
}

/// What each running replica of a stream says.
fn read<T>(cluster: &Cluster, stream: &str, look: impl Fn(&StreamMachine) -> T) -> Vec<T> {
    let brokers = cluster.brokers.values();
    let replicas = brokers.filter_map(|broker| broker.engine()?.replica(ACCOUNT, stream));
    replicas
        .map(|replica| replica.replica.read(&look))
        .collect()
}

async fn until_origin_is_empty(cluster: &mut Cluster, last_seq: u64) {
    let deadline = Instant::now() + HEALING_MAX;
    loop {
        // An injected sync failure may strike late, and its broker must be restarted.
        cluster.heal().await;
        let states = read(cluster, EVENTS, |it| {
            (it.store().state().messages, it.store().last_seq())
        });
        if states == [(0, last_seq); 3] {
            return;
        }
        assert!(Instant::now() < deadline, "the origin has {states:?}");
        sleep(PATIENCE).await;
    }
}

/// Asks a cluster that is still recovering: corrupt messages are being repaired, and a late fault may stop a broker.
async fn inquire(cluster: &mut Cluster, client: &mut Client, subject: &str, body: Value) -> Value {
    let deadline = Instant::now() + HEALING_MAX;
    loop {
        match client.api(subject, &body, 3 * PATIENCE).await {
            Some(answer) if answer["error"].is_null() => return answer,
            answer => assert!(Instant::now() < deadline, "{subject} {body}: {answer:?}"),
        }
        cluster.heal().await;
        sleep(PACE).await;
    }
}

#[test]
fn a_lost_confirmation_repeats_nothing_after_the_duplicate_window() {
    play(async |cluster| {
        let mut admin = client(cluster, "admin");
        create_origin(&mut admin, "workqueue").await;
        perform(&mut admin, "STREAM.CREATE.DEAD", &target(-1)).await;
        publish(&mut admin, 1).await;
        let (_, ack) = fetch(&mut admin).await.expect("the message");
        let stored = || read(cluster, EVENTS, |it| it.store().last_seq());
        until("all replicas have it", || {
            (stored() == [1; 3]).then_some(())
        })
        .await;
        answer(&mut admin, ack, "+TERM");
        while !read(cluster, DEAD, |it| it.store().last_seq()).contains(&1) {
            sleep(Duration::from_micros(100)).await;
        }
        let waiting = |it: &StreamMachine| it.store().state().messages;
        assert_eq!(read(cluster, EVENTS, waiting), [1; 3]);
        cluster.power_failure().await;
        sleep(Duration::from_secs(300)).await;
        until_origin_is_empty(cluster, 1).await;
        until_serving(cluster, DEAD).await;
        let info = perform(&mut admin, "STREAM.INFO.DEAD", &json!({})).await;
        assert_eq!(info["state"]["last_seq"], 1);
        let info = ask(&mut admin, "CONSUMER.INFO.EVENTS.c", &json!({})).await;
        let expected = json!({"stream": DEAD, "pending": 0, "copied": 1, "dropped": 0});
        assert_eq!(info["dead_letter"], expected);
    });
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn a_failed_message_is_copied_exactly_once_whatever_breaks() {
    let variable = |name| std::env::var(name).ok().and_then(|it| it.parse().ok());
    let first: u64 = variable("SIM_FIRST").unwrap_or(1);
    for seed in first..first + variable("SIM_SEEDS").unwrap_or(50).div_ceil(2) {
        eprintln!("seed {seed}");
        play_plan(&Plan::new(seed), async |cluster| run(cluster, seed).await);
    }
}

async fn run(cluster: &mut Cluster, seed: u64) {
    cluster.heal().await;
    until_ready(cluster).await;
    cluster.streams = vec![EVENTS, DEAD];
    let [mut admin, mut writer, mut worker] =
        ["admin", "writer", "worker"].map(|name| client(cluster, name));
    create_origin(
        &mut admin,
        if seed % 4 < 2 {
            "workqueue"
        } else {
            "interest"
        },
    )
    .await;
    let mut acknowledged = BTreeSet::new();
    let work = async {
        loop {
            let Some((number, ack)) = fetch(&mut worker).await else {
                sleep(PACE).await;
                continue;
            };
            match number % 4 {
                0 => {
                    acknowledged.insert(number);
                    answer(&mut worker, ack, "+ACK");
                }
                1 => answer(&mut worker, ack, "+TERM"),
                2 => answer(&mut worker, ack, "-NAK"),
                _ => {}
            }
        }
    };
    let write = async {
        for number in 1..=MESSAGES {
            publish(&mut writer, number).await;
            sleep(PACE).await;
        }
    };
    // The target is missing at first, and then full for a while.
    let provide = async {
        sleep(RAGING / 8).await;
        insist(&mut admin, "STREAM.CREATE.DEAD", &target(20)).await;
        sleep(RAGING / 3).await;
        insist(&mut admin, "STREAM.UPDATE.DEAD", &target(-1)).await;
    };
    let rage = async {
        nemesis::rage(cluster, fault::ALL, seed, RAGING).await;
        until_origin_is_empty(cluster, MESSAGES).await;
    };
    tokio::select! {
        biased;
        _ = async { tokio::join!(biased; work, write, provide) } => unreachable!("the worker never stops"),
        () = rage => {}
    }
    let info = inquire(cluster, &mut admin, "STREAM.INFO.DEAD", json!({})).await;
    let mut copies = BTreeMap::<u64, u64>::new();
    for seq in 1..=info["state"]["last_seq"].as_u64().expect("a sequence") {
        let found = inquire(
            cluster,
            &mut admin,
            "STREAM.MSG.GET.DEAD",
            json!({"seq": seq}),
        )
        .await;
        let data = found["message"]["data"].as_str().expect("a payload");
        let payload = data_encoding::BASE64
            .decode(data.as_bytes())
            .expect("base64");
        *copies
            .entry(number(&payload).expect("a number"))
            .or_default() += 1;
    }
    for number in 1..=MESSAGES {
        let count = copies.get(&number).copied().unwrap_or(0);
        // An acknowledgement may have been lost or late.
        let least = u64::from(!acknowledged.contains(&number));
        assert!(
            (least..=1).contains(&count),
            "message {number} has {count} dead letters"
        );
    }
}
