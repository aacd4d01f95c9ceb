//! Account tokens as files `<account>.jwt` in one directory. Every change is durable when its call
//! returns: a power failure must not undo a confirmed revocation.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, bail};
use settings::options::{DirectoryKind, Resolver};
use storage::fs::{FileSystem, read_file, write_file_atomic};

/// Accounts a cache keeps unless it is told a number.
const CACHED_ACCOUNTS: usize = 1000;
/// The largest file that is read; far above any token that could be valid.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// What is kept, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keeping {
    /// Every account until its token expires. When there is no room for one more, it is refused.
    All { deletion: Deletion },
    /// Accounts that are used. The one that was used longest ago makes room for another; `None` keeps
    /// those that are not used for ever.
    Used { ttl_s: Option<i64> },
}

/// What becomes of the file when an account is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deletion {
    /// Accounts cannot be deleted.
    Refused,
    Renamed,
    Removed,
}

/// What a directory is for. May change while the server runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreRules {
    pub keeping: Keeping,
    /// Accounts there is room for.
    pub limit: usize,
}

impl StoreRules {
    /// The configured directory and its rules, if there is one.
    pub fn of(settings: &settings::Options) -> Option<(&PathBuf, StoreRules)> {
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
            (false, _) => Deletion::Refused,
            (true, false) => Deletion::Renamed,
            (true, true) => Deletion::Removed,
        };
        let rules = match kind {
            DirectoryKind::Full => StoreRules {
                keeping: Keeping::All { deletion },
                limit: limit.unwrap_or(usize::MAX),
            },
            DirectoryKind::Cache => StoreRules {
                keeping: Keeping::Used {
                    ttl_s: ttl.map(|ttl| i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX)),
                },
                limit: limit.unwrap_or(CACHED_ACCOUNTS),
            },
        };
        Some((dir, rules))
    }
}

/// The files, and which of them count.
pub struct Store {
    fs: Arc<dyn FileSystem>,
    directory: PathBuf,
    rules: StoreRules,
    kept: BTreeMap<String, Kept>,
    /// Uses of all accounts so far.
    uses: u64,
}

#[derive(Debug)]
struct Kept {
    last_use: u64,
    ends_at_s: Option<i64>,
}

