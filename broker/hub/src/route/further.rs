//! The connections to a server beside its first one.

use std::{io, net::SocketAddr, sync::Arc};

use routing::connection::Connection;
use tokio::sync::watch;
use wire::CloseReason;

use super::{
    dialling::{Pauses, Target, is_over, pause, run},
    handshake::{self, Opened},
    pool::{Pool, Share},
};

use super::Routes;

/// Where a server that there is a route to was reached.
#[derive(Clone)]
pub(super) struct Place {
    pub target: Target,
    pub seen_at: SocketAddr,
    /// Where it says it can be reached.
    pub told: String,
    pub server_id: String,
}

/// Keeps the connections that a server should have beside its first one, as both sides want them
/// from time to time. They end when this does.
pub(super) async fn keep_others(
    routes: Arc<Routes>,
    place: Place,
    first: Arc<Connection>,
    is_pooled: bool,
) {
    let mut changes = routes.changes.subscribe();
    let mut kept: Option<(Pool, watch::Sender<()>)> = None;
    loop {
        changes.borrow_and_update();
        let pool = routes.pool_beside(&place.server_id, &first);
        if let Some(pool) = pool
            && kept.as_ref().is_none_or(|(kept, _)| *kept != pool)
        {
            if pool.is_on() != is_pooled {
                // The first connection is for everything, or is not any more.
                first.close(CloseReason::RouteRemoved);
                return;
            }
            drop(kept.take());
            routes.close_others(&place.server_id);
            let (goes_on, stopped) = watch::channel(());
            for share in pool.others() {
                let (routes, place) = (routes.clone(), place.clone());
                tokio::spawn(keep_one(routes, place, share, stopped.clone()));
            }
            kept = Some((pool, goes_on));
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Keeps one further connection to a server.
async fn keep_one(
    routes: Arc<Routes>,
    place: Place,
    share: Share,
    mut stopped: watch::Receiver<()>,
) {
    let Some(mut cluster) = routes.options() else {
        return;
    };
    let mut pauses = Pauses::new(&cluster);
    loop {
        if let Some(now) = routes.options() {
            cluster = now;
        }
        // Behind one address there may be several servers, so that it does not always lead to this one.
        let address = match pauses.failures % 2 {
            0 => place.seen_at.to_string(),
            _ => place.told.clone(),
        };
        let outcome = match open_to(&routes, &place, &address).await {
            Ok(opened) => {
                let beside = |_| std::future::pending();
                let share = share.clone();
                run(&routes, opened, &place.target, share, &mut stopped, beside).await
            }
            Err(error) => Err(error),
        };
        if is_over(&routes, &stopped) {
            return;
        }
        match outcome {
            Ok(()) => pauses = Pauses::anew(&cluster),
            Err(error) => pauses.note_failure(&address, &error),
        }
        let wait = pauses.next(cluster.retry_max);
        if !pause(&routes, wait, &mut stopped).await {
            return;
        }
    }
}

async fn open_to(routes: &Routes, place: &Place, address: &str) -> io::Result<Opened> {
    let host = handshake::host_of(&place.target.address);
    let opened = routes.open(address, host).await?;
    match opened.info.server_id == place.server_id {
        true => Ok(opened),
        false => Err(io::Error::other(
            "a different server responded at this address",
        )),
    }
}
