//! Account tokens in operator mode: where they come from, where they are kept, how they change while
//! the server runs.
//!
//! - This file: the tokens in force. Whoever logs in is judged by them, and the hub and
//!   JetStream follow them.
//! - [`place`]: where they come from and are kept.
//! - [`store`]: tokens as files.
//! - [`source`]: who is asked for a token that is not here.
//! - [`service`]: what people and other servers ask for in the system account.

mod place;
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
use hub::SubscriptionId;
use identity::authenticator::AccountLookup;
use identity::jwt::{self, AccountClaims, GenericClaims};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use monitor::AccountToken;
use parking_lot::{Mutex, RwLock};
use pki::now_s;
use settings::options;
use sha2::{Digest, Sha256};

/// The login rules in force, which a reload replaces.
pub type CurrentRules = Arc<arc_swap::ArcSwap<identity::Authenticator>>;
pub use place::Place;
use source::Source;
use store::StoreRules;

/// Called when an account's claims are new: with its key, and the claims or nothing once deleted.
pub type Changed = Box<dyn Fn(&str, Option<&AccountClaims>) + Send + Sync>;

/// Identifies a set of tokens.
type State = [u8; 32];

/// Accounts that are asked for at the same time. Who needs one more is refused, and comes again.
const MAX_FETCHES: usize = 256;
/// How often servers compare what they know, unless it is configured.
const SYNC_INTERVAL: Duration = Duration::from_secs(60);
/// Accounts that are asked for because another one imports from them.
const MAX_EXPORTERS: usize = 256;

/// The account tokens this server knows.
pub struct Resolver {
    rules: CurrentRules,
    place: ArcSwap<Place>,
    /// What is served at this place.
    services: Mutex<Vec<SubscriptionId>>,
    /// How often this server compares what it knows with the others.
    interval: Mutex<Duration>,
    tokens: RwLock<BTreeMap<String, Token>>,
    /// Locked while a change is under way, so that the last one is the last that is followed.
    changed: Mutex<Vec<Changed>>,
    fetches: Mutex<HashMap<String, Fetch>>,
    /// Clients refused because their account is not among the pinned ones.
    pub unpinned: AtomicU64,
}

type Fetch = Shared<BoxFuture<'static, bool>>;

#[derive(Clone)]
struct Token {
    text: Arc<str>,
    claims: Arc<AccountClaims>,
    digest: State,
    since: SystemTime,
}

/// Whether a token replaces one that was issued later.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// Somebody wants just this one.
    Any,
    Newer,
}

impl Token {
    /// Whether it stays although another one is here.
    fn outlasts(&self, other: &AccountClaims, order: Order) -> bool {
        order == Order::Newer && self.claims.issued_at_s > other.issued_at_s
    }
}

impl Resolver {
    /// Loads what is configured and stored, and finds out whether a web server that is to be asked
    /// is there.
    pub async fn open(
        settings: &settings::Options,
        rules: CurrentRules,
    ) -> anyhow::Result<Arc<Self>> {
        let place = Place::open(settings, &rules).await?;
        let resolver = Resolver {
            rules,
            place: ArcSwap::from_pointee(place),
            services: Mutex::default(),
            interval: Mutex::new(interval(settings)),
            tokens: RwLock::default(),
            changed: Mutex::default(),
            fetches: Mutex::default(),
            unpinned: AtomicU64::new(0),
        };
        resolver.read_directory()?;
        resolver.preload(&settings.resolver_preload)?;
        Ok(Arc::new(resolver))
    }

