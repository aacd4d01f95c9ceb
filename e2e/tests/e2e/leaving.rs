//! Brokers that leave in order hand over what they lead.

use e2e::{
    Cluster, DEADLINE, Ledger, cluster_info, create_stream, read_stream, stream_config, until,
};
use futures::StreamExt as _;
use rustix::process::Signal;
use serde_json::Value;

const STREAMS: usize = 5;
/// Time between two messages of a load.
const PACE: std::time::Duration = std::time::Duration::from_millis(20);

/// A cluster whose broker 0 leads at least one stream; returns the names of those it leads.
async fn with_leader() -> (Cluster, Vec<String>) {
    let cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    let mut led = Vec::new();
    for number in 0..STREAMS {
        let config = stream_config(&format!("S{number}"), 3);
        create_stream(&context, &config).await;
        if cluster.settled(&context, &config.name).await == 0 {
            led.push(config.name);
        }
    }
    if led.is_empty() {
        cluster.lead("S0", 0).await;
        led.push("S0".into());
    }
    (cluster, led)
}

/// Clients go on while a broker leaves that leads their streams.
async fn leaves(signal: Signal) {
    let (mut cluster, led) = with_leader().await;
    let ledger = Ledger::default();
    let context = cluster.jetstream().await;
    let load = ledger.steady_load(context.clone(), &led[0].to_lowercase(), PACE);
    ledger.grows(30).await;

    let mut leaver = cluster.brokers[0].take().expect("broker 0 runs");
    leaver.signal(signal);
    let status = leaver.exited().await;
    assert!(status.success(), "{status}\n{}", leaver.log());
    for name in &led {
        until("another broker leads", async || {
            let info = cluster_info(&context, name).await?;
            match info.leader {
                Some(leader) if leader != "n0" => Ok(()),
                leader => Err(format!("leader is {leader:?}")),
            }
        })
        .await;
    }
    ledger.grows(30).await;
    load.end().await;
    ledger.check(&read_stream(&context, &led[0]).await);
    assert_left_in_order(&leaver.log(), signal);
}

fn assert_left_in_order(log: &str, signal: Signal) {
    let expected = match signal {
        Signal::USR2 => "Entering lame duck mode",
        _ => "Initiating Shutdown",
    };
    assert!(log.contains(expected), "{log}");
    assert!(log.contains("Server Exiting"), "{log}");
}

/// With one of three brokers dead, the last one can not be elected once the leader is gone, too. So if it leads,
/// it was made the leader before that.
async fn hands_over_before_it_leaves(signal: Signal) {
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("S", 3)).await;
    cluster.lead("S", 0).await;
    cluster.kill(2).await;
    until("broker 2 is missed", async || {
        let info = cluster_info(&context, "S").await?;
        let is_missed = info
            .replicas
            .iter()
            .any(|peer| peer.name == "n2" && peer.offline);
        match is_missed && info.leader.as_deref() == Some("n0") {
            true => Ok(()),
            false => Err(format!("{info:?}")),
        }
    })
    .await;
    let heir = cluster.broker(1).client().await;
    let subject = "$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.S";
    let mut elected = heir.subscribe(subject).await.expect("subscribed");
    let round_trip = heir.request("nobody", "".into()).await;
    round_trip.expect_err("there are no responders");

    let mut leaver = cluster.brokers[0].take().expect("broker 0 runs");
    leaver.signal(signal);
    let status = leaver.exited().await;
    assert!(status.success(), "{status}\n{}", leaver.log());
    let event = tokio::time::timeout(DEADLINE, elected.next()).await;
    let event = event.unwrap_or_else(|_| panic!("no handover:\n{}", leaver.log()));
    let event = event.expect("it is connected");
    let event: Value = serde_json::from_slice(&event.payload).expect("advisories are JSON");
    assert_eq!(event["leader"], "n1", "{event}");
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_go_on_while_a_broker_stops() {
    leaves(Signal::TERM).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn clients_go_on_while_a_lame_duck_leaves() {
    leaves(Signal::USR2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_broker_hands_over_before_it_leaves() {
    hands_over_before_it_leaves(Signal::TERM).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_lame_duck_hands_over_before_it_leaves() {
    hands_over_before_it_leaves(Signal::USR2).await;
}
