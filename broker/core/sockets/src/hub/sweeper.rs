//! Periodic work such as pings and deadlines. One task checks each link at every tick, and a client only when one of
//! its deadlines has come or changed.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use routing::{
    Router, batch,
    connection::{Connection, signal, traits},
    delivery::OriginKind,
    liveness::{Liveness, Sample, Timeouts},
    outbound::WriteTimeout,
};
use settings::options::Cluster;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until};
use wire::{CloseReason, Error, encode};

use super::{Hub, timers::Timers};
use crate::{
    close,
    options::{self, Compression, Limits, LinkTimeouts},
    shared::Phase,
};

/// The polling interval, and so the resolution of deadlines.
const TICK: Duration = Duration::from_millis(250);
/// Ticks between two checks for expired import activations.
const ACTIVATION_TICKS: u32 = 2;
/// Ticks between two summaries of rate-limited events.
const REPORT_TICKS: u32 = 4;
/// The first ping comes early: it measures the round trip.
const FIRST_PING_CLIENT_MS: u64 = 2000;
const FIRST_PING_LINK_MS: u64 = 1000;
/// Longest ping intervals of links: round trips decide compression and which cluster serves a queue group.
const LEAF_PING_INTERVAL: Duration = Duration::from_secs(30);
const GATEWAY_PING_INTERVAL: Duration = Duration::from_secs(15);
const ROUTE_PING_INTERVAL: Duration = Duration::from_secs(30);
/// The ping interval of routes and gateways that have no ping options of their own.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// A busy connection is not pinged, unless its round trip was measured longer ago than this.
const RTT_STALE: Duration = Duration::from_secs(3600);
/// A socket that has been full for this long is written again at every tick.
const WRITE_RETRY: Duration = Duration::from_millis(500);
/// The factor by which a link's write deadline is extended while data still arrives from its peer. A proxy on a slow
/// path reopens its receive window in steps of 64 KiB or more, so the socket can accept nothing for a long time
/// although data flows.
const LIVE_LINK_DEADLINES: u32 = 9;
/// Longest pause between two client disconnects in lame duck mode.
const DRAIN_PAUSE_MAX: Duration = Duration::from_secs(1);

pub(crate) fn start(hub: &Arc<Hub>) {
    task_cpu::spawn("sweeper", run(Arc::downgrade(hub)));
}

async fn run(hub: Weak<Hub>) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut tick: u32 = 0;
    let mut clients = ClientChecks::default();
    loop {
        ticks.tick().await;
        let Some(hub) = hub.upgrade() else { return };
        if hub.shared.phase() == Phase::Stopped {
            return;
        }
        hub.shared.panics.contain(|| sweep(&hub, &mut clients));
        hub.shared.panics.contain(|| hub.router.expire_responses());
        tick = tick.wrapping_add(1);
        if tick.is_multiple_of(ACTIVATION_TICKS) {
            hub.router.check_activations();
        }
        hub.router.memory().tick(TICK);
        divide_unsent_limit(&hub);
        if tick.is_multiple_of(REPORT_TICKS) {
            let refused =
                hub.clients.handshakes.take_refused() + hub.websockets.handshakes.take_refused();
            if refused > 0 {
                tracing::warn!("Rejected {refused} connections due to TLS rate limiting");
                (hub.shared.server_share).refuse(budget::Reason::ConnectionRate, refused as usize);
            }
            let unlogged = hub.router.take_unlogged_errors();
            if unlogged > 0 {
                tracing::warn!("{unlogged} more client errors were not logged (rate limited)");
            }
        }
    }
}

fn divide_unsent_limit(hub: &Hub) {
    let leafnodes = hub.router.live_leafnodes();
    let clients = hub.router.clients.lock().len();
    if (hub.shared.unsent_limit).divide_among(clients + leafnodes.len()) {
        for connection in hub.router.live_clients().iter().chain(&leafnodes) {
            connection.signal(signal::REFRESH_LIMITS);
        }
    }
}

