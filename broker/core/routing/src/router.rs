//! The accounts and clients of one server, and the API for in-process publishers and subscribers.

mod mappings;
mod snapshots;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwapOption;
use budget::Pool;
use parking_lot::{Mutex, RwLock};
use subject::MatchCache;

use crate::{
    batch,
    model::{
        account::{Account, InterestWatcher},
        connection::Connection,
        delivery::{Handler, SubscriptionId, WatchId},
        mesh::Mesh,
        registry::{ConnectionTable, Registry},
        subscription::{NewSub, Sub, Target},
        trace::TraceWatcher,
    },
    rate::Rate,
    sharing_rules::definitions::Definitions,
    worklist::Worklist,
};

/// Peers that keep retrying must not fill the disk.
const ERROR_LINES_PER_SECOND: u64 = 100;

pub struct RouterOptions {
    pub server_name: String,
    pub cluster_name: Option<String>,
    pub system_account: String,
    /// Disables the match caches of publishers.
    pub no_match_cache: bool,
    pub mesh: Arc<Mesh>,
    pub memory: Arc<Pool>,
}

pub struct Router {
    /// Shares `clients` and `leaf_connections` with the router.
    pub(crate) registry: Arc<Registry>,
    system_account: String,
    no_match_cache: bool,
    mesh: Arc<Mesh>,
    memory: Arc<Pool>,
    accounts: RwLock<BTreeMap<String, Arc<Account>>>,
    /// The same accounts, oldest first.
    created: Mutex<Vec<Arc<Account>>>,
    /// The names of the accounts that have something to expire.
    pub(crate) expiring: Arc<Worklist<String>>,
    /// The ids of the clients that are new, have closed, or may have an earlier deadline.
    pub changed_clients: Arc<Worklist<u64>>,
    /// Client connections by id; see [`Router::add_client`].
    pub clients: ConnectionTable,
    /// Leafnode connections by id.
    pub leaf_connections: ConnectionTable,
    handlers: Mutex<HashMap<SubscriptionId, (Arc<Account>, Sub)>>,
    watches: Mutex<HashMap<WatchId, (Arc<Account>, u32)>>,
    pub(crate) sharing: Mutex<Definitions>,
    pub(crate) trace_watcher: ArcSwapOption<TraceWatcher>,
    next_id: AtomicU64,
    error_rate: Rate,
}

impl Router {
    pub fn new(options: RouterOptions) -> Arc<Router> {
        let registry = Arc::new(Registry {
            server_name: options.server_name,
            cluster_name: Mutex::new(options.cluster_name),
            clients: Arc::default(),
            leaf_connections: Arc::default(),
        });
        Arc::new(Router {
            system_account: options.system_account,
            no_match_cache: options.no_match_cache,
            mesh: options.mesh,
            memory: options.memory,
            accounts: RwLock::default(),
            created: Mutex::default(),
            expiring: Arc::default(),
            changed_clients: Arc::default(),
            clients: registry.clients.clone(),
            leaf_connections: registry.leaf_connections.clone(),
            registry,
            handlers: Mutex::default(),
            watches: Mutex::default(),
            sharing: Mutex::default(),
            trace_watcher: ArcSwapOption::empty(),
            next_id: AtomicU64::new(1),
            error_rate: Rate::new(),
        })
    }

    /// Logs a peer's error, subject to a rate limit that all connections share.
    #[cold]
    pub fn log_error(&self, line: impl FnOnce() -> String) {
        if self.error_rate.allows(ERROR_LINES_PER_SECOND) {
            tracing::error!("{}", line());
        }
    }

    /// How many errors the rate limit has suppressed since the last call.
    pub fn take_unlogged_errors(&self) -> u64 {
        self.error_rate.take_refused()
    }

    pub fn server_name(&self) -> &str {
        &self.registry.server_name
    }

    pub fn system_account(&self) -> &str {
        &self.system_account
    }

    pub fn cluster_name(&self) -> Option<String> {
        self.registry.cluster_name.lock().clone()
    }

    pub fn set_cluster_name(&self, name: &str) {
        let before = self.registry.cluster_name.lock().replace(name.to_owned());
        if before.as_deref() != Some(name) {
            self.renew_mappings();
        }
    }

    pub fn memory(&self) -> &Arc<Pool> {
        &self.memory
    }

    pub fn mesh(&self) -> &Arc<Mesh> {
        &self.mesh
    }

    /// Creates a match cache for a publisher, with up to `slots_max` entries, or none if caching is disabled.
    pub fn match_cache(&self, account: &Account, slots_max: u16) -> MatchCache<Sub> {
        account.match_cache(match self.no_match_cache {
            true => 0,
            false => slots_max,
        })
    }

    pub fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    // Accounts.

    /// Returns the named account. Creates it if necessary, and restores it if it was removed.
    pub fn account(&self, name: &str) -> Arc<Account> {
        let account = self.known_account(name);
        account.set_removed(false);
        account
    }

    /// Returns the named account, and creates it if necessary. A removed account stays removed.
    pub fn known_account(&self, name: &str) -> Arc<Account> {
        if let Some(account) = self.accounts.read().get(name) {
            return account.clone();
        }
        let mut accounts = self.accounts.write();
        let new = || {
            let account = Account::new(name, self.mesh.clone(), &self.memory, &self.expiring);
            self.created.lock().push(account.clone());
            account
        };
        accounts.entry(name.to_owned()).or_insert_with(new).clone()
    }

