//! The data sources of the monitoring pages.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use diagnostics::access::{Configuration, Installed};
use engine::verdict::Verdict;
use engine::{Engine, Queue, Running};
use parking_lot::{Mutex, RwLock};
use primitives::json::is_empty;
use serde::Serialize;
use smart_default::SmartDefault;
use sockets::Hub;

use crate::{KnownServers, process::CpuMeter, trust::TrustStats};

/// The parts of a running server, and the facts about it that only its configuration knows.
pub struct Sources {
    pub hub: Arc<Hub>,
    pub servers: KnownServers,
    jetstream: Running,
    healthy: Box<dyn Fn() -> Result<(), Unready> + Send + Sync>,
    facts: RwLock<Arc<ServerFacts>>,
    /// Requests by path.
    requests: Mutex<BTreeMap<&'static str, u64>>,
    queues: Mutex<Vec<(&'static str, QueueLength)>>,
    tokens: OnceLock<Tokens>,
    trust: OnceLock<Trust>,
    installed: OnceLock<InstalledLookup>,
    configuration: OnceLock<ConfigurationCheck>,
    pub(crate) cpu: CpuMeter,
    sequence: AtomicU64,
}

/// Why the server as a whole is not ready.
#[derive(Clone, Debug)]
pub enum Unready {
    /// It takes no clients.
    Server(String),
    /// JetStream should be on and is not.
    JetStream(String),
    /// The same, because of this verdict on its store.
    Store(Verdict),
}

/// The token of an account.
#[derive(Clone, Debug)]
pub struct AccountToken {
    pub text: String,
    /// When the server started using this token.
    pub since: SystemTime,
}

/// Finds the token of an account.
type Tokens = Box<dyn Fn(&str) -> Option<AccountToken> + Send + Sync>;

/// Returns the counters of logins and certificate checks.
type Trust = Box<dyn Fn() -> TrustStats + Send + Sync>;

/// Finds the last change that was applied to an account.
type InstalledLookup = Box<dyn Fn(&str) -> Option<Installed> + Send + Sync>;

/// Compares the configuration in effect with the files.
type ConfigurationCheck = Box<dyn Fn(&ServerFacts) -> Configuration + Send + Sync>;

/// Returns the length of a queue.
type QueueLength = Box<dyn Fn() -> usize + Send + Sync>;

/// The configuration values that monitoring reports. The server's identity, ports and client limits come from the hub.
#[derive(Clone, Debug, SmartDefault)]
pub struct ServerFacts {
    pub feature_flags: crate::FeatureFlags,
    /// Version of this program, for `weir_build_info`.
    #[default(env!("CARGO_PKG_VERSION").to_owned())]
    pub product_version: String,
    pub auth_required: bool,
    pub tls_required: bool,
    pub tls_verify: bool,
    /// Whether client certificates are checked with OCSP.
    pub tls_ocsp_peer_verify: bool,
    #[default(Duration::from_secs(2))]
    pub tls_timeout: Duration,
    pub certificate_ends: CertificateEnds,
    #[default("0.0.0.0")]
    pub http_host: String,
    /// 0 = not served.
    pub http_port: u16,
    pub https_port: u16,
    /// Put before every path, such as `/nats`; empty for none.
    pub http_base_path: String,
    #[default(SystemTime::now())]
    pub config_load_time: SystemTime,
    /// `sha256:…` of the configuration file's contents, empty without a file.
    pub config_digest: String,
    /// The keys of the proxies that are trusted to identify the clients they forward.
    pub trusted_proxies: Vec<String>,
    pub tags: Vec<String>,
    /// The WebSocket listener as `varz` shows it; empty if there is none.
    pub websocket: serde_json::Map<String, serde_json::Value>,
    /// The same for the MQTT listener.
    pub mqtt: serde_json::Map<String, serde_json::Value>,
    pub metadata: BTreeMap<String, String>,
    pub has_account_jwts: bool,
    /// Whether the resolver fetches JWTs from a URL.
    pub has_account_server: bool,
    pub trusted_operators_jwt: Vec<String>,
    /// The claims of the trusted operators' tokens, as JSON.
    pub trusted_operators_claim: Vec<serde_json::Value>,
    /// Routes that the configuration names, `host:port`.
    pub cluster_urls: Vec<String>,
    /// The certificates of leafnodes are checked with OCSP.
    pub leaf_ocsp_peer_verify: bool,
    pub jetstream: Option<JetStreamFacts>,
}

/// The expiry times of the listeners' certificates. `None` for a listener without TLS.
#[derive(Clone, Copy, Debug, Default)]
pub struct CertificateEnds {
    pub client: Option<SystemTime>,
    pub cluster: Option<SystemTime>,
    pub websocket: Option<SystemTime>,
    pub mqtt: Option<SystemTime>,
    pub leafnode: Option<SystemTime>,
    pub gateway: Option<SystemTime>,
}

impl CertificateEnds {
    pub(crate) fn by_listener(self) -> impl Iterator<Item = (&'static str, SystemTime)> {
        let all = [
            ("client", self.client),
            ("cluster", self.cluster),
            ("websocket", self.websocket),
            ("mqtt", self.mqtt),
            ("leafnode", self.leafnode),
            ("gateway", self.gateway),
        ];
        all.into_iter()
            .filter_map(|(listener, end)| Some((listener, end?)))
    }
}

/// The `jetstream` block of the configuration.
#[derive(Clone, Debug)]
pub struct JetStreamFacts {
    pub config: JetStreamConfig,
    pub limits: JetStreamLimits,
}

#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, Serialize)]
pub struct JetStreamConfig {
    #[serde_with(skip_apply)]
    pub max_memory: u64,
    #[serde_with(skip_apply)]
    pub max_storage: u64,
    pub store_dir: String,
    /// How long a write may stay unsynced, in nanoseconds; zero when every write is synced before it is confirmed.
    pub sync_interval: i64,
    pub sync_always: bool,
    pub domain: String,
    pub unique_tag: String,
    /// Unknown fields of requests are refused.
    pub strict: bool,
}

/// The configured ceilings; what is not set is not shown. Durations are nanoseconds.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct JetStreamLimits {
    pub max_request_batch: i64,
    pub max_ack_pending: i64,
    pub max_ha_assets: i64,
    pub max_duplicate_window: i64,
    pub max_batch_inflight_per_stream: i64,
    pub max_batch_inflight_total: i64,
    pub max_batch_size: i64,
    pub max_batch_timeout: i64,
    /// -1 = no limit.
    pub default_max_consumers: i64,
}

