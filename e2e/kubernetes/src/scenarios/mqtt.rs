//! The MQTT example, used as docs/develop/mqtt.md describes.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use async_nats::{HeaderMap, jetstream};
use e2e::mqtt::{Client, Connect, Message, Packet, Version};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::Outcome;
use super::site::Site;
use crate::lookup;
use crate::objects::{ACCOUNT, CLUSTER, LATER, SOON, STREAM, USER, wait};
use crate::world::{World, identities};

const NAMESPACE: &str = "devices";
const HOST: &str = "fleet-mqtt.devices.svc";
pub const PORT: u16 = 8883;

/// What a device is given: the entries of its User's Secret.
pub struct Device {
    pub connect: Connect,
    pub address: IpAddr,
    host: String,
    tls: TlsConnector,
}

pub async fn session(world: &mut World) -> anyhow::Result<Outcome> {
    let site = Site::new(world, NAMESPACE, &[]).await?;
    site.certificate("fleet-mqtt-tls", vec![HOST.to_owned()])
        .await?;
    site.apply(&["mqtt"]).await?;
    let accounts = site.objects(ACCOUNT);
    accounts
        .says(SOON, "plant", "MqttAvailable", "LimitsSufficient")
        .await;
    let status = site.objects(CLUSTER).get("fleet").await?["status"].take();
    ensure!(
        status["endpoints"]["mqtt"] == format!("mqtts://{HOST}:{PORT}"),
        "{status}"
    );
    let certificate = &status["certificates"]
        .as_array()
        .context("no certificates")?;
    ensure!(
        certificate
            .iter()
            .any(|it| it["listener"] == "mqtt" && it["notAfter"].is_string()),
        "{status}"
    );

    let device = wait(SOON, "the Secret is complete", async || {
        Device::read(world, NAMESPACE, "fleet", "sensor-1").await
    })
    .await;
    let (mut client, _) = device.open().await;
    ensure!(client.subscribe("commands/1/#", 1).await == 1);
    client.disconnect().await;

    let control = site.connect("control-room").await;
    command(&control, "before").await;
    let state = jetstream::new(control.clone())
        .get_stream("$MQTT_state")
        .await?;
    let cluster = state.cached_info().cluster.clone();
    let leader = cluster
        .and_then(|it| it.leader)
        .context("the stream has no leader")?;
    let pods = identities(&world.brokers_of(NAMESPACE, "fleet").await?);
    site.kubectl(&["delete", "pod", &leader]).await?;
    command(&control, "after").await;
    wait(LATER, "the pod is replaced", async || {
        let now = identities(&world.brokers_of(NAMESPACE, "fleet").await?);
        ensure!(
            now.get(&leader)
                .is_some_and(|id| Some(id) != pods.get(&leader))
        );
        Ok(())
    })
    .await;
    site.objects(CLUSTER).ready(LATER, "fleet").await;

    let (mut client, is_present) = device.open().await;
    ensure!(is_present, "the session is lost");
    ensure!(client.receive().await.text() == "before");
    // A command that was retried may have been stored twice.
    while client.receive().await.text() != "after" {}
    let reading = Message::new("sensors/1/temperature", "21.5", 1);
    wait(SOON, "a reading reaches the stream", async || {
        ensure!(client.publish(reading.clone()).await < 0x80);
        let stream = jetstream::new(control.clone())
            .get_stream("READINGS")
            .await?;
        ensure!(stream.cached_info().state.messages > 0);
        Ok(())
    })
    .await;

    // A client that is dropped while disconnected keeps reconnecting.
    drop((control, state));
    site.objects(USER).delete("sensor-1").await?;
    client.rest().await;
    site.objects(USER).gone("sensor-1").await;
    ensure!(device.try_open().await.is_err(), "a revoked password works");
    let streams = site.objects(STREAM);
    let delete = json!({"spec": {"deletionPolicy": "Delete"}});
    streams.patch("readings", delete).await?;
    streams.ready(SOON, "readings").await;
    accounts
        .patch("plant", json!({"spec": {"deletionPolicy": "Delete"}}))
        .await?;
    for (kind, name) in [
        (USER, "control-room"),
        (STREAM, "readings"),
        (ACCOUNT, "plant"),
    ] {
        site.objects(kind).delete(name).await?;
        site.objects(kind).gone(name).await;
    }
    site.remove().await?;
    Ok(Outcome::Passed(format!(
        "a device with a password resumes its session over TLS after {leader}, which led the sessions, is deleted; deleting its \
         User disconnects it, and the sessions do not hold up the Account's deletion"
    )))
}

/// Publishes with QoS 1 from NATS, until the session store confirms it.
async fn command(client: &async_nats::Client, text: &'static str) {
    let mut headers = HeaderMap::new();
    headers.insert("Nmqtt-Pub", "1");
    headers.insert("Nmqtt-Confirm", "true");
    wait(SOON, "a command is stored", async || {
        Ok(client
            .request_with_headers("commands.1.valve", headers.clone(), text.into())
            .await?)
    })
    .await;
}

impl Device {
    pub async fn read(
        world: &World,
        namespace: &str,
        cluster: &str,
        user: &str,
    ) -> anyhow::Result<Device> {
        let entries = lookup::entries(&world.client, namespace, user).await?;
        let text = |key: &str| lookup::text(&entries, key);
        let service = format!("{cluster}-mqtt");
        let address = lookup::address(&world.client, namespace, &service).await?;
        let host = format!("{service}.{namespace}.svc");
        ensure!(text("mqtt-url")? == format!("mqtts://{host}:{PORT}"));
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(
            text("mqtt-ca.crt")?.as_bytes(),
        )?)?;
        let tls = ClientConfig::builder_with_provider(Arc::new(
            rustls::crypto::aws_lc_rs::default_provider(),
        ));
        let tls = tls
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let connect = Connect::new(Version::V5, user).persistent();
        Ok(Device {
            connect: connect.login(text("username")?, text("password")?),
            address,
            host,
            tls: Arc::new(tls.with_no_client_auth()).into(),
        })
    }

    /// The connection, and whether its session was there.
    pub async fn open(&self) -> (Client, bool) {
        wait(SOON, "the device connects", async || self.try_open().await).await
    }

    async fn try_open(&self) -> anyhow::Result<(Client, bool)> {
        let socket = TcpStream::connect((self.address, PORT)).await?;
        let link = self
            .tls
            .connect(ServerName::try_from(self.host.clone())?, socket)
            .await?;
        let mut client = Client::over(link, self.connect.version);
        client.send(self.connect.encode()).await;
        match client.next().await {
            Some(Packet::ConnAck(answer)) if answer.reason == 0 => {
                Ok((client, answer.session_present))
            }
            other => bail!("CONNECT was answered with {other:?}"),
        }
    }
}