/// The ping and write timeout settings for one kind of connection.
#[derive(Clone, PartialEq)]
struct Policy {
    write_deadline: Duration,
    write_timeout: WriteTimeout,
    ping_interval: Duration,
    ping_max: u32,
    /// Busy connections are pinged too, because their round-trip time is used.
    always_pinged: bool,
    /// Connections between brokers are probed for a dead path, unless their own ping options say how long to wait.
    is_probed: bool,
}

/// Converts a `write_timeout`; `default` is the default for this kind of connection.
fn write_timeout(configured: options::WriteTimeout, default: WriteTimeout) -> WriteTimeout {
    match configured {
        options::WriteTimeout::Default => default,
        options::WriteTimeout::Close => WriteTimeout::Close,
        options::WriteTimeout::Retry => WriteTimeout::Retry,
    }
}

impl Policy {
    fn for_clients(limits: &Limits) -> Policy {
        Policy {
            write_deadline: limits.write_deadline,
            write_timeout: write_timeout(limits.write_timeout, WriteTimeout::Close),
            ping_interval: limits.ping_interval,
            ping_max: limits.max_pings_out,
            always_pinged: false,
            is_probed: false,
        }
    }

    fn for_links(limits: &Limits, own: &LinkTimeouts, interval_max: Duration) -> Policy {
        Policy {
            write_deadline: own.write_deadline.unwrap_or(limits.write_deadline),
            write_timeout: write_timeout(own.write_timeout, WriteTimeout::Retry),
            ping_interval: own
                .ping_interval
                .unwrap_or(limits.ping_interval.min(interval_max)),
            ping_max: own.max_pings_out.unwrap_or(limits.max_pings_out),
            always_pinged: true,
            is_probed: own.ping_interval.is_none() && own.max_pings_out.is_none(),
        }
    }

    fn for_routes(limits: &Limits, cluster: &Cluster) -> Policy {
        let own = &cluster.timeouts;
        Policy {
            ping_interval: own.ping_interval.unwrap_or(ROUTE_PING_INTERVAL),
            always_pinged: matches!(cluster.compression, Compression::Auto(_)),
            ..Policy::for_links(limits, own, ROUTE_PING_INTERVAL)
        }
    }

    /// How long a full socket is tolerated.
    fn write_limit(&self, is_live_link: bool) -> Duration {
        match self.write_timeout {
            WriteTimeout::Retry if is_live_link => {
                self.write_deadline.saturating_mul(LIVE_LINK_DEADLINES)
            }
            _ => self.write_deadline,
        }
    }

    /// The probe timeouts. `None` if ordinary pings apply, as they do when they are more frequent than probes.
    fn probing(&self) -> Option<Timeouts> {
        let intervals = self.ping_max.saturating_add(1);
        (self.is_probed && self.ping_interval > PROBE_INTERVAL).then(|| Timeouts {
            ping_interval: PROBE_INTERVAL,
            silence: PROBE_INTERVAL.saturating_mul(intervals),
            silence_max: self.ping_interval.saturating_mul(intervals),
        })
    }
}

#[derive(Default)]
struct ClientChecks {
    timers: Timers,
    /// The policies from which the timers were computed: that of ordinary clients, then that of WebSocket clients.
    policies: Option<[Policy; 2]>,
}

impl ClientChecks {
    fn run(&mut self, router: &Router, policies: [Policy; 2]) {
        let now = std::time::Instant::now();
        let mut changed = router.changed_clients.take();
        if self.policies.as_ref() != Some(&policies) {
            changed.extend(router.clients.lock().keys());
        }
        let policies = self.policies.insert(policies);
        for id in changed {
            self.timers.set(id, Some(now));
        }
        for id in Vec::from_iter(self.timers.expired(now)) {
            subject::work::add(1);
            let client = router.clients.lock().get(&id).cloned();
            let next = client.and_then(|client| {
                let policy = &policies[usize::from(client.has_trait(traits::WEBSOCKET))];
                check(&client, policy);
                next_check(&client, policy)
            });
            self.timers.set(id, next);
        }
    }
}

