//! Two of three volumes are lost, and recovered by the steps of docs/on-call/disaster-recovery.md.

use anyhow::{Context as _, ensure};
use async_nats::jetstream::{self, consumer::PullConsumer};
use futures::StreamExt as _;
use serde_json::{Value, json};

use super::Outcome;
use crate::objects::{
    CLUSTER, CONSUMER, Kind, LATER, Objects, SOON, STREAM, USER, condition, wait,
};
use crate::programs::kubectl;
use crate::publishing;
use crate::world::{BROKERS, OPERATOR_PODS, SYSTEM, World, is_ready, name_of};

const RESOURCE: &str = "clusters.weir.dev/main";
const MESSAGES: u64 = 1000;
const ACKNOWLEDGED: u64 = 400;

struct Site<'a> {
    world: &'a World,
    namespace: &'static str,
}

pub async fn recovered(world: &mut World) -> anyhow::Result<Outcome> {
    let site = Site {
        world,
        namespace: "quorum",
    };
    let (survivor, lost) = site.prepare().await?;
    let old_volume = site.retain_volume(&lost[0]).await?;
    site.replace_volumes(&lost).await?;

    let clusters = site.objects(CLUSTER);
    let said = clusters.says(LATER, BROKERS, "Stalled", "QuorumLost").await;
    let cluster = clusters.get(BROKERS).await?;
    let offer = &cluster["status"]["recovery"];
    for type_ in ["QuorumHealthy", "Available", "Ready", "Reconciling"] {
        ensure!(
            condition(&cluster, type_) == Some("False"),
            "{type_}: {cluster}"
        );
    }
    let kept = offer["keptStreams"].as_array().into_iter().flatten();
    let mut kept = kept.filter(|stream| stream["name"] == "ORDERS");
    ensure!(
        offer["survivor"] == survivor
            && said.contains("(SINGLE)")
            && kept.any(|stream| stream["lastSequence"] == MESSAGES + 1),
        "{said}: {offer}"
    );
    site.core_nats_works().await;
    is_kept_from_drains(&site, &survivor).await?;

    let approval = [
        "get",
        RESOURCE,
        "-o",
        "jsonpath={.status.recovery.approval}",
    ];
    site.approve(RESOURCE, site.kubectl(&approval).await?.trim())
        .await?;
    let is_begun = |cluster: &Value| {
        let phase = &cluster["status"]["recovery"]["phase"];
        ensure!(phase != "AwaitingApproval");
        Ok(phase.to_string())
    };
    let killed_in = clusters
        .wait(SOON, BROKERS, "is recovering", is_begun)
        .await;
    kubectl(&[
        "delete",
        "pod",
        "-n",
        SYSTEM,
        "-l",
        OPERATOR_PODS,
        "--grace-period=1",
    ])
    .await?;
    let completed = "--for=jsonpath={.status.recovery.phase}=Completed";
    site.kubectl(&["wait", RESOURCE, completed, "--timeout=7m"])
        .await?;
    site.verify().await?;

    let unbound = r#"{"spec":{"claimRef":{"uid":null,"resourceVersion":null}}}"#;
    kubectl(&["patch", "pv", &old_volume, "-p", unbound]).await?;
    site.replace_volumes(&lost[..1]).await?;
    wait(LATER, "the old volume is fenced", async || {
        let log = site.kubectl(&["logs", &lost[0]]).await?;
        ensure!(log.contains("fenced: this store"), "{log}");
        Ok(())
    })
    .await;
    site.verify().await?;

    // Last, since the new stream could be placed on the volume that is swapped above.
    let streams = site.objects(STREAM);
    streams.touch("single").await?;
    let advice = streams
        .says(SOON, "single", "Stalled", "StreamVanished")
        .await;
    let approval = advice.rsplit(' ').next().context("no approval")?;
    site.approve("streams.weir.dev/single", approval).await?;
    streams.ready(SOON, "single").await;
    kubectl(&["delete", "namespace", site.namespace, "--wait=false"]).await?;
    Ok(Outcome::Passed(format!(
        "core NATS served without a quorum; one approval rebuilt the cluster from {survivor}, with the operator killed \
         in phase {killed_in}; all {} messages on 3 replicas and the ack floor {ACKNOWLEDGED} are there, also after an \
         old volume came back; the lost R1 stream was reported, and recreated on approval",
        MESSAGES + 1
    )))
}

async fn is_kept_from_drains(site: &Site<'_>, survivor: &str) -> anyhow::Result<()> {
    let eviction = tempfile::NamedTempFile::new()?;
    let request = format!(
        r#"{{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {{"name": "{survivor}"}}}}"#
    );
    std::fs::write(&eviction, request)?;
    let pod = format!("pod/{survivor}");
    site.kubectl(&["wait", &pod, "--for=condition=Ready=false", "--timeout=2m"])
        .await?;
    let path = format!(
        "/api/v1/namespaces/{}/pods/{survivor}/eviction",
        site.namespace
    );
    let file = eviction.path().to_string_lossy();
    let evicted = kubectl(&["create", "--raw", &path, "-f", &file]).await;
    let refusal = evicted.err().context("a drain takes the last survivor")?;
    ensure!(
        refusal.to_string().contains("disruption budget"),
        "{refusal}"
    );
    Ok(())
}

