//! Consumers go on through a change of their stream's leader.

use std::time::Duration;

use consensus::NodeId;
use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::client::{Client, Inbox, Received};
use sim::cluster::Cluster;
use sim::scenario::{
    PATIENCE, client, perform, play, publish, store, system_client, until, until_serving,
};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// The client of the consumer `C`, on a server that does not lead at first.
struct Reader {
    client: Client,
    broker: NodeId,
    inbox: Inbox,
}

impl Reader {
    async fn new(cluster: &Cluster, replicas: u64, config: Value) -> Reader {
        let mut client = client(cluster, "one");
        let stream = json!({"name": "S", "subjects": ["s", "t"], "num_replicas": replicas});
        perform(&mut client, "STREAM.CREATE.S", &stream).await;
        let create = json!({"stream_name": "S", "config": config});
        perform(&mut client, "CONSUMER.CREATE.S.C", &create).await;
        let mut nodes = cluster.nodes().into_iter();
        let broker = nodes
            .find(|node| Some(*node) != cluster.leader_of("S"))
            .unwrap();
        let inbox = client.listen(broker, "inbox".to_owned());
        Reader {
            client,
            broker,
            inbox,
        }
    }

    fn pull(&self, request: Value) {
        let pull = Outgoing {
            reply: Some("inbox".into()),
            ..Outgoing::new("$JS.API.CONSUMER.MSG.NEXT.S.C", request.to_string())
        };
        self.client.publish(self.broker, &pull);
    }

    async fn next(&mut self) -> Received {
        self.inbox
            .next(Instant::now() + 2 * PATIENCE)
            .await
            .expect("something arrives")
    }

    /// Expects the first delivery of this message.
    async fn receive(&mut self, seq: u64) -> Received {
        let message = self.next().await;
        let ack = format!("$JS.ACK.S.C.1.{seq}.{seq}.");
        assert!(
            message
                .reply
                .as_ref()
                .is_some_and(|it| it.starts_with(ack.as_bytes())),
            "{seq}: {message:?}"
        );
        message
    }

    async fn api(&mut self, call: &str) -> Value {
        perform(&mut self.client, call, &json!({})).await
    }
}

#[test]
fn a_pull_keeps_its_batch_and_expiry() {
    for (change, replicas) in [("step-down", 3), ("crash", 3), ("move", 1)] {
        play(async |cluster| {
            let mut reader = Reader::new(cluster, replicas, json!({"num_replicas": 1})).await;
            let begun = Instant::now();
            reader.pull(json!({"batch": 5, "expires": 9_000_000_000_u64}));
            publish(&mut reader.client).await;
            reader.receive(1).await;
            sleep(SECOND).await;
            let former = cluster.leader_of("S").unwrap();
            match change {
                "step-down" => drop(reader.api("STREAM.LEADER.STEPDOWN.S").await),
                "crash" => cluster.crash(former).await,
                _ => {
                    let call = format!("ACCOUNT.STREAM.MOVE.{}.S", sim::broker::ACCOUNT);
                    let from = json!({"server": sim::topology::name(former)});
                    perform(&mut system_client(cluster), &call, &from).await;
                }
            }
            until("another server leads", || {
                cluster.leader_of("S").filter(|it| *it != former)
            })
            .await;
            until_serving(cluster, "S").await;
            let info = reader.api("CONSUMER.INFO.S.C").await;
            assert_eq!(info["num_waiting"], 1, "{change}");
            assert!(change == "move" || info["delivered"]["last_active"].is_string());
            publish(&mut reader.client).await;
            reader.receive(2).await;
            let status = reader.next().await.headers;
            assert!(
                status.starts_with(b"NATS/1.0 408 Request Timeout\r\nNats-Pending-Messages: 3"),
                "{status:?}"
            );
            assert_eq!(begun.elapsed().as_secs(), 9, "{change}");
        });
    }
}

#[test]
fn a_busy_consumer_loses_no_pull_or_ack_and_repeats_no_message() {
    const MESSAGES: u64 = 300;
    play(async |cluster| {
        let config = json!({"durable_name": "C", "ack_policy": "explicit", "max_ack_pending": 1});
        let mut reader = Reader::new(cluster, 3, config).await;
        for _ in 0..MESSAGES {
            publish(&mut reader.client).await;
        }
        let step_downs = async {
            let mut admin = client(cluster, "admin");
            for _ in 0..5 {
                perform(&mut admin, "STREAM.LEADER.STEPDOWN.S", &json!({})).await;
                until_serving(cluster, "S").await;
            }
        };
        let work = async {
            for seq in 1..=MESSAGES {
                if seq % 3 == 1 {
                    reader.pull(json!({"batch": 3}));
                }
                let ack = reader.receive(seq).await.reply.unwrap();
                sleep(SECOND / 1000).await;
                reader
                    .client
                    .publish(reader.broker, &Outgoing::new(ack, ""));
            }
        };
        // Publishes that are refused during a transfer end the leader's role early.
        let publishes = async {
            let publisher = client(cluster, "publisher");
            for _ in 0..MESSAGES {
                publisher.publish(cluster.nodes()[0], &Outgoing::new("s", "x"));
                sleep(SECOND / 1000).await;
            }
        };
        tokio::join!(step_downs, work, publishes);
    });
}

#[test]
fn a_watch_gets_no_repeat_and_misses_no_heartbeat() {
    play(async |cluster| {
        let config = json!({"deliver_subject": "inbox", "mem_storage": true, "flow_control": true, "idle_heartbeat": 5_000_000_000_u64});
        let mut reader = Reader::new(cluster, 3, config).await;
        for seq in 1..=3 {
            publish(&mut reader.client).await;
            reader.receive(seq).await;
            reader.api("STREAM.LEADER.STEPDOWN.S").await;
            until_serving(cluster, "S").await;
        }
        let heartbeat = reader.inbox.next(Instant::now() + SECOND).await.unwrap();
        assert!(
            heartbeat
                .headers
                .starts_with(b"NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: 3")
        );
    });
}

#[test]
fn skipped_messages_count_as_delivered() {
    play(async |cluster| {
        let mut reader = Reader::new(
            cluster,
            3,
            json!({"durable_name": "C", "filter_subject": "s"}),
        )
        .await;
        for _ in 0..3 {
            store(&mut reader.client, Outgoing::new("t", "x")).await;
        }
        reader.pull(json!({"expires": 1_000_000_000}));
        reader.next().await;
        assert_eq!(
            reader.api("CONSUMER.INFO.S.C").await["delivered"]["stream_seq"],
            3
        );
    });
}
