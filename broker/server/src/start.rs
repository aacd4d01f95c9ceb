//! Assembles a server, runs it until it is stopped, and shuts it down in order.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, bail};
use identity::nkey::{KeyPair, Kind};
use resolver::service::ClaimsService;
use settings::Options;
use settings::flags::Flags;
use system::{self, SystemServices};
use tokio::time::timeout;

use crate::claims::Claims;
use crate::files::{self, Files};
use crate::import::{Import, Outcome};
use crate::listeners::Listeners;
use crate::logging::Log;
use crate::reload::{Bound, Parts, Reloader};
use crate::signals::{Action, Signals};
use crate::snapshot::Snapshot;
use crate::switch::Switch;
use crate::trust::Trust;
use crate::{
    NATS_VERSION, auth_rules, client_port, descriptors, leafnodes, monitoring, system_account,
    volume_id, warnings,
};

/// How long shutdown waits for connections to close.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a server with these options until a signal ends it.
pub async fn serve(flags: Flags, configured: Options, log: Log) -> anyhow::Result<()> {
    warnings::log(&configured);
    let mut signals = Signals::new()?;
    let server_key = KeyPair::from_entropy(Kind::Server, rand::random());
    let server_id = server_key.public_key();
    log_banner(&configured, &server_id);
    let mut options = configured.clone();
    let mut snapshot = Snapshot::compile(&mut options, None)?;
    if configured.jetstream.enabled {
        let Some(waited) = signals.unless_stopped(volume_id::wait()).await else {
            return Ok(());
        };
        waited?;
    }
    client_port::log_protocol(&configured);
    descriptors::raise_limit(configured.limits.max_connections as u64);

    snapshot.load(None).await?;
    let trust = Trust::open(&options, snapshot.logins, server_key).await?;
    trust.resolver.start_saving().await;
    let mut listeners = Listeners::reserve(&mut options).await?;
    let preparing = options.clone();
    let preparing = tokio::task::spawn_blocking(move || Import::prepare(&preparing));
    let Some(import) = signals.unless_stopped(preparing).await else {
        return Ok(());
    };
    let import = import?.context("JetStream")?;
    let hub = trust.open_hub(&options, server_id)?;
    snapshot.accounts.install(&options, &hub);
    let jetstream = Arc::new(Switch::new(&hub, trust.jetstream.clone()));
    start_jetstream(&jetstream, &options, import.as_ref()).await?;
    let (import, finished_import) = match import {
        Some(import) if import.is_done() => (None, Some(import)),
        unfinished => (unfinished, None),
    };
    let claims = Claims::watch(&options, &hub, jetstream.running(), &trust.resolver);

    let endpoint = monitoring::bind(&options).await?;
    let sources = monitoring::sources(&options, &hub, &jetstream, endpoint.as_ref());
    trust.expose_to(&sources);
    claims.expose_to(&sources);
    let profiles = monitoring::profile(&options, &hub).await?;
    let mut ports = listeners.ports(&options);
    if let Some(endpoint) = &endpoint {
        ports.monitoring = files::urls(endpoint.scheme(), endpoint.address);
    }
    ports.profile = profiles.map_or(Vec::new(), |address| files::urls("http", address));
    let parts = Parts {
        hub: hub.clone(),
        trust,
        claims,
        jetstream: jetstream.clone(),
        sources: sources.clone(),
        files: Files::new(ports),
        log,
        monitoring: endpoint.as_ref().and_then(|it| it.certificates.clone()),
    };
    let reloader = Reloader::new(flags, configured, Bound::of(&options), parts);
    let system = OnceLock::new();
    start_services(&system, &options, &reloader);
    let announce = || {
        if let Some(endpoint) = endpoint {
            monitoring::serve(endpoint, sources, &options, &hub)?;
        }
        reloader.parts().files.write(&options)
    };
    let listeners = if let Some(import) = import {
        announce()?;
        listeners.serve_routes(&options, &hub)?;
        let outcome = signals
            .unless_stopped(run_import(import, reloader.parts()))
            .await;
        if !matches!(outcome, Some(Ok(Outcome::Done))) {
            shut_down(&system, reloader.parts()).await;
            return outcome.transpose().map(drop).context("import");
        }
        let listeners = listeners.listen()?;
        jetstream.set_import_status(None);
        listeners
    } else {
        let listeners = listeners.listen()?;
        announce()?;
        listeners
    };
    reloader.parts().trust.token_issuers.load().start(&hub);
    listeners.serve(&options, &hub)?;
    hub.leaves.set_options(leafnodes::hub_options(
        &options,
        &reloader.parts().trust.ocsp_registry,
    )?);
    crate::uplinks::watch(&hub, jetstream.running());
    let limit_bytes = crate::memory::limit_bytes();
    tokio::spawn(crate::resident::charge_excess(hub.clone(), limit_bytes));
    tracing::info!("Server is ready");

    let outcome = handle_signals(&mut signals, &system, &reloader, finished_import.as_ref()).await;
    shut_down(&system, reloader.parts()).await;
    outcome
}