    /// Takes in the tokens of a configuration that was read again, and those that changed on disk. `moved` is where
    /// tokens are from now on, if it is elsewhere.
    pub fn reload(&self, settings: &settings::Options, moved: Option<Place>) -> anyhow::Result<()> {
        if let Some(place) = moved {
            self.place.store(Arc::new(place));
        }
        let place = self.place();
        if matches!(place.source, Source::Nowhere) {
            let is_gone = |account: &&String| !settings.resolver_preload.contains_key(*account);
            let gone: Vec<String> = self.tokens.read().keys().filter(is_gone).cloned().collect();
            for account in gone {
                self.forget(&account);
            }
        }
        place.source.reload(settings)?;
        *self.interval.lock() = interval(settings);
        if let (Some(store), Some((_, rules))) = (&place.store, StoreRules::of(settings)) {
            store.lock().set_rules(rules);
        }
        self.read_directory()?;
        self.preload(&settings.resolver_preload)
    }

    /// An account whose token is not good any more does not keep the others from working.
    fn preload(&self, tokens: &BTreeMap<String, String>) -> anyhow::Result<()> {
        for (account, token) in tokens {
            match AccountClaims::decode(token.trim()) {
                Ok(_) | Err(jwt::Error::Incomplete(_)) => {}
                Err(error) => bail!("preload account error for {account:?}: {error}"),
            }
            if let Err(error) = self.verify(token.trim()) {
                tracing::warn!("Account [{account}] has validation issues: {error:#}");
                continue;
            }
            let kept = self.keep(token, Order::Newer);
            kept.with_context(|| format!("preloaded JWT of account {account}"))?;
        }
        Ok(())
    }

    fn read_directory(&self) -> anyhow::Result<()> {
        let place = self.place();
        let Some(store) = &place.store else {
            return Ok(());
        };
        let tokens = store.lock().read()?;
        for (file, token) in tokens {
            match self.verify(&token) {
                Ok(claims) => {
                    let (account, expires_at_s) = (&claims.subject, claims.expires_at_s);
                    store.lock().note(account, expires_at_s, now_s());
                    self.put(&token, &claims, Order::Any);
                }
                Err(error) => {
                    tracing::warn!(file = %file.display(), "ignoring account JWT: {error:#}");
                }
            }
        }
        Ok(())
    }

    /// The token of an account.
    pub fn token(&self, account: &str) -> Option<AccountToken> {
        let tokens = self.tokens.read();
        tokens.get(account).map(|token| AccountToken {
            text: token.text.to_string(),
            since: token.since,
        })
    }

    /// Whether the token of an account is here, or may come from elsewhere.
    pub fn may_have(&self, account: &str) -> bool {
        !matches!(self.place().source, Source::Nowhere) || self.tokens.read().contains_key(account)
    }

    fn interval(&self) -> Duration {
        *self.interval.lock()
    }

    fn place(&self) -> Arc<Place> {
        self.place.load_full()
    }

    /// Has `changed` called for every account known now and whenever one changes.
    pub fn on_change(&self, changed: Changed) {
        let mut following = self.changed.lock();
        self.tell_known(&changed);
        following.push(changed);
    }

    /// Has those who follow the tokens hear all of them again.
    pub fn tell_all(&self) {
        self.changed
            .lock()
            .iter()
            .for_each(|changed| self.tell_known(changed));
    }

    fn tell_known(&self, changed: &Changed) {
        let known: Vec<Token> = self.tokens.read().values().cloned().collect();
        for token in known {
            changed(&token.claims.subject, Some(&token.claims));
        }
    }

    fn verify(&self, token: &str) -> anyhow::Result<Arc<AccountClaims>> {
        let claims = self.rules.load().verify_account(token, now_s())?;
        Ok(Arc::new(claims))
    }

    /// Has the server follow a token that was verified.
    fn put(&self, text: &str, claims: &Arc<AccountClaims>, order: Order) {
        let changed = self.changed.lock();
        {
            let mut tokens = self.tokens.write();
            let known = tokens.get(&claims.subject);
            if known.is_some_and(|known| *known.text == *text || known.outlasts(claims, order)) {
                return;
            }
            let token = Token {
                text: text.into(),
                claims: claims.clone(),
                digest: Sha256::digest(text).into(),
                since: SystemTime::now(),
            };
            tokens.insert(claims.subject.clone(), token);
        }
        for changed in &*changed {
            changed(&claims.subject, Some(claims));
        }
    }

