//! Encrypts the files that were written before the server had its current keys.

use std::path::Path;

use storage::fs::{FileSystem, refresh_file};

/// Longest file that is encrypted as a whole, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// Rewrites the files, such as checkpoints, that are not encrypted with the newest key. Call it before streams are
/// opened. The log and the messages are converted later, while the server runs: checkpoints replace the old log, and
/// segments are repacked.
pub fn encrypt_files(fs: &dyn FileSystem, store_dir: &Path) -> std::io::Result<()> {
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
            } else if entry.name == crate::archive::RESERVE_FILE {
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
