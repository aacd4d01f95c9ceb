//! Credentials that were deleted, replaced or narrowed stop working, and their connections close.

use anyhow::ensure;
use serde_json::json;

use super::Outcome;
use super::install::helm_install;
use crate::endpoint::Endpoint;
use crate::lookup;
use crate::objects::{ACCOUNT, CLUSTER, LATER, SOON, USER, wait};
use crate::tenant::{Session, Tenant};
use crate::world::World;

pub async fn every_way(world: &mut World) -> anyhow::Result<Outcome> {
    helm_install(world, &[]).await?;
    let tenant = Tenant::new(world, "revocation").await?;
    tenant.account("shop", json!({})).await?;
    let bystander = tenant.user("bystander", "shop").await?;
    account_deleted_first(&tenant).await?;
    rotated_and_narrowed(&tenant).await?;
    seed_missing(&tenant).await?;
    ensure!(bystander.is_accepted().await?, "another User was revoked");
    namespace_disallowed(&tenant, &bystander).await?;
    let last = tenant.session("bystander").await?;
    tenant.leave().await?;
    last.revoked("the deletion of the namespace").await;
    Ok(Outcome::Passed(
        "connections close after a rotation, narrowing, removal from allowedNamespaces, and the deletion of a namespace or of a User whose Account or seed is gone".to_owned(),
    ))
}

async fn account_deleted_first(tenant: &Tenant<'_>) -> anyhow::Result<()> {
    let old = tenant.user("web", "shop").await?;
    tenant.delete(ACCOUNT, "shop").await?;
    tenant.delete(USER, "web").await?;
    ensure!(
        !old.is_accepted().await?,
        "the User went before its credentials"
    );
    tenant.account("shop", json!({})).await?;
    tenant.user("web", "shop").await?;
    old.revoked("deleting and applying both").await;
    Ok(())
}

async fn rotated_and_narrowed(tenant: &Tenant<'_>) -> anyhow::Result<()> {
    let users = tenant.objects(USER);
    let first = tenant.session("web").await?;
    tenant.kubectl(&["delete", "secret", "web"]).await?;
    let second = tenant.session("web").await?;
    ensure!(
        second.credentials != first.credentials,
        "nothing was rotated"
    );
    ensure!(first.is_accepted().await?, "there is no overlap");
    users
        .patch("web", json!({"spec": {"rotationOverlap": "2s"}}))
        .await?;
    first.revoked("the overlap").await;
    let narrow = json!({"rotationOverlap": "1h", "permissions": {"publish": {"deny": [">"]}}});
    users.patch("web", json!({ "spec": narrow })).await?;
    second.revoked("narrowing").await;
    let third = tenant.session("web").await?;
    tenant.kubectl(&["delete", "secret", "web"]).await?;
    tenant.session("web").await?;
    tenant.delete(USER, "web").await?;
    third.revoked("a deletion during the overlap").await;
    Ok(())
}

async fn seed_missing(tenant: &Tenant<'_>) -> anyhow::Result<()> {
    let old = tenant.user("web", "shop").await?;
    let read = [
        "get",
        "secret",
        "shop-account",
        r#"--template={{index .data "account.nk"}}"#,
    ];
    let seed = tenant.kubectl(&read).await?;
    tenant
        .kubectl(&["delete", "secret", "shop-account"])
        .await?;
    tenant.delete(USER, "web").await?;
    old.revoked("a deletion without the account's seed").await;
    let accounts = tenant.objects(ACCOUNT);
    accounts
        .patch("shop", json!({"spec": {"description": "reconciled again"}}))
        .await?;
    accounts.ready(SOON, "shop").await;
    ensure!(
        tenant.kubectl(&read).await? == seed,
        "the seed was not restored"
    );
    Ok(())
}

async fn namespace_disallowed(tenant: &Tenant<'_>, staying: &Session) -> anyhow::Result<()> {
    let leaving = tenant.user("web", "shop").await?;
    tenant
        .change_cluster(json!({"allowedNamespaces": null}))
        .await?;
    staying.revoked("removal from allowedNamespaces").await;
    tenant.delete(USER, "web").await?;
    tenant
        .change_cluster(json!({"allowedNamespaces": ["*"]}))
        .await?;
    tenant.session("bystander").await?;
    for old in [staying, &leaving] {
        old.revoked("the namespace is allowed again").await;
    }
    Ok(())
}

/// On a Cluster of its own, which can be stopped.
pub async fn brokers_down(world: &mut World) -> anyhow::Result<Outcome> {
    const NAME: &str = "own";
    helm_install(world, &[]).await?;
    let tenant = Tenant::new(world, "outage").await?;
    let (clusters, users) = (tenant.objects(CLUSTER), tenant.objects(USER));
    clusters.create(NAME, json!({"replicas": 1})).await?;
    clusters.ready(LATER, NAME).await;
    tenant.objects(ACCOUNT).create(NAME, json!({})).await?;
    tenant.objects(ACCOUNT).ready(SOON, NAME).await;
    users
        .create(NAME, json!({"accountRef": {"name": NAME}}))
        .await?;
    users.ready(SOON, NAME).await;
    let endpoint = Endpoint::of_user(&world.client, tenant.namespace, NAME).await?;
    let credentials = lookup::credentials(&world.client, tenant.namespace, NAME).await?;
    let open = async || Session::open(endpoint.clone(), credentials.clone()).await;
    let old = wait(SOON, "the User connects", open).await;
    clusters
        .patch(NAME, json!({"spec": {"hibernated": true}}))
        .await?;
    wait(LATER, "the broker stops", async || {
        ensure!(world.brokers_of(tenant.namespace, NAME).await?.is_empty());
        Ok(())
    })
    .await;
    users.delete(NAME).await?;
    let said = users.says(SOON, NAME, "Ready", "Hibernated").await;
    wait(SOON, "the User and the Cluster have Events", async || {
        let events = tenant.kubectl(&["events", "--types=Warning"]).await?;
        ensure!(
            events.contains(&said) && events.contains("EnforcementPending"),
            "{events}"
        );
        Ok(())
    })
    .await;
    // The revocation does not depend on the resource.
    users
        .patch(NAME, json!({"metadata": {"finalizers": null}}))
        .await?;
    clusters
        .patch(NAME, json!({"spec": {"hibernated": false}}))
        .await?;
    old.revoked("the broker is back").await;
    tenant.leave().await?;
    Ok(Outcome::Passed(format!(
        "a deleted User says: {said}; they are, even without its finalizer"
    )))
}
