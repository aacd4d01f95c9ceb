//! A tenant gets no import, quota or Secret that is not meant for it.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_nats::RequestErrorKind;
use async_nats::jetstream::{self, stream::Config};
use futures::StreamExt as _;
use serde_json::{Value, json};

use super::Outcome;
use super::install::helm_install;
use crate::objects::{ACCOUNT, SOON, USER, wait};
use crate::tenant::Tenant;
use crate::world::World;

/// How long one attempt waits for a message.
const ATTEMPT: Duration = Duration::from_secs(1);

pub async fn imports(world: &mut World) -> anyhow::Result<Outcome> {
    helm_install(world, &[]).await?;
    let exporter = Tenant::new(world, "exporter").await?;
    let importer = Tenant::new(world, "importer").await?;
    let exports =
        |to: Value| json!({"exports": [{"subject": "pay", "type": "Service", "importers": to}]});
    let exporters = exporter.objects(ACCOUNT);
    exporter.account("pay", exports(Value::Null)).await?;
    exporters.ready(SOON, "pay").await;
    let key = exporters.get("pay").await?["status"]["publicKey"].clone();
    let import = json!({"accountKey": key, "subject": "pay", "type": "Service"});
    importer
        .account("audit", json!({ "imports": [import] }))
        .await?;
    let said = importer
        .objects(ACCOUNT)
        .says(SOON, "audit", "Ready", "ReferenceNotUsable")
        .await;
    let service = exporter.user("service", "pay").await?.client;
    let mut requests = service.subscribe("pay").await?;
    let client = importer.user("client", "audit").await?.client;
    let is_cut_off = async || {
        let request = async_nats::Request::new().timeout(Some(ATTEMPT));
        let failure = client
            .send_request("pay", request)
            .await
            .err()
            .map(|error| error.kind());
        ensure!(
            failure == Some(RequestErrorKind::NoResponders),
            "{failure:?}"
        );
        Ok(())
    };
    wait(SOON, "the import is refused", is_cut_off).await;
    let named = json!([{"accountRef": {"name": "audit", "namespace": importer.namespace}}]);
    exporters
        .patch("pay", json!({"spec": exports(named)}))
        .await?;
    wait(SOON, "a named importer gets through", async || {
        client.publish("pay", "".into()).await?;
        tokio::time::timeout(ATTEMPT, requests.next())
            .await?
            .context("the subscription ended")
    })
    .await;
    importer.delete(ACCOUNT, "audit").await?;
    exporters
        .patch("pay", json!({"spec": exports(json!([]))}))
        .await?;
    wait(SOON, "the import is withdrawn", is_cut_off).await;
    exporter.leave().await?;
    importer.leave().await?;
    Ok(Outcome::Passed(format!(
        "an import by key is told: {said}; it works once named, and is withdrawn even from a retained account"
    )))
}

pub async fn quota(world: &mut World) -> anyhow::Result<Outcome> {
    helm_install(world, &[]).await?;
    let tenant = Tenant::new(world, "capped").await?;
    let cap = |size: &str| json!({"namespaceQuotas": [{"namespace": tenant.namespace, "fileStore": size}]});
    let limit = |size: &str| json!({"jetstreamLimits": {"fileStore": size}});
    let accounts = tenant.objects(ACCOUNT);
    tenant.change_cluster(cap("10Mi")).await?;
    tenant.account("first", limit("6Mi")).await?;
    accounts.ready(SOON, "first").await;
    tenant.account("second", limit("6Mi")).await?;
    let said = accounts
        .says(SOON, "second", "Ready", "QuotaExceeded")
        .await;
    let context = jetstream::new(tenant.user("app", "second").await?.client);
    let stream = Config {
        name: "CAPPED".to_owned(),
        max_bytes: 5 << 20,
        ..Config::default()
    };
    ensure!(
        context.create_stream(stream.clone()).await.is_err(),
        "the quota is exceeded"
    );
    tenant.change_cluster(cap("12Mi")).await?;
    accounts.ready(SOON, "second").await;
    context.create_stream(stream).await?;
    context.delete_stream("CAPPED").await?;
    tenant.leave().await?;
    Ok(Outcome::Passed(format!("a second Account is told: {said}")))
}

pub async fn secrets(world: &mut World) -> anyhow::Result<Outcome> {
    const SECRET: &str = "billing-account";
    helm_install(world, &[]).await?;
    let tenant = Tenant::new(world, "secrets").await?;
    let (accounts, users) = (tenant.objects(ACCOUNT), tenant.objects(USER));
    let read = async |path: &str| {
        tenant
            .kubectl(&[
                "get",
                "secret",
                SECRET,
                "-o",
                &format!("jsonpath={{{path}}}"),
            ])
            .await
    };
    tenant.account("shop", json!({})).await?;
    tenant.user(SECRET, "shop").await?;
    let before = read(".data").await?;
    tenant.account("billing", json!({})).await?;
    let said = accounts.says(SOON, "billing", "Ready", "Conflict").await;
    ensure!(read(".data").await? == before, "the User's Secret changed");

    // As an earlier release left it.
    let shared =
        json!({"stringData": {"account.nk": nkeys::KeyPair::new_account().seed()?}}).to_string();
    tenant
        .kubectl(&[
            "patch",
            "secret",
            SECRET,
            "--field-manager=weir-operator",
            "-p",
            &shared,
        ])
        .await?;
    accounts.touch("billing").await?;
    accounts.ready(SOON, "billing").await;
    wait(
        SOON,
        "the seed is safe from garbage collection",
        async || {
            ensure!(read(".metadata.ownerReferences").await?.is_empty());
            Ok(())
        },
    )
    .await;
    tenant.delete(USER, SECRET).await?;
    let left = read(".data").await?;
    ensure!(left.contains("account.nk") && !left.contains("user.creds"));

    users
        .create(SECRET, json!({"accountRef": {"name": "shop"}}))
        .await?;
    let advice = users.says(SOON, SECRET, "Ready", "Conflict").await;
    ensure!(!advice.contains("delete"), "{advice}");
    tenant.delete(USER, SECRET).await?;
    ensure!(read(".data").await? == left, "the Account's Secret changed");
    tenant.leave().await?;
    Ok(Outcome::Passed(format!(
        "a shared Secret keeps its seed; an Account is told: {said}; a User: {advice}"
    )))
}
