//! Merges a live session store into its staged backup, on the leader of the backup. No store runs on either stream meanwhile.

use std::sync::Arc;

use mqtt::store::merge::Merger;
use replicas::blocking;
use replicas::env::Env;
use replicas::level::Feature;
use replicas::replica::Replica;

use super::failure::Failure;
use super::log::StreamLog;
use super::migration;
use super::resources::now_ms;
use super::writer::Writer;

/// Converts a backup of an earlier release.
pub async fn prepare_merge(
    env: &Arc<Env>,
    staged: &Arc<Replica>,
    role_count: u64,
) -> Result<(), String> {
    let migrated = migration::run(writer(env, staged, role_count)?).await;
    migrated.map_err(|failure| format!("cannot migrate the backup: {failure}"))
}

/// `live` must be frozen. After an error, the staged stream may have a part of it, and must be discarded.
pub async fn merge(
    env: &Arc<Env>,
    staged: &Arc<Replica>,
    live: &Arc<Replica>,
    role_count: u64,
) -> Result<(), String> {
    let merged = run(writer(env, staged, role_count)?, live).await;
    merged.map_err(|failure| format!("cannot merge the MQTT sessions: {failure}"))
}

fn writer<'a>(
    env: &'a Arc<Env>,
    replica: &'a Arc<Replica>,
    role_count: u64,
) -> Result<Writer<'a>, String> {
    if !env.level.has(Feature::MqttRecords) {
        let level = Feature::MqttRecords.level();
        return Err(format!("merging MQTT sessions needs feature level {level}"));
    }
    Ok(Writer {
        env,
        replica,
        role_count,
    })
}

async fn run(writer: Writer<'_>, live: &Arc<Replica>) -> Result<(), Failure> {
    if migration::has_journal(writer.replica)? || migration::has_journal(live)? {
        return Err(Failure::Open("it has not been migrated yet"));
    }
    let base = StreamLog::new(writer.replica);
    let live = StreamLog::new(live);
    let check = || base.check().and_then(|()| live.check());
    let merger = blocking::run(true, || Merger::new(&base, &live, now_ms(writer.replica)));
    check()?;
    let mut merger = merger.map_err(Failure::Open)?;
    loop {
        let step = blocking::run(true, || merger.step(&base, &live));
        check()?;
        let Some(commit) = step.map_err(Failure::Open)? else {
            return Ok(());
        };
        writer.commit(commit, 0).await?;
    }
}
