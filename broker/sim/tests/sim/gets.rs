//! Which replica answers a direct get, and how fresh the answer is.

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::{NodeId, Timing};
use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::client::Client;
use sim::cluster::Cluster;
use sim::plan::Plan;
use sim::scenario::{
    PATIENCE, ask, client, perform, play, play_plan, store, until, until_ready, until_serving,
};
use tokio::time::{Instant, sleep};

const NO_LEADER: &str = "NATS/1.0 503 No Leader\r\n\r\n";
const VALUE_BYTES: usize = 40_000;

/// Creates a stream of three replicas with one value. Returns its leader and a follower.
async fn prepare(
    cluster: &Cluster,
    client: &mut Client,
    metadata: Value,
    value: &str,
) -> (NodeId, NodeId) {
    let config = json!({
        "name": "S", "subjects": ["s"], "num_replicas": 3, "allow_direct": true, "metadata": metadata,
    });
    perform(client, "STREAM.CREATE.S", &config).await;
    store(client, Outgoing::new("s", value.to_owned())).await;
    // Simulated time, in which the followers subscribe.
    sleep(Duration::from_secs(1)).await;
    let leader = cluster.leader_of("S").expect("it has stored a message");
    let follower = cluster.nodes().into_iter().find(|node| *node != leader);
    (leader, follower.expect("there are three"))
}

/// Sends a request `count` times at once. Returns each payload, or the status in its place.
async fn request(
    client: &mut Client,
    broker: NodeId,
    mut message: Outgoing,
    count: usize,
) -> Vec<String> {
    let (mut inbox, mut replies) = (client.inbox(broker), Vec::new());
    message.reply = Some(inbox.subject.clone().into());
    (0..count).for_each(|_| client.publish(broker, &message));
    while replies.len() < count {
        let reply = inbox
            .next(Instant::now() + PATIENCE)
            .await
            .expect("a reply");
        let text = if reply.payload.is_empty() {
            reply.headers
        } else {
            reply.payload
        };
        replies.push(String::from_utf8_lossy(&text).into_owned());
    }
    replies
}

async fn get(client: &mut Client, broker: NodeId, count: usize) -> Vec<String> {
    request(
        client,
        broker,
        Outgoing::new("$JS.API.DIRECT.GET.S.s", ""),
        count,
    )
    .await
}

async fn put(client: &mut Client, broker: NodeId, value: &str) {
    let acks = request(client, broker, Outgoing::new("s", value.to_owned()), 1).await;
    assert!(
        acks[0].contains("seq") && !acks[0].contains("error"),
        "{acks:?}"
    );
}

#[test]
fn a_follower_answers_from_its_own_store() {
    play(async |cluster| {
        let (mut client, value) = (client(cluster, "one"), "x".repeat(VALUE_BYTES));
        let (_, follower) = prepare(cluster, &mut client, json!({}), &value).await;
        let before = cluster.world.network.sent_bytes();
        assert!(
            get(&mut client, follower, 10)
                .await
                .iter()
                .all(|it| *it == value)
        );
        let values_sent = (cluster.world.network.sent_bytes() - before) / VALUE_BYTES as u64;
        assert_eq!(values_sent, 0);
    });
}

#[test]
fn a_lagging_follower_returns_the_latest_acknowledged_value() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let (leader, follower) = prepare(cluster, &mut client, json!({}), "first").await;
        cluster
            .world
            .network
            .slow_down(leader, follower, Duration::from_millis(40));
        for number in 0..60 {
            let (value, count) = (number.to_string(), 1 + number % 3);
            put(&mut client, leader, &value).await;
            assert_eq!(get(&mut client, follower, count).await, vec![value; count]);
        }
    });
}

