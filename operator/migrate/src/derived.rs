//! Streams that mirror or source other streams of the account. They move after their origins, which take publishes on the
//! target by then.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::progress::say;
use client::{ConsumerInfo, Endpoint, SourceInfo, codes, unless};
use jetstream_api::config::Retention;
use serde_json::Value;

use crate::Migration;
use crate::config::{self, ChangedStart};
use crate::plan::Step;

/// How long a stream may take to source the rest of its fenced origins.
const SOURCING_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a moved stream may make no progress with an origin.
const STALL_MAX: Duration = Duration::from_secs(30);
/// Copies acknowledge at the origin's next heartbeat, which comes every second. Publishes are stopped meanwhile.
const ACKNOWLEDGEMENT_TIMEOUT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(100);

/// The consumers that the server keeps on a stream for its dependants.
async fn readers(endpoint: &Endpoint, step: &Step) -> Result<Vec<ConsumerInfo>> {
    if step.dependants.is_empty() {
        return Ok(Vec::new());
    }
    let mut consumers = endpoint.consumers(&step.name).await?;
    consumers.retain(|consumer| {
        let copy = consumer.config.copying_stream();
        copy.is_some_and(|copy| step.dependants.iter().any(|name| name == copy.stream))
    });
    Ok(consumers)
}

/// Lets the dependants of a fenced work queue acknowledge what they have. The rest would stay in the target's queue.
pub async fn await_acknowledgements(migration: &Migration, step: &Step) -> Result<()> {
    let began = Instant::now();
    let is_busy = |reader: &ConsumerInfo| reader.num_pending + reader.num_ack_pending > 0;
    while began.elapsed() < ACKNOWLEDGEMENT_TIMEOUT
        && readers(&migration.source, step).await?.iter().any(is_busy)
    {
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

/// Deletes the readers that came with a backup. They would keep messages for the dependants on the source.
pub async fn delete_restored_readers(migration: &Migration, step: &Step) -> Result<()> {
    for reader in readers(&migration.target, step).await? {
        let call = format!("CONSUMER.DELETE.{}.{}", step.name, reader.name);
        unless(
            codes::CONSUMER_NOT_FOUND,
            migration.target.act(&call, &Value::Null).await,
        )?;
    }
    Ok(())
}

/// Waits until a stream of the source has sourced all of its local origins, which are fenced by now.
pub async fn await_on_source(migration: &Migration, name: &str) -> Result<()> {
    let began = Instant::now();
    loop {
        let stream = migration.source.stream(name).await?;
        let mut behind = None;
        for origin in &stream.sources {
            // A lag of 0 counts only if the origin was heard after this began.
            let is_fresh =
                u128::try_from(origin.active_ns).is_ok_and(|ago| ago < began.elapsed().as_nanos());
            if (origin.lag > 0 || !is_fresh)
                && stream.local_origins().any(|local| local == origin.name)
                && migration.source.find_stream(&origin.name).await?.is_some()
            {
                behind = Some(&origin.name);
            }
        }
        let Some(origin) = behind else {
            return Ok(());
        };
        ensure!(
            began.elapsed() < SOURCING_TIMEOUT,
            "it has not sourced all of {origin} yet; try again"
        );
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until the target's stream follows each local origin, and has what that held when this began.
pub async fn await_on_target(migration: &Migration, name: &str) -> Result<()> {
    let target = &migration.target;
    for origin in target.stream(name).await?.local_origins() {
        let Some(goal) = target.find_stream(origin).await? else {
            continue;
        };
        let goal = goal.state.last_seq;
        let (mut reached, mut since) = (0, Instant::now());
        loop {
            let copy = target.stream(name).await?;
            let position = |status: &SourceInfo| match copy.mirror {
                Some(_) => copy.state.last_seq,
                None => status.seq,
            };
            let has_caught_up = |status: &SourceInfo| {
                is_attached(status) && (status.lag == 0 || position(status) >= goal)
            };
            let statuses = || copy.following(origin);
            if statuses().next().is_some() && statuses().all(has_caught_up) {
                break;
            }
            let progress = statuses().map(position).sum();
            if progress > reached {
                (reached, since) = (progress, Instant::now());
            }
            let error = statuses().find_map(|status| Some(&*status.error.as_ref()?.description));
            ensure!(
                since.elapsed() < STALL_MAX,
                "it does not catch up with {origin} on the target: {}",
                error.unwrap_or("no progress")
            );
            tokio::time::sleep(POLL).await;
        }
        say(name, format_args!("follows {origin} on the target"));
    }
    Ok(())
}

fn is_attached(status: &SourceInfo) -> bool {
    status.active_ns >= 0 && status.error.is_none()
}

/// Describes the messages that the origins have stored since their cut-over, and may have removed before this stream
/// followed them.
pub async fn gaps(migration: &Migration, name: &str) -> Result<Vec<String>> {
    let Migration { source, target, .. } = migration;
    let stream = source.stream(name).await?;
    let mut gaps = Vec::new();
    for origin in stream.local_origins() {
        let (Some(before), Some(now)) =
            tokio::try_join!(source.find_stream(origin), target.find_stream(origin))?
        else {
            continue;
        };
        let replaces_too =
            stream.config.max_msgs_per_subject > 0 && now.config.max_msgs_per_subject > 0;
        let last_seq = match now.config.retention {
            // Its cut-over was finished without this stream.
            Retention::Interest => now.state.last_seq,
            _ if now.has_limits_retention() && !replaces_too => {
                now.state.first_seq.saturating_sub(1)
            }
            _ => continue,
        };
        let first_seq = before.state.last_seq + 1;
        if first_seq <= last_seq {
            gaps.push(format!(
                "{name} may lack sequences {first_seq} to {last_seq} of {origin}, which did not keep them for it"
            ));
        }
    }
    Ok(gaps)
}

/// Removes the start sequences that the migration has given to a finished stream. Returns the origins whose start
/// sequence has to stay, because the stream would source their messages again without it.
pub async fn revert_config(migration: &Migration, name: &str) -> Result<Vec<String>> {
    let Migration { source, target, .. } = migration;
    let (original, copy) = tokio::try_join!(source.stream(name), target.stream(name))?;
    let mut config = copy.config.json().clone();
    let mut kept = Vec::new();
    if copy.config.sealed {
        return Ok(kept);
    }
    for start in config::changed_starts(&original, &copy) {
        match reaches_start(target, name, &start).await? {
            true => start.revert(&mut config),
            false => kept.push(start.origin.to_owned()),
        }
    }
    if config != *copy.config.json() {
        target.update_stream(name, &config).await?;
    }
    Ok(kept)
}

/// Waits until the stream's position stands in for the start sequence. An idle source gets it with a heartbeat.
async fn reaches_start(target: &Endpoint, name: &str, start: &ChangedStart<'_>) -> Result<bool> {
    let began = Instant::now();
    while began.elapsed() < STALL_MAX {
        let copy = target.stream(name).await?;
        // Until the origin has answered, the position can be that of the backup, which names another stream.
        let has_reached = |it: &SourceInfo| is_attached(it) && it.seq + 1 >= start.start_seq;
        let statuses = || copy.following(start.origin);
        if statuses().next().is_some() && statuses().all(has_reached) {
            return Ok(true);
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(false)
}
