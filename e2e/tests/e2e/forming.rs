//! Clusters form once, whoever comes when, and never mix.

use async_nats::jetstream;
use e2e::{Broker, Cluster, Ledger, create_stream, read_stream, stream_config, until};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn three_fresh_brokers_form_a_cluster_though_they_come_one_after_the_other() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let setups = Cluster::setups(3, files.path());
    let first = Broker::start(setups[0].clone()).await;
    let context = jetstream::new(first.client().await);
    // Alone it must not found anything: the others might have.
    let alone = context.create_stream(stream_config("EARLY", 3)).await;
    assert!(
        alone.is_err(),
        "a stream was created by one of three: {alone:?}"
    );

    let second = Broker::start(setups[1].clone()).await;
    let config = stream_config("TWO", 1);
    until("two of three serve", async || {
        context.create_stream(config.clone()).await
    })
    .await;

    let third = Broker::start(setups[2].clone()).await;
    until("three of three serve", async || {
        context.create_stream(stream_config("THREE", 3)).await
    })
    .await;
    let context = jetstream::new(third.client().await);
    until("the last one knows all streams", async || {
        context.get_stream("TWO").await
    })
    .await;
    drop((first, second, third));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_lost_its_store_rejoins_under_its_name() {
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("KEPT", 3)).await;
    let leader = cluster.settled(&context, "KEPT").await;
    let ledger = Ledger::default();
    ledger.publish_all(&context, "kept", 300).await;

    let victim = (leader + 1) % 3;
    let store = cluster.broker(victim).setup.store_dir.clone();
    cluster.kill(victim).await;
    std::fs::remove_dir_all(&store).expect("the store was there");
    cluster.restart(victim).await;
    ledger.publish_all(&context, "kept", 300).await;
    // For a moment the former store is no longer listed and the new one not yet, which `settled` would accept.
    until("the new store has a current replica", async || {
        let info = e2e::cluster_info(&context, "KEPT").await?;
        let current = info.replicas.iter().filter(|it| it.current && !it.offline);
        (current.count() == 2)
            .then_some(())
            .ok_or(format!("{info:?}"))
    })
    .await;

    // What it was given must be worth something: the messages live on with one of the others gone.
    let other = (leader + 2) % 3;
    cluster.kill(other).await;
    ledger.publish_all(&context, "kept", 100).await;
    ledger.check(&read_stream(&context, "KEPT").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_stream_of_two_replicas_survives_the_loss_of_either_store() {
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("PAIR", 2)).await;
    let ledger = Ledger::default();
    ledger.publish_all(&context, "pair", 100).await;
    for loses_leader in [true, false] {
        let leader = cluster.settled(&context, "PAIR").await;
        let follower = until("the follower is listed", async || {
            let info = e2e::cluster_info(&context, "PAIR").await?;
            match info.replicas.as_slice() {
                [follower] if follower.current => Ok(cluster.number(&follower.name)),
                others => Err(format!("{others:?}")),
            }
        });
        let follower = follower.await;
        let victim = if loses_leader { leader } else { follower };
        let store = cluster.broker(victim).setup.store_dir.clone();
        cluster.kill(victim).await;
        std::fs::remove_dir_all(&store).expect("the store was there");
        cluster.restart(victim).await;
        ledger.publish_all(&context, "pair", 100).await;
        until("the stream has two replicas again", async || {
            let page = cluster.broker(victim).page("/quorumz").await;
            let page = page.unwrap_or_default();
            let report: serde_json::Value = serde_json::from_str(&page).unwrap_or_default();
            let is_whole = report["held_count"] == 1 && report["under_replicated"] == 0;
            is_whole.then_some(()).ok_or(page)
        })
        .await;
    }
    ledger.check(&read_stream(&context, "PAIR").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_stream_whose_only_store_is_replaced_is_removed_and_blocks_nothing() {
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("SINGLE", 1)).await;
    Ledger::default().publish_all(&context, "single", 5).await;
    let info = until("it has a leader", async || {
        e2e::cluster_info(&context, "SINGLE").await
    })
    .await;
    let victim = cluster.number(&info.leader.expect("it took publishes"));
    let store = cluster.broker(victim).setup.store_dir.clone();
    cluster.kill(victim).await;
    std::fs::remove_dir_all(&store).expect("the store was there");
    cluster.restart(victim).await;
    until("the stream is gone", async || {
        let said = format!("{:?}", e2e::cluster_info(&context, "SINGLE").await);
        said.contains("stream not found").then_some(()).ok_or(said)
    })
    .await;
    until("the broker is current", async || {
        let page = cluster
            .broker(victim)
            .page("/safez")
            .await
            .unwrap_or_default();
        page.contains("\"current\": true").then_some(()).ok_or(page)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_without_jetstream_do_not_count_for_the_bootstrap() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let mut setups = Cluster::setups(4, files.path());
    for setup in &mut setups[2..] {
        setup.extra = "jetstream: disabled\n".to_owned();
    }
    let brokers = futures::future::join_all(setups.into_iter().map(Broker::start)).await;
    brokers[0].logs("jetstream cluster joined").await;
    assert!(!brokers[3].log().contains("Starting JetStream"));
    create_stream(&brokers[0].jetstream().await, &stream_config("S", 2)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_broker_with_another_clusters_data_is_refused() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let other = files.path().join("other");
    let strangers = Cluster::setups(1, &other);
    let stranger = Broker::start(strangers[0].clone()).await;
    let context = jetstream::new(stranger.client().await);
    let mut config = stream_config("THEIRS", 1);
    until("a cluster of one serves", async || {
        context.create_stream(config.clone()).await
    })
    .await;
    stranger.stop().await;

    let mut setups = Cluster::setups(3, files.path());
    let first = Broker::start(setups[0].clone()).await;
    let second = Broker::start(setups[1].clone()).await;
    let context = jetstream::new(first.client().await);
    until("a cluster of two serves", async || {
        context.create_stream(config.clone()).await
    })
    .await;
    setups[2].store_dir = strangers[0].store_dir.clone();
    let third = Broker::start(setups[2].clone()).await;
    third.logs("cluster ID mismatch").await;
    // A cluster with streams lives on without it.
    config.name = "OURS".into();
    config.subjects = vec!["ours".into()];
    until("the others still serve", async || {
        context.create_stream(config.clone()).await
    })
    .await;
    drop((first, second, third));
}
