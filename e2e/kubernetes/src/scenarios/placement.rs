//! A stream lives where the labels of nodes say.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use serde_json::json;

use super::Outcome;
use crate::objects::{LATER, SOON, STREAM, wait};
use crate::programs::kubectl;
use crate::world::{World, name_of, node_of};

const ZONE: &str = "topology.kubernetes.io/zone";

/// What the tags begin with that brokers have from the zones of their nodes.
pub const UNIQUE_TAG: &str = "zone:";
/// Replicas of most streams.
const REPLICAS: usize = 3;

pub async fn by_node_label(world: &mut World) -> anyhow::Result<Outcome> {
    let brokers = world.brokers().await?;
    let zones = zones_of(world, brokers.iter()).await?;
    let zones: Vec<_> = zones.into_iter().collect();
    let [first, .., last] = zones.as_slice() else {
        return Ok(Outcome::Skipped(format!("all nodes are in {zones:?}")));
    };
    kubectl(&[
        "apply",
        "-f",
        &world.path("e2e/kubernetes/manifests/placed.yaml"),
    ])
    .await?;
    for zone in [first, last] {
        let change = json!({"spec": {"placement": {"tags": [format!("zone:{zone}")]}}});
        world.objects(STREAM).patch("placed", change).await?;
        lives_in(world, zone).await;
        world.objects(STREAM).ready(LATER, "placed").await;
    }
    Ok(Outcome::Passed(format!(
        "a stream asked for zone {first} lives there; asked for {last}, it moves there"
    )))
}

/// Whether replicas of a stream can be in zones of their own.
pub async fn has_zones(world: &World) -> anyhow::Result<bool> {
    let brokers = world.brokers().await?;
    Ok(zones_of(world, brokers.iter()).await?.len() >= REPLICAS)
}

/// Fails if two of these brokers are in one zone.
pub async fn are_apart(world: &World, holders: &BTreeSet<String>) -> anyhow::Result<()> {
    let brokers = world.brokers().await?;
    let holding = brokers.iter().filter(|pod| holders.contains(name_of(pod)));
    let zones = zones_of(world, holding).await?;
    ensure!(zones.len() == holders.len(), "{holders:?} are in {zones:?}");
    Ok(())
}

/// Asks for more replicas than there are zones; what the resource says to that.
pub async fn too_few_zones(world: &World) -> anyhow::Result<String> {
    let streams = world.objects(STREAM);
    let manifest = world.path("e2e/kubernetes/manifests/everywhere.yaml");
    kubectl(&["apply", "-f", &manifest]).await?;
    let refused = streams.says(SOON, "everywhere", "Stalled", "RefusedByBroker");
    let refusal = refused.await;
    ensure!(refusal.contains("server tag not unique"), "{refusal}");
    streams.delete("everywhere").await?;
    streams.gone("everywhere").await;
    Ok(refusal)
}

async fn zones_of(
    world: &World,
    brokers: impl Iterator<Item = &Pod>,
) -> anyhow::Result<BTreeSet<String>> {
    let mut zones = BTreeSet::new();
    for pod in brokers {
        zones.insert(zone_of(world, node_of(pod)?).await?);
    }
    Ok(zones)
}

async fn lives_in(world: &World, zone: &str) {
    wait(
        LATER,
        &format!("stream PLACED lives in {zone}"),
        async || {
            let context = world.publishing()?.context();
            let info = context.get_stream("PLACED").await?.cached_info().clone();
            let cluster = info.cluster.context("it is on no cluster")?;
            let leader = cluster.leader.context("it has no leader")?;
            let brokers = world.brokers().await?;
            let pod = brokers.iter().find(|pod| name_of(pod) == leader);
            let found = zone_of(world, node_of(pod.context("its leader is no pod")?)?).await?;
            ensure!(
                found == zone && cluster.replicas.is_empty(),
                "its leader is in {found}, and {:?}",
                cluster.replicas
            );
            Ok(())
        },
    )
    .await;
}

async fn zone_of(world: &World, node: &str) -> anyhow::Result<String> {
    let nodes: Api<Node> = Api::all(world.client.clone());
    let labels = nodes.get(node).await?.metadata.labels.unwrap_or_default();
    labels
        .get(ZONE)
        .cloned()
        .with_context(|| format!("node {node} is in no zone"))
}