/// The Cluster grows to five brokers first, so that only the stream loses its quorum.
pub async fn of_a_stream(world: &mut World) -> anyhow::Result<Outcome> {
    let site = Site {
        world,
        namespace: "stream-quorum",
    };
    let (_, lost) = site.prepare().await?;
    site.kubectl(&["scale", RESOURCE, "--replicas=5"]).await?;
    let grown = "--for=jsonpath={.status.readyReplicas}=5";
    site.kubectl(&["wait", RESOURCE, grown, "--timeout=5m"])
        .await?;
    site.verify().await?;
    site.replace_volumes(&lost).await?;

    let clusters = site.objects(CLUSTER);
    let is_offered = |cluster: &Value| {
        let offer = &cluster["status"]["streamRecovery"];
        ensure!(
            offer["lostStores"].as_array().map(Vec::len) == Some(2),
            "{offer}"
        );
        Ok(cluster.clone())
    };
    let cluster = clusters
        .wait(LATER, BROKERS, "offers a recovery", is_offered)
        .await;
    for (type_, status) in [
        ("Stalled", "True"),
        ("QuorumHealthy", "False"),
        ("Ready", "False"),
        ("Available", "True"),
    ] {
        ensure!(
            condition(&cluster, type_) == Some(status),
            "{type_}: {cluster}"
        );
    }
    let offer = &cluster["status"]["streamRecovery"];
    let kept = offer["keptStreams"].as_array().into_iter().flatten();
    let mut kept = kept.filter(|stream| stream["name"] == "ORDERS");
    ensure!(
        kept.any(|stream| stream["lastSequence"] == MESSAGES + 1),
        "{offer}"
    );
    let said = clusters
        .says(SOON, BROKERS, "Stalled", "StreamQuorumLost")
        .await;
    site.approve(RESOURCE, offer["approval"].as_str().context("no approval")?)
        .await?;
    site.verify().await?;
    let events = site.kubectl(&["events", "--for", RESOURCE]).await?;
    ensure!(events.contains("RecoveringStreams"), "{events}");
    kubectl(&["delete", "namespace", site.namespace, "--wait=false"]).await?;
    Ok(Outcome::Passed(format!(
        "after \"{said}\", one approval brought back all {} messages on 3 replicas and the ack floor {ACKNOWLEDGED}",
        MESSAGES + 1
    )))
}

