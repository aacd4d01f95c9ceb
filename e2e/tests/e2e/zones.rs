//! Replicas spread over the zones in the brokers' tags.

use std::path::Path;
use std::time::Duration;

use e2e::{Cluster, Ledger, create_stream, read_stream, stream_config, until};
use serde_json::{Value, json};

use crate::moving::{at_rest, retag};
use crate::quorum_loss::quorumz;

/// The zones of brokers `n0` to `n4`.
const ZONES: [&str; 5] = ["a", "a", "b", "b", "c"];
const IN_ZONE_C: &str = r#""zone:c""#;
const PACE: Duration = Duration::from_millis(20);

/// Starts five brokers. The last one has these tags, and the others their zones.
async fn start(last: &str, dir: &Path) -> Cluster {
    let mut setups = Cluster::setups(ZONES.len(), dir);
    for (setup, zone) in setups.iter_mut().zip(ZONES) {
        setup.extra = format!("server_tags: [\"zone:{zone}\"]\n");
    }
    setups[4].extra = format!("server_tags: [{last}]\n");
    Cluster::start_with(setups).await
}

/// The zones of a stream's three replicas, such as `abc`.
async fn zones_of(cluster: &Cluster, stream: &str) -> String {
    let holders = at_rest(cluster, stream, 3).await;
    let zones = holders.iter().map(|name| ZONES[cluster.number(name)]);
    zones.collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn every_change_keeps_a_replica_in_each_zone() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let cluster = start(IN_ZONE_C, files.path()).await;
    let context = cluster.jetstream().await;
    for (name, replicas) in [("NEW", 3), ("GROWS", 1), ("SHRINKS", 5)] {
        create_stream(&context, &stream_config(name, replicas)).await;
        at_rest(&cluster, name, replicas).await;
        let updated = context.update_stream(stream_config(name, 3)).await;
        updated.expect("the update is accepted");
        assert_eq!(zones_of(&cluster, name).await, "abc", "{name}");
    }

    let before = at_rest(&cluster, "NEW", 3).await;
    let subject = "$JS.API.ACCOUNT.STREAM.MOVE.$G.NEW";
    let move_off = |server: &str| cluster.system_request(0, subject, json!({"server": server}));
    let refusal = move_off("n4")
        .await
        .expect_err("zone c has no other broker");
    assert!(refusal.contains("would share a zone or node"), "{refusal}");
    move_off(&before[0]).await.expect("zone a has another one");
    until("the replica has moved", async || {
        let after = at_rest(&cluster, "NEW", 3).await;
        (after != before).then_some(()).ok_or(after)
    })
    .await;
    assert_eq!(zones_of(&cluster, "NEW").await, "abc");

    let leaving = &before[1];
    let evacuate = cluster.system_request(0, "$JS.API.SERVER.EVACUATE", json!({"peer": leaving}));
    evacuate.await.expect("zone b has another broker");
    let is_empty = [("replicas", json!(0))];
    cluster.wait_for_safez(0, leaving, &is_empty).await;
    for name in ["NEW", "GROWS", "SHRINKS"] {
        assert_eq!(zones_of(&cluster, name).await, "abc", "{name}");
    }
    // No placement had to be corrected afterwards.
    for broker in cluster.brokers.iter().flatten() {
        assert!(!broker.log().contains("moving a replica to another zone"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_stream_that_depends_on_a_zone_is_reported_until_it_can_spread() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let mut cluster = start(r#""zone:a", "!jetstream""#, files.path()).await;
    let context = cluster.jetstream().await;
    let mut bounded = stream_config("S", 3);
    bounded.max_bytes = 1 << 20;
    create_stream(&context, &bounded).await;
    create_stream(&context, &stream_config("SINGLE", 1)).await;
    let ledger = Ledger::default();
    ledger.publish_all(&context, "s", 100).await;
    // Free space decides which zone gets two replicas.
    let zone = zones_of(&cluster, "S").await[1..2].to_owned();
    let expected = json!([
        {"account": "", "name": "_meta_", "zone": "a"},
        {"account": "$G", "name": "S", "zone": zone},
    ]);
    let names_both = |page: &Value| page["zones"]["dependent"] == expected;
    quorumz(cluster.broker(0), "both groups are named", names_both).await;
    let metrics = cluster.broker(0).page("/metrics").await.expect("a page");
    let series =
        format!(r#"weir_stream_depends_on_zone{{account="$G",stream="S",zone="{zone}"}} 1"#);
    assert!(metrics.contains(&series), "{metrics}");

    retag(&mut cluster, 4, IN_ZONE_C);
    let names_none = |page: &Value| page["zones"]["dependent_count"] == 0;
    quorumz(cluster.broker(0), "no zone is critical", names_none).await;
    assert_eq!(zones_of(&cluster, "S").await, "abc");
    ledger.check(&read_stream(&context, "S").await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn streams_that_were_created_while_a_zone_was_down_spread_if_they_fit() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let mut cluster = start(IN_ZONE_C, files.path()).await;
    cluster.stop(4).await;
    let setup = cluster.setup_mut(4);
    setup.set_jetstream_options("max_file_store: 1MB");
    setup.extra += &format!("server_tags: [{IN_ZONE_C}]\n");
    let context = cluster.jetstream().await;
    // The larger one is considered first.
    for (name, subject, bytes) in [("LARGE", "large", 600_000), ("SMALL", "small", 100)] {
        create_stream(&context, &stream_config(name, 3)).await;
        let ack = context.publish(subject, vec![0; bytes].into()).await;
        ack.expect("it is sent").await.expect("it is stored");
    }
    cluster.restart(4).await;
    let names_one = |page: &Value| page["zones"]["dependent_count"] == 1;
    let page = quorumz(cluster.broker(0), "one stream has moved", names_one).await;
    assert_eq!(page["zones"]["dependent"][0]["name"], "LARGE");
    assert_eq!(zones_of(&cluster, "SMALL").await, "abc");
    assert_eq!(read_stream(&context, "SMALL").await.messages.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn streams_serve_while_each_zone_is_down() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let mut cluster = start(IN_ZONE_C, files.path()).await;
    let context = cluster.jetstream().await;
    let mut loads = Vec::new();
    for name in ["A", "B", "C"] {
        create_stream(&context, &stream_config(name, 3)).await;
        let ledger = Ledger::default();
        let load = ledger.steady_load(context.clone(), &name.to_lowercase(), PACE);
        loads.push((name, ledger, load));
    }
    for zone in ["a", "b", "c"] {
        let brokers = || (0..ZONES.len()).filter(|number| ZONES[*number] == zone);
        for number in brokers() {
            cluster.kill(number).await;
        }
        for (_, ledger, _) in &loads {
            ledger.grows(50).await;
        }
        for number in brokers() {
            cluster.restart(number).await;
        }
        for (name, ..) in &loads {
            cluster.settled(&context, name).await;
        }
    }
    for (name, ledger, load) in loads {
        load.end().await;
        ledger.check(&read_stream(&context, name).await);
    }
}
