//! The manual's restores from volumes and Secrets: into another namespace, and after a protected one was deleted.

use anyhow::{Context as _, ensure};
use async_nats::jetstream;
use serde_json::{Value, json};

use super::Outcome;
use super::install::STREAM_NAME;
use crate::objects::{CLUSTER, LATER, SOON, USER, wait};
use crate::place::Place;
use crate::world::{BROKERS, RELEASE, SYSTEM, World};

const MESSAGES: usize = 50;

pub async fn in_another_namespace(world: &mut World) -> anyhow::Result<Outcome> {
    let origin = Place::create(world, "volumes-origin").await?;
    origin.apply("cluster.yaml", &[]).await?;
    origin.apply("orders.yaml", &[]).await?;
    origin.objects(CLUSTER).ready(LATER, BROKERS).await;
    origin.all_ready().await;
    let credentials = origin.credentials("clerk").await?;
    let context = jetstream::new(origin.session("clerk", &credentials).await?.client);
    let ledger = e2e::Ledger::default();
    ledger
        .publish_all(&context, "orders.placed", MESSAGES)
        .await;

    let hibernation = json!({"spec": {"hibernated": true}});
    origin.objects(CLUSTER).patch(BROKERS, hibernation).await?;
    origin
        .kubectl("wait pods --all --for=delete --timeout=300s")
        .await?;
    let secrets = list(&origin, "secrets").await?;
    let claims = list(&origin, "persistentvolumeclaims").await?;
    let patch_volumes = async |spec| patch_volumes(&origin, &claims, spec).await;
    patch_volumes(json!({"persistentVolumeReclaimPolicy": "Retain"})).await?;
    origin
        .kubectl("delete namespace volumes-origin --timeout=400s")
        .await?;
    patch_volumes(json!({"claimRef": null})).await?;

    let elsewhere = Place::create(world, "volumes-elsewhere").await?;
    for object in secrets.iter().chain(&claims) {
        elsewhere.apply_text(&copy(object).to_string()).await?;
    }
    elsewhere.apply("orders.yaml", &[]).await?;
    elsewhere.apply("cluster.yaml", &[]).await?;
    elsewhere.objects(CLUSTER).ready(LATER, BROKERS).await;
    elsewhere.all_ready().await;
    ensure!(
        elsewhere.credentials("clerk").await? == credentials,
        "the credentials were replaced"
    );
    let session = elsewhere.session("clerk", &credentials).await?;
    let context = jetstream::new(session.client.clone());
    ledger.check(&e2e::read_stream(&context, STREAM_NAME).await);
    elsewhere.objects(USER).ready(SOON, "web").await;
    elsewhere.objects(USER).delete("clerk").await?;
    session.revoked("the deletion of the copied User").await;

    patch_volumes(json!({"persistentVolumeReclaimPolicy": "Delete"})).await?;
    elsewhere
        .kubectl("delete namespace volumes-elsewhere --wait=false")
        .await?;
    Ok(Outcome::Passed(format!(
        "volumes and Secrets copied to another namespace have all {MESSAGES} messages; the old credentials work until their \
         User is deleted"
    )))
}

