//! `helm upgrade` from a release, `helm rollback` from half-way, and the upgrade to the end, under load.
//!
//! One Cluster follows the chart's image. Another is pinned to the released image, so its pods must stay.
//! Each upgrade stores the resources as `v1`. Nothing stays installed.

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use super::Outcome;
use super::default_tls::awaits_approval;
use super::install::{STREAM_NAME, SUBJECT, helm_install, helm_install_chart};
use super::routes::{CONDITION, open_brokers};
use crate::lookup;
use crate::objects::{CLUSTER, LATER, Objects, SOON, STREAM, USER, wait};
use crate::programs::{helm, kubectl};
use crate::publishing::{self, Publishing};
use crate::world::{BROKERS, RELEASE, SYSTEM, World, identities, is_ready};

const FOLLOWING: &str = "upgrade";
const PINNED: &str = "upgrade-pinned";
const REPLICAS: usize = 3;
const CLIENT: &str = "clerk";

pub async fn upgraded(world: &mut World) -> anyhow::Result<Outcome> {
    let Some((old, source)) = &world.released else {
        return Ok(Outcome::Skipped(
            "needs a release: name `upgrade`, or set WEIR_RELEASED_IMAGE".to_owned(),
        ));
    };
    let crds = world.path("crds");
    let installed = kubectl(&["get", "--ignore-not-found", "-o", "name", "-f", &crds]).await?;
    ensure!(
        installed.is_empty(),
        "this scenario would delete existing CRDs: {installed}"
    );
    helm_install_chart(&format!("{source}/charts/weir"), old, &[]).await?;
    let (following, pinned) = tokio::try_join!(
        Site::create(world, FOLLOWING, source),
        Site::create(world, PINNED, source)
    )?;
    pinned.change(json!({"image": old})).await?;
    let pinned_pods = identities(&pinned.brokers().await?);

    // Restarting by hand holds the update at exactly one new broker.
    following
        .change(json!({"update": {"strategy": "Manual"}}))
        .await?;
    helm_install(world, &[]).await?;
    following.says("Upgrading", "WaitingForPerson").await;
    kubectl(&["delete", "pod", &format!("{BROKERS}-2"), "-n", FOLLOWING]).await?;
    following.runs(&world.image, 1).await?;
    following.says(CONDITION, "MutualTLS").await;
    pinned.is_enforced().await?;
    awaits_approval(world, PINNED, CLIENT).await?;
    stores(&crds, &["v1"]).await;

    helm(&["rollback", RELEASE, "--namespace", SYSTEM, "--wait"]).await?;
    wait(SOON, "only the released operator runs", async || {
        let operators = world.operators().await?;
        ensure!(operators.iter().all(|pod| has_image(pod, old)), "not yet");
        Ok(())
    })
    .await;
    following
        .change(json!({"update": {"strategy": "Rolling"}}))
        .await?;
    following.runs(old, REPLICAS).await?;
    stores(&crds, &["v1", "v1alpha1"]).await;
    for site in [&following, &pinned] {
        site.is_enforced().await?;
        site.reconciles_changes().await?;
    }

    helm_install(world, &[]).await?;
    following.runs(&world.image, REPLICAS).await?;
    following.is_enforced().await?;
    pinned.is_enforced().await?;
    stores(&crds, &["v1"]).await;
    for namespace in [FOLLOWING, PINNED] {
        awaits_approval(world, namespace, CLIENT).await?;
    }
    let after = identities(&pinned.brokers().await?);
    ensure!(after == pinned_pods, "{pinned_pods:?} became {after:?}");
    let (following, pinned) = tokio::try_join!(following.settle(), pinned.settle())?;

    helm(&["uninstall", RELEASE, "--namespace", SYSTEM, "--wait"]).await?;
    kubectl(&["delete", "--timeout=120s", "-f", &crds]).await?;
    kubectl(&[
        "delete",
        "--timeout=180s",
        "namespace",
        FOLLOWING,
        PINNED,
        SYSTEM,
    ])
    .await?;
    Ok(Outcome::Passed(format!(
        "after an upgrade, a rollback from half-way and another upgrade, resources are stored as v1, old credentials work, and TLS \
         waits for approval; with the new image {following}; pinned to the released image, without a restart, {pinned}"
    )))
}

/// The release's examples in one namespace, with a client that publishes.
struct Site<'a> {
    world: &'a World,
    namespace: &'static str,
    clusters: Objects,
    /// As the released operator issued them.
    credentials: String,
    publishing: Publishing,
}

