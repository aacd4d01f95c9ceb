//! A User's grants follow its Stream, and `kubectl weir access` shows them and confirms their withdrawal.

use anyhow::{Context as _, ensure};
use async_nats::{Event, ServerError, jetstream};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::Outcome;
use super::install::helm_install;
use crate::endpoint::Endpoint;
use crate::objects::{ACCOUNT, SOON, STREAM, USER};
use crate::tenant::{Session, Tenant};
use crate::world::{BROKERS, NAMESPACE, World};

const WEB: &str = "web";

pub async fn by_name(world: &mut World) -> anyhow::Result<Outcome> {
    helm_install(world, &[]).await?;
    let tenant = Tenant::new(world, "grants").await?;
    let limits = json!({"jetstreamLimits": {"fileStore": "8Mi"}});
    tenant.account("shop", limits).await?;
    tenant.objects(ACCOUNT).ready(SOON, "shop").await;

    let users = tenant.objects(USER);
    let grants = json!({"streams": [{"name": "ORDERS"}]});
    let spec = json!({"accountRef": {"name": "shop"}, "grants": grants});
    users.create(WEB, spec).await?;
    let waiting = users.says(SOON, WEB, "Ready", "GrantNotResolved").await;
    create_stream(&tenant, "orders").await?;
    create_stream(&tenant, "payroll").await?;

    let old = tenant.session(WEB).await?;
    let endpoint = Endpoint::of_user(&world.client, tenant.namespace, WEB).await?;
    store(&old, "orders.cancelled").await?;
    expect_refusal(&endpoint, &old, "payroll.salary").await?;
    expect_reach(&tenant, "orders.>", ">").await?;

    let grants = json!({"streams": [{"name": "ORDERS", "subjects": ["orders.placed"]}]});
    let narrowing = json!({"spec": {"grants": grants}});
    users.patch(WEB, narrowing).await?;
    confirm_revocation(&tenant, &old).await?;
    ensure!(
        !old.is_accepted().await?,
        "the old credentials are accepted after the confirmation"
    );
    let new = tenant.session(WEB).await?;
    store(&new, "orders.placed").await?;
    expect_refusal(&endpoint, &new, "orders.cancelled").await?;
    expect_reach(&tenant, "orders.placed", "orders.placed").await?;

    tenant.leave().await?;
    Ok(Outcome::Passed(format!(
        "a User before its Stream reports: {waiting}; it then publishes only within its grant, and kubectl weir access \
         shows that and confirms a narrowing"
    )))
}

/// The stream `NAME` on `name.>`.
async fn create_stream(tenant: &Tenant<'_>, name: &str) -> anyhow::Result<()> {
    let spec = json!({
        "accountRef": {"name": "shop"},
        "name": name.to_uppercase(),
        "subjects": [format!("{name}.>")],
    });
    tenant.objects(STREAM).create(name, spec).await?;
    tenant.objects(STREAM).ready(SOON, name).await;
    Ok(())
}

async fn store(session: &Session, subject: &'static str) -> anyhow::Result<()> {
    let context = jetstream::new(session.client.clone());
    let ack = context.publish(subject, "order".into()).await?.await?;
    ensure!(ack.stream == "ORDERS", "{subject} is in {}", ack.stream);
    Ok(())
}

/// Uses a connection of its own, because only an event reports the refusal.
async fn expect_refusal(
    endpoint: &Endpoint,
    session: &Session,
    subject: &'static str,
) -> anyhow::Result<()> {
    let (sender, mut errors) = mpsc::channel(1);
    let options = endpoint.options(&session.credentials)?;
    let options = options.event_callback(move |event| {
        if let Event::ServerError(ServerError::Other(text)) = event {
            sender.try_send(text).ok();
        }
        std::future::ready(())
    });
    let client = options.connect(endpoint.url()).await?;
    client.publish(subject, "order".into()).await?;
    let error = tokio::time::timeout(SOON, errors.recv()).await;
    let error = error.ok().flatten();
    let error = error.with_context(|| format!("{subject} is not refused"))?;
    let violation = format!("permissions violation for publish to {subject:?}");
    ensure!(error.to_lowercase().contains(&violation), "{error}");
    Ok(())
}

/// Checks that the User may publish to `subjects`, and reaches only ORDERS, of which it writes `written`.
async fn expect_reach(tenant: &Tenant<'_>, subjects: &str, written: &str) -> anyhow::Result<()> {
    let result = access(tenant, &[WEB]).await?;
    let reach = &result["reach"];
    let published = json!(["_INBOX_user._web.>", subjects]);
    let streams = json!({"ORDERS": {
        "kind": "stream",
        "write": [{"subjects": [written], "except": [], "via": null}],
        "read": [],
        "watch": [],
        "operations": [],
        "consumers": {},
    }});
    ensure!(
        reach["publish"][0]["subjects"] == published && reach["streams"] == streams,
        "{result}"
    );
    Ok(())
}

async fn confirm_revocation(tenant: &Tenant<'_>, old: &Session) -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("old.creds");
    std::fs::write(&file, &old.credentials)?;
    let path = file.display().to_string();
    let cluster = format!("{NAMESPACE}/{BROKERS}");
    let result = access(tenant, &[&path, "--revoked", "--cluster", &cluster]).await?;
    ensure!(result["login"]["state"] == "revoked", "{result}");
    Ok(())
}

/// The result of `kubectl weir access`, once every broker has confirmed it.
async fn access(tenant: &Tenant<'_>, arguments: &[&str]) -> anyhow::Result<Value> {
    let wait = format!("--wait={}", SOON.as_secs());
    let command = ["weir", "access", wait.as_str(), "-o", "json"];
    let command = [command.as_slice(), arguments].concat();
    Ok(serde_json::from_str(&tenant.kubectl(&command).await?)?)
}
