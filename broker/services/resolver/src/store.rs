//! Stores account JWTs as `<account>.jwt` files in one directory. Every change is durable when its
//! call returns: a power failure must not undo a confirmed revocation.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, bail};
use settings::options::{DirectoryKind, Resolver};
use storage::fs::{FileSystem, read_file, write_file_atomic};

/// Default capacity of a cache, in accounts.
const DEFAULT_CACHE_LIMIT: usize = 1000;
/// Maximum size of a file, far above that of any valid JWT.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The retention policy of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Keeps every account until its JWT expires. At the limit, new accounts are refused.
    Full { deletion: Deletion },
    /// Keeps accounts that are in use. At the limit, the least recently used is evicted. Without
    /// `ttl_s`, unused accounts never expire.
    Cache { ttl_s: Option<i64> },
}

/// How the file of a deleted account is handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deletion {
    /// Accounts cannot be deleted.
    Disabled,
    Soft,
    Hard,
}

/// The configuration of a store. A reload may change it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreConfig {
    pub mode: Mode,
    /// Maximum number of accounts.
    pub limit: usize,
}

impl StoreConfig {
    /// The configured directory and its settings, if there is one.
    pub fn of(settings: &settings::Options) -> Option<(&PathBuf, StoreConfig)> {
        let Some(Resolver::Directory {
            kind,
            dir,
            allow_delete,
            hard_delete,
            limit,
            ttl,
            ..
        }) = &settings.resolver
        else {
            return None;
        };
        let limit = limit.and_then(|limit| usize::try_from(limit).ok());
        let deletion = match (allow_delete, hard_delete) {
            (false, _) => Deletion::Disabled,
            (true, false) => Deletion::Soft,
            (true, true) => Deletion::Hard,
        };
        let config = match kind {
            DirectoryKind::Full => StoreConfig {
                mode: Mode::Full { deletion },
                limit: limit.unwrap_or(usize::MAX),
            },
            DirectoryKind::Cache => StoreConfig {
                mode: Mode::Cache {
                    ttl_s: ttl.map(|ttl| i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX)),
                },
                limit: limit.unwrap_or(DEFAULT_CACHE_LIMIT),
            },
        };
        Some((dir, config))
    }
}

/// A directory of JWT files, with an index of the valid ones.
pub struct Store {
    fs: Arc<dyn FileSystem>,
    directory: PathBuf,
    config: StoreConfig,
    index: BTreeMap<String, IndexEntry>,
    /// Counts accesses to all accounts, for LRU ordering.
    uses: u64,
}

#[derive(Debug)]
struct IndexEntry {
    last_use: u64,
    expires_at_s: Option<i64>,
}

impl Store {
    /// Opens a directory, creating it if needed. Files are indexed by [`Store::register`].
    pub fn open(
        fs: Arc<dyn FileSystem>,
        directory: PathBuf,
        config: StoreConfig,
    ) -> anyhow::Result<Store> {
        fs.create_dir_all(&directory)
            .with_context(|| format!("resolver directory {}", directory.display()))?;
        // A killed process may have left a rename unsynced. Read-only mounts can refuse the sync.
        if let Err(error) = fs.sync_dir(&directory) {
            tracing::warn!(directory = %directory.display(), %error, "cannot sync the resolver directory");
        }
        Ok(Store {
            fs,
            directory,
            config,
            index: BTreeMap::new(),
            uses: 0,
        })
    }

    /// Applies a reloaded configuration.
    pub fn set_config(&mut self, config: StoreConfig) {
        self.config = config;
    }

    /// Every JWT in the directory, with its path.
    pub fn read(&self) -> anyhow::Result<Vec<(PathBuf, String)>> {
        let mut jwts = Vec::new();
        for entry in self.fs.read_dir(&self.directory)? {
            let path = self.directory.join(entry.name);
            if path.extension().is_some_and(|extension| extension == "jwt") {
                let jwt = read_file(&*self.fs, &path, FILE_BYTES_MAX)
                    .with_context(|| format!("account JWT {}", path.display()))?;
                jwts.push((path, String::from_utf8_lossy(&jwt).trim().to_owned()));
            }
        }
        Ok(jwts)
    }

