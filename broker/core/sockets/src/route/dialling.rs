//! The tasks that dial other servers, retry with backoff, and run the resulting routes.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    io,
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use budget::Backoff;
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
    additional::{PeerLocation, maintain_additional},
    handshake::{self, Opened},
    pool::Assignment,
    table::DialTask,
};

use crate::{
    address::host_and_port,
    options::{ClusterOptions, RouteUrl},
    shared::{Phase, log_failed_attempt},
};

/// How often a name is resolved again while it leads to a connected server, or only to this one.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(10);
/// Addresses of one name that are dialled at the same time.
const ADDRESSES_MAX: usize = 256;
/// The initial backoff between attempts to reach a peer.
const RETRY_MIN: Duration = Duration::from_millis(50);
/// Consecutive failed attempts after which a discovered peer is abandoned.
const DEFAULT_ATTEMPTS: u32 = 20;

/// The discovery state of one configured route.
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
        let dial_task = table.dialled.get_mut(&target.address);
        if let Some(dial_task) = dial_task.filter(|dial_task| dial_task.id == target.id) {
            update(&mut dial_task.found);
        }
    }

    /// Removes the entry of a dial task that exits by itself.
    fn remove_dial_task(&self, address: &str, id: u64) {
        let mut table = self.table.lock();
        if table
            .dialled
            .get(address)
            .is_some_and(|dial_task| dial_task.id == id)
        {
            table.dialled.remove(address);
        }
    }

    /// Maintains a route to each of these servers, until the hub stops or the list is replaced. Routes to servers that
    /// are no longer listed are closed. Credentials in a URL override the cluster's own.
    pub fn set_routes(self: &Arc<Self>, urls: &[RouteUrl]) {
        let wanted: BTreeMap<String, Option<(String, String)>> = urls
            .iter()
            .map(|url| (host_and_port(&url.host, url.port), url.user.clone()))
            .collect();
        // Dropping a dial task's entry stops the task, and so its route.
        self.table.lock().dialled.retain(|address, dial_task| {
            !dial_task.is_configured || wanted.get(address) == Some(&dial_task.user)
        });
        for (address, user) in wanted {
            self.dial_in_background(address, user, true);
        }
    }

    pub fn configured_routes(&self) -> Vec<ConfiguredRoute> {
        let table = self.table.lock();
        let configured = table.dialled.values().filter(|it| it.is_configured);
        let describe = |DialTask { found, .. }: &DialTask| {
            let ipv6 = found.keys().filter(|address| address.is_ipv6()).count();
            ConfiguredRoute {
                servers: ipv6.max(found.len() - ipv6),
                server_ids: found.values().flatten().cloned().collect(),
            }
        };
        configured.map(describe).collect()
    }

    /// Starts a dial task for an address that has none yet.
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
        let (stop_sender, stopped) = watch::channel(());
        let mut table = self.table.lock();
        let known = table.dialled.get(&address);
        if known.is_some_and(|known| known.is_configured || !is_configured) {
            return;
        }
        let dial_task = DialTask {
            id,
            user,
            is_configured,
            found: BTreeMap::new(),
            _stop_sender: stop_sender,
        };
        table.dialled.insert(address.clone(), dial_task);
        drop(table);
        let target = Target {
            id,
            address,
            is_configured,
        };
        task_cpu::spawn("route", keep_dialling(self.clone(), target, stopped));
    }
}

#[derive(Clone)]
pub(super) struct Target {
    /// The ID of the dial task's table entry.
    id: u64,
    /// As configured or gossiped. A name may resolve to several addresses, which may change.
    pub address: String,
    is_configured: bool,
}

/// The server found at an address.
enum ProbeResult {
    /// A server without a route yet.
    New(Box<Opened>),
    /// There is a route to that server already.
    Connected(String),
    /// The address is this server's own.
    ThisServer,
}

/// The addresses of a target at which a server was found, with the tasks that run or watch their routes.
#[derive(Default)]
struct RouteTasks {
    addresses: HashMap<task::Id, SocketAddr>,
    routes: JoinSet<io::Result<()>>,
}

impl RouteTasks {
    fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    fn contains(&self, address: &SocketAddr) -> bool {
        self.addresses.values().any(|known| known == address)
    }

    fn spawn(
        &mut self,
        address: SocketAddr,
        route: impl Future<Output = io::Result<()>> + Send + 'static,
    ) {
        let task = self.routes.spawn(task_cpu::measure("route", route));
        self.addresses.insert(task.id(), address);
    }

