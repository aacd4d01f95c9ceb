//! The life of `examples/gitops` under the real Flux controllers, and `helm --wait` with Helm 4.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use async_nats::jetstream;
use serde_json::{Value, json};

use super::Outcome;
use crate::controllers::Controllers;
use crate::endpoint::Endpoint;
use crate::lookup;
use crate::objects::{
    ACCOUNT, CLUSTER, CONSUMER, KUSTOMIZATION, KV_BUCKET, LATER, Objects, SOON, condition, wait,
};
use crate::programs::{kubectl, run};
use crate::publishing::Publishing;
use crate::world::World;

const INVOICES: &str = "---
{apiVersion: weir.dev/v1, kind: Stream, metadata: {name: invoices}, spec: {accountRef: {name: shop}, subjects: [orders.paid]}}
";

struct Repository {
    path: PathBuf,
    kustomizations: Objects,
}

impl Repository {
    async fn git(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let path = self.path.display().to_string();
        let options = [
            "-C",
            &path,
            "-c",
            "user.name=test",
            "-c",
            "user.email=test@example.com",
        ];
        run("git", &[&options[..], arguments].concat()).await
    }

    async fn commit(&self, file: &str, change: impl FnOnce(&str) -> String) -> anyhow::Result<()> {
        let file = self.path.join(file);
        std::fs::write(&file, change(&std::fs::read_to_string(&file)?))?;
        self.git(&["commit", "--all", "--message", "Change"])
            .await
            .map(drop)
    }

    /// Waits until Flux has evaluated the latest commit, and returns its message.
    async fn verdict(&self, name: &str, ready: &str) -> anyhow::Result<String> {
        let head = self.git(&["rev-parse", "HEAD"]).await?;
        let look = |object: &Value| {
            let status = &object["status"];
            let revision = status[if ready == "True" {
                "lastAppliedRevision"
            } else {
                "lastAttemptedRevision"
            }]
            .as_str();
            ensure!(
                revision.is_some_and(|it| it.ends_with(&head))
                    && condition(object, "Ready") == Some(ready),
                "{status}"
            );
            Ok(status["conditions"].to_string())
        };
        Ok(self
            .kustomizations
            .wait(LATER, name, &format!("is Ready={ready}"), look)
            .await)
    }
}

async fn broker_streams(world: &World, count: u64) {
    wait(
        SOON,
        &format!("the brokers have {count} streams"),
        async || {
            let page: Value =
                serde_json::from_str(&world.broker_page("messaging", "main-0", "jsz").await?)?;
            ensure!(page["streams"] == count, "{page}");
            Ok(())
        },
    )
    .await;
}

/// Waits until an object lists exactly what this resource left behind, and returns the command that removes it.
async fn lists(objects: &Objects, name: &str, former: Option<&str>) -> String {
    let look = |object: &Value| {
        let list = &object["status"]["unmanaged"];
        ensure!(
            list["items"][0]["formerOwner"].as_str() == former
                && list["count"].as_u64() == former.map(|_| 1),
            "{list}"
        );
        Ok(list["items"][0]["remove"]
            .as_str()
            .unwrap_or_default()
            .to_owned())
    };
    objects
        .wait(SOON, name, &format!("lists {former:?}"), look)
        .await
}

async fn install(world: &World, controllers: &mut Controllers) -> anyhow::Result<Repository> {
    let url = controllers.start_flux().await? + "/messaging";
    let path = controllers.dir.path().join("messaging");
    run(
        "cp",
        &[
            "-r",
            &world.path("examples/gitops"),
            &path.display().to_string(),
        ],
    )
    .await?;
    let repository = Repository {
        path,
        kustomizations: Objects::new(&world.client, KUSTOMIZATION, "flux-system"),
    };
    repository
        .git(&["init", "--initial-branch", "main"])
        .await?;
    repository.git(&["add", "."]).await?;
    let local = |text: &str| {
        text.replace("https://git.example.com/messaging.git", &url)
            .replace("interval: 1m", "interval: 1s")
    };
    repository.commit("flux/sync.yaml", local).await?;
    kubectl(&["create", "namespace", "flux-system"]).await?;
    kubectl(&[
        "apply",
        "-f",
        &repository.path.join("flux").display().to_string(),
    ])
    .await?;
    for name in ["platform", "shop"] {
        repository.verdict(name, "True").await?;
    }
    Ok(repository)
}

