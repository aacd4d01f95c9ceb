//! Examines a Cluster: its brokers through a forwarded port each, and the statuses of its resources.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Context as _;
use doctor::{CrashLoop, Resource, Unreachable};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, LogParams};
use kube::{Api, Client, ResourceExt as _};
use tokio::time::timeout;

use super::bundle::LOG_BYTES_MAX;
use super::{Evidence, Options, monitor};
use crate::forward::{Forward, Remote};
use crate::kubernetes::{self, BROKER_PODS, Found, KINDS};

const MONITOR_PORT: u16 = 8222;
/// The timeout of each step that queries Kubernetes.
const STEP_TIMEOUT: Duration = Duration::from_secs(8);
const LOG_LINES_MAX: i64 = 5000;
const FORBIDDEN: u16 = 403;

/// The result of examining one pod.
enum Outcome {
    Sampled(Box<monitor::Samples>),
    NotRunning(String),
    NotForwarded(anyhow::Error),
}

async fn in_time<T, E: Into<anyhow::Error>>(
    step: impl Future<Output = Result<T, E>>,
) -> anyhow::Result<T> {
    let outcome = timeout(STEP_TIMEOUT, step).await.ok();
    outcome
        .with_context(|| format!("Kubernetes did not respond within {STEP_TIMEOUT:?}"))?
        .map_err(Into::into)
}

pub async fn gather(options: &Options) -> anyhow::Result<Evidence> {
    let client = options.kubeconfig.client().await?;
    let namespace = options
        .namespace
        .as_deref()
        .unwrap_or(client.default_namespace());
    let cluster = in_time(kubernetes::find_cluster(
        &client,
        namespace,
        options.target.as_deref(),
    ))
    .await?;
    let (name, pods) = (
        cluster.name_any(),
        Api::<Pod>::namespaced(client.clone(), namespace),
    );
    let (brokers, (resources, unseen), lacks_operator) = tokio::join!(
        brokers(options, &pods, &name, cluster.spec.hibernated),
        resources(&client, namespace, &name),
        timeout(STEP_TIMEOUT, kubernetes::lacks_operator(client.clone())),
    );
    let mut evidence = brokers.unwrap_or_else(|error| {
        let mut evidence = Evidence::default();
        evidence
            .observation
            .unseen
            .push(format!("the brokers: {error:#}"));
        evidence
    });
    let observation = &mut evidence.observation;
    (observation.resources, observation.lacks_operator) = (resources, lacks_operator == Ok(true));
    observation.renews_credentials = !observation.lacks_operator;
    observation.unseen.extend(unseen);
    Ok(evidence)
}

async fn brokers(
    options: &Options,
    api: &Api<Pod>,
    cluster: &str,
    is_hibernated: bool,
) -> anyhow::Result<Evidence> {
    let labelled =
        ListParams::default().labels(&format!("weir.dev/cluster={cluster},{BROKER_PODS}"));
    let pods = in_time(api.list(&labelled))
        .await
        .context("cannot list their pods")?
        .items;
    let examined = pods.iter().map(|pod| async {
        let (name, tail) = (pod.name_any(), log_tail(pod));
        let log = async {
            if options.bundle.is_some() {
                Some(in_time(api.logs(&name, &tail)).await)
            } else {
                None
            }
        };
        let (outcome, log) = tokio::join!(examine(options, pod), log);
        (name, outcome, log)
    });
    let mut evidence = Evidence::default();
    let observation = &mut evidence.observation;
    if pods.is_empty() && !is_hibernated {
        observation.unreachable.push(Unreachable {
            name: format!("Cluster {cluster}"),
            error: "it has no pods".to_owned(),
        });
    }
    observation.crash_loops = pods.iter().filter_map(crash_loop).collect();
    for (name, outcome, log) in join_all(examined).await {
        match log {
            Some(Ok(log)) => evidence.logs.push((name.clone(), log)),
            Some(Err(error)) => observation
                .unseen
                .push(format!("the log of broker {name}: {error}")),
            None => {}
        }
        match outcome {
            Outcome::Sampled(samples) => monitor::add(observation, name, *samples),
            Outcome::NotRunning(error) => observation.unreachable.push(Unreachable { name, error }),
            Outcome::NotForwarded(error) => {
                observation.unseen.push(format!("broker {name}: {error:#}"))
            }
        }
    }
    Ok(evidence)
}

/// The log request for the broker's container, which comes before any sidecar.
fn log_tail(pod: &Pod) -> LogParams {
    LogParams {
        container: pod
            .spec
            .as_ref()
            .and_then(|spec| Some(spec.containers.first()?.name.clone())),
        tail_lines: Some(LOG_LINES_MAX),
        limit_bytes: i64::try_from(LOG_BYTES_MAX).ok(),
        ..LogParams::default()
    }
}

