//! Listeners have TLS unless the spec asks for plaintext, and one that serves plaintext changes only on approval.

use std::net::IpAddr;

use anyhow::{Context as _, ensure};
use async_nats::jetstream;
use e2e::{Connection, Ledger};
use serde_json::{Value, json};

use super::Outcome;
use super::install::helm_install;
use super::mqtt::{self, Device};
use super::platform::Space;
use super::zones::create_stream;
use crate::endpoint::{AUTHORITY, CLIENT_PORT, Endpoint, WEBSOCKET_PORT};
use crate::lookup;
use crate::objects::{CLUSTER, LATER, Objects, SOON, USER, condition, wait};
use crate::publishing::{self, Publishing};
use crate::world::{BROKERS, World};

const CONDITION: &str = "ListenersEncrypted";
const APPROVAL: &str = "enable-tls";
const LEAFNODE_PORT: u16 = 7422;
/// The User of [`Space::fill`].
const CLIENT: &str = "clerk";
const STREAM: &str = "loaded";
const WEBSOCKET_REQUEST: &str = "GET / HTTP/1.1\r\nHost: main\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
    Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n";
/// The first byte of an MQTT CONNACK.
const CONNACK: char = '\x20';

pub async fn on_every_listener(world: &mut World) -> anyhow::Result<Outcome> {
    let world = &*world;
    helm_install(world, &[]).await?;
    let space = Space::new(world, "default-tls").await?;
    let namespace = space.name;
    let listeners = json!({"websocket": {}, "mqtt": {}, "leafnode": {}});
    let spec = json!({"replicas": 1, "storage": {"size": "1Gi"}, "listeners": listeners});
    space.clusters.create(BROKERS, spec).await?;
    space.clusters.ready(LATER, BROKERS).await;
    is_encrypted(&space.clusters, BROKERS).await?;
    let status = space.clusters.get(BROKERS).await?["status"].take();
    for (listener, scheme) in [
        ("client", "tls://"),
        ("websocket", "wss://"),
        ("mqtt", "mqtts://"),
        ("leafnode", "tls://"),
    ] {
        let url = status["endpoints"][listener].as_str().unwrap_or_default();
        ensure!(url.starts_with(scheme), "{listener} is at {url:?}");
    }

    // It publishes with nothing but the User's Secret.
    space.fill(1, 1).await?;
    let browse = async || {
        publishing::connect_with(&world.client, namespace, CLIENT, Endpoint::websocket).await
    };
    let browser = wait(SOON, "a WebSocket client connects", browse).await;
    browser.flush().await?;
    drop(browser);
    let sensor = json!({"accountRef": {"name": "shop"}, "authMethod": "Password"});
    space.objects(USER).create("sensor", sensor).await?;
    let read = async || Device::read(world, namespace, BROKERS, "sensor").await;
    let device = wait(SOON, "the Secret is complete", read).await;
    let (connection, _) = device.open().await;
    connection.disconnect().await;

    let address = lookup::address(&world.client, namespace, BROKERS).await?;
    refuses_plaintext(address, CLIENT_PORT).await?;
    let response = response_to(address, WEBSOCKET_PORT, WEBSOCKET_REQUEST).await?;
    ensure!(
        !response.contains(" 101 "),
        "WebSocket answers {response:?}"
    );
    let response = response_to(device.address, mqtt::PORT, device.connect.encode()).await?;
    ensure!(!response.starts_with(CONNACK), "MQTT answers {response:?}");
    let service = format!("{BROKERS}-leafnode");
    let address = lookup::address(&world.client, namespace, &service).await?;
    refuses_plaintext(address, LEAFNODE_PORT).await?;
    space.delete().await?;
    Ok(Outcome::Passed(
        "NATS, WebSocket and MQTT clients connect with their Users' Secrets; those listeners and the one for leafnodes refuse plaintext"
            .to_owned(),
    ))
}

pub async fn after_approval(world: &mut World) -> anyhow::Result<Outcome> {
    let world = &*world;
    helm_install(world, &[]).await?;
    let space = Space::new(world, "plaintext").await?;
    let clusters = &space.clusters;
    let default_spec = json!({"storage": {"size": "1Gi"}});
    let mut spec = default_spec.clone();
    spec["listeners"] = json!({"client": {"plaintext": true}});
    clusters.create(BROKERS, spec).await?;
    clusters.ready(LATER, BROKERS).await;
    says(clusters, BROKERS, "False", "PlaintextRequested").await?;
    let both = json!({"listeners": {"client": {"tls": {"managed": true}}}});
    let refusal = space.change(both).await.err();
    let refusal = refusal.context("tls and plaintext were accepted together")?;
    ensure!(format!("{refusal:#}").contains("plaintext"), "{refusal:#}");
    space.fill(0, 3).await?;
    create_stream(&space, STREAM).await?;
    let publishing = Publishing::start(connect(&space).await, STREAM, STREAM).await?;
    let plaintext_brokers = space.brokers().await?;

    let without_line = json!({"listeners": {"client": {"plaintext": null}}});
    space.change(without_line).await?;
    let said = awaits_approval(world, space.name, CLIENT).await?;
    publishing.pause(&world.machine).await;
    let (ledger, acknowledged) = publishing.end().await;
    let waiting = space.brokers().await?;
    ensure!(waiting == plaintext_brokers, "a broker was restarted early");

    let approval = |value: Value| json!({"metadata": {"annotations": {"weir.dev/approve": value}}});
    clusters.patch(BROKERS, approval(json!(APPROVAL))).await?;
    let authority = serves_only_tls(&space, &ledger).await?;
    let rolled = space.brokers().await?;
    let is_replaced = |(name, id): (&String, &String)| rolled.get(name) != Some(id);
    ensure!(
        plaintext_brokers.iter().all(is_replaced),
        "{plaintext_brokers:?} became {rolled:?}"
    );

    clusters.patch(BROKERS, approval(Value::Null)).await?;
    // A new generation shows when the operator has seen the removal.
    let limits = json!({"limits": {"maxConnections": 1000}});
    space.change(limits).await?;
    serves_only_tls(&space, &ledger).await?;
    ensure!(space.brokers().await? == rolled, "a broker was restarted");

    clusters.delete(BROKERS).await?;
    clusters.gone(BROKERS).await;
    wait(LATER, "the brokers are gone", async || {
        let left = space.brokers().await?;
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })
    .await;
    clusters.create(BROKERS, default_spec).await?;
    let recreated = serves_only_tls(&space, &ledger).await?;
    ensure!(recreated == authority, "the Cluster has another CA");
    space.delete().await?;
    Ok(Outcome::Passed(format!(
        "without `plaintext: true`, clients continue and the Cluster says: {said}; approved, it has TLS and all {acknowledged} \
         messages, also without the annotation, and with the same CA when it is created again"
    )))
}