impl Store {
    /// Opens a directory, which is made if it is not there. Files count once they are noted.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        directory: PathBuf,
        rules: StoreRules,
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
            rules,
            kept: BTreeMap::new(),
            uses: 0,
        })
    }

    /// Goes by other rules from now on.
    pub fn set_rules(&mut self, rules: StoreRules) {
        self.rules = rules;
    }

    /// Every token in the directory, with its file.
    pub fn read(&self) -> anyhow::Result<Vec<(PathBuf, String)>> {
        let mut tokens = Vec::new();
        for entry in self.fs.read_dir(&self.directory)? {
            let path = self.directory.join(entry.name);
            if path.extension().is_some_and(|extension| extension == "jwt") {
                let token = read_file(&*self.fs, &path, FILE_BYTES_MAX)
                    .with_context(|| format!("account JWT {}", path.display()))?;
                tokens.push((path, String::from_utf8_lossy(&token).trim().to_owned()));
            }
        }
        Ok(tokens)
    }

    /// An account whose token is in the directory. `expires_at_s` is the token's.
    pub fn note(&mut self, account: &str, expires_at_s: Option<i64>, now_s: i64) {
        let kept = Kept {
            last_use: 0,
            ends_at_s: expires_at_s,
        };
        self.kept.insert(account.to_owned(), kept);
        self.touch(account, now_s);
    }

    /// The account is used.
    pub fn touch(&mut self, account: &str, now_s: i64) {
        let Some(kept) = self.kept.get_mut(account) else {
            return;
        };
        self.uses += 1;
        kept.last_use = self.uses;
        if let Keeping::Used { ttl_s } = self.rules.keeping {
            kept.ends_at_s = ttl_s.map(|ttl_s| now_s.saturating_add(ttl_s));
        }
    }

    /// Whether every account is meant to be here.
    pub fn keeps_all(&self) -> bool {
        matches!(self.rules.keeping, Keeping::All { .. })
    }

    pub fn contains(&self, account: &str) -> bool {
        self.kept.contains_key(account)
    }

    /// The accounts that are kept, in order.
    pub fn accounts(&self) -> Vec<String> {
        self.kept.keys().cloned().collect()
    }

    /// Keeps a token, durably.
    pub fn write(
        &mut self,
        account: &str,
        token: &str,
        expires_at_s: Option<i64>,
        now_s: i64,
    ) -> anyhow::Result<()> {
        if !self.contains(account) && self.kept.len() >= self.rules.limit {
            self.make_room()?;
        }
        write_file_atomic(&*self.fs, &self.file(account), token.as_bytes())?;
        self.note(account, expires_at_s, now_s);
        Ok(())
    }

    fn make_room(&mut self) -> anyhow::Result<()> {
        let longest_ago = self.kept.iter().min_by_key(|(_, kept)| kept.last_use);
        match (self.rules.keeping, longest_ago) {
            (Keeping::Used { .. }, Some((account, _))) => {
                let account = account.clone();
                Ok(self.unlink(&account)?)
            }
            _ => bail!("jwt store is full"),
        }
    }

    /// Deletes an account as configured.
    pub fn delete(&mut self, account: &str) -> anyhow::Result<()> {
        let file = self.file(account);
        match self.rules.keeping {
            Keeping::All {
                deletion: Deletion::Refused,
            } => bail!("delete must be enabled in server config"),
            Keeping::All {
                deletion: Deletion::Renamed,
            } if self.fs.exists(&file)? => {
                self.fs.rename(&file, &file.with_extension("jwt.deleted"))?;
                self.kept.remove(account);
            }
            _ => self.unlink(account)?,
        }
        Ok(self.fs.sync_dir(&self.directory)?)
    }

    /// Removes what has had its time. The server goes on with what it knows of these accounts.
    pub fn expire(&mut self, now_s: i64) -> anyhow::Result<()> {
        let ended = |kept: &Kept| kept.ends_at_s.is_some_and(|end| end <= now_s);
        let ended: Vec<String> = self
            .kept
            .iter()
            .filter(|(_, kept)| ended(kept))
            .map(|(account, _)| account.clone())
            .collect();
        if !ended.is_empty() {
            ended.iter().try_for_each(|account| self.unlink(account))?;
            self.fs.sync_dir(&self.directory)?;
        }
        Ok(())
    }

    /// The caller syncs the directory.
    fn unlink(&mut self, account: &str) -> io::Result<()> {
        self.kept.remove(account);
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

    fn store(dir: &tempfile::TempDir, keeping: Keeping, limit: usize) -> Store {
        Store::open(
            Arc::new(DiskFs),
            dir.path().join("jwt"),
            StoreRules { keeping, limit },
        )
        .unwrap()
    }

    #[test]
    fn a_full_store_refuses_and_a_cache_forgets_what_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let deletion = Deletion::Refused;
        let mut full = store(&dir, Keeping::All { deletion }, 2);
        for account in ["A", "B", "A"] {
            full.write(account, "token", None, 0).unwrap();
        }
        let error = full.write("C", "token", None, 0).unwrap_err();
        assert_eq!(error.to_string(), "jwt store is full");
        assert_eq!(files(&full), ["A.jwt", "B.jwt"]);
        assert!(full.delete("A").is_err());

        let mut cache = store(&dir, Keeping::Used { ttl_s: None }, 2);
        assert_eq!(cache.read().unwrap().len(), 2);
        cache.note("A", None, 0);
        cache.note("B", None, 0);
        cache.touch("A", 0);
        cache.write("C", "token", None, 0).unwrap();
        assert_eq!(files(&cache), ["A.jwt", "C.jwt"]);
        assert_eq!(cache.accounts(), ["A", "C"]);
    }

    #[test]
    fn files_go_when_their_time_is_over() {
        let dir = tempfile::tempdir().unwrap();
        let deletion = Deletion::Refused;
        let mut full = store(&dir, Keeping::All { deletion }, 9);
        full.write("A", "token", Some(10), 0).unwrap();
        full.write("B", "token", None, 0).unwrap();
        full.expire(9).unwrap();
        assert!(full.contains("A"));
        full.expire(10).unwrap();
        assert_eq!(files(&full), ["B.jwt"]);

        let mut cache = store(&dir, Keeping::Used { ttl_s: Some(5) }, 9);
        cache.write("A", "token", Some(1000), 0).unwrap();
        cache.touch("A", 3);
        cache.expire(7).unwrap();
        assert!(cache.contains("A"));
        cache.expire(8).unwrap();
        assert!(!cache.contains("A"));
    }

    #[test]
    fn deleted_accounts_leave_a_file_or_none() {
        for (deletion, left) in [
            (Deletion::Renamed, vec!["A.jwt.deleted"]),
            (Deletion::Removed, vec![]),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let mut store = store(&dir, Keeping::All { deletion }, 9);
            store.write("A", "token", None, 0).unwrap();
            store.delete("A").unwrap();
            // Nothing is there any more, which is what is wanted.
            store.delete("A").unwrap();
            assert_eq!(files(&store), left);
            assert!(!store.contains("A"));
        }
    }

    #[test]
    fn every_change_survives_a_power_failure() {
        let check = |keeping, change: fn(&mut Store) -> anyhow::Result<()>, expected: &[&str]| {
            for seed in 0..16 {
                let fs = Arc::new(SimFs::new(seed));
                let rules = StoreRules { keeping, limit: 1 };
                let open = || Store::open(fs.clone(), "/jwt".into(), rules).unwrap();
                let mut store = open();
                store.write("A", "old", Some(10), 0).unwrap();
                change(&mut store).unwrap();
                fs.crash();
                let tokens = open().read().unwrap();
                let tokens: Vec<&str> = tokens.iter().map(|(_, token)| token.as_str()).collect();
                assert_eq!(tokens, expected, "{keeping:?}, seed {seed}");
            }
        };
        for deletion in [Deletion::Renamed, Deletion::Removed] {
            let all = Keeping::All { deletion };
            check(all, |store| store.write("A", "new", None, 0), &["new"]);
            check(all, |store| store.delete("A"), &[]);
            check(all, |store| store.expire(10), &[]);
        }
        let cache = Keeping::Used { ttl_s: None };
        check(cache, |store| store.write("B", "new", None, 0), &["new"]);
    }
}
