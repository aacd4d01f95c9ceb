//! Examines the operator through its metrics, because one that does not reconcile cannot report that in a status.

use std::net::Ipv4Addr;

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

use super::pods::{self, in_time};
use super::{Evidence, Options};
use crate::forward::is_ready;
use crate::kubernetes::OPERATOR_PODS;

const METRICS_PORT: u16 = 8080;
/// The debug lines of libraries can hold requests.
const LEVELS: [&str; 3] = ["INFO", "WARN", "ERROR"];

pub async fn examine(options: &Options, client: &Client) -> Evidence {
    let mut evidence = Evidence::default();
    let observation = &mut evidence.observation;
    let labelled = ListParams::default().labels(OPERATOR_PODS);
    let Ok(all) = in_time(Api::<Pod>::all(client.clone()).list(&labelled)).await else {
        observation
            .unseen
            .push("the operator, whose pods cannot be listed".to_owned());
        return evidence;
    };
    let pages = join_all(
        all.iter()
            .filter(|pod| is_ready(pod))
            .map(|pod| metrics(client, pod)),
    )
    .await;
    let lines = || pages.iter().flatten().flat_map(|page| page.lines());
    observation.unreconciled = lines().filter_map(unreconciled).collect();
    if !lines().any(|line| line == "weir_operator_leader 1") {
        match pages.iter().find_map(|page| page.as_ref().err()) {
            Some(error) => observation.unseen.push(format!("the operator: {error:#}")),
            None => observation.lacks_operator = true,
        }
    }
    for pod in all.iter().filter(|_| options.bundle.is_some()) {
        let is_kept = |line: &&str| {
            line.split_whitespace()
                .nth(1)
                .is_some_and(|it| LEVELS.contains(&it))
        };
        let log = pods::log(client, pod, false).await;
        evidence.attach(
            format!("operator/{}.log", pod.name_any()),
            log.map(|log| log.split_inclusive('\n').filter(is_kept).collect()),
        );
    }
    evidence
}

async fn metrics(client: &Client, pod: &Pod) -> anyhow::Result<String> {
    let forward = pods::forward(client, pod, METRICS_PORT).await?;
    Ok(reconcile::pages::read_text((Ipv4Addr::LOCALHOST, forward.port).into(), "/metrics").await?)
}

/// The namespace and the cause in a line of the metrics.
fn unreconciled(line: &str) -> Option<(String, String)> {
    let labels = line.strip_prefix("weir_operator_namespace_unreconciled{")?;
    let label = |name: &str| Some(labels.split_once(name)?.1.split('"').nth(1)?.to_owned());
    label("watched_namespace=").zip(label("cause="))
}
