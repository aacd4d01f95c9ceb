//! The commands of `kubectl weir` that connect to the brokers as a User.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use crate::endpoint::Endpoint;
use crate::lookup;
use crate::objects::{CLUSTER, LATER, Objects, condition};
use crate::programs::kubectl;
use crate::world::{BROKERS, World};

/// Runs a command against the namespace's Cluster, which must have the default TLS.
///
/// The command verifies the host that it dials, so the certificate has the Service's address meanwhile.
pub async fn run_as(
    world: &World,
    namespace: &str,
    user: &str,
    command: &[&str],
) -> anyhow::Result<String> {
    let endpoint = Endpoint::of_user(&world.client, namespace, user).await?;
    let url = endpoint.url();
    let authority = endpoint.authority.context("the Secret has no CA")?;
    let credentials = lookup::credentials(&world.client, namespace, user).await?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, credentials)?;
    let server = format!("--server={url}");
    let creds = format!("--creds={}", file.path().display());
    let tlsca = format!("--tlsca={}", authority.display());
    let mut arguments = vec!["weir"];
    arguments.extend(command);
    arguments.extend([server.as_str(), creds.as_str(), tlsca.as_str()]);

    let clusters = Objects::new(&world.client, CLUSTER, namespace);
    let with_address = json!({"managed": true, "dnsNames": [endpoint.address]});
    set_client_tls(&clusters, with_address).await?;
    let output = kubectl(&arguments).await;
    set_client_tls(&clusters, Value::Null).await?;
    output
}

/// Returns once all brokers have loaded the change.
async fn set_client_tls(clusters: &Objects, tls: Value) -> anyhow::Result<()> {
    let change = json!({"spec": {"listeners": {"client": {"tls": tls}}}});
    clusters.patch(BROKERS, change).await?;
    clusters.ready(LATER, BROKERS).await;
    let is_applied = |cluster: &Value| {
        let applied = condition(cluster, "ConfigApplied");
        ensure!(applied == Some("True"), "{}", cluster["status"]);
        Ok(())
    };
    clusters
        .wait(LATER, BROKERS, "has loaded the certificate", is_applied)
        .await;
    Ok(())
}
