//! Clients that keep working while brokers are replaced, and check what they get.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_nats::Client;
use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::{Context, kv};
use e2e::upgrade::api;
use e2e::{Cluster, Ledger, Load, create_stream, read_stream, stream_config, until};
use futures::StreamExt as _;
use parking_lot::Mutex;
use serde_json::json;
use tokio::task::JoinSet;

const STREAM: &str = "ORDERS";
const SUBJECT: &str = "orders";
pub const STREAMS: [&str; 2] = [STREAM, "KV_counter"];
/// Time between two operations of one client.
const PACE: Duration = Duration::from_millis(10);
/// Operations that each client must complete at every stage.
const PROGRESS: u64 = 50;

pub struct Traffic {
    context: Context,
    ledger: Ledger,
    load: Load,
    seen: Arc<Seen>,
    workers: JoinSet<()>,
}

#[derive(Default)]
struct Seen {
    delivered: Mutex<BTreeSet<u64>>,
    revision: AtomicU64,
    echoes: AtomicU64,
}

impl Seen {
    fn counts(&self) -> [u64; 3] {
        [
            self.delivered.lock().len() as u64,
            self.revision.load(Ordering::Relaxed),
            self.echoes.load(Ordering::Relaxed),
        ]
    }
}

impl Traffic {
    pub async fn start(cluster: &Cluster) -> Traffic {
        let context = cluster.jetstream().await;
        let stream = create_stream(&context, &stream_config(STREAM, 3)).await;
        let config = pull::Config {
            durable_name: Some("worker".into()),
            ack_wait: Duration::from_secs(5),
            ..Default::default()
        };
        let consumer = until("the consumer is created", async || {
            stream.create_consumer(config.clone()).await
        })
        .await;
        let config = kv::Config {
            bucket: "counter".into(),
            num_replicas: 3,
            ..Default::default()
        };
        let other = cluster.jetstream().await;
        let bucket = until("the bucket is created", async || {
            other.create_key_value(config.clone()).await
        })
        .await;
        let (seen, mut workers) = (Arc::<Seen>::default(), JoinSet::new());
        workers.spawn(consume(cluster.client().await, consumer, seen.clone()));
        workers.spawn(count(bucket, seen.clone()));
        workers.spawn(echo(cluster.client().await, "echo".into()));
        workers.spawn(request(cluster.client().await, seen.clone()));
        let ledger = Ledger::default();
        let load = ledger.steady_load(cluster.jetstream().await, SUBJECT, PACE);
        Traffic {
            context,
            ledger,
            load,
            seen,
            workers,
        }
    }

    /// Waits until every client has made progress.
    pub async fn flows(&mut self) {
        let before = self.seen.counts();
        self.ledger.grows(PROGRESS as usize).await;
        until("consumer, KV and core clients make progress", async || {
            assert!(self.workers.try_join_next().is_none(), "a client failed");
            let now = self.seen.counts();
            let have_moved = now
                .iter()
                .zip(before)
                .all(|(now, before)| *now >= before + PROGRESS);
            have_moved.then_some(()).ok_or((before, now))
        })
        .await;
    }

    /// Stops publishing, and checks that everything stored was delivered. Returns what was acknowledged.
    pub async fn finish(mut self) -> Ledger {
        let published = self.load.end().await;
        let stored = read_stream(&self.context, STREAM).await;
        until("every message is delivered", async || {
            assert!(self.workers.try_join_next().is_none(), "a client failed");
            let delivered = self.seen.delivered.lock();
            let mut sequences = stored.messages.iter().map(|(seq, _)| *seq);
            sequences
                .find(|seq| !delivered.contains(seq))
                .map_or(Ok(()), Err)
        })
        .await;
        let [delivered, revision, echoes] = self.seen.counts();
        println!(
            "{published} publishes acknowledged, {delivered} delivered, {revision} KV updates, {echoes} core requests"
        );
        self.ledger
    }
}

