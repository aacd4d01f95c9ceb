//! Two Bridges in a row, over TLS to the broker: a stream goes to a webhook, which is the other's HTTP source.

use anyhow::{Context as _, ensure};
use async_nats::jetstream::{self, consumer::pull::OrderedConfig};
use futures::TryStreamExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::Outcome;
use crate::lab::{Lab, NAMESPACE};
use crate::objects::{ACCOUNT, BRIDGE, Objects, SOON, STREAM, USER, condition, wait};
use crate::programs::kubectl;
use crate::world::{World, identities};

const BATCH: u64 = 100;
const CHECKPOINT: &str = "$KV.weir-bridges.lab_out";
const AUTHOR: &str = "--as=author";

struct Rig<'a> {
    world: &'a World,
    lab: Lab<'a>,
    bridges: Objects,
    context: jetstream::Context,
}

pub async fn life_cycle(world: &mut World) -> anyhow::Result<Outcome> {
    kubectl(&["create", "namespace", NAMESPACE]).await?;
    let restricted = "pod-security.kubernetes.io/enforce=restricted";
    kubectl(&["label", "namespace", NAMESPACE, restricted]).await?;
    let lab = Lab::new(world).await?;
    let rig = Rig {
        world,
        bridges: lab.objects(BRIDGE),
        context: jetstream::new(lab.connect().await),
        lab,
    };
    let said = rig.start().await?;
    rig.refusals().await?;
    rig.pause().await?;
    rig.restrict().await?;
    let copies = rig.count().await?;
    rig.delete().await?;
    kubectl(&["delete", "namespace", NAMESPACE, "--wait=false"]).await?;
    Ok(Outcome::Passed(format!(
        "{copies} messages crossed two Bridges through a pause and a restriction; a wrong token healed after: {said}"
    )))
}

fn outbound() -> Value {
    json!({
        "accountRef": {"name": "tests"},
        "source": {"stream": {"name": "SAMPLE"}},
        "sink": {"http": {
            "url": "http://in-bridge.lab.svc:8080/publish/all",
            "authorizationSecretRef": {"name": "caller", "key": "header"},
        }},
    })
}

async fn in_lab(arguments: &[&str]) -> anyhow::Result<String> {
    kubectl(&[arguments, &["--namespace", NAMESPACE]].concat()).await
}

async fn secret(name: &str, entry: &str) -> anyhow::Result<String> {
    in_lab(&["create", "secret", "generic", name, "--from-literal", entry]).await
}

