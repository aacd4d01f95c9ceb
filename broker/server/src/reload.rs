//! Reads the configuration again while the server runs.
//!
//! Everything that can fail is done first; only then does the server change, so that a reload that
//! fails changes nothing. JetStream alone may stay off although it should be on; the next reload tries it again.

use std::sync::Arc;

use anyhow::bail;
use engine::Engine;
use identity::authenticator::ConnectionKind;
use monitor::Sources;
use parking_lot::Mutex;
use pki::ocsp::Staples;
use pki::tls;
use resolver::service::ClaimsService;
use rustls::ServerConfig;
use settings::Options;
use settings::flags::Flags;
use settings::options::Port;
use settings::reload::{Part, Plan};
use sockets::{
    ClusterOptions, GatewayOptions, Hub, LeafOptions, MqttOptions, RouteUrl, TlsOptions,
    WebSocketOptions,
};
use tokio::runtime::Handle;

use crate::callout::Authorities;
use crate::claims::Claims;
use crate::files::Files;
use crate::https::{self, Certificates};
use crate::logging::Log;
use crate::snapshot::Snapshot;
use crate::switch::Switch;
use crate::trust::Trust;
use crate::{
    accounts, archive, client_port, gateways, jetstream, leafnodes, monitoring, mqtt, operators,
    routes, system_account, warnings, websocket, with_source,
};

/// The parts of a running server that a reload updates.
pub struct Parts {
    pub hub: Arc<Hub>,
    pub trust: Trust,
    pub claims: Arc<Claims>,
    pub jetstream: Arc<Switch>,
    pub sources: Arc<Sources>,
    pub files: Files,
    pub log: Log,
    /// The monitoring certificates, if it is served over HTTPS.
    pub monitoring: Option<Certificates>,
}

/// Reloads the configuration on request.
pub struct Reloader {
    flags: Flags,
    bound: Bound,
    parts: Parts,
    /// The current options, as they were read. Locked during a reload.
    configured: Mutex<Options>,
}

/// The option values that were resolved at start-up and survive reloads.
#[derive(Debug, Clone)]
pub struct Bound {
    pub port: Port,
    pub cluster_port: Option<Port>,
    pub websocket_port: Option<Port>,
    pub mqtt_port: Option<Port>,
    pub leafnode_port: Option<Port>,
    pub gateway_port: Option<Port>,
    pub system_account: Option<String>,
}

impl Bound {
    /// Must be called once the ports are bound.
    pub fn of(options: &Options) -> Self {
        Bound {
            port: options.port,
            cluster_port: options.cluster.port,
            websocket_port: options.websocket.port,
            mqtt_port: options.mqtt.port,
            leafnode_port: options.leafnodes.port,
            gateway_port: options.gateway.port,
            system_account: options.system_account.clone(),
        }
    }

    /// Overrides `options` with these values.
    pub fn apply(&self, mut options: Options) -> Options {
        options.port = self.port;
        options.cluster.port = self.cluster_port;
        options.websocket.port = self.websocket_port;
        options.mqtt.port = self.mqtt_port;
        options.leafnodes.port = self.leafnode_port;
        options.gateway.port = self.gateway_port;
        options.system_account.clone_from(&self.system_account);
        options
    }
}

/// The results of all fallible steps of a reload.
struct Prepared {
    snapshot: Snapshot,
    tls: Option<TlsOptions>,
    monitoring: Option<Arc<ServerConfig>>,
    websocket: Option<WebSocketOptions>,
    mqtt: Option<MqttOptions>,
    cluster: Option<ClusterOptions>,
    routes: Vec<RouteUrl>,
    leafnodes: LeafOptions,
    gateway: Option<GatewayOptions>,
    authorities: Authorities,
}

impl Reloader {
    pub fn new(flags: Flags, configured: Options, bound: Bound, parts: Parts) -> Arc<Self> {
        Arc::new(Reloader {
            flags,
            bound,
            parts,
            configured: Mutex::new(configured),
        })
    }

    pub fn parts(&self) -> &Parts {
        &self.parts
    }

    /// The options that the server runs with.
    pub fn current_options(&self) -> Options {
        self.bound.apply(self.configured.lock().clone())
    }

    /// Reads and applies the configuration. Logs the outcome, and also returns the error for the requester.
    pub fn reload(&self) -> Result<(), String> {
        self.try_reload().map_err(|error| {
            let reason = format!("{error:#}");
            tracing::error!("Failed to reload server configuration: {reason}");
            reason
        })
    }

