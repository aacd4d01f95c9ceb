//! A broker that stops answering while its connections stand, as when its machine loses power.

use async_nats::jetstream::{self, consumer};
use e2e::{Cluster, DEADLINE, create_stream, raw, stream_config, until};
use rustix::process::Signal;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_pull_that_is_lost_with_the_leader_gets_a_status_and_others_do_not() {
    for is_killed in [true, false] {
        let mut cluster = Cluster::start(3).await;
        let context = cluster.jetstream().await;
        create_stream(&context, &stream_config("JOBS", 3)).await;
        let old = cluster.settled(&context, "JOBS").await;
        let other = cluster.broker((old + 1) % 3);
        let reader = raw::Client::connect(other.setup.client_port, "").await;
        reader.create_consumer("JOBS", "worker").await;
        reader.request("jobs", "", "first").await;
        reader.send("SUB served 1\r\nSUB lost 2\r\n").await;
        let pull = async |inbox: &str, batch: &str| {
            let subject = "$JS.API.CONSUMER.MSG.NEXT.JOBS.worker";
            reader.publish(subject, inbox, "", batch).await;
        };
        // For a moment after an election, the followers take pulls too.
        let subscriptions = "/subsz?subs=1&test=$JS.API.CONSUMER.MSG.NEXT.JOBS.worker";
        for follower in [other, cluster.broker((old + 2) % 3)] {
            until("only the leader takes pulls", async || {
                let page = follower.page(subscriptions).await.unwrap_or_default();
                (!page.contains("NEXT.JOBS.*")).then_some(()).ok_or(page)
            })
            .await;
        }
        pull("served", "1").await;
        reader.message("a job", |it| it.sid == "1").await;

        cluster.broker(old).signal(Signal::STOP);
        pull("lost", "5").await;
        if is_killed {
            cluster.kill(old).await;
        }
        let status = reader.message("a status", |it| it.sid == "2").await;
        assert!(status.headers.starts_with(b"NATS/1.0 408"), "{status:?}");
        assert_eq!(status.header("Nats-Pending-Messages"), ["5"]);

        pull("lost", "5").await;
        reader.request("jobs", "", "second").await;
        let job = reader.message("the next job", |it| it.payload == "second");
        assert_eq!(job.await.sid, "2");
        let served = reader.messages().into_iter().filter(|it| it.sid == "1");
        assert_eq!(served.count(), 1);
    }
}
