//! Brokers authenticate each other, and their CA rotates while a client publishes.

use anyhow::{Context as _, ensure};
use e2e::Connection;
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

use super::Outcome;
use crate::objects::{CLUSTER, LATER, SOON, wait};
use crate::programs::kubectl;
use crate::world::{BROKERS, NAMESPACE, World};

pub const CONDITION: &str = "RoutesAuthenticated";
const ROUTE_PORT: u16 = 6222;

pub async fn authenticated(world: &mut World) -> anyhow::Result<Outcome> {
    let said = world
        .objects(CLUSTER)
        .says(SOON, BROKERS, CONDITION, "MutualTLS")
        .await;
    let open = open_brokers(&world.brokers().await?).await?;
    ensure!(
        open == 0,
        "{open} brokers accept a server without credentials"
    );
    Ok(Outcome::Passed(format!(
        "every broker refuses a server without credentials: {said}"
    )))
}

/// How many of these brokers accept a server without credentials on their route port.
pub async fn open_brokers(brokers: &[Pod]) -> anyhow::Result<usize> {
    ensure!(!brokers.is_empty(), "there are no brokers");
    let mut open = 0;
    for pod in brokers {
        let address = pod
            .status
            .as_ref()
            .and_then(|status| status.pod_ip.as_deref());
        let address = address.context("a broker has no address")?;
        open += usize::from(tokio::time::timeout(SOON, is_open(address)).await??);
    }
    Ok(open)
}

/// Sends first, because a broker that requires TLS sends nothing before the handshake.
async fn is_open(address: &str) -> anyhow::Result<bool> {
    let mut route = Connection::open((address, ROUTE_PORT)).await?;
    route
        .try_send(b"CONNECT {\"name\":\"outsider\"}\r\nPING\r\n")
        .await?;
    Ok(route.skip_to("PONG\r\n").await.is_some())
}

/// Requests a rotation, and deletes the CA's Secret while that is under way.
pub async fn rotated(world: &mut World) -> anyhow::Result<Outcome> {
    let clusters = world.objects(CLUSTER);
    let (ca_secret, config) = (
        format!("{BROKERS}-managed-route-ca"),
        format!("{BROKERS}-config"),
    );
    let brokers = world.broker_identities().await?;
    let first = entry(&ca_secret, "ca").await?;
    world.pause().await?;
    let request = json!({"metadata": {"annotations": {"weir.dev/rotate-route-ca": "1"}}});
    clusters.patch(BROKERS, request).await?;
    let said = clusters.says(SOON, BROKERS, CONDITION, "Rotating").await;
    let second = entry(&ca_secret, "ca").await?;
    ensure!(second != first, "the request did not replace the CA");
    kubectl(&["delete", "secret", &ca_secret, "-n", NAMESPACE]).await?;
    wait(LATER, "brokers are given the latest CA alone", async || {
        let latest = entry(&ca_secret, "ca").await?;
        ensure!(latest != first, "it is the first one");
        ensure!(
            entry(&config, "route-ca").await? == latest,
            "they trust others"
        );
        Ok(())
    })
    .await;
    clusters.says(LATER, BROKERS, CONDITION, "MutualTLS").await;
    clusters.ready(SOON, BROKERS).await;
    let after = world.broker_identities().await?;
    ensure!(after == brokers, "{brokers:?} became {after:?}");
    let pause = world.pause().await?;
    Ok(Outcome::Passed(format!(
        "the CA is replaced on request ({said}) and after its Secret is deleted, without a restart; longest pause {pause}"
    )))
}

/// The entry `NAME.crt` of a Secret.
async fn entry(secret: &str, name: &str) -> anyhow::Result<String> {
    let path = format!("jsonpath={{.data.{name}\\.crt}}");
    kubectl(&["get", "secret", secret, "-n", NAMESPACE, "-o", &path]).await
}
