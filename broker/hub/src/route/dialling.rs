//! Who keeps trying to reach other servers, and with how many connections.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    io,
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use routing::connection::{Connection, traits};
use tokio::{
    sync::watch,
    task::{self, JoinSet},
    time::{sleep, timeout},
};
use wire::CloseReason;

use super::{
    Routes,
    further::{Place, keep_others},
    handshake::{self, Opened},
    pool::Share,
    table::Dialling,
};

use crate::{
    address::host_and_port,
    options::{ClusterOptions, RouteUrl},
    shared::Phase,
};

/// How often the addresses of a name are looked at while a server is found there, or only this one.
const LOOK_AGAIN: Duration = Duration::from_secs(10);
/// Addresses of one name that are dialled at the same time.
const ADDRESSES_MAX: usize = 256;

/// What is known about one configured route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredRoute {
    /// How many servers its name resolves to. Each may have an IPv4 and an IPv6 address.
    pub servers: usize,
    /// The servers that were found there, possibly this one. They may have disconnected since.
    pub server_ids: BTreeSet<String>,
}

impl Routes {
    fn update_found(
        &self,
        target: &Target,
        update: impl FnOnce(&mut BTreeMap<SocketAddr, Option<String>>),
    ) {
        let mut table = self.table.lock();
        let dialling = table.dialled.get_mut(&target.address);
        if let Some(dialling) = dialling.filter(|dialling| dialling.id == target.id) {
            update(&mut dialling.found);
        }
    }

    /// Ends the routes that were configured and are not among those wanted now.
    fn give_up_but(&self, wanted: &BTreeMap<String, Option<(String, String)>>) {
        self.table.lock().dialled.retain(|address, dialling| {
            let is_wanted = wanted.get(address) == Some(&dialling.user);
            is_wanted || !dialling.is_configured
        });
    }

    /// Forgets a task that ends by itself.
    fn give_up(&self, address: &str, id: u64) {
        let mut table = self.table.lock();
        if table
            .dialled
            .get(address)
            .is_some_and(|dialling| dialling.id == id)
        {
            table.dialled.remove(address);
        }
    }
}

impl Routes {
    /// Keeps a route to each of these servers, for as long as the hub lives or until other ones are
    /// set. Routes to servers that were set before and are not any more end. Users, if there are
    /// any, are used in place of the cluster's own.
    pub fn set_routes(self: &Arc<Self>, urls: &[RouteUrl]) {
        let wanted: BTreeMap<String, Option<(String, String)>> = urls
            .iter()
            .map(|url| (host_and_port(&url.host, url.port), url.user.clone()))
            .collect();
        self.give_up_but(&wanted);
        for (address, user) in wanted {
            self.dial_in_background(address, user, true);
        }
    }

    pub fn configured_routes(&self) -> Vec<ConfiguredRoute> {
        let table = self.table.lock();
        let configured = table.dialled.values().filter(|it| it.is_configured);
        let describe = |Dialling { found, .. }: &Dialling| {
            let ipv6 = found.keys().filter(|address| address.is_ipv6()).count();
            ConfiguredRoute {
                servers: ipv6.max(found.len() - ipv6),
                server_ids: found.values().flatten().cloned().collect(),
            }
        };
        configured.map(describe).collect()
    }

    /// Starts to dial an address nobody dials yet.
    pub(super) fn dial_in_background(
        self: &Arc<Self>,
        address: String,
        user: Option<(String, String)>,
        is_configured: bool,
    ) {
        if !self.is_clustered() {
            return;
        }
        let id = self.router.next_id();
        let (goes_on, stopped) = watch::channel(());
        let mut table = self.table.lock();
        let known = table.dialled.get(&address);
        if known.is_some_and(|known| known.is_configured || !is_configured) {
            return;
        }
        let dialling = Dialling {
            id,
            user,
            is_configured,
            found: BTreeMap::new(),
            _goes_on: goes_on,
        };
        table.dialled.insert(address.clone(), dialling);
        drop(table);
        let target = Target {
            id,
            address,
            is_configured,
        };
        tokio::spawn(keep_dialling(self.clone(), target, stopped));
    }
}

#[derive(Clone)]
pub(super) struct Target {
    /// Of the entry in the table.
    id: u64,
    /// As configured or told: a name may have several addresses, and others later.
    pub address: String,
    is_configured: bool,
}

/// Whom an address led to.
enum Found {
    /// A server there is no route to.
    Stranger(Box<Opened>),
    /// There is a route to that server already.
    Known(String),
    /// The address leads back here.
    Myself,
}

/// The addresses of a target behind which a server was found, with the tasks that watch or make its route.
#[derive(Default)]
struct Kept {
    addresses: HashMap<task::Id, SocketAddr>,
    routes: JoinSet<io::Result<()>>,
}

