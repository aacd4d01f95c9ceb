//! Two of five stores are lost: the cluster keeps its quorum, but some streams do not.

use std::path::PathBuf;

use async_nats::jetstream::consumer::{AckPolicy, PullConsumer, pull};
use async_nats::jetstream::stream::{Placement, StorageType};
use e2e::{Cluster, Ledger, create_stream, read_stream, stream_config, until};
use futures::StreamExt;
use serde_json::{Value, json};

use crate::quorum_loss::{fenced_stores, quorumz};

const FENCE: &str = "$JS.API.SERVER.FENCE";
const LOST: [usize; 2] = [0, 1];
const MESSAGES: usize = 100;

/// The streams `FILE` and `MEMORY` are on the brokers 0 to 2, `PAIR` is on 0 and 1, and `SAFE` is on 2 to 4.
async fn start(files: &std::path::Path) -> Cluster {
    let mut setups = Cluster::setups(5, files);
    let tags = ["low, pair", "low, pair", "low, high", "high", "high"];
    for (setup, tags) in setups.iter_mut().zip(tags) {
        setup.extra += &format!("\nserver_tags: [{tags}]\n");
    }
    let cluster = Cluster::start_with(setups).await;
    let context = cluster.jetstream().await;
    for (name, replicas, tag) in [
        ("FILE", 3, "low"),
        ("MEMORY", 3, "low"),
        ("PAIR", 2, "pair"),
        ("SAFE", 3, "high"),
    ] {
        let mut config = stream_config(name, replicas);
        config.placement = Some(Placement {
            cluster: None,
            tags: vec![tag.to_owned()],
        });
        if name == "MEMORY" {
            config.storage = StorageType::Memory;
        }
        create_stream(&context, &config).await;
    }
    cluster
}

/// Restarts the lost brokers on other store directories, and returns the former ones.
async fn swap_stores(cluster: &mut Cluster, stores: [PathBuf; 2]) -> Vec<PathBuf> {
    let mut former = Vec::new();
    for (broker, store) in LOST.into_iter().zip(stores) {
        cluster.kill(broker).await;
        let store_dir = &mut cluster.setup_mut(broker).store_dir;
        former.push(std::mem::replace(store_dir, store));
    }
    for broker in LOST {
        cluster.restart(broker).await;
    }
    former
}

async fn offer(cluster: &Cluster, removed: usize) -> Value {
    until("the meta leader reports the loss", async || {
        for broker in 0..5 {
            let report = quorumz(cluster.broker(broker), "it answers", Value::is_object).await;
            let lost = &report["lost_quorum"];
            if lost["kept_count"] == 2 && lost["removed_count"] == removed {
                return Ok(lost.clone());
            }
        }
        Err("no broker does")
    })
    .await
}

async fn approve(cluster: &Cluster, offer: &Value) {
    let approval = json!({"peer_ids": offer["peer_ids"]});
    until("the approval is accepted", async || {
        cluster.system_request(2, FENCE, approval.clone()).await
    })
    .await;
}

async fn is_refused(cluster: &Cluster, peer_id: &Value, reason: &str) {
    until("the fence is refused", async || {
        let answer = cluster.system_request(2, FENCE, json!({"peer_ids": [peer_id]}));
        let error = answer.await.expect_err("it is never accepted");
        error.contains(reason).then_some(()).ok_or(error)
    })
    .await;
}

async fn is_replicated(cluster: &Cluster, messages: usize) {
    for broker in 0..3 {
        quorumz(cluster.broker(broker), "a replica is whole", |report| {
            let held = report["held"].as_array().into_iter().flatten();
            held.filter(|stream| stream["last_seq"] == messages).count() == 2
                && report["under_replicated"] == 0
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn streams_continue_once_their_lost_stores_are_fenced() {
    let files = tempfile::tempdir().unwrap();
    let mut cluster = start(files.path()).await;
    let context = cluster.jetstream().await;
    let (file, memory) = (Ledger::default(), Ledger::default());
    let publish = async || {
        file.publish_all(&context, "file", MESSAGES).await;
        memory.publish_all(&context, "memory", MESSAGES).await;
    };
    publish().await;
    let config = pull::Config {
        durable_name: Some("worker".to_owned()),
        ack_policy: AckPolicy::All,
        ..pull::Config::default()
    };
    let worker = until("the consumer is created", async || {
        context
            .create_consumer_on_stream(config.clone(), "FILE")
            .await
    });
    let mut deliveries = worker.await.messages().await.unwrap();
    let first = until("a delivery", async || deliveries.next().await.unwrap()).await;
    until("the ack is confirmed", async || first.double_ack().await).await;
    drop(deliveries);
    publish().await;
    is_replicated(&cluster, 2 * MESSAGES).await;

    let empty = ["empty0", "empty1"].map(|name| files.path().join(name));
    let old = swap_stores(&mut cluster, empty).await;
    let lost = offer(&cluster, 1).await;
    assert_eq!(lost["kept"][0]["name"], "FILE");
    assert_eq!(lost["kept"][0]["last_seq"], 2 * MESSAGES);
    assert_eq!(lost["removed"], json!([{"account": "$G", "name": "PAIR"}]));
    Ledger::default().publish_all(&context, "safe", 1).await;
    for stream in ["FILE", "MEMORY"] {
        let info = e2e::cluster_info(&context, stream).await;
        assert_eq!(
            info.ok().and_then(|info| info.leader).unwrap_or_default(),
            ""
        );
    }

    let member = quorumz(cluster.broker(2), "it answers", Value::is_object).await;
    is_refused(&cluster, &member["peer"], "no stream has lost").await;
    is_refused(&cluster, &lost["peer_ids"][0], "no stream could continue").await;
    let approval = json!({"peer_ids": lost["peer_ids"]});
    let from_tenant = cluster.client().await;
    let from_tenant = from_tenant.request(FENCE, approval.to_string().into());
    from_tenant
        .await
        .expect_err("only the system account has this call");
    assert_eq!(offer(&cluster, 1).await, lost);

    approve(&cluster, &lost).await;
    let is_fenced = |report: &Value| report["fenced_stores"] == lost["peer_ids"];
    quorumz(cluster.broker(3), "the fence is known", is_fenced).await;
    // A crash in the middle needs no second approval.
    cluster
        .broker(2)
        .logs("reopening it as the only replica")
        .await;
    cluster.kill(2).await;
    cluster.restart(2).await;
    publish().await;
    is_replicated(&cluster, 3 * MESSAGES).await;

    // Together the old stores are a majority of the streams' former members.
    swap_stores(&mut cluster, old.clone().try_into().unwrap()).await;
    for broker in LOST {
        cluster.broker(broker).logs("fenced: this store").await;
        assert_eq!(fenced_stores(&old[broker]).len(), 1);
    }
    // Their replacements are lost now.
    approve(&cluster, &offer(&cluster, 0).await).await;
    publish().await;
    is_replicated(&cluster, 4 * MESSAGES).await;
    file.check(&read_stream(&context, "FILE").await);
    memory.check(&read_stream(&context, "MEMORY").await);
    let worker: PullConsumer = until("the consumer is there", async || {
        context.get_consumer_from_stream("worker", "FILE").await
    })
    .await;
    assert_eq!(worker.cached_info().ack_floor.stream_sequence, 1);
    let pair = format!("{:?}", e2e::cluster_info(&context, "PAIR").await);
    assert!(pair.contains("stream not found"), "{pair}");
}
