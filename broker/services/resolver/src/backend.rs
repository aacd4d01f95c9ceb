//! The JWT source and store of one resolver type.

use std::mem::discriminant;
use std::path::Path;
use std::sync::Arc;

use anyhow::bail;
use identity::jwt::{AccountClaims, OperatorLimits};
use parking_lot::Mutex;
use settings::Options;
use settings::options::{self, DirectoryKind};
use storage::fs::DiskFs;

use super::source::Source;
use super::store::{Store, StoreConfig};
use crate::CurrentRules;

/// The parts of a resolver that depend on its type. A reload may replace them as a whole.
pub struct Backend {
    pub(super) source: Source,
    pub(super) store: Option<Mutex<Store>>,
    /// The store holds only some of the accounts.
    pub(super) is_cache: bool,
    /// Placeholder claims for the system account until its JWT is known, so that a user can connect
    /// to push the first JWT.
    pub(super) bootstrap: Option<Arc<AccountClaims>>,
}

impl Backend {
    /// Validates the options without creating a directory or sending a request.
    pub fn check(settings: &Options) -> anyhow::Result<()> {
        source(settings).map(drop)
    }

    /// Opens the configured backend, and checks that a URL resolver is reachable.
    pub async fn open(settings: &Options, rules: &CurrentRules) -> anyhow::Result<Backend> {
        let source = source(settings)?;
        source.check().await?;
        let store = match StoreConfig::of(settings) {
            Some((dir, config)) => Some(Store::open(Arc::new(DiskFs), dir.clone(), config)?),
            None => None,
        };
        let bootstrap = match &source {
            Source::Memory => None,
            _ => bootstrap(settings, rules),
        };
        Ok(Backend {
            source,
            is_cache: store.as_ref().is_some_and(|store| !store.is_full_mode()),
            store: store.map(Mutex::new),
            bootstrap,
        })
    }

    /// Opens the backend for `settings`, or returns `None` if it is the same as for `before`.
    pub async fn open_if_changed(
        before: &Options,
        settings: &Options,
        rules: &CurrentRules,
    ) -> anyhow::Result<Option<Backend>> {
        let is_same = match (&before.resolver, &settings.resolver) {
            (Some(old), Some(new)) => {
                discriminant(old) == discriminant(new) && directory(old) == directory(new)
            }
            (old, new) => old.is_none() && new.is_none(),
        };
        match is_same {
            true => Ok(None),
            false => Backend::open(settings, rules).await.map(Some),
        }
    }

    /// Whether this is a full resolver, which stores the JWTs of all accounts on disk.
    pub(super) fn is_full(&self) -> bool {
        self.store.is_some() && !self.is_cache
    }
}

fn source(settings: &Options) -> anyhow::Result<Source> {
    let source = Source::new(settings)?;
    if matches!(source, Source::Url(_)) && !settings.resolver_preload.is_empty() {
        bail!("resolver_preload requires a writable resolver, not a URL resolver");
    }
    Ok(source)
}

fn directory(resolver: &options::Resolver) -> Option<(DirectoryKind, &Path)> {
    match resolver {
        options::Resolver::Directory { kind, dir, .. } => Some((*kind, dir)),
        options::Resolver::Memory | options::Resolver::Url(_) => None,
    }
}

/// Placeholder claims for the system account, in which only the account's own key signs users.
fn bootstrap(settings: &Options, rules: &CurrentRules) -> Option<Arc<AccountClaims>> {
    let account = settings.system_account.as_deref()?;
    let rules = rules.load();
    let operator = rules
        .only_operator()
        .filter(|_| super::is_account(account))?;
    let mut claims = AccountClaims::new(account);
    claims.issuer = operator.to_owned();
    claims.body.limits = OperatorLimits::unlimited();
    Some(Arc::new(claims))
}
