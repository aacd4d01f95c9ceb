//! The store directory of a server that was given none.
//!
//! Two servers cannot share a store, but test launchers start many without `store_dir`. The first
//! gets the default directory, the others a sibling of it.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};

/// Limit on numbered directories.
const MAX_STORES: usize = 1024;
/// Limit on the characters of a server name in its directory's name.
const MAX_NAME_CHARS: usize = 128;

/// A directory that no other server picks while this value lives.
pub struct DefaultStore {
    pub dir: PathBuf,
    _lock: File,
}

impl DefaultStore {
    /// Locks `default` or a sibling. A named server returns to the sibling it used before, so that
    /// the members of a cluster find their own stores in whichever order they restart.
    pub fn claim(default: &Path, server_name: Option<&str>) -> anyhow::Result<DefaultStore> {
        let sibling = |suffix: String| default.with_file_name(format!("jetstream-{suffix}"));
        let named = server_name.map(|name| sibling(file_name(name)));
        let previous = named.clone().filter(|dir| dir.is_dir());
        let numbered = (2..=MAX_STORES).map(|number| sibling(number.to_string()));
        let preferred = [previous, Some(default.to_owned()), named];
        for dir in preferred.into_iter().flatten().chain(numbered) {
            let lock = fs::create_dir_all(&dir)
                .and_then(|()| File::open(&dir))
                .with_context(|| format!("could not create storage directory {}", dir.display()))?;
            // Where directories cannot be locked, the write-ahead log's lock still prevents sharing.
            if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
                tracing::warn!(
                    "Storage directory {} is used by another server; set store_dir to choose one",
                    dir.display()
                );
                continue;
            }
            return Ok(DefaultStore { dir, _lock: lock });
        }
        bail!("all {MAX_STORES} default storage directories are in use; set store_dir")
    }
}

fn file_name(server_name: &str) -> String {
    let safe = |c: char| {
        if c.is_ascii_graphic() && c != '/' {
            c
        } else {
            '_'
        }
    };
    server_name.chars().take(MAX_NAME_CHARS).map(safe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_server_gets_its_own_directory() {
        let root = tempfile::tempdir().unwrap();
        let default = root.path().join("jetstream");
        let stores = [None, None, Some("../b"), Some("../b")]
            .map(|name| DefaultStore::claim(&default, name).unwrap());
        let expected = ["jetstream", "jetstream-2", "jetstream-.._b", "jetstream-3"];
        assert_eq!(
            stores.map(|store| store.dir),
            expected.map(|name| root.path().join(name))
        );
    }

    #[test]
    fn a_named_server_prefers_its_previous_directory() {
        let root = tempfile::tempdir().unwrap();
        let (default, previous) = (
            root.path().join("jetstream"),
            root.path().join("jetstream-b"),
        );
        fs::create_dir(&previous).unwrap();
        let claim = |name| DefaultStore::claim(&default, Some(name)).unwrap().dir;
        assert_eq!(claim("b"), previous);
        assert_eq!(claim("a"), default);
    }
}