impl<'a> Site<'a> {
    async fn create(
        world: &'a World,
        namespace: &'static str,
        source: &str,
    ) -> anyhow::Result<Site<'a>> {
        kubectl(&["create", "namespace", namespace]).await?;
        for example in ["cluster", "orders"] {
            let file = format!("{source}/examples/{example}.yaml");
            kubectl(&["apply", "-n", namespace, "-f", &file]).await?;
        }
        let objects = |kind| Objects::new(&world.client, kind, namespace);
        for (kind, name) in [(CLUSTER, BROKERS), (USER, CLIENT), (STREAM, "orders")] {
            objects(kind).ready(LATER, name).await;
        }
        let connect = async || publishing::connect(&world.client, namespace, CLIENT).await;
        let client = wait(SOON, "the client connects", connect).await;
        Ok(Site {
            world,
            namespace,
            clusters: objects(CLUSTER),
            credentials: lookup::credentials(&world.client, namespace, CLIENT).await?,
            publishing: Publishing::start(client, STREAM_NAME, SUBJECT).await?,
        })
    }

    async fn brokers(&self) -> anyhow::Result<Vec<Pod>> {
        self.world.brokers_of(self.namespace, BROKERS).await
    }

    async fn change(&self, spec: Value) -> anyhow::Result<()> {
        self.clusters.patch(BROKERS, json!({"spec": spec})).await
    }

    async fn says(&self, type_: &str, reason: &str) {
        self.clusters.says(LATER, BROKERS, type_, reason).await;
    }

    /// Waits until all brokers are ready and `count` of them run the image. Fails if two were down at once.
    async fn runs(&self, image: &str, count: usize) -> anyhow::Result<()> {
        let mut fewest = REPLICAS;
        wait(LATER, &format!("{count} brokers run {image}"), async || {
            let mut ready = self.brokers().await?;
            ready.retain(is_ready);
            fewest = fewest.min(ready.len());
            let found = ready.iter().filter(|pod| has_image(pod, image)).count();
            ensure!(
                (ready.len(), found) == (REPLICAS, count),
                "{found} of {} ready ones do",
                ready.len()
            );
            Ok(())
        })
        .await;
        ensure!(fewest >= REPLICAS - 1, "only {fewest} brokers were ready");
        Ok(())
    }

    /// The operator applies a change of the Stream, and writes its status.
    async fn reconciles_changes(&self) -> anyhow::Result<()> {
        let streams = Objects::new(&self.world.client, STREAM, self.namespace);
        let change = json!({"spec": {"description": "changed after the rollback"}});
        streams.patch("orders", change).await?;
        streams.ready(SOON, "orders").await;
        Ok(())
    }

    async fn is_enforced(&self) -> anyhow::Result<()> {
        self.says(CONDITION, "MutualTLS").await;
        self.clusters.ready(LATER, BROKERS).await;
        let open = open_brokers(&self.brokers().await?).await?;
        ensure!(
            open == 0,
            "{open} brokers accept a server without credentials"
        );
        Ok(())
    }

    /// Checks the old credentials and every acknowledged message.
    async fn settle(self) -> anyhow::Result<String> {
        let client = &self.world.client;
        Objects::new(client, USER, self.namespace)
            .ready(SOON, CLIENT)
            .await;
        let address = lookup::address(client, self.namespace, BROKERS).await?;
        let options = async_nats::ConnectOptions::with_credentials(&self.credentials)?;
        let connected = options.connect(format!("nats://{address}:4222")).await;
        connected.context("credentials of the release")?;
        let pause = self.publishing.pause(&self.world.machine).await;
        let acked = self.publishing.settle().await;
        Ok(format!(
            "all {acked} acknowledged messages are stored, longest pause {pause}"
        ))
    }
}

/// Waits until every CRD in the directory `crds` lists these stored versions, which must be sorted.
async fn stores(crds: &str, versions: &[&str]) {
    wait(LATER, &format!("the CRDs store {versions:?}"), async || {
        let list: Value =
            serde_json::from_str(&kubectl(&["get", "-o", "json", "-f", crds]).await?)?;
        for definition in list["items"].as_array().context("a list of CRDs")? {
            let stored = definition["status"]["storedVersions"].clone();
            let mut stored: Vec<String> = serde_json::from_value(stored)?;
            stored.sort();
            ensure!(
                stored == versions,
                "{} stores {stored:?}",
                definition["metadata"]["name"]
            );
        }
        Ok(())
    })
    .await;
}

fn has_image(pod: &Pod, image: &str) -> bool {
    let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    containers.any(|container| container.image.as_deref() == Some(image))
}
