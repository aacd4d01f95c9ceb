//! `weir restart` and `weir rebalance`: requests to the operator, as annotations on a Cluster, and waiting for them.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use api::cluster::{REBALANCE_ANNOTATION, RESTART_ANNOTATION};
use clap::Args;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use crate::kubeconfig::Kubeconfig;
use crate::kubernetes::{self, Found};
use crate::output;

const POLL_EVERY: Duration = Duration::from_secs(1);

/// The Cluster to act on.
#[derive(Args, Clone, Debug)]
pub struct Target {
    /// Name of the Cluster.
    cluster: String,
    /// Namespace of the Cluster. Default: that of the current kubeconfig context.
    #[arg(short, long)]
    namespace: Option<String>,
    /// Return after making the request.
    #[arg(long)]
    no_wait: bool,
    /// How long to wait, such as 90s or 2h. The operator continues after a timeout.
    #[arg(long, value_name = "DURATION", default_value = "30m")]
    timeout: api::Duration,
    #[command(flatten)]
    kubeconfig: Kubeconfig,
}

#[derive(Args, Clone, Debug)]
pub struct Restart {
    #[command(flatten)]
    target: Target,
    /// Brokers to restart, such as main-1. Default: all.
    brokers: Vec<String>,
}

pub async fn restart(options: &Restart) -> anyhow::Result<()> {
    let session = Session::open(&options.target).await?;
    let cluster = session.cluster().await?;
    let earlier = cluster.annotations().get(RESTART_ANNOTATION).cloned();
    let cluster = kubernetes::found("Cluster", cluster);
    check_running(&cluster)?;
    ensure!(
        cluster.spec["update"]["strategy"] != "Manual",
        "{} has update.strategy Manual; delete its pods one at a time instead",
        cluster.id()
    );
    let pods = session.pods().await?;
    let uids = choose(
        &pods,
        &options.brokers,
        earlier.as_deref().unwrap_or_default(),
    )?;
    let listed = uids.iter().cloned().collect::<Vec<_>>().join(",");
    session.annotate(RESTART_ANNOTATION, &listed).await?;
    let chosen = pods.iter().filter(|(_, uid)| uids.contains(uid));
    output::record(json!({"brokers": Vec::from_iter(chosen.map(|(name, _)| name))}));
    output::print(format!(
        "requested a rolling restart of {} brokers\n",
        uids.len()
    ))?;
    let progress = async |_: &Found| {
        let pods = session.pods().await?;
        let left = pods.iter().filter(|(_, uid)| uids.contains(uid)).count();
        // Read after the pods, so that it is not the status from before their restart.
        let cluster = kubernetes::found("Cluster", session.cluster().await?);
        let (_, _, message) = cluster.condition("Ready").unwrap_or_default();
        Ok((left == 0 && cluster.is_ready(), message.to_owned()))
    };
    session.wait(progress).await
}

pub async fn rebalance(target: &Target) -> anyhow::Result<()> {
    let session = Session::open(target).await?;
    check_running(&kubernetes::found("Cluster", session.cluster().await?))?;
    let request = Timestamp::now().to_string();
    session.annotate(REBALANCE_ANNOTATION, &request).await?;
    output::print("requested a rebalance\n")?;
    let progress = async |cluster: &Found| {
        let status = &cluster.status["rebalance"];
        Ok(match status["request"] == request.as_str() {
            true => (
                status["done"] == true,
                status["message"].as_str().unwrap_or_default().to_owned(),
            ),
            false => (false, "waiting for the operator".to_owned()),
        })
    };
    session.wait(progress).await
}

fn check_running(cluster: &Found) -> anyhow::Result<()> {
    for field in ["paused", "hibernated"] {
        ensure!(
            cluster.spec[field] != true,
            "{} is {field}; set {field}: false first",
            cluster.id()
        );
    }
    Ok(())
}

/// The UIDs of the named pods, or of all, and of those that an earlier request still waits for.
fn choose(
    pods: &[(String, String)],
    names: &[String],
    earlier: &str,
) -> anyhow::Result<BTreeSet<String>> {
    ensure!(!pods.is_empty(), "the Cluster has no pods");
    let known: Vec<&str> = pods.iter().map(|(name, _)| name.as_str()).collect();
    if let Some(unknown) = names.iter().find(|name| !known.contains(&name.as_str())) {
        bail!(
            "the Cluster has no broker {unknown}; its brokers are {}",
            known.join(", ")
        );
    }
    let chosen = pods.iter().filter(|(name, uid)| {
        names.is_empty() || names.contains(name) || earlier.split(',').any(|listed| listed == uid)
    });
    Ok(chosen.map(|(_, uid)| uid.clone()).collect())
}

