//! Clients outside Kubernetes reach each broker at the address that it advertises.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;

use anyhow::ensure;
use async_nats::ConnectOptions;
use serde_json::{Value, json};

use super::Outcome;
use crate::lab::{CLUSTER_NAME, Lab, NAMESPACE, USER_NAME};
use crate::lookup;
use crate::objects::{LATER, SOON, wait};
use crate::programs::kubectl;
use crate::world::World;

const BROKERS: usize = 3;

pub async fn of_brokers(world: &mut World) -> anyhow::Result<Outcome> {
    let lab = Lab::new(world).await?;
    lab.change(json!({"replicas": BROKERS})).await?;
    lab.has_brokers(BROKERS).await;
    lab.ready().await;
    let pods = lab.brokers().await?;

    let expose = |expose: Value| json!({"listeners": {"client": {"expose": expose}}});
    lab.change(expose(json!({"type": "NodePort", "perBroker": {}})))
        .await?;
    let addresses = lab
        .clusters
        .wait(LATER, CLUSTER_NAME, "lists the brokers' addresses", listed)
        .await;
    lab.ready().await;
    let expected: BTreeSet<&String> = addresses.values().collect();
    for (broker, address) in &addresses {
        wait(SOON, &format!("{address} leads to {broker}"), async || {
            let info = connect(world, address).await?.server_info();
            ensure!(info.server_name == *broker, "{} answered", info.server_name);
            let told: BTreeSet<&String> = info.connect_urls.iter().collect();
            ensure!(told == expected, "it advertises {told:?}");
            Ok(())
        })
        .await;
    }
    lab.publish(1).await?;
    ensure!(lab.brokers().await? == pods, "a broker was restarted");

    lab.change(json!({"replicas": 1})).await?;
    lab.has_brokers(1).await;
    has_services(1).await;
    lab.change(expose(Value::Null)).await?;
    has_services(0).await;
    lab.ready().await;
    Ok(Outcome::Passed(format!(
        "without a restart, the brokers advertise and answer at {expected:?}; their Services go with them and with the field"
    )))
}

/// The client address of each broker, once the status has all of them.
fn listed(cluster: &Value) -> anyhow::Result<BTreeMap<String, String>> {
    let endpoints = &cluster["status"]["endpoints"];
    let brokers = endpoints["brokers"].as_array().into_iter().flatten();
    let address = |broker: &Value| {
        Some((
            broker["name"].as_str()?.to_owned(),
            broker["client"].as_str()?.to_owned(),
        ))
    };
    let addresses: BTreeMap<String, String> = brokers.filter_map(address).collect();
    ensure!(addresses.len() == BROKERS, "{endpoints}");
    Ok(addresses)
}

/// Logs in at this address, and verifies the certificate for it if the brokers use TLS.
async fn connect(world: &World, address: &str) -> anyhow::Result<async_nats::Client> {
    let credentials = lookup::credentials(&world.client, NAMESPACE, USER_NAME).await?;
    let entries = lookup::entries(&world.client, NAMESPACE, USER_NAME).await?;
    let mut options = ConnectOptions::with_credentials(&credentials)?;
    let mut file = tempfile::NamedTempFile::new()?;
    if let Some(authority) = entries.get("ca.crt") {
        file.write_all(&authority.0)?;
        options = options
            .require_tls(true)
            .add_root_certificates(file.path().to_owned());
    }
    Ok(options.connect(address).await?)
}

async fn has_services(count: usize) {
    let selector = format!("weir.dev/cluster={CLUSTER_NAME},weir.dev/broker");
    wait(
        LATER,
        &format!("{count} brokers have a Service"),
        async || {
            let found = kubectl(&[
                "get", "services", "-n", NAMESPACE, "-l", &selector, "-o", "name",
            ])
            .await?;
            ensure!(found.lines().count() == count, "{found}");
            Ok(())
        },
    )
    .await;
}
