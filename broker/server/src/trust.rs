//! The parts of authentication: rules, account JWTs, auth callouts and certificates.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use arc_swap::ArcSwap;
use engine::Running;
use identity::nkey::KeyPair;
use monitor::{Sources, TrustStats};
use parking_lot::Mutex;
use pki::ocsp::clients::Registry;
use pki::ocsp::{Staples, Stapling};
use resolver::{CurrentRules, Resolver};
use settings::Options;
use sockets::Hub;
use tokio::sync::Notify;

use crate::auth::Gate;
use crate::callout::{Authorities, Callouts};
use crate::client_port;
use crate::snapshot::{Current, Logins, Snapshot};
use crate::token_issuers::TokenIssuers;

/// The parts of a server that authenticate connections. A reload updates them.
pub struct Trust {
    pub rules: CurrentRules,
    pub resolver: Arc<Resolver>,
    pub callouts: Arc<Callouts>,
    pub token_issuers: Arc<ArcSwap<TokenIssuers>>,
    /// The OCSP status of peers' certificates.
    pub ocsp_registry: Arc<Registry>,
    pub stapling: Mutex<Stapling>,
    /// The engine, which knows the accounts that can have MQTT sessions.
    pub jetstream: Running,
    /// Notified when the server must stop because of its certificates.
    pub revoked: Arc<Notify>,
}

impl Trust {
    /// Installs the logins of a snapshot, and fetches OCSP staples.
    pub async fn open(
        options: &Options,
        logins: Logins,
        server_key: KeyPair,
    ) -> anyhow::Result<Trust> {
        let rules: CurrentRules = Arc::new(ArcSwap::from_pointee(logins.rules));
        let resolver = Resolver::new(rules.clone(), logins.jwts);
        let revoked = Arc::new(Notify::new());
        let stapling = Staples::get(options).await?.install(&revoked);
        let ocsp_registry = Registry::new(options);
        let saving = ocsp_registry.clone();
        task_cpu::spawn("resolver", async move { saving.save_periodically().await });
        let callouts = Callouts::new(server_key);
        callouts.set_tags(&options.server_tags);
        Ok(Trust {
            rules,
            resolver,
            callouts: Arc::new(callouts),
            token_issuers: Arc::new(ArcSwap::from_pointee(logins.token_issuers)),
            ocsp_registry,
            jetstream: Running::default(),
            stapling: Mutex::new(stapling),
            revoked,
        })
    }

    /// Compiles the options of a reload. Changes nothing.
    pub fn compile(&self, options: &mut Options) -> anyhow::Result<Snapshot> {
        let token_issuers = self.token_issuers.load_full();
        let current = Current {
            token_issuers: &token_issuers,
            resolver: &self.resolver,
        };
        Snapshot::compile(options, Some(current))
    }

    /// Creates a hub that authenticates with these parts.
    pub fn open_hub(&self, options: &Options, server_id: String) -> anyhow::Result<Arc<Hub>> {
        let (rules, resolver) = (self.rules.clone(), self.resolver.clone());
        let gate = Gate::new(
            rules,
            resolver,
            self.callouts.clone(),
            self.token_issuers.clone(),
            self.jetstream.clone(),
        );
        let mut hub_options = client_port::hub_options(options, server_id, &self.ocsp_registry)?;
        hub_options.server.xkey = Some(self.callouts.xkey());
        let hub = Hub::new(hub_options, Arc::new(gate));
        self.callouts.set_authorities(Authorities::read(options)?);
        self.callouts.attach(&hub);
        hub.mqtt.attach_streams(Arc::new(self.jetstream.clone()));
        Ok(hub)
    }

    /// Exposes the account JWTs and the authentication counters to monitoring.
    pub fn expose_to(&self, sources: &Sources) {
        let resolver = self.resolver.clone();
        sources.show_tokens(move |account| resolver.jwt(account));
        let (ocsp_registry, resolver) = (self.ocsp_registry.clone(), self.resolver.clone());
        let issuers = self.token_issuers.clone();
        sources.show_trust(move || TrustStats {
            pinned_account_fails: resolver.pinned_account_fails.load(Ordering::Relaxed),
            unsaved_accounts: resolver.unsaved_accounts().len() as u64,
            ocsp_peer_cache: ocsp_registry.stats().map(ocsp_cache_stats),
            token_issuers: issuers.load().stats(),
        });
    }
}

fn ocsp_cache_stats(stats: pki::ocsp::CacheStats) -> monitor::OcspCacheStats {
    monitor::OcspCacheStats {
        cache_type: "local",
        cache_hits: stats.hits,
        cache_misses: stats.misses,
        cached_responses: stats.responses,
        cached_revoked_responses: stats.revoked,
        cached_good_responses: stats.good,
        cached_unknown_responses: stats.unknown,
    }
}