    /// Indexes an account whose JWT is in the directory. `expires_at_s` is the JWT's expiry.
    pub fn register(&mut self, account: &str, expires_at_s: Option<i64>, now_s: i64) {
        let entry = IndexEntry {
            last_use: 0,
            expires_at_s,
        };
        self.index.insert(account.to_owned(), entry);
        self.touch(account, now_s);
    }

    /// Marks the account as recently used.
    pub fn touch(&mut self, account: &str, now_s: i64) {
        let Some(entry) = self.index.get_mut(account) else {
            return;
        };
        self.uses += 1;
        entry.last_use = self.uses;
        if let Mode::Cache { ttl_s } = self.config.mode {
            entry.expires_at_s = ttl_s.map(|ttl_s| now_s.saturating_add(ttl_s));
        }
    }

    /// Whether the store is meant to hold every account.
    pub fn is_full_mode(&self) -> bool {
        matches!(self.config.mode, Mode::Full { .. })
    }

    pub fn contains(&self, account: &str) -> bool {
        self.index.contains_key(account)
    }

    /// The stored accounts, sorted.
    pub fn accounts(&self) -> Vec<String> {
        self.index.keys().cloned().collect()
    }

    /// Stores a JWT durably.
    pub fn write(
        &mut self,
        account: &str,
        jwt: &str,
        expires_at_s: Option<i64>,
        now_s: i64,
    ) -> anyhow::Result<()> {
        if !self.contains(account) && self.index.len() >= self.config.limit {
            self.evict()?;
        }
        write_file_atomic(&*self.fs, &self.file(account), jwt.as_bytes())?;
        self.register(account, expires_at_s, now_s);
        Ok(())
    }

    fn evict(&mut self) -> anyhow::Result<()> {
        let least_recent = self.index.iter().min_by_key(|(_, entry)| entry.last_use);
        match (self.config.mode, least_recent) {
            (Mode::Cache { .. }, Some((account, _))) => {
                let account = account.clone();
                Ok(self.unlink(&account)?)
            }
            _ => bail!("jwt store is full"),
        }
    }

    /// Deletes an account as configured.
    pub fn delete(&mut self, account: &str) -> anyhow::Result<()> {
        let file = self.file(account);
        match self.config.mode {
            Mode::Full {
                deletion: Deletion::Disabled,
            } => bail!("delete must be enabled in server config"),
            Mode::Full {
                deletion: Deletion::Soft,
            } if self.fs.exists(&file)? => {
                self.fs.rename(&file, &file.with_extension("jwt.deleted"))?;
                self.index.remove(account);
            }
            _ => self.unlink(account)?,
        }
        Ok(self.fs.sync_dir(&self.directory)?)
    }

    /// Removes expired files. The server keeps its in-memory claims for these accounts.
    pub fn expire(&mut self, now_s: i64) -> anyhow::Result<()> {
        let is_expired = |entry: &IndexEntry| entry.expires_at_s.is_some_and(|end| end <= now_s);
        let expired: Vec<String> = self
            .index
            .iter()
            .filter(|(_, entry)| is_expired(entry))
            .map(|(account, _)| account.clone())
            .collect();
        if !expired.is_empty() {
            expired
                .iter()
                .try_for_each(|account| self.unlink(account))?;
            self.fs.sync_dir(&self.directory)?;
        }
        Ok(())
    }

