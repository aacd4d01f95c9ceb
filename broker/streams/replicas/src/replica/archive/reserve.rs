//! A file that holds disk space for the writes that lead to the deletion of a segment file.
//!
//! Free space cannot serve that purpose, because the WAL and other checkpoints take it while the archive is unavailable.

use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;

use storage::fs::OpenMode;

use crate::archive::RESERVE_FILE;
use crate::env::StorageEnv;

/// The reserve's size in segments while the volume has plenty of space.
const INITIAL_SEGMENTS: u64 = 3;
/// Its full size is this fraction of the volume, which fits beside the WAL and a `max_file_store` of 90%.
const VOLUME_PER_FULL_RESERVE: u64 = 64;
const FULL_SEGMENTS_MIN: u64 = 4;
const FULL_SEGMENTS_MAX: u64 = 32;
/// It never exceeds the volume's size divided by this.
const VOLUME_PER_RESERVE: u64 = 16;
/// The free space at which the reserve grows, in multiples of its full size: the volume is filling, but can still spare it.
const GROWTH_RANGE: Range<u64> = 2..8;
const WRITE_BYTES: u64 = 64 << 10;

fn segment_bytes(env: &StorageEnv) -> u64 {
    env.options.files.segment_size_bytes.into()
}

pub(super) fn is_nearly_full(env: &StorageEnv) -> bool {
    env.free_bytes() < FULL_SEGMENTS_MIN * segment_bytes(env)
}

/// Creates or completes the reserve, unless that would take the last space. Blocks on disk I/O.
pub fn keep_reserve(env: &StorageEnv) {
    let _no_loan = env.archive.as_ref().map(|it| it.reserve.read());
    if super::spare_bytes(env) > 0 || !is_nearly_full(env) {
        refill(env).ok();
    }
}

/// Deletes the reserve of a server that no longer has an archive. Blocks on disk I/O.
pub fn delete_reserve(env: &StorageEnv) {
    let path = env.options.store_dir.join(RESERVE_FILE);
    if env.fs.exists(&path).unwrap_or(false) {
        env.fs.remove_file(&path).ok();
    }
}

/// Runs the write of a checkpoint or an archived index. A write that leads to the deletion of a segment file passes
/// its estimated size as `loan_bytes`. If space is short, it then runs alone and borrows from the reserve.
pub(in crate::replica) fn with_reserve<T>(
    env: &StorageEnv,
    loan_bytes: Option<u64>,
    write: impl FnOnce() -> T,
) -> T {
    let lock = env.archive.as_ref().map(|it| &it.reserve);
    let is_short = |bytes: &u64| is_nearly_full(env) || env.free_bytes() < *bytes;
    let Some(bytes) = lock.and(loan_bytes).filter(is_short) else {
        let _no_loan = lock.map(|it| it.read());
        return write();
    };
    let _loan = lock.map(|it| it.write());
    // The margin covers the small files that the estimate omits. With a larger loan, the WAL would accept messages.
    let missing_bytes = (bytes + segment_bytes(env) / 2).saturating_sub(env.free_bytes());
    if missing_bytes > 0 {
        tracing::info!(missing_bytes, "volume is full; using the archive's reserve");
    }
    // The file system logs its errors, and the write may fit without the loan.
    lend(env, missing_bytes).ok();
    let written = write();
    refill(env).ok();
    written
}

fn lend(env: &StorageEnv, bytes: u64) -> io::Result<()> {
    let path = env.options.store_dir.join(RESERVE_FILE);
    let file = env.fs.open(&path, OpenMode::Write)?;
    let len = file.len()?;
    file.set_len(len.min(target_bytes(env, len)?).saturating_sub(bytes))
}

/// The size of the complete reserve. It keeps the largest size that it had, which after a restart is the file's `len`.
fn target_bytes(env: &StorageEnv, len: u64) -> io::Result<u64> {
    let space = env.space().ok_or(io::ErrorKind::Unsupported)?;
    let segment = segment_bytes(env);
    let full = (space.total / VOLUME_PER_FULL_RESERVE)
        .clamp(FULL_SEGMENTS_MIN * segment, FULL_SEGMENTS_MAX * segment)
        .min(space.total / VOLUME_PER_RESERVE);
    let size = match GROWTH_RANGE.contains(&(space.free / full.max(1))) {
        true => full,
        false => len.max(INITIAL_SEGMENTS * segment),
    };
    let archive = env.archive.as_ref();
    let before = archive.map_or(0, |it| it.reserve_bytes.fetch_max(size, Ordering::Relaxed));
    Ok(size.max(before).min(full))
}

/// Grows the reserve until it is complete or the volume is full. Unlike `fallocate`, writes take whatever is left.
fn refill(env: &StorageEnv) -> io::Result<()> {
    let dir = &env.options.store_dir;
    let file = env.fs.open(&dir.join(RESERVE_FILE), OpenMode::Write)?;
    let (len, step) = (
        file.len()?,
        WRITE_BYTES.min(segment_bytes(env).div_ceil(16)),
    );
    let size = target_bytes(env, len)?;
    if len == size {
        return Ok(());
    }
    let zeros = vec![0; step as usize];
    for offset in (len..size).step_by(zeros.len()) {
        file.write_all_at(&zeros, offset)?;
    }
    file.set_len(size)?;
    file.sync_data()?;
    env.fs.sync_dir(dir)
}
