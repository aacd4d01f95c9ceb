//! Compiles a resolver's configuration and stored JWTs, and installs the result.
//!
//! Everything that can fail happens before a running resolver changes. A fault of the configuration refuses all of
//! it, while a fault of a stored token affects only its own account.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::bail;
use identity::Authenticator;
use identity::jwt::{self, AccountClaims};
use pki::now_s;
use settings::Options;
use tokio::time::Instant;

use crate::Resolver;
use crate::backend::Backend;
use crate::store::{Store, StoredToken};
use crate::version::{TokenHash, Version};

/// A validated resolver configuration with its JWTs, ready to be installed.
pub struct Snapshot {
    pub(crate) backend: Arc<Backend>,
    preloaded: Vec<Preloaded>,
    /// The accounts that `resolver_preload` provides or keeps in effect.
    accounts: BTreeSet<String>,
    /// The newest version of each account in the directory.
    stored: BTreeMap<String, Version>,
    /// The versions that had been saved before the directory was read. A file that differs from one was replaced by hand.
    saved: BTreeMap<String, TokenHash>,
}

struct Preloaded {
    version: Version,
    /// Whether the running configuration lacks this entry.
    is_changed: bool,
}

impl Snapshot {
    /// Validates the configuration for a start, or for a reload of `running`. Uses neither the disk nor the network.
    pub fn compile(
        settings: &Options,
        rules: &Authenticator,
        running: Option<&Resolver>,
    ) -> anyhow::Result<Snapshot> {
        let mut snapshot = Snapshot {
            backend: Arc::new(Backend::new(settings, rules)?),
            preloaded: Vec::new(),
            accounts: BTreeSet::new(),
            stored: BTreeMap::new(),
            saved: BTreeMap::new(),
        };
        for (key, text) in &settings.resolver_preload {
            if let Err(error) = snapshot.preload(key, text, rules, running) {
                bail!("preload account error for {key:?}: {error:#}");
            }
        }
        Ok(snapshot)
    }

    /// Adds an entry of `resolver_preload`. A changed entry is refused if the JWT that it should replace would stay in
    /// effect, because the reload would then report a withdrawal that did not happen.
    fn preload(
        &mut self,
        key: &str,
        text: &str,
        rules: &Authenticator,
        running: Option<&Resolver>,
    ) -> anyhow::Result<()> {
        let previous = running.and_then(|running| running.backend().preload.get(key).cloned());
        let is_changed = previous.as_deref() != Some(text);
        let (account, verified) = match AccountClaims::decode(text.trim()) {
            Ok(claims) => {
                let account = claims.subject.clone();
                let verified = rules.accept_account(claims, now_s());
                (account, verified.map_err(|error| error.to_string()))
            }
            Err(error @ jwt::Error::Incomplete(_)) => (key.to_owned(), Err(error.to_string())),
            Err(error) => bail!("{error}"),
        };
        let active = running.and_then(|running| running.version(&account));
        let version = match verified {
            Ok(claims) => Version::new(text.trim(), claims),
            Err(fault) if is_changed && active.is_some() => bail!("{fault}"),
            // JWTs expire while a file stays the same, and that must not stop the other accounts.
            Err(fault) => {
                tracing::warn!("Account [{key}] has validation issues: {fault}");
                if active.is_some() {
                    self.accounts.insert(account);
                }
                return Ok(());
            }
        };
        if is_changed && let Some(active) = active.filter(|active| active.supersedes(&version)) {
            let is_reverted = previous.is_some_and(|previous| *previous.trim() == *active.text);
            if is_reverted || self.backend.is_memory() {
                bail!("jwt is older than the jwt in effect, it must be re-issued");
            }
            // As at a start, the entries only seed a directory.
            tracing::warn!(
                "Account [{key}] keeps its stored version, which is newer than the preloaded JWT"
            );
        }
        self.accounts.insert(account);
        self.preloaded.push(Preloaded {
            version,
            is_changed,
        });
        Ok(())
    }

