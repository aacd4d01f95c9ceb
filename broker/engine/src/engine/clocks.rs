//! Whether this server's clock is right: what it told before the last stop, and what other servers' tell.
//!
//! One clock that is a year ahead would have every message with an age limit expire in all streams that its server
//! comes to lead. So before it opens any, it compares its time with theirs.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use consensus::{MachineError, NodeId};
use storage::format::{Format, NewerFormat};
use storage::fs::{FileSystem, read_either_copy, write_file_twice};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::clock::JUMP_MAX;
use crate::cluster::Cluster;
use crate::env::Env;
use crate::format::json_version;
use crate::peer::rpc;

const FORMAT: Format = Format::new("clock file", 1);
const FILE: &str = "clock";
const FILE_BYTES_MAX: u64 = 4096;
/// How often the time is written down.
const RECORD_EVERY: Duration = Duration::from_secs(600);
/// How often a clock that is doubted is compared with those of others.
const LOOK: Duration = Duration::from_secs(5);
/// How long a start waits for a server that tells its time. Without one, what was written down has to do.
const PATIENCE: Duration = Duration::from_secs(2);
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// Refuses a file of a newer release, which would be overwritten. A missing or corrupt one does no harm.
pub(super) fn check_format(fs: &dyn FileSystem, store_dir: &Path) -> Result<(), NewerFormat> {
    match read_either_copy(fs, &store_dir.join(FILE), FILE_BYTES_MAX) {
        Ok(text) => FORMAT.check(json_version(&text)),
        Err(error) => NewerFormat::of(&error).map_or(Ok(()), Err),
    }
}

/// Has time go on after what was written down last.
pub(super) fn resume(env: &Env) {
    if let Some(recorded_ns) = recorded_ns(env) {
        env.clock.resume(recorded_ns);
    }
}

/// Compares the clock with those of other servers, before streams are opened. Who was away for a moment needs not.
pub(super) async fn compare(cluster: &Arc<Cluster>) {
    let env = &cluster.env;
    let recorded_ns = recorded_ns(env);
    let away = |since_ns| Duration::from_nanos(env.now_ns().abs_diff(since_ns));
    let was_here = recorded_ns.is_some_and(|ns| away(ns) <= RECORD_EVERY + JUMP_MAX);
    if !env.is_clustered() || (was_here && !env.clock.is_doubted()) {
        return;
    }
    let deadline = Instant::now() + PATIENCE;
    while Instant::now() < deadline {
        if let Some(others_ns) = ask(cluster).await {
            // It is later than when this server ran last, whatever they tell.
            return env
                .clock
                .begin_beside(others_ns.max(recorded_ns.unwrap_or(others_ns)));
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

/// Writes the time down now and then, and has others decide about a clock that is doubted.
pub(super) async fn run(cluster: Arc<Cluster>) {
    let mut ticks = tokio::time::interval(LOOK);
    let mut next_record = Instant::now();
    loop {
        ticks.tick().await;
        if Instant::now() >= next_record {
            record(&cluster.env).await;
            next_record = Instant::now() + RECORD_EVERY;
        }
        if cluster.env.clock.is_doubted()
            && let Some(others_ns) = ask(&cluster).await
        {
            cluster.env.clock.hear(others_ns);
        }
    }
}

/// What most other servers that can be reached vouch for: of their times the one in the middle.
async fn ask(cluster: &Arc<Cluster>) -> Option<i64> {
    let peers: Vec<NodeId> = cluster.peers_up.lock().iter().copied().collect();
    let request = rpc::Time {};
    let mut calls = JoinSet::new();
    for peer in peers {
        let peers = &*cluster.env.peers;
        calls.spawn(rpc::call(peers, peer, &request, ASK_TIMEOUT));
    }
    let mut times: Vec<i64> = Vec::new();
    while let Some(answered) = calls.join_next().await {
        times.extend(answered.ok().flatten().flatten());
    }
    times.sort_unstable();
    times.get(times.len() / 2).copied()
}

fn file(env: &Env) -> PathBuf {
    env.options.store_dir.join(FILE)
}

/// The time that was written down last; without it the clock is taken as it is.
fn recorded_ns(env: &Env) -> Option<i64> {
    let text = read_either_copy(&*env.fs, &file(env), FILE_BYTES_MAX).ok()?;
    std::str::from_utf8(&text).ok()?.parse().ok()
}

async fn record(env: &std::sync::Arc<Env>) {
    let (env, now_ns) = (env.clone(), env.now_ns());
    let consensus = env.consensus.clone();
    let write = move || {
        let written = write_file_twice(&*env.fs, &file(&env), now_ns.to_string().as_bytes());
        written.map_err(MachineError::new)
    };
    if let Err(error) = consensus.blocking(write).await {
        tracing::debug!(%error, "cannot write the clock file");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    const YEAR_NS: i64 = 365 * 86_400_000_000_000;

    #[tokio::test]
    async fn a_server_alone_goes_on_from_what_it_wrote_down() {
        let (engine, _start) = testing::lone_server();
        let env = engine.env();
        record(env).await;
        let now_ns = env.now_ns();
        resume(env);
        assert!(env.now_ns() >= now_ns);
        // As if the clock had gone a year ahead while it was off.
        let text = (now_ns - YEAR_NS).to_string();
        write_file_twice(&*env.fs, &file(env), text.as_bytes()).unwrap();
        resume(env);
        assert!(env.now_ns() < now_ns - YEAR_NS / 2);
    }
}