    /// The account of that name, even if it was removed.
    pub fn find_account(&self, name: &str) -> Option<Arc<Account>> {
        self.accounts.read().get(name).cloned()
    }

    pub fn existing_account(&self, name: &str) -> Option<Arc<Account>> {
        self.find_account(name)
            .filter(|account| !account.is_removed())
    }

    /// Every account, by name.
    pub fn accounts(&self) -> Vec<Arc<Account>> {
        let accounts = self.accounts.read();
        accounts
            .values()
            .filter(|account| !account.is_removed())
            .cloned()
            .collect()
    }

    /// The accounts that were created after the first `count`, even if they were removed.
    pub fn accounts_after(&self, count: usize) -> Vec<Arc<Account>> {
        self.created
            .lock()
            .get(count..)
            .unwrap_or_default()
            .to_vec()
    }

    /// Registers a new client. Returns the number of other clients.
    pub fn add_client(&self, client: &Arc<Connection>) -> usize {
        let reminder = client
            .reminder
            .get_or_init(|| self.changed_clients.reminder(client.id));
        let mut clients = self.clients.lock();
        clients.insert(client.id, client.clone());
        reminder.set();
        clients.len() - 1
    }

    pub fn live_clients(&self) -> Vec<Arc<Connection>> {
        self.clients.lock().values().cloned().collect()
    }

    pub fn live_leafnodes(&self) -> Vec<Arc<Connection>> {
        self.leaf_connections.lock().values().cloned().collect()
    }

    pub fn client_or_leafnode(&self, id: u64) -> Option<Arc<Connection>> {
        let client = self.clients.lock().get(&id).cloned();
        client.or_else(|| self.leaf_connections.lock().get(&id).cloned())
    }

    /// The clients of one account, by id.
    pub fn members(&self, account: &Account) -> Vec<Arc<Connection>> {
        let ids = Vec::from_iter(account.members.lock().iter().copied());
        subject::work::add(ids.len());
        ids.iter()
            .filter_map(|id| self.clients.lock().get(id).cloned())
            .collect()
    }

    // The API for in-process publishers and subscribers.

    /// Subscribes a handler. Other servers send it their messages too.
    pub fn subscribe(
        &self,
        account: &str,
        subject: &str,
        queue: Option<&str>,
        handler: Arc<dyn Handler>,
    ) -> SubscriptionId {
        self.subscribe_as(account, subject, queue, handler, true)
    }

    /// Subscribes a handler for messages published on this server only.
    pub fn subscribe_local(
        &self,
        account: &str,
        subject: &str,
        queue: Option<&str>,
        handler: Arc<dyn Handler>,
    ) -> SubscriptionId {
        self.subscribe_as(account, subject, queue, handler, false)
    }

    fn subscribe_as(
        &self,
        account: &str,
        subject: &str,
        queue: Option<&str>,
        handler: Arc<dyn Handler>,
        gossip: bool,
    ) -> SubscriptionId {
        let account = self.account(account);
        let id = SubscriptionId(self.next_id());
        let sub = Sub::new(NewSub {
            target: Target::Handler(handler),
            subject: subject.as_bytes(),
            queue: queue.unwrap_or_default().as_bytes(),
            sid: b"",
            deny: None,
            weight: 1,
            gossip,
        });
        batch::run(|| account.insert(&sub));
        self.handlers.lock().insert(id, (account, sub));
        id
    }

    /// Ends an internal subscription. A delivery that is under way may still arrive.
    pub fn unsubscribe(&self, id: SubscriptionId) -> bool {
        let Some((account, sub)) = self.handlers.lock().remove(&id) else {
            return false;
        };
        sub.close();
        batch::run(|| account.remove(&sub))
    }

    /// Runs `f`, and flushes each receiver of its messages once, when it returns.
    pub fn batch<R>(&self, f: impl FnOnce() -> R) -> R {
        batch::run(f)
    }

    /// Whether the cluster has a subscription that matches this literal subject.
    pub fn has_interest(&self, account: &Account, subject: &str) -> bool {
        account.has_recipient(subject.as_bytes())
    }

    /// Whether the cluster has a subscription to exactly this subject, and not only a wildcard that matches it.
    pub fn has_literal_interest(&self, account: &Account, subject: &str) -> bool {
        account.has_literal_interest(subject.as_bytes())
    }

    /// Whether the cluster has a subscription to exactly this subject: in the queue group, or in none.
    pub fn has_subscriber(&self, account: &Account, subject: &str, queue: Option<&str>) -> bool {
        account.has_subscriber(subject.as_bytes(), queue.map(str::as_bytes))
    }

    /// Calls `watcher` whenever the interest in a literal subject may have changed.
    pub fn watch_interest(
        &self,
        account: &str,
        subject: &str,
        watcher: InterestWatcher,
    ) -> WatchId {
        let account = self.account(account);
        let id = WatchId(self.next_id());
        let key = account.watches.add(subject.as_bytes(), watcher);
        self.watches.lock().insert(id, (account, key));
        id
    }

    pub fn unwatch_interest(&self, id: WatchId) -> bool {
        let watch = self.watches.lock().remove(&id);
        watch
            .map(|(account, key)| account.watches.remove(key))
            .is_some()
    }
}
