//! One task per remote cluster, which maintains the outbound connection to one of its servers.

use std::{io, pin::pin, sync::Arc, time::Duration};

use budget::Backoff;
use rand::seq::SliceRandom;
use tokio::{sync::watch, time::sleep};
use wire::{CloseReason, ConnectOptions, ServerInfo, route::encode};

use super::{GatewayOptions, Gateways, session::GatewaySession};
use crate::{
    address::host_and_port,
    link::{self, Handshake, refused},
    options::{ClientTls, RouteUrl},
    shared::{Phase, is_attempt_reported, log_failed_attempt},
};

const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// An address that accepts connections but sends nothing must not keep the others from being tried.
const INFO_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::new(RETRY_DELAY, Duration::from_secs(30));
/// A link that closes sooner counts as a failed attempt, because a rejection arrives only after the handshake.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(2);

pub(super) async fn keep_connected(
    gateways: Arc<Gateways>,
    name: String,
    mut woken: watch::Receiver<()>,
) {
    let (mut failures, mut was_connected) = (0, false);
    while let Some(options) = gateways.options() {
        woken.mark_unchanged();
        let report_every = match was_connected {
            true => options.reconnect_error_reports,
            false => options.connect_error_reports,
        };
        let kind = options.remote(&name).map_or("implicit", |_| "explicit");
        let (attempt, mut has_failed) = (failures + 1, false);
        for url in urls(&gateways, &options, &name) {
            let address = host_and_port(&url.host, url.port);
            let target = format!("{kind} gateway {name:?} ({address}) at {address}");
            match is_attempt_reported(attempt, report_every) {
                true => tracing::info!("Connecting to {target} (attempt {attempt})"),
                false => tracing::debug!("Connecting to {target} (attempt {attempt})"),
            }
            let outcome = connect(&gateways, &options, &name, &url, failures, woken.clone()).await;
            if woken.has_changed().is_err() || gateways.shared.phase() == Phase::Stopped {
                return;
            }
            has_failed = outcome.is_err();
            let Err(error) = outcome else {
                break;
            };
            let what = format!("Error connecting to {target}");
            log_failed_attempt(what, attempt, report_every, &error);
            gateways.record_error(&name, error.to_string());
        }
        match has_failed {
            true => failures = attempt,
            false => (failures, was_connected) = (0, true),
        }
        if options.remote(&name).is_none()
            && failures > u64::from(options.configured.connect_retries)
            && gateways.forget(&name)
        {
            return;
        }
        let delay = match (failures, options.configured.connect_backoff) {
            (0, _) => RETRY_DELAY / 10,
            (_, false) => RETRY_DELAY,
            (_, true) => BACKOFF.delay(failures - 1),
        };
        tokio::select! {
            () = sleep(delay.mul_f64(0.5 + 0.5 * rand::random::<f64>())) => {}
            changed = woken.changed() => if changed.is_err() {
                return;
            },
            () = gateways.shared.reached(Phase::Stopped) => return,
        }
    }
}

impl Gateways {
    pub(super) fn record_error(&self, name: &str, error: String) {
        if let Some(cluster) = self.table.lock().clusters.get_mut(name) {
            cluster.error = error;
        }
    }

    /// Removes a discovered cluster, unless one of its servers is connected to this one. Returns whether it was
    /// removed.
    fn forget(&self, name: &str) -> bool {
        let mut table = self.table.lock();
        let is_gone = table.links(name, false).next().is_none();
        if is_gone {
            table.clusters.remove(name);
        }
        is_gone
    }
}

/// The addresses for one round of attempts. Configured ones come first: advertised ones may be unreachable from here.
fn urls(gateways: &Gateways, options: &GatewayOptions, name: &str) -> Vec<RouteUrl> {
    let mut urls = options
        .remote(name)
        .map_or(Vec::new(), |remote| remote.urls.clone());
    urls.shuffle(&mut rand::rng());
    let table = gateways.table.lock();
    let mut discovered = table
        .clusters
        .get(name)
        .map_or(Vec::new(), |cluster| cluster.discovered.clone());
    discovered.shuffle(&mut rand::rng());
    let user = urls.iter().find_map(|url| url.user.clone());
    for (host, port) in discovered {
        if urls
            .iter()
            .all(|url| (&url.host, url.port) != (&host, port))
        {
            let user = user.clone();
            urls.push(RouteUrl { host, port, user });
        }
    }
    urls
}

