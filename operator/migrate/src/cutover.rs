//! Moves a stream's subjects and consumers to the target, or back if that has not happened yet.
//!
//! The source is fenced, and a placeholder holds its subjects, before the target gets them, so no message is stored by both.
//! A failure before the target's promotion gives the subjects back to the source. After it, the only way is forward.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use client::StreamInfo;
use client::progress::say;
use jetstream_api::config::Retention;
use serde_json::Value;

use crate::config::{self, Phase};
use crate::outcome::{OutcomeUnknown, outcome_unknown, unknown_unless_refused};
use crate::plan::{Method, Step, has_taken_over, is_cut_over};
use crate::{
    Migration, backup, consumers, derived, duplicates, live, placeholder, repeats, verify,
};

/// How long a fenced stream's last sequence must stand still: publishes that it had accepted may still be stored.
const QUIET: Duration = Duration::from_millis(100);
const QUIET_ATTEMPTS_MAX: usize = 100;
const UNFINISHED: &str = "the target takes the publishes; run again with --cut-over to finish";

/// Moves the subjects and consumers; [`finish`] must follow. Returns the gaps of a stream that copies others.
pub async fn run(migration: &Migration, step: &Step, chunk_bytes: usize) -> Result<Vec<String>> {
    let name = &step.name;
    let verified_seq = match &step.method {
        Method::Live => Some(live::copy(migration, name).await?),
        Method::Backup(_) => {
            delete_copy(migration, name).await?;
            derived::await_on_source(migration, name).await?;
            None
        }
        Method::Finish => return attach(migration, name).await.map(|()| Vec::new()),
        Method::Done => return close_source(migration, name).await.map(|()| Vec::new()),
        Method::NeedsLink | Method::Blocked { .. } => return Ok(Vec::new()),
    };
    let last_seq = match switch(migration, step, verified_seq, chunk_bytes).await {
        Ok(last_seq) => last_seq,
        Err(error) if error.is::<OutcomeUnknown>() => return Err(error),
        Err(error) => {
            match roll_back(migration, name).await {
                Ok(()) => say(name, "the source takes publishes again"),
                Err(error) => say(
                    name,
                    format_args!("run with --undo to restart the source: {error:#}"),
                ),
            }
            return Err(error);
        }
    };
    attach(migration, name).await?;
    let original = migration.source.stream(name).await?;
    ensure!(
        original.state.last_seq == last_seq || original.grows_by_itself() || original.has_origins(),
        "the source stored sequences {} to {} after the cut-over, and the target lacks them; \
         is something resetting its subjects?",
        last_seq + 1,
        original.state.last_seq
    );
    derived::gaps(migration, name).await
}

/// The part during which publishes are stopped. Returns the source's last sequence.
async fn switch(
    migration: &Migration,
    step: &Step,
    verified_seq: Option<u64>,
    chunk_bytes: usize,
) -> Result<u64> {
    let name = &step.name;
    let source = &migration.source;
    placeholder::prepare(source, &source.stream(name).await?).await?;
    // On the way back, the target has that of the first move.
    placeholder::remove(&migration.target, name).await?;
    consumers::pause(source, name).await?;
    if verified_seq.is_some() {
        repeats::check(migration, name).await?;
    }
    let began = Instant::now();
    let original = fence(migration, name).await?;
    match verified_seq {
        Some(verified_seq) => {
            live::complete(migration, &original, verified_seq).await?;
            promote(migration, &original).await?;
        }
        None => by_backup(migration, step, &original, chunk_bytes).await?,
    }
    let (last_seq, pause) = (original.state.last_seq, began.elapsed().as_secs_f64());
    say(
        name,
        format_args!("cut over after sequence {last_seq}; publishes were stopped for {pause:.2} s"),
    );
    Ok(last_seq)
}

/// Returns the stream once it stores nothing more.
async fn fence(migration: &Migration, name: &str) -> Result<StreamInfo> {
    let source = &migration.source;
    let stream = source.stream(name).await?;
    if stream.config.sealed {
        return Ok(stream);
    }
    source.update_stream(name, &config::fenced(&stream)).await?;
    let mut earlier = source.stream(name).await?;
    for _ in 0..QUIET_ATTEMPTS_MAX {
        tokio::time::sleep(QUIET).await;
        let stream = source.stream(name).await?;
        let is_quiet = stream.state.last_seq == earlier.state.last_seq || stream.grows_by_itself();
        if is_quiet && config::is_fenced(&stream) {
            return Ok(stream);
        }
        earlier = stream;
    }
    bail!("the source keeps storing messages; is something resetting its subjects?")
}

async fn by_backup(
    migration: &Migration,
    step: &Step,
    original: &StreamInfo,
    chunk_bytes: usize,
) -> Result<()> {
    let name = original.name();
    // Schedules are restored only together with their subjects, and a stream with origins starts to consume them.
    let is_staged = !original.has_origins() && !original.config.allow_msg_schedules;
    let phase = if is_staged {
        Phase::Staged
    } else {
        Phase::Promoted
    };
    if original.config.retention == Retention::WorkQueue {
        derived::await_acknowledgements(migration, step).await?;
    }
    if !is_staged {
        placeholder::hold(&migration.source, original).await?;
    }
    let config = target_config(migration, original, phase).await?;
    let (before, copy) = backup::transfer(migration, original, &config, chunk_bytes).await?;
    let verified = async {
        derived::delete_restored_readers(migration, step).await?;
        verify::restored(migration, name, &before, &copy).await
    };
    let verified = verified.await;
    let samples = match is_staged {
        true => verified?,
        false => verified
            .context("the restored stream is in use, but failed verification")
            .map_err(outcome_unknown)?,
    };
    say(
        name,
        format_args!(
            "restored {} messages, and verified the content of {samples}",
            copy.messages
        ),
    );
    match is_staged {
        true => promote(migration, original).await,
        false => Ok(()),
    }
}

