//! JetStream is turned off and on while brokers run, and clients find everything that was acknowledged.

use async_nats::jetstream::consumer::{AckPolicy, pull};
use async_nats::jetstream::{self, Context, stream};
use e2e::{Broker, Cluster, Ledger, Setup, cluster_info, read_stream, until};
use futures::StreamExt;

const TURNS: usize = 3;
/// What is acknowledged between two turns.
const MESSAGES: usize = 100;
/// Comes after the `jetstream` block of the configuration, and counts.
const OFF: &str = "jetstream: false\n";

async fn reload(broker: &mut Broker, extra: &str) {
    let reloads = |broker: &Broker| {
        broker
            .log()
            .matches("Reloaded server configuration")
            .count()
    };
    let before = reloads(broker);
    broker.reconfigure(extra);
    until("the configuration is read", async || {
        if reloads(broker) > before {
            Ok(())
        } else {
            Err(broker.log())
        }
    })
    .await;
}

async fn create(context: &Context, replicas: usize) {
    let config = stream::Config {
        name: "ORDERS".into(),
        subjects: vec!["orders".into()],
        num_replicas: replicas,
        ..Default::default()
    };
    let stream = until("the stream is created", async || {
        context.create_stream(config.clone()).await
    });
    let consumer = pull::Config {
        durable_name: Some("shop".into()),
        ack_policy: AckPolicy::Explicit,
        ..Default::default()
    };
    let stream = stream.await;
    until("the consumer is created", async || {
        stream.create_consumer(consumer.clone()).await
    })
    .await;
}

async fn check(context: &Context, ledger: &Ledger) {
    let read = read_stream(context, "ORDERS").await;
    ledger.check(&read);
    let stream = context
        .get_stream_no_info("ORDERS")
        .await
        .expect("a valid name");
    let consumer = until("the consumer answers", async || {
        stream.consumer_info("shop").await
    })
    .await;
    assert_eq!(consumer.num_pending, read.messages.len() as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_broker_goes_on_with_what_it_had() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let mut broker = Broker::start(Setup::alone("solo", files.path())).await;
    let client = broker.client().await;
    let context = jetstream::new(client.clone());
    create(&context, 1).await;
    let ledger = Ledger::default();
    let load = ledger.load(context.clone(), "orders");
    for _ in 0..TURNS {
        ledger.grows(MESSAGES).await;
        reload(&mut broker, OFF).await;
        let refused = client.request("$JS.API.INFO", "".into()).await;
        let refused = refused.expect_err("nobody answers");
        assert_eq!(
            refused.kind(),
            async_nats::client::RequestErrorKind::NoResponders
        );
        reload(&mut broker, "").await;
    }
    ledger.grows(MESSAGES).await;
    load.end().await;
    check(&context, &ledger).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_client_does_not_keep_the_store_in_use() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let mut broker = Broker::start(Setup::alone("solo", files.path())).await;
    let context = jetstream::new(broker.client().await);
    create(&context, 1).await;
    let idle = broker.client().await;
    let mut responses = idle.subscribe("responses").await.expect("subscribed");
    for subject in [
        "orders",
        "$JS.API.STREAM.INFO.ORDERS",
        "$JS.API.CONSUMER.MSG.NEXT.ORDERS.shop",
    ] {
        let sent = idle.publish_with_reply(subject, "responses", "".into());
        sent.await.expect("sent");
        responses.next().await.expect("a response");
    }
    reload(&mut broker, OFF).await;
    reload(&mut broker, "").await;
    context.get_stream("ORDERS").await.expect("it is served");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_cluster_goes_on_without_one_and_takes_it_back() {
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create(&context, 3).await;
    let ledger = Ledger::default();
    let load = ledger.load(context.clone(), "orders");
    for _ in 0..TURNS {
        let leader = cluster.settled(&context, "ORDERS").await;
        let name = format!("n{leader}");
        let broker = cluster.brokers[leader].as_mut().expect("it runs");
        ledger.grows(MESSAGES).await;
        reload(broker, OFF).await;
        ledger.grows(MESSAGES).await;
        until("the others miss it", async || {
            let info = cluster_info(&context, "ORDERS").await?;
            let mut replicas = info.replicas.iter();
            let is_missed = replicas.any(|peer| peer.name == name && peer.offline);
            if is_missed {
                Ok(())
            } else {
                Err(format!("{info:?}"))
            }
        })
        .await;
        reload(broker, "").await;
    }
    cluster.settled(&context, "ORDERS").await;
    load.end().await;
    check(&context, &ledger).await;
}