/// A message whose acknowledgement was confirmed must not come with a later pull request.
async fn consume(client: Client, consumer: PullConsumer, seen: Arc<Seen>) {
    let mut confirmed = BTreeSet::new();
    loop {
        tokio::time::sleep(PACE).await;
        let fetch = consumer
            .fetch()
            .max_messages(200)
            .expires(Duration::from_secs(1));
        let Ok(batch) = fetch.messages().await else {
            continue;
        };
        let batch: Vec<_> = batch.collect().await;
        let mut acks = Vec::new();
        for message in batch.into_iter().flatten() {
            let seq = message.info().expect("an ack subject").stream_sequence;
            assert_eq!(message.subject.as_str(), SUBJECT);
            assert!(
                !confirmed.contains(&seq),
                "{seq} was delivered after its ack"
            );
            seen.delivered.lock().insert(seq);
            let (client, subject) = (
                client.clone(),
                message.reply.clone().expect("an ack subject"),
            );
            acks.push(async move {
                // Not `double_ack`, which takes "no responders" for a confirmation.
                let ack = tokio::time::timeout(
                    Duration::from_secs(2),
                    client.request(subject, "+ACK".into()),
                );
                matches!(ack.await, Ok(Ok(_))).then_some(seq)
            });
        }
        let acks = futures::future::join_all(acks).await;
        confirmed.extend(acks.into_iter().flatten());
    }
}

/// Increments a key by compare-and-set. A lost update would have a revision acknowledged twice.
async fn count(bucket: kv::Store, seen: Arc<Seen>) {
    loop {
        tokio::time::sleep(PACE).await;
        let Ok(entry) = bucket.entry("count").await else {
            continue;
        };
        let read = entry.map_or(0, |entry| {
            assert_eq!(entry.value, entry.revision.to_string());
            entry.revision
        });
        if let Ok(revision) = bucket
            .update("count", (read + 1).to_string().into(), read)
            .await
        {
            let previous = seen.revision.swap(revision, Ordering::Relaxed);
            assert!(revision > previous, "revision {revision} after {previous}");
        }
    }
}

async fn echo(client: Client, subject: String) {
    let mut requests = client.subscribe(subject).await.expect("subscribed");
    while let Some(request) = requests.next().await {
        client
            .publish(request.reply.expect("a request"), request.payload)
            .await
            .ok();
    }
}

async fn request(client: Client, seen: Arc<Seen>) {
    for number in 0.. {
        tokio::time::sleep(PACE).await;
        let reply = client.request("echo", Ledger::payload(number));
        if let Ok(Ok(reply)) = tokio::time::timeout(Duration::from_secs(1), reply).await {
            assert_eq!(reply.payload, Ledger::payload(number));
            seen.echoes.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Core requests pass between every two brokers, and a push consumer delivers to each with the stored subject.
pub async fn probe_routes(cluster: &Cluster) {
    let mut clients = Vec::new();
    for broker in cluster.brokers.iter().flatten() {
        clients.push(broker.client().await);
    }
    let mut responders = JoinSet::new();
    for client in &clients {
        let subject = client.new_inbox();
        responders.spawn(echo(client.clone(), subject.clone()));
        for requester in &clients {
            let reply = until("a request is answered", async || {
                requester.request(subject.clone(), "probe".into()).await
            });
            assert_eq!(reply.await.payload, "probe");
        }
        let inbox = client.new_inbox();
        let mut pushed = client.subscribe(inbox.clone()).await.expect("subscribed");
        let config =
            json!({"deliver_subject": inbox, "deliver_policy": "last", "ack_policy": "none"});
        api(
            client,
            &format!("CONSUMER.CREATE.{STREAM}"),
            json!({"stream_name": STREAM, "config": config}),
        )
        .await;
        let message = until("a message is pushed", async || {
            pushed.next().await.ok_or(())
        })
        .await;
        assert_eq!(message.subject.as_str(), SUBJECT);
        let reply = message.reply.expect("an ack subject");
        assert!(
            reply.starts_with("$JS.ACK.") && reply.ends_with(|c: char| c.is_ascii_digit()),
            "{reply:?}"
        );
    }
}
