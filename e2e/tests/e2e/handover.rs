//! A request takes effect once, however often the leader changes meanwhile.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_nats::jetstream::{self, stream};
use e2e::{Cluster, create_stream, stream_config, until};
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

const CLIENTS: usize = 9;
const STEP_DOWNS: usize = 20;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_purge_never_removes_what_was_published_after_its_response() {
    let cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    let config = stream::Config {
        subjects: vec!["key.>".into()],
        ..stream_config("KEYS", 3)
    };
    let stream = create_stream(&context, &config).await;
    let (is_over, acks) = (AtomicBool::new(false), Semaphore::new(0));
    let write = async |number: usize| {
        let mut context = jetstream::new(cluster.broker(number % 3).client().await);
        context.set_timeout(Duration::from_secs(1));
        let stream = context
            .get_stream_no_info("KEYS")
            .await
            .expect("a valid name");
        let mut acked = Vec::new();
        for key in (0u64..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let subject = format!("key.{number}.{key}");
            if stream.purge().filter(&subject).await.is_ok()
                && let Ok(sent) = context.publish(subject, "x".into()).await
                && let Ok(ack) = sent.await
            {
                acked.push(ack.sequence);
                acks.add_permits(1);
            }
        }
        acked
    };
    let step_down = async {
        let client = cluster.client().await;
        for _ in 0..STEP_DOWNS {
            acks.forget_permits(usize::MAX);
            let progress = tokio::time::timeout(
                Duration::from_secs(60),
                acks.acquire_many(3 * CLIENTS as u32),
            );
            progress
                .await
                .expect("clients make progress")
                .expect("open")
                .forget();
            until("the leader steps down", async || {
                client
                    .request("$JS.API.STREAM.LEADER.STEPDOWN.KEYS", "".into())
                    .await
            })
            .await;
        }
        is_over.store(true, Ordering::Relaxed);
    };
    let (acked, ()) = tokio::join!(join_all((0..CLIENTS).map(write)), step_down);
    let state = until("the stream answers", async || stream.get_info().await)
        .await
        .state;
    assert!(acked.concat().iter().all(|seq| *seq <= state.last_sequence));
    assert_eq!(state.messages, state.last_sequence, "messages were purged");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_successor_does_not_execute_the_step_down_that_elected_it() {
    let cluster = Cluster::start(3).await;
    let step_down = async |number: usize| {
        let client = cluster.broker(number % 3).client().await;
        let (context, name) = (jetstream::new(client.clone()), format!("S{number}"));
        create_stream(&context, &stream_config(&name, 3)).await;
        for turn in 0..50 {
            let successor = (cluster.settled(&context, &name).await + 1 + turn % 2) % 3;
            let preferred = &cluster.broker(successor).setup.name;
            let body = json!({"placement": {"preferred": preferred}});
            // These requests queue ahead of each broker's copy.
            for _ in 0..30 {
                let info = format!("$JS.API.STREAM.INFO.{name}");
                let sent = client.publish_with_reply(info, client.new_inbox(), "".into());
                sent.await.expect("a connection");
            }
            let call = format!("STREAM.LEADER.STEPDOWN.{name}");
            let response: Value = context.request(call, &body).await.expect("a response");
            assert_eq!(response["success"], true, "{response}");
        }
    };
    join_all((0..CLIENTS).map(step_down)).await;
}
