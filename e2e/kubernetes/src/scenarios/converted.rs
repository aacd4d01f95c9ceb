//! From the NATS chart and NACK: `weir convert`, an application's old password, and the console.

use std::io::Write as _;
use std::process::Command;

use anyhow::{Context as _, ensure};
use async_nats::connection::State;
use async_nats::{ConnectErrorKind, ConnectOptions};
use serde_json::{Value, json};

use super::Outcome;
use crate::lookup;
use crate::objects::{CLUSTER, LATER, Objects, SOON, STREAM, wait};
use crate::programs::kubectl;
use crate::world::World;

const NAMESPACE: &str = "converted";
const NAME: &str = "main";
const OLD: &str = "
config:
  jetstream: {enabled: true, fileStore: {pvc: {size: 1Gi}}}
  merge: {authorization: {user: app, password: first}}
---
apiVersion: jetstream.nats.io/v1beta2
kind: Stream
metadata: {name: orders}
spec: {name: ORDERS, subjects: [orders.>], storage: file}
";
/// Managed as on somebody else's servers.
const EXTERNAL: &str = "
apiVersion: jetstream.nats.io/v1beta2
kind: Stream
metadata: {name: external}
spec: {name: EXTERNAL, storage: file, servers: ['nats://app:first@main.converted.svc:4222']}
";

pub async fn moved_in(world: &mut World) -> anyhow::Result<Outcome> {
    kubectl(&["create", "namespace", NAMESPACE]).await?;
    let samples = std::fs::read_to_string(world.path("e2e/tests/e2e/convert/values.yaml"))?
        + "---\n"
        + &std::fs::read_to_string(world.path("e2e/tests/e2e/convert/nack.yaml"))?;
    for flags in [&[][..], &["--keep-servers"]] {
        apply(&samples, flags, "--dry-run=server").await?;
    }
    apply(OLD, &[], "--dry-run=none").await?;
    apply(EXTERNAL, &["--keep-servers"], "--dry-run=none").await?;
    let clusters = Objects::new(&world.client, CLUSTER, NAMESPACE);
    clusters
        .says(LATER, NAME, "LoginsResolved", "Resolved")
        .await;
    let streams = Objects::new(&world.client, STREAM, NAMESPACE);
    for name in ["orders", "external"] {
        streams.ready(LATER, name).await;
    }

    let url = format!(
        "nats://{}:4222",
        lookup::address(&world.client, NAMESPACE, NAME).await?
    );
    let login = |password: &str| {
        ConnectOptions::with_user_and_password("app".into(), password.into()).connect(&url)
    };
    let first = wait(SOON, "the old password works", async || {
        Ok(login("first").await?)
    })
    .await;
    let context = async_nats::jetstream::new(first.clone());
    context
        .publish("orders.placed", "order".into())
        .await?
        .await?;
    let change = json!({"stringData": {"app": "second"}}).to_string();
    kubectl(&[
        "patch",
        "-n",
        NAMESPACE,
        "secret",
        "main-logins",
        "-p",
        &change,
    ])
    .await?;
    wait(LATER, "the new password replaces the old", async || {
        login("second").await?;
        ensure!(
            first.connection_state() != State::Connected,
            "the old client is connected"
        );
        let refusal = login("first")
            .await
            .err()
            .context("the old password works")?;
        ensure!(
            refusal.kind() == ConnectErrorKind::AuthorizationViolation,
            "{refusal}"
        );
        Ok(())
    })
    .await;
    streams.delete("external").await?;

    let console = Console::start().await?;
    console.shows_all().await;
    kubectl(&["delete", "-n", NAMESPACE, "pod", "main-0"]).await?;
    console.shows_all().await;
    console.stop().await;
    encrypt(&clusters).await?;
    wait(LATER, "the User's Secret has the CA", async || {
        let entries = lookup::entries(&world.client, NAMESPACE, "default-app").await?;
        entries.get("ca.crt").map(drop).context("not yet")
    })
    .await;
    let console = wait(LATER, "the console starts with TLS", Console::start).await;
    console.shows_all().await;
    console.stop().await;
    kubectl(&["delete", "namespace", NAMESPACE, "--wait=false"]).await?;
    Ok(Outcome::Passed(
        "converted values and NACK resources apply; an application and a connection log in with the old password, and a new one \
         replaces it; the console shows servers and messages, after a restart of the pod and over TLS too"
            .to_owned(),
    ))
}

