//! Two of three volumes are restored from snapshots, while the only broker that has everything is away.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_nats::jetstream;
use futures::FutureExt as _;
use serde_json::{Value, json};

use super::Outcome;
use super::install::STREAM_NAME;
use crate::objects::{CLUSTER, LATER, SOON, wait};
use crate::place::Place;
use crate::programs::{kubectl, run};
use crate::publishing::Publishing;
use crate::world::{BROKERS, World};

const NAMESPACE: &str = "restored-volumes";
const RESTORED: [&str; 2] = ["main-0", "main-1"];
const WITNESS: &str = "main-2";
const ALL_NODES: &str = "kubernetes.io/os=linux";
/// How long a majority that was merely restarted waits for the rest.
const ORDINARY_WAIT: Duration = Duration::from_secs(30);
/// While this ConfigMap is missing, no broker can start.
const GATE: &str = "gate";

pub async fn wait_for_the_witness(world: &mut World) -> anyhow::Result<Outcome> {
    if !world.can_switch_nodes() {
        let why = "only the local cluster has volumes that can be copied from here";
        return Ok(Outcome::Skipped(why.to_owned()));
    }
    let place = Place::create(world, NAMESPACE).await?;
    let clusters = place.objects(CLUSTER);
    let publishing = start(&place).await?;
    let snapshots = tempfile::tempdir()?;
    let snapshot_of = |broker: &str| format!("{}/{broker}", snapshots.path().display());
    for broker in RESTORED {
        ensure_knows_its_claim(&place, broker).await?;
        snapshot(&place, broker, &snapshot_of(broker)).await?;
        publishing.pause(&world.machine).await;
    }
    let (ledger, acked) = publishing.end().await;

    // The witness stops too, so nothing tells the others what they have lost.
    place.kubectl(&format!("delete configmap {GATE}")).await?;
    for broker in RESTORED {
        let command = format!("delete pvc data-{broker} --wait=false");
        place.kubectl(&command).await?;
    }
    place.kubectl("delete pods --all").await?;
    for broker in RESTORED {
        restore(&place, broker, &snapshot_of(broker)).await?;
    }
    hold_back_witness(&place).await?;

    let said = AssertUnwindSafe(ensure_all_wait(&place))
        .catch_unwind()
        .await;
    // Later scenarios need the nodes, even if this one has failed.
    kubectl(&["uncordon", "--selector", ALL_NODES]).await?;
    let said = said.unwrap_or_else(|panic| resume_unwind(panic))?;

    clusters.ready(LATER, BROKERS).await;
    clusters.says(LATER, BROKERS, "SafeToRestart", "Safe").await;
    let status = clusters.get(BROKERS).await?["status"].take();
    ensure!(status["recovery"].is_null(), "{status}");
    let credentials = place.credentials("clerk").await?;
    let context = jetstream::new(place.session("clerk", &credentials).await?.client);
    ledger.publish_all(&context, "orders.placed", 1).await;
    let read = e2e::read_stream(&context, STREAM_NAME).await;
    ledger.check(&read);
    for broker in RESTORED {
        ensure_has_caught_up(&place, broker, read.messages.len()).await;
    }
    place
        .kubectl(&format!("delete namespace {NAMESPACE} --wait=false"))
        .await?;
    Ok(Outcome::Passed(format!(
        "the Cluster said \"{said}\"; once {WITNESS} was back, all {acked} acknowledged messages were on the restored \
         brokers too, with no manual step"
    )))
}

async fn start(place: &Place<'_>) -> anyhow::Result<Publishing> {
    place.kubectl(&format!("create configmap {GATE}")).await?;
    let gate = json!({"envFrom": [{"configMapRef": {"name": GATE}}]});
    let gated = format!("  replicas: 3\n  podTemplate: {gate}");
    place
        .apply("cluster.yaml", &[("  replicas: 3", &gated)])
        .await?;
    place.apply("orders.yaml", &[]).await?;
    place.objects(CLUSTER).ready(LATER, BROKERS).await;
    place.all_ready().await;
    let credentials = place.credentials("clerk").await?;
    let client = place.session("clerk", &credentials).await?.client;
    Publishing::start(client, STREAM_NAME, "orders.placed").await
}

async fn get(place: &Place<'_>, kind: &str, name: &str) -> anyhow::Result<Value> {
    let command = format!("get {kind} {name} --output json");
    Ok(serde_json::from_str(&place.kubectl(&command).await?)?)
}

async fn page(place: &Place<'_>, broker: &str, path: &str) -> anyhow::Result<Value> {
    let text = place.world.broker_page(NAMESPACE, broker, path);
    Ok(serde_json::from_str(&text.await?)?)
}

/// The directory of this machine that holds a broker's volume.
async fn directory(place: &Place<'_>, broker: &str) -> anyhow::Result<String> {
    let claim = get(place, "pvc", &format!("data-{broker}")).await?;
    ensure!(claim["metadata"]["deletionTimestamp"].is_null(), "{claim}");
    let name = claim["spec"]["volumeName"].as_str().context("not bound")?;
    let volume = get(place, "pv", name).await?;
    let path = volume["spec"]["local"]["path"].as_str();
    Ok(path.context("not a local volume")?.to_owned())
}