/// The earliest time at which [`check`] can have something to do for a client. Traffic only postpones it.
fn next_check(client: &Connection, policy: &Policy) -> Option<std::time::Instant> {
    if client.is_closed() {
        return None;
    }
    let liveness = match client.is_mqtt() {
        true => keep_alive_end(client),
        false => next_ping(client, policy),
    };
    let age = liveness.min(Duration::from_millis(client.deadline_ms()));
    let stuck_since = client.out.lock().stuck_since(policy.write_timeout);
    let write_check = stuck_since.map(|since| since + policy.write_deadline.min(WRITE_RETRY));
    write_check
        .into_iter()
        .chain(client.started_at.checked_add(age))
        .min()
}

fn sweep(hub: &Hub, clients: &mut ClientChecks) {
    let limits = hub.shared.limits();
    let client_policy = Policy::for_clients(&limits);
    let websocket_interval = hub
        .shared
        .websocket()
        .and_then(|websocket| websocket.configured.ping_interval);
    let websocket_policy = Policy {
        ping_interval: websocket_interval.unwrap_or(limits.ping_interval),
        ..client_policy.clone()
    };
    batch::run(|| {
        clients.run(&hub.router, [client_policy, websocket_policy]);
        if let Some(cluster) = hub.routes.options() {
            let route_policy = Policy::for_routes(&limits, &cluster.configured);
            for route in &hub.routes.connections() {
                check(route, &route_policy);
            }
        }
        let leaf_policy = Policy::for_links(
            &limits,
            &hub.leaves.options().configured.timeouts,
            LEAF_PING_INTERVAL,
        );
        let timeouts = hub
            .gateways
            .options()
            .map(|gateway| gateway.configured.timeouts)
            .unwrap_or_default();
        let gateway_policy = Policy::for_links(&limits, &timeouts, GATEWAY_PING_INTERVAL);
        for link in &hub.link_connections() {
            match link.kind {
                OriginKind::Leaf => check(link, &leaf_policy),
                _ => check(link, &gateway_policy),
            }
        }
    });
    hub.routes.adjust_compression();
    hub.leaves.adjust_compression();
}

fn check(connection: &Arc<Connection>, policy: &Policy) {
    if connection.is_closed() {
        return;
    }
    let stuck_since = connection.out.lock().stuck_since(policy.write_timeout);
    let age = connection.started_at.elapsed();
    if let Some(stuck_for) = stuck_since.map(|since| since.elapsed()) {
        let is_live_link =
            connection.liveness.is_some() && age < silent_for(connection, policy.write_deadline);
        if stuck_for > policy.write_limit(is_live_link) {
            return connection.close(CloseReason::SlowConsumerWriteDeadline);
        }
        if stuck_for >= WRITE_RETRY {
            connection.signal(signal::RETRY_WRITE);
        }
    }
    if age >= Duration::from_millis(connection.deadline_ms()) {
        let error = match connection.facts.lock().login.as_deref() {
            None => Some(Error::AuthenticationTimeout),
            // After `User Authentication Expired`, older Python clients never reconnect, and the JavaScript client
            // gives up at the first refusal.
            Some(login) if login.ends_with_session() => None,
            Some(login) if login.ends_with_account() => Some(Error::AccountExpired),
            Some(_) => Some(Error::UserExpired),
        };
        return match error {
            Some(error) => close::fail(connection, error),
            None => {
                connection.flush();
                connection.close(CloseReason::AuthenticationExpired);
            }
        };
    }
    match (&connection.liveness, policy.probing()) {
        (Some(liveness), Some(timeouts)) if connection.has_trait(traits::INTRODUCED) => {
            probe(connection, liveness, timeouts);
        }
        _ if connection.is_mqtt() => {
            if age > keep_alive_end(connection) {
                connection.close(CloseReason::StaleConnection);
            }
        }
        _ => ping_when_due(connection, age, policy),
    }
}

