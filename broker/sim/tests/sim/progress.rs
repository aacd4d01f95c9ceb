//! Deliveries and unconfirmed acks share log entries, and no client waits for that.

use std::time::Duration;

use bytes::Bytes;
use consensus::NodeId;
use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::broker::ACCOUNT;
use sim::client::{Client, Inbox};
use sim::cluster::Cluster;
use sim::observer;
use sim::scenario::{ask, client, perform, play, publish, until, until_ready, until_serving};
use tokio::time::{Instant, sleep};

/// How long progress may be deferred.
const DELAY: Duration = Duration::from_millis(50);
/// Enough simulated time for a request and a commit, but not for the delay.
const PROMPT: Duration = Duration::from_millis(25);

/// The client of the consumer `C` of the stream `S`, on the stream's leader.
struct Worker {
    client: Client,
    broker: NodeId,
    inbox: Inbox,
    config: Value,
}

impl Worker {
    /// Creates the consumer with these settings, and publishes its messages.
    async fn start(cluster: &Cluster, settings: &[&Value], messages: u64) -> Worker {
        let mut config = json!({"durable_name": "C", "ack_policy": "explicit"});
        for (name, value) in settings.iter().flat_map(|it| it.as_object().unwrap()) {
            config[name] = value.clone();
        }
        // Brokers recognize a repeated request by its reply subject.
        let mut client = client(cluster, &format!("worker{}", applied_index(cluster)));
        let broker = cluster.leader_of("S").unwrap();
        let inbox = client.listen(broker, "inbox".to_owned());
        let create = json!({"stream_name": "S", "config": config});
        perform(&mut client, "CONSUMER.CREATE.S.C", &create).await;
        for _ in 0..messages {
            publish(&mut client).await;
        }
        let local = cluster.brokers[&broker]
            .engine()
            .unwrap()
            .replica(ACCOUNT, "S")
            .unwrap();
        until("the leader has a lease", || {
            local.replica.lease().holds().then_some(())
        })
        .await;
        Worker {
            client,
            broker,
            inbox,
            config,
        }
    }

    /// The ack subject of the next message, which has to arrive promptly.
    async fn next(&mut self) -> Bytes {
        if self.config["deliver_subject"].is_null() {
            let pull = Outgoing {
                reply: Some("inbox".into()),
                ..Outgoing::new("$JS.API.CONSUMER.MSG.NEXT.S.C", "1")
            };
            self.client.publish(self.broker, &pull);
        }
        let message = self.inbox.next(Instant::now() + PROMPT).await;
        let subject = message.and_then(|it| it.reply);
        subject.unwrap_or_else(|| panic!("no prompt delivery with {}", self.config))
    }

    async fn answer_next(&mut self, verb: &'static str) {
        let answer = Outgoing::new(self.next().await, verb);
        self.client.publish(self.broker, &answer);
    }

    async fn confirm_next(&mut self) {
        let ack = Outgoing::new(self.next().await, "+ACK");
        let confirmation = self.client.request(ack, PROMPT).await;
        assert!(confirmation.is_some(), "{}", self.config);
    }

    async fn api(&mut self, call: &str) -> Value {
        perform(&mut self.client, call, &json!({})).await
    }
}

async fn create_stream(cluster: &Cluster, mut config: Value) {
    (config["name"], config["subjects"]) = (json!("S"), json!(["s"]));
    perform(&mut client(cluster, "admin"), "STREAM.CREATE.S", &config).await;
    until_serving(cluster, "S").await;
    // The scenarios count entries, so the one that begins the checksum must come before them.
    let is_confirmed = |engine: &engine::Engine| engine.env().consensus.unconfirmed().is_empty();
    let all = || cluster.engines_at(0).all(is_confirmed).then_some(());
    sim::scenario::until("the replicas have compared their checksums", all).await;
}

fn applied_index(cluster: &Cluster) -> u64 {
    let leader = &cluster.brokers[&cluster.leader_of("S").unwrap()];
    let local = leader.engine().unwrap().replica(ACCOUNT, "S").unwrap();
    observer::view(&local.replica).applied_index
}

/// Settings under which progress is deferred.
fn plain_settings() -> [Value; 3] {
    [
        json!({}),
        json!({"max_ack_pending": 1}),
        json!({"ack_policy": "all"}),
    ]
}

/// Settings that the next leader enforces from the deliveries in the log.
fn strict_settings() -> [Value; 3] {
    [
        json!({"max_deliver": 5}),
        json!({"metadata": {"weir.dev/order-by": "subject"}}),
        json!({"metadata": {"weir.dev/max-deliveries": "1000/s"}}),
    ]
}

