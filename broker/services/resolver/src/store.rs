//! Stores the versions of accounts in one directory: JWTs as `<account>.jwt`, and requests that deleted accounts as
//! `<hash>.deletion`. Every change is durable when its call returns: a power failure must not undo a confirmed
//! revocation.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use settings::options::{DirectoryKind, Resolver};
use storage::fs::{DiskFs, FileSystem, read_file, write_file_atomic};

use crate::version::Version;

/// Maximum size of a file, far above that of any valid JWT.
const FILE_BYTES_MAX: u64 = 64 << 20;
const JWT_EXTENSION: &str = "jwt";
/// Release 0.4.0 and nats-server ignore these files.
const DELETION_EXTENSION: &str = "deletion";

/// A directory of account versions, and its settings.
#[derive(Clone)]
pub struct Store {
    fs: Arc<dyn FileSystem>,
    pub directory: PathBuf,
    pub allows_deletion: bool,
    /// Whether the JWT of a deleted account is kept as `<account>.jwt.deleted`.
    keeps_deleted_jwts: bool,
    /// Maximum number of accounts.
    pub limit: Option<usize>,
}

/// A token that was read from the directory and has not been verified.
pub struct StoredToken {
    pub path: PathBuf,
    pub is_deletion: bool,
    pub text: io::Result<String>,
}

impl Store {
    /// The configured store, if there is one. Does not access the disk.
    pub fn of(settings: &settings::Options) -> Option<Store> {
        let Some(Resolver::Directory {
            kind,
            dir,
            allow_delete,
            hard_delete,
            limit,
            ..
        }) = &settings.resolver
        else {
            return None;
        };
        // The configuration of a cache cannot enable deletions, and its `limit` was never meant to refuse an account.
        let is_cache = *kind == DirectoryKind::Cache;
        let limit = limit.filter(|_| !is_cache);
        Some(Store {
            fs: Arc::new(DiskFs),
            directory: dir.clone(),
            allows_deletion: *allow_delete || is_cache,
            keeps_deleted_jwts: !*hard_delete,
            limit: limit.and_then(|limit| usize::try_from(limit).ok()),
        })
    }

    /// Creates the directory if it does not exist.
    pub fn create(&self) -> anyhow::Result<()> {
        self.fs
            .create_dir_all(&self.directory)
            .with_context(|| self.label())
    }

    /// Every token in a directory that this server has not used yet.
    pub fn read(&self) -> anyhow::Result<Vec<StoredToken>> {
        let files = self.files()?;
        // A killed process may have left a rename unsynced. Read-only mounts can refuse the sync.
        if let Err(error) = self.fs.sync_dir(&self.directory)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(directory = %self.directory.display(), %error, "cannot sync the resolver directory");
        }
        Ok(files.into_iter().map(|path| self.token(path)).collect())
    }

    /// The files that hold tokens. A directory that does not exist has none.
    pub fn files(&self) -> anyhow::Result<Vec<PathBuf>> {
        let entries = match self.fs.read_dir(&self.directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.with_context(|| self.label())?,
        };
        let paths = entries
            .into_iter()
            .map(|entry| self.directory.join(entry.name));
        let is_token = |path: &PathBuf| {
            has_extension(path, JWT_EXTENSION) || has_extension(path, DELETION_EXTENSION)
        };
        Ok(paths.filter(is_token).collect())
    }

    /// Reads one of the [`Store::files`].
    pub fn token(&self, path: PathBuf) -> StoredToken {
        StoredToken {
            is_deletion: has_extension(&path, DELETION_EXTENSION),
            text: self.read_token(&path),
            path,
        }
    }

    /// Stores a version durably. A provisional deletion only removes the JWT.
    pub fn save(&self, version: &Version) -> anyhow::Result<()> {
        self.create()?;
        let jwt_file = self.jwt_file(version);
        let file = match version.is_deletion() {
            true => {
                // This comes first because it works on a full disk.
                self.retire(&jwt_file)?;
                if !version.is_final() {
                    return Ok(self.fs.sync_dir(&self.directory)?);
                }
                self.deletion_file(version)
            }
            false => jwt_file,
        };
        match self.holds(&file, version) {
            true => self.fs.sync_dir(&self.directory)?,
            false => write_file_atomic(&*self.fs, &file, version.text.as_bytes())?,
        }
        Ok(())
    }

    /// Removes the file of an expired JWT, unless another JWT has taken its place.
    pub fn remove_expired(&self, version: &Version) -> io::Result<()> {
        let file = self.jwt_file(version);
        if self.holds(&file, version) {
            self.fs.remove_file(&file)?;
            self.fs.sync_dir(&self.directory)?;
        }
        Ok(())
    }

    /// Renames or removes the JWT of a deleted account. The caller syncs the directory.
    fn retire(&self, file: &Path) -> io::Result<()> {
        if !self.fs.exists(file)? {
            return Ok(());
        }
        match self.keeps_deleted_jwts {
            true => self.fs.rename(file, &file.with_extension("jwt.deleted")),
            false => self.fs.remove_file(file),
        }
    }

    fn holds(&self, file: &Path, version: &Version) -> bool {
        self.read_token(file)
            .is_ok_and(|text| *text == *version.text)
    }

    fn read_token(&self, file: &Path) -> io::Result<String> {
        let bytes = read_file(&*self.fs, file, FILE_BYTES_MAX)?;
        Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
    }

    fn jwt_file(&self, version: &Version) -> PathBuf {
        let account = &version.account;
        self.directory.join(format!("{account}.{JWT_EXTENSION}"))
    }

    /// The accounts that one request deleted share its file.
    fn deletion_file(&self, version: &Version) -> PathBuf {
        let name = version.hash.map(|byte| format!("{byte:02x}")).concat();
        self.directory.join(format!("{name}.{DELETION_EXTENSION}"))
    }

    fn label(&self) -> String {
        format!("resolver directory {}", self.directory.display())
    }
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|actual| actual == extension)
}