impl Kept {
    fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    fn has(&self, address: &SocketAddr) -> bool {
        self.addresses.values().any(|kept| kept == address)
    }

    fn keep(
        &mut self,
        address: SocketAddr,
        route: impl Future<Output = io::Result<()>> + Send + 'static,
    ) {
        let task = self.routes.spawn(route);
        self.addresses.insert(task.id(), address);
    }

    /// Waits until a route has ended; forever if there is none. Fails if it never became one.
    async fn next_end(&mut self) -> io::Result<()> {
        let (id, outcome) = match self.routes.join_next_with_id().await {
            None => return std::future::pending().await,
            Some(Ok(ended)) => ended,
            Some(Err(error)) => (error.id(), Err(io::Error::other(error))),
        };
        self.addresses.remove(&id);
        outcome
    }

    async fn all_ended(mut self) {
        while self.routes.join_next().await.is_some() {}
    }
}

/// Pauses between attempts, which get longer while they fail.
pub(super) struct Pauses {
    next: Duration,
    pub failures: u32,
    /// Of so many failures one is logged.
    reported: u64,
}

impl Pauses {
    pub fn new(cluster: &ClusterOptions) -> Pauses {
        Pauses {
            next: cluster.retry_min,
            failures: 0,
            reported: cluster.connect_error_reports,
        }
    }

    /// After there was a connection.
    pub fn anew(cluster: &ClusterOptions) -> Pauses {
        Pauses {
            reported: cluster.reconnect_error_reports,
            ..Pauses::new(cluster)
        }
    }

    pub fn note_failure(&mut self, address: &str, error: &io::Error) {
        self.failures = self.failures.saturating_add(1);
        let failures = self.failures;
        if failures == 1 || u64::from(failures).is_multiple_of(self.reported) {
            tracing::info!(%address, %error, failures, "cannot connect to route; retrying");
        }
    }

    /// The next pause, which is no longer than this.
    pub fn next(&mut self, longest: Duration) -> Duration {
        let pause = self.next.min(longest);
        self.next = (pause * 2).min(longest);
        pause.mul_f64(0.5 + 0.5 * rand::random::<f64>())
    }
}

/// Returns whether to go on.
pub(super) async fn pause(
    routes: &Routes,
    pause: Duration,
    stopped: &mut watch::Receiver<()>,
) -> bool {
    tokio::select! {
        () = sleep(pause) => true,
        _ = stopped.changed() => false,
        () = routes.shared.reached(Phase::Stopped) => false,
    }
}

pub(super) fn is_over(routes: &Routes, stopped: &watch::Receiver<()>) -> bool {
    routes.shared.phase() == Phase::Stopped || stopped.has_changed().is_err()
}

async fn keep_dialling(routes: Arc<Routes>, target: Target, mut stopped: watch::Receiver<()>) {
    let Some(mut cluster) = routes.options() else {
        return;
    };
    let mut pauses = Pauses::new(&cluster);
    let mut kept = Kept::default();
    let may_end = |kept: &Kept| !target.is_configured && kept.is_empty();
    while !is_over(&routes, &stopped) {
        if let Some(now) = routes.options() {
            cluster = now;
        }
        if may_end(&kept) && pauses.failures >= cluster.attempts_max {
            break;
        }
        let visited = visit(&routes, &cluster, &target, &mut kept, &stopped).await;
        if may_end(&kept) && visited.is_ok() {
            // It leads back here.
            break;
        }
        let wait = match visited {
            Ok(()) => LOOK_AGAIN,
            Err(error) if kept.is_empty() => {
                pauses.note_failure(&target.address, &error);
                pauses.next(cluster.retry_max)
            }
            // The name may have addresses at which nobody ever answers.
            Err(error) => {
                tracing::debug!(address = %target.address, %error, "cannot connect to an additional address of the route");
                pauses.next(LOOK_AGAIN)
            }
        };
        let ended = tokio::select! {
            ended = kept.next_end() => ended,
            goes_on = pause(&routes, wait, &mut stopped) => match goes_on {
                true => continue,
                false => break,
            }
        };
        match ended {
            Ok(()) => pauses = Pauses::anew(&cluster),
            Err(error) => pauses.note_failure(&target.address, &error),
        }
        let wait = pauses.next(cluster.retry_max);
        if !pause(&routes, wait, &mut stopped).await {
            break;
        }
    }
    routes.give_up(&target.address, target.id);
    kept.all_ended().await;
}