async fn start_jetstream(
    jetstream: &Switch,
    options: &Options,
    import: Option<&Import>,
) -> anyhow::Result<()> {
    let is_importing = import.is_some_and(|import| !import.is_done());
    jetstream.set_import_status(is_importing.then_some("starting"));
    if options.jetstream.enabled {
        jetstream.turn_on(options).await.context("JetStream")?;
    } else {
        jetstream.disable().await;
    }
    jetstream.announce_domain(options);
    publish_import(jetstream, import)
}

/// Lets peers that are still importing know how far this server is.
fn publish_import(jetstream: &Switch, import: Option<&Import>) -> anyhow::Result<()> {
    match (import, jetstream.running().get()) {
        (Some(import), Some(engine)) => import.publish(&engine),
        _ => Ok(()),
    }
}

async fn run_import(import: Import, parts: &Parts) -> anyhow::Result<Outcome> {
    let engine = parts
        .jetstream
        .running()
        .get()
        .context("JetStream is off")?;
    let on_status = |status: &str| parts.jetstream.set_import_status(Some(status));
    import.run(&engine, &parts.trust.resolver, &on_status).await
}

async fn shut_down(system: &OnceLock<SystemServices>, parts: &Parts) {
    let Parts { hub, jetstream, .. } = parts;
    if let Some(system) = system.get() {
        system.announce_shutdown();
    }
    if timeout(DRAIN_TIMEOUT, hub.mqtt.disconnect_all())
        .await
        .is_err()
    {
        tracing::debug!("timed out waiting for MQTT wills to be stored");
    }
    jetstream.shutdown().await;
    hub.shutdown();
    if timeout(DRAIN_TIMEOUT, hub.drained()).await.is_err() {
        tracing::debug!("timed out waiting for connections to close");
    }
    parts.trust.ocsp_registry.save();
    parts.files.remove();
    tracing::info!("Server Exiting..");
}

fn log_banner(options: &Options, server_id: &str) {
    tracing::info!("Starting nats-server");
    tracing::info!(
        "  Version:  {NATS_VERSION} (weir {})",
        env!("CARGO_PKG_VERSION")
    );
    tracing::info!(
        "  Name:     {}",
        options.server_name.as_deref().unwrap_or(server_id)
    );
    tracing::info!("  ID:       {server_id}");
    if let Some(file) = &options.config_file {
        tracing::info!(
            "Using configuration file: {} ({})",
            file.display(),
            options.config_digest
        );
    }
    if auth_rules::has_plain_passwords(options) {
        tracing::warn!("Plaintext passwords detected, use nkeys or bcrypt");
    }
}