async fn promote(migration: &Migration, original: &StreamInfo) -> Result<()> {
    let name = original.name();
    // Not earlier: from now on publishers wait for their timeout, instead of getting "no responders".
    placeholder::hold(&migration.source, original).await?;
    let now = migration.source.stream(name).await?;
    let is_unchanged = now.state.last_seq == original.state.last_seq || now.grows_by_itself();
    ensure!(
        is_unchanged && (config::is_fenced(&now) || now.config.sealed),
        "the source was changed during the cut-over; is something resetting its subjects?"
    );
    let config = target_config(migration, original, Phase::Promoted).await?;
    // Not repeated: the refusal of a second attempt would say nothing of the first.
    let call = format!("STREAM.UPDATE.{name}");
    let updated = migration.target.call_once::<Value>(&call, &config).await;
    updated.map(drop).map_err(unknown_unless_refused)
}

/// Ends what the API can end on the source of a promoted stream: declarations and direct gets.
async fn close_source(migration: &Migration, name: &str) -> Result<()> {
    let source = &migration.source;
    let original = source.stream(name).await?;
    if !config::is_fenced(&original) || original.config.sealed {
        return Ok(());
    }
    placeholder::hold(source, &original).await?;
    if original.config.allow_direct {
        let config = config::without_direct_gets(&original);
        source.update_stream(name, &config).await?;
    }
    Ok(())
}

/// Gives the promoted stream its consumers, and verifies that it follows its origins.
async fn attach(migration: &Migration, name: &str) -> Result<()> {
    let attached = async {
        close_source(migration, name).await?;
        if let Some(warning) = duplicates::warning(&migration.source.stream(name).await?) {
            say(name, warning);
        }
        let count = consumers::carry_over(migration, name).await?;
        derived::await_on_target(migration, name).await?;
        say(name, format_args!("done; consumers moved: {count}"));
        anyhow::Ok(())
    };
    attached.await.context(UNFINISHED)
}

/// Sets the retention policy and the seal. Every stream that copies this one must follow it on the target by now.
pub async fn finish(migration: &Migration, name: &str) -> Result<()> {
    let Migration { source, target, .. } = migration;
    let finished = async {
        let (original, copy) = tokio::try_join!(source.stream(name), target.stream(name))?;
        let mut config = config::target(&original, Phase::Done, migration.choices.replicas);
        if let Some(sources) = copy.config.json().get("sources") {
            config["sources"] = sources.clone();
        }
        target.update_stream(name, &config).await?;
        if original.config.sealed {
            return Ok(());
        }
        // Weir keeps a mark that is omitted. nats-server drops it, and must: it would refuse the applications' creates.
        config::remove(&mut config["metadata"], &[config::PHASE_KEY]);
        target.act(&format!("STREAM.UPDATE.{name}"), &config).await
    };
    finished.await.context(UNFINISHED)
}

async fn target_config(
    migration: &Migration,
    original: &StreamInfo,
    phase: Phase,
) -> Result<Value> {
    let mut config = config::target(original, phase, migration.choices.replicas);
    let mut last_seqs = BTreeMap::new();
    for name in original.local_origins() {
        if let Some(origin) = migration.source.find_stream(name).await? {
            // A restored reader may have delivered later messages from the target before it was deleted.
            let position = original.following(name).map(|status| status.seq).min();
            last_seqs.insert(name, origin.state.last_seq.max(position.unwrap_or(0)));
        }
    }
    config::start_sources_after(&mut config, |name| last_seqs.get(name).copied());
    Ok(config)
}

/// Deletes the target's stream if it is an unfinished copy.
async fn delete_copy(migration: &Migration, name: &str) -> Result<bool> {
    let phase = migration
        .target
        .find_stream(name)
        .await?
        .as_ref()
        .and_then(Phase::of);
    let is_copy = matches!(phase, Some(Phase::Mirroring | Phase::Staged));
    if is_copy {
        migration.target.delete_stream(name).await?;
    }
    Ok(is_copy)
}

/// Gives the source its subjects back and resumes its consumers. A mirror stays, for the next attempt.
async fn roll_back(migration: &Migration, name: &str) -> Result<()> {
    let source = &migration.source;
    placeholder::remove(source, name).await?;
    let original = source.stream(name).await?;
    if config::has_fence_notes(&original) {
        let unfenced = config::unfenced(&original);
        source.update_stream(name, &unfenced).await?;
        if config::has_fence_notes(&source.stream(name).await?) {
            let emptied = config::with_empty_fence_notes(&original);
            source.update_stream(name, &emptied).await?;
        }
    }
    consumers::resume(source, name).await
}

/// False if the stream is cut over, and so left as it is.
pub async fn undo(migration: &Migration, name: &str) -> Result<bool> {
    let original = migration.source.stream(name).await?;
    let copy = migration.target.find_stream(name).await?;
    if copy.is_some_and(|copy| is_cut_over(&original, &copy) || has_taken_over(&copy)) {
        return Ok(false);
    }
    // First, so that it cannot be promoted once the source has its subjects again.
    if delete_copy(migration, name).await? {
        say(name, "deleted the copy on the target");
    }
    roll_back(migration, name).await?;
    if config::is_fenced(&original) {
        say(name, "the source takes publishes again");
    }
    Ok(true)
}
