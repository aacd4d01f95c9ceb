//! Account JWTs in operator mode: fetching, storage and updates at run time.
//!
//! - This module: the version of each account that is in effect. Logins are validated against these, and the hub and
//!   JetStream apply their changes.
//! - [`version`]: JWTs and deletions, and which of two is newer.
//! - [`deleting`]: deletions, and the provisional ones of a cache.
//! - [`snapshot`]: compiles and installs a configuration, whose settings are a [`backend`].
//! - [`saving`], [`store`] and [`disk`]: versions as files.
//! - [`fetching`] and [`source`]: JWTs that are not known locally.
//! - [`service`] and [`packs`]: the claims requests that users and other servers send in the system account.

mod backend;
mod deleting;
mod disk;
mod fetching;
mod packs;
mod saving;
pub mod service;
mod snapshot;
mod source;
mod store;
mod version;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anyhow::bail;
use arc_swap::ArcSwap;
use identity::authenticator::AccountLookup;
use identity::jwt::{self, AccountClaims};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use monitor::AccountToken;
use parking_lot::{Mutex, RwLock};
use pki::now_s;
use sockets::SubscriptionId;
use tokio::sync::Notify;

use backend::Backend;
use disk::DiskQueue;
use fetching::Fetch;
pub use snapshot::Snapshot;
use source::Peers;
use version::Version;

/// The current login rules, which a reload replaces.
pub type CurrentRules = Arc<arc_swap::ArcSwap<identity::Authenticator>>;

/// Called with an account's public key and its new claims, or with `None` when it is deleted.
pub type ChangeListener = Box<dyn Fn(&str, Option<&AccountClaims>) + Send + Sync>;

/// How long a write may take before changes are reported as not stored. The operator waits 5 s for a response.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long one read may take before a reload continues without the directory.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The account JWTs known to this server.
pub struct Resolver {
    rules: CurrentRules,
    backend: ArcSwap<Backend>,
    peers: Peers,
    /// Subscriptions of the current claims service.
    subscriptions: Mutex<Vec<SubscriptionId>>,
    /// Number of claims services that have been started. Only the last one runs.
    service_count: AtomicU64,
    /// The version in effect, by account.
    versions: RwLock<BTreeMap<String, Version>>,
    /// Wakes the task that saves changes.
    changed: Notify,
    /// Runs every change of the store, so that an older version cannot overwrite a newer one.
    writes: DiskQueue,
    /// Runs the reads of a reload, which do not wait for writes.
    reads: DiskQueue,
    /// Locked for the whole of a change, so that listeners see changes in the order they were
    /// applied.
    listeners: Mutex<Vec<ChangeListener>>,
    fetches: Mutex<HashMap<String, Fetch>>,
    /// Number of clients refused because their account is not pinned.
    pub pinned_account_fails: AtomicU64,
}

impl Resolver {
    /// A resolver with this snapshot installed.
    pub fn new(rules: CurrentRules, snapshot: Snapshot) -> Arc<Self> {
        let resolver = Resolver {
            rules,
            backend: ArcSwap::new(snapshot.backend.clone()),
            peers: Peers::default(),
            subscriptions: Mutex::default(),
            service_count: AtomicU64::new(0),
            versions: RwLock::default(),
            changed: Notify::new(),
            writes: DiskQueue::new(WRITE_TIMEOUT),
            reads: DiskQueue::new(READ_TIMEOUT),
            listeners: Mutex::default(),
            fetches: Mutex::default(),
            pinned_account_fails: AtomicU64::new(0),
        };
        resolver.install(snapshot);
        Arc::new(resolver)
    }

    /// The JWT of an account.
    pub fn jwt(&self, account: &str) -> Option<AccountToken> {
        let version = self.version(account)?;
        (!version.is_deletion()).then(|| AccountToken {
            text: version.text.to_string(),
            since: version.since,
        })
    }

    fn backend(&self) -> Arc<Backend> {
        self.backend.load_full()
    }

