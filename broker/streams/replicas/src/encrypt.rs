//! Encrypts the files that were written before the server had its current keys.

use std::io;
use std::path::Path;

use storage::encryption::Keys;
use storage::failure::is_shortage;
use storage::fs::{FileSystem, OpenMode, refresh_file};
use storage::key_file::{self, Secrets};

use crate::archive::RESERVE_FILE;

/// Longest file that is encrypted as a whole, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// As [`key_file::open`], but a new key can be stored on a full volume that has the archive's reserve.
pub fn open_keys(
    fs: &dyn FileSystem,
    store_dir: &Path,
    secrets: Option<&Secrets>,
    entropy: [u8; 32],
) -> Result<Option<Keys>, key_file::Error> {
    let open = || key_file::open(fs, store_dir, secrets, entropy);
    match open() {
        Err(key_file::Error::Io(_, error)) if is_shortage(&error) => {
            with_whole_reserve(fs, store_dir, open)
        }
        opened => opened,
    }
}

/// Lends the archive's reserve to `write`, if there is one. Nothing else may be writing to the store.
fn with_whole_reserve<T>(fs: &dyn FileSystem, store_dir: &Path, write: impl FnOnce() -> T) -> T {
    let Ok(file) = fs.open(&store_dir.join(RESERVE_FILE), OpenMode::Update) else {
        return write();
    };
    tracing::info!("volume is full; using the archive's reserve to change the encryption key");
    let (len, zeros) = (file.len().unwrap_or(0), [0; 4096]);
    file.set_len(0).ok();
    let written = write();
    // The archiver completes the reserve later, if it no longer fits.
    let mut offsets = (0..len).step_by(zeros.len());
    offsets
        .try_for_each(|at| file.write_all_at(&zeros, at))
        .ok();
    file.sync_data().ok();
    written
}

/// Rewrites the files, such as checkpoints, that are not encrypted with the newest key. Call it before the WAL's
/// threads start. The log and the messages are converted later, while the server runs: checkpoints replace the old
/// log, and segments are repacked.
pub fn encrypt_files(fs: &dyn FileSystem, store_dir: &Path) -> io::Result<()> {
    let refresh = || refresh_files(fs, store_dir);
    match refresh() {
        Err(error) if is_shortage(&error) => with_whole_reserve(fs, store_dir, refresh),
        refreshed => refreshed,
    }
}

fn refresh_files(fs: &dyn FileSystem, store_dir: &Path) -> io::Result<()> {
    if fs.keys().is_none() {
        return Ok(());
    }
    let mut count = 0;
    let mut dirs = vec![store_dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        // In reverse, so that a temporary file is removed before the rewrite of its original reuses the name.
        for entry in fs.read_dir(&dir)?.into_iter().rev() {
            let path = dir.join(&entry.name);
            if entry.is_dir {
                let is_skipped = dir == store_dir && matches!(&*entry.name, "wal" | "lost+found");
                dirs.extend((!is_skipped).then_some(path));
            } else if entry.name == RESERVE_FILE {
                // It holds only zeros.
            } else if entry.name.ends_with(".tmp") {
                // A crash left this file behind, and it is never read.
                fs.remove_file(&path)?;
            } else if !messages::is_repacked(&entry.name) {
                count += u64::from(refresh_file(fs, &path, FILE_BYTES_MAX)?);
            }
        }
    }
    if count > 0 {
        tracing::info!(
            files = count,
            "encrypting existing store files; messages are encrypted in the background"
        );
    }
    Ok(())
}
