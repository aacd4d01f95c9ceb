//! Copies a stream with a mirror, while the source takes publishes.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use client::StreamInfo;
use client::progress::{Progress, say};
use jetstream_api::config::Retention;

use crate::config::{self, Phase};
use crate::survey::Link;
use crate::{Migration, verify};

/// How long a mirror may make no progress, before and while publishes are stopped.
const STALL_MAX: Duration = Duration::from_secs(30);
const FENCED_STALL_MAX: Duration = Duration::from_secs(5);
const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_millis(200);
/// Sequences that are few enough to be verified while publishes are stopped.
const REMAINDER_MAX: u64 = 2000;
/// Rounds of verifying what was published during the last one.
const ROUNDS_MAX: usize = 20;

/// Creates the mirror, unless it exists.
pub async fn start(migration: &Migration, name: &str, link: &Link) -> Result<()> {
    let Migration {
        source,
        target,
        choices,
    } = migration;
    let Link::Up { api } = link else {
        bail!("the target cannot reach the source");
    };
    match target.find_stream(name).await?.as_ref().and_then(Phase::of) {
        Some(Phase::Mirroring) => return Ok(()),
        Some(Phase::Staged) => target.delete_stream(name).await?,
        _ => {}
    }
    let config = config::mirror(&source.stream(name).await?, api, choices.replicas);
    target.act(&format!("STREAM.CREATE.{name}"), &config).await
}

/// Waits for the mirror and verifies it, until little is left. Returns the sequence up to which it is verified.
pub async fn copy(migration: &Migration, name: &str) -> Result<u64> {
    let (mut verified_seq, mut equal) = (0, 0);
    for round in 0..ROUNDS_MAX {
        let original = migration.source.stream(name).await?;
        let last_seq = original.state.last_seq;
        if round > 0 && last_seq.saturating_sub(verified_seq) <= REMAINDER_MAX {
            break;
        }
        catch_up(migration, &original, STALL_MAX).await?;
        equal += verify::mirror(migration, name, verified_seq + 1..=last_seq).await?;
        verified_seq = last_seq;
    }
    say(
        name,
        format_args!("verified {equal} messages up to sequence {verified_seq}"),
    );
    Ok(verified_seq)
}

/// With the source fenced: brings the mirror to exactly the source's state.
pub async fn complete(
    migration: &Migration,
    original: &StreamInfo,
    verified_seq: u64,
) -> Result<()> {
    let Migration { source, target, .. } = migration;
    let (name, last_seq) = (original.name(), original.state.last_seq);
    catch_up(migration, original, FENCED_STALL_MAX).await?;
    verify::mirror(migration, name, verified_seq + 1..=last_seq).await?;
    let (now, copy) = tokio::try_join!(source.stream(name), target.stream(name))?;
    ensure!(
        copy.state.last_seq <= now.state.last_seq,
        "the target is ahead of the source, which may have been recreated; start again with --undo"
    );
    // Expiry moves the first sequence all the time, so the gaps after it are compared.
    let gaps = |stream: &StreamInfo| {
        let state = &stream.state;
        (state.last_seq + 1)
            .saturating_sub(state.first_seq.max(1))
            .saturating_sub(state.messages)
    };
    let is_equal = now.state.messages == copy.state.messages
        || now.config.max_age_ns > 0 && gaps(&now) == gaps(&copy);
    // Acknowledged messages that an interest stream has dropped since are dropped again once it has its consumers.
    let is_superset =
        now.config.retention == Retention::Interest && copy.state.messages >= now.state.messages;
    if !is_equal && !is_superset {
        say(
            name,
            "messages were deleted on the source meanwhile; verifying again",
        );
        verify::mirror(migration, name, 1..=last_seq).await?;
    }
    Ok(())
}

/// Waits until the mirror has reached the last sequence that `original` shows.
async fn catch_up(migration: &Migration, original: &StreamInfo, stall_max: Duration) -> Result<()> {
    let (name, goal) = (original.name(), original.state.last_seq);
    let base = original.state.first_seq.saturating_sub(1);
    let mut progress = Progress::new(name, "copying", goal.saturating_sub(base), "sequences");
    let (mut reached, mut since, mut poll) = (0, Instant::now(), POLL_MIN);
    loop {
        let copy = migration.target.stream(name).await?;
        // Verifying deletes messages, which is safe only in our own mirror.
        ensure!(
            Phase::of(&copy) == Some(Phase::Mirroring),
            "the target's stream is no longer the mirror of this migration"
        );
        if copy.state.last_seq >= goal {
            return Ok(());
        }
        if copy.state.last_seq > reached {
            (reached, since) = (copy.state.last_seq, Instant::now());
            progress.set(reached.saturating_sub(base));
        } else if since.elapsed() > stall_max {
            let next = migration.source.first_from(name, reached + 1).await?;
            let why = match (copy.mirror.and_then(|mirror| mirror.error), next) {
                (Some(error), _) => error.description.into_owned(),
                (None, None) => {
                    format!("the source's last messages were deleted; pass --backup {name}")
                }
                (None, Some(_)) => "check the leafnode link and its permissions".to_owned(),
            };
            bail!("the mirror is stuck at sequence {reached} of {goal}: {why}");
        }
        tokio::time::sleep(poll).await;
        poll = (poll + POLL_MIN).min(POLL_MAX);
    }
}
