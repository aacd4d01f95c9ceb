//! Mirrors and sources whose brokers die hold what their origin holds: all of it, once, in order.

use std::time::Duration;

use async_nats::jetstream::consumer::pull;
use async_nats::jetstream::{Context, stream};
use e2e::{Cluster, Ledger, Read, cluster_info, create_stream, read_stream, stream_config, until};

/// Messages that have to be acknowledged between one death and the next.
const MESSAGES_PER_DEATH: usize = 150;
/// Longer than the consumer of a copy lives unused where nothing depends on it.
const LONG: Duration = Duration::from_secs(12);

/// A stream that takes nothing but what it copies.
fn copy(name: &str) -> stream::Config {
    stream::Config {
        subjects: Vec::new(),
        ..stream_config(name, 3)
    }
}

fn origin() -> stream::Source {
    stream::Source {
        name: "ORIGIN".into(),
        ..Default::default()
    }
}

/// Reads a copy once it has as many messages as its origin.
async fn read_copy(context: &Context, name: &str, origin: &Read) -> Read {
    let name = &name.to_owned();
    until("the copy is complete", async || {
        let read = read_stream(context, name).await;
        let (has, wants) = (read.messages.len(), origin.messages.len());
        match has >= wants {
            true => Ok(read),
            false => Err(format!("{has} of {wants} messages")),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn copies_are_complete_when_each_broker_was_killed_in_turn() {
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    let streams = [
        stream_config("ORIGIN", 3),
        stream::Config {
            mirror: Some(origin()),
            ..copy("MIRROR")
        },
        stream::Config {
            sources: Some(vec![origin()]),
            ..copy("SOURCING")
        },
    ];
    for config in &streams {
        create_stream(&context, config).await;
    }

    let ledger = Ledger::default();
    let load = ledger.load(context.clone(), "origin");
    for victim in 0..3 {
        ledger.grows(MESSAGES_PER_DEATH).await;
        cluster.kill(victim).await;
        ledger.grows(MESSAGES_PER_DEATH).await;
        cluster.restart(victim).await;
        cluster.settled(&context, "ORIGIN").await;
    }
    let acked = load.end().await;

    for config in &streams {
        cluster.settled(&context, &config.name).await;
    }
    let read = read_stream(&context, "ORIGIN").await;
    ledger.check(&read);
    eprintln!("3 deaths, {acked} messages acknowledged");
    let mirror = read_copy(&context, "MIRROR", &read).await;
    assert!(
        mirror.messages == read.messages,
        "a mirror has the origin's sequences"
    );
    let sourcing = read_copy(&context, "SOURCING", &read).await;
    let payloads = |read: &Read| {
        let messages = read.messages.iter();
        messages
            .map(|(_, payload)| payload.clone())
            .collect::<Vec<_>>()
    };
    assert!(
        payloads(&sourcing) == payloads(&read),
        "a source is copied in order"
    );
}

/// Waits as long as the cluster keeps a consumer that nobody has used for [`LONG`].
async fn outlast_consumers(context: &Context) {
    let mut clock = create_stream(context, &stream_config("CLOCK", 3)).await;
    let unused = pull::Config {
        name: Some("unused".into()),
        inactive_threshold: LONG,
        ..Default::default()
    };
    until("the consumer is created", async || {
        clock.create_consumer(unused.clone()).await
    })
    .await;
    until("the consumer ends", async || {
        let info = clock.info().await.map_err(|error| error.to_string())?;
        match info.state.consumer_count {
            0 => Ok(()),
            count => Err(format!("{count} consumers")),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn messages_wait_for_a_mirror_whose_broker_is_away() {
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    let config = stream::Config {
        retention: stream::RetentionPolicy::Interest,
        ..stream_config("ORIGIN", 3)
    };
    let mut original = create_stream(&context, &config).await;
    let mirror = stream::Config {
        mirror: Some(origin()),
        num_replicas: 1,
        ..copy("MIRROR")
    };
    create_stream(&context, &mirror).await;
    until("the mirror reads", async || {
        let info = original.info().await.map_err(|error| error.to_string())?;
        match info.state.consumer_count {
            1 => Ok(()),
            count => Err(format!("{count} consumers")),
        }
    })
    .await;
    let holder = until("the mirror has a leader", async || {
        let leader = cluster_info(&context, "MIRROR").await?.leader;
        leader.ok_or_else(|| "nobody leads".to_owned())
    });
    let holder = cluster.number(&holder.await);

    let ledger = Ledger::default();
    ledger.publish_all(&context, "origin", 100).await;
    cluster.kill(holder).await;
    ledger.publish_all(&context, "origin", 100).await;
    outlast_consumers(&context).await;
    ledger.publish_all(&context, "origin", 100).await;
    cluster.restart(holder).await;

    let copies = until("the copy is complete", async || {
        let read = read_stream(&context, "MIRROR").await;
        match read.messages.len() {
            300.. => Ok(read),
            count => Err(format!("{count} of 300 messages")),
        }
    });
    ledger.check(&copies.await);
    until("nothing waits any more", async || {
        let info = original.info().await.map_err(|error| error.to_string())?;
        match info.state.messages {
            0 => Ok(()),
            count => Err(format!("{count} messages")),
        }
    })
    .await;
}
