//! Logins with projected ServiceAccount tokens, through outages, a signing key rotation and the kubelet's token rotation.
//!
//! The clients run here, with the token file that the kubelet writes for a pod. They connect to the broker's pod, because a Service
//! may lose its endpoints while the API server is down.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use e2e::Connection;
use e2e::mqtt::{self, Connect, Version};
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;
use tokio::net::TcpStream;

use super::Outcome;
use crate::lookup;
use crate::objects::{CLUSTER, LATER, Objects, SOON, USER, wait};
use crate::programs::{kubectl, run};
use crate::world::{RELEASE, SYSTEM, World, identities, node_of};

const NAMESPACE: &str = "tokens";
const RIVAL: &str = "tokens-rival";
const CLUSTER_NAME: &str = "main";
/// Of the ServiceAccounts, the Users and the pod.
const NAME: &str = "web";
const AUDIENCE: &str = "weir.dev/tokens/main";
/// The kubelet replaces a token of 10 minutes after 8, when it next syncs the pod.
const TOKEN_ROTATION: Duration = Duration::from_secs(720);

/// The address of the only broker.
struct Broker(String);

pub async fn rotated(world: &mut World) -> anyhow::Result<Outcome> {
    if !world.can_switch_nodes() {
        let why = "the API server's keys can be changed only in the local cluster";
        return Ok(Outcome::Skipped(why.to_owned()));
    }
    let world = &*world;
    let manifest = world.path("e2e/kubernetes/manifests/token-login.yaml");
    kubectl(&["apply", "-f", &manifest]).await?;
    let clusters = Objects::new(&world.client, CLUSTER, NAMESPACE);
    let users = Objects::new(&world.client, USER, NAMESPACE);
    clusters
        .says(LATER, CLUSTER_NAME, "TokenLoginReady", "KeysLoaded")
        .await;
    users.ready(LATER, NAME).await;
    Objects::new(&world.client, USER, RIVAL)
        .ready(SOON, NAME)
        .await;
    let audience = users.get(NAME).await?["status"]["audience"].take();
    ensure!(audience == AUDIENCE, "the User's audience is {audience}");
    let secret = lookup::entries(&world.client, NAMESPACE, NAME).await?;
    ensure!(
        secret.contains_key("url") && !secret.contains_key("user.creds"),
        "the User's Secret has {:?}",
        secret.keys()
    );
    let pods = world.brokers_of(NAMESPACE, CLUSTER_NAME).await?;
    let status = pods.first().and_then(|pod| pod.status.as_ref());
    let broker = Broker(
        status
            .and_then(|it| it.pod_ip.clone())
            .context("no broker")?,
    );
    let file = wait(SOON, "the pod has a node", async || {
        TokenFile::find(world).await
    })
    .await;

    let first = wait(SOON, "the pod has a token", async || file.read().await).await;
    let mut session = broker
        .login(&first)
        .await?
        .context("the pod's token is refused")?;
    ensure!(
        allowed(&mut session).await? == ["orders.new", "orders.old"],
        "the pod has other permissions"
    );
    wait(SOON, "an MQTT client logs in", async || {
        broker.mqtt_login(&first).await
    })
    .await;
    let of_rival = request_token(RIVAL, AUDIENCE).await?;
    let mut rival = broker
        .login(&of_rival)
        .await?
        .context("the rival is refused")?;
    ensure!(
        allowed(&mut rival).await? == ["rival.a"],
        "the rival has other permissions"
    );
    let misdirected = request_token(NAMESPACE, "weir.dev/tokens/other").await?;
    ensure!(
        broker.login(&misdirected).await?.is_none(),
        "another audience is accepted"
    );

    let of_old_key = request_token(NAMESPACE, AUDIENCE).await?;
    // The pod's first token expires during the rotation.
    let mut session = broker
        .login(&of_old_key)
        .await?
        .context("the requested token is refused")?;
    scale_operator(world, 0).await?;
    signing_key(world, "stop").await?;
    let during_outage = broker.login(&of_old_key).await;
    signing_key(world, "rotate").await?;
    scale_operator(world, 1).await?;
    ensure!(
        during_outage?.is_some(),
        "a login failed without the operator and the API server"
    );
    // Its token must outlast the old key.
    kubectl(&[
        "-n",
        "kube-system",
        "rollout",
        "restart",
        "deployment/coredns",
    ])
    .await?;
    let of_new_key = request_token(NAMESPACE, AUDIENCE).await?;
    wait(LATER, "the new signing key is accepted", async || {
        allowed(&mut session).await?;
        broker.login(&of_new_key).await?.context("it is refused")
    })
    .await;
    ensure!(
        broker.login(&of_old_key).await?.is_some(),
        "the old key is refused early"
    );

    // The header of a token names its key.
    let header = |token: &str| token.split('.').next().map(str::to_owned);
    ensure!(
        header(&of_new_key) != header(&first),
        "the signing key has not changed"
    );
    let second = e2e::within(
        TOKEN_ROTATION,
        Duration::from_secs(5),
        "the kubelet replaces the token",
        async || {
            allowed(&mut session).await?;
            let token = file.read().await?;
            ensure!(
                header(&token) == header(&of_new_key),
                "it is of the old key"
            );
            Ok(token)
        },
    )
    .await;
    let mut of_retired_key = session;
    let mut session = broker
        .login(&second)
        .await?
        .context("the pod's new token is refused")?;
    signing_key(world, "retire").await?;
    wait(LATER, "the old signing key is refused", async || {
        allowed(&mut session).await?;
        ensure!(broker.login(&of_old_key).await?.is_none(), "it is accepted");
        Ok(())
    })
    .await;
    disconnected(&mut of_retired_key, "retirement").await;
    allowed(&mut session)
        .await
        .context("a connection of the new key did not outlast the old key")?;

    let narrower = json!({"spec": {"permissions": {"publish": {"allow": ["orders.new"]}}}});
    wait(SOON, "the User is changed", async || {
        users.patch(NAME, narrower.clone()).await
    })
    .await;
    disconnected(&mut session, "narrowing").await;
    let mut session = broker
        .login(&second)
        .await?
        .context("the narrowed User is refused")?;
    ensure!(
        allowed(&mut session).await? == ["orders.new"],
        "the User is not narrowed"
    );
    users.delete(NAME).await?;
    disconnected(&mut session, "deletion").await;
    ensure!(
        broker.login(&second).await?.is_none(),
        "the deleted User is accepted"
    );

    // The API server has restarted twice, which failed each of the operator's watches.
    let change = json!({"spec": {"limits": {"maxConnections": 999}}});
    clusters.patch(CLUSTER_NAME, change).await?;
    clusters.ready(SOON, CLUSTER_NAME).await;

    let now = world.brokers_of(NAMESPACE, CLUSTER_NAME).await?;
    ensure!(
        identities(&now) == identities(&pods),
        "the broker was replaced"
    );
    check_log(&[first, second, of_rival, misdirected, of_old_key, of_new_key]).await?;
    kubectl(&["delete", "namespace", RIVAL, NAMESPACE, "--wait=false"]).await?;
    Ok(Outcome::Passed(
        "a projected token logs in over NATS and MQTT, also without operator and API server; a connection outlasts a new signing \
         key and a new token; retiring its key, narrowing the User and deleting it disconnect"
            .to_owned(),
    ))
}