impl Rig<'_> {
    async fn says(&self, name: &str, reason: &str) -> String {
        self.bridges.says(SOON, name, "Ready", reason).await
    }

    async fn change(&self, name: &str, spec: Value) -> anyhow::Result<()> {
        self.bridges.patch(name, json!({ "spec": spec })).await
    }

    async fn pods(&self, bridge: &str) -> anyhow::Result<Vec<Pod>> {
        let pods: Api<Pod> = Api::namespaced(self.world.client.clone(), NAMESPACE);
        let params = ListParams::default().labels(&format!("weir.dev/bridge={bridge}"));
        Ok(pods.list(&params).await?.items)
    }

    async fn stopped(&self, bridge: &str) {
        wait(SOON, "the pod is gone", async || {
            let pods = identities(&self.pods(bridge).await?);
            ensure!(pods.is_empty(), "{pods:?}");
            Ok(())
        })
        .await;
    }

    /// Adds numbered messages; how many there are then.
    async fn publish(&self) -> anyhow::Result<u64> {
        let before = self.lab.messages().await?;
        for number in before + 1..=before + BATCH {
            let sent = self.context.publish("sample", number.to_string().into());
            sent.await?.await?;
        }
        Ok(before + BATCH)
    }

    async fn arrived(&self, last: u64) {
        wait(SOON, &format!("message {last} arrives"), async || {
            let copies = self.context.get_stream("COPIES").await?;
            let found = copies.get_last_raw_message_by_subject("copies.all").await?;
            ensure!(found.payload == last.to_string(), "{:?}", found.payload);
            Ok(())
        })
        .await;
    }

    /// Everything that a Bridge needs comes late or wrong first.
    async fn start(&self) -> anyhow::Result<String> {
        let users = self.lab.objects(USER);
        let account = json!({"name": "tests"});
        let others = json!({"accountRef": account});
        users.create("in-bridge", others).await?;
        let inbound = json!({
            "accountRef": account,
            "source": {"http": {"tokenSecretRef": {"name": "tokens", "key": "list"}}},
            "sink": {"stream": {"name": "COPIES", "subject": "copies.{subject}"}},
        });
        self.bridges.create("in", inbound).await?;
        self.says("in", "Conflict").await;
        let untouched = users.get("in-bridge").await?;
        ensure!(untouched["spec"]["permissions"].is_null(), "{untouched}");
        users.delete("in-bridge").await?;
        self.says("in", "SecretNotFound").await;
        secret("tokens", "list=right").await?;
        let copies = json!({"accountRef": account, "name": "COPIES", "subjects": ["copies.>"], "replicas": 1});
        self.lab.objects(STREAM).create("copies", copies).await?;
        self.bridges.ready(SOON, "in").await;

        let last = self.publish().await?;
        secret("caller", "header=Bearer wrong").await?;
        self.bridges.create("out", outbound()).await?;
        let refused = |bridge: &Value| {
            let error = bridge["status"]["lastError"]["message"].as_str();
            let error = error.filter(|error| error.contains("401"));
            ensure!(condition(bridge, "Ready") == Some("False"), "{bridge}");
            Ok(error.context(bridge["status"].to_string())?.to_owned())
        };
        let said = self.bridges.wait(SOON, "out", "is refused", refused).await;
        let pods = identities(&self.pods("out").await?);
        let right = r#"--patch={"stringData": {"header": "Bearer right"}}"#;
        in_lab(&["patch", "secret", "caller", right]).await?;
        self.arrived(last).await;
        self.bridges.ready(SOON, "out").await;
        let now = identities(&self.pods("out").await?);
        ensure!(now == pods, "a changed Secret restarted the pod");
        let caught_up = |bridge: &Value| {
            let status = &bridge["status"];
            let position = format!("SAMPLE:{last}");
            let is_current = status["position"] == position && status["lag"] == 0;
            ensure!(is_current, "{status}");
            Ok(())
        };
        let shown = self.bridges.wait(SOON, "out", "has caught up", caught_up);
        shown.await;
        let listed = kubectl(&["weir", "status", "-n", NAMESPACE]).await?;
        ensure!(listed.contains("Bridge 2/2"), "{listed}");
        Ok(said)
    }

    /// What an author who may write only Bridges, and read one Secret, can and cannot do.
    async fn refusals(&self) -> anyhow::Result<()> {
        let reader = ["--verb=get", "--resource=secrets", "--resource-name=caller"];
        let writer = ["--verb=*", "--resource=bridges.weir.dev"];
        for (role, rules) in [("reader", &reader[..]), ("writer", &writer)] {
            in_lab(&[&["create", "role", role], rules].concat()).await?;
            let binding = ["create", "rolebinding", role, "--role", role];
            in_lab(&[&binding[..], &["--user=author"]].concat()).await?;
        }
        let attempt = async |spec: Value| {
            let patch = format!("--patch={}", json!({ "spec": spec }));
            let command = ["patch", "bridges.weir.dev/out", "--type=merge", &patch];
            in_lab(&[&command[..], &["--dry-run=server", AUTHOR]].concat()).await
        };
        let webhook = |fields: Value| json!({"sink": {"http": fields}});
        let allowed = async || attempt(webhook(json!({"timeout": "9s"}))).await;
        wait(SOON, "the author may change the Bridge", allowed).await;
        let signed = |name| webhook(json!({"signingSecretRef": {"name": name, "key": "k"}}));
        let other_stream = json!({"source": {"stream": {"name": "OTHER"}}});
        for (spec, reason) in [
            (signed("tokens"), "permission to get that Secret"),
            (json!({"image": "mine"}), "permission to create pods"),
            (other_stream, "are immutable"),
            (webhook(json!({"url": "http://a:b@c"})), "should match"),
        ] {
            let refusal = attempt(spec.clone()).await.err();
            let refusal = refusal.with_context(|| format!("{spec} is accepted"))?;
            ensure!(refusal.to_string().contains(reason), "{refusal}");
        }
        let mut keys = outbound();
        keys["sink"]["http"]["authorizationSecretRef"]["name"] = "bench-keys".into();
        self.bridges.create("keys", keys).await?;
        self.says("keys", "SecretNotAllowed").await;
        ensure!(self.pods("keys").await?.is_empty(), "it has a pod");
        self.bridges.delete("keys").await?;
        self.bridges.gone("keys").await;
        Ok(())
    }

    async fn pause(&self) -> anyhow::Result<()> {
        self.change("out", json!({"paused": true})).await?;
        self.says("out", "Paused").await;
        self.stopped("out").await;
        let last = self.publish().await?;
        self.change("out", json!({"paused": false})).await?;
        self.arrived(last).await;
        Ok(())
    }

    async fn restrict(&self) -> anyhow::Result<()> {
        let only = |pattern: &str| json!({"bridges": {"allowedDestinations": [pattern]}});
        self.lab.change(only("*.lab.svc:443")).await?;
        self.says("out", "DestinationNotAllowed").await;
        self.stopped("out").await;
        let last = self.publish().await?;
        self.lab.change(only("*.lab.svc:8080")).await?;
        self.arrived(last).await;
        Ok(())
    }

    /// Every message arrived in order. A webhook may get one twice.
    async fn count(&self) -> anyhow::Result<u64> {
        let sent = self.lab.messages().await?;
        let copies = self.context.get_stream("COPIES").await?;
        let consumer = copies.create_consumer(OrderedConfig::default()).await?;
        let mut messages = consumer.messages().await?;
        let mut highest = 0;
        while highest < sent {
            let message = tokio::time::timeout(SOON, messages.try_next()).await??;
            let number: u64 = str::from_utf8(&message.context("no more")?.payload)?.parse()?;
            ensure!(number <= highest + 1, "{number} follows {highest}");
            highest = highest.max(number);
        }
        Ok(sent)
    }

    async fn delete(&self) -> anyhow::Result<()> {
        let remains = async || {
            let source = self.context.get_stream("SAMPLE").await?;
            let consumers: Vec<String> = source.consumer_names().try_collect().await?;
            let state = self.context.get_stream("KV_weir-bridges").await?;
            let checkpoint = state.get_last_raw_message_by_subject(CHECKPOINT).await;
            anyhow::Ok((consumers.len(), checkpoint.is_ok()))
        };
        ensure!(remains().await? == (1, true), "the bridge has no state");
        self.bridges.delete("out").await?;
        self.bridges.gone("out").await;
        ensure!(remains().await? == (0, false), "its state remains");
        self.lab.objects(USER).gone("out-bridge").await;

        self.bridges.create("out", outbound()).await?;
        self.bridges.ready(SOON, "out").await;
        self.lab.objects(ACCOUNT).delete("tests").await?;
        self.says("out", "AccountNotFound").await;
        for name in ["out", "in"] {
            self.bridges.delete(name).await?;
            self.bridges.gone(name).await;
        }
        wait(SOON, "the owned objects are gone", async || {
            let kinds = "deployments,services,users.weir.dev";
            let left = in_lab(&["get", kinds, "-l", "weir.dev/bridge", "-o", "name"]).await?;
            ensure!(left.is_empty(), "{left}");
            Ok(())
        })
        .await;
        Ok(())
    }
}