pub async fn life_of_a_repository(world: &mut World) -> anyhow::Result<Outcome> {
    let mut controllers = Controllers::new(world).await?;
    let repository = install(world, &mut controllers).await?;
    let shop = |kind| Objects::new(&world.client, kind, "shop");
    let commit = async |file: &str, from: &str, to: &str| {
        repository
            .commit(file, |text| text.replace(from, to))
            .await?;
        repository.verdict("shop", "True").await
    };
    // Flux has waited for everything, so nothing else needs to.
    let endpoint = Endpoint::of_user(&world.client, "shop", "clerk").await?;
    let credentials = lookup::credentials(&world.client, "shop", "clerk").await?;
    let options = endpoint.options(&credentials)?;
    let client = options.connect(endpoint.url()).await?;
    let context = jetstream::new(client.clone());
    context
        .get_key_value("sessions")
        .await?
        .put("a", "1".into())
        .await?;
    let publishing = Publishing::start(client, "ORDERS", "orders.e2e").await?;

    repository
        .commit("shop/orders.yaml", |text| text.to_owned() + INVOICES)
        .await?;
    repository.verdict("shop", "False").await?;
    let status = kubectl(&["weir", "status", "-n", "shop"]).await?;
    ensure!(status.contains("it overlaps stream ORDERS"), "{status}");
    commit(
        "shop/orders.yaml",
        "orders.paid]",
        "invoices], deletionPolicy: Delete",
    )
    .await?;
    commit("shop/orders.yaml", "maxAge: 7d", "maxAge: 14d").await?;
    let max_age = context
        .get_stream("ORDERS")
        .await?
        .cached_info()
        .config
        .max_age;
    ensure!(max_age.as_secs() == 14 * 86_400, "{max_age:?}");

    commit(
        "shop/sessions.yaml",
        "  name: sessions",
        "  name: shop-sessions",
    )
    .await?;
    shop(KV_BUCKET).gone("sessions").await;
    ensure!(
        context
            .get_key_value("sessions")
            .await?
            .get("a")
            .await?
            .is_some(),
        "the rename lost a value"
    );

    commit("shop/orders.yaml", "name: shipping", "name: shipping-v2").await?;
    lists(&shop(ACCOUNT), "shop", Some("Consumer/shop/shipping")).await;
    let diff = kubectl(&["weir", "diff", "-n", "shop"]).await?;
    ensure!(
        diff.contains("nats consumer rm -- ORDERS shipping") && !diff.contains("no drift"),
        "{diff}"
    );
    repository.git(&["revert", "--no-edit", "HEAD"]).await?;
    repository.verdict("shop", "True").await?;
    shop(CONSUMER).ready(SOON, "shipping").await;
    lists(&shop(ACCOUNT), "shop", Some("Consumer/shop/shipping-v2")).await;
    let acknowledged = publishing.settle().await;

    // The deletion of the namespace may remove the seed first. Here it always does.
    kubectl(&["delete", "secret", "shop-account", "-n", "shop"]).await?;
    repository.kustomizations.delete("shop").await?;
    approve_deletion(&shop(KV_BUCKET), "shop-sessions").await?;
    kubectl(&["wait", "--for=delete", "namespace/shop", "--timeout=120s"]).await?;
    broker_streams(world, 1).await;
    remove_account(world).await?;
    crate::programs::approve_namespace_deletion("messaging").await?;
    repository.kustomizations.delete("platform").await?;
    repository.kustomizations.gone("platform").await;
    Ok(Outcome::Passed(format!(
        "Flux installed, refused, added, changed, renamed, pruned, reverted and removed, with {acknowledged} acknowledged messages kept"
    )))
}

async fn approve_deletion(objects: &Objects, name: &str) -> anyhow::Result<()> {
    let message = objects.says(SOON, name, "Stalled", "ApprovalNeeded").await;
    let approval = message.rsplit(' ').next().context("no approval")?;
    objects
        .patch(
            name,
            json!({"metadata": {"annotations": {"weir.dev/approve": approval}}}),
        )
        .await?;
    objects.gone(name).await;
    Ok(())
}

/// Runs the command with which the Cluster offers to delete the retained account.
async fn remove_account(world: &World) -> anyhow::Result<()> {
    let clusters = Objects::new(&world.client, CLUSTER, "messaging");
    let command = lists(&clusters, "main", Some("Account/shop/shop")).await;
    kubectl(&["create", "namespace", "shop"]).await?;
    run("sh", &["-c", &format!("{command} --wait=false")]).await?;
    let accounts = Objects::new(&world.client, ACCOUNT, "shop");
    approve_deletion(&accounts, "shop").await?;
    broker_streams(world, 0).await;
    lists(&clusters, "main", None).await;
    kubectl(&["delete", "namespace", "shop"]).await.map(drop)
}

pub async fn helm_waits(world: &mut World) -> anyhow::Result<Outcome> {
    let controllers = Controllers::new(world).await?;
    let chart = controllers.dir.path();
    std::fs::create_dir(chart.join("templates"))?;
    std::fs::write(
        chart.join("Chart.yaml"),
        "{apiVersion: v2, name: app, version: 1.0.0}",
    )?;
    std::fs::write(chart.join("templates/stream.yaml"), INVOICES)?;
    // Without an operator, the Stream has only the status that its CRD gives it.
    let scale = async |replicas: &str| {
        kubectl(&[
            "scale",
            "deployment/weir",
            "-n",
            "weir-system",
            "--replicas",
            replicas,
        ])
        .await
    };
    scale("0").await?;
    wait(SOON, "the operator has stopped", async || {
        ensure!(world.operators().await?.is_empty(), "it runs");
        Ok(())
    })
    .await;
    let (helm, chart) = (controllers.tool("helm4"), chart.display().to_string());
    let installed = run(
        &helm,
        &["install", "app", &chart, "--wait", "--timeout", "5s"],
    )
    .await;
    run(&helm, &["uninstall", "app"]).await?;
    scale("1").await?;
    let refusal = installed
        .err()
        .context("helm --wait passed a Stream that the operator has not seen")?
        .to_string();
    ensure!(refusal.contains("not ready"), "{refusal}");
    Ok(Outcome::Passed(
        "Helm 4 waits for a Stream that the operator has not seen".to_owned(),
    ))
}