    /// The caller syncs the directory.
    fn unlink(&mut self, account: &str) -> io::Result<()> {
        self.index.remove(account);
        match self.fs.remove_file(&self.file(account)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn file(&self, account: &str) -> PathBuf {
        self.directory.join(format!("{account}.jwt"))
    }
}

#[cfg(test)]
mod tests {
    use storage::fs::{DiskFs, SimFs};

    use super::*;

    fn files(store: &Store) -> Vec<String> {
        let mut names: Vec<String> = std::fs::read_dir(&store.directory)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    fn store(dir: &tempfile::TempDir, mode: Mode, limit: usize) -> Store {
        Store::open(
            Arc::new(DiskFs),
            dir.path().join("jwt"),
            StoreConfig { mode, limit },
        )
        .unwrap()
    }

    #[test]
    fn at_the_limit_a_full_store_refuses_and_a_cache_evicts() {
        let dir = tempfile::tempdir().unwrap();
        let deletion = Deletion::Disabled;
        let mut full = store(&dir, Mode::Full { deletion }, 2);
        for account in ["A", "B", "A"] {
            full.write(account, "token", None, 0).unwrap();
        }
        let error = full.write("C", "token", None, 0).unwrap_err();
        assert_eq!(error.to_string(), "jwt store is full");
        assert_eq!(files(&full), ["A.jwt", "B.jwt"]);
        assert!(full.delete("A").is_err());

        let mut cache = store(&dir, Mode::Cache { ttl_s: None }, 2);
        assert_eq!(cache.read().unwrap().len(), 2);
        cache.register("A", None, 0);
        cache.register("B", None, 0);
        cache.touch("A", 0);
        cache.write("C", "token", None, 0).unwrap();
        assert_eq!(files(&cache), ["A.jwt", "C.jwt"]);
        assert_eq!(cache.accounts(), ["A", "C"]);
    }

    #[test]
    fn expired_files_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let deletion = Deletion::Disabled;
        let mut full = store(&dir, Mode::Full { deletion }, 9);
        full.write("A", "token", Some(10), 0).unwrap();
        full.write("B", "token", None, 0).unwrap();
        full.expire(9).unwrap();
        assert!(full.contains("A"));
        full.expire(10).unwrap();
        assert_eq!(files(&full), ["B.jwt"]);

        let mut cache = store(&dir, Mode::Cache { ttl_s: Some(5) }, 9);
        cache.write("A", "token", Some(1000), 0).unwrap();
        cache.touch("A", 3);
        cache.expire(7).unwrap();
        assert!(cache.contains("A"));
        cache.expire(8).unwrap();
        assert!(!cache.contains("A"));
    }

    #[test]
    fn soft_deletion_renames_the_file_and_hard_deletion_removes_it() {
        for (deletion, left) in [
            (Deletion::Soft, vec!["A.jwt.deleted"]),
            (Deletion::Hard, vec![]),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let mut store = store(&dir, Mode::Full { deletion }, 9);
            store.write("A", "token", None, 0).unwrap();
            store.delete("A").unwrap();
            // Deleting is idempotent.
            store.delete("A").unwrap();
            assert_eq!(files(&store), left);
            assert!(!store.contains("A"));
        }
    }

    #[test]
    fn every_change_survives_a_power_failure() {
        let check = |mode, change: fn(&mut Store) -> anyhow::Result<()>, expected: &[&str]| {
            for seed in 0..16 {
                let fs = Arc::new(SimFs::new(seed));
                let config = StoreConfig { mode, limit: 1 };
                let open = || Store::open(fs.clone(), "/jwt".into(), config).unwrap();
                let mut store = open();
                store.write("A", "old", Some(10), 0).unwrap();
                change(&mut store).unwrap();
                fs.crash();
                let jwts = open().read().unwrap();
                let jwts: Vec<&str> = jwts.iter().map(|(_, jwt)| jwt.as_str()).collect();
                assert_eq!(jwts, expected, "{mode:?}, seed {seed}");
            }
        };
        for deletion in [Deletion::Soft, Deletion::Hard] {
            let full = Mode::Full { deletion };
            check(full, |store| store.write("A", "new", None, 0), &["new"]);
            check(full, |store| store.delete("A"), &[]);
            check(full, |store| store.expire(10), &[]);
        }
        let cache = Mode::Cache { ttl_s: None };
        check(cache, |store| store.write("B", "new", None, 0), &["new"]);
    }
}