/// Starts the system services, if there is a system account and they are not running yet.
fn start_services(system: &OnceLock<SystemServices>, options: &Options, reloader: &Arc<Reloader>) {
    if system_account::is_enabled(options) {
        system.get_or_init(|| services(options, reloader));
    }
}

fn services(options: &Options, reloader: &Arc<Reloader>) -> SystemServices {
    let Parts {
        hub,
        trust,
        sources,
        ..
    } = reloader.parts();
    let system_account = system_account::name(options);
    if options.has_account_jwts() {
        ClaimsService::start(trust.resolver.clone(), hub, sources, &system_account);
    }
    let reload = reloader.clone();
    let reload = Box::new(move || reload.reload());
    let services = system::start(sources.clone(), hub, &system_account, reload);
    services.publish_ocsp_rejections(&trust.ocsp_registry);
    // A client whose login fetched its account may request its user info at once.
    let serve = services.account_watcher();
    trust.resolver.on_change(Box::new(move |_, claims| {
        if claims.is_some() {
            serve();
        }
    }));
    services
}

/// Acts on signals and on what peers announce until the server must stop.
async fn handle_signals(
    signals: &mut Signals,
    system: &OnceLock<SystemServices>,
    reloader: &Arc<Reloader>,
    finished_import: Option<&Import>,
) -> anyhow::Result<()> {
    let parts = reloader.parts();
    let mut superseded = parts.jetstream.superseded().subscribe();
    // A peer may have reported fencing since the routes were opened.
    if !superseded.borrow().is_empty() {
        superseded.mark_changed();
    }
    let mut is_lame_duck = false;
    let mut lame_duck = pin!(run_lame_duck(system, parts));
    loop {
        let action = tokio::select! {
            action = signals.next() => action,
            () = parts.trust.revoked.notified() => Action::Stop,
            () = &mut lame_duck, if is_lame_duck => Action::Quit,
            Ok(()) = superseded.changed() => {
                restart_jetstream(reloader).await;
                continue;
            }
            // This completes the start, so a failure ends the process, as it does there.
            () = parts.jetstream.quorum_is_upgraded() => {
                restart_jetstream(reloader).await;
                if parts.jetstream.has_failed() && parts.jetstream.awaited_upgrade().is_none() {
                    bail!("JetStream cannot start");
                }
                publish_import(&parts.jetstream, finished_import)?;
                continue;
            }
        };
        match action {
            Action::Stop if is_lame_duck => {}
            Action::Stop | Action::Quit => {
                tracing::info!("Initiating Shutdown...");
                return Ok(());
            }
            Action::Reopen => match parts.log.reopen() {
                Ok(()) => tracing::info!("File log re-opened"),
                Err(error) => tracing::error!(%error, "cannot reopen log file"),
            },
            Action::Reload => {
                let reloading = reloader.clone();
                // Reloading reads files, so it blocks. It logs its own outcome.
                let reloaded = tokio::task::spawn_blocking(move || {
                    reloading.reload().ok();
                    reloading.current_options()
                });
                // The reload may have turned JetStream on, which brings a system account.
                if let Ok(options) = reloaded.await {
                    start_services(system, &options, reloader);
                }
            }
            Action::LameDuck => is_lame_duck = true,
        }
    }
}

async fn restart_jetstream(reloader: &Arc<Reloader>) {
    let reloader = reloader.clone();
    let restart = tokio::task::spawn_blocking(move || reloader.restart_jetstream());
    restart.await.ok();
}

/// Runs lame duck mode to completion.
async fn run_lame_duck(system: &OnceLock<SystemServices>, parts: &Parts) {
    tracing::info!("Entering lame duck mode, stop accepting new clients");
    if let Some(system) = system.get() {
        system.announce_lame_duck();
    }
    let Parts { hub, jetstream, .. } = parts;
    hub.stop_accepting();
    if let Some(engine) = jetstream.running().get() {
        engine.leave().await;
    }
    hub.lame_duck().await;
}
