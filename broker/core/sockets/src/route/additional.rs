//! The pooled connections to a server other than the first.

use std::{io, net::SocketAddr, sync::Arc};

use routing::connection::Connection;
use tokio::sync::watch;
use wire::CloseReason;

use super::{
    Routes,
    dialling::{Attempts, Target, is_stopped, retry_max, run, sleep_unless_stopped},
    handshake::{self, Opened},
    pool::{Assignment, Pool},
};

/// The addresses of a connected server.
#[derive(Clone)]
pub(super) struct PeerLocation {
    pub target: Target,
    pub remote_address: SocketAddr,
    /// The address that it advertises.
    pub advertised: String,
    pub server_id: String,
}

/// Maintains the additional connections to a server, following changes of the negotiated pool. They close when this
/// future ends.
pub(super) async fn maintain_additional(
    routes: Arc<Routes>,
    location: PeerLocation,
    first: Arc<Connection>,
    is_pooled: bool,
) {
    let mut changes = routes.changes.subscribe();
    let mut active: Option<(Pool, watch::Sender<()>)> = None;
    loop {
        changes.borrow_and_update();
        let pool = routes.negotiated_pool(&location.server_id, &first);
        if let Some(pool) = pool
            && active.as_ref().is_none_or(|(active, _)| *active != pool)
        {
            if pool.is_enabled() != is_pooled {
                // Pooling was switched on or off, which changes the accounts of the first connection.
                first.close(CloseReason::RouteRemoved);
                return;
            }
            drop(active.take());
            routes.close_additional(&location.server_id);
            let (stop_sender, stopped) = watch::channel(());
            for assignment in pool.others() {
                let (routes, location) = (routes.clone(), location.clone());
                task_cpu::spawn(
                    "route",
                    maintain_one(routes, location, assignment, stopped.clone()),
                );
            }
            active = Some((pool, stop_sender));
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Maintains one additional connection to a server.
async fn maintain_one(
    routes: Arc<Routes>,
    location: PeerLocation,
    assignment: Assignment,
    mut stopped: watch::Receiver<()>,
) {
    let Some(mut cluster) = routes.options() else {
        return;
    };
    let mut attempts = Attempts::new(&cluster);
    loop {
        if let Some(current) = routes.options() {
            cluster = current;
        }
        // Alternate between the first connection's remote address and the advertised one. Several servers may share an
        // address, so it does not always lead to the same peer.
        let address = match attempts.failures % 2 {
            0 => location.remote_address.to_string(),
            _ => location.advertised.clone(),
        };
        let outcome = async {
            let opened = open_to(&routes, &location, &address).await?;
            let (target, assignment) = (&location.target, assignment.clone());
            let companion = |_| std::future::pending();
            run(&routes, opened, target, assignment, &mut stopped, companion).await
        }
        .await;
        if is_stopped(&routes, &stopped) {
            return;
        }
        match outcome {
            Ok(()) => attempts = Attempts::for_reconnect(&cluster),
            Err(error) => attempts.record_failure(&address, &error),
        }
        let wait = attempts.next_delay(retry_max(&cluster));
        if !sleep_unless_stopped(&routes, wait, &mut stopped).await {
            return;
        }
    }
}

async fn open_to(routes: &Routes, location: &PeerLocation, address: &str) -> io::Result<Opened> {
    let host = handshake::host_of(&location.target.address);
    let opened = routes.open(address, host).await?;
    opened.require_server(&location.server_id)
}
