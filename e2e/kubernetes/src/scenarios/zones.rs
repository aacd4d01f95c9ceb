//! Zones and nodes lose power under a Cluster that says nothing about placement.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;

use anyhow::{Context as _, ensure};
use async_nats::jetstream;
use e2e::{Ledger, cluster_info, read_stream};
use futures::FutureExt as _;
use serde_json::{Value, json};

use super::Outcome;
use super::install::helm_install;
use super::losses::node_is;
use super::platform::Space;
use crate::objects::{LATER, SOON, STREAM, wait};
use crate::programs::kubectl;
use crate::publishing::{self, Publishing};
use crate::world::{BROKERS, World, is_ready, name_of, node_of};

const NO_SWITCH: &str = "this cluster's nodes cannot be switched off from here";
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";
/// Beside the one that is under load all the time.
const STREAMS: usize = 12;
/// Published to each of them while a zone is down.
const MESSAGES: usize = 5;
const LOADED: &str = "loaded";

pub async fn each_powered_off(world: &mut World) -> anyhow::Result<Outcome> {
    if !world.can_switch_nodes() {
        return Ok(Outcome::Skipped(NO_SWITCH.to_owned()));
    }
    let space = Space::new(world, "zones").await?;
    let publishing = start(&space, 5).await?;
    let context = publishing.context().clone();
    let streams = (0..STREAMS).map(|number| (format!("s{number}"), Ledger::default()));
    let streams: Vec<(String, Ledger)> = streams.collect();
    for (name, _) in &streams {
        create_stream(&space, name).await?;
    }
    let places = places(&space).await?;
    for (name, _) in &streams {
        let holders = holders(&context, name).await;
        let zones: BTreeSet<_> = holders.iter().map(|it| &places[it].0).collect();
        ensure!(zones.len() == 3, "{name} is on {holders:?} of {places:?}");
    }

    let mut zones = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (zone, node) in places.values() {
        zones.entry(zone).or_default().insert(node);
    }
    let mut pauses = Vec::new();
    for (zone, nodes) in &zones {
        publishing.pause(&world.machine).await;
        let serves = async {
            for (name, ledger) in &streams {
                ledger.publish_all(&context, name, MESSAGES).await;
            }
            Ok(publishing.pause(&world.machine).await)
        };
        let pause = without_power(world, nodes, serves).await?;
        pauses.push(format!("{zone} {pause}"));
        caught_up(&space, places.len()).await;
    }

    let acknowledged = publishing.settle().await;
    for (name, ledger) in &streams {
        ledger.check(&read_stream(&context, name).await);
    }
    space.clusters.ready(LATER, BROKERS).await;
    space.delete().await?;
    Ok(Outcome::Passed(format!(
        "{STREAMS} streams on five brokers each have a replica in every zone, and take publishes while each zone is \
         powered off; all {acknowledged} messages of the load are there; longest pauses: {}",
        pauses.join(", ")
    )))
}

/// Follows "A node is down" in docs/on-call/disaster-recovery.md.
pub async fn dead_node(world: &mut World) -> anyhow::Result<Outcome> {
    if !world.can_switch_nodes() {
        return Ok(Outcome::Skipped(NO_SWITCH.to_owned()));
    }
    helm_install(world, &["--set", "replicas=1"]).await?;
    let space = Space::new(world, "dead-node").await?;
    let publishing = start(&space, 3).await?;
    let needed = nodes_of_operator_and_dns(world).await?;
    let places = places(&space).await?;
    let spare = places.iter().find(|(_, (_, node))| !needed.contains(node));
    let (broker, (_, node)) = spare.context("every node runs the operator or DNS")?;

    let remedied = async {
        let clusters = &space.clusters;
        let said = clusters
            .says(SOON, BROKERS, "Stalled", "NodeNotReady")
            .await;
        let remedy = format!("`kubectl taint node {node} {OUT_OF_SERVICE}`");
        ensure!(said.contains(broker) && said.contains(&remedy), "{said}");
        kubectl(&["taint", "node", node, OUT_OF_SERVICE]).await?;
        clusters.ready(LATER, BROKERS).await;
        // Its broker now shares a zone with another one, and only the dead zone could help.
        let reason = "StreamsDependOnZone";
        let exposed = clusters.says(SOON, BROKERS, "ZoneTolerant", reason).await;
        let is_named = |cluster: &Value| {
            let listed = &cluster["status"]["zoneDependentStreams"];
            let mut streams = listed.as_array().into_iter().flatten();
            let is_ours =
                |it: &Value| it["name"] == LOADED && it["accountName"] == "dead-node/shop";
            ensure!(streams.any(is_ours), "{listed}");
            Ok(())
        };
        clusters.wait(SOON, BROKERS, "names it", is_named).await;
        Ok((said, exposed))
    };
    let outcome = without_power(world, &BTreeSet::from([node.as_str()]), remedied).await;
    let untainted = kubectl(&["taint", "node", node, &format!("{OUT_OF_SERVICE}-")]).await;
    let (said, exposed) = outcome?;
    untainted?;

    // The operator moves a broker to the free node.
    space.clusters.touch(BROKERS).await?;
    let clusters = &space.clusters;
    clusters
        .says(LATER, BROKERS, "ZoneTolerant", "Spread")
        .await;
    clusters.ready(LATER, BROKERS).await;
    let pause = publishing.pause(&world.machine).await;
    let acknowledged = publishing.settle().await;
    space.delete().await?;
    Ok(Outcome::Passed(format!(
        "the Cluster says: {said}; after that command it is ready and says: {exposed}; with the node back it spreads \
         again; all {acknowledged} messages are there, longest pause {pause}"
    )))
}

