//! The cluster keeps what its administrator was told, and its health pages say how far it is.

use std::time::Duration;

use async_nats::jetstream::stream;
use e2e::{Cluster, Ledger, Setup, cluster_info, create_stream, free_port, stream_config, until};
use futures::future::join_all;
use rustix::process::Signal;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep_until};

/// The one-way delay to the distant broker.
const DISTANCE: Duration = Duration::from_millis(15);
const HEALTH_POLLS: usize = 30;

async fn start_with_options(options: &str) -> (Cluster, tempfile::TempDir) {
    let files = tempfile::tempdir().unwrap();
    let mut setups = Cluster::setups(3, files.path());
    for setup in &mut setups {
        setup.set_jetstream_options(options);
    }
    (Cluster::start_with(setups).await, files)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_broker_that_catches_up_by_meta_snapshot_keeps_the_updates_that_it_missed() {
    // Checkpoints are forced when the WAL reaches a quarter of this.
    let (cluster, _files) = start_with_options("max_file_store: 8MB").await;
    let context = cluster.broker(0).jetstream().await;
    create_stream(&context, &stream_config("ORDERS", 3)).await;
    let ballast = stream::Config {
        max_messages: 1,
        ..stream_config("BALLAST", 3)
    };
    create_stream(&context, &ballast).await;
    cluster.lead("ORDERS", 0).await;
    cluster.lead("BALLAST", 0).await;
    // Paused rather than stopped, so that its replicas are certain to be open when the snapshot arrives.
    cluster.broker(2).signal(Signal::STOP);
    until("the others go on without it", async || {
        let page = cluster.broker(0).setup.json("/jsz").await;
        let meta = &page["meta_cluster"];
        let mut followers = meta["replicas"].as_array().into_iter().flatten();
        let is_missed = followers.any(|peer| peer["name"] == "n2" && peer["offline"] == true);
        let is_led = meta["leader"] == "n0" || meta["leader"] == "n1";
        (is_missed && is_led).then_some(()).ok_or(page)
    })
    .await;

    let updated = stream::Config {
        subjects: vec!["orders".into(), "refunds".into()],
        deny_purge: true,
        ..stream_config("ORDERS", 3)
    };
    context.update_stream(&updated).await.unwrap();
    until("the others have truncated their meta logs", async || {
        let ack = context.publish("ballast", vec![0; 256 << 10].into()).await;
        ack.unwrap().await.unwrap();
        for number in 0..2 {
            let meta = cluster.broker(number).setup.json("/jsz").await["meta_cluster"].take();
            if meta["snapshot"]["pending_entries"] != 0 {
                return Err(meta);
            }
        }
        Ok(())
    })
    .await;

    cluster.broker(2).signal(Signal::CONT);
    until("it installs a meta snapshot", async || {
        let log = cluster.broker(2).log();
        let is_installed = log.lines().any(e2e::is_meta_snapshot_installed);
        is_installed.then_some(()).ok_or(log)
    })
    .await;
    cluster.lead("ORDERS", 2).await;
    // The load outlasts the interval at which a leader compares its stream with the assignment.
    let ledger = Ledger::default();
    let load = ledger.steady_load(context.clone(), "refunds", Duration::from_millis(20));
    ledger.grows(150).await;
    load.end().await;
    let orders = context.get_stream("ORDERS").await.unwrap();
    assert_eq!(orders.cached_info().config.subjects, updated.subjects);
    orders.purge().await.expect_err("purges are denied");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_stream_that_is_scaled_down_stays_with_its_leader() {
    let cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    // The last stream goes to a broker that already has one, and so is not the least loaded.
    for (name, leader) in [("A", 2), ("B", 1), ("C", 2)] {
        create_stream(&context, &stream_config(name, 3)).await;
        cluster.lead(name, leader).await;
        context.update_stream(stream_config(name, 1)).await.unwrap();
        let remaining = until("one replica is left", async || {
            let info = cluster_info(&context, name).await?;
            let leader = info.leader.clone().filter(|_| info.replicas.is_empty());
            leader.ok_or_else(|| format!("{info:?}"))
        });
        assert_eq!(cluster.number(&remaining.await), leader, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn concurrent_creations_stay_within_max_ha_assets() {
    let (cluster, _files) = start_with_options("limits { max_ha_assets: 3 }").await;
    let context = cluster.broker(0).jetstream().await;
    let create = |number| context.create_stream(stream_config(&format!("S{number}"), 3));
    let outcomes = join_all((0..12).map(create)).await;
    let refusals: Vec<_> = outcomes.iter().filter_map(|it| it.as_ref().err()).collect();
    assert_eq!(refusals.len(), 9, "{refusals:?}");
    for refusal in refusals {
        assert!(refusal.to_string().contains("10005"), "{refusal}");
    }
}

/// Has the others reach this broker through a proxy that delays both directions.
async fn move_away(setups: &mut [Setup], number: usize) {
    let (target, _) = setups[number].routes.clone().unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    for setup in &mut *setups {
        setup.routes.as_mut().unwrap().1[number].clone_from(&address);
    }
    let (_, routes) = setups[number].routes.take().unwrap();
    let routes: Vec<String> = routes.iter().map(|it| format!("nats://{it}")).collect();
    setups[number].extra += &format!(
        "cluster {{ name: e2e, listen: \"127.0.0.1:{target}\", advertise: {address:?}, routes: {routes:?} }}\n"
    );
    let listener = TcpListener::bind(address).await.unwrap();
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            if let Ok(far) = TcpStream::connect(("127.0.0.1", target)).await {
                let (near, far) = (near.into_split(), far.into_split());
                tokio::spawn(delay(near.0, far.1));
                tokio::spawn(delay(far.0, near.1));
            }
        }
    });
}

async fn delay(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    to.as_ref().set_nodelay(true).ok();
    let (sender, mut in_flight) = tokio::sync::mpsc::channel(1024);
    tokio::spawn(async move {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(read @ 1..) = from.read(&mut buffer).await
            && sender
                .send((Instant::now() + DISTANCE, buffer[..read].to_vec()))
                .await
                .is_ok()
        {}
    });
    while let Some((due, bytes)) = in_flight.recv().await {
        sleep_until(due).await;
        if to.write_all(&bytes).await.is_err() {
            return;
        }
    }
}

/// Fails unless all three pages say that the broker has a current replica of the cluster's one stream.
async fn is_healthy(setup: &Setup) -> Result<(), [Value; 3]> {
    let pages = [
        setup.json("/safez").await,
        setup.json("/healthz").await,
        setup.json("/quorumz").await,
    ];
    let [safez, healthz, quorumz] = &pages;
    let is_healthy = safez["current"] == true
        && safez["replicas"] == 1
        && healthz["status"] == "ok"
        && quorumz["held_count"] == 1
        && quorumz["under_replicated"] == 0;
    is_healthy.then_some(()).ok_or(pages)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn the_health_pages_of_a_distant_broker_agree_and_do_not_flap_under_load() {
    let files = tempfile::tempdir().unwrap();
    let mut setups = Cluster::setups(3, files.path());
    move_away(&mut setups, 2).await;
    let distant = setups[2].clone();
    let mut cluster = Cluster::start_with(setups).await;
    let context = cluster.broker(0).jetstream().await;
    create_stream(&context, &stream_config("S", 3)).await;
    cluster.lead("S", 0).await;
    let ledger = Ledger::default();
    let load = ledger.steady_load(context, "s", Duration::from_millis(10));
    until("it is healthy", async || is_healthy(&distant).await).await;
    for poll in 0..HEALTH_POLLS {
        ledger.grows(5).await;
        assert_eq!(is_healthy(&distant).await, Ok(()), "poll {poll}");
    }

    // `current` is the documented sign that a replaced store has been rebuilt.
    cluster.kill(2).await;
    std::fs::remove_dir_all(&distant.store_dir).unwrap();
    cluster.restart(2).await;
    until("it is current", async || {
        let page = distant.json("/safez").await;
        (page["current"] == true).then_some(()).ok_or(page)
    })
    .await;
    assert_eq!(is_healthy(&distant).await, Ok(()));
    load.end().await;
}