    /// Has the server follow a token, and keeps it where tokens are kept.
    pub fn keep(&self, text: &str, order: Order) -> anyhow::Result<Arc<AccountClaims>> {
        let text = text.trim();
        let claims = self.verify(text)?;
        if let Some(store) = &self.place().store {
            let account = &claims.subject;
            let mut store = store.lock();
            let known = self.tokens.read().get(account).cloned();
            if known
                .as_ref()
                .is_some_and(|known| known.outlasts(&claims, order))
            {
                return Ok(claims);
            }
            let is_kept =
                store.contains(account) && known.is_some_and(|known| *known.text == *text);
            if !is_kept {
                store.write(account, text, claims.expires_at_s, now_s())?;
            }
        }
        self.put(text, &claims, order);
        Ok(claims)
    }

    /// Deletes the accounts that an operator's request names. Returns how many they were.
    fn delete(&self, request: &GenericClaims, system_account: &str) -> anyhow::Result<usize> {
        let place = self.place();
        let Some(store) = &place.store else {
            bail!("delete must be enabled in server config")
        };
        if request.subject != request.issuer {
            bail!("not self signed");
        }
        if !self.rules.load().is_trusted(&request.issuer) {
            bail!("not trusted");
        }
        let accounts = request.body.strings("accounts");
        if accounts.is_empty() || !accounts.iter().all(|name| is_account(name)) {
            bail!("malformed request");
        }
        if accounts.iter().any(|account| account == system_account) {
            bail!("not allowed to delete system account");
        }
        for account in &accounts {
            store.lock().delete(account)?;
            self.forget(account);
        }
        Ok(accounts.len())
    }

    fn forget(&self, account: &str) {
        let changed = self.changed.lock();
        if self.tokens.write().remove(account).is_some() {
            for changed in &*changed {
                changed(account, None);
            }
        }
    }

    /// Asks for the token of an account that is not known here, or not any more. Returns whether it
    /// is now.
    pub async fn fetch(self: &Arc<Self>, account: &str) -> bool {
        if matches!(self.place().source, Source::Nowhere) || !is_account(account) {
            return false;
        }
        let fetch = {
            let mut fetches = self.fetches.lock();
            match fetches.get(account) {
                Some(fetch) => fetch.clone(),
                None if fetches.len() >= MAX_FETCHES => return false,
                None => {
                    let (resolver, wanted) = (self.clone(), account.to_owned());
                    let fetch = tokio::spawn(async move {
                        let is_known = resolver.learn(&wanted).await;
                        resolver.fetches.lock().remove(&wanted);
                        is_known
                    });
                    // It goes on if the client that needs it leaves.
                    let fetch = fetch.map(|learnt| learnt.unwrap_or(false)).boxed().shared();
                    fetches.insert(account.to_owned(), fetch.clone());
                    fetch
                }
            }
        };
        fetch.await
    }

    /// Asks for the accounts that a pushed token imports from, where they are not known.
    fn follow_imports(self: &Arc<Self>, claims: &AccountClaims) {
        let exporters: Vec<String> = self.unknown_exporters(claims).take(MAX_EXPORTERS).collect();
        if exporters.is_empty() || matches!(self.place().source, Source::Nowhere) {
            return;
        }
        let resolver = self.clone();
        tokio::spawn(async move {
            for exporter in exporters {
                resolver.fetch(&exporter).await;
            }
        });
    }

    /// Asks for an account that will be there some time.
    async fn try_again(&self, account: &str) {
        if let Ok(token) = self.place().source.ask(account).await
            && let Err(error) = self.keep(&token, Order::Newer)
        {
            tracing::warn!(account, "ignoring account JWT: {error:#}");
        }
    }