/// Creates the Cluster, and starts publishing to a stream of three replicas.
async fn start(space: &Space<'_>, brokers: usize) -> anyhow::Result<Publishing> {
    let spec = json!({"replicas": brokers, "storage": {"size": "1Gi"}});
    let clusters = &space.clusters;
    clusters.create(BROKERS, spec).await?;
    clusters.ready(LATER, BROKERS).await;
    // The brokers may not have their zones yet.
    space.fill(0, 3).await?;
    create_stream(space, LOADED).await?;
    clusters.says(SOON, BROKERS, "ZoneTolerant", "Spread").await;
    let connect = async || publishing::connect(&space.world.client, space.name, "clerk").await;
    Publishing::start(wait(SOON, "clerk connects", connect).await, LOADED, LOADED).await
}

/// An empty stream of three replicas in the Account of [`Space::fill`]. Its name is its subject.
pub async fn create_stream(space: &Space<'_>, name: &str) -> anyhow::Result<()> {
    let spec =
        json!({"accountRef": {"name": "shop"}, "name": name, "subjects": [name], "replicas": 3});
    space.objects(STREAM).create(name, spec).await?;
    space.objects(STREAM).ready(SOON, name).await;
    Ok(())
}

/// The zone and node of each broker.
async fn places(space: &Space<'_>) -> anyhow::Result<BTreeMap<String, (String, String)>> {
    let cluster = space.clusters.get(BROKERS).await?;
    let members = cluster["status"]["members"].as_array();
    let place = |member: &Value| {
        let text = |field: &str| Some(member[field].as_str()?.to_owned());
        Some((text("name")?, (text("zone")?, text("node")?)))
    };
    let places = members.and_then(|members| members.iter().map(place).collect());
    places.with_context(|| format!("a broker has no zone: {}", cluster["status"]))
}

/// The brokers that hold a stream, once all three are current.
async fn holders(context: &jetstream::Context, stream: &str) -> Vec<String> {
    wait(SOON, &format!("{stream} has three replicas"), async || {
        let group = cluster_info(context, stream).await;
        let group = group.map_err(anyhow::Error::msg)?;
        let followers = group.replicas.into_iter().filter(|replica| replica.current);
        let holders: Vec<String> = followers.map(|it| it.name).chain(group.leader).collect();
        ensure!(holders.len() == 3, "{holders:?}");
        Ok(holders)
    })
    .await
}

/// Runs `check` once Kubernetes has noticed that the nodes are off. They come back whatever becomes of it.
async fn without_power<T>(
    world: &World,
    nodes: &BTreeSet<&str>,
    check: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    for node in nodes {
        world.switch_node("down", node).await?;
    }
    let noticed = async {
        for node in nodes {
            node_is(world, node, false).await;
        }
        check.await
    };
    let outcome = AssertUnwindSafe(noticed).catch_unwind().await;
    for node in nodes {
        world.switch_node("up", node).await?;
        node_is(world, node, true).await;
    }
    outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Asks the brokers themselves: the operator may have been on the node that was off.
async fn caught_up(space: &Space<'_>, count: usize) {
    let world = space.world;
    wait(LATER, "all brokers have caught up", async || {
        let pods = world.brokers_of(space.name, BROKERS).await?;
        ensure!(
            pods.len() == count && pods.iter().all(is_ready),
            "not all are ready"
        );
        for pod in &pods {
            let page = world.page(space.name, name_of(pod), 8222, "safez").await?;
            let report: Value = serde_json::from_str(&page)?;
            ensure!(
                report["current"] == true && report["safe"] == true,
                "{report}"
            );
        }
        Ok(())
    })
    .await;
}

async fn nodes_of_operator_and_dns(world: &World) -> anyhow::Result<BTreeSet<String>> {
    let path = "jsonpath={.items[*].spec.nodeName}";
    let dns = kubectl(&[
        "get",
        "pods",
        "-n",
        "kube-system",
        "-l",
        "k8s-app=kube-dns",
        "-o",
        path,
    ])
    .await?;
    let mut nodes: BTreeSet<String> = dns.split_whitespace().map(str::to_owned).collect();
    for pod in world.operators().await?.iter().filter(|pod| is_ready(pod)) {
        nodes.insert(node_of(pod)?.to_owned());
    }
    Ok(nodes)
}
