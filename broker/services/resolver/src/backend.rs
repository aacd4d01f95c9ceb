//! The settings of a resolver: its source of JWTs and its store. A reload replaces them as a whole.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use identity::Authenticator;
use identity::jwt::{AccountClaims, OperatorLimits};
use settings::Options;
use settings::options::Resolver;

use crate::source::Source;
use crate::store::Store;
use crate::version::is_account;

/// Default interval at which servers synchronize their JWTs.
pub const SYNC_INTERVAL: Duration = Duration::from_secs(60);

/// The parts of a resolver that its configuration decides.
pub struct Backend {
    pub source: Source,
    pub store: Option<Store>,
    pub system_account: Option<String>,
    /// Placeholder claims for the system account until its JWT is known, so that a user can connect
    /// to push the first JWT.
    pub bootstrap: Option<Arc<AccountClaims>>,
    /// Interval at which this server synchronizes its JWTs with the others.
    pub sync_interval: Duration,
    /// `resolver_preload`, to recognize the entries that a reload changes.
    pub preload: BTreeMap<String, String>,
}

impl Backend {
    /// Validates the options without creating a directory or sending a request.
    pub fn new(settings: &Options, rules: &Authenticator) -> anyhow::Result<Backend> {
        let source = Source::new(settings)?;
        if matches!(source, Source::Url(_)) && !settings.resolver_preload.is_empty() {
            bail!("resolver_preload requires a writable resolver, not a URL resolver");
        }
        let bootstrap = match &source {
            Source::Memory => None,
            _ => bootstrap(settings, rules),
        };
        let sync_interval = match &settings.resolver {
            Some(Resolver::Directory { interval, .. }) => interval.unwrap_or(SYNC_INTERVAL),
            _ => SYNC_INTERVAL,
        };
        Ok(Backend {
            source,
            store: Store::of(settings),
            system_account: settings.system_account.clone(),
            bootstrap,
            sync_interval,
            preload: settings.resolver_preload.clone(),
        })
    }

    /// Whether only the preloaded accounts exist.
    pub fn is_memory(&self) -> bool {
        matches!(self.source, Source::Memory)
    }

    pub fn has_type_of(&self, other: &Backend) -> bool {
        discriminant(&self.source) == discriminant(&other.source)
            && self.source.is_cache() == other.source.is_cache()
    }

    pub fn directory(&self) -> Option<&Path> {
        self.store.as_ref().map(|store| store.directory.as_path())
    }
}

/// Placeholder claims for the system account, in which only the account's own key signs users.
fn bootstrap(settings: &Options, rules: &Authenticator) -> Option<Arc<AccountClaims>> {
    let account = settings.system_account.as_deref()?;
    let operator = rules.only_operator().filter(|_| is_account(account))?;
    let mut claims = AccountClaims::new(account);
    claims.issuer = operator.to_owned();
    claims.body.limits = OperatorLimits::unlimited();
    Some(Arc::new(claims))
}
