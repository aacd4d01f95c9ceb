//! A Cluster runs its last applied spec while a newer one is refused or postponed.

use anyhow::ensure;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::Outcome;
use super::switches::window;
use crate::lab::{CLUSTER_NAME, Lab, NAMESPACE};
use crate::objects::{LATER, wait};
use crate::programs::kubectl;
use crate::world::World;

const MESSAGES: usize = 20;

pub async fn refused_and_postponed(world: &mut World) -> anyhow::Result<Outcome> {
    let lab = Lab::new(world).await?;
    let messages = lab.publish(MESSAGES).await?;
    let pool = json!([{"name": "extra", "replicas": 1}]);
    let encrypted = json!({"jetstream": {"encryption": {"secretName": "typo"}}, "pools": pool});
    let revert = json!({"jetstream": {"encryption": null}, "pools": []});
    let said = refuse_and_revert(&lab, encrypted, "SecretNotFound", revert).await?;
    // Only the API server knows that this is no label.
    let label = json!({"podTemplate": {"labels": {"a": "not a label"}}});
    refuse_and_revert(&lab, label, "InvalidSpec", json!({"podTemplate": null})).await?;

    let closed = window(Timestamp::now() + SignedDuration::from_hours(12));
    let update = json!({"maintenanceWindows": [closed]});
    lab.change(json!({"listeners": {"websocket": {}}, "update": update}))
        .await?;
    lab.says("Upgrading", "WaitingForWindow").await;
    delete_pod(&lab).await?;
    lab.says("ConfigApplied", "RestartRequired").await;
    has_websocket(world, false).await;

    lab.change(json!({"update": {"strategy": "Manual"}}))
        .await?;
    lab.says("Upgrading", "WaitingForPerson").await;
    has_websocket(world, false).await;
    delete_pod(&lab).await?;
    lab.says("Ready", "Ready").await;
    has_websocket(world, true).await;

    let before = lab.brokers().await?;
    lab.change(json!({"listeners": {"websocket": null}, "update": null}))
        .await?;
    lab.replaced(&before).await;
    lab.ready().await;
    let left = lab.messages().await?;
    ensure!(left == messages, "{left} of {messages} messages are left");
    Ok(Outcome::Passed(format!(
        "refused commits can be reverted, and the Cluster says: {said}; a new pod gets a postponed change only with strategy Manual"
    )))
}

/// The broker must return with the last applied spec in between. Returns the message of the refusal.
async fn refuse_and_revert(
    lab: &Lab<'_>,
    commit: Value,
    reason: &str,
    revert: Value,
) -> anyhow::Result<String> {
    lab.change(commit).await?;
    let said = lab.says("Stalled", reason).await;
    delete_pod(lab).await?;
    lab.says("Available", "Serving").await;
    lab.change(revert).await?;
    lab.ready().await;
    Ok(said)
}

async fn delete_pod(lab: &Lab<'_>) -> anyhow::Result<()> {
    let before = lab.brokers().await?;
    kubectl(&[
        "delete",
        "pod",
        &format!("{CLUSTER_NAME}-0"),
        "-n",
        NAMESPACE,
    ])
    .await?;
    lab.replaced(&before).await;
    Ok(())
}

/// Waits until the broker responds, and both it and the Cluster's endpoints report this.
async fn has_websocket(world: &World, expected: bool) {
    let pod = format!("{CLUSTER_NAME}-0");
    let endpoint = "jsonpath={.status.endpoints.websocket}";
    wait(LATER, "the broker has the expected listeners", async || {
        let varz: Value = serde_json::from_str(&world.broker_page(NAMESPACE, &pod, "varz").await?)?;
        let listens = varz["websocket"]["port"] == 8080;
        let url = kubectl(&["get", "wcl", CLUSTER_NAME, "-n", NAMESPACE, "-o", endpoint]).await?;
        ensure!(
            listens == expected && url.is_empty() != expected,
            "it listens: {listens}, at {url:?}"
        );
        Ok(())
    })
    .await;
}
