//! Examines a Cluster: its brokers through a forwarded port each, and the statuses of its resources.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use anyhow::Context as _;
use doctor::{CrashLoop, Resource, Safeguards, Unreachable};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

use super::bundle::{of_broker, without_traces};
use super::pods::{self, in_time};
use super::{Evidence, Options, alerts, monitor, operator, resources};
use crate::kubernetes::{self, BROKER_PODS};

const MONITOR_PORT: u16 = 8222;

/// The result of examining one pod.
enum Outcome {
    Sampled(Box<monitor::Samples>),
    NotRunning(String),
    NotForwarded(anyhow::Error),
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
    let name = cluster.name_any();
    let (brokers, listed, operator, alerts) = tokio::join!(
        brokers(options, &client, namespace, &name, cluster.spec.hibernated),
        resources::list(&client, namespace, &name),
        operator::examine(options, &client),
        alerts::find(&client),
    );
    let mut evidence = brokers.unwrap_or_else(|error| {
        let mut evidence = Evidence::default();
        evidence
            .observation
            .unseen
            .push(format!("the brokers: {error:#}"));
        evidence
    });
    if options.bundle.is_some() {
        for namespace in BTreeSet::from_iter(listed.resources.iter().map(|it| &it.namespace)) {
            evidence.attach(
                format!("events/{namespace}.jsonl"),
                resources::events(&client, namespace, &name).await,
            );
        }
    }
    evidence.files.extend(operator.files);
    let observation = &mut evidence.observation;
    for it in listed.resources {
        let age = it
            .unobserved_since
            .map(|since| Timestamp::now().duration_since(since).as_secs_f64());
        observation.unobserved.extend(age.map(|age| (it.id(), age)));
        observation.resources.push(Resource {
            kind: it.kind.to_owned(),
            namespace: it.namespace,
            name: it.name,
            status: it.status,
        });
    }
    observation.safeguards = Some(Safeguards {
        namespace: namespace.to_owned(),
        cluster: name,
        schedules: listed.schedules,
        alerts,
    });
    observation.lacks_operator = operator.observation.lacks_operator;
    observation.unreconciled = operator.observation.unreconciled;
    observation.unseen.extend(operator.observation.unseen);
    observation.renews_credentials = !observation.lacks_operator;
    observation.unseen.extend(listed.unseen);
    Ok(evidence)
}

async fn brokers(
    options: &Options,
    client: &Client,
    namespace: &str,
    cluster: &str,
    is_hibernated: bool,
) -> anyhow::Result<Evidence> {
    let labelled =
        ListParams::default().labels(&format!("weir.dev/cluster={cluster},{BROKER_PODS}"));
    let pods = in_time(Api::<Pod>::namespaced(client.clone(), namespace).list(&labelled))
        .await
        .context("cannot list their pods")?
        .items;
    let examined = pods.iter().map(|pod| async {
        let log = async {
            if options.bundle.is_some() {
                Some(pods::log(client, pod, false).await)
            } else {
                None
            }
        };
        let (outcome, log, ended) =
            tokio::join!(examine(options, client, pod), log, ended_log(client, pod));
        (pod.name_any(), outcome, log, ended)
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
    for (name, outcome, log, ended) in join_all(examined).await {
        let is_running = matches!(&outcome, Outcome::Sampled(samples) if samples[1].is_ok());
        match ended {
            Some(Ok(log)) => {
                let error = last_error(&log).filter(|_| !is_running);
                observation
                    .last_errors
                    .extend(error.map(|error| (name.clone(), error)));
                evidence
                    .files
                    .push((of_broker(&name, "previous.log"), without_traces(&log)));
            }
            Some(Err(error)) if !is_running => observation
                .unseen
                .push(format!("the previous log of broker {name}: {error}")),
            _ => {}
        }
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

/// The last line of an exited broker's log, if it reports an error.
fn last_error(log: &str) -> Option<String> {
    let line = log.lines().next_back()?;
    let error = ["[FTL] ", "[ERR] ", "weir-server: "]
        .into_iter()
        .find_map(|mark| Some(line.split_once(mark)?.1));
    error
        .filter(|_| line.starts_with("weir-server: ") || !without_traces(line).is_empty())
        .map(str::to_owned)
}

/// The log of the broker's last run that has ended.
async fn ended_log(client: &Client, pod: &Pod) -> Option<anyhow::Result<String>> {
    let mut containers = pod.status.as_ref()?.container_statuses.iter().flatten();
    let broker = containers.find(|it| Some(&it.name) == pods::container(pod))?;
    let is_previous = broker.state.as_ref()?.terminated.is_none();
    if is_previous {
        broker.last_state.as_ref()?.terminated.as_ref()?;
    }
    Some(pods::log(client, pod, is_previous).await)
}

async fn examine(options: &Options, client: &Client, pod: &Pod) -> Outcome {
    if let Some(reason) = why_not_running(pod) {
        return Outcome::NotRunning(reason);
    }
    match pods::forward(client, pod, MONITOR_PORT).await {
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
