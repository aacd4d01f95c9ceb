//! A pod, a volume and a node are lost while a client publishes.

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Pod};
use kube::Api;
use kube::api::DeleteParams;
use serde_json::Value;

use super::Outcome;
use crate::objects::{CLUSTER, LATER, wait};
use crate::programs::kubectl;
use crate::world::{BROKERS, NAMESPACE, World, name_of, node_of};

pub async fn pod_deleted(world: &mut World) -> anyhow::Result<Outcome> {
    let leader = leader(world).await?;
    let before = world.pause().await?;
    let pods: Api<Pod> = Api::namespaced(world.client.clone(), NAMESPACE);
    pods.delete(&leader, &DeleteParams::default()).await?;
    // Without the graceful end a pod has there would be nothing to see.
    wait(LATER, "the pod is another one", async || {
        let pod = pods.get_opt(&leader).await?.context("it is gone")?;
        anyhow::ensure!(pod.metadata.deletion_timestamp.is_none(), "it ends");
        Ok(())
    })
    .await;
    let count = world.brokers().await?.len();
    world.brokers_ready(count).await;
    let pause = world.pause().await?;
    Ok(Outcome::Passed(format!(
        "{leader}, the stream's leader, was deleted and came back; longest pause {pause} (before: {before})"
    )))
}

/// A broker whose volume is replaced by an empty one gets from the others what it had.
pub async fn volume_lost(world: &mut World) -> anyhow::Result<Outcome> {
    let brokers = world.brokers().await?;
    let server = brokers.iter().map(name_of).max().context("no broker")?;
    let claim = format!("data-{server}");
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(world.client.clone(), NAMESPACE);
    let lost = claims.get(&claim).await?.metadata.uid;
    world.pause().await?;
    kubectl(&["delete", "pvc", &claim, "--wait=false", "-n", NAMESPACE]).await?;
    kubectl(&["delete", "pod", server, "-n", NAMESPACE]).await?;
    wait(LATER, "there is another volume", async || {
        let claim = claims.get_opt(&claim).await?.context("it is gone")?;
        ensure!(claim.metadata.uid != lost, "it is the lost one");
        Ok(())
    })
    .await;
    world.brokers_ready(brokers.len()).await;
    wait(LATER, "the broker has all that it had", async || {
        let page = world.page(NAMESPACE, server, 8222, "safez").await?;
        let report: Value = serde_json::from_str(&page)?;
        let has_all = report["current"] == true && report["replicas"] != 0;
        ensure!(has_all, "{report}");
        Ok(())
    })
    .await;
    let clusters = world.objects(CLUSTER);
    clusters.ready(LATER, BROKERS).await;
    clusters.says(LATER, BROKERS, "SafeToRestart", "Safe").await;
    let pause = world.pause().await?;
    Ok(Outcome::Passed(format!(
        "{server} lost its volume and has everything again; longest pause {pause}"
    )))
}

pub async fn node_lost(world: &mut World) -> anyhow::Result<Outcome> {
    if !world.can_switch_nodes() {
        let why = "this cluster's nodes cannot be switched off from here";
        return Ok(Outcome::Skipped(why.to_owned()));
    }
    world.brokers_are_apart().await?;
    let leader = leader(world).await?;
    let brokers = world.brokers().await?;
    let pod = brokers.iter().find(|pod| name_of(pod) == leader);
    let node = node_of(pod.context("the leader is no pod")?)?.to_owned();
    let server = world.publishing()?.server();
    world.pause().await?;
    world.switch_node("down", &node).await?;
    node_is(world, &node, false).await;
    let pause = world.pause().await?;
    world.switch_node("up", &node).await?;
    node_is(world, &node, true).await;
    world.brokers_ready(brokers.len()).await;
    let after = world.pause().await?;
    Ok(Outcome::Passed(format!(
        "{node} with {leader}, the stream's leader, lost power while a client published through {server}; \
         longest pause {pause}; when it came back {after}"
    )))
}

/// Waits until Kubernetes knows that a node is there, or that it is not.
pub async fn node_is(world: &World, name: &str, ready: bool) {
    let nodes: Api<Node> = Api::all(world.client.clone());
    wait(
        LATER,
        &format!("node {name} is ready: {ready}"),
        async || {
            let status = nodes.get(name).await?.status.unwrap_or_default();
            let conditions = status.conditions.unwrap_or_default();
            let found = conditions
                .iter()
                .any(|condition| condition.type_ == "Ready" && condition.status == "True");
            anyhow::ensure!(found == ready, "not yet");
            Ok(())
        },
    )
    .await;
}

/// The pod that leads the stream.
async fn leader(world: &World) -> anyhow::Result<String> {
    let context = world.publishing()?.context();
    let info = context.get_stream("ORDERS").await?.cached_info().clone();
    let leader = info.cluster.and_then(|cluster| cluster.leader);
    leader.context("the stream has no leader")
}