    /// Learns an account's claims, and those of the accounts it imports from.
    async fn learn(&self, account: &str) -> bool {
        let Some(claims) = self.learn_one(account).await else {
            return false;
        };
        let mut exporters: VecDeque<String> = self.unknown_exporters(&claims).collect();
        for _ in 0..MAX_EXPORTERS {
            let Some(exporter) = exporters.pop_front() else {
                break;
            };
            if !self.tokens.read().contains_key(&exporter)
                && let Some(claims) = self.learn_one(&exporter).await
            {
                exporters.extend(self.unknown_exporters(&claims));
            }
        }
        true
    }

    async fn learn_one(&self, account: &str) -> Option<Arc<AccountClaims>> {
        let place = self.place();
        let learnt = async {
            let token = place.source.ask(account).await?;
            let claims = self.verify(token.trim())?;
            if claims.subject != account {
                bail!("fetched JWT belongs to account {}", claims.subject);
            }
            self.keep(&token, Order::Newer)
        };
        match learnt.await {
            Ok(claims) => {
                if !place.keeps_all() {
                    place.source.spread(&self.packs_of([account]));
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
        let unknown = exporters.filter(move |account| !self.tokens.read().contains_key(*account));
        unknown.cloned()
    }

    /// What this server knows, in short: equal for those who know the same.
    fn state(&self) -> State {
        let tokens = self.tokens.read();
        tokens.values().fold(State::default(), |mut state, token| {
            for (sum, byte) in state.iter_mut().zip(token.digest) {
                *sum ^= byte;
            }
            state
        })
    }

    /// Tokens as `account|token` lines, in messages that are not too long.
    fn packs_of<'a>(&self, accounts: impl IntoIterator<Item = &'a str>) -> Vec<String> {
        const MAX_PACK_BYTES: usize = 512 * 1024;
        let tokens = self.tokens.read();
        let mut packs: Vec<String> = Vec::new();
        for account in accounts {
            let Some(token) = tokens.get(account) else {
                continue;
            };
            let line = format!("{account}|{}\n", token.text);
            match packs.last_mut() {
                Some(pack) if pack.len() + line.len() <= MAX_PACK_BYTES => pack.push_str(&line),
                _ => packs.push(line),
            }
        }
        packs
    }

    fn packs(&self) -> Vec<String> {
        let accounts: Vec<String> = self.tokens.read().keys().cloned().collect();
        self.packs_of(accounts.iter().map(String::as_str))
    }

    /// Takes in what another server knows.
    fn merge(&self, pack: &str) {
        for line in pack.lines() {
            let Some((_, token)) = line.split_once('|') else {
                continue;
            };
            // A cache keeps what its own clients use.
            let merged = match self.place().is_cache {
                true => self
                    .verify(token)
                    .map(|claims| self.put(token, &claims, Order::Newer)),
                false => self.keep(token, Order::Newer).map(drop),
            };
            if let Err(error) = merged {
                tracing::debug!("ignoring account JWT from another server: {error:#}");
            }
        }
    }
}

impl AccountLookup for Resolver {
    fn account(&self, public_key: &str) -> Option<Arc<AccountClaims>> {
        let place = self.place();
        let Some(token) = self.tokens.read().get(public_key).cloned() else {
            let bootstrap = place.bootstrap.as_ref();
            return bootstrap
                .filter(|claims| claims.subject == public_key)
                .cloned();
        };
        if let Some(store) = place.store.as_ref().filter(|_| place.is_cache) {
            let mut store = store.lock();
            // Other servers tell of accounts that nobody uses here.
            let kept = match store.contains(public_key) {
                true => {
                    store.touch(public_key, now_s());
                    Ok(())
                }
                false => {
                    let expires_at_s = token.claims.expires_at_s;
                    store.write(public_key, &token.text, expires_at_s, now_s())
                }
            };
            if let Err(error) = kept {
                tracing::warn!(account = public_key, "cannot store account JWT: {error:#}");
            }
        }
        Some(token.claims)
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

fn interval(settings: &settings::Options) -> Duration {
    match &settings.resolver {
        Some(options::Resolver::Directory { interval, .. }) => interval.unwrap_or(SYNC_INTERVAL),
        _ => SYNC_INTERVAL,
    }
}

#[cfg(test)]
mod tests;
