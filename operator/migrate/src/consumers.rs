//! Moves consumers with their positions.
//!
//! They are paused on both sides while they move, until a time that marks the pause as the migration's own.

use anyhow::{Context as _, Result};
use client::progress::say;
use client::{ConsumerInfo, Endpoint, code, codes, forget_server_metadata, unless};
use jetstream_api::consumer::config::AckPolicy;
use serde_json::{Value, json};

use crate::Migration;
use crate::config::remove;

/// The first version that can pause consumers.
pub const PAUSE_VERSION: (u32, u32) = (2, 11);

/// Times in nanoseconds end in 2262.
const PAUSED_UNTIL: &str = "2222-02-22T22:22:22Z";
const PAUSE_LEVEL: &str = "1";

/// The consumers of a stream that the migration moves.
pub async fn moving(endpoint: &Endpoint, stream: &str) -> Result<Vec<ConsumerInfo>> {
    let all = endpoint.consumers(stream).await?;
    Ok(all.into_iter().filter(moves).collect())
}

/// Ordered consumers and watchers are recreated by their clients, and those of mirrors and sources by the server.
fn moves(consumer: &ConsumerInfo) -> bool {
    let config = &consumer.config;
    !is_internal(consumer) && (config.is_durable() || config.json()["ack_policy"] != "none")
}

fn is_internal(consumer: &ConsumerInfo) -> bool {
    consumer.config.is_copying() || consumer.config.ack_policy == AckPolicy::FlowControl
}

/// Deletes the ordered consumers and watchers of a redirected stream, which would never get another message. Their clients
/// recreate them on the target.
pub async fn end_watchers(source: &Endpoint, stream: &str) -> Result<()> {
    for consumer in source.consumers(stream).await? {
        if moves(&consumer) || is_internal(&consumer) {
            continue;
        }
        let name = &consumer.name;
        let call = format!("CONSUMER.DELETE.{stream}.{name}");
        let deleted = source.act(&call, &Value::Null).await;
        unless(codes::CONSUMER_NOT_FOUND, deleted)?;
        say(stream, format_args!("ended watcher {name} on the source"));
    }
    Ok(())
}

fn is_held(consumer: &ConsumerInfo) -> bool {
    consumer.config.json()["pause_until"] == PAUSED_UNTIL
}

/// Keeps workers from getting messages on the source that the target will deliver too.
pub async fn pause(source: &Endpoint, stream: &str) -> Result<()> {
    if source.version() < PAUSE_VERSION {
        return Ok(());
    }
    for consumer in moving(source, stream)
        .await?
        .iter()
        .filter(|consumer| !consumer.paused)
    {
        let call = format!("CONSUMER.PAUSE.{stream}.{}", consumer.name);
        source
            .act(&call, &json!({"pause_until": PAUSED_UNTIL}))
            .await?;
    }
    Ok(())
}

pub async fn resume(endpoint: &Endpoint, stream: &str) -> Result<()> {
    resume_except(endpoint, stream, &[]).await
}

async fn resume_except(endpoint: &Endpoint, stream: &str, names: &[&String]) -> Result<()> {
    for consumer in moving(endpoint, stream)
        .await?
        .iter()
        .filter(|consumer| is_held(consumer) && !names.contains(&&consumer.name))
    {
        let call = format!("CONSUMER.PAUSE.{stream}.{}", consumer.name);
        endpoint.act(&call, &Value::Null).await?;
    }
    forget_pauses(endpoint, stream).await
}

/// A resumed consumer can keep the API level that its pause required, and then differs from the one that an application
/// creates. An update makes the server compute the level again.
pub async fn forget_pauses(endpoint: &Endpoint, stream: &str) -> Result<()> {
    for ConsumerInfo { config, status } in moving(endpoint, stream).await? {
        let level = config.metadata.get(jetstream_api::level::REQUIRED);
        if config.pause_until.is_none() && level.is_some_and(|it| it == PAUSE_LEVEL) {
            let body = json!({"stream_name": stream, "config": config, "action": "update"});
            let call = format!("CONSUMER.CREATE.{stream}.{}", status.name);
            endpoint.act(&call, &body).await?;
        }
    }
    Ok(())
}

/// Creates the consumers that the target lacks; a backup of a replicated stream can lack some too. Returns how many the
/// source has. One that cannot move stays paused for the next run, and does not hold up the others.
pub async fn carry_over(migration: &Migration, stream: &str) -> Result<usize> {
    let consumers = moving(&migration.source, stream).await?;
    let (mut outcome, mut refused) = (Ok(()), Vec::new());
    for consumer in &consumers {
        let moved = carry_one(migration, stream, consumer).await;
        match moved.with_context(|| format!("cannot move consumer {}", consumer.name)) {
            Err(error) if code(&error).is_some_and(|it| it != codes::TEMPORARILY_UNAVAILABLE) => {
                refused.push(&consumer.name);
                outcome = outcome.and(Err(error));
            }
            moved => moved?,
        }
    }
    if consumers.iter().any(ConsumerInfo::wants_scheduling) {
        for warning in migration.target.scheduling_warnings(stream).await? {
            say(stream, format_args!("warning: {warning}"));
        }
    }
    let resumed = resume_except(&migration.target, stream, &refused).await;
    outcome.and(resumed).map(|()| consumers.len())
}

async fn carry_one(migration: &Migration, stream: &str, consumer: &ConsumerInfo) -> Result<()> {
    let (target, name) = (&migration.target, &consumer.name);
    match target.find_consumer(stream, name).await? {
        Some(copy) if copy.resume_seq() == consumer.resume_seq() => return Ok(()),
        // An interrupted run has created it, and perhaps not positioned it.
        Some(copy) if copy.paused && copy.delivered.consumer_seq == 0 => {}
        Some(_) => return Ok(()),
        None => {
            if !consumer.can_be_reset() {
                say(
                    stream,
                    format_args!("consumer {name} gets deliver policy by_start_sequence"),
                );
            }
            let config = config(consumer, migration.choices.replicas);
            let body = json!({"stream_name": stream, "config": config, "action": "create"});
            target
                .act(&format!("CONSUMER.CREATE.{stream}.{name}"), &body)
                .await?;
        }
    }
    // Without an ack floor, its own start is right.
    if consumer.can_be_reset()
        && consumer
            .delivered
            .consumer_seq
            .max(consumer.ack_floor.stream_seq)
            > 0
        && consumer.resume_seq() > 1
    {
        let body = json!({"seq": consumer.resume_seq()});
        let call = format!("CONSUMER.RESET.{stream}.{name}");
        let reset = target.act(&call, &body).await;
        if unless(codes::INVALID_CONSUMER_RESET, reset)?.is_none() {
            let warning = format!("warning: consumer {name} skips messages before its start time");
            say(stream, warning);
        }
    }
    Ok(())
}

fn config(consumer: &ConsumerInfo, replicas: Option<u32>) -> Value {
    let mut config = consumer.config.json().clone();
    forget_server_metadata(&mut config);
    // A push consumer would deliver from its start at once.
    if !consumer.paused {
        config["pause_until"] = PAUSED_UNTIL.into();
    }
    if !consumer.can_be_reset() {
        config["deliver_policy"] = "by_start_sequence".into();
        config["opt_start_seq"] = consumer.resume_seq().into();
    }
    if replicas.is_some() {
        remove(&mut config, &["num_replicas"]);
    }
    config
}