/// Pings another broker whether or not it is busy, and closes it if its path is dead.
fn probe(connection: &Arc<Connection>, liveness: &Mutex<Liveness>, mut timeouts: Timeouts) {
    // The latency of a leafnode link is unknown until its first pong.
    if connection.kind == OriginKind::Leaf && !liveness.lock().has_answered() {
        timeouts.silence = timeouts.silence_max;
    }
    let load = |value: &AtomicU64| value.load(Ordering::Relaxed);
    let now = connection.started_at.elapsed();
    let sample = Sample {
        now,
        step: TICK,
        last_received: Duration::from_millis(load(&connection.last_in_ms)),
        rtt: Duration::from_micros(load(&connection.rtt_us)),
        is_blocked: connection.is_blocked(),
        crosses_wan: crosses_wan(connection),
    };
    if liveness.lock().is_dead(sample, timeouts) {
        return close::fail(connection, Error::StaleConnection);
    }
    let due = match connection.has_trait(traits::PINGED) {
        true => Duration::from_micros(load(&connection.last_ping_us)) + timeouts.ping_interval,
        false => Duration::from_millis(FIRST_PING_LINK_MS),
    };
    if now < due {
        return;
    }
    let offset = connection.out.lock().front_offset();
    liveness.lock().send_ping(now, offset);
    connection.set_trait(traits::PINGED, true);
    ping(connection);
}

/// The age at which a connection will have been silent for this long.
fn silent_for(connection: &Connection, silence: Duration) -> Duration {
    Duration::from_millis(connection.last_in_ms.load(Ordering::Relaxed)).saturating_add(silence)
}

/// The age at which an MQTT client, which sends its own pings, exceeds its keep-alive.
fn keep_alive_end(connection: &Connection) -> Duration {
    match connection.silence_limit_ms() {
        0 => Duration::MAX,
        limit_ms => silent_for(connection, Duration::from_millis(limit_ms.into())),
    }
}

/// The age at which the next ping is due.
fn next_ping(connection: &Connection, policy: &Policy) -> Duration {
    let interval = policy.ping_interval;
    if !connection.has_trait(traits::PINGED) {
        return interval.min(Duration::from_millis(match connection.kind {
            OriginKind::Client => FIRST_PING_CLIENT_MS,
            _ => FIRST_PING_LINK_MS,
        }));
    }
    let last = Duration::from_micros(connection.last_ping_us.load(Ordering::Relaxed));
    let regular = last.saturating_add(interval);
    let is_measured = connection.rtt_us.load(Ordering::Relaxed) > 0
        && connection.pings_out.load(Ordering::Relaxed) == 0;
    match is_measured && !policy.always_pinged {
        true => regular.max(silent_for(connection, interval).min(last + RTT_STALE)),
        false => regular,
    }
}

fn ping_when_due(connection: &Arc<Connection>, age: Duration, policy: &Policy) {
    if age < next_ping(connection, policy) {
        return;
    }
    if !connection.has_trait(traits::PINGED) {
        connection.set_trait(traits::PINGED, true);
        return ping(connection);
    }
    if crosses_wan(connection) && connection.pings_out.load(Ordering::Relaxed) > 0 {
        // A pong may be queued behind messages on a slow link. Any received byte proves liveness, and while the socket
        // is full the write deadline applies instead.
        if age < silent_for(connection, policy.ping_interval) || connection.is_blocked() {
            connection.pings_out.store(0, Ordering::Relaxed);
        }
    }
    if connection.pings_out.load(Ordering::Relaxed) >= policy.ping_max {
        close::fail(connection, Error::StaleConnection);
        return;
    }
    ping(connection);
}