    /// Waits until a route closes, or forever if there is none. Fails if the route was never established.
    async fn join_next(&mut self) -> io::Result<()> {
        let (id, outcome) = match self.routes.join_next_with_id().await {
            None => return std::future::pending().await,
            Some(Ok(ended)) => ended,
            Some(Err(error)) => (error.id(), Err(io::Error::other(error))),
        };
        self.addresses.remove(&id);
        outcome
    }

    async fn join_all(mut self) {
        while self.routes.join_next().await.is_some() {}
    }
}

/// Counts, logs and spaces the attempts to reach one server.
pub(super) struct Attempts {
    next: Duration,
    pub failures: u32,
    /// Every nth failure is logged.
    log_every: u64,
}

impl Attempts {
    pub fn new(cluster: &ClusterOptions) -> Attempts {
        Attempts {
            next: RETRY_MIN,
            failures: 0,
            log_every: cluster.connect_error_reports,
        }
    }

    /// The attempts after an established connection was lost.
    pub fn for_reconnect(cluster: &ClusterOptions) -> Attempts {
        Attempts {
            log_every: cluster.reconnect_error_reports,
            ..Attempts::new(cluster)
        }
    }

    pub fn record_failure(&mut self, address: &str, error: &io::Error) {
        self.failures = self.failures.saturating_add(1);
        let error = io::Error::new(error.kind(), format!("{address}: {error}"));
        let what = "Error trying to connect to route";
        log_failed_attempt(what, self.failures.into(), self.log_every, &error);
    }

    /// The next delay, with jitter and at most `max`.
    pub fn next_delay(&mut self, max: Duration) -> Duration {
        let backoff = Backoff::new(self.next, max);
        self.next = backoff.delay(1);
        backoff.delay(0).mul_f64(0.5 + 0.5 * rand::random::<f64>())
    }
}

/// The longest backoff between attempts to reach a peer.
pub(super) fn retry_max(cluster: &ClusterOptions) -> Duration {
    let backs_off = cluster.configured.connect_backoff;
    Duration::from_secs(if backs_off { 30 } else { 1 })
}