/// Runs one connection until it closes. Fails if the link was never established.
async fn connect(
    gateways: &Arc<Gateways>,
    options: &GatewayOptions,
    name: &str,
    url: &RouteUrl,
    attempt: u64,
    mut woken: watch::Receiver<()>,
) -> io::Result<()> {
    let mut removed = pin!(async { while woken.changed().await.is_ok() {} });
    let (handshake, info) = tokio::select! {
        opened = Box::pin(open(gateways, options, name, url, attempt)) => opened?,
        () = &mut removed => return Ok(()),
    };
    let driver = GatewaySession::outbound(gateways, handshake, &info);
    let connection = driver.connection().clone();
    let mut running = pin!(driver.run());
    tokio::select! {
        () = &mut running => {}
        () = &mut removed => {
            connection.close(CloseReason::ClientClosed);
            running.await;
        }
    }
    let table = gateways.table.lock();
    match table.clusters.get(name) {
        Some(cluster) if connection.started_at.elapsed() < ESTABLISHED_AFTER => {
            Err(io::Error::other(cluster.error.clone()))
        }
        _ => Ok(()),
    }
}

async fn open(
    gateways: &Gateways,
    options: &GatewayOptions,
    name: &str,
    url: &RouteUrl,
    attempt: u64,
) -> io::Result<(Handshake, ServerInfo)> {
    let remote = options.remote(name);
    let shared = options.tls.as_ref().map(|tls| ClientTls {
        config: tls.client.clone(),
        timeout: tls.timeout,
    });
    let tls = remote.and_then(|remote| remote.tls.clone()).or(shared);
    let mut handshake = Handshake::dial(&url.host, url.port, DIAL_TIMEOUT).await?;
    if let Some(tls) = &tls {
        let configured = remote
            .iter()
            .flat_map(|remote| &remote.urls)
            .map(|url| url.host.as_str());
        handshake = handshake
            .connect_tls(tls, link::tls_name(&url.host, configured, attempt))
            .await?;
    }
    let info = handshake.read_info(INFO_TIMEOUT).await?;
    if info.gateway.is_empty() {
        return Err(refused(format!(
            "Attempt to connect to gateway {name:?} using wrong port"
        )));
    }
    if info.gateway != name {
        // For the log of the remote server, which would otherwise see a connection without a login.
        let text = format!(
            "Connection from {:?} rejected, wanted to connect to {name:?}, this is {:?}",
            options.name, info.gateway
        );
        let mut line = Vec::new();
        wire::encode::err(&mut line, &text);
        let _ = handshake.write(&line).await;
        return Err(refused(format!(
            "the remote gateway's name is {:?}",
            info.gateway
        )));
    }
    if !info.gateway_iom {
        return Err(refused(
            "the remote gateway lacks interest-only mode: upgrade it to nats-server 2.9 or later",
        ));
    }
    gateways
        .check_server_name(&info.server_name)
        .map_err(|error| refused(error.to_string()))?;
    let (user, pass) = url
        .user
        .clone()
        .or_else(|| options.user.clone())
        .unwrap_or_default();
    let connect = ConnectOptions {
        verbose: false,
        pedantic: false,
        tls_required: tls.is_some(),
        user,
        pass,
        name: gateways.shared.options().server.server_id.clone(),
        gateway: options.name.clone(),
        ..ConnectOptions::default()
    };
    let mut lines = Vec::new();
    encode::connect(&mut lines, &connect);
    wire::encode::info(&mut lines, &gateways.info(options));
    handshake.write(&lines).await?;
    Ok((handshake, info))
}