    /// Adds the stored versions, and checks that a new URL resolver is reachable. Only a start creates the directory.
    pub async fn load(
        &mut self,
        rules: &Authenticator,
        running: Option<&Resolver>,
    ) -> anyhow::Result<()> {
        let backend = self.backend.clone();
        let previous = running.map(Resolver::backend);
        let previous = previous.as_deref();
        if previous.is_none_or(|previous| !previous.has_type_of(&backend)) {
            backend.source.check().await?;
        }
        let Some(store) = &backend.store else {
            return Ok(());
        };
        match running {
            Some(running) => self.saved = running.saved_hashes(),
            None => store.create()?,
        }
        let is_in_use = previous.is_some_and(|it| it.directory() == backend.directory());
        let tokens = match running {
            Some(running) if is_in_use => running.read_again(store).await,
            _ => store.read(),
        };
        match tokens {
            Ok(tokens) => {
                for token in tokens {
                    let file = token.path.clone();
                    if let Err(error) = self.add_stored(token, rules) {
                        tracing::warn!(file = %file.display(), "ignoring account JWT: {error:#}");
                    }
                }
            }
            // Its versions are in memory, and a failing or hung disk must not block the withdrawals in the configuration.
            Err(error) if is_in_use => tracing::warn!("cannot read account JWTs: {error:#}"),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn add_stored(&mut self, token: StoredToken, rules: &Authenticator) -> anyhow::Result<()> {
        let text = token.text?;
        let system_account = self.backend.system_account.as_deref();
        let versions = match token.is_deletion {
            true => Version::of_deletion(&text, rules, system_account, now_s())?,
            false => vec![Version::of_jwt(&text, rules, now_s())?],
        };
        for mut version in versions {
            version.is_saved = true;
            if let Some(mut other) = self.stored.remove(&version.account) {
                if other.supersedes(&version) {
                    std::mem::swap(&mut version, &mut other);
                }
                // A deletion is incomplete while the account's JWT is in the directory.
                version.is_saved &= !version.is_deletion() || other.is_deletion() && other.is_saved;
            }
            self.stored.insert(version.account.clone(), version);
        }
        Ok(())
    }

    /// Whether an account's JWT is preloaded or could be fetched.
    pub fn may_resolve(&self, account: &str) -> bool {
        !self.backend.is_memory() || self.accounts.contains(account)
    }
}

impl Resolver {
    /// Every token in the directory in use. Each read has its own timeout, so that any number of files can be read.
    async fn read_again(&self, store: &Store) -> anyhow::Result<Vec<StoredToken>> {
        let listed = store.clone();
        let files = self
            .reads
            .run(Instant::now(), move || listed.files())
            .await??;
        let mut tokens = Vec::new();
        for file in files {
            let store = store.clone();
            let read = move || store.token(file);
            tokens.push(self.reads.run(Instant::now(), read).await?);
        }
        Ok(tokens)
    }

    /// Puts a snapshot into effect without using the disk; the changes are written in the background. Updates that
    /// arrived since it was compiled are kept. Returns whether the resolver's type changed, which requires a new
    /// [`crate::service::ClaimsService`].
    pub fn install(&self, snapshot: Snapshot) -> bool {
        let backend = snapshot.backend;
        let previous = self.backend.swap(backend.clone());
        if previous.directory() != backend.directory() {
            for version in self.versions.write().values_mut() {
                version.is_saved = false;
            }
        }
        if backend.is_memory() {
            self.retain(&snapshot.accounts);
        }
        for (account, version) in snapshot.stored {
            let hash = version.hash;
            let saved = snapshot.saved.get(&account);
            if self.activate(version, |active| saved == Some(&active.hash)) {
                continue;
            }
            // The file is outdated, and is written again.
            if let Some(active) = self.versions.write().get_mut(&account) {
                active.is_saved &= active.hash == hash;
            }
        }
        for entry in snapshot.preloaded {
            let is_changed = entry.is_changed;
            self.activate(entry.version, |_| is_changed);
        }
        self.changed.notify_one();
        !previous.has_type_of(&backend)
    }
}
