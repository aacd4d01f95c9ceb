//! Account JWTs in operator mode: fetching, storage and updates at run time.
//!
//! - This module: the active JWTs. Logins are validated against them, and the hub and JetStream
//!   apply their changes.
//! - [`backend`]: the source and store of the configured resolver type.
//! - [`store`]: JWTs as files.
//! - [`source`]: fetches JWTs that are not known locally.
//! - [`service`]: the claims requests that users and other servers send in the system account.

mod backend;
pub mod service;
mod source;
mod store;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, SystemTime};

use anyhow::{Context, bail};
use arc_swap::ArcSwap;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use identity::authenticator::AccountLookup;
use identity::jwt::{self, AccountClaims, GenericClaims};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use monitor::AccountToken;
use parking_lot::{Mutex, RwLock};
use pki::now_s;
use settings::options;
use sha2::{Digest, Sha256};
use sockets::SubscriptionId;

/// The current login rules, which a reload replaces.
pub type CurrentRules = Arc<arc_swap::ArcSwap<identity::Authenticator>>;
pub use backend::Backend;
use source::Source;
use store::StoreConfig;

/// Called with an account's public key and its new claims, or with `None` when it is deleted.
pub type ChangeListener = Box<dyn Fn(&str, Option<&AccountClaims>) + Send + Sync>;

/// The SHA-256 hash of a JWT, or the XOR of the hashes of a set of JWTs.
type JwtHash = [u8; 32];

/// Maximum number of concurrent fetches. A client that needs another is refused and has to retry.
const MAX_FETCHES: usize = 256;
/// Default interval at which servers synchronize their JWTs.
const SYNC_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of exporting accounts fetched for one importing account.
const MAX_EXPORTERS: usize = 256;

/// The account JWTs known to this server.
pub struct Resolver {
    rules: CurrentRules,
    backend: ArcSwap<Backend>,
    /// Subscriptions of the claims service for the current backend.
    subscriptions: Mutex<Vec<SubscriptionId>>,
    /// Interval at which this server synchronizes its JWTs with the others.
    sync_interval: Mutex<Duration>,
    jwts: RwLock<BTreeMap<String, ActiveJwt>>,
    /// Held from reading or changing a JWT's file until `jwts` agrees with it, so that a reload cannot undo an update.
    /// The store's own lock cannot be held that long, because listeners and logins may need it.
    files: Mutex<()>,
    /// Locked for the whole of a change, so that listeners see changes in the order they were
    /// applied.
    listeners: Mutex<Vec<ChangeListener>>,
    fetches: Mutex<HashMap<String, Fetch>>,
    /// Number of clients refused because their account is not pinned.
    pub pinned_account_fails: AtomicU64,
}

type Fetch = Shared<BoxFuture<'static, bool>>;

#[derive(Clone)]
struct ActiveJwt {
    text: Arc<str>,
    claims: Arc<AccountClaims>,
    hash: JwtHash,
    since: SystemTime,
}

/// Whether a JWT replaces one that was issued later.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Replace {
    /// The caller requires exactly this JWT.
    Always,
    UnlessOlder,
}

impl ActiveJwt {
    /// Whether this JWT is kept instead of being replaced by `other`.
    fn supersedes(&self, other: &AccountClaims, policy: Replace) -> bool {
        policy == Replace::UnlessOlder && self.claims.issued_at_s > other.issued_at_s
    }
}

impl Resolver {
    /// Loads the preloaded and stored JWTs, and checks that a URL resolver is reachable.
    pub async fn open(
        settings: &settings::Options,
        rules: CurrentRules,
    ) -> anyhow::Result<Arc<Self>> {
        let backend = Backend::open(settings, &rules).await?;
        let resolver = Resolver {
            rules,
            backend: ArcSwap::from_pointee(backend),
            subscriptions: Mutex::default(),
            sync_interval: Mutex::new(sync_interval(settings)),
            jwts: RwLock::default(),
            files: Mutex::default(),
            listeners: Mutex::default(),
            fetches: Mutex::default(),
            pinned_account_fails: AtomicU64::new(0),
        };
        resolver.read_directory()?;
        resolver.preload(&settings.resolver_preload)?;
        Ok(Arc::new(resolver))
    }

