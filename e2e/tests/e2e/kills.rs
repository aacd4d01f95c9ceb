//! Brokers that die under load lose nothing that was acknowledged.

use std::time::{Duration, Instant};

use e2e::{
    Cluster, Ledger, cluster_info, create_stream, read_stream, scaled, stream_config, until,
};
use rustix::process::Signal;
use serde_json::json;

/// How long brokers are killed, in turn.
const KILLING: Duration = Duration::from_secs(10);
/// Messages that have to be acknowledged between one death and the next.
const MESSAGES_PER_DEATH: usize = 300;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn nothing_acknowledged_is_lost_while_each_broker_is_killed_in_turn() {
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("LOAD", 3)).await;
    cluster.settled(&context, "LOAD").await;

    let ledger = Ledger::default();
    let load = ledger.load(context.clone(), "load");
    let start = Instant::now();
    let mut deaths = 0;
    while deaths < 3 || start.elapsed() < scaled(KILLING) {
        ledger.grows(MESSAGES_PER_DEATH).await;
        let victim = deaths % 3;
        cluster.kill(victim).await;
        ledger.grows(MESSAGES_PER_DEATH).await;
        cluster.restart(victim).await;
        cluster.settled(&context, "LOAD").await;
        deaths += 1;
    }
    let acked = load.end().await;

    cluster.settled(&context, "LOAD").await;
    eprintln!("{deaths} deaths, {acked} messages acknowledged");
    let read = read_stream(&context, "LOAD").await;
    ledger.check(&read);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_acknowledged_is_lost_when_all_brokers_are_killed_at_once() {
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("ALL", 3)).await;

    let ledger = Ledger::default();
    let load = ledger.load(context.clone(), "all");
    ledger.grows(MESSAGES_PER_DEATH).await;
    for victim in 0..3 {
        cluster.kill(victim).await;
    }
    for number in 0..3 {
        cluster.restart(number).await;
    }
    ledger.grows(MESSAGES_PER_DEATH).await;
    load.end().await;

    cluster.settled(&context, "ALL").await;
    ledger.check(&read_stream(&context, "ALL").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn who_is_left_alone_does_not_pass_the_last_leader_for_one() {
    let cluster = Cluster::start(3).await;
    cluster.serves().await;
    let leader = until("the meta group has a leader", async || {
        match meta_leader(&cluster, 0).await? {
            leader if leader.is_empty() => Err("none is known".to_owned()),
            leader => Ok(leader),
        }
    });
    let leader = cluster.number(&leader.await);
    let (other, left) = ((leader + 1) % 3, (leader + 2) % 3);
    // At once: nobody may be elected in between.
    for victim in [leader, other] {
        cluster.broker(victim).signal(Signal::KILL);
    }
    until("no leader is known", async || {
        match meta_leader(&cluster, left).await? {
            leader if leader.is_empty() => Ok(()),
            leader => Err(leader),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_leader_without_a_majority_is_no_sign_of_health() {
    let mut cluster = Cluster::start(5).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("S", 3)).await;
    cluster.settled(&context, "S").await;
    let (leader, replicas) = until("the stream has a leader", async || {
        let info = cluster_info(&context, "S").await?;
        let leader = info.leader.filter(|name| !name.is_empty()).ok_or("none")?;
        Ok::<_, String>((cluster.number(&leader), info.replicas))
    })
    .await;
    for replica in replicas {
        cluster.kill(cluster.number(&replica.name)).await;
    }
    cluster
        .wait_until_unhealthy(leader, json!({}), "JetStream stream '$G > S' has no leader")
        .await;
    // Three of five are enough for all others.
    cluster
        .wait_until_healthy(leader, json!({"js-meta-only": true}))
        .await;

    let others = (0..5).filter(|number| *number != leader && cluster.brokers[*number].is_some());
    for other in others.collect::<Vec<_>>() {
        cluster.kill(other).await;
    }
    let error = "JetStream has not established contact with a meta leader";
    cluster.wait_until_unhealthy(leader, json!({}), error).await;
    // Restarting it would help nobody, and clients of core NATS are still served.
    for probe in ["js-enabled-only", "js-server-only"] {
        cluster
            .wait_until_healthy(leader, json!({probe: true}))
            .await;
    }
}

/// Who leads the meta group, as broker `asked` tells.
async fn meta_leader(cluster: &Cluster, asked: usize) -> Result<String, String> {
    let filter = json!({"server_name": format!("n{asked}"), "exact_match": true});
    let page = cluster.system_request(asked, "$SYS.REQ.SERVER.PING.JSZ", filter);
    let page = page.await?;
    let leader = page["data"]["meta_cluster"]["leader"].as_str();
    Ok(leader.unwrap_or_default().to_owned())
}