    fn try_reload(&self) -> anyhow::Result<()> {
        let mut configured = self.configured.lock();
        if configured.config_file.is_none() {
            bail!("can only reload config when a file is provided using -c or --config");
        }
        let mut new = with_source(|source| Options::from_flags_and_file(&self.flags, source))?;
        let plan = configured.reload_into(&new)?;
        let before = self.bound.apply(configured.clone());
        let mut after = self.bound.apply(new.clone());
        let trust = &self.parts.trust;
        let mut snapshot = trust.compile(&mut after)?;
        wait_for(snapshot.load(Some(&*trust.resolver)))?;
        let mut prepared = prepare(&after, snapshot, trust)?;
        if self.parts.monitoring.is_some() {
            prepared.monitoring = Some(https::config(after.tls.as_ref())?);
        }
        let staples = wait_for(Staples::get(&after));
        let log = Log::open(&after.logging)?;
        // The last step that can fail, and the first that changes anything.
        self.parts.files.write(&after)?;
        self.parts.log.apply(&after.logging, log);
        let was_restarted = self.switch_jetstream(&mut after);
        self.parts.jetstream.announce_domain(&after);
        // If it could not be turned on, the next reload tries it again.
        new.jetstream.enabled = after.jetstream.enabled;
        self.apply(&before, &after, &plan, prepared);
        if was_restarted {
            self.readmit_accounts(&after);
        }
        match staples {
            Ok(staples) => *trust.stapling.lock() = staples.install(&trust.revoked),
            Err(error) => tracing::warn!("Can't restart OCSP features: {error:#}"),
        }
        trust.ocsp_registry.reload(&after);
        warnings::log(&new);
        for change in &plan.changes {
            tracing::info!("Reloaded: {}", change.text);
        }
        tracing::info!("Reloaded server configuration ({})", new.config_digest);
        *configured = new;
        Ok(())
    }

    /// Restarts JetStream if peers call for it: a forced recovery has replaced this server's cluster, or the quorum that
    /// its store waited for has been upgraded.
    pub fn restart_jetstream(&self) {
        let mut configured = self.configured.lock();
        let mut options = self.bound.apply(configured.clone());
        let completed = operators::read(&configured)
            .and_then(|operators| operators::complete(&mut options, &operators));
        if let Err(error) = completed {
            tracing::warn!("cannot read the operators again: {error:#}");
        }
        if self.switch_jetstream(&mut options) {
            self.readmit_accounts(&options);
        }
        let Parts { hub, sources, .. } = &self.parts;
        sources.set_facts(monitoring::reloaded_facts(sources, hub, &options));
        configured.jetstream.enabled = options.jetstream.enabled;
    }

    /// A new engine knows only the accounts of the configuration, not those with JWTs.
    fn readmit_accounts(&self, options: &Options) {
        let Parts { claims, trust, .. } = &self.parts;
        claims.reapply(options, &trust.resolver);
    }

    /// Turns JetStream on or off as `options` say, and writes the resulting state back to them. Returns whether it was
    /// restarted.
    fn switch_jetstream(&self, options: &mut Options) -> bool {
        let jetstream = &self.parts.jetstream;
        if !options.jetstream.enabled {
            wait_for(jetstream.disable());
            return false;
        }
        let needs_restart = wait_for(jetstream.needs_restart(options));
        if needs_restart {
            wait_for(jetstream.turn_off());
        }
        if let Err(error) = wait_for(jetstream.turn_on(options)) {
            tracing::error!("Can't start JetStream: {error:#}");
            options.jetstream.enabled = false;
        }
        needs_restart
    }

