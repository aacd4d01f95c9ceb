//! Reads the logs and reaches the ports of pods, within a time limit.

use std::time::Duration;

use anyhow::Context as _;
use k8s_openapi::api::core::v1::Pod;
use kube::api::LogParams;
use kube::{Api, Client, ResourceExt as _};
use tokio::time::timeout;

use super::bundle::LOG_BYTES_MAX;
use crate::forward::{Forward, Remote, Target};

/// The timeout of each step that queries Kubernetes.
const STEP_TIMEOUT: Duration = Duration::from_secs(8);
const LOG_LINES_MAX: i64 = 5000;

pub async fn in_time<T, E: Into<anyhow::Error>>(
    step: impl Future<Output = Result<T, E>>,
) -> anyhow::Result<T> {
    let outcome = timeout(STEP_TIMEOUT, step).await.ok();
    outcome
        .with_context(|| format!("Kubernetes did not respond within {STEP_TIMEOUT:?}"))?
        .map_err(Into::into)
}

/// The main container, which comes before any sidecar.
pub fn container(pod: &Pod) -> Option<&String> {
    Some(&pod.spec.as_ref()?.containers.first()?.name)
}

/// The end of the main container's log, or of that of its `previous` run.
pub async fn log(client: &Client, pod: &Pod, previous: bool) -> anyhow::Result<String> {
    let tail = LogParams {
        container: container(pod).cloned(),
        tail_lines: Some(LOG_LINES_MAX),
        limit_bytes: i64::try_from(LOG_BYTES_MAX).ok(),
        previous,
        ..LogParams::default()
    };
    let api = Api::<Pod>::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
    in_time(api.logs(&pod.name_any(), &tail)).await
}

pub async fn forward(client: &Client, pod: &Pod, port: u16) -> anyhow::Result<Forward> {
    let remote = Remote {
        client: client.clone(),
        namespace: pod.namespace().unwrap_or_default(),
        target: Target::Pod(pod.name_any()),
        port,
    };
    // The request whose connection fails is reported as a finding.
    in_time(Forward::start(remote, |_| ())).await
}
