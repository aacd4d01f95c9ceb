//! Where account tokens come from and where they are kept, as one kind of resolver has it.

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
use super::store::{Store, StoreRules};
use crate::CurrentRules;

/// What a resolver is made of that cannot become another kind. A reload may exchange it as a whole.
pub struct Place {
    pub(super) source: Source,
    pub(super) store: Option<Mutex<Store>>,
    /// The store has only some of the accounts.
    pub(super) is_cache: bool,
    /// The system account, for as long as its token is not here: somebody has to bring the first.
    pub(super) bootstrap: Option<Arc<AccountClaims>>,
}

impl Place {
    /// Validates the options without creating a directory or sending a request.
    pub fn check(settings: &Options) -> anyhow::Result<()> {
        source(settings).map(drop)
    }

    /// Opens what is configured, and finds out whether a web server that is to be asked is there.
    pub async fn open(settings: &Options, rules: &CurrentRules) -> anyhow::Result<Place> {
        let source = source(settings)?;
        source.check().await?;
        let store = match StoreRules::of(settings) {
            Some((dir, rules)) => Some(Store::open(Arc::new(DiskFs), dir.clone(), rules)?),
            None => None,
        };
        let bootstrap = match &source {
            Source::Nowhere => None,
            _ => bootstrap(settings, rules),
        };
        Ok(Place {
            source,
            is_cache: store.as_ref().is_some_and(|store| !store.keeps_all()),
            store: store.map(Mutex::new),
            bootstrap,
        })
    }

    /// The place to go to from that of other options; `None` if it is the same.
    pub async fn open_another(
        before: &Options,
        settings: &Options,
        rules: &CurrentRules,
    ) -> anyhow::Result<Option<Place>> {
        let is_same = match (&before.resolver, &settings.resolver) {
            (Some(old), Some(new)) => {
                discriminant(old) == discriminant(new) && directory(old) == directory(new)
            }
            (old, new) => old.is_none() && new.is_none(),
        };
        match is_same {
            true => Ok(None),
            false => Place::open(settings, rules).await.map(Some),
        }
    }

    /// Whether the tokens of all accounts are meant to be here, on disk.
    pub(super) fn keeps_all(&self) -> bool {
        self.store.is_some() && !self.is_cache
    }
}

fn source(settings: &Options) -> anyhow::Result<Source> {
    let source = Source::new(settings)?;
    if matches!(source, Source::Web(_)) && !settings.resolver_preload.is_empty() {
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

/// The system account as it is before its token is here: its own key signs its users.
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
