//! Two of three stores are lost, and the cluster is rebuilt from the third as docs/on-call/disaster-recovery.md describes.

use std::path::{Path, PathBuf};

use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::stream::StorageType;
use e2e::{Broker, Cluster, create_stream, read_stream, stream_config, until};
use futures::StreamExt;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

const MESSAGES: usize = 50;
const ACKNOWLEDGED: u64 = 20;
const REPLICATED: [&str; 2] = ["FILE", "MEMORY"];

/// A cluster with two replicated streams, a consumer, and the stream `SINGLE` on one of `others`.
struct World {
    cluster: Cluster,
    cluster_id: String,
    survivor: usize,
    others: [usize; 2],
    messages: usize,
    _files: TempDir,
}

pub async fn quorumz(broker: &Broker, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    until(what, async || {
        let page = broker.page("/quorumz?streams=10").await.unwrap_or_default();
        let report: Value = serde_json::from_str(&page).unwrap_or_default();
        match wanted(&report) {
            true => Ok(report),
            false => Err(format!("{report}\n{}", broker.log())),
        }
    })
    .await
}

pub fn fenced_stores(store_dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(store_dir).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(|path| !path.ends_with("jetstream")).collect()
}

impl World {
    async fn new() -> World {
        let files = tempfile::tempdir().unwrap();
        let cluster = Cluster::start_with(Cluster::setups(3, files.path())).await;
        let context = cluster.jetstream().await;
        let file = create_stream(&context, &stream_config("FILE", 3)).await;
        let mut memory = stream_config("MEMORY", 3);
        memory.storage = StorageType::Memory;
        create_stream(&context, &memory).await;
        create_stream(&context, &stream_config("SINGLE", 1)).await;
        let single = until("SINGLE has a leader", async || {
            let info = e2e::cluster_info(&context, "SINGLE").await?;
            info.leader.ok_or("none".to_owned())
        });
        let single = cluster.number(&single.await);
        let has_id = |report: &Value| report["cluster_id"].as_str() > Some("");
        let report = quorumz(cluster.broker(0), "the cluster has an ID", has_id).await;
        let mut world = World {
            cluster,
            cluster_id: report["cluster_id"].as_str().unwrap().to_owned(),
            survivor: (single + 1) % 3,
            others: [single, (single + 2) % 3],
            messages: 0,
            _files: files,
        };
        let config = pull::Config {
            durable_name: Some("worker".to_owned()),
            ack_policy: async_nats::jetstream::consumer::AckPolicy::All,
            ..pull::Config::default()
        };
        let worker = until("consumer is created", async || {
            file.create_consumer(config.clone()).await
        })
        .await;
        world.publish().await;
        let mut deliveries = worker.messages().await.unwrap();
        loop {
            let message = until("a delivery", async || deliveries.next().await.unwrap()).await;
            if message.info().unwrap().stream_sequence == ACKNOWLEDGED {
                until("the ack is confirmed", async || message.double_ack().await).await;
                break;
            }
        }
        drop(deliveries);
        // The survivor has everything before the last of these.
        world.publish().await;
        world.has_everything(world.survivor).await;
        world
    }

    async fn publish(&mut self) {
        let context = self.cluster.jetstream().await;
        for number in self.messages..self.messages + MESSAGES {
            for stream in REPLICATED {
                until("a publish is acknowledged", async || {
                    let mut headers = async_nats::HeaderMap::new();
                    headers.insert("Nats-Msg-Id", number.to_string());
                    let (subject, payload) = (stream.to_lowercase(), number.to_string().into());
                    context
                        .publish_with_headers(subject, headers, payload)
                        .await?
                        .await
                })
                .await;
            }
        }
        self.messages += MESSAGES;
    }

    async fn has_everything(&self, broker: usize) -> Value {
        quorumz(
            self.cluster.broker(broker),
            "a broker has all messages",
            |report| {
                let held = report["held"].as_array().into_iter().flatten();
                held.filter(|stream| stream["last_seq"] == self.messages)
                    .count()
                    == REPLICATED.len()
            },
        )
        .await
    }

    fn rebuild_block(&self) -> String {
        let (id, survivor) = (&self.cluster_id, self.survivor);
        format!("recovery {{ cluster_id: {id:?}, survivor: n{survivor} }}")
    }

    /// Changes the configuration of a broker, and reloads it if it runs.
    fn configure(&mut self, broker: usize, options: &str) {
        let setup = self.cluster.setup_mut(broker);
        setup.set_jetstream_options(options);
        let extra = setup.extra.clone();
        if let Some(running) = &mut self.cluster.brokers[broker] {
            running.reconfigure(&extra);
        }
    }

