//! A Cluster follows the chart only on approval, and keeps the way back. Another default image stands for a new release.

use anyhow::{Context as _, ensure};
use serde_json::json;

use super::Outcome;
use super::install::helm_install;
use crate::objects::{CLUSTER, LATER, SOON, wait};
use crate::place::Place;
use crate::programs::kubectl;
use crate::world::{BROKERS, World, identities};

const NAMESPACE: &str = "following";

pub async fn on_approval(world: &mut World) -> anyhow::Result<Outcome> {
    let world = &*world;
    let place = Place::create(world, NAMESPACE).await?;
    let clusters = place.objects(CLUSTER);
    let spec = json!({"replicas": 1, "storage": {"size": "1Gi"}, "update": {"keepRollback": true}});
    clusters.create(BROKERS, spec).await?;
    clusters.ready(LATER, BROKERS).await;
    let before = identities(&world.brokers_of(NAMESPACE, BROKERS).await?);

    let next = &world.next_image;
    let values = format!("replicas=1,followOperator=OnApproval,brokerImage={next}");
    helm_install(world, &["--set", &values]).await?;
    let said = clusters
        .says(LATER, BROKERS, "Ready", "WaitingForApproval")
        .await;
    let waiting = identities(&world.brokers_of(NAMESPACE, BROKERS).await?);
    ensure!(waiting == before, "{before:?} became {waiting:?}");
    place.kubectl(&format!("delete pod {BROKERS}-0")).await?;
    runs(world, &world.image).await;

    let command = said.split('`').nth(1).context("it names no command")?;
    kubectl(&Vec::from_iter(command.split(' ').skip(1))).await?;
    runs(world, next).await;
    clusters.says(LATER, BROKERS, "Ready", "Ready").await;

    let held = metric(world, "weir_feature_level").await?;
    let highest = metric(world, "weir_feature_level_supported").await?;
    let cluster = clusters.get(BROKERS).await?;
    let status = &cluster["status"];
    ensure!(
        held < highest && status["heldFeatureLevel"] == held,
        "level {held} of {highest}: {status}"
    );
    let upgraded = identities(&world.brokers_of(NAMESPACE, BROKERS).await?);
    let release = json!({"spec": {"update": {"keepRollback": null}}});
    clusters.patch(BROKERS, release).await?;
    wait(SOON, "the level rises", async || {
        let level = metric(world, "weir_feature_level").await?;
        ensure!(level == highest, "it is {level}");
        Ok(())
    })
    .await;
    let after = identities(&world.brokers_of(NAMESPACE, BROKERS).await?);
    ensure!(after == upgraded, "{upgraded:?} became {after:?}");

    kubectl(&["delete", "namespace", NAMESPACE, "--timeout=180s"]).await?;
    helm_install(world, &["--set", "replicas=1"]).await?;
    Ok(Outcome::Passed(format!(
        "even a new pod keeps its image until `{command}`; level {held} is held until the field is removed, and then rises \
         without a restart"
    )))
}

/// Waits until the broker's pod has this image.
async fn runs(world: &World, image: &str) {
    wait(LATER, &format!("the broker runs {image}"), async || {
        let brokers = world.brokers_of(NAMESPACE, BROKERS).await?;
        let pod = brokers.first().and_then(|it| it.spec.as_ref());
        let found = pod.and_then(|it| it.containers.first()?.image.as_deref());
        ensure!(found == Some(image), "it runs {found:?}");
        Ok(())
    })
    .await;
}

async fn metric(world: &World, name: &str) -> anyhow::Result<u32> {
    let pod = format!("{BROKERS}-0");
    let page = world.broker_page(NAMESPACE, &pod, "metrics").await?;
    let mut samples = page.lines().filter_map(|line| line.split_once(' '));
    let sample = samples.find(|(found, _)| *found == name);
    let (_, value) = sample.with_context(|| format!("there is no {name}"))?;
    Ok(value.parse()?)
}