impl Sources {
    pub fn new(
        hub: Arc<Hub>,
        jetstream: Running,
        facts: ServerFacts,
        healthy: impl Fn() -> Result<(), Unready> + Send + Sync + 'static,
    ) -> Arc<Sources> {
        Arc::new(Sources {
            hub,
            servers: KnownServers::default(),
            jetstream,
            healthy: Box::new(healthy),
            facts: RwLock::new(Arc::new(facts)),
            requests: Mutex::default(),
            queues: Mutex::default(),
            tokens: OnceLock::new(),
            trust: OnceLock::new(),
            installed: OnceLock::new(),
            configuration: OnceLock::new(),
            cpu: CpuMeter::new(),
            sequence: AtomicU64::new(0),
        })
    }

    /// `None` while JetStream is off.
    pub fn engine(&self) -> Option<Engine> {
        self.jetstream.get()
    }

    /// How many other servers share the system account, over links of any kind.
    pub fn other_servers(&self) -> usize {
        let peers = self.hub.routes.peers();
        let peers = peers.iter().map(|peer| peer.server_id.as_str());
        self.servers.count_with(peers)
    }

    /// The name in an account's JWT, or else the account itself.
    pub(crate) fn account_name(&self, account: &str) -> String {
        let known = self.hub.router.existing_account(account);
        known.map_or_else(|| account.to_owned(), |it| it.tag())
    }

    pub fn facts(&self) -> Arc<ServerFacts> {
        self.facts.read().clone()
    }

    /// Replaces the facts after the configuration was read again.
    pub fn set_facts(&self, facts: ServerFacts) {
        *self.facts.write() = Arc::new(facts);
    }

    /// The verdict on the store, also if it has turned JetStream off. `None` if there is none.
    pub fn verdict(&self) -> Option<Verdict> {
        match self.check() {
            Err(Unready::Store(verdict)) => Some(verdict),
            _ => self.engine().map(|engine| engine.verdict()),
        }
    }

    /// Whether the server can serve as a whole.
    pub fn check(&self) -> Result<(), Unready> {
        (self.healthy)()
    }

    /// Numbers the messages that this server sends about itself, from 1.
    pub fn next_sequence(&self) -> u64 {
        self.sequence.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Registers the lookup for account tokens. Only the first call has an effect.
    pub fn show_tokens(
        &self,
        tokens: impl Fn(&str) -> Option<AccountToken> + Send + Sync + 'static,
    ) {
        self.tokens.set(Box::new(tokens)).ok();
    }

    pub(crate) fn token(&self, account: &str) -> Option<AccountToken> {
        self.tokens.get().and_then(|tokens| tokens(account))
    }

    /// Registers the source of the login and certificate counters. Only the first call has an effect.
    pub fn show_trust(&self, trust: impl Fn() -> TrustStats + Send + Sync + 'static) {
        self.trust.set(Box::new(trust)).ok();
    }

    pub(crate) fn trust(&self) -> TrustStats {
        let trust = self.trust.get().map(|trust| trust());
        trust.unwrap_or_default()
    }

    /// Registers the lookup for the changes that were applied to accounts. Only the first call has an effect.
    pub fn show_installed(
        &self,
        lookup: impl Fn(&str) -> Option<Installed> + Send + Sync + 'static,
    ) {
        self.installed.set(Box::new(lookup)).ok();
    }

    pub(crate) fn installed(&self, account: &str) -> Option<Installed> {
        self.installed.get().and_then(|lookup| lookup(account))
    }

    /// Registers the comparison with the configuration file, which may block. Only the first call has an effect.
    pub fn show_configuration(
        &self,
        check: impl Fn(&ServerFacts) -> Configuration + Send + Sync + 'static,
    ) {
        self.configuration.set(Box::new(check)).ok();
    }

    pub(crate) fn configuration(&self) -> Configuration {
        let check = self.configuration.get();
        check.map_or(Configuration::Current, |check| check(&self.facts()))
    }

    /// Registers a queue that does not belong to JetStream.
    pub fn show_queue(&self, name: &'static str, len: impl Fn() -> usize + Send + Sync + 'static) {
        self.queues.lock().push((name, Box::new(len)));
    }

    pub(crate) fn queues(&self) -> Vec<Queue> {
        let queues = self.queues.lock();
        let queue = |(name, len): &(&str, QueueLength)| Queue {
            name: (*name).to_owned(),
            pending: len(),
        };
        queues.iter().map(queue).collect()
    }

    pub(crate) fn count_request(&self, path: &'static str) {
        *self.requests.lock().entry(path).or_default() += 1;
    }

    pub(crate) fn request_counts(&self) -> BTreeMap<&'static str, u64> {
        self.requests.lock().clone()
    }
}
