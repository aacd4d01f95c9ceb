//! The examples of leafnodes and gateways, used as docs/multi-site/edge.md describes.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_nats::jetstream::{self, message::PublishMessage};
use futures::StreamExt;
use serde_json::{Value, json};

use super::Outcome;
use super::default_tls::is_encrypted;
use super::site::Site;
use crate::endpoint::{AUTHORITY, Endpoint};
use crate::lookup;
use crate::objects::{CLUSTER, LATER, SOON, STREAM, USER, wait};
use crate::publishing;
use crate::world::{World, identities};

const LINKS: &str = "LinksConnected";

pub async fn edge(world: &mut World) -> anyhow::Result<Outcome> {
    let site = Site::new(world, "edge", &["hub", "edge"]).await?;
    site.linked("store-1").await;
    is_encrypted(&site.objects(CLUSTER), "hub").await?;
    let pods = identities(&world.brokers_of(site.namespace, "store-1").await?);
    let till = site.connect("till").await;
    let office = site.connect("office").await;
    publish(&till, "sales.store-1.cash", 1..=20).await;
    holds(&office, "ALL_SALES", 20).await?;

    // An ordinary User is refused as a leafnode, which also takes the link down.
    let clusters = site.objects(CLUSTER);
    let mut remotes = clusters.get("store-1").await?["spec"]["leafnodeRemotes"].take();
    let granted = json!({"leafnodeRemotes": remotes.clone()});
    remotes[0]["credentialsSecretName"] = json!("office");
    site.change("store-1", json!({"leafnodeRemotes": remotes}))
        .await?;
    let refusal = clusters.says(SOON, "store-1", LINKS, "Disconnected").await;
    ensure!(refusal.contains("LEAFNODE"), "{refusal}");
    clusters.ready(SOON, "store-1").await;
    publish(&till, "sales.store-1.cash", 21..=40).await;
    holds(&office, "ALL_SALES", 20).await?;
    site.change("store-1", granted).await?;
    site.linked("store-1").await;
    holds(&office, "ALL_SALES", 40).await?;

    // Without an overlap, deleting the Secret revokes the credentials that the link is using.
    let users = site.objects(USER);
    let no_overlap = json!({"spec": {"rotationOverlap": "0s"}});
    users.patch("store-1-link", no_overlap).await?;
    users.ready(SOON, "store-1-link").await;
    let old_key = users.get("store-1-link").await?["status"]["publicKey"].take();
    site.kubectl(&["delete", "secret", "store-1-link"]).await?;
    let is_rotated = |user: &Value| {
        let key = &user["status"]["publicKey"];
        ensure!(key.is_string() && *key != old_key, "{key}");
        Ok(())
    };
    users
        .wait(SOON, "store-1-link", "is rotated", is_rotated)
        .await;
    users.ready(SOON, "store-1-link").await;
    publish(&till, "sales.store-1.cash", 41..=60).await;
    holds(&office, "ALL_SALES", 60).await?;
    site.linked("store-1").await;
    let after = identities(&world.brokers_of(site.namespace, "store-1").await?);
    ensure!(after == pods, "the edge broker was restarted");
    site.remove().await?;
    Ok(Outcome::Passed(format!(
        "60 sales reach the hub once and in order, across an outage and a rotation, without a restart; the outage read: {refusal}"
    )))
}

async fn with_standby<'a>(world: &'a World, namespace: &'static str) -> anyhow::Result<Site<'a>> {
    let site = Site::new(world, namespace, &[]).await?;
    site.create(&["hub", "standby"]).await?;
    // Its source is in edge.yaml, so it would never be ready.
    site.objects(STREAM).delete("all-sales").await?;
    site.objects(STREAM).gone("all-sales").await;
    site.all_ready().await?;
    site.linked("standby").await;
    Ok(site)
}

pub async fn standby(world: &mut World) -> anyhow::Result<Outcome> {
    let site = with_standby(world, "standby").await?;
    let primary = site.connect("office").await;
    let standby = site.connect("standby-office").await;
    publish(&primary, "payments.card", 1..=20).await;
    holds(&standby, "PAYMENTS", 20).await?;
    // A client that is dropped while disconnected keeps reconnecting.
    drop(primary);

    site.change("hub", json!({"hibernated": true})).await?;
    let clusters = site.objects(CLUSTER);
    let outage = clusters.says(SOON, "standby", LINKS, "Disconnected").await;
    site.promote().await?;
    // The first is a retry of what the primary acknowledged.
    publish(&standby, "payments.card", 20..=40).await;
    holds(&standby, "PAYMENTS", 40).await?;
    clusters.ready(LATER, "standby").await;
    site.remove().await?;
    Ok(Outcome::Passed(format!(
        "the promoted mirror continues at sequence 21 and drops a retry; the loss of the primary read: {outage}"
    )))
}

