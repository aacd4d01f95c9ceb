//! The dead-letter example: a blocked target in the status, the loss of a broker, and a redrive.

use anyhow::{Context as _, ensure};
use async_nats::jetstream::consumer::PullConsumer;
use async_nats::jetstream::{self, AckKind};
use futures::StreamExt as _;
use serde_json::json;

use super::Outcome;
use crate::cli;
use crate::objects::{CLUSTER, CONSUMER, LATER, SOON, STREAM, USER, condition, wait};
use crate::place::Place;
use crate::world::{BROKERS, World};

const JOBS: u64 = 20;

pub async fn copied_and_redriven(world: &mut World) -> anyhow::Result<Outcome> {
    let place = Place::create(world, "dead-letters").await?;
    place.apply("cluster.yaml", &[]).await?;
    let unwilling = [("acceptDeadLettersFrom: [INVOICES]", "")];
    place.apply("dead-letters.yaml", &unwilling).await?;
    place.objects(CLUSTER).ready(LATER, BROKERS).await;
    place.objects(CONSUMER).ready(LATER, "mailer").await;
    place.objects(USER).ready(SOON, "accountant").await;
    let credentials = place.credentials("accountant").await?;
    let context = jetstream::new(place.session("accountant", &credentials).await?.client);

    let consumer: PullConsumer = context
        .get_consumer_from_stream("mailer", "INVOICES")
        .await?;
    let mut deliveries = consumer.messages().await?;
    for number in 0..JOBS {
        let job = number.to_string().into();
        context.publish("invoices.new", job).await?.await?;
        let delivery = deliveries
            .next()
            .await
            .context("the consumer has ended")??;
        let terminated = delivery.ack_with(AckKind::Term).await;
        terminated.map_err(anyhow::Error::from_boxed)?;
    }
    drop(deliveries);
    status_shows(&place, "False", JOBS).await;

    place.kubectl("delete pod main-0").await?;
    let opt_in = json!({"spec": {"acceptDeadLettersFrom": ["INVOICES"]}});
    place
        .objects(STREAM)
        .patch("failed-invoices", opt_in)
        .await?;
    status_shows(&place, "True", 0).await;
    place.objects(CLUSTER).ready(LATER, BROKERS).await;
    holds(&context, [0, JOBS]).await;

    cli::run_as(
        place.world,
        place.namespace,
        "accountant",
        &["redrive", "FAILED"],
    )
    .await?;
    holds(&context, [0, 0]).await;
    wait(SOON, "the consumer has the redriven jobs", async || {
        let stream = context.get_stream("INVOICES").await?;
        let waiting = stream.consumer_info("mailer").await?.num_pending;
        ensure!(waiting == JOBS, "it has {waiting}");
        Ok(())
    })
    .await;
    place
        .kubectl("delete namespace dead-letters --wait=false")
        .await?;
    Ok(Outcome::Passed(format!(
        "{JOBS} dead letters waited in the Consumer's status for an unwilling target, were copied once after a broker's restart, \
         and were redriven"
    )))
}

async fn status_shows(place: &Place<'_>, is_ready: &str, pending: u64) {
    let consumers = place.objects(CONSUMER);
    wait(SOON, "the status shows the dead letters", async || {
        consumers.touch("mailer").await?;
        let consumer = consumers.get("mailer").await?;
        let status = &consumer["status"];
        ensure!(
            condition(&consumer, "DeadLetterReady") == Some(is_ready)
                && status["deadLetter"]["pending"].as_u64().unwrap_or(0) == pending,
            "{status}"
        );
        Ok(())
    })
    .await;
}

/// Waits for these numbers of messages in the work queue and in the dead-letter stream.
async fn holds(context: &jetstream::Context, counts: [u64; 2]) {
    for (name, count) in ["INVOICES", "FAILED"].into_iter().zip(counts) {
        wait(SOON, &format!("{name} has {count} messages"), async || {
            let messages = context.get_stream(name).await?.cached_info().state.messages;
            ensure!(messages == count, "it has {messages}");
            Ok(())
        })
        .await;
    }
}
