//! Keeps clients from giving a fenced stream its subjects back.
//!
//! Any update can lift the fence, but a server refuses one whose subjects overlap with those of another stream. So an empty,
//! sealed stream holds them. Unlike a seal on the stream itself, it can be removed again.

use anyhow::{Context as _, Result};
use client::{Endpoint, StreamInfo, unless};
use serde_json::{Value, json};

use crate::config;

const PREFIX: &str = "_WEIR_MOVED_";
/// The error of an account that demands `max_bytes`.
const MAX_BYTES_REQUIRED: u64 = 10113;

pub fn name_of(stream: &str) -> String {
    format!("{PREFIX}{stream}")
}

pub fn is_placeholder(stream: &StreamInfo) -> bool {
    stream.name().starts_with(PREFIX) && stream.state.messages == 0
}

/// Creates the placeholder without the subjects, so that an account's limits refuse it before publishes stop.
pub async fn prepare(source: &Endpoint, original: &StreamInfo) -> Result<()> {
    let name = name_of(original.name());
    if !is_needed(original) || source.find_stream(&name).await?.is_some() {
        return Ok(());
    }
    let created = create(source, &name, idle_config(original)).await;
    created.with_context(|| {
        format!("the source's account must allow one more stream, {name}, to hold the subjects")
    })
}

async fn create(source: &Endpoint, name: &str, mut config: Value) -> Result<()> {
    let call = format!("STREAM.CREATE.{name}");
    if unless(MAX_BYTES_REQUIRED, source.act(&call, &config).await)?.is_none() {
        config["max_bytes"] = 1.into();
        source.act(&call, &config).await?;
    }
    // It takes the only slot. A client that finds its stream by subject then fails, instead of waiting here for ever.
    let consumer = json!({"durable_name": "moved", "ack_policy": "explicit"});
    let body = json!({"stream_name": name, "config": consumer});
    let call = format!("CONSUMER.CREATE.{name}.moved");
    source.act(&call, &body).await
}

/// Gives the subjects of a fenced stream to its placeholder. The same update seals that, so it never stores a publish.
pub async fn hold(source: &Endpoint, original: &StreamInfo) -> Result<()> {
    if !is_needed(original) {
        return Ok(());
    }
    prepare(source, original).await?;
    let placeholder = source.stream(&name_of(original.name())).await?;
    if placeholder.config.sealed {
        return Ok(());
    }
    let mut config = placeholder.config.json().clone();
    config["subjects"] = config::unfenced(original)["subjects"].take();
    config["sealed"] = true.into();
    // A seal implies these, and a repeated request without them would be refused.
    config["deny_delete"] = true.into();
    config["deny_purge"] = true.into();
    let held = source.update_stream(placeholder.name(), &config).await;
    held.context("cannot hold the subjects on the source; is something resetting them?")
}

/// Frees the subjects of the stream `name`.
pub async fn remove(endpoint: &Endpoint, name: &str) -> Result<()> {
    match endpoint.find_stream(&name_of(name)).await? {
        Some(found) if is_placeholder(&found) => endpoint.delete_stream(found.name()).await,
        _ => Ok(()),
    }
}

fn is_needed(original: &StreamInfo) -> bool {
    let config = config::unfenced(original);
    !original.config.sealed && config::subjects(&config).next().is_some()
}

fn idle_config(original: &StreamInfo) -> Value {
    let name = name_of(original.name());
    let own = config::unfenced(original);
    // Other publishes cross the link, and a refusal would reach the publisher before the target's acknowledgement.
    let is_bucket = config::subjects(&own).all(|it| it.starts_with("$KV."));
    let mut config = json!({
        "name": name,
        "description": "Holds the subjects of a stream that weir migrate has moved",
        "subjects": [name],
        "no_ack": !is_bucket,
        "max_consumers": 1,
    });
    // An account may have limits for only this storage and replica count.
    for key in ["storage", "num_replicas", "placement"] {
        if let Some(value) = own.get(key) {
            config[key] = value.clone();
        }
    }
    config
}
