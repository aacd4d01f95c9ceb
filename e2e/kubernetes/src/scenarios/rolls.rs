//! Brokers are restarted one after the other while a client publishes.

use anyhow::{bail, ensure};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::Api;
use kube::api::{DeleteParams, ListParams};
use serde_json::{Value, json};

use super::switches::reconciliations;
use super::{Outcome, placement};
use crate::endpoint::Endpoint;
use crate::objects::{CLUSTER, LATER, SOON, wait};
use crate::programs::kubectl;
use crate::publishing::{self, Pause};
use crate::world::{BROKERS, NAMESPACE, SYSTEM, World, is_ready, name_of};

/// Times that the operator looks at a Cluster that is stuck: each time it could do the wrong thing.
const LOOKS: u64 = 3;

/// An image that nobody has stops the roll at its first broker; one that is there, and settings that are read at the start
/// only, reach all.
pub async fn image(world: &mut World) -> anyhow::Result<Outcome> {
    let (stuck, refusal, pause) = stuck(world).await?;
    let before = world.broker_identities().await?;
    let next = world.next_image.clone();
    let mut spec = json!({"image": next, "listeners": {"websocket": {}}});
    if placement::has_zones(world).await? {
        spec["jetstream"] = json!({"uniqueTag": placement::UNIQUE_TAG});
    }
    let rolled = rolled(world, json!({ "spec": spec }), async |world| {
        let now = world.broker_identities().await?;
        let is_other = now.get(&stuck) != before.get(&stuck);
        ensure!(is_other, "another one was restarted before {stuck}");
        Ok(())
    })
    .await?;
    for pod in world.brokers().await? {
        let spec = pod.spec.as_ref();
        let image = spec.and_then(|spec| spec.containers.first()?.image.as_deref());
        ensure!(
            image == Some(next.as_str()),
            "{} runs {image:?}",
            name_of(&pod)
        );
    }
    let connecting = async || {
        publishing::connect_with(&world.client, NAMESPACE, "clerk", Endpoint::websocket).await
    };
    let client = wait(SOON, "WebSocket clients are let in", connecting).await;
    client.flush().await?;
    Ok(Outcome::Passed(format!(
        "with an image that nobody has, {stuck} alone is stopped (longest pause {pause}), and people are told: {refusal}; with the right one {rolled}"
    )))
}

/// Asks for an image that is not there: the broker that was to run it first, what people are told, and the longest pause.
async fn stuck(world: &World) -> anyhow::Result<(String, String, Pause)> {
    let before = world.broker_identities().await?;
    world.pause().await?;
    let clusters = world.objects(CLUSTER);
    let missing = json!({"spec": {"image": format!("{}-missing", world.next_image)}});
    clusters.patch(BROKERS, missing).await?;
    let reason = "ImageNotFetched";
    let said = clusters.says(LATER, BROKERS, "Stalled", reason).await;
    let of_reason = format!("jsonpath={{.items[?(@.reason==\"{reason}\")].message}}");
    let events = ["get", "events", "-n", NAMESPACE, "-o", &of_reason];
    wait(SOON, "an Event tells of it", async || {
        let told = kubectl(&events).await?;
        ensure!(!told.is_empty(), "there is none");
        Ok(())
    })
    .await;
    let looked = reconciliations(world).await?;
    wait(SOON, "the operator has looked again", async || {
        let now = reconciliations(world).await?;
        ensure!(now >= looked + LOOKS, "{now} times, {looked} before");
        Ok(())
    })
    .await;
    let now = world.broker_identities().await?;
    let replaced = now
        .iter()
        .filter(|(name, id)| before.get(*name) != Some(id));
    let replaced: Vec<_> = replaced.map(|(name, _)| name.clone()).collect();
    let [stuck] = replaced.as_slice() else {
        bail!("{replaced:?} were stopped");
    };
    let pause = world.pause().await?;
    Ok((stuck.clone(), said, pause))
}

/// Brokers are told of the room that they have while they run.
pub async fn volumes(world: &mut World) -> anyhow::Result<Outcome> {
    let size = "3Gi";
    let before = world.broker_identities().await?;
    let clusters = world.objects(CLUSTER);
    clusters
        .patch(BROKERS, json!({"spec": {"storage": {"size": size}}}))
        .await?;
    let has_room = |cluster: &Value| {
        let told = &cluster["status"]["volumeSize"];
        ensure!(told == size, "the volumes have {told}");
        Ok(())
    };
    clusters
        .wait(LATER, BROKERS, "has larger volumes", has_room)
        .await;
    clusters.ready(LATER, BROKERS).await;
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(world.client.clone(), NAMESPACE);
    let labels = format!("weir.dev/cluster={BROKERS}");
    for claim in claims.list(&ListParams::default().labels(&labels)).await? {
        let has = claim.status.and_then(|status| status.capacity);
        let has = has.and_then(|capacity| Some(capacity.get("storage")?.0.clone()));
        ensure!(has.as_deref() == Some(size), "a volume has {has:?}");
    }
    let after = world.broker_identities().await?;
    ensure!(after == before, "{before:?} became {after:?}");
    Ok(Outcome::Passed(format!(
        "{} volumes have {size} now, and no broker was restarted",
        before.len()
    )))
}

pub async fn operator_killed(world: &mut World) -> anyhow::Result<Outcome> {
    let change = json!({"spec": {"image": world.image}});
    rolled(world, change, async |world| {
        let pods: Api<Pod> = Api::namespaced(world.client.clone(), SYSTEM);
        let killed = DeleteParams::default().grace_period(0);
        pods.delete_collection(&killed, &ListParams::default())
            .await?;
        Ok(())
    })
    .await
    .map(Outcome::Passed)
}

/// Changes the Cluster so that every broker has to be restarted, disturbs when the first one was,
/// and waits until all were. Never may two be away.
async fn rolled(
    world: &World,
    change: serde_json::Value,
    disturb: impl AsyncFnOnce(&World) -> anyhow::Result<()>,
) -> anyhow::Result<String> {
    let before = world.broker_identities().await?;
    world.pause().await?;
    world.objects(CLUSTER).patch(BROKERS, change).await?;
    wait(LATER, "the first broker is another one", async || {
        ensure!(world.broker_identities().await? != before, "none is yet");
        Ok(())
    })
    .await;
    disturb(world).await?;
    let mut most_away = 0;
    wait(LATER, "every broker was restarted", async || {
        let now = world.broker_identities().await?;
        let ready = world
            .brokers()
            .await?
            .iter()
            .filter(|pod| is_ready(pod))
            .count();
        most_away = most_away.max(before.len().saturating_sub(ready));
        let same = before
            .iter()
            .filter(|(name, id)| now.get(*name) == Some(id));
        let same: Vec<_> = same.map(|(name, _)| name).collect();
        ensure!(
            same.is_empty() && now.len() == before.len(),
            "{same:?} were not"
        );
        Ok(())
    })
    .await;
    world.brokers_ready(before.len()).await;
    world.objects(CLUSTER).ready(LATER, BROKERS).await;
    let pause = world.pause().await?;
    ensure!(most_away <= 1, "{most_away} brokers were away at once");
    Ok(format!(
        "{} brokers were restarted, never two at once; longest pause {pause}",
        before.len()
    ))
}