    /// Swaps a broker's store directory for another, and returns the former one.
    fn swap_store(&mut self, broker: usize, store_dir: Option<PathBuf>) -> PathBuf {
        let setup = self.cluster.setup_mut(broker);
        let store_dir = store_dir.unwrap_or_else(|| setup.store_dir.with_extension("empty"));
        std::mem::replace(&mut setup.store_dir, store_dir)
    }

    /// Stops all brokers, and starts all but the survivor with empty stores.
    async fn bootstrap_without_survivor(&mut self) {
        for broker in 0..3 {
            self.cluster.kill(broker).await;
        }
        for broker in self.others {
            self.swap_store(broker, None);
            self.cluster.restart(broker).await;
        }
        for broker in self.others {
            self.healthz(broker, "\"ok\"").await;
        }
    }

    async fn healthz(&self, broker: usize, wanted: &str) -> String {
        until(wanted, async || {
            let page = self.cluster.broker(broker).page("/healthz").await;
            let page = page.unwrap_or_default();
            page.contains(wanted).then(|| page.clone()).ok_or(page)
        })
        .await
    }

    /// Every broker is a member of the new cluster with every message, and clients go on where they were.
    async fn is_recovered(&mut self) {
        for broker in 0..3 {
            quorumz(
                self.cluster.broker(broker),
                "a broker is fully replicated",
                |report| {
                    let members = report["members"].as_array().into_iter().flatten();
                    let online: Vec<_> =
                        members.filter(|member| member["online"] == true).collect();
                    report["fenced"] == json!([self.cluster_id])
                        && report["under_replicated"] == 0
                        && online.len() == 3
                        && online.iter().any(|member| member["peer"] == report["peer"])
                },
            )
            .await;
        }
        self.publish().await;
        let context = self.cluster.jetstream().await;
        let expected: Vec<String> = (0..self.messages)
            .map(|number| number.to_string())
            .collect();
        for stream in REPLICATED {
            let read = read_stream(&context, stream).await.messages;
            let read: Vec<_> = read
                .iter()
                .map(|(_, payload)| String::from_utf8_lossy(payload))
                .collect();
            assert_eq!(read, expected, "{stream}");
        }
        for broker in 0..3 {
            let report = self.has_everything(broker).await;
            assert_eq!(
                (&report["held_count"], &report["missing_count"]),
                (&json!(2), &json!(0))
            );
        }
        let worker: PullConsumer = until("the consumer is there", async || {
            context.get_consumer_from_stream("worker", "FILE").await
        })
        .await;
        assert_eq!(worker.cached_info().ack_floor.stream_sequence, ACKNOWLEDGED);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_reload_rebuilds_the_cluster_and_an_old_store_is_fenced() {
    let mut world = World::new().await;
    let (survivor, others, block) = (world.survivor, world.others, world.rebuild_block());
    let mut old_stores = Vec::new();
    for broker in others {
        world.cluster.kill(broker).await;
        old_stores.push(world.swap_store(broker, None));
    }
    let has_no_quorum = |report: &Value| report["leads"] == false;
    let report = quorumz(world.cluster.broker(survivor), "no quorum", has_no_quorum).await;
    assert_eq!(
        report["missing"],
        json!([{"account": "$G", "name": "SINGLE"}])
    );

    let client = world.cluster.broker(survivor).client().await;
    let mut subscription = client.subscribe("core").await.unwrap();
    for broker in others {
        world.configure(broker, &block);
        world.cluster.restart(broker).await;
        world
            .cluster
            .broker(broker)
            .logs("waiting for the survivor")
            .await;
    }
    world.configure(survivor, &block);
    world.is_recovered().await;
    client.publish("core", "".into()).await.unwrap();
    assert!(subscription.next().await.is_some());
    assert_eq!(
        client
            .statistics()
            .connects
            .load(std::sync::atomic::Ordering::Relaxed),
        1
    );

    // The block rebuilds nothing a second time.
    world.cluster.kill(survivor).await;
    world.cluster.restart(survivor).await;
    world.is_recovered().await;
    assert!(
        !world
            .cluster
            .broker(survivor)
            .log()
            .contains("forced recovery:")
    );

    world.cluster.kill(others[0]).await;
    world.swap_store(others[0], Some(old_stores[0].clone()));
    world.configure(
        others[0],
        &format!("recovery {{ fenced: [{:?}] }}", world.cluster_id),
    );
    world.cluster.restart(others[0]).await;
    world.is_recovered().await;
    let [fenced] = &fenced_stores(&old_stores[0])[..] else {
        panic!("one store is moved aside");
    };
    assert!(fenced.join("jetstream/identity").exists());
}

/// The others are not lost at all: they return with a quorum of their own, and no word of the recovery in their
/// configuration.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn former_members_that_return_fence_themselves() {
    let mut world = World::new().await;
    let (survivor, others, block) = (world.survivor, world.others, world.rebuild_block());
    world.cluster.broker(others[0]).signal(Signal::STOP);
    world.cluster.kill(others[1]).await;
    world.cluster.kill(survivor).await;
    world.configure(survivor, &block);
    world.cluster.restart(survivor).await;
    let leads = |report: &Value| report["leads"] == true;
    quorumz(world.cluster.broker(survivor), "the survivor leads", leads).await;

    world.cluster.broker(others[0]).signal(Signal::CONT);
    world.cluster.restart(others[1]).await;
    world.is_recovered().await;
    for broker in others {
        assert_eq!(
            fenced_stores(&world.cluster.broker(broker).setup.store_dir).len(),
            1
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn an_empty_cluster_waits_for_the_recovery_of_a_survivor_and_then_joins_it() {
    let mut world = World::new().await;
    let (survivor, others, block) = (world.survivor, world.others, world.rebuild_block());
    world.bootstrap_without_survivor().await;
    world.cluster.restart(survivor).await;
    world.cluster.broker(survivor).logs("Keep this store").await;
    for broker in others {
        let page = world.healthz(broker, "approve a forced recovery").await;
        assert!(page.contains(&world.cluster_id), "{page}");
        let broker = world.cluster.broker(broker);
        assert_eq!(fenced_stores(&broker.setup.store_dir).len(), 0);
    }
    let client = world.cluster.broker(others[0]).client().await;
    let request = client.request("$JS.API.STREAM.CREATE.NEW", r#"{"name":"NEW"}"#.into());
    let response: Value = serde_json::from_slice(&request.await.unwrap().payload).unwrap();
    assert_eq!(response["error"]["err_code"], 10008, "{response}");

    world.configure(survivor, &block);
    world.is_recovered().await;
    for broker in 0..3 {
        let log = world.cluster.broker(broker).log();
        assert!(!log.contains("empty the store"), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_new_cluster_with_a_stream_yields_only_when_it_is_fenced() {
    let mut world = World::new().await;
    let (survivor, others, block) = (world.survivor, world.others, world.rebuild_block());
    world.bootstrap_without_survivor().await;
    let context = world.cluster.broker(others[0]).jetstream().await;
    create_stream(&context, &stream_config("NEW", 2)).await;
    let has_new = |report: &Value| report["held"][0]["name"] == "NEW";
    for broker in others {
        quorumz(world.cluster.broker(broker), "it has the stream", has_new).await;
    }

    world.configure(survivor, &block);
    world.cluster.restart(survivor).await;
    let leads = |report: &Value| report["leads"] == true;
    quorumz(world.cluster.broker(survivor), "the survivor leads", leads).await;
    for broker in others {
        let broker = world.cluster.broker(broker);
        broker.logs("neither yields").await;
        let explains = |report: &Value| report["conflicts"][0].is_string();
        let report = quorumz(broker, "the conflict is reported", explains).await;
        assert!(has_new(&report), "{report}");
        assert_eq!(fenced_stores(&broker.setup.store_dir).len(), 0);
    }

    let report = quorumz(world.cluster.broker(others[0]), "it answers", has_new).await;
    let fence = format!("recovery {{ fenced: [{}] }}", report["cluster_id"]);
    for broker in others {
        world.configure(broker, &fence);
    }
    world.is_recovered().await;
    for broker in others {
        let store_dir = &world.cluster.broker(broker).setup.store_dir;
        assert_eq!(fenced_stores(store_dir).len(), 1);
    }
}

/// A directory in the place of the meta group's previous checkpoint fails the recovery after it has begun.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn an_interrupted_recovery_is_finished_by_the_next_start() {
    let mut world = World::new().await;
    let (survivor, others, block) = (world.survivor, world.others, world.rebuild_block());
    for broker in others {
        world.cluster.kill(broker).await;
        world.swap_store(broker, None);
        world.configure(broker, &block);
    }
    let meta = world
        .cluster
        .setup_mut(survivor)
        .store_dir
        .join("jetstream/meta");
    let obstacle = meta.join("meta.previous");
    std::fs::remove_file(&obstacle).ok();
    std::fs::create_dir_all(obstacle.join("occupied")).unwrap();
    world.configure(survivor, &block);
    world
        .cluster
        .broker(survivor)
        .logs("forced recovery failed")
        .await;
    world.cluster.kill(survivor).await;

    std::fs::remove_dir_all(obstacle).unwrap();
    world.configure(survivor, "");
    for broker in 0..3 {
        world.cluster.restart(broker).await;
    }
    world.is_recovered().await;
}
