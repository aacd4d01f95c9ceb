//! Measures the operator with 10,000 resources. It reports figures and asserts none.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};

use super::Outcome;
use crate::objects::{
    ACCOUNT, CLUSTER, CONSUMER, Kind, LATER, Objects, SOON, STREAM, USER, condition, wait,
};
use crate::programs::kubectl;
use crate::publishing;
use crate::world::{SYSTEM, World, is_ready, name_of, node_of};

const NAMESPACE: &str = "scale";
/// The Cluster `near` has these, each with a User, and a Consumer for each Stream: 9,000 resources.
const ACCOUNTS: usize = 100;
const STREAMS: usize = 4400;
/// The Cluster `far` has these, and becomes unreachable.
const FAR_ACCOUNTS: usize = 20;
const FAR_STREAMS: usize = 1000;
/// No periodic check comes sooner than half a round, so a window starts after that.
const SETTLING: Duration = Duration::from_secs(110);
const WINDOW: Duration = Duration::from_secs(120);

struct Scale<'a>(&'a World);

/// Counters of the operator's pod.
struct Sample {
    at: Instant,
    requests: f64,
    cpu_s: f64,
    memory_mib: f64,
}

/// The sum of the series in a Prometheus page that have a name and contain a text.
fn sum(page: &str, name: &str, part: &str) -> f64 {
    let lines = page
        .lines()
        .filter(|line| line.starts_with(name) && line.contains(part));
    lines
        .filter_map(|line| {
            line.rsplit_once("} ")?
                .1
                .split(' ')
                .next()?
                .parse::<f64>()
                .ok()
        })
        .sum()
}

