//! Reads what a client needs from Kubernetes: the address of a Service, and the entries of a Secret.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::Context as _;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Secret, Service};
use kube::{Api, Client};

/// The entry of a User's Secret that holds its credentials file.
const CREDENTIALS: &str = "user.creds";

/// The address of a client Service.
pub async fn address(client: &Client, namespace: &str, service: &str) -> anyhow::Result<IpAddr> {
    let services: Api<Service> = Api::namespaced(client.clone(), namespace);
    let service = services.get(service).await?;
    let address = service.spec.and_then(|spec| spec.cluster_ip);
    Ok(address
        .context("the client Service has no address")?
        .parse()?)
}

/// The credentials file of a User.
pub async fn credentials(client: &Client, namespace: &str, secret: &str) -> anyhow::Result<String> {
    entry(client, namespace, secret, CREDENTIALS).await
}

/// One entry of a Secret, as text.
pub async fn entry(
    client: &Client,
    namespace: &str,
    secret: &str,
    key: &str,
) -> anyhow::Result<String> {
    let data = entries(client, namespace, secret).await?;
    Ok(text(&data, key)?.to_owned())
}

type Entries = BTreeMap<String, ByteString>;

pub async fn entries(client: &Client, namespace: &str, secret: &str) -> anyhow::Result<Entries> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    Ok(secrets.get(secret).await?.data.unwrap_or_default())
}

pub fn text<'a>(data: &'a Entries, key: &str) -> anyhow::Result<&'a str> {
    let bytes = data.get(key);
    let bytes = bytes.with_context(|| format!("no {key}, only {:?}", data.keys()))?;
    Ok(std::str::from_utf8(&bytes.0)?)
}