fn file_with(text: &str) -> anyhow::Result<(tempfile::NamedTempFile, String)> {
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(text.as_bytes())?;
    let path = file.path().display().to_string();
    Ok((file, path))
}

async fn apply(old: &str, flags: &[&str], mode: &str) -> anyhow::Result<()> {
    let (_old, path) = file_with(old)?;
    let converted =
        kubectl(&[&["weir", "convert", "-n", NAMESPACE, &path], flags].concat()).await?;
    let (_new, path) = file_with(&converted)?;
    kubectl(&["apply", mode, "-f", &path]).await.map(drop)
}

/// With a certificate for the Service's name only, not for the address of a port forward.
async fn encrypt(clusters: &Objects) -> anyhow::Result<()> {
    let mut authority = rcgen::CertificateParams::default();
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    authority
        .distinguished_name
        .push(rcgen::DnType::CommonName, "authority");
    let authority = rcgen::CertifiedIssuer::self_signed(authority, rcgen::KeyPair::generate()?)?;
    let names = [
        format!("{NAME}.{NAMESPACE}.svc"),
        format!("*.{NAME}-servers.{NAMESPACE}.svc"),
    ];
    let key = rcgen::KeyPair::generate()?;
    let certificate = rcgen::CertificateParams::new(names)?.signed_by(&key, &authority)?;
    let entries = json!({"ca.crt": authority.pem(), "tls.crt": certificate.pem(), "tls.key": key.serialize_pem()});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "tls"}, "stringData": entries});
    let (_file, path) = file_with(&secret.to_string())?;
    kubectl(&["apply", "-n", NAMESPACE, "-f", &path]).await?;
    let listeners = json!({"client": {"plaintext": null, "tls": {"secretName": "tls"}}});
    clusters
        .patch(NAME, json!({"spec": {"listeners": listeners}}))
        .await?;
    clusters.ready(LATER, NAME).await;
    Ok(())
}

struct Console(e2e::Console);

impl Console {
    async fn start() -> anyhow::Result<Console> {
        let mut command = Command::new("kubectl");
        command.args(["weir", "console", "-n", NAMESPACE]);
        let console = e2e::Console::start(&mut command).await;
        console.map(Console).context("the console did not start")
    }

    async fn stop(self) {
        self.0.process.stop().await;
    }

    async fn get(&self, route: &str) -> anyhow::Result<Value> {
        let e2e::Console { address, token, .. } = &self.0;
        let request = format!(
            "GET /api/{route} HTTP/1.0\r\nhost: {address}\r\nauthorization: Bearer {token}\r\n\r\n"
        );
        let response = e2e::http::send(address, &request).await?;
        Ok(serde_json::from_str(&response.body)?)
    }

    async fn shows_all(&self) {
        wait(
            LATER,
            "the console shows the server and the message",
            async || {
                let servers = self.get("servers").await?;
                ensure!(servers["servers"][0]["name"] == "main-0", "{servers}");
                let page = self
                    .get("messages?account=default+(default-app)&stream=ORDERS")
                    .await?;
                ensure!(page["rows"][0]["subject"] == "orders.placed", "{page}");
                let open = self
                    .get("connections?account=default+(default-app)")
                    .await?;
                ensure!(open["rows"][0]["server"] == "main-0", "{open}");
                Ok(())
            },
        )
        .await;
    }
}