    fn version(&self, account: &str) -> Option<Version> {
        self.versions.read().get(account).cloned()
    }

    /// The versions in effect that meet a condition, sorted by account.
    fn select(&self, condition: impl Fn(&Version) -> bool) -> Vec<Version> {
        let versions = self.versions.read();
        let selected = versions.values().filter(|version| condition(version));
        selected.cloned().collect()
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
        for claims in self.accounts() {
            listener(&claims.subject, Some(&*claims));
        }
    }

    /// Puts a version into effect, unless the account has this or a newer one. Between JWTs of the same second,
    /// `wins_tie` decides. Returns whether the version in effect changed.
    fn activate(&self, version: Version, wins_tie: impl FnOnce(&Version) -> bool) -> bool {
        self.replace_if(version, |active, version| {
            let is_outdated = active.hash == version.hash || active.supersedes(version);
            active.is_confirmed_by(version)
                || !is_outdated && (version.supersedes(active) || wins_tie(active))
        })
    }

    /// Puts a version into effect and notifies the listeners, if the account has none or `replaces(active, version)`.
    fn replace_if(
        &self,
        version: Version,
        replaces: impl FnOnce(&Version, &Version) -> bool,
    ) -> bool {
        let listeners = self.listeners.lock();
        let account = version.account.clone();
        let claims = version.claims.clone();
        let replaced = {
            let mut versions = self.versions.write();
            if let Some(active) = versions.get(&account)
                && !replaces(active, &version)
            {
                return false;
            }
            versions.insert(account.clone(), version)
        };
        self.changed.notify_one();
        if claims.is_some() || replaced.is_some_and(|replaced| !replaced.is_deletion()) {
            for listener in &*listeners {
                listener(&account, claims.as_deref());
            }
        }
        true
    }

    /// Forgets all other accounts.
    fn retain(&self, accounts: &BTreeSet<String>) {
        let listeners = self.listeners.lock();
        for version in self.select(|version| !accounts.contains(&version.account)) {
            self.versions.write().remove(&version.account);
            if !version.is_deletion() {
                for listener in &*listeners {
                    listener(&version.account, None);
                }
            }
        }
    }

    /// Puts a JWT from a user or another server into effect.
    fn accept(&self, version: Version) -> anyhow::Result<()> {
        let active = self.version(&version.account);
        match &active {
            Some(active) if active.supersedes(&version) && active.is_deletion() => {
                bail!("{}", jwt::deletion::refusal(active.issued_at_s))
            }
            Some(active) if active.supersedes(&version) => {
                bail!("jwt is older than the stored jwt, it must be re-issued")
            }
            Some(active) if active.is_live(now_s()) => {}
            _ if self.is_at_limit() => bail!("jwt store is full"),
            _ => {}
        }
        self.activate(version, |_| true);
        Ok(())
    }

    fn is_at_limit(&self) -> bool {
        let backend = self.backend();
        let Some(limit) = backend.store.as_ref().and_then(|store| store.limit) else {
            return false;
        };
        let now_s = now_s();
        let versions = self.versions.read();
        let live = versions.values().filter(|version| version.is_live(now_s));
        live.count() >= limit
    }

    /// Verifies and activates a pushed JWT that has been decoded into `claims`.
    fn push(&self, text: &str, claims: AccountClaims) -> anyhow::Result<()> {
        let claims = self.rules.load().accept_account(claims, now_s())?;
        self.accept(Version::new(text, claims))
    }
}

impl AccountLookup for Resolver {
    fn accounts(&self) -> Vec<Arc<AccountClaims>> {
        let versions = self.versions.read();
        let claims = versions.values().filter_map(|it| it.claims.clone());
        claims.collect()
    }

    fn account(&self, public_key: &str) -> Option<Arc<AccountClaims>> {
        if let Some(version) = self.versions.read().get(public_key) {
            return version.claims.clone();
        }
        let bootstrap = self.backend().bootstrap.clone();
        bootstrap.filter(|claims| claims.subject == public_key)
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

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