impl Broker {
    /// `None` if the token is refused. Any other failure is an error.
    async fn login(&self, token: &str) -> anyhow::Result<Option<Connection>> {
        let mut connection = Connection::open((self.0.as_str(), 4222)).await?;
        connection.info().await;
        let fields = json!({"verbose": false, "auth_token": token});
        match connection.exchange(&format!("CONNECT {fields}\r\n")).await {
            Ok(_) => Ok(Some(connection)),
            Err(closed) if closed.errors.concat().contains("Authorization Violation") => Ok(None),
            Err(closed) => bail!(closed),
        }
    }

    async fn mqtt_login(&self, token: &str) -> anyhow::Result<()> {
        let socket = TcpStream::connect((self.0.as_str(), 1883)).await?;
        let mut client = mqtt::Client::over(socket, Version::V5);
        let connect = Connect::new(Version::V5, "device").login("any", token);
        client.send(connect.encode()).await;
        match client.next().await {
            Some(mqtt::Packet::ConnAck(answer)) if answer.reason == 0 => Ok(()),
            other => bail!("{other:?}"),
        }
    }
}

/// The subjects that a connection may publish to. It also answers the broker's pings, which keeps the connection open.
async fn allowed(connection: &mut Connection) -> anyhow::Result<Vec<&'static str>> {
    let mut allowed = Vec::new();
    for subject in ["orders.new", "orders.old", "rival.a"] {
        let output = connection
            .exchange(&format!("PUB {subject} 0\r\n\r\n"))
            .await?;
        allowed.extend(output.errors.is_empty().then_some(subject));
    }
    Ok(allowed)
}

