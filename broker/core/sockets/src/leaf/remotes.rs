//! One task per configured remote, which maintains a link to one of its addresses.

use std::{io, pin::pin, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rand::seq::SliceRandom;
use tokio::{sync::watch, time::sleep};
use wire::{CloseReason, ServerInfo};

use super::{
    Leaves,
    session::{LeafSession, Role},
    solicit::solicit,
};
use crate::{
    address::host_and_port,
    link::{self, LeafRemoteStatus},
    options::{LeafRemote, LeafUrl},
    shared::{Phase, log_failed_attempt},
};

/// Reconnect delays after errors that a retry will not fix, by a substring of the error. The values are nats-server's.
const DELAYS: [(&str, Duration); 3] = [
    ("Loop detected", MISCONFIGURED_DELAY),
    ("same cluster name", MISCONFIGURED_DELAY),
    ("minimum version required", Duration::from_secs(5)),
];
pub(super) const MISCONFIGURED_DELAY: Duration = Duration::from_secs(30);

pub(super) struct Remote {
    pub config: ArcSwap<LeafRemote>,
    state: Mutex<State>,
    is_removed: watch::Sender<bool>,
}

#[derive(Default)]
struct State {
    discovered: Vec<LeafUrl>,
    is_connected: bool,
    /// The current attempt established a link.
    was_established: bool,
    error: String,
}

impl Remote {
    pub fn status(&self) -> LeafRemoteStatus {
        let (config, state) = (self.config.load(), self.state.lock());
        let urls = config.settings.urls.iter();
        LeafRemoteStatus {
            account: config.settings.configured.account.clone(),
            addresses: urls.map(|url| host_and_port(&url.host, url.port)).collect(),
            is_connected: state.is_connected,
            error: state.error.clone(),
            migrate_after: config.migrate_after,
        }
    }

    pub fn record_established(&self) {
        let mut state = self.state.lock();
        (state.is_connected, state.was_established) = (true, true);
        state.error.clear();
    }

    pub fn record_disconnect(&self, error: String) {
        let mut state = self.state.lock();
        (state.is_connected, state.error) = (false, error);
    }

    /// Records the addresses of the other servers in the hub's cluster.
    pub fn discover(&self, info: &ServerInfo) {
        let config = self.config.load();
        let Some(first) = config.settings.urls.first() else {
            return;
        };
        let addresses = match first.websocket_path {
            Some(_) => &info.ws_connect_urls[..],
            None => info.leafnode_urls.as_deref().unwrap_or_default(),
        };
        if config.settings.configured.ignore_discovered_servers || addresses.is_empty() {
            return;
        }
        let is_new = |(host, port): &(String, u16)| {
            config
                .settings
                .urls
                .iter()
                .all(|url| (&url.host, url.port) != (host, *port))
        };
        let urls = link::discovered(addresses)
            .filter(is_new)
            .map(|(host, port)| LeafUrl {
                host,
                port,
                user: None,
                websocket_path: first.websocket_path.clone(),
            });
        self.state.lock().discovered = urls.collect();
    }

    /// The addresses for one round of attempts. Configured ones come first: advertised ones may be unreachable from here.
    fn urls_for_round(&self) -> Vec<LeafUrl> {
        let config = self.config.load();
        let (mut urls, mut discovered) = (
            config.settings.urls.clone(),
            self.state.lock().discovered.clone(),
        );
        if !config.settings.configured.no_randomize {
            urls.shuffle(&mut rand::rng());
            discovered.shuffle(&mut rand::rng());
        }
        urls.extend(discovered);
        urls
    }

    async fn removed(&self) {
        // `self` owns the sender, so waiting cannot fail.
        let _ = self
            .is_removed
            .subscribe()
            .wait_for(|is_removed| *is_removed)
            .await;
    }
}

impl Leaves {
    pub(super) fn set_remotes(self: &Arc<Self>, wanted: &[LeafRemote]) {
        let mut remotes = self.remotes.lock();
        let mut old = std::mem::take(&mut *remotes);
        for config in wanted {
            let known = old
                .iter()
                .position(|remote| remote.config.load().settings == config.settings);
            let config = Arc::new(config.clone());
            if let Some(known) = known {
                old[known].config.store(config);
                remotes.push(old.swap_remove(known));
                continue;
            }
            let remote = Arc::new(Remote {
                config: ArcSwap::new(config),
                state: Mutex::default(),
                is_removed: watch::Sender::new(false),
            });
            remotes.push(remote.clone());
            task_cpu::spawn("leafnode", keep_connected(self.clone(), remote));
        }
        for remote in old {
            remote.is_removed.send_replace(true);
        }
    }
}

async fn keep_connected(leaves: Arc<Leaves>, remote: Arc<Remote>) {
    let (mut failures, mut log_every) = (0, leaves.options().connect_error_reports);
    for round in 0.. {
        let urls = remote.urls_for_round();
        for (position, url) in urls.iter().enumerate() {
            let outcome = connect(&leaves, &remote, url, round).await;
            let is_established = outcome.is_ok();
            if *remote.is_removed.borrow() || leaves.shared.phase() != Phase::Running {
                return;
            }
            let (options, error) = (leaves.options(), remote.state.lock().error.clone());
            if let Err(error) = &outcome {
                failures += 1;
                let address = host_and_port(&url.host, url.port);
                let what =
                    format!("Error trying to connect as leafnode to remote server {address:?}");
                log_failed_attempt(what, failures, log_every, error);
            } else {
                (failures, log_every) = (0, options.reconnect_error_reports);
            }
            let pause = match DELAYS.iter().find(|(part, _)| error.contains(part)) {
                Some((_, delay)) => *delay,
                // The next address may work at once.
                None if !is_established && position + 1 < urls.len() => Duration::ZERO,
                // Jitter, so that the leafnodes of a restarted hub do not all reconnect together.
                None => options
                    .configured
                    .reconnect
                    .mul_f64(0.5 + rand::random::<f64>()),
            };
            tokio::select! {
                () = sleep(pause) => {}
                () = remote.removed() => return,
                () = leaves.shared.reached(Phase::LameDuck) => return,
            }
            if is_established {
                break;
            }
        }
        if urls.is_empty() {
            return;
        }
    }
}

/// Runs one connection until it closes. Fails if the link was never established.
async fn connect(
    leaves: &Arc<Leaves>,
    remote: &Arc<Remote>,
    url: &LeafUrl,
    round: u64,
) -> io::Result<()> {
    let config = remote.config.load_full();
    let configured = config.settings.urls.iter().map(|url| url.host.as_str());
    let tls_name = link::tls_name(&url.host, configured, round);
    let solicited = tokio::select! {
        solicited = Box::pin(solicit(leaves, &config, url, tls_name)) => solicited,
        () = remote.removed() => return Err(io::ErrorKind::Interrupted.into()),
        () = leaves.shared.reached(Phase::Stopped) => return Err(io::ErrorKind::Interrupted.into()),
    };
    let (handshake, info, compression) =
        solicited.inspect_err(|error| remote.record_disconnect(error.to_string()))?;
    remote.discover(&info);
    let role = Role::Solicited {
        remote: remote.clone(),
        info: Box::new(info),
    };
    let driver = LeafSession::start(
        leaves,
        handshake,
        leaves.router.next_id(),
        "",
        role,
        compression,
    );
    let connection = driver.connection().clone();
    let mut running = pin!(driver.run());
    tokio::select! {
        () = &mut running => {}
        () = remote.removed() => {
            connection.close(CloseReason::ClientClosed);
            running.await;
        }
    }
    let mut state = remote.state.lock();
    match std::mem::take(&mut state.was_established) {
        true => Ok(()),
        false => Err(io::Error::other(state.error.clone())),
    }
}
