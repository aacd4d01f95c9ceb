//! `helm upgrade` from a release, `helm rollback` from half-way, and the upgrade to the end, under load.
//!
//! One Cluster follows the chart's image. Another is pinned to the released image, so its pods must stay. If the release has
//! plaintext routes, it moves to mutual TLS and back by reloads alone. Nothing stays installed.

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use super::Outcome;
use super::install::{STREAM_NAME, SUBJECT, helm_install, helm_install_chart};
use super::routes::{CONDITION, open_brokers};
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
    let had_plaintext_routes = open_brokers(&following.brokers().await?).await? > 0;

    // Restarting by hand holds the update at exactly one new broker.
    following
        .change(json!({"update": {"strategy": "Manual"}}))
        .await?;
    helm_install(world, &[]).await?;
    following.says("Upgrading", "WaitingForPerson").await;
    kubectl(&["delete", "pod", &format!("{BROKERS}-2"), "-n", FOLLOWING]).await?;
    following.runs(&world.image, 1).await?;
    let routes = match had_plaintext_routes {
        true => "MigrationPending",
        false => "MutualTLS",
    };
    following.says(CONDITION, routes).await;
    pinned.is_enforced().await?;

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
    for site in [&following, &pinned] {
        match had_plaintext_routes {
            true => site.is_plaintext().await,
            false => site.is_enforced().await?,
        }
    }

    helm_install(world, &[]).await?;
    following.runs(&world.image, REPLICAS).await?;
    following.is_enforced().await?;
    pinned.is_enforced().await?;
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
        "after an upgrade, a rollback from half-way and another upgrade, routes require mutual TLS and old credentials work; \
         with the new image {following}; pinned to the released image, without a restart, {pinned}"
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
        let connect = async || publishing::connect(&world.client, namespace, BROKERS, CLIENT).await;
        let client = wait(SOON, "the client connects", connect).await;
        Ok(Site {
            world,
            namespace,
            clusters: objects(CLUSTER),
            credentials: publishing::credentials(&world.client, namespace, CLIENT).await?,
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

    async fn is_plaintext(&self) {
        wait(LATER, "routes are as the release has them", async || {
            let open = open_brokers(&self.brokers().await?).await?;
            ensure!(open == REPLICAS, "{open} brokers accept plaintext");
            Ok(())
        })
        .await;
        self.clusters.ready(LATER, BROKERS).await;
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
        let address = publishing::address(client, self.namespace, BROKERS).await?;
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

fn has_image(pod: &Pod, image: &str) -> bool {
    let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    containers.any(|container| container.image.as_deref() == Some(image))
}