/// Copies the volume of a running broker. The broker is frozen meanwhile, because a snapshot is of one instant.
async fn snapshot(place: &Place<'_>, broker: &str, to: &str) -> anyhow::Result<()> {
    let from = directory(place, broker).await?;
    let pod = get(place, "pod", broker).await?;
    let node = pod["spec"]["nodeName"].as_str().context("no node")?;
    let id = pod["status"]["containerStatuses"][0]["containerID"].as_str();
    let id = id.context("no container")?;
    let id = id.trim_start_matches("containerd://");
    let task = async |action| {
        let command = ["ctr", "--namespace", "k8s.io", "tasks", action, id];
        place.world.run_on_node(node, &command).await
    };
    task("pause").await?;
    let copied = run("cp", &["--archive", &from, to]).await;
    task("resume").await?;
    copied.map(drop)
}

/// Fills the claim that the StatefulSet creates in place of the deleted one.
async fn restore(place: &Place<'_>, broker: &str, from: &str) -> anyhow::Result<()> {
    let new_volume = async || directory(place, broker).await;
    let to = wait(SOON, "a new claim is bound", new_volume).await;
    let copied = run("cp", &["--archive", "--no-target-directory", from, &to]).await;
    copied.map(drop)
}

/// Lets the restored brokers start, and leaves the witness without a node.
async fn hold_back_witness(place: &Place<'_>) -> anyhow::Result<()> {
    for broker in RESTORED {
        let command = format!("wait pod/{broker} --for=condition=PodScheduled --timeout=120s");
        place.kubectl(&command).await?;
    }
    kubectl(&["cordon", "--selector", ALL_NODES]).await?;
    place.kubectl(&format!("delete pod {WITNESS}")).await?;
    place.kubectl(&format!("create configmap {GATE}")).await?;
    Ok(())
}

async fn ensure_knows_its_claim(place: &Place<'_>, broker: &str) -> anyhow::Result<()> {
    let claim = get(place, "pvc", &format!("data-{broker}")).await?;
    let uid = claim["metadata"]["uid"].as_str().context("no UID")?;
    let log = place.kubectl(&format!("logs {broker}")).await?;
    let is_named = |line: &str| line.contains("Volume:") && line.contains(uid);
    ensure!(log.lines().any(is_named), "{uid}: {log}");
    Ok(())
}

/// Returns what the Cluster said first.
async fn ensure_all_wait(place: &Place<'_>) -> anyhow::Result<String> {
    let clusters = place.objects(CLUSTER);
    let said = clusters.says(LATER, BROKERS, "Ready", "StoreWaiting").await;
    // The operator offers a forced recovery only long after the ordinary wait.
    let offer = clusters
        .says(LATER, BROKERS, "Stalled", "StoreWaiting")
        .await;
    ensure!(offer.contains(WITNESS), "{offer}");
    for broker in RESTORED {
        ensure_knows_its_claim(place, broker).await?;
        ensure_waits(place, broker).await?;
    }
    let events = place.kubectl("events --for clusters.weir.dev/main").await?;
    ensure!(events.contains("StoreWaiting"), "{events}");
    let findings = doctor().await?;
    ensure!(findings.contains("store waits"), "{findings}");
    Ok(said)
}

/// The broker has outlasted the ordinary wait, passes its probes, finds the other, and says why it does not serve.
async fn ensure_waits(place: &Place<'_>, broker: &str) -> anyhow::Result<()> {
    let diagnosis = page(place, broker, "diagz").await?;
    let uptime = diagnosis["uptime"].as_f64();
    ensure!(uptime > Some(ORDINARY_WAIT.as_secs_f64()), "{diagnosis}");
    let pod = get(place, "pod", broker).await?;
    let container = &pod["status"]["containerStatuses"][0];
    ensure!(
        container["started"] == true
            && container["ready"] == false
            && container["restartCount"] == 0,
        "{container}"
    );
    let report = page(place, broker, "quorumz").await?;
    let members = report["members"].as_array().into_iter().flatten();
    let online = members.filter(|member| member["online"] == true);
    let store = &report["store"];
    ensure!(
        store["action"] == "wait"
            && store["reason"] != ""
            && store["remedy"] != ""
            && report["leads"] == false
            && online.count() == RESTORED.len(),
        "{report}"
    );
    Ok(())
}

async fn ensure_has_caught_up(place: &Place<'_>, broker: &str, messages: usize) {
    wait(SOON, "a restored broker has every message", async || {
        let report = page(place, broker, "quorumz?streams=10").await?;
        let mut held = report["held"].as_array().into_iter().flatten();
        ensure!(
            report["store"]["action"] == "serve"
                && held.any(|it| it["name"] == STREAM_NAME && it["last_seq"] == messages),
            "{report}"
        );
        Ok(())
    })
    .await;
}

/// What `weir doctor` prints. It fails if it finds anything.
async fn doctor() -> anyhow::Result<String> {
    let mut command = tokio::process::Command::new("kubectl");
    command.args(["weir", "doctor", "--namespace", NAMESPACE]);
    Ok(String::from_utf8(command.output().await?.stdout)?)
}
