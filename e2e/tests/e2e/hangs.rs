//! A broker that stops answering while its connections stand, as when its machine loses power.

use async_nats::jetstream::{self, consumer};
use e2e::{Cluster, DEADLINE, create_stream, stream_config, until};
use rustix::process::Signal;

#[tokio::test(flavor = "multi_thread")]
async fn pulls_reach_the_new_leader_while_the_old_one_hangs() {
    let cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    let stream = create_stream(&context, &stream_config("JOBS", 3)).await;
    let config = consumer::pull::Config {
        durable_name: Some("worker".into()),
        ..Default::default()
    };
    until("the consumer is created", async || {
        stream.create_consumer(config.clone()).await
    })
    .await;
    let old = cluster.settled(&context, "JOBS").await;
    cluster.broker(old).signal(Signal::STOP);

    let mut clients = Vec::new();
    for number in (0..3).filter(|number| *number != old) {
        let broker = cluster.broker(number);
        let offline = [("online", false.into())];
        cluster
            .wait_for_safez(number, &format!("n{old}"), &offline)
            .await;
        let client = broker.client().await;
        let context = jetstream::new(client.clone());
        until("a new leader answers", async || {
            context.get_stream("JOBS").await
        })
        .await;
        clients.push(client);
    }
    // For longer than a follower takes pulls itself after an election.
    let mut ticks = tokio::time::interval(std::time::Duration::from_millis(50));
    for client in clients.iter().cycle().take(60) {
        ticks.tick().await;
        let pull = async_nats::Request::new()
            .payload(r#"{"batch":1,"no_wait":true}"#.into())
            .timeout(Some(DEADLINE / 3));
        let answer = client.send_request("$JS.API.CONSUMER.MSG.NEXT.JOBS.worker", pull);
        let status = answer.await.expect("the pull is answered").status;
        assert_eq!(status, Some(async_nats::StatusCode::NOT_FOUND));
    }
}