    fn apply(&self, before: &Options, after: &Options, plan: &Plan, prepared: Prepared) {
        let parts = &self.parts;
        let changed = plan.parts();
        client_port::log_protocol(after);
        parts.trust.callouts.set_authorities(prepared.authorities);
        parts.hub.clients.set_tls(prepared.tls);
        if let (Some(certificates), Some(new)) = (&parts.monitoring, prepared.monitoring) {
            certificates.store(new);
        }
        parts.hub.set_websocket(prepared.websocket);
        parts.hub.mqtt.set_options(prepared.mqtt);
        if let Some(cluster) = prepared.cluster {
            parts.hub.routes.reconfigure(cluster);
        }
        if [Part::Tls, Part::WebSocket, Part::Mqtt]
            .iter()
            .any(|part| changed.contains(part))
        {
            parts
                .hub
                .clients
                .recheck_certificates(|kind, certificates| {
                    let tls = match kind {
                        ConnectionKind::WebSocket | ConnectionKind::MqttWs => {
                            after.websocket.tls.as_ref()
                        }
                        ConnectionKind::Mqtt => after.mqtt.tls.as_ref(),
                        // `set_leafnodes` checks these.
                        _ if kind.is_leafnode() => None,
                        _ => after.tls.as_ref(),
                    };
                    tls.is_none_or(|tls| tls::is_pinned(tls, certificates))
                });
        }
        if changed.contains(&Part::Routes) {
            parts.hub.routes.set_routes(&prepared.routes);
        }
        parts.hub.set_advertised(client_port::advertised(after));
        parts.trust.callouts.set_tags(&after.server_tags);
        self.install(before, after, plan, prepared.snapshot);
        // After the accounts, which new remotes may be bound to.
        parts.hub.leaves.set_options(prepared.leafnodes);
        if let Some(gateway) = prepared.gateway {
            parts.hub.gateways.set_options(gateway);
        }
        if changed.contains(&Part::Limits) {
            parts.hub.set_limits(client_port::limits(after));
        }
        if let Some(engine) = parts.jetstream.running().get() {
            self.apply_to_jetstream(&engine, after);
        }
        let facts = monitoring::reloaded_facts(&parts.sources, &parts.hub, after);
        parts.sources.set_facts(facts);
    }

    fn install(&self, before: &Options, after: &Options, plan: &Plan, snapshot: Snapshot) {
        let Parts { hub, trust, .. } = &self.parts;
        let Snapshot { logins, accounts } = snapshot;
        logins.token_issuers.start(hub);
        trust.token_issuers.store(Arc::new(logins.token_issuers));
        let changed = plan.parts();
        // The server's tags are an input of callouts.
        let affects_callout =
            after.authorization.auth_callout.is_some() && changed.contains(&Part::Facts);
        let users_change = changed.contains(&Part::Accounts) || affects_callout;
        let is_switched = before.jetstream.enabled != after.jetstream.enabled;
        if users_change {
            trust.rules.store(Arc::new(logins.rules));
        }
        if users_change || is_switched {
            let engine = self.parts.jetstream.running().get();
            accounts::update(before, after, accounts, hub, engine.as_ref());
        }
        let is_retyped = trust.resolver.install(logins.jwts);
        if is_switched {
            self.parts.claims.reapply(after, &trust.resolver);
        }
        if is_retyped && system_account::is_enabled(after) {
            let system_account = system_account::name(after);
            let resolver = trust.resolver.clone();
            ClaimsService::start(resolver, hub, &self.parts.sources, &system_account);
        }
        if users_change {
            hub.reauthenticate_all();
        }
    }

    fn apply_to_jetstream(&self, engine: &Engine, after: &Options) {
        engine.set_tags(after.server_tags.clone());
        if let Some(cluster) = self.parts.hub.routes.options() {
            engine.set_cluster_name(&cluster.name);
        }
        jetstream::federate(after, engine);
        engine.set_offer(jetstream::offer(after, engine.env().offer()));
        let limits = jetstream::batch_limits(&after.jetstream.limits.batch);
        engine.env().batches.set_limits(limits);
        if let (Some(archive), Some(new)) = (&engine.env().archive, &after.jetstream.archive) {
            archive.set_rules(archive::rules(new));
            archive.ownership.set_approvals(new.approvals.clone());
        }
    }
}

/// Blocks this thread on `work`; the runtime moves its other tasks to other threads.
fn wait_for<T>(work: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| Handle::current().block_on(work))
}

fn prepare(options: &Options, snapshot: Snapshot, trust: &Trust) -> anyhow::Result<Prepared> {
    let ocsp_registry = &trust.ocsp_registry;
    Ok(Prepared {
        snapshot,
        tls: client_port::tls_options(options, ocsp_registry)?,
        monitoring: None,
        websocket: websocket::hub_options(options, ocsp_registry)?,
        mqtt: mqtt::hub_options(options, ocsp_registry)?,
        cluster: routes::cluster_options(options)?,
        routes: routes::urls(options)?,
        leafnodes: leafnodes::hub_options(options, ocsp_registry)?,
        gateway: gateways::hub_options(options)?,
        authorities: Authorities::read(options)?,
    })
}