    /// Loads the JWTs of a reloaded configuration and those that changed on disk. `new_backend`
    /// replaces the backend if it changed.
    pub fn reload(
        &self,
        settings: &settings::Options,
        new_backend: Option<Backend>,
    ) -> anyhow::Result<()> {
        if let Some(backend) = new_backend {
            self.backend.store(Arc::new(backend));
        }
        let backend = self.backend();
        if matches!(backend.source, Source::Memory) {
            let is_removed = |account: &&String| !settings.resolver_preload.contains_key(*account);
            let removed: Vec<String> = self
                .jwts
                .read()
                .keys()
                .filter(is_removed)
                .cloned()
                .collect();
            for account in removed {
                self.remove(&account);
            }
        }
        backend.source.reload(settings)?;
        *self.sync_interval.lock() = sync_interval(settings);
        if let (Some(store), Some((_, config))) = (&backend.store, StoreConfig::of(settings)) {
            store.lock().set_config(config);
        }
        self.read_directory()?;
        self.preload(&settings.resolver_preload)
    }

    /// Loads `resolver_preload`. A JWT that fails validation is skipped, so that other accounts
    /// still work.
    fn preload(&self, jwts: &BTreeMap<String, String>) -> anyhow::Result<()> {
        for (account, jwt) in jwts {
            match AccountClaims::decode(jwt.trim()) {
                Ok(_) | Err(jwt::Error::Incomplete(_)) => {}
                Err(error) => bail!("preload account error for {account:?}: {error}"),
            }
            if let Err(error) = self.verify(jwt.trim()) {
                tracing::warn!("Account [{account}] has validation issues: {error:#}");
                continue;
            }
            let saved = self.save(jwt, Replace::UnlessOlder);
            saved.with_context(|| format!("preloaded JWT of account {account}"))?;
        }
        Ok(())
    }

    fn read_directory(&self) -> anyhow::Result<()> {
        let backend = self.backend();
        let Some(store) = &backend.store else {
            return Ok(());
        };
        let _files = self.files.lock();
        // A cache's file is older than the active JWT if the update could not be written.
        let policy = match backend.is_cache {
            true => Replace::UnlessOlder,
            false => Replace::Always,
        };
        let jwts = store.lock().read()?;
        for (file, jwt) in jwts {
            match self.verify(&jwt) {
                Ok(claims) => {
                    let (account, expires_at_s) = (&claims.subject, claims.expires_at_s);
                    store.lock().register(account, expires_at_s, now_s());
                    self.activate(&jwt, &claims, policy);
                }
                Err(error) => {
                    tracing::warn!(file = %file.display(), "ignoring account JWT: {error:#}");
                }
            }
        }
        Ok(())
    }

    /// The JWT of an account.
    pub fn jwt(&self, account: &str) -> Option<AccountToken> {
        let jwts = self.jwts.read();
        jwts.get(account).map(|jwt| AccountToken {
            text: jwt.text.to_string(),
            since: jwt.since,
        })
    }

    /// Whether an account's JWT is known or could be fetched.
    pub fn may_resolve(&self, account: &str) -> bool {
        !matches!(self.backend().source, Source::Memory) || self.jwts.read().contains_key(account)
    }

    fn sync_interval(&self) -> Duration {
        *self.sync_interval.lock()
    }

    fn backend(&self) -> Arc<Backend> {
        self.backend.load_full()
    }

    /// Calls `listener` for every known account now, and on every later change.
    pub fn on_change(&self, listener: ChangeListener) {
        let mut listeners = self.listeners.lock();
        self.replay(&listener);
        listeners.push(listener);
    }

    /// Replays all known accounts to every listener.
    pub fn notify_all(&self) {
        self.listeners
            .lock()
            .iter()
            .for_each(|listener| self.replay(listener));
    }

