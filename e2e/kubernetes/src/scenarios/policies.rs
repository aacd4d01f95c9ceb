//! A Policy gives dead letters to a consumer that an application creates, and declares again at each start.

use anyhow::{Context as _, ensure};
use async_nats::jetstream::consumer::{PullConsumer, pull};
use async_nats::jetstream::{self, AckKind, Context, stream};
use futures::StreamExt as _;
use serde_json::json;

use super::Outcome;
use super::install::helm_install;
use crate::objects::{POLICY, SOON, STREAM, wait};
use crate::tenant::Tenant;
use crate::world::World;

const TARGET: &str = "weir.dev/dead-letter-stream";
const RETRY_MIN: &str = "weir.dev/retry-min";

pub async fn outlast_declarations(world: &mut World) -> anyhow::Result<Outcome> {
    helm_install(world, &[]).await?;
    let tenant = Tenant::new(world, "policies").await?;
    let limits = json!({"jetstreamLimits": {"fileStore": "64Mi"}});
    tenant.account("works", limits).await?;
    let account = json!({"name": "works"});
    let streams = tenant.objects(STREAM);
    let spec = json!({
        "accountRef": account, "name": "FAILED", "replicas": 1, "acceptDeadLettersFrom": ["JOBS"], "deletionPolicy": "Delete",
    });
    streams.create("failed", spec).await?;
    let policies = tenant.objects(POLICY);
    let spec = json!({"accountRef": account, "streams": "JOBS", "consumers": "*", "deadLetter": {"stream": "FAILED"}});
    policies.create("jobs", spec).await?;
    let context = jetstream::new(tenant.user("worker", "works").await?.client);
    streams.ready(SOON, "failed").await;
    policies.ready(SOON, "jobs").await;

    declare(&context).await?;
    let worker = declare(&context).await?;
    let mut deliveries = worker.messages().await?;
    context.publish("JOBS", "job".into()).await?.await?;
    let delivery = deliveries
        .next()
        .await
        .context("the consumer has ended")??;
    let terminated = delivery.ack_with(AckKind::Term).await;
    terminated.map_err(anyhow::Error::from_boxed)?;
    drop(deliveries);
    wait(SOON, "the dead letter arrives", async || {
        let failed = context.get_stream("FAILED").await?;
        let messages = failed.cached_info().state.messages;
        ensure!(messages == 1, "FAILED has {messages} messages");
        Ok(())
    })
    .await;

    // The Stream is ready at a new generation only if it still owns what the application declared.
    let described = json!({"spec": {"description": "changed"}});
    streams.patch("failed", described).await?;
    streams.ready(SOON, "failed").await;
    let retried = json!({"spec": {"retry": {"min": "1s", "max": "10s"}}});
    policies.patch("jobs", retried).await?;
    policies.ready(SOON, "jobs").await;
    worker_has(&context, RETRY_MIN, Some("1s")).await;
    tenant.delete(POLICY, "jobs").await?;
    worker_has(&context, TARGET, None).await;

    context.delete_stream("JOBS").await?;
    tenant.delete(STREAM, "failed").await?;
    tenant.leave().await?;
    Ok(Outcome::Passed(
        "an application's consumer kept a Policy's dead letters when it was declared again, and followed the Policy's change and deletion"
            .to_owned(),
    ))
}

/// What an application that is unaware of Weir's settings does at start-up.
async fn declare(context: &Context) -> anyhow::Result<PullConsumer> {
    for name in ["JOBS", "FAILED"] {
        let config = stream::Config {
            name: name.to_owned(),
            ..Default::default()
        };
        context.create_or_update_stream(config).await?;
    }
    let config = pull::Config {
        durable_name: Some("worker".to_owned()),
        ..Default::default()
    };
    Ok(context.create_consumer_on_stream(config, "JOBS").await?)
}

async fn worker_has(context: &Context, key: &str, value: Option<&str>) {
    wait(SOON, &format!("{key} is {value:?}"), async || {
        let jobs = context.get_stream("JOBS").await?;
        let metadata = jobs.consumer_info("worker").await?.config.metadata;
        let found = metadata.get(key).map(String::as_str);
        ensure!(found == value, "{metadata:?}");
        Ok(())
    })
    .await;
}
