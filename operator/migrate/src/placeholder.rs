//! Keeps clients from giving a fenced stream its subjects back.
//!
//! Any update can lift the fence, but a server refuses one whose subjects overlap with those of another stream. So an empty,
//! sealed stream holds them. Unlike a seal on the stream itself, it can be removed again.

use anyhow::{Context as _, Result};
use client::{Endpoint, StreamInfo, codes, unless};
use serde_json::{Value, json};

use crate::config;

const PREFIX: &str = "_WEIR_MOVED_";

pub fn name_of(stream: &str) -> String {
    format!("{PREFIX}{stream}")
}

pub fn is_placeholder(stream: &StreamInfo) -> bool {
    stream.name().starts_with(PREFIX) && stream.state.messages == 0
}

/// Creates the placeholder without the subjects, so that an account's limits refuse it before publishes stop.
pub async fn prepare(source: &Endpoint, original: &StreamInfo) -> Result<()> {
    let name = name_of(original.name());
    // A stream with a subject such as `>` leaves none unused until it is fenced.
    let overlaps = original.captures(&config::unused_subject(&name));
    if !is_needed(original) || overlaps || source.find_stream(&name).await?.is_some() {
        return Ok(());
    }
    let created = create(source, &name, idle_config(original)).await;
    created.with_context(|| {
        format!("the source's account must allow one more stream, {name}, to hold the subjects")
    })
}

async fn create(source: &Endpoint, name: &str, mut config: Value) -> Result<()> {
    let call = format!("STREAM.CREATE.{name}");
    if unless(codes::MAX_BYTES_REQUIRED, source.act(&call, &config).await)?.is_none() {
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
    config["subjects"] = held_subjects(original).into();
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

/// A filter that covers the fenced stream's own subject cannot be held. Any other subject in it blocks a declaration too.
fn held_subjects(original: &StreamInfo) -> Vec<String> {
    let own = config::unfenced(original);
    let held = config::subjects(&own).map(|filter| {
        let fence = config::unused_subject(original.name());
        match subject::matches(filter.as_bytes(), fence.as_bytes()) {
            true => config::unused_subject(&name_of(original.name())),
            false => filter.to_owned(),
        }
    });
    held.collect()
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
        "subjects": [config::unused_subject(&name)],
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_subjects_overlap_with_the_original_but_not_with_the_fence() {
        for filter in ["a", "a.>", "*", "*.*", "*.>", ">"] {
            let mut stream = StreamInfo {
                config: json!({"name": "S", "subjects": [filter]}).into(),
                ..StreamInfo::default()
            };
            stream.config = config::fenced(&stream).into();
            let held = held_subjects(&stream).remove(0);
            assert!(subject::overlaps(held.as_bytes(), filter.as_bytes()));
            assert!(!subject::overlaps(held.as_bytes(), b"_WEIR_MIGRATED.S"));
        }
    }
}