impl Site<'_> {
    fn objects(&self, kind: Kind) -> Objects {
        Objects::new(&self.world.client, kind, self.namespace)
    }

    async fn kubectl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        kubectl(&[arguments, &["--namespace", self.namespace]].concat()).await
    }

    async fn approve(&self, resource: &str, approval: &str) -> anyhow::Result<()> {
        let annotation = format!("weir.dev/approve={approval}");
        let annotated = self
            .kubectl(&["annotate", "--overwrite", resource, &annotation])
            .await;
        annotated.map(drop)
    }

    /// Through the Service.
    async fn connect(&self) -> anyhow::Result<async_nats::Client> {
        publishing::connect(&self.world.client, self.namespace, "clerk").await
    }

    /// Fills the examples. Returns the broker that is to survive, and the others, one of which has the stream `SINGLE`.
    async fn prepare(&self) -> anyhow::Result<(String, Vec<String>)> {
        kubectl(&["create", "namespace", self.namespace]).await?;
        for example in ["examples/cluster.yaml", "examples/orders.yaml"] {
            self.kubectl(&["apply", "-f", &self.world.path(example)])
                .await?;
        }
        let streams = self.objects(STREAM);
        let single = json!({"accountRef": {"name": "shop"}, "name": "SINGLE", "replicas": 1});
        streams.create("single", single).await?;
        self.objects(CLUSTER).ready(LATER, BROKERS).await;
        self.objects(USER).ready(SOON, "clerk").await;
        self.objects(CONSUMER).ready(SOON, "shipping").await;
        streams.ready(SOON, "single").await;

        let context =
            jetstream::new(wait(SOON, "clerk connects", async || self.connect().await).await);
        for number in 1..=MESSAGES {
            publish(&context, number).await;
        }
        let shipping: PullConsumer = context
            .get_consumer_from_stream("shipping", "ORDERS")
            .await?;
        let batch = shipping
            .batch()
            .max_messages(ACKNOWLEDGED as usize)
            .expires(SOON);
        let deliveries: Vec<_> = batch.messages().await?.collect().await;
        for delivery in deliveries {
            let delivery = delivery.map_err(anyhow::Error::from_boxed)?;
            delivery
                .double_ack()
                .await
                .map_err(anyhow::Error::from_boxed)?;
        }
        // A replica that has this one has the acknowledgements, too.
        publish(&context, MESSAGES + 1).await;
        self.verify().await?;

        let info = e2e::cluster_info(&context, "SINGLE").await;
        let holder = info
            .map_err(anyhow::Error::msg)?
            .leader
            .context("SINGLE has no leader")?;
        let mut brokers: Vec<String> = (0..3).map(|number| format!("{BROKERS}-{number}")).collect();
        let survivor = brokers.iter().position(|broker| *broker != holder);
        Ok((brokers.remove(survivor.unwrap_or_default()), brokers))
    }

    /// Keeps a broker's PersistentVolume when its claim is deleted, and returns its name.
    async fn retain_volume(&self, broker: &str) -> anyhow::Result<String> {
        let claim = format!("pvc/data-{broker}");
        let volume = self
            .kubectl(&["get", &claim, "-o", "jsonpath={.spec.volumeName}"])
            .await?;
        let retain = r#"{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}"#;
        kubectl(&["patch", "pv", volume.trim(), "-p", retain]).await?;
        Ok(volume.trim().to_owned())
    }

    async fn replace_volumes(&self, brokers: &[String]) -> anyhow::Result<()> {
        let mut pods = vec!["delete", "pod"];
        for broker in brokers {
            self.kubectl(&["delete", "pvc", &format!("data-{broker}"), "--wait=false"])
                .await?;
            pods.push(broker);
        }
        self.kubectl(&pods).await.map(drop)
    }

    async fn core_nats_works(&self) {
        wait(
            LATER,
            "the Service leads to an unready broker",
            async || {
                let (service, caller) = (self.connect().await?, self.connect().await?);
                let broker = service.server_info().server_name;
                let pods = self.world.brokers_of(self.namespace, BROKERS).await?;
                let mut unready = pods.iter().filter(|pod| !is_ready(pod));
                ensure!(
                    unready.any(|pod| name_of(pod) == broker),
                    "{broker} is ready"
                );
                let mut requests = service.subscribe("echo").await?;
                let responder = tokio::spawn(async move {
                    while let Some(request) = requests.next().await {
                        service
                            .publish(request.reply?, request.payload)
                            .await
                            .ok()?;
                    }
                    Some(())
                });
                let answer = wait(SOON, "a request is answered", async || {
                    Ok(caller.request("echo", "hello".into()).await?)
                });
                let answer = answer.await;
                responder.abort();
                ensure!(answer.payload == "hello");
                Ok(())
            },
        )
        .await;
    }

    /// The Cluster is ready, every broker has every message, and the consumer is where it was.
    async fn verify(&self) -> anyhow::Result<()> {
        // Any three, because a replica moves if its broker returns in the zone of another.
        wait(LATER, "three brokers have every message", async || {
            let mut holders = Vec::new();
            for pod in self.world.brokers_of(self.namespace, BROKERS).await? {
                let broker = name_of(&pod);
                let page = self
                    .world
                    .broker_page(self.namespace, broker, "quorumz?streams=10")
                    .await?;
                let report: Value = serde_json::from_str(&page)?;
                ensure!(report["under_replicated"] == 0, "{broker}: {report}");
                let mut held = report["held"].as_array().into_iter().flatten();
                if held.any(|stream| stream["last_seq"] == MESSAGES + 1) {
                    holders.push(broker.to_owned());
                }
            }
            ensure!(holders.len() == 3, "{holders:?} have them");
            Ok(())
        })
        .await;
        let clusters = self.objects(CLUSTER);
        clusters.ready(LATER, BROKERS).await;
        clusters.says(LATER, BROKERS, "SafeToRestart", "Safe").await;
        let context =
            jetstream::new(wait(SOON, "clerk connects", async || self.connect().await).await);
        let read = e2e::read_stream(&context, "ORDERS").await.messages;
        let expected = (1..=MESSAGES + 1).map(|number| (number, number.to_string().into()));
        ensure!(
            read.iter().cloned().eq(expected),
            "ORDERS has {} messages, or others",
            read.len()
        );
        let shipping: PullConsumer = context
            .get_consumer_from_stream("shipping", "ORDERS")
            .await?;
        let floor = shipping.cached_info().ack_floor.stream_sequence;
        ensure!(floor == ACKNOWLEDGED, "the ack floor is {floor}");
        Ok(())
    }
}

async fn publish(context: &jetstream::Context, number: u64) {
    wait(SOON, "a publish is acknowledged", async || {
        let mut headers = async_nats::HeaderMap::new();
        headers.insert("Nats-Msg-Id", number.to_string());
        let sent =
            context.publish_with_headers("orders.placed", headers, number.to_string().into());
        Ok(sent.await?.await?)
    })
    .await;
}