pub async fn switchover(world: &mut World) -> anyhow::Result<Outcome> {
    let site = with_standby(world, "switchover").await?;
    let primary = site.connect("office").await;
    let standby = site.connect("standby-office").await;
    publish(&primary, "payments.card", 1..=20).await;
    holds(&standby, "PAYMENTS", 20).await?;
    site.promote().await?;
    publish(&standby, "payments.card", 21..=40).await;
    holds(&standby, "PAYMENTS", 40).await?;
    holds(&primary, "PAYMENTS", 20).await?;
    site.remove().await?;
    Ok(Outcome::Passed(
        "after the promotion only the standby stores its publishes, although the primary runs"
            .to_owned(),
    ))
}

pub async fn gateway(world: &mut World) -> anyhow::Result<Outcome> {
    let site = Site::new(world, "regions", &["gateways"]).await?;
    for region in ["east", "west"] {
        site.linked(region).await;
        is_encrypted(&site.objects(CLUSTER), region).await?;
    }
    site.crosses_regions().await?;

    // One Secret for both regions.
    let hosts = ["east", "west"].map(|region| {
        let brokers = format!("*.{region}-servers.{}.svc", site.namespace);
        [format!("{region}-gateway"), brokers]
    });
    site.certificate("gateway-tls", hosts.concat()).await?;
    let tls = json!({"gateway": {"tls": {"secretName": "gateway-tls"}}});
    for region in ["east", "west"] {
        site.change(region, tls.clone()).await?;
    }
    for region in ["east", "west"] {
        site.objects(CLUSTER).ready(LATER, region).await;
    }
    for region in ["east", "west"] {
        site.linked(region).await;
    }
    site.crosses_regions().await?;
    site.remove().await?;
    Ok(Outcome::Passed(
        "a User of east connects to west, and messages cross the gateway with the default TLS and after a change to the user's certificate"
            .to_owned(),
    ))
}

impl Site<'_> {
    /// The manual's steps, without a pause between them.
    async fn promote(&self) -> anyhow::Result<()> {
        self.change("standby", json!({"leafnodeRemotes": null}))
            .await?;
        let applied = [
            "wait",
            "--for=condition=ConfigApplied",
            "--timeout=5m",
            "cluster.weir.dev/standby",
        ];
        self.kubectl(&applied).await?;
        let streams = self.objects(STREAM);
        let promotion = json!({"spec": {"mirror": null, "subjects": ["payments.>"]}});
        streams.patch("standby-payments", promotion).await?;
        streams.ready(SOON, "standby-payments").await;
        Ok(())
    }

    async fn linked(&self, cluster: &str) {
        let clusters = self.objects(CLUSTER);
        clusters.says(SOON, cluster, LINKS, "Connected").await;
    }

    /// The Secret of a User of east lacks the URL of west, but its CA verifies both.
    async fn connect_to_west(&self, user: &str) -> anyhow::Result<async_nats::Client> {
        let client = &self.world.client;
        let authority = lookup::entry(client, self.namespace, user, AUTHORITY).await?;
        let host = format!("west.{}.svc", self.namespace);
        let west = Endpoint::new(client, &host, Some(authority.as_str())).await?;
        let connecting =
            async || publishing::connect_with(client, self.namespace, user, |_| west.clone()).await;
        Ok(wait(SOON, &format!("{user} connects to west"), connecting).await)
    }

    async fn crosses_regions(&self) -> anyhow::Result<()> {
        let east = self.connect("traveller").await;
        let west = self.connect_to_west("traveller").await?;
        for (from, to) in [(&east, &west), (&west, &east)] {
            let subject = to.new_inbox();
            let mut subscriber = to.subscribe(subject.clone()).await?;
            wait(SOON, "a message crosses the gateway", async || {
                from.publish(subject.clone(), "hello".into()).await?;
                let message = tokio::time::timeout(Duration::from_secs(1), subscriber.next());
                message.await?.context("the subscription ended")
            })
            .await;
        }
        Ok(())
    }
}

/// Publishes each number, with itself as its message id, until it is acknowledged.
async fn publish(client: &async_nats::Client, subject: &'static str, numbers: RangeInclusive<u64>) {
    let context = jetstream::new(client.clone());
    for number in numbers.map(|number| number.to_string()) {
        wait(SOON, "a publish is acknowledged", async || {
            let message = PublishMessage::build().message_id(&number);
            let message = message.payload(number.clone().into());
            Ok(context.send_publish(subject, message).await?.await?)
        })
        .await;
    }
}

/// Waits until a stream holds exactly the numbers up to `count`, each at its sequence.
async fn holds(client: &async_nats::Client, name: &str, count: u64) -> anyhow::Result<()> {
    let context = jetstream::new(client.clone());
    let stream = wait(SOON, &format!("{name} has {count} messages"), async || {
        let stream = context.get_stream(name).await?;
        let info = stream.cached_info();
        ensure!(info.state.messages == count, "{info:?}");
        Ok(stream)
    })
    .await;
    for sequence in 1..=count {
        let payload = stream.get_raw_message(sequence).await?.payload;
        ensure!(
            payload == sequence.to_string(),
            "{name} has {payload:?} at sequence {sequence}"
        );
    }
    Ok(())
}