/// Returns `false` if the task was stopped during the sleep.
pub(super) async fn sleep_unless_stopped(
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

pub(super) fn is_stopped(routes: &Routes, stopped: &watch::Receiver<()>) -> bool {
    routes.shared.phase() == Phase::Stopped || stopped.has_changed().is_err()
}

async fn keep_dialling(routes: Arc<Routes>, target: Target, mut stopped: watch::Receiver<()>) {
    let Some(mut cluster) = routes.options() else {
        return;
    };
    let mut attempts = Attempts::new(&cluster);
    let mut tasks = RouteTasks::default();
    let may_end = |tasks: &RouteTasks| !target.is_configured && tasks.is_empty();
    while !is_stopped(&routes, &stopped) {
        if let Some(current) = routes.options() {
            cluster = current;
        }
        let attempts_max = match cluster.configured.connect_retries {
            0 => DEFAULT_ATTEMPTS,
            retries => retries.saturating_add(1),
        };
        if may_end(&tasks) && attempts.failures >= attempts_max {
            break;
        }
        let probed = probe_all(&routes, &cluster, &target, &mut tasks, &stopped).await;
        if may_end(&tasks) && probed.is_ok() {
            // The address is this server's own.
            break;
        }
        let wait = match probed {
            Ok(()) => RESOLVE_INTERVAL,
            Err(error) if tasks.is_empty() => {
                attempts.record_failure(&target.address, &error);
                attempts.next_delay(retry_max(&cluster))
            }
            // The name may have addresses that never respond.
            Err(error) => {
                tracing::debug!(address = %target.address, %error, "cannot connect to an additional address of the route");
                attempts.next_delay(RESOLVE_INTERVAL)
            }
        };
        let ended = tokio::select! {
            ended = tasks.join_next() => ended,
            should_continue = sleep_unless_stopped(&routes, wait, &mut stopped) => match should_continue {
                true => continue,
                false => break,
            }
        };
        match ended {
            Ok(()) => attempts = Attempts::for_reconnect(&cluster),
            Err(error) => attempts.record_failure(&target.address, &error),
        }
        let wait = attempts.next_delay(retry_max(&cluster));
        if !sleep_unless_stopped(&routes, wait, &mut stopped).await {
            break;
        }
    }
    routes.remove_dial_task(&target.address, target.id);
    tasks.join_all().await;
}

/// Resolves a target, probes its addresses, and maintains a route to each server found. Fails if any probe fails.
async fn probe_all(
    routes: &Arc<Routes>,
    cluster: &ClusterOptions,
    target: &Target,
    tasks: &mut RouteTasks,
    stopped: &watch::Receiver<()>,
) -> io::Result<()> {
    let addresses = timeout(
        cluster.configured.auth_timeout(),
        (cluster.lookup)(&target.address),
    )
    .await??;
    routes.update_found(target, |found| {
        let known = |address: &SocketAddr| (*address, found.get(address).cloned().flatten());
        *found = addresses.iter().map(known).collect();
    });
    let addresses: BTreeSet<SocketAddr> = addresses
        .into_iter()
        .filter(|address| !tasks.contains(address))
        .take(ADDRESSES_MAX)
        .collect();
    let probes = addresses.into_iter().map(|address| async move {
        let found = probe(routes, target, address).await;
        (address, found)
    });
    // Probes run concurrently, so that an unresponsive address does not delay the others.
    let mut probes: FuturesUnordered<_> = probes.collect();
    let mut outcome = Ok(());
    let mut new_servers = BTreeSet::new();
    while let Some((address, found)) = probes.next().await {
        let server_id = found.as_ref().ok().map(|found| match found {
            ProbeResult::ThisServer => routes.shared.options().server.server_id.clone(),
            ProbeResult::Connected(server_id) => server_id.clone(),
            ProbeResult::New(opened) => opened.info.server_id.clone(),
        });
        routes.update_found(target, |all| drop(all.insert(address, server_id)));
        match found {
            Ok(ProbeResult::ThisServer) => {}
            Ok(ProbeResult::Connected(server_id)) => {
                tasks.spawn(
                    address,
                    wait_for_disconnect(routes.clone(), server_id, stopped.clone()),
                );
            }
            // One server may have several addresses. The next probe finds it connected.
            Ok(ProbeResult::New(opened)) if !new_servers.insert(opened.info.server_id.clone()) => {}
            Ok(ProbeResult::New(opened)) => {
                let route =
                    run_first_connection(routes.clone(), *opened, target.clone(), stopped.clone());
                tasks.spawn(address, route);
            }
            Err(error) => outcome = Err(error),
        }
    }
    outcome
}

async fn probe(routes: &Routes, target: &Target, address: SocketAddr) -> io::Result<ProbeResult> {
    let address = address.to_string();
    if let Some(server_id) = routes.connected_at(&address) {
        return Ok(ProbeResult::Connected(server_id));
    }
    let host = handshake::host_of(&target.address);
    let opened = routes.open(&address, host).await?;
    let server = &routes.shared.options().server;
    let server_id = &opened.info.server_id;
    if *server_id == server.server_id {
        return Ok(ProbeResult::ThisServer);
    }
    if routes.is_connected(server_id) {
        return Ok(ProbeResult::Connected(server_id.clone()));
    }
    if opened.info.server_name == server.server_name {
        let text = format!(
            "Remote server has a duplicate name: {:?}",
            server.server_name
        );
        return Err(opened.refuse(text).await);
    }
    Ok(ProbeResult::New(Box::new(opened)))
}

/// Waits until the route to a server is down.
async fn wait_for_disconnect(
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

/// Runs the first connection to a server, and its additional connections, until it closes.
async fn run_first_connection(
    routes: Arc<Routes>,
    opened: Opened,
    target: Target,
    mut stopped: watch::Receiver<()>,
) -> io::Result<()> {
    let pool = routes.wanted_pool().agreed(&opened.info.pool);
    let location = PeerLocation {
        target: target.clone(),
        remote_address: opened.peer,
        advertised: opened.info.address.clone(),
        server_id: opened.info.server_id.clone(),
    };
    let companion = |first| maintain_additional(routes.clone(), location, first, pool.is_enabled());
    run(
        &routes,
        opened,
        &target,
        pool.first(),
        &mut stopped,
        companion,
    )
    .await
}

/// Runs a connection as a route until it closes or is stopped, with `companion` running concurrently. Fails if the
/// route was never established.
pub(super) async fn run<B: Future<Output = ()>>(
    routes: &Arc<Routes>,
    opened: Opened,
    target: &Target,
    assignment: Assignment,
    stopped: &mut watch::Receiver<()>,
    companion: impl FnOnce(Arc<Connection>) -> B,
) -> io::Result<()> {
    let driver = routes
        .send_connect(opened, &target.address, target.is_configured, assignment)
        .await?;
    let connection = driver.connection().clone();
    let mut running = pin!(driver.run());
    let companion = async {
        companion(connection.clone()).await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = &mut running => {}
        _ = stopped.changed() => {
            connection.close(CloseReason::RouteRemoved);
            running.await;
        }
        () = companion => {}
    }
    if connection.has_trait(traits::INTRODUCED) {
        return Ok(());
    }
    let reason = connection.close_reason().name();
    let text = format!("remote server rejected the route: {reason}");
    Err(io::Error::other(text))
}