/// Waits until the Cluster reports TLS on all its listeners.
pub async fn is_encrypted(clusters: &Objects, name: &str) -> anyhow::Result<()> {
    says(clusters, name, "True", "Encrypted").await.map(drop)
}

/// Checks that the namespace's Cluster is ready, asks for approval, and still serves a User in plaintext. Returns its request.
pub async fn awaits_approval(world: &World, namespace: &str, user: &str) -> anyhow::Result<String> {
    let clusters = Objects::new(&world.client, CLUSTER, namespace);
    let said = says(&clusters, BROKERS, "False", "TlsAwaitsApproval").await?;
    let annotation = format!("weir.dev/approve={APPROVAL}");
    ensure!(said.contains(&annotation), "{said}");
    clusters.ready(LATER, BROKERS).await;
    let endpoint = Endpoint::of_user(&world.client, namespace, user).await?;
    ensure!(endpoint.authority.is_none(), "the Secret asks for TLS");
    let credentials = lookup::credentials(&world.client, namespace, user).await?;
    let options = endpoint.options(&credentials)?;
    let connected = options.connect(endpoint.url()).await;
    let client = connected.context("a plaintext client is locked out")?;
    ensure!(!client.server_info().tls_required, "a broker requires TLS");
    Ok(said)
}

/// Waits for the reason, checks the status, and returns the message.
async fn says(
    clusters: &Objects,
    name: &str,
    status: &str,
    reason: &str,
) -> anyhow::Result<String> {
    let message = clusters.says(LATER, name, CONDITION, reason).await;
    let cluster = clusters.get(name).await?;
    let found = condition(&cluster, CONDITION);
    ensure!(found == Some(status), "{reason} has the status {found:?}");
    Ok(message)
}

async fn connect(space: &Space<'_>) -> async_nats::Client {
    let connecting = async || publishing::connect(&space.world.client, space.name, CLIENT).await;
    wait(SOON, "the client connects", connecting).await
}

/// Checks that every broker refuses plaintext, and that a client reads all messages over TLS. Returns the CA in its Secret.
async fn serves_only_tls(space: &Space<'_>, ledger: &Ledger) -> anyhow::Result<String> {
    is_encrypted(&space.clusters, BROKERS).await?;
    space.clusters.ready(LATER, BROKERS).await;
    for pod in space.world.brokers_of(space.name, BROKERS).await? {
        let address = pod.status.and_then(|status| status.pod_ip);
        let address = address.context("a broker has no address")?;
        refuses_plaintext(address.parse()?, CLIENT_PORT).await?;
    }
    let authority = wait(SOON, "the Secret has the CA", async || {
        lookup::entry(&space.world.client, space.name, CLIENT, AUTHORITY).await
    })
    .await;
    let context = jetstream::new(connect(space).await);
    ledger.check(&e2e::read_stream(&context, STREAM).await);
    Ok(authority)
}

/// For a listener that greets with `INFO`. A refused login would show that it has read the plaintext.
async fn refuses_plaintext(address: IpAddr, port: u16) -> anyhow::Result<()> {
    let mut connection = open(address, port).await;
    let greeting = connection.skip_to("INFO ").await.context("no INFO")?;
    let info: Value = serde_json::from_str(greeting.trim_start_matches("INFO "))?;
    ensure!(info["tls_required"] == true, "port {port} sends {info}");
    connection.try_send("CONNECT {}\r\nPING\r\n").await?;
    let response = connection.rest().await;
    ensure!(
        !response.contains("PONG") && !response.contains("Authorization"),
        "port {port} answers {response:?}"
    );
    Ok(())
}

/// All that a listener sends after a plaintext request, until it closes the connection.
async fn response_to(
    address: IpAddr,
    port: u16,
    request: impl AsRef<[u8]>,
) -> anyhow::Result<String> {
    let mut connection = open(address, port).await;
    connection.try_send(request).await?;
    Ok(connection.rest().await)
}

async fn open(address: IpAddr, port: u16) -> Connection {
    wait(SOON, &format!("port {port} is reachable"), async || {
        Ok(Connection::open((address, port)).await?)
    })
    .await
}
