//! What other streams add to the cost of a request and of doing nothing, counted in steps of all three brokers,
//! and creations that are held up.

use std::time::Duration;

use engine::bus::Outgoing;
use engine::peer::{Rpc, rpc};
use jetstream::api::account::AccountLimits;
use serde_json::json;
use sim::broker::ACCOUNT;
use sim::client::Client;
use sim::cluster::Cluster;
use sim::network::PROPAGATION;
use sim::scenario::{PATIENCE, client, perform, play, store, until};
use subject::work;
use tokio::time::{Instant, sleep};

/// Longer than the interval of every periodic duty.
const ALL_DUTIES: Duration = Duration::from_secs(20);
/// Long enough for leaderships to be balanced, and for a full usage report.
const SETTLED: Duration = Duration::from_secs(150);

async fn create(client: &mut Client, name: &str) {
    let config = json!({"name": name, "subjects": [name], "num_replicas": 3});
    perform(client, &format!("STREAM.CREATE.{name}"), &config).await;
}

/// Runs `workload` beside 10 idle streams and beside 50. The additional ones must cost less than a step each.
fn assert_independent(workload: impl AsyncFn(&Cluster)) {
    let [few, many] = [10, 50].map(|count| {
        let mut steps = 0;
        play(async |cluster| {
            for engine in cluster.engines().lock().values() {
                engine.enable_account("B", AccountLimits::default());
            }
            let mut client = client(cluster, "setup");
            for n in 0..count {
                create(&mut client, &format!("S{n}")).await;
            }
            sleep(SETTLED).await;
            let before = work::steps();
            workload(cluster).await;
            steps = work::steps() - before;
        });
        steps
    });
    assert!(many < few + 40, "{few} steps grew to {many}");
}

#[test]
fn requests_do_not_visit_other_streams() {
    assert_independent(async |cluster| {
        let mut owner = client(cluster, "owner");
        perform(&mut owner, "STREAM.INFO.S0", &json!({})).await;
        let found = perform(&mut owner, "STREAM.NAMES", &json!({"subject": "S0"})).await;
        assert_eq!(found["streams"], json!(["S0"]));
        let mut tenant = client(cluster, "tenant").in_account("B");
        create(&mut tenant, "T").await;
        for request in ["INFO", "STREAM.LIST", "STREAM.DELETE.T"] {
            perform(&mut tenant, request, &json!({})).await;
        }
    });
}

#[test]
fn idle_streams_are_not_visited() {
    assert_independent(async |_| sleep(ALL_DUTIES).await);
}

#[test]
fn a_consumer_does_not_keep_its_idle_stream_active() {
    play(async |cluster| {
        let idle_steps = async || {
            sleep(SETTLED).await;
            let before = work::steps();
            sleep(ALL_DUTIES).await;
            work::steps() - before
        };
        let mut client = client(cluster, "app");
        create(&mut client, "S").await;
        let without = idle_steps().await;
        let config = json!({"durable_name": "C", "ack_policy": "explicit"});
        let request = json!({"stream_name": "S", "config": config});
        perform(&mut client, "CONSUMER.CREATE.S.C", &request).await;
        let with = idle_steps().await;
        assert!(with < without + 40, "{without} steps grew to {with}");
    });
}

#[test]
fn a_creation_is_answered_however_late_its_first_leader_is() {
    play(async |cluster| {
        let mut client = client(cluster, "app");
        for broker in cluster.brokers.values() {
            broker.pace.set_longest(Duration::from_secs(20));
        }
        let created = client
            .api("STREAM.CREATE.S", &json!({"name": "S"}), 10 * ALL_DUTIES)
            .await;
        assert_eq!(created.expect("a response")["did_create"], true);
    });
}

#[test]
fn a_creation_that_a_deletion_overtakes_is_answered() {
    play(async |cluster| {
        let mut client = client(cluster, "app");
        let broker = client.broker().unwrap();
        let requests = [
            ("CREATE", r#"{"name":"S","num_replicas":3}"#),
            ("DELETE", ""),
        ];
        let inboxes = [client.inbox(broker), client.inbox(broker)];
        sleep(PROPAGATION).await;
        for ((verb, body), inbox) in requests.into_iter().zip(&inboxes) {
            let request = Outgoing {
                reply: Some(inbox.subject.clone().into()),
                ..Outgoing::new(format!("$JS.API.STREAM.{verb}.S"), body)
            };
            client.publish(broker, &request);
        }
        for mut inbox in inboxes {
            assert!(inbox.next(Instant::now() + PATIENCE).await.is_some());
        }
    });
}

#[test]
fn a_quota_follows_the_usage_on_other_brokers() {
    play(async |cluster| {
        let limits = AccountLimits {
            max_storage: 1500,
            ..AccountLimits::default()
        };
        for engine in cluster.engines().lock().values() {
            engine.enable_account(ACCOUNT, limits.clone());
        }
        let mut client = client(cluster, "app");
        for name in ["S", "T"] {
            perform(
                &mut client,
                &format!("STREAM.CREATE.{name}"),
                &json!({"name": name}),
            )
            .await;
        }
        assert_ne!(cluster.leader_of("S"), cluster.leader_of("T"));
        let engine = cluster.brokers[&cluster.leader_of("T").unwrap()]
            .engine()
            .unwrap();
        let other = engine.replica(ACCOUNT, "T").unwrap();
        let fits = || other.replica.quotas().is_allowed(1000);
        for request in ["STREAM.PURGE.S", "STREAM.DELETE.S"] {
            sleep(ALL_DUTIES).await;
            store(&mut client, Outgoing::new("S", vec![0; 1000])).await;
            until("the quota is used", || (!fits()).then_some(())).await;
            // A report from before the publish arrives late.
            let late = rpc::ReportUsage {
                accounts: Default::default(),
            };
            let sender = cluster.brokers[&cluster.leader_of("S").unwrap()]
                .engine()
                .unwrap();
            engine
                .handle_peer(sender.env().node(), late.encode())
                .await
                .unwrap();
            sleep(SETTLED).await;
            assert!(!fits());
            perform(&mut client, request, &json!({})).await;
            until("the quota is free", || fits().then_some(())).await;
        }
    });
}