async fn disconnected(connection: &mut Connection, after: &str) {
    wait(SOON, &format!("the {after} disconnects"), async || {
        let closed = connection.exchange("").await.err().context("it is open")?;
        Ok(closed)
    })
    .await;
}

/// The pod's projected token, on its node.
struct TokenFile {
    node_script: String,
    node: String,
    path: String,
}

impl TokenFile {
    async fn find(world: &World) -> anyhow::Result<TokenFile> {
        let pod = kube::Api::<Pod>::namespaced(world.client.clone(), NAMESPACE)
            .get(NAME)
            .await?;
        let node = node_of(&pod)?.trim_start_matches('n').to_owned();
        let uid = pod.metadata.uid.context("the pod has no uid")?;
        Ok(TokenFile {
            node_script: world.path("e2e/kubernetes/node"),
            node,
            path: format!("/var/lib/kubelet/pods/{uid}/volumes/kubernetes.io~projected/weir/token"),
        })
    }

    async fn read(&self) -> anyhow::Result<String> {
        run(&self.node_script, &["run", &self.node, "cat", &self.path]).await
    }
}

/// A token of an hour, signed with the API server's present key.
async fn request_token(namespace: &str, audience: &str) -> anyhow::Result<String> {
    kubectl(&[
        "-n",
        namespace,
        "create",
        "token",
        NAME,
        "--audience",
        audience,
        "--duration=1h",
    ])
    .await
}

async fn signing_key(world: &World, action: &str) -> anyhow::Result<String> {
    run(world.path("e2e/kubernetes/signing-key"), &[action]).await
}

async fn scale_operator(world: &World, replicas: usize) -> anyhow::Result<()> {
    let count = format!("--replicas={replicas}");
    kubectl(&["-n", SYSTEM, "scale", "deployment", RELEASE, &count]).await?;
    wait(LATER, &format!("{replicas} operators exist"), async || {
        let found = world.operators().await?.len();
        ensure!(found == replicas, "{found} do");
        Ok(())
    })
    .await;
    Ok(())
}

/// The log explains each refusal, and holds none of the tokens.
async fn check_log(tokens: &[String]) -> anyhow::Result<()> {
    let log = kubectl(&["-n", NAMESPACE, "logs", "main-0"]).await?;
    for reason in [
        "is not accepted for this issuer",
        "has no key",
        "no user matches",
    ] {
        ensure!(log.contains(reason), "the log lacks {reason:?}");
    }
    for token in tokens {
        let signature = token.rsplit('.').next().unwrap_or_default();
        ensure!(!log.contains(signature), "a token is in the log");
    }
    Ok(())
}