async fn examine(options: &Options, pod: &Pod) -> Outcome {
    if let Some(reason) = why_not_running(pod) {
        return Outcome::NotRunning(reason);
    }
    let remote = Remote {
        kubeconfig: options.kubeconfig.clone(),
        namespace: pod.namespace().unwrap_or_default(),
        object: format!("pod/{}", pod.name_any()),
        port: MONITOR_PORT,
        is_quiet: true,
    };
    match in_time(Forward::start(remote, 0)).await {
        Ok(forward) => Outcome::Sampled(Box::new(
            monitor::sample(
                (Ipv4Addr::LOCALHOST, forward.port).into(),
                options.bundle.is_some(),
            )
            .await,
        )),
        Err(error) => Outcome::NotForwarded(error),
    }
}

fn crash_loop(pod: &Pod) -> Option<CrashLoop> {
    pod.status
        .as_ref()?
        .container_statuses
        .iter()
        .flatten()
        .find_map(|container| {
            let ended = container.last_state.as_ref()?.terminated.as_ref()?;
            let age = Timestamp::now()
                .duration_since(ended.finished_at.as_ref()?.0)
                .unsigned_abs();
            let failures = usize::try_from(container.restart_count).ok()?;
            let cause = format!(
                "{}, exit code {}",
                ended.reason.as_deref().unwrap_or("ended"),
                ended.exit_code
            );
            (failures >= CrashLoop::FAILURES_MIN && age < CrashLoop::WINDOW).then(|| CrashLoop {
                broker: pod.name_any(),
                failures,
                cause,
            })
        })
}

fn why_not_running(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    let mut containers = status.container_statuses.iter().flatten();
    let waiting = containers
        .find_map(|it| Some((it.state.as_ref()?.waiting.as_ref()?, it.last_state.as_ref())));
    if let Some((waiting, last)) = waiting {
        let ended = last
            .and_then(|it| it.terminated.as_ref()?.reason.clone())
            .map(|reason| format!("it last ended as {reason}"));
        let parts = [waiting.reason.clone(), waiting.message.clone(), ended];
        return Some(format!(
            "its pod waits: {}",
            Vec::from_iter(parts.into_iter().flatten()).join(": ")
        ));
    }
    let phase = status
        .phase
        .as_deref()
        .filter(|phase| *phase != "Running")?;
    let mut conditions = status.conditions.iter().flatten();
    let message = conditions
        .find_map(|it| it.message.as_ref())
        .map(|message| format!(": {message}"));
    Some(format!("its pod is {phase}{}", message.unwrap_or_default()))
}

/// The resources that belong to the Cluster, and the kinds that could not be listed.
async fn resources(
    client: &Client,
    namespace: &str,
    cluster: &str,
) -> (Vec<Resource>, Vec<String>) {
    let lists = KINDS.into_iter().chain(["ScheduledBackup"]).map(|kind| async move {
        match in_time(kubernetes::list(client, kind, None)).await {
            Err(error) if matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if status.code == FORBIDDEN) => {
                (kind, in_time(kubernetes::list(client, kind, Some(namespace))).await, false)
            }
            all => (kind, all, true),
        }
    });
    let id = format!("{namespace}/{cluster}");
    let belongs = |it: &Found| match it.status["cluster"].as_str() {
        _ if it.kind == "Cluster" => it.namespace == namespace && it.name == cluster,
        Some(its_cluster) => its_cluster == id,
        None => match it.spec["clusterRef"]["name"].as_str() {
            Some(name) => {
                name == cluster
                    && it.spec["clusterRef"]["namespace"]
                        .as_str()
                        .unwrap_or(&it.namespace)
                        == namespace
            }
            None => it.namespace == namespace,
        },
    };
    let (mut resources, mut denied, mut unseen, mut sees_all) =
        (Vec::new(), Vec::new(), Vec::new(), true);
    for (kind, list, is_cluster_wide) in join_all(lists).await {
        sees_all &= is_cluster_wide;
        match list {
            Ok(list) => resources.extend(list.into_iter().filter(belongs).map(|it| Resource {
                kind: kind.to_owned(),
                namespace: it.namespace,
                name: it.name,
                status: it.status,
            })),
            Err(_) => denied.push(kind),
        }
    }
    unseen.extend(
        (!denied.is_empty())
            .then(|| format!("{} resources, which cannot be listed", denied.join(", "))),
    );
    unseen.extend(
        (!sees_all)
            .then(|| format!("resources outside namespace {namespace}, which you may not list")),
    );
    (resources, unseen)
}