#[test]
fn no_client_waits_for_deferred_progress() {
    const MESSAGES: u64 = 5;
    let push = json!({"deliver_subject": "inbox", "flow_control": true, "idle_heartbeat": 5_000_000_000_u64});
    for retention in ["limits", "interest", "workqueue"] {
        play(async |cluster| {
            let stream = json!({"num_replicas": 3, "retention": retention, "max_msgs": MESSAGES, "discard": "new"});
            create_stream(cluster, stream).await;
            let mut all = [plain_settings(), strict_settings()].concat();
            all.retain(|it| retention != "workqueue" || it["ack_policy"].is_null());
            for settings in &all {
                for mode in [&json!({}), &push] {
                    let mut worker = Worker::start(cluster, &[settings, mode], MESSAGES).await;
                    worker.confirm_next().await;
                    for verb in ["+ACK", "+ACK", "+TERM", "-NAK", "+ACK"] {
                        worker.answer_next(verb).await;
                    }
                    sleep(PROMPT).await;
                    let last = json!({"last_by_subj": "s"});
                    let found = ask(&mut worker.client, "STREAM.MSG.GET.S", &last).await;
                    let is_removed = found["message"].is_null();
                    assert_eq!(is_removed, retention != "limits", "{}", worker.config);
                    let info = worker.api("CONSUMER.INFO.S.C").await;
                    assert_eq!(info["num_ack_pending"], 0, "{}", worker.config);
                    worker.api("CONSUMER.DELETE.S.C").await;
                    // The other streams must have room for the next worker's messages by themselves.
                    if retention == "limits" {
                        worker.api("STREAM.PURGE.S").await;
                    }
                }
            }
        });
    }
}

#[test]
fn fetches_and_acks_share_entries() {
    const MESSAGES: u64 = 100;
    play(async |cluster| {
        create_stream(cluster, json!({"num_replicas": 3})).await;
        let mut unpublished = MESSAGES;
        for settings in plain_settings() {
            let messages = std::mem::take(&mut unpublished);
            let mut worker = Worker::start(cluster, &[&settings], messages).await;
            let (before, begun) = (applied_index(cluster), Instant::now());
            for _ in 0..MESSAGES {
                worker.answer_next("+ACK").await;
                sleep(Duration::from_millis(2)).await;
            }
            let periods = begun.elapsed().div_duration_f64(DELAY).ceil() as u64;
            sleep(DELAY + PROMPT).await;
            let entries = applied_index(cluster) - before;
            assert!((1..=periods).contains(&entries), "{settings}: {entries}");
            worker.api("CONSUMER.DELETE.S.C").await;
        }
    });
}

#[test]
fn a_delivery_shares_the_entry_of_an_ack_that_cannot_wait() {
    const MESSAGES: u64 = 10;
    for retention in ["limits", "workqueue"] {
        play(async |cluster| {
            create_stream(cluster, json!({"num_replicas": 3, "retention": retention})).await;
            let mut worker = Worker::start(cluster, &[], MESSAGES).await;
            let before = applied_index(cluster);
            for _ in 0..MESSAGES {
                match retention {
                    "limits" => worker.confirm_next().await,
                    _ => worker.answer_next("+ACK").await,
                }
                sleep(PROMPT).await;
            }
            assert_eq!(applied_index(cluster) - before, MESSAGES, "{retention}");
        });
    }
}

#[test]
fn deliveries_that_a_setting_limits_are_logged_at_once() {
    play(async |cluster| {
        create_stream(cluster, json!({"num_replicas": 3})).await;
        for settings in strict_settings() {
            let mut worker = Worker::start(cluster, &[&settings], 1).await;
            sleep(DELAY + PROMPT).await;
            let before = applied_index(cluster);
            worker.next().await;
            sleep(PROMPT).await;
            assert!(applied_index(cluster) > before, "{settings}");
            worker.api("CONSUMER.DELETE.S.C").await;
        }
    });
}

#[test]
fn an_unconfirmed_ack_is_durable_after_whatever_ends_the_delay() {
    let events = [
        ("time", 3),
        ("info", 3),
        ("step-down", 3),
        ("shutdown", 3),
        ("shutdown", 1),
    ];
    for (event, replicas) in events {
        play(async |cluster| {
            create_stream(cluster, json!({"num_replicas": replicas})).await;
            let mut worker = Worker::start(cluster, &[], 1).await;
            worker.answer_next("+ACK").await;
            sleep(sim::network::PROPAGATION).await;
            match event {
                "time" => sleep(DELAY + PROMPT).await,
                "info" => {
                    worker.api("CONSUMER.INFO.S.C").await;
                    sleep(PROMPT).await;
                }
                "step-down" => drop(worker.api("STREAM.LEADER.STEPDOWN.S").await),
                _ => {
                    cluster.brokers[&worker.broker]
                        .engine()
                        .unwrap()
                        .shutdown()
                        .await
                }
            }
            cluster.crash(worker.broker).await;
            cluster.start(worker.broker);
            until_ready(cluster).await;
            until_serving(cluster, "S").await;
            let info = worker.api("CONSUMER.INFO.S.C").await;
            assert_eq!(info["ack_floor"]["stream_seq"], 1, "{event}, {replicas}");
        });
    }
}