#[cfg(test)]
mod tests {
    use storage::fs::SimFs;

    use super::*;
    use crate::testing::{deletion, jwt, rules};

    fn store(fs: Arc<dyn FileSystem>, directory: &Path, keeps_deleted_jwts: bool) -> Store {
        Store {
            fs,
            directory: directory.to_owned(),
            allows_deletion: true,
            keeps_deleted_jwts,
            limit: None,
        }
    }

    fn jwt_version(age_s: i64) -> Version {
        Version::of_jwt(&jwt(2, age_s, |_| {}), &rules(), pki::now_s()).unwrap()
    }

    fn deletion_version() -> Version {
        let versions = Version::of_deletion(&deletion(&[2], 0), &rules(), None, pki::now_s());
        versions.unwrap().remove(0)
    }

    fn texts(store: &Store) -> Vec<String> {
        let tokens = store.read().unwrap().into_iter();
        tokens.map(|token| token.text.unwrap()).collect()
    }

    #[test]
    fn soft_deletion_renames_the_jwt_and_hard_deletion_removes_it() {
        for is_soft in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let store = store(Arc::new(DiskFs), dir.path(), is_soft);
            let deleted = deletion_version();
            store.save(&jwt_version(10)).unwrap();
            // Deleting is idempotent.
            store.save(&deleted).unwrap();
            store.save(&deleted).unwrap();
            assert_eq!(texts(&store), [&*deleted.text]);
            let renamed = dir.path().join(format!("{}.jwt.deleted", deleted.account));
            assert_eq!(renamed.exists(), is_soft);
        }
    }

    #[test]
    fn every_change_survives_a_power_failure() {
        let old = jwt_version(10);
        let new = jwt_version(5);
        let deleted = deletion_version();
        for seed in 0..32 {
            let fs = Arc::new(SimFs::new(seed));
            let store = store(fs.clone(), Path::new("/jwt"), seed < 16);
            store.save(&old).unwrap();
            store.save(&new).unwrap();
            store.remove_expired(&old).unwrap();
            fs.crash();
            assert_eq!(texts(&store), [&*new.text], "seed {seed}");
            store.remove_expired(&new).unwrap();
            fs.crash();
            assert!(texts(&store).is_empty(), "seed {seed}");
            store.save(&new).unwrap();
            store.save(&deleted).unwrap();
            fs.crash();
            assert_eq!(texts(&store), [&*deleted.text], "seed {seed}");
        }
    }
}