/// Looks who is at the addresses that a target has now, and keeps a route to each server. Fails if an address
/// did not answer as it should.
async fn visit(
    routes: &Arc<Routes>,
    cluster: &ClusterOptions,
    target: &Target,
    kept: &mut Kept,
    stopped: &watch::Receiver<()>,
) -> io::Result<()> {
    let addresses = timeout(cluster.auth_timeout, (cluster.lookup)(&target.address)).await??;
    routes.update_found(target, |found| {
        let known = |address: &SocketAddr| (*address, found.get(address).cloned().flatten());
        *found = addresses.iter().map(known).collect();
    });
    let addresses: BTreeSet<SocketAddr> = addresses
        .into_iter()
        .filter(|address| !kept.has(address))
        .take(ADDRESSES_MAX)
        .collect();
    let looks = addresses.into_iter().map(|address| async move {
        let found = look(routes, target, address).await;
        (address, found)
    });
    // Nobody waits for an address that does not answer.
    let mut looks: FuturesUnordered<_> = looks.collect();
    let mut outcome = Ok(());
    let mut strangers = BTreeSet::new();
    while let Some((address, found)) = looks.next().await {
        let server_id = found.as_ref().ok().map(|found| match found {
            Found::Myself => routes.shared.options().server.server_id.clone(),
            Found::Known(server_id) => server_id.clone(),
            Found::Stranger(opened) => opened.info.server_id.clone(),
        });
        routes.update_found(target, |all| drop(all.insert(address, server_id)));
        match found {
            Ok(Found::Myself) => {}
            Ok(Found::Known(server_id)) => {
                kept.keep(address, gone(routes.clone(), server_id, stopped.clone()));
            }
            // One server may have several addresses. The next look finds it known.
            Ok(Found::Stranger(opened)) if !strangers.insert(opened.info.server_id.clone()) => {}
            Ok(Found::Stranger(opened)) => {
                let route = make_route(routes.clone(), *opened, target.clone(), stopped.clone());
                kept.keep(address, route);
            }
            Err(error) => outcome = Err(error),
        }
    }
    outcome
}

async fn look(routes: &Routes, target: &Target, address: SocketAddr) -> io::Result<Found> {
    let address = address.to_string();
    if let Some(server_id) = routes.connected_at(&address) {
        return Ok(Found::Known(server_id));
    }
    let host = handshake::host_of(&target.address);
    let opened = routes.open(&address, host).await?;
    let server = &routes.shared.options().server;
    let server_id = &opened.info.server_id;
    if *server_id == server.server_id {
        return Ok(Found::Myself);
    }
    if routes.is_connected(server_id) {
        return Ok(Found::Known(server_id.clone()));
    }
    if opened.info.server_name == server.server_name {
        let text = format!("duplicate server name {:?}", server.server_name);
        return Err(io::Error::other(text));
    }
    Ok(Found::Stranger(Box::new(opened)))
}

/// Waits until there is no route to a server any more.
async fn gone(
    routes: Arc<Routes>,
    server_id: String,
    mut stopped: watch::Receiver<()>,
) -> io::Result<()> {
    tokio::select! {
        () = routes.disconnected(&server_id) => {}
        _ = stopped.changed() => {}
        () = routes.shared.reached(Phase::Stopped) => {}
    }
    Ok(())
}

/// Makes a route of the first connection to a server, with the others that belong to it, until it ends.
async fn make_route(
    routes: Arc<Routes>,
    opened: Opened,
    target: Target,
    mut stopped: watch::Receiver<()>,
) -> io::Result<()> {
    let pool = routes.wanted_pool().agreed(&opened.info.pool);
    let place = Place {
        target: target.clone(),
        seen_at: opened.peer,
        told: opened.info.address.clone(),
        server_id: opened.info.server_id.clone(),
    };
    let beside = |first| keep_others(routes.clone(), place, first, pool.is_on());
    run(&routes, opened, &target, pool.first(), &mut stopped, beside).await
}

/// Makes a route of a connection and runs it until it ends or is not wanted any more, and beside it
/// what goes on meanwhile. Fails if it never became one.
pub(super) async fn run<B: Future<Output = ()>>(
    routes: &Arc<Routes>,
    opened: Opened,
    target: &Target,
    share: Share,
    stopped: &mut watch::Receiver<()>,
    beside: impl FnOnce(Arc<Connection>) -> B,
) -> io::Result<()> {
    let (connection, driver) = routes
        .introduce(opened, &target.address, target.is_configured, share)
        .await?;
    let mut running = pin!(driver.run());
    let beside = async {
        beside(connection.clone()).await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = &mut running => {}
        _ = stopped.changed() => {
            connection.close(CloseReason::RouteRemoved);
            running.await;
        }
        () = beside => {}
    }
    if connection.has_trait(traits::INTRODUCED) {
        return Ok(());
    }
    let reason = connection.close_reason().name();
    let text = format!("remote server rejected the route: {reason}");
    Err(io::Error::other(text))
}
