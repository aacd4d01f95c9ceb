//! What clients that wait for messages notice of a change of leader, and when their consumers expire.

use std::time::Duration;

use consensus::NodeId;
use engine::bus::Outgoing;
use serde_json::json;
use sim::broker::ACCOUNT;
use sim::client::{Client, Inbox};
use sim::cluster::Cluster;
use sim::scenario::{
    PATIENCE, ask, client, play, publish, until, until_newest_level, until_serving,
};
use tokio::time::Instant;

/// A pull request that waits for longer than any test.
const PULL: &str = r#"{"batch":1,"expires":600000000000}"#;
/// Until the other replicas know who waits.
const A_MOMENT: Duration = Duration::from_secs(1);
/// Within this time clients of a lost leader go on.
const SOON: Duration = Duration::from_secs(3);

/// A stream of three replicas with a consumer. Returns the broker that leads it.
async fn prepare(cluster: &Cluster, client: &mut Client) -> NodeId {
    prepare_with(cluster, client, 3).await
}

async fn prepare_with(cluster: &Cluster, client: &mut Client, replicas: usize) -> NodeId {
    let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": replicas });
    ask(client, "STREAM.CREATE.S", &config).await;
    let config = json!({ "durable_name": "C", "ack_policy": "explicit" });
    let create = json!({ "stream_name": "S", "config": config });
    ask(client, "CONSUMER.DURABLE.CREATE.S.C", &create).await;
    publish(client).await;
    leader(cluster).expect("somebody stored it")
}

fn leader(cluster: &Cluster) -> Option<NodeId> {
    let leads = |node: &NodeId| {
        let engine = cluster.brokers.get(node).and_then(|broker| broker.engine());
        let asset = engine.and_then(|engine| engine.replica(ACCOUNT, "S"));
        asset.is_some_and(|asset| asset.replica.is_leader())
    };
    cluster.nodes().into_iter().find(leads)
}

fn pull(client: &mut Client, broker: NodeId, inbox: &Inbox) {
    let request = Outgoing {
        reply: Some(inbox.subject.clone().into()),
        ..Outgoing::new("$JS.API.CONSUMER.MSG.NEXT.S.C", PULL)
    };
    client.publish(broker, &request);
}

/// The status of the next message, or its payload if it has none.
async fn next(inbox: &mut Inbox, patience: Duration) -> Option<String> {
    let message = inbox.next(Instant::now() + patience).await?;
    let text = match message.headers.is_empty() {
        true => &message.payload,
        false => &message.headers,
    };
    Some(String::from_utf8_lossy(text).into_owned())
}

#[test]
fn a_pull_at_a_killed_leader_is_served_by_the_next_one() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let lost = prepare(cluster, &mut client).await;
        let other = cluster.nodes().into_iter().find(|node| *node != lost);
        let other = other.expect("there are three");
        let mut inbox = client.inbox(other);
        pull(&mut client, other, &inbox);
        assert_eq!(next(&mut inbox, PATIENCE).await.as_deref(), Some("x"));
        pull(&mut client, other, &inbox);
        tokio::time::sleep(A_MOMENT).await;
        cluster.crash(lost).await;
        assert_eq!(next(&mut inbox, SOON).await, None);
        publish(&mut client).await;
        assert_eq!(next(&mut inbox, SOON).await.as_deref(), Some("x"));
    });
}

#[test]
fn a_pull_ends_if_its_leader_shuts_down_and_leaves_no_quorum() {
    for replicas in [2, 3] {
        play(async move |cluster| {
            let mut client = client(cluster, "one");
            until_newest_level(cluster).await;
            let leaving = prepare_with(cluster, &mut client, replicas).await;
            let mut others = cluster.nodes();
            others.retain(|node| *node != leaving);
            let mut inbox = client.inbox(others[0]);
            pull(&mut client, others[0], &inbox);
            assert_eq!(next(&mut inbox, PATIENCE).await.as_deref(), Some("x"));
            pull(&mut client, others[0], &inbox);
            if replicas == 3 {
                cluster.crash(others[1]).await;
            }
            assert_eq!(next(&mut inbox, SOON).await, None);
            let engine = cluster.brokers[&leaving].engine().expect("it runs");
            engine.shutdown().await;
            let status = next(&mut inbox, A_MOMENT).await.unwrap_or_default();
            assert!(status.starts_with("NATS/1.0 409"), "{replicas}: {status}");
        });
    }
}

#[test]
fn who_subscribes_and_asks_at_once_is_served() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let leader = prepare(cluster, &mut client).await;
        // For a moment after a leader was elected the other replicas take requests, too.
        for _ in 0..20 {
            publish(&mut client).await;
            for broker in cluster.nodes() {
                let mut inbox = client.inbox(broker);
                pull(&mut client, broker, &inbox);
                let message = next(&mut inbox, SOON).await;
                assert_eq!(
                    message.as_deref(),
                    Some("x"),
                    "at {broker:?}, led by {leader:?}"
                );
                publish(&mut client).await;
            }
        }
    });
}