fn ping(connection: &Arc<Connection>) {
    connection.pings_out.fetch_add(1, Ordering::Relaxed);
    let now_us = connection.age_us();
    connection.last_ping_us.store(now_us, Ordering::Relaxed);
    match connection.liveness.is_some() {
        true => connection.send_first(encode::ping),
        false => connection.send(0, encode::ping),
    }
}

fn crosses_wan(connection: &Connection) -> bool {
    matches!(connection.kind, OriginKind::Leaf | OriginKind::Gateway)
}

/// Lame duck mode: asks clients to leave, waits, then closes the remaining ones gradually, to avoid a reconnect storm
/// on the other servers.
pub(crate) async fn drain_clients(hub: &Arc<Hub>) {
    let started = Instant::now();
    hub.clients.announce_lame_duck();
    hub.routes.announce();
    let limits = hub.shared.limits().clone();
    sleep(limits.lame_duck_grace_period).await;
    let clients = hub.router.live_clients();
    let left = limits.lame_duck_duration.saturating_sub(started.elapsed());
    let begun = Instant::now();
    for (client, next) in clients.iter().zip(drain_schedule(clients.len(), left)) {
        client.close(CloseReason::ServerShutdown);
        if hub.router.clients.lock().is_empty() {
            break;
        }
        // Clients that are due within the timer's resolution are closed together.
        sleep_until(begun + next).await;
    }
}

/// The offsets at which to continue after each of `count` disconnects, so that all fit within `left`.
fn drain_schedule(count: usize, left: Duration) -> impl Iterator<Item = Duration> {
    let pause = left.div_f64(count.max(1) as f64).min(DRAIN_PAUSE_MAX);
    let mut next = Duration::ZERO;
    std::iter::repeat_with(move || {
        // Jitter: between half the pause and the whole pause.
        next += pause.mul_f64(0.5 + 0.5 * rand::random::<f64>());
        next
    })
}

#[cfg(test)]
mod tests {
    use routing::{RouterOptions, connection::NewConnection};

    use super::*;

    #[test]
    fn only_clients_with_a_due_or_changed_deadline_are_visited() {
        let router = Router::new(RouterOptions {
            server_name: String::new(),
            cluster_name: None,
            system_account: String::new(),
            no_match_cache: false,
            mesh: Arc::default(),
            memory: Default::default(),
        });
        let clients = Vec::from_iter((0..100).map(|id| {
            let client = Connection::new(NewConnection {
                id,
                kind: OriginKind::Client,
                peer: ([127, 0, 0, 1], 0).into(),
                socket: None,
                memory: router.memory().share(""),
                max_pending: 1 << 20,
                tls: None,
                nonce: Box::default(),
            });
            client.set_trait(traits::PINGED, true);
            router.add_client(&client);
            client
        }));
        let mut checks = ClientChecks::default();
        let mut visits = |ping_interval| {
            let policy = Policy {
                ping_interval,
                ..Policy::for_clients(&Limits::default())
            };
            subject::work::measure(|| checks.run(&router, [policy.clone(), policy]))
        };
        assert_eq!([Duration::MAX; 2].map(&mut visits), [100, 0]);
        clients[0].set_deadline_ms(0);
        assert_eq!([Duration::MAX; 3].map(&mut visits), [1, 1, 0]);
        assert!(clients[0].is_closed());
        // A reload shortens the interval.
        assert_eq!([Duration::ZERO; 2].map(&mut visits), [100, 99]);
        assert_eq!(clients[1].pings_out.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn drain_finishes_in_time_with_bounded_pauses() {
        let left = Duration::from_secs(110);
        for count in [1, 3, 100, 1_000_000] {
            let next: Vec<Duration> = drain_schedule(count, left).take(count).collect();
            assert!(next.is_sorted() && next[count - 1] <= left);
            let longest = next.windows(2).map(|pair| pair[1] - pair[0]).max();
            assert!(longest.unwrap_or_default() <= DRAIN_PAUSE_MAX);
        }
    }
}