    fn replay(&self, listener: &ChangeListener) {
        let known: Vec<ActiveJwt> = self.jwts.read().values().cloned().collect();
        for jwt in known {
            listener(&jwt.claims.subject, Some(&jwt.claims));
        }
    }

    fn verify(&self, jwt: &str) -> anyhow::Result<Arc<AccountClaims>> {
        let claims = self.rules.load().verify_account(jwt, now_s())?;
        Ok(Arc::new(claims))
    }

    /// Activates a verified JWT and notifies the listeners.
    fn activate(&self, text: &str, claims: &Arc<AccountClaims>, policy: Replace) {
        let listeners = self.listeners.lock();
        {
            let mut jwts = self.jwts.write();
            let known = jwts.get(&claims.subject);
            if known.is_some_and(|known| *known.text == *text || known.supersedes(claims, policy)) {
                return;
            }
            let jwt = ActiveJwt {
                text: text.into(),
                claims: claims.clone(),
                hash: Sha256::digest(text).into(),
                since: SystemTime::now(),
            };
            jwts.insert(claims.subject.clone(), jwt);
        }
        for listener in &*listeners {
            listener(&claims.subject, Some(claims));
        }
    }

    /// Verifies a JWT, writes it to the store if there is one, and activates it.
    pub fn save(&self, text: &str, policy: Replace) -> anyhow::Result<Arc<AccountClaims>> {
        let text = text.trim();
        self.save_verified(text, self.verify(text)?, policy)
    }

    /// [`Resolver::save`] for a pushed JWT that has been decoded into `claims`.
    fn save_decoded(&self, text: &str, claims: AccountClaims) -> anyhow::Result<()> {
        let claims = self.rules.load().accept_account(claims, now_s())?;
        self.save_verified(text, Arc::new(claims), Replace::UnlessOlder)?;
        Ok(())
    }

    fn save_verified(
        &self,
        text: &str,
        claims: Arc<AccountClaims>,
        policy: Replace,
    ) -> anyhow::Result<Arc<AccountClaims>> {
        let _files = self.files.lock();
        if let Some(store) = &self.backend().store {
            let account = &claims.subject;
            let mut store = store.lock();
            let known = self.jwts.read().get(account).cloned();
            if known
                .as_ref()
                .is_some_and(|known| known.supersedes(&claims, policy))
            {
                return Ok(claims);
            }
            let is_stored =
                store.contains(account) && known.is_some_and(|known| *known.text == *text);
            if !is_stored {
                store.write(account, text, claims.expires_at_s, now_s())?;
            }
        }
        self.activate(text, &claims, policy);
        Ok(claims)
    }

    /// Deletes the accounts named in an operator's request and returns their number.
    fn delete(&self, request: &GenericClaims, system_account: &str) -> anyhow::Result<usize> {
        let backend = self.backend();
        let Some(store) = &backend.store else {
            bail!("delete must be enabled in server config")
        };
        if request.subject != request.issuer {
            bail!("not self signed");
        }
        if !self.rules.load().is_trusted(&request.issuer) {
            bail!("not trusted");
        }
        if request.not_before_s.is_some_and(|start| now_s() < start) {
            bail!("delete claim is not yet valid");
        }
        if request.expires_at_s.is_some_and(|end| end <= now_s()) {
            bail!("delete claim is expired");
        }
        let accounts = request.body.strings("accounts");
        let accounts = accounts
            .filter(|names| names.iter().all(|name| is_account(name)))
            .context("malformed request")?;
        if accounts.iter().any(|account| account == system_account) {
            bail!("not allowed to delete system account");
        }
        let _files = self.files.lock();
        for account in &accounts {
            store.lock().delete(account)?;
            self.remove(account);
        }
        Ok(accounts.len())
    }

    fn remove(&self, account: &str) {
        let listeners = self.listeners.lock();
        if self.jwts.write().remove(account).is_some() {
            for listener in &*listeners {
                listener(account, None);
            }
        }
    }

