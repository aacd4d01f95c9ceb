//! A broker that starts with a copy of a store, as after cloning a machine or restoring a volume.

use std::path::Path;
use std::process::Command;

use e2e::{Broker, Cluster, Ledger, Setup, create_stream, read_stream, stream_config, until};
use serde_json::json;

const REFUSAL: &str = "are copies of each other";

fn copy_store(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    let status = Command::new("cp").arg("-aT").args([from, to]).status();
    assert!(status.unwrap().success());
}

/// The broker that holds the stream SINGLE.
async fn holder(cluster: &Cluster) -> usize {
    let context = cluster.jetstream().await;
    let leader = until("the stream has a leader", async || {
        let info = e2e::cluster_info(&context, "SINGLE").await?;
        info.leader.ok_or_else(|| "no leader".to_owned())
    });
    cluster.number(&leader.await)
}

async fn lead_meta_group(cluster: &Cluster, number: usize) {
    let setup = &cluster.broker(number).setup;
    let leads = async || {
        let leader = setup.json("/jsz").await["meta_cluster"]["leader"].take();
        (leader == setup.name).then_some(()).ok_or(leader)
    };
    if leads().await.is_err() {
        let body = json!({"placement": {"preferred": setup.name}});
        let request = cluster.system_request(number, "$JS.API.META.LEADER.STEPDOWN", body);
        request.await.unwrap();
        until("it leads the meta group", leads).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_copy_of_a_running_brokers_store_is_not_served() {
    tokio::join!(start_copy(false), start_copy(true));
}

async fn expect_refusal(clone: Broker) -> Broker {
    until("it reports the refusal", async || {
        let store = clone.setup.page("/quorumz").await.unwrap_or_default();
        store.contains(REFUSAL).then_some(()).ok_or(store)
    })
    .await;
    let health = clone.setup.json("/healthz").await;
    assert_ne!(health["status"], "ok", "{health}");

    // It cannot take the original's place by starting first.
    let mark = clone.setup.store_dir.join("jetstream/duplicate");
    until("the refusal is stored", async || std::fs::metadata(&mark)).await;
    let clone = Broker::spawn(clone.kill().await);
    clone.logs(REFUSAL).await;
    assert!(!clone.log().contains("Route connection created"));
    clone
}

async fn expect_empty_member(clone: Broker) -> Broker {
    clone.logs("this store is a copy of that of server").await;
    clone.logs("joining with an empty store").await;
    until("it is a member", async || {
        let health = clone.setup.json("/healthz").await;
        (health["status"] == "ok").then_some(()).ok_or(health)
    })
    .await;
    clone
}

async fn start_copy(keeps_name: bool) {
    let files = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("SINGLE", 1)).await;
    create_stream(&context, &stream_config("TRIPLE", 3)).await;
    let (single, triple) = (Ledger::default(), Ledger::default());
    let publish = async || {
        single.publish_all(&context, "single", 50).await;
        triple.publish_all(&context, "triple", 50).await;
    };
    publish().await;

    let original = holder(&cluster).await;
    let source = cluster.broker(original).setup.clone();
    let mut setup = Setup::alone("clone", files.path());
    setup.routes = (source.routes).map(|(_, routes)| (e2e::free_port(), routes));
    if keeps_name {
        setup.name = source.name;
    }
    cluster.stop(original).await;
    copy_store(&source.store_dir, &setup.store_dir);
    cluster.restart(original).await;
    cluster.serves().await;
    publish().await;

    let clone = Broker::spawn(setup);
    let _clone = match keeps_name {
        true => expect_refusal(clone).await,
        false => expect_empty_member(clone).await,
    };
    publish().await;

    // The others still count the original's votes and acknowledgements.
    cluster.serves().await;
    cluster.kill((original + 1) % 3).await;
    publish().await;
    single.check(&read_stream(&context, "SINGLE").await);
    triple.check(&read_stream(&context, "TRIPLE").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_copy_of_the_whole_cluster_turns_no_original_off() {
    let files = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(3).await;
    let mut setups = Cluster::setups(3, files.path());
    for (number, setup) in setups.iter_mut().enumerate() {
        let store = cluster.broker(number).setup.store_dir.clone();
        cluster.stop(number).await;
        copy_store(&store, &setup.store_dir);
        cluster.restart(number).await;
        setup.name = format!("copy{number}");
    }
    cluster.serves().await;
    // The copy of the meta state lacks this stream.
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("LATER", 3)).await;
    let ledger = Ledger::default();
    ledger.publish_all(&context, "later", 50).await;

    let (_, routes) = setups[0].routes.clone().unwrap();
    let mut copies = Cluster::start_with(setups).await;
    // The originals accept these, which refuse them and are half of their peers.
    for name in ["n3", "n4"] {
        let mut added = Setup::alone(name, files.path());
        added.routes = Some((e2e::free_port(), routes.clone()));
        copies.grow(added).await;
    }
    // This leader outlives the copies, and must not take the originals for them afterwards.
    lead_meta_group(&copies, 3).await;

    let (_, originals) = cluster.broker(0).setup.routes.clone().unwrap();
    let copy = copies.brokers[0].as_mut().unwrap();
    copy.setup.routes.as_mut().unwrap().1.extend(originals);
    copy.reconfigure("");
    for broker in cluster.brokers.iter().chain(&copies.brokers).flatten() {
        // A broker with a duplicate of its own refuses only the other two.
        let is_added = ["n3", "n4"].contains(&broker.setup.name.as_str());
        let duplicates = if is_added { 3 } else { 2 };
        until("it has refused every duplicate", async || {
            let refusals = broker.log().matches("the same store identity").count();
            (refusals >= duplicates).then_some(()).ok_or(refusals)
        })
        .await;
    }
    for number in 0..5 {
        copies.stop(number).await;
    }
    cluster.serves().await;
    create_stream(&context, &stream_config("TRIPLE", 3)).await;
    ledger.check(&read_stream(&context, "LATER").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_store_that_has_moved_to_another_name_is_served() {
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("SINGLE", 1)).await;
    let ledger = Ledger::default();
    ledger.publish_all(&context, "single", 50).await;

    let holder = holder(&cluster).await;
    cluster.kill(holder).await;
    cluster.setup_mut(holder).name = "renamed".into();
    cluster.restart(holder).await;
    until("the stream is led under the new name", async || {
        let leader = e2e::cluster_info(&context, "SINGLE").await?.leader;
        let is_renamed = leader.as_deref() == Some("renamed");
        is_renamed.then_some(()).ok_or(format!("{leader:?}"))
    })
    .await;
    ledger.publish_all(&context, "single", 50).await;
    ledger.check(&read_stream(&context, "SINGLE").await);
}

/// Copies the store of a broker that is stopped for that.
async fn snapshot(cluster: &mut Cluster, number: usize, to: &Path) {
    let store = cluster.broker(number).setup.store_dir.clone();
    cluster.stop(number).await;
    copy_store(&store, to);
    cluster.restart(number).await;
    cluster.serves().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn an_old_copy_does_not_take_the_place_of_its_stopped_original() {
    let files = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("SINGLE", 1)).await;
    let original = holder(&cluster).await;
    let mut setup = Setup::alone("clone", files.path());
    let routes = cluster.broker(original).setup.routes.clone();
    setup.routes = routes.map(|(_, routes)| (e2e::free_port(), routes));
    snapshot(&mut cluster, original, &setup.store_dir).await;
    let ledger = Ledger::default();
    ledger.publish_all(&context, "single", 50).await;

    cluster.stop(original).await;
    let _clone = expect_empty_member(Broker::spawn(setup)).await;
    cluster.restart(original).await;
    cluster.serves().await;
    ledger.check(&read_stream(&context, "SINGLE").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn two_restored_stores_wait_for_the_third_and_catch_up_with_it() {
    let files = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("TRIPLE", 3)).await;
    let ledger = Ledger::default();
    ledger.publish_all(&context, "triple", 50).await;
    let copy = |number: usize| files.path().join(number.to_string());
    snapshot(&mut cluster, 0, &copy(0)).await;
    // The second snapshot must have seen a later mark of the first store. A stop announces one.
    ledger.publish_all(&context, "triple", 50).await;
    cluster.stop(0).await;
    cluster.restart(0).await;
    cluster.serves().await;
    snapshot(&mut cluster, 1, &copy(1)).await;
    create_stream(&context, &stream_config("LATER", 3)).await;
    let later = Ledger::default();
    later.publish_all(&context, "later", 50).await;
    ledger.publish_all(&context, "triple", 50).await;
    for stream in ["TRIPLE", "LATER"] {
        cluster.settled(&context, stream).await;
    }

    // A stop announces a last mark. The snapshots may be less than a second old.
    for number in 0..3 {
        cluster.stop(number).await;
    }
    for number in 0..2 {
        let store = cluster.setup_mut(number).store_dir.clone();
        std::fs::remove_dir_all(&store).unwrap();
        copy_store(&copy(number), &store);
        cluster.restart(number).await;
    }
    let older = &cluster.broker(0).setup;
    until("the older one says why it waits", async || {
        let store = older.json("/quorumz").await["store"].take();
        let reason = store["reason"].as_str().unwrap_or_default();
        let is_waiting = store["action"] == "wait" && reason.contains("was rolled back");
        is_waiting.then_some(()).ok_or(store.to_string())
    })
    .await;
    assert_ne!(older.json("/healthz").await["status"], "ok");

    cluster.restart(2).await;
    cluster.serves().await;
    let context = cluster.jetstream().await;
    ledger.check(&read_stream(&context, "TRIPLE").await);
    later.check(&read_stream(&context, "LATER").await);
    for number in 0..2 {
        let broker = cluster.broker(number);
        broker.logs("this store has caught up").await;
        let since = broker.metric("weir_store_rollback_timestamp_seconds").await;
        assert!(since > Some(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_store_from_before_its_cluster_grew_does_not_lead_a_second_one() {
    tokio::join!(restore_first_store(true), restore_first_store(false));
}

async fn restore_first_store(was_standalone: bool) {
    let files = tempfile::tempdir().unwrap();
    let copy = files.path().join("copy");
    let setups = Cluster::setups(3, files.path());
    let mut alone = setups[0].clone();
    let own_route = |(port, routes): (u16, Vec<String>)| (port, routes[..1].to_vec());
    alone.routes = alone.routes.map(own_route).filter(|_| !was_standalone);
    let mut first = Cluster::start_with(vec![alone]).await;
    create_stream(&first.jetstream().await, &stream_config("SINGLE", 1)).await;
    first.stop(0).await;
    let store = setups[0].store_dir.clone();
    copy_store(&store, &copy);

    let mut cluster = Cluster::start_with(setups).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("TRIPLE", 3)).await;
    let ledger = Ledger::default();
    ledger.publish_all(&context, "triple", 50).await;
    cluster.settled(&context, "TRIPLE").await;

    cluster.stop(0).await;
    std::fs::remove_dir_all(&store).unwrap();
    copy_store(&copy, &store);
    cluster.restart(0).await;
    let outcome = match was_standalone {
        true => "joining with an empty store",
        false => "this store has caught up",
    };
    cluster.broker(0).logs(outcome).await;
    cluster.serves().await;
    cluster.settled(&context, "TRIPLE").await;
    cluster.lead("TRIPLE", 0).await;
    ledger.publish_all(&context, "triple", 50).await;
    ledger.check(&read_stream(&context, "TRIPLE").await);
}
