//! Clients verify brokers with the CA in their User's Secret, while that CA is replaced.

use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context as _, ensure};
use async_nats::ConnectOptions;
use serde_json::{Value, json};

use super::Outcome;
use super::platform::Space;
use super::zones::create_stream;
use crate::lookup;
use crate::objects::{LATER, SOON, wait};
use crate::publishing::Publishing;
use crate::world::{BROKERS, World};

const USER: &str = "clerk";
const STREAM: &str = "loaded";

pub async fn rotated(world: &mut World) -> anyhow::Result<Outcome> {
    let space = Space::new(world, "client-ca").await?;
    let clusters = &space.clusters;
    let listeners = json!({"client": {"tls": {"managed": true}}});
    let spec = json!({"replicas": 3, "storage": {"size": "1Gi"}, "listeners": listeners});
    clusters.create(BROKERS, spec).await?;
    clusters.ready(LATER, BROKERS).await;
    let brokers = space.brokers().await?;
    // This machine cannot resolve the Service's name.
    let address = lookup::address(&world.client, space.name, BROKERS).await?;
    let listeners = json!({"client": {"tls": {"dnsNames": [address]}}});
    space.change(json!({ "listeners": listeners })).await?;
    clusters.ready(LATER, BROKERS).await;
    space.fill(0, 3).await?;
    create_stream(&space, STREAM).await?;

    let credentials = lookup::credentials(&world.client, space.name, USER).await?;
    let connect = async |authorities: &Path| connect(address, &credentials, authorities).await;
    let files = tempfile::tempdir()?;
    // One client never reads its Secret again; the other sees it change, like a mounted one.
    let (stale, mounted) = (files.path().join("stale"), files.path().join("mounted"));
    let first = authorities(&space, 1).await;
    std::fs::write(&stale, &first)?;
    std::fs::write(&mounted, &first)?;
    let publishing = Publishing::start(connect(&mounted).await?, STREAM, STREAM).await?;

    let request = json!({"metadata": {"annotations": {"weir.dev/rotate-client-ca": "1"}}});
    clusters.patch(BROKERS, request).await?;
    let both = authorities(&space, 2).await;
    ensure!(both.starts_with(&first), "the old CA is gone too early");
    std::fs::write(&mounted, &both)?;
    let announces = |cluster: &Value| {
        let time = cluster["status"]["certificates"][0]["caSwitchTime"].as_str();
        Ok(time.context("not yet")?.to_owned())
    };
    let switch_time = clusters.wait(SOON, BROKERS, "announces the switch", announces);
    let switch_time = switch_time.await;
    clusters.ready(LATER, BROKERS).await;
    connect(&stale).await.context("during the overlap")?;

    let no_overlap = json!({"clientCa": {"rotationOverlap": "0s"}});
    space.change(no_overlap).await?;
    let second = authorities(&space, 1).await;
    ensure!(
        second != first && both.ends_with(&second),
        "it is not the announced CA"
    );
    std::fs::write(&mounted, &second)?;
    clusters.ready(LATER, BROKERS).await;
    connect(&mounted).await.context("with the new CA")?;
    ensure!(
        connect(&stale).await.is_err(),
        "brokers still use the old CA"
    );

    // The operator still reaches the brokers.
    create_stream(&space, "later").await?;
    let after = space.brokers().await?;
    ensure!(after == brokers, "{brokers:?} became {after:?}");
    let pause = publishing.pause(&world.machine).await;
    let acknowledged = publishing.settle().await;
    space.delete().await?;
    Ok(Outcome::Passed(format!(
        "a User's Secret has the old CA, both with a switch announced for {switch_time}, and then the new one; no broker \
         is restarted; all {acknowledged} messages are there, longest pause {pause}"
    )))
}

/// The `ca.crt` of the User's Secret, once it has so many certificates.
async fn authorities(space: &Space<'_>, count: usize) -> String {
    wait(LATER, &format!("the Secret has {count} CAs"), async || {
        let mut entries = lookup::entries(&space.world.client, space.name, USER).await?;
        let bundle = String::from_utf8(entries.remove("ca.crt").context("it has none")?.0)?;
        let found = bundle.matches("BEGIN CERTIFICATE").count();
        ensure!(found == count, "it has {found}");
        Ok(bundle)
    })
    .await
}

/// The client reads `authorities` for every connection.
async fn connect(
    address: IpAddr,
    credentials: &str,
    authorities: &Path,
) -> anyhow::Result<async_nats::Client> {
    let options = ConnectOptions::with_credentials(credentials)?
        .ignore_discovered_servers()
        .require_tls(true)
        .add_root_certificates(authorities.to_owned());
    Ok(options.connect(format!("tls://{address}:4222")).await?)
}
