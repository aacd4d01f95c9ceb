//! Retry delays and the isolation of messages that time out, with an official client.

use std::time::Duration;

use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::{AckKind, Context, Message};
use e2e::{Broker, Cluster, DEADLINE, Setup, until};
use futures::{StreamExt, TryStreamExt};
use tokio::time::timeout;

/// The consumer `c` of the stream `JOBS`, which has `count` messages.
async fn jobs(
    context: &Context,
    replicas: usize,
    count: u64,
    mut config: pull::Config,
) -> PullConsumer {
    let stream = e2e::create_stream(context, &e2e::stream_config("JOBS", replicas)).await;
    for _ in 0..count {
        let ack = context.publish("jobs", "job".into()).await;
        ack.expect("it is sent").await.expect("it is stored");
    }
    config.durable_name = Some("c".to_owned());
    let created = stream.create_consumer(config).await;
    created.expect("the settings are valid")
}

async fn fetch(consumer: &PullConsumer, count: usize) -> Vec<Message> {
    let request = consumer.batch().max_messages(count).expires(DEADLINE);
    let batch = request.messages().await.expect("the pull is sent");
    batch.try_collect().await.expect("it ends without an error")
}

/// A message's stream sequence and delivery count.
fn delivery(message: &Message) -> (u64, i64) {
    let info = message.info().expect("it has an ack subject");
    (info.stream_sequence, info.delivered)
}

#[tokio::test]
async fn a_retry_waits_without_a_slot_across_a_leader_change() {
    let cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    let settings = ["weir.dev/retry-min", "weir.dev/retry-max"];
    let config = pull::Config {
        ack_wait: Duration::from_secs(3600),
        max_ack_pending: 2,
        metadata: settings.map(|key| (key.to_owned(), "1h".to_owned())).into(),
        ..pull::Config::default()
    };
    let consumer = jobs(&context, 3, 4, config).await;
    for message in fetch(&consumer, 2).await {
        let confirmed = message.double_ack_with(AckKind::Nak(None)).await;
        confirmed.expect("the NAK is committed");
    }
    let leader = cluster.settled(&context, "JOBS").await;
    cluster.lead("JOBS", (leader + 1) % 3).await;
    let received = fetch(&consumer, 2).await;
    let deliveries = Vec::from_iter(received.iter().map(delivery));
    assert_eq!(deliveries, [(3, 1), (4, 1)]);
}

#[tokio::test]
async fn after_two_timeouts_a_fetch_gets_one_message_and_a_reader_gets_the_rest() {
    const COUNT: usize = 100;
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let broker = Broker::start(Setup::alone("a", dir.path())).await;
    let context = broker.jetstream().await;
    let config = pull::Config {
        backoff: [1, 1, 3600].map(Duration::from_secs).into(),
        max_deliver: 5,
        ..pull::Config::default()
    };
    let consumer = jobs(&context, 1, COUNT as u64, config).await;
    for _ in 0..2 {
        assert_eq!(fetch(&consumer, COUNT).await.len(), COUNT);
    }
    let alone = fetch(&consumer, COUNT).await;
    assert_eq!(Vec::from_iter(alone.iter().map(delivery)), [(1, 3)]);

    let mut messages = consumer.messages().await.expect("the pull is sent");
    for _ in 1..COUNT {
        let next = timeout(DEADLINE, messages.next()).await;
        let next = next.expect("the reader pulls again").expect("it is open");
        let message = next.expect("it sees no error");
        message.ack().await.expect("the ack is sent");
    }
    until("only the first message is left", async || {
        match consumer.get_info().await {
            Ok(info) if info.num_ack_pending == 1 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}