struct Session<'a> {
    target: &'a Target,
    clusters: Api<DynamicObject>,
    pods: Api<DynamicObject>,
}

impl Session<'_> {
    async fn open(target: &Target) -> anyhow::Result<Session<'_>> {
        let client = target.kubeconfig.client().await?;
        let namespace = target
            .namespace
            .as_deref()
            .unwrap_or(client.default_namespace());
        let api = |group, version, kind| {
            let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
            Api::namespaced_with(client.clone(), namespace, &resource)
        };
        Ok(Session {
            target,
            clusters: api(api::GROUP, api::VERSION, "Cluster"),
            pods: api("", "v1", "Pod"),
        })
    }

    async fn cluster(&self) -> anyhow::Result<DynamicObject> {
        let name = &self.target.cluster;
        let found = self.clusters.get(name).await.map_err(plain);
        found.with_context(|| format!("cannot read Cluster {name}"))
    }

    /// Name and UID of each broker's pod.
    async fn pods(&self) -> anyhow::Result<Vec<(String, String)>> {
        let selector = format!(
            "weir.dev/cluster={},{}",
            self.target.cluster,
            kubernetes::BROKER_PODS
        );
        let pods = self
            .pods
            .list(&ListParams::default().labels(&selector))
            .await;
        let pods = pods
            .map_err(plain)
            .context("cannot list the Cluster's pods")?;
        Ok(pods
            .iter()
            .map(|pod| (pod.name_any(), pod.uid().unwrap_or_default()))
            .collect())
    }

    async fn annotate(&self, key: &str, value: &str) -> anyhow::Result<()> {
        let name = &self.target.cluster;
        let patch = Patch::Merge(json!({"metadata": {"annotations": {key: value}}}));
        let patched = self
            .clusters
            .patch(name, &PatchParams::default(), &patch)
            .await;
        patched
            .map(drop)
            .map_err(plain)
            .with_context(|| format!("cannot annotate Cluster {name}"))
    }

    /// Prints each new message of `progress` until that says it is done.
    async fn wait(
        &self,
        progress: impl AsyncFn(&Found) -> anyhow::Result<(bool, String)>,
    ) -> anyhow::Result<()> {
        output::record(json!({"cluster": self.target.cluster, "done": false}));
        if self.target.no_wait {
            return Ok(());
        }
        let follow = async {
            let mut printed = String::new();
            loop {
                tokio::time::sleep(POLL_EVERY).await;
                let cluster = kubernetes::found("Cluster", self.cluster().await?);
                let (is_done, message) = progress(&cluster).await?;
                output::record(json!({"done": is_done, "message": message}));
                if message != printed {
                    output::print(format!("{message}\n"))?;
                    printed = message;
                }
                if is_done {
                    return Ok(());
                }
                if let Some(("True", reason, message)) = cluster.condition("Stalled") {
                    bail!(
                        "the Cluster is stalled, and the request continues once it is not: {reason}: {message}"
                    );
                }
            }
        };
        let timeout = self.target.timeout;
        let waited = tokio::time::timeout(Duration::from_nanos(timeout.as_nanos()), follow).await;
        waited.ok().with_context(|| {
            format!("not finished after {timeout}; the operator continues, see `weir status`")
        })?
    }
}

/// The API server's message, without the rest of its response.
fn plain(error: kube::Error) -> anyhow::Error {
    match error {
        kube::Error::Api(status) => anyhow::anyhow!(status.message),
        other => other.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_keeps_what_an_earlier_one_still_waits_for() {
        let pods = [("main-0", "a"), ("main-1", "b"), ("main-2", "c")];
        let pods = pods.map(|(name, uid)| (name.to_owned(), uid.to_owned()));
        let chosen = |name: Option<&str>, earlier| {
            let names = Vec::from_iter(name.map(str::to_owned));
            choose(&pods, &names, earlier).map(Vec::from_iter)
        };
        assert_eq!(chosen(None, "").expect("pods"), ["a", "b", "c"]);
        assert_eq!(chosen(Some("main-0"), "gone,c").expect("pods"), ["a", "c"]);
        let unknown = chosen(Some("main-7"), "").expect_err("no such broker");
        assert!(unknown.to_string().contains("main-0, main-1, main-2"));
    }
}