/// So it is when a replica that stops taking requests sends one on to the leader.
#[test]
fn who_is_heard_of_later_than_his_request_is_served() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let leader = prepare(cluster, &mut client).await;
        tokio::time::sleep(A_MOMENT * 2).await;
        let others = cluster.nodes().into_iter().filter(|node| *node != leader);
        let others: Vec<NodeId> = others.collect();
        let network = &cluster.world.network;
        network.slow_down(others[0], leader, A_MOMENT / 2);
        for _ in 0..10 {
            let mut inbox = client.inbox(others[0]);
            pull(&mut client, others[1], &inbox);
            assert_eq!(next(&mut inbox, SOON).await.as_deref(), Some("x"));
            publish(&mut client).await;
        }
    });
}

#[test]
fn who_asks_while_nobody_leads_is_served_by_the_next_leader() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let first = prepare(cluster, &mut client).await;
        let other = cluster.nodes().into_iter().find(|node| *node != first);
        let other = other.expect("there are three");
        let mut inbox = client.inbox(other);
        pull(&mut client, other, &inbox);
        assert_eq!(next(&mut inbox, PATIENCE).await.as_deref(), Some("x"));
        for _ in 0..3 {
            pull(&mut client, other, &inbox);
            tokio::time::sleep(A_MOMENT).await;
            let before = leader(cluster);
            // The response would come only once the successor serves.
            client
                .api("CONSUMER.LEADER.STEPDOWN.S.C", &json!({}), Duration::ZERO)
                .await;
            let told = next(&mut inbox, SOON).await.expect("somebody says so");
            assert!(told.contains("409 Leadership Change"), "{told}");
            // At once, as clients do.
            pull(&mut client, other, &inbox);
            let successor = || leader(cluster).filter(|node| Some(*node) != before);
            until("another broker leads", successor).await;
            until_serving(cluster, "S").await;
            publish(&mut client).await;
            assert_eq!(next(&mut inbox, SOON).await.as_deref(), Some("x"));
            assert_eq!(next(&mut inbox, A_MOMENT).await, None, "it was told once");
        }
    });
}

/// Creates the consumer `C` on an empty stream. Returns a broker that does not lead it.
async fn expiring(cluster: &Cluster, client: &mut Client, mut config: serde_json::Value) -> NodeId {
    let stream = json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 });
    ask(client, "STREAM.CREATE.S", &stream).await;
    config["name"] = "C".into();
    let create = json!({ "stream_name": "S", "config": config });
    let created = ask(client, "CONSUMER.CREATE.S.C", &create).await;
    assert_eq!(created["name"], "C", "{created}");
    let other = cluster
        .nodes()
        .into_iter()
        .find(|node| Some(*node) != leader(cluster));
    other.expect("there are three")
}

/// Looks at the leader's state, since a request would wake the leader.
async fn exists_after(cluster: &Cluster, millis: u64) -> bool {
    tokio::time::sleep(Duration::from_millis(millis)).await;
    let engine = leader(cluster).and_then(|node| cluster.brokers[&node].engine());
    let asset = engine.and_then(|engine| engine.replica(ACCOUNT, "S"));
    asset
        .expect("it has a leader")
        .replica
        .read(|machine| machine.consumers().contains_key("C"))
}

#[test]
fn an_unused_consumer_expires_at_its_threshold() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        for deliver_subject in ["push", ""] {
            let config =
                json!({ "deliver_subject": deliver_subject, "inactive_threshold": 200_000_000 });
            expiring(cluster, &mut client, config).await;
            assert!(exists_after(cluster, 150).await);
            assert!(!exists_after(cluster, 250).await);
        }
    });
}

#[test]
fn a_pull_request_keeps_a_consumer_only_while_its_client_listens() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let other = expiring(
            cluster,
            &mut client,
            json!({ "inactive_threshold": 200_000_000 }),
        )
        .await;
        let inbox = client.inbox(other);
        pull(&mut client, other, &inbox);
        assert!(exists_after(cluster, 5_000).await);
        drop(inbox);
        assert!(!exists_after(cluster, 1_100).await);
    });
}

#[test]
fn the_end_of_a_pause_is_announced_although_no_client_waits() {
    play(async |cluster| {
        let (mut client, node) = (client(cluster, "one"), cluster.nodes()[0]);
        let mut advisories = client.listen(node, "$JS.EVENT.ADVISORY.CONSUMER.PAUSE.S.C".into());
        let now_ns = cluster.brokers[&node].engine().unwrap().env().now_ns();
        let until = jetstream::timestamp::Timestamp(now_ns + 3_000_000_000);
        expiring(
            cluster,
            &mut client,
            json!({"durable_name": "C", "pause_until": until}),
        )
        .await;
        while !next(&mut advisories, PATIENCE)
            .await
            .unwrap()
            .contains(r#""paused":false"#)
        {}
    });
}
