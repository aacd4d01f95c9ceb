//! Clients that follow the manual's leader election never hold a lease at the same time.

use std::time::Duration;

use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::client::Client;
use sim::cluster::Cluster;
use sim::dice::Dice;
use sim::plan::Plan;
use sim::scenario::{client, perform, play, play_plan, store, until_ready, until_serving};
use tokio::time::{Instant, sleep};

const STREAM: &str = "KV_locks";
const KEY: &str = "$KV.locks.leader";
const TTL: Duration = Duration::from_secs(10);
/// What the manual has a holder deduct for the brokers' clocks.
const MARGIN: Duration = Duration::from_secs(4);
const TIMEOUT: Duration = Duration::from_secs(1);
const CONTEST: Duration = Duration::from_secs(150);
const CREATE: &str = "Nats-TTL: 10s\r\n";
const TOUCH: &str = "Nats-TTL: touch\r\n";
const WRONG_LAST_SEQUENCE: u64 = 10071;

/// The time during which a client considered itself the holder.
#[derive(Debug)]
struct Tenure {
    token: u64,
    from: Instant,
    until: Instant,
}

fn bucket() -> Value {
    json!({
        "name": STREAM, "subjects": ["$KV.locks.>"], "num_replicas": 3, "max_msgs_per_subject": 1,
        "allow_msg_ttl": true, "deny_delete": true, "metadata": { "weir.dev/leases": "true" },
    })
}

fn write(headers: &str, revision: u64) -> Outgoing {
    let block =
        format!("NATS/1.0\r\n{headers}Nats-Expected-Last-Subject-Sequence: {revision}\r\n\r\n");
    Outgoing {
        headers: block.into(),
        ..Outgoing::new(KEY, "")
    }
}

/// The key's revision, or else the error code if there is one.
async fn send(client: &mut Client, message: Outgoing) -> Result<u64, Option<u64>> {
    let reply = client.request(message, TIMEOUT).await;
    let ack = reply.and_then(|it| serde_json::from_slice::<Value>(&it.payload).ok());
    let ack = ack.unwrap_or_default();
    let revision = ack["seq"].as_u64().filter(|seq| *seq > 0);
    revision.ok_or(ack["error"]["err_code"].as_u64())
}

async fn contend(mut client: Client, end: Instant) -> Vec<Tenure> {
    let mut tenures = Vec::new();
    while Instant::now() < end {
        let sent = Instant::now();
        if let Ok(token) = send(&mut client, write(CREATE, 0)).await {
            let from = Instant::now();
            let until = hold(&mut client, token, sent, end).await + TTL - MARGIN;
            tenures.push(Tenure { token, from, until });
        }
        sleep(Duration::from_millis(client.dice().between(50, 400))).await;
    }
    tenures
}

/// Renews a lease until it is lost, even after a pause. Returns when the last successful request was sent.
async fn hold(client: &mut Client, token: u64, mut renewed: Instant, end: Instant) -> Instant {
    let mut revision = token;
    while Instant::now() < end {
        let dice = client.dice();
        let wait_ms = match dice.percent(25) {
            true => dice.between(8_000, 16_000),
            false => dice.between(300, 2_000),
        };
        let headers = if dice.percent(70) { TOUCH } else { "" };
        sleep(Duration::from_millis(wait_ms)).await;
        let sent = Instant::now();
        match send(client, write(headers, revision)).await {
            Ok(seq) => {
                assert_eq!(seq == revision, headers == TOUCH);
                revision = seq;
                renewed = sent;
            }
            Err(Some(WRONG_LAST_SEQUENCE)) => break,
            Err(_) => {}
        }
    }
    renewed
}

async fn fail_leaders(cluster: &mut Cluster, dice: &mut Dice, end: Instant) {
    while Instant::now() < end {
        sleep(Duration::from_millis(dice.between(3_000, 9_000))).await;
        match cluster.leader_of(STREAM) {
            Some(leader) if dice.percent(50) => cluster.crash(leader).await,
            Some(leader) => cluster.world.network.isolate(leader, &cluster.nodes()),
            None => {}
        }
        sleep(Duration::from_millis(dice.between(1_000, 6_000))).await;
        cluster.heal().await;
    }
}

fn contest(seed: u64) {
    play_plan(&Plan::new(seed), async |cluster| {
        let mut dice = Dice::of(seed, "leases");
        // All clocks differ within the tolerance, and one may be an hour off.
        let mut wrong_ms = [0, 3_600_000, -3_600_000][(seed % 3) as usize];
        for node in cluster.nodes() {
            let offset_ms = dice.between(0, 1_800) as i64 - 900 + std::mem::take(&mut wrong_ms);
            cluster.brokers[&node]
                .clock
                .set_offset_ns(offset_ms * 1_000_000);
            cluster.start(node);
        }
        until_ready(cluster).await;
        let mut admin = client(cluster, "admin");
        perform(&mut admin, "STREAM.CREATE.KV_locks", &bucket()).await;

        let end = Instant::now() + CONTEST;
        let [a, b, c] =
            ["a", "b", "c"].map(|name| Client::new(cluster.world.bus.clone(), name, seed));
        let (a, b, c, ()) = tokio::join!(
            contend(a, end),
            contend(b, end),
            contend(c, end),
            fail_leaders(cluster, &mut dice, end)
        );
        let mut tenures = Vec::from_iter([a, b, c].into_iter().flatten());
        tenures.sort_by_key(|tenure| tenure.token);
        assert!(tenures.len() >= 2, "seed {seed}: {tenures:?}");
        for (earlier, later) in tenures.iter().zip(&tenures[1..]) {
            let is_exclusive = earlier.token < later.token && earlier.until <= later.from;
            assert!(is_exclusive, "seed {seed}: {earlier:?} overlaps {later:?}");
        }

        // No renewal has made the key permanent.
        sleep(3 * TTL).await;
        until_serving(cluster, STREAM).await;
        store(&mut admin, write(CREATE, 0)).await;
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn a_lease_never_has_two_holders() {
    (1..=24).for_each(contest);
}

#[test]
fn a_mirror_keeps_a_touched_key_as_long_as_its_origin() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        perform(&mut client, "STREAM.CREATE.KV_locks", &bucket()).await;
        let mirror = json!({
            "name": "M", "mirror": { "name": STREAM }, "max_msgs_per_subject": 1, "allow_msg_ttl": true,
        });
        perform(&mut client, "STREAM.CREATE.M", &mirror).await;
        let revision = store(&mut client, write(CREATE, 0)).await;
        sleep(Duration::from_secs(8)).await;
        assert_eq!(store(&mut client, write(TOUCH, revision)).await, revision);
        for (wait_s, expected) in [(9, Some(revision)), (2, None)] {
            sleep(Duration::from_secs(wait_s)).await;
            for stream in [STREAM, "M"] {
                let subject = format!("STREAM.MSG.GET.{stream}");
                let got = client
                    .api(&subject, &json!({ "last_by_subj": KEY }), TIMEOUT)
                    .await;
                let got = got.expect("a response");
                assert_eq!(got["message"]["seq"].as_u64(), expected, "{stream}: {got}");
            }
        }
    });
}
