//! Keeps a migration within the payload limits of both accounts.

use anyhow::{Context as _, Result};
use client::encode;
use client::payload::chunk_bytes;

use crate::plan::{Method, Plan};
use crate::{Migration, config, consumers};

const CHUNK_BYTES_MAX: usize = 128 * 1024;
/// Upper bounds of what the migration adds to a configuration and its request, and to each source, besides names.
const REQUEST_OVERHEAD_BYTES: usize = 192;
const SOURCE_OVERHEAD_BYTES: usize = 40;

/// Fails before any change if a side would refuse a request. Returns the size for the chunks of backups.
pub async fn check(migration: &Migration, plan: &Plan) -> Result<usize> {
    let Migration { source, target, .. } = migration;
    let (mut least, mut most) = (REQUEST_OVERHEAD_BYTES, 0);
    for step in plan.steps.iter().filter(|step| step.method != Method::Done) {
        let stream = source.stream(&step.name).await?;
        let sources = stream.sources.len() * SOURCE_OVERHEAD_BYTES;
        let mut bytes = encode(&config::fenced(&stream)).len() + sources;
        for consumer in consumers::moving(source, &step.name).await? {
            bytes = bytes.max(encode(consumer.config.json()).len());
        }
        least = least.max(bytes + step.name.len() + REQUEST_OVERHEAD_BYTES);
        if matches!(step.method, Method::Backup(_)) {
            most = CHUNK_BYTES_MAX;
        }
    }
    let refusal = |side: &str| {
        format!(
            "the {side} refuses requests of {least} bytes; raise the max_payload of its account"
        )
    };
    let on_source = chunk_bytes(source, least, least).await;
    on_source.with_context(|| refusal("source"))?;
    let on_target = chunk_bytes(target, least, most).await;
    on_target.with_context(|| refusal("target"))
}