impl Scale<'_> {
    fn objects(&self, kind: Kind) -> Objects {
        Objects::new(&self.0.client, kind, NAMESPACE)
    }

    async fn create(
        &self,
        kind: Kind,
        prefix: &str,
        count: usize,
        spec: impl Fn(usize) -> Value,
    ) -> anyhow::Result<()> {
        let objects = self.objects(kind);
        let create = async |number| {
            objects
                .create(&format!("{prefix}{number}"), spec(number))
                .await
        };
        stream::iter(0..count)
            .map(create)
            .buffer_unordered(8)
            .try_collect()
            .await
    }

    async fn populate(&self, cluster: &str, accounts: usize, streams: usize) -> anyhow::Result<()> {
        self.objects(CLUSTER).create(cluster, json!({"replicas": 1, "storage": {"size": "8Gi", "retention": {"whenDeleted": "Delete"}}})).await?;
        self.objects(CLUSTER).ready(LATER, cluster).await;
        let account =
            |_| json!({"clusterRef": {"name": cluster}, "jetstreamLimits": {"fileStore": "16Mi"}});
        self.create(ACCOUNT, cluster, accounts, account).await?;
        let stream = |number| json!({"accountRef": {"name": format!("{cluster}{}", number % accounts)}, "subjects": [format!("s{number}")]});
        self.create(STREAM, cluster, streams, stream).await
    }

    /// Waits until the Ready condition of so many objects has this status.
    async fn count(&self, kind: Kind, status: &str, expected: usize) {
        let objects = self.objects(kind);
        let look = async || {
            let all = objects.all().await.map_err(|error| error.to_string())?;
            let count = all
                .iter()
                .filter(|it| condition(it, "Ready") == Some(status))
                .count();
            (count >= expected)
                .then_some(())
                .ok_or(format!("{count} are"))
        };
        e2e::within(
            LATER,
            Duration::from_secs(5),
            &format!("{expected} {} are Ready={status}", kind.plural),
            look,
        )
        .await;
    }

    /// The longest of five times from the creation of a Stream until it is Ready, polled every 0.2 s.
    async fn new_stream(&self, prefix: &str) -> anyhow::Result<Duration> {
        let mut longest = Duration::ZERO;
        for name in (0..5).map(|number| format!("{prefix}{number}")) {
            let started = Instant::now();
            self.objects(STREAM)
                .create(&name, json!({"accountRef": {"name": "near0"}}))
                .await?;
            self.objects(STREAM).ready(SOON, &name).await;
            longest = longest.max(started.elapsed());
        }
        Ok(longest)
    }

    async fn sample(&self) -> anyhow::Result<Sample> {
        let pod = self
            .0
            .operators()
            .await?
            .into_iter()
            .find(is_ready)
            .context("no operator")?;
        let own = self.0.page(SYSTEM, name_of(&pod), 8080, "metrics").await?;
        let kubelet = kubectl(&[
            "get",
            "--raw",
            &format!("/api/v1/nodes/{}/proxy/metrics/resource", node_of(&pod)?),
        ])
        .await?;
        Ok(Sample {
            at: Instant::now(),
            requests: sum(&own, "weir_operator_kubernetes_requests_total", ""),
            cpu_s: sum(&kubelet, "container_cpu_usage_seconds_total", name_of(&pod)),
            memory_mib: sum(
                &kubelet,
                "container_memory_working_set_bytes",
                name_of(&pod),
            ) / 1048576.0,
        })
    }

    async fn measure(&self) -> anyhow::Result<String> {
        tokio::time::sleep(SETTLING).await;
        let first = self.sample().await?;
        tokio::time::sleep(WINDOW).await;
        let last = self.sample().await?;
        ensure!(
            last.requests > first.requests && last.cpu_s > first.cpu_s,
            "the operator has restarted"
        );
        let seconds = (last.at - first.at).as_secs_f64();
        let (requests, cores) = (
            (last.requests - first.requests) / seconds,
            (last.cpu_s - first.cpu_s) / seconds,
        );
        Ok(format!(
            "{requests:.2} API requests a second, {cores:.3} cores, {:.0} MiB",
            last.memory_mib
        ))
    }

    async fn use_every_stream(&self) -> anyhow::Result<()> {
        for account in 0..ACCOUNTS {
            let client =
                publishing::connect(&self.0.client, NAMESPACE, &format!("user{account}")).await?;
            for number in (account..STREAMS).step_by(ACCOUNTS) {
                client.request(format!("s{number}"), "x".into()).await?;
            }
        }
        // A new operator spreads its writes as one does that has run for long. This one would wait a whole interval.
        kubectl(&[
            "delete",
            "pod",
            "-n",
            SYSTEM,
            "-l",
            crate::world::OPERATOR_PODS,
        ])
        .await
        .map(drop)
    }

    /// Points the Service at the monitoring port, which accepts connections and sends no greeting.
    async fn silence_far(&self) -> anyhow::Result<()> {
        self.objects(CLUSTER)
            .patch("far", json!({"spec": {"paused": true}}))
            .await?;
        self.objects(CLUSTER)
            .says(SOON, "far", "Reconciling", "Paused")
            .await;
        let port = json!({"spec": {"ports": [{"port": 4222, "targetPort": 8222}]}}).to_string();
        kubectl(&["patch", "service", "far", "-n", NAMESPACE, "--patch", &port]).await?;
        kubectl(&["delete", "pod", "far-0", "-n", NAMESPACE]).await?;
        wait(SOON, "the broker runs again", async || {
            ensure!(
                self.0
                    .brokers_of(NAMESPACE, "far")
                    .await?
                    .iter()
                    .any(is_ready),
                "not ready"
            );
            Ok(())
        })
        .await;
        Ok(())
    }
}

pub async fn measured(world: &mut World) -> anyhow::Result<Outcome> {
    kubectl(&["create", "namespace", NAMESPACE]).await?;
    let scale = Scale(world);
    scale.populate("near", ACCOUNTS, STREAMS).await?;
    scale.populate("far", FAR_ACCOUNTS, FAR_STREAMS).await?;
    scale
        .create(
            USER,
            "user",
            ACCOUNTS,
            |number| json!({"accountRef": {"name": format!("near{number}")}}),
        )
        .await?;
    scale
        .create(
            CONSUMER,
            "near",
            STREAMS,
            |number| json!({"streamRef": {"name": format!("near{number}")}}),
        )
        .await?;
    scale.count(STREAM, "True", STREAMS + FAR_STREAMS).await;
    scale.count(CONSUMER, "True", STREAMS).await;
    println!(
        "a new Stream is Ready after {:.2?}",
        scale.new_stream("alone").await?
    );
    println!("at rest: {}", scale.measure().await?);
    scale.use_every_stream().await?;
    println!("with every stream in use: {}", scale.measure().await?);
    let silenced = Instant::now();
    scale.silence_far().await?;
    println!(
        "beside an unreachable Cluster, a new Stream is Ready after {:.2?}",
        scale.new_stream("beside").await?
    );
    scale.count(STREAM, "False", FAR_STREAMS).await;
    Ok(Outcome::Passed(format!(
        "the {FAR_STREAMS} unreachable Streams were not Ready after {:.0?}",
        silenced.elapsed()
    )))
}