/// As in docs/on-call/disaster-recovery.md.
pub async fn rescued(world: &mut World) -> anyhow::Result<Outcome> {
    const NAMESPACE: &str = "protected";
    let place = Place::create(world, NAMESPACE).await?;
    let clusters = place.objects(CLUSTER);
    let protect = async |is_protected: bool| {
        let change = json!({"spec": {"deletionProtection": is_protected}});
        clusters.patch(BROKERS, change).await
    };
    place.apply("cluster.yaml", &[]).await?;
    protect(true).await?;
    place.apply("orders.yaml", &[]).await?;
    clusters.ready(LATER, BROKERS).await;
    place.all_ready().await;
    let former = place.credentials("clerk").await?;
    let context = jetstream::new(place.session("clerk", &former).await?.client);
    let ledger = e2e::Ledger::default();
    ledger
        .publish_all(&context, "orders.placed", MESSAGES)
        .await;
    drop(context);

    delete_despite_protection(&place).await?;
    let advice = clusters
        .says(LATER, BROKERS, "Stalled", "NamespaceTerminating")
        .await;
    place
        .kubectl("wait pods --all --for=delete --timeout=300s")
        .await?;
    let secrets = list(&place, "secrets -l weir.dev/protected").await?;
    let claims = list(&place, &format!("pvc -l weir.dev/cluster={BROKERS}")).await?;
    let patch_volumes = async |spec| patch_volumes(&place, &claims, spec).await;
    patch_volumes(json!({"persistentVolumeReclaimPolicy": "Retain"})).await?;
    protect(false).await?;
    place
        .kubectl(&format!(
            "delete namespace {NAMESPACE} --ignore-not-found --timeout=400s"
        ))
        .await?;

    let place = Place::create(world, NAMESPACE).await?;
    patch_volumes(json!({"claimRef": null})).await?;
    for object in secrets.iter().chain(&claims) {
        let mut copy = copy(object);
        copy["metadata"]["annotations"] = json!({});
        place.apply_text(&copy.to_string()).await?;
    }
    place.apply("orders.yaml", &[]).await?;
    place.apply("cluster.yaml", &[]).await?;
    protect(true).await?;
    clusters.ready(LATER, BROKERS).await;
    place.all_ready().await;
    let credentials = place.credentials("clerk").await?;
    let context = jetstream::new(place.session("clerk", &credentials).await?.client);
    ledger.check(&e2e::read_stream(&context, STREAM_NAME).await);

    patch_volumes(json!({"persistentVolumeReclaimPolicy": "Delete"})).await?;
    protect(false).await?;
    let delete = format!("delete namespace {NAMESPACE} --wait=false");
    wait(SOON, "the protection ends", async || {
        place.kubectl(&delete).await
    })
    .await;
    Ok(Outcome::Passed(format!(
        "{} Secrets and {} volumes outlast the deletion and bring back all {MESSAGES} messages; the Cluster said: {advice}",
        secrets.len(),
        claims.len()
    )))
}

/// Deletes the namespace as was possible before the chart's policy refused it.
async fn delete_despite_protection(place: &Place<'_>) -> anyhow::Result<()> {
    let delete = format!("delete namespace {} --wait=false", place.namespace);
    let refusal = place
        .kubectl(&delete)
        .await
        .err()
        .context("it is deleted")?;
    ensure!(
        refusal.to_string().contains("deletionProtection"),
        "{refusal}"
    );
    let policy = format!("{RELEASE}-{SYSTEM}-namespace-deletion");
    let enforce = async |action: &str| {
        let change = json!({"spec": {"validationActions": [action]}});
        for suffix in ["ledgers", "protected"] {
            let binding = format!("validatingadmissionpolicybinding/{policy}-{suffix}");
            let command = format!("patch {binding} --field-manager=helm --patch {change}");
            place.kubectl(&command).await?;
        }
        anyhow::Ok(())
    };
    enforce("Warn").await?;
    wait(SOON, "the policy only warns", async || {
        place.kubectl(&delete).await
    })
    .await;
    enforce("Deny").await
}

async fn patch_volumes(place: &Place<'_>, claims: &[Value], spec: Value) -> anyhow::Result<()> {
    for claim in claims {
        let volume = claim["spec"]["volumeName"].as_str().unwrap_or_default();
        let change = json!({"spec": spec});
        let command = format!("patch persistentvolume {volume} --patch {change}");
        place.kubectl(&command).await?;
    }
    Ok(())
}

async fn list(place: &Place<'_>, plural: &str) -> anyhow::Result<Vec<Value>> {
    let text = place
        .kubectl(&format!("get {plural} --output json"))
        .await?;
    let mut list: Value = serde_json::from_str(&text)?;
    Ok(serde_json::from_value(list["items"].take())?)
}

/// What a backup tool keeps of an object.
fn copy(object: &Value) -> Value {
    let mut copy = object.clone();
    let metadata = &object["metadata"];
    copy["metadata"] = json!({"name": metadata["name"], "labels": metadata["labels"]});
    if object["kind"] == "Secret" {
        copy["metadata"]["annotations"] = metadata["annotations"].clone();
    }
    if let Some(fields) = copy.as_object_mut() {
        fields.remove("status");
    }
    copy
}
