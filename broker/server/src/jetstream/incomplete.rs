//! Finds out whether a store has data but has lost its identity or its WAL.
//!
//! Under a new identity the server would delete its replicas as orphans. With a new WAL it would vote as if it had
//! never acknowledged anything.

use std::io;
use std::path::{Path, PathBuf};

use storage::fs::FileSystem;

use super::LOG_DIR;

/// A first start writes the identity and opens the WAL before it puts anything into these.
const DATA_DIRS: [&str; 2] = ["meta", "streams"];

pub(super) fn missing_part(fs: &dyn FileSystem, store_dir: &Path) -> io::Result<Option<PathBuf>> {
    let has_entries = |name: &str| {
        let dir = store_dir.join(name);
        io::Result::Ok(fs.exists(&dir)? && !fs.read_dir(&dir)?.is_empty())
    };
    let has_log = has_entries(LOG_DIR)?;
    let mut has_data = false;
    for dir in DATA_DIRS {
        has_data |= has_entries(dir)?;
    }
    let has_identity = fs.exists(&store_dir.join("identity"))?;
    let parts = [
        ("identity", !has_identity && (has_log || has_data)),
        (LOG_DIR, !has_log && has_data),
    ];
    let missing = parts.into_iter().find(|(_, is_lost)| *is_lost);
    Ok(missing.map(|(name, _)| store_dir.join(name)))
}

#[cfg(test)]
mod tests {
    use engine::verdict::Verdict;
    use storage::fs::{SimFs, write_file};

    use super::*;

    fn refusal(files: &[&str]) -> Option<String> {
        let (fs, dir) = (SimFs::new(1), Path::new("/store"));
        for file in files.iter().map(|file| dir.join(file)) {
            fs.create_dir_all(file.parent().unwrap()).unwrap();
            write_file(&fs, &file, b"x").unwrap();
        }
        let missing = missing_part(&fs, dir).unwrap();
        missing.map(|part| Verdict::Incomplete(part).to_string())
    }

    #[test]
    fn a_first_start_may_be_interrupted_after_any_step() {
        let files = ["identity", "wal/1.log", "meta/meta", "streams/1/manifest"];
        for count in 0..=files.len() {
            assert_eq!(refusal(&files[..count]), None);
        }
    }

    #[test]
    fn the_missing_part_is_named() {
        for (files, name) in [
            (["wal/1.log", "streams/1/manifest"], "identity"),
            (["wal/1.log", "clock"], "identity"),
            (["identity", "streams/1/manifest"], "wal"),
            (["identity", "meta/meta"], "wal"),
        ] {
            let refusal = refusal(&files).unwrap();
            assert!(
                refusal.contains(&format!("{name:?} is missing")),
                "{refusal}"
            );
        }
    }
}