    /// Fetches the JWT of an account that is not, or no longer, known. Returns whether that
    /// succeeded.
    pub async fn fetch(self: &Arc<Self>, account: &str) -> bool {
        if matches!(self.backend().source, Source::Memory) || !is_account(account) {
            return false;
        }
        let fetch = {
            let mut fetches = self.fetches.lock();
            match fetches.get(account) {
                Some(fetch) => fetch.clone(),
                None if fetches.len() >= MAX_FETCHES => return false,
                None => {
                    let (resolver, key) = (self.clone(), account.to_owned());
                    let fetch = tokio::spawn(async move {
                        let is_known = resolver.fetch_with_exporters(&key).await;
                        resolver.fetches.lock().remove(&key);
                        is_known
                    });
                    // The fetch continues if the client that needs it disconnects.
                    let fetch = fetch
                        .map(|fetched| fetched.unwrap_or(false))
                        .boxed()
                        .shared();
                    fetches.insert(account.to_owned(), fetch.clone());
                    fetch
                }
            }
        };
        fetch.await
    }

    /// Fetches, in the background, the unknown accounts that a pushed JWT imports from.
    fn fetch_exporters(self: &Arc<Self>, claims: &AccountClaims) {
        let exporters: Vec<String> = self.unknown_exporters(claims).take(MAX_EXPORTERS).collect();
        if exporters.is_empty() || matches!(self.backend().source, Source::Memory) {
            return;
        }
        let resolver = self.clone();
        tokio::spawn(async move {
            for exporter in exporters {
                resolver.fetch(&exporter).await;
            }
        });
    }

    /// Polls for an account that is expected to appear. A failed fetch is not logged.
    async fn poll(&self, account: &str) {
        if let Ok(jwt) = self.backend().source.fetch(account).await
            && let Err(error) = self.save(&jwt, Replace::UnlessOlder)
        {
            tracing::warn!(account, "ignoring account JWT: {error:#}");
        }
    }

    /// Fetches an account and the accounts that it imports from.
    async fn fetch_with_exporters(&self, account: &str) -> bool {
        let Some(claims) = self.fetch_one(account).await else {
            return false;
        };
        let mut exporters: VecDeque<String> = self.unknown_exporters(&claims).collect();
        for _ in 0..MAX_EXPORTERS {
            let Some(exporter) = exporters.pop_front() else {
                break;
            };
            if !self.jwts.read().contains_key(&exporter)
                && let Some(claims) = self.fetch_one(&exporter).await
            {
                exporters.extend(self.unknown_exporters(&claims));
            }
        }
        true
    }

    async fn fetch_one(&self, account: &str) -> Option<Arc<AccountClaims>> {
        let backend = self.backend();
        let fetched = async {
            let jwt = backend.source.fetch(account).await?;
            let claims = self.verify(jwt.trim())?;
            if claims.subject != account {
                bail!("fetched JWT belongs to account {}", claims.subject);
            }
            self.save_verified(jwt.trim(), claims, Replace::UnlessOlder)
        };
        match fetched.await {
            Ok(claims) => {
                if !backend.is_full() {
                    backend.source.broadcast(&self.packs_of([account]));
                }
                Some(claims)
            }
            Err(error) => {
                tracing::warn!(account, "Account fetch failed: {error:#}");
                None
            }
        }
    }