#[test]
fn a_replica_that_is_cut_off_refuses_unless_stale_reads_are_allowed() {
    for (stale_reads, expected) in [("false", NO_LEADER), ("true", "old")] {
        for was_leader in [false, true] {
            play(async |cluster| {
                let mut client = client(cluster, "one");
                let metadata = json!({ "weir.dev/stale-reads": stale_reads });
                let (leader, follower) = prepare(cluster, &mut client, metadata, "old").await;
                let cut_off = if was_leader { leader } else { follower };
                cluster.world.network.isolate(cut_off, &cluster.nodes());
                let other_leader = || cluster.leader_of("S").filter(|node| *node != cut_off);
                let leader = until("the majority has a leader", other_leader).await;
                until_serving(cluster, "S").await;
                put(&mut client, leader, "new").await;
                assert_eq!(get(&mut client, cut_off, 2).await, [expected; 2]);
                let (mut inbox, body) = (client.inbox(cut_off), r#"{"last_by_subj":"s"}"#);
                let mut api_get = Outgoing::new("$JS.API.STREAM.MSG.GET.S", body);
                api_get.reply = Some(inbox.subject.clone().into());
                client.publish(cut_off, &api_get);
                let reply = inbox.next(Instant::now() + PATIENCE).await;
                assert!(
                    reply.is_none_or(|it| !String::from_utf8_lossy(&it.payload).contains("seq"))
                );
            });
        }
    }
}

#[test]
fn a_replica_that_is_cut_off_serves_nothing_that_has_expired() {
    let life = Duration::from_secs(20);
    for was_leader in [false, true] {
        play(async |cluster| {
            let mut client = client(cluster, "one");
            let metadata = json!({ "weir.dev/stale-reads": "true" });
            let (leader, follower) = prepare(cluster, &mut client, metadata, "old").await;
            let mut info = perform(&mut client, "STREAM.INFO.S", &json!({})).await;
            let mut config = info["config"].take();
            config["max_age"] = json!(life.as_nanos() as u64);
            config["duplicate_window"] = config["max_age"].clone();
            perform(&mut client, "STREAM.UPDATE.S", &config).await;
            // Simulated time, in which the followers apply the update.
            sleep(Duration::from_secs(1)).await;
            let cut_off = if was_leader { leader } else { follower };
            cluster.world.network.isolate(cut_off, &cluster.nodes());
            assert_eq!(get(&mut client, cut_off, 1).await, ["old"]);
            sleep(life).await;
            let not_found = "NATS/1.0 404 Message Not Found\r\n\r\n";
            assert_eq!(get(&mut client, cut_off, 1).await, [not_found]);
        });
    }
}

/// The streams that answer direct gets for `S`, through all brokers.
async fn answering_streams(cluster: &Cluster, client: &mut Client) -> String {
    // Simulated time, in which the mirror catches up and subscriptions spread.
    sleep(Duration::from_secs(5)).await;
    let mut names = BTreeSet::new();
    for broker in cluster.nodes() {
        let mut inbox = client.inbox(broker);
        let mut get = Outgoing::new("$JS.API.DIRECT.GET.S.s", "");
        get.reply = Some(inbox.subject.clone().into());
        client.publish(broker, &get);
        let reply = inbox
            .next(Instant::now() + PATIENCE)
            .await
            .expect("a reply");
        let headers = String::from_utf8_lossy(&reply.headers);
        let name = headers
            .lines()
            .find_map(|line| line.strip_prefix("Nats-Stream: "));
        names.insert(name.expect("a message").to_owned());
    }
    names.into_iter().collect()
}

#[test]
fn a_mirror_answers_for_an_origin_in_its_cluster_only_if_that_allows_stale_reads() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let origin = json!({ "name": "S", "subjects": ["s"], "allow_direct": true });
        perform(&mut client, "STREAM.CREATE.S", &origin).await;
        sleep(sim::network::PROPAGATION).await;
        store(&mut client, Outgoing::new("s", "value")).await;
        let mirror = json!({ "name": "M", "mirror": { "name": "S" }, "num_replicas": 3 });
        perform(&mut client, "STREAM.CREATE.M", &mirror).await;
        // The simulated bus gives a request to the first member of a queue group on the client's broker.
        if cluster.leader_of("M") == cluster.leader_of("S") {
            perform(&mut client, "STREAM.LEADER.STEPDOWN.M", &json!({})).await;
        }
        assert_eq!(answering_streams(cluster, &mut client).await, "S");
        let mut config = perform(&mut client, "STREAM.INFO.S", &json!({})).await["config"].take();
        for (stale_reads, expected) in [("true", "MS"), ("false", "S")] {
            config["metadata"] = json!({ "weir.dev/stale-reads": stale_reads });
            perform(&mut client, "STREAM.UPDATE.S", &config).await;
            assert_eq!(answering_streams(cluster, &mut client).await, expected);
        }
        perform(&mut client, "STREAM.DELETE.S", &Value::Null).await;
        assert_eq!(answering_streams(cluster, &mut client).await, "M");
    });
}

#[test]
fn a_mistyped_stale_reads_setting_is_refused() {
    play(async |cluster| {
        let config = json!({ "name": "S", "metadata": { "weir.dev/stale-reads": "yes" } });
        let reply = ask(&mut client(cluster, "one"), "STREAM.CREATE.S", &config).await;
        assert!(
            reply.to_string().contains("must be true or false"),
            "{reply}"
        );
    });
}

fn slow_down_all(cluster: &Cluster, delay_max: Duration) {
    for from in cluster.nodes() {
        for to in cluster.nodes().into_iter().filter(|to| *to != from) {
            cluster.world.network.slow_down(from, to, delay_max);
        }
    }
}

#[test]
fn steady_reads_at_the_leader_never_wait_for_a_quorum() {
    for subject in ["$JS.API.DIRECT.GET.S", "$JS.API.STREAM.MSG.GET.S"] {
        play(async |cluster| {
            let mut client = client(cluster, "one");
            let (leader, _) = prepare(cluster, &mut client, json!({}), "first").await;
            // The first read of a stream makes its leader claim a lease.
            let first = Outgoing::new(subject, r#"{"seq":1}"#);
            request(&mut client, leader, first, 1).await;
            slow_down_all(cluster, Duration::from_millis(100));
            put(&mut client, leader, "second").await;
            for _ in 0..100 {
                // Simulated time, which passes only while something is waited for.
                let asked = Instant::now();
                request(
                    &mut client,
                    leader,
                    Outgoing::new(subject, r#"{"seq":2}"#),
                    1,
                )
                .await;
                assert!(asked.elapsed() < Duration::from_millis(10), "{subject}");
                sleep(Duration::from_millis(50)).await;
            }
        });
    }
}

#[test]
fn a_follower_answers_over_links_as_slow_as_max_rtt() {
    let rtt = Duration::from_secs(2);
    let plan = Plan {
        timing: Timing::for_rtt(rtt),
        ..Plan::new(1)
    };
    play_plan(&plan, async |cluster| {
        for node in cluster.nodes() {
            cluster.start(node);
        }
        until_ready(cluster).await;
        let mut client = client(cluster, "one");
        let (_, follower) = prepare(cluster, &mut client, json!({}), "value").await;
        slow_down_all(cluster, rtt / 2);
        for _ in 0..30 {
            // The lease expires.
            sleep(3 * rtt).await;
            assert_eq!(get(&mut client, follower, 1).await, ["value"]);
        }
    });
}