    fn unknown_exporters<'a>(
        &'a self,
        claims: &'a AccountClaims,
    ) -> impl Iterator<Item = String> + 'a {
        let exporters = claims.body.imports.iter().map(|import| &import.account);
        let unknown = exporters.filter(move |account| !self.jwts.read().contains_key(*account));
        unknown.cloned()
    }

    /// A hash of all known JWTs, equal on servers that have the same set.
    fn hash(&self) -> JwtHash {
        let jwts = self.jwts.read();
        jwts.values().fold(JwtHash::default(), |mut hash, jwt| {
            for (sum, byte) in hash.iter_mut().zip(jwt.hash) {
                *sum ^= byte;
            }
            hash
        })
    }

    /// JWTs as `account|jwt` lines, split into messages of bounded size.
    fn packs_of<'a>(&self, accounts: impl IntoIterator<Item = &'a str>) -> Vec<String> {
        const MAX_PACK_BYTES: usize = 512 * 1024;
        let jwts = self.jwts.read();
        let mut packs: Vec<String> = Vec::new();
        for account in accounts {
            let Some(jwt) = jwts.get(account) else {
                continue;
            };
            let line = format!("{account}|{}\n", jwt.text);
            match packs.last_mut() {
                Some(pack) if pack.len() + line.len() <= MAX_PACK_BYTES => pack.push_str(&line),
                _ => packs.push(line),
            }
        }
        packs
    }

    fn packs(&self) -> Vec<String> {
        let accounts: Vec<String> = self.jwts.read().keys().cloned().collect();
        self.packs_of(accounts.iter().map(String::as_str))
    }

    /// Merges a pack of JWTs from another server.
    fn merge(&self, pack: &str) {
        let backend = self.backend();
        let cache = backend.store.as_ref().filter(|_| backend.is_cache);
        for line in pack.lines() {
            let Some((_, jwt)) = line.split_once('|') else {
                continue;
            };
            // A cache stores only the accounts that its own clients use, and activates a JWT even if that fails.
            let merged = self.verify(jwt).and_then(|claims| {
                let files = self.files.lock();
                if cache.is_some_and(|store| !store.lock().contains(&claims.subject)) {
                    self.activate(jwt, &claims, Replace::UnlessOlder);
                    return Ok(claims);
                }
                drop(files);
                let saved = self.save_verified(jwt, claims.clone(), Replace::UnlessOlder);
                if cache.is_some() {
                    self.activate(jwt, &claims, Replace::UnlessOlder);
                }
                saved
            });
            if let Err(error) = merged {
                tracing::debug!("cannot save account JWT from another server: {error:#}");
            }
        }
    }
}

impl AccountLookup for Resolver {
    fn accounts(&self) -> Vec<Arc<AccountClaims>> {
        let jwts = self.jwts.read();
        jwts.values().map(|jwt| jwt.claims.clone()).collect()
    }

    fn account(&self, public_key: &str) -> Option<Arc<AccountClaims>> {
        let backend = self.backend();
        let Some(jwt) = self.jwts.read().get(public_key).cloned() else {
            let bootstrap = backend.bootstrap.as_ref();
            return bootstrap
                .filter(|claims| claims.subject == public_key)
                .cloned();
        };
        if let Some(store) = backend.store.as_ref().filter(|_| backend.is_cache) {
            let mut store = store.lock();
            // Other servers also send accounts that are unused here, so a cache stores on first
            // use. During a change it leaves that to the next use, because `jwt` may be outdated.
            let expires_at_s = jwt.claims.expires_at_s;
            let is_current =
                || (self.jwts.read().get(public_key)).is_some_and(|it| it.text == jwt.text);
            if store.contains(public_key) {
                store.touch(public_key, now_s());
            } else if let Some(_files) = self.files.try_lock()
                && is_current()
                && let Err(error) = store.write(public_key, &jwt.text, expires_at_s, now_s())
            {
                tracing::warn!(account = public_key, "cannot store account JWT: {error:#}");
            }
        }
        Some(jwt.claims)
    }

    fn utc_offset_s(&self, zone: &str, at_s: i64) -> Option<i64> {
        let time_zone = match zone {
            "" => TimeZone::system(),
            zone => jetstream::schedule::named_time_zone(zone)?,
        };
        let offset = time_zone.to_offset(Timestamp::from_second(at_s).ok()?);
        Some(offset.seconds().into())
    }
}

fn is_account(key: &str) -> bool {
    identity::nkey::Kind::Account.is_public_key(key)
}

fn sync_interval(settings: &settings::Options) -> Duration {
    match &settings.resolver {
        Some(options::Resolver::Directory { interval, .. }) => interval.unwrap_or(SYNC_INTERVAL),
        _ => SYNC_INTERVAL,
    }
}

#[cfg(test)]
mod tests;
