//! What monitoring sees: plain data, copied while nothing is held up for long.

use std::{
    collections::HashMap,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};

use identity::Login;
use wire::{CloseReason, SubjectPermission};

use crate::{
    account::Account,
    closed::{ByKind, Remains},
    connection::{Connection, traits},
    hub::Hub,
    subscription::{Sub, Target},
    traffic::Traffic,
};

/// One client connection, live or closed.
#[derive(Clone, Debug)]
pub struct ConnectionSnapshot {
    pub cid: u64,
    pub peer: SocketAddr,
    pub start: SystemTime,
    pub last_activity: SystemTime,
    /// `None` when never measured.
    pub rtt: Option<Duration>,
    /// Time since `start`; of a closed connection, until its end.
    pub uptime: Duration,
    pub idle: Duration,
    pub pending_bytes: usize,
    pub in_messages: u64,
    pub out_messages: u64,
    pub in_bytes: u64,
    pub out_bytes: u64,
    /// How often it had to wait because a reader of its messages was about to be cut off.
    pub stalls: u64,
    pub subscriptions: usize,
    pub name: String,
    pub lang: String,
    pub version: String,
    pub tls_version: Option<&'static str>,
    pub tls_cipher: Option<String>,
    /// The TLS handshake came before the INFO line.
    pub tls_first: bool,
    /// Came over WebSocket.
    pub is_websocket: bool,
    pub account: String,
    /// It was let into that account, and counted there.
    pub was_let_in: bool,
    /// What people call the account.
    pub account_tag: String,
    /// The account whose service refused it; empty if none did.
    pub refused_by: String,
    /// What that service has against it.
    pub refused_for: String,
    pub user: String,
    pub login: Option<Box<Login>>,
    /// Set on closed connections.
    pub stop: Option<SystemTime>,
    pub reason: Option<CloseReason>,
    /// Set on closed connections.
    pub remains: Option<Arc<Remains>>,
}

/// One subscription.
#[derive(Clone, Debug)]
pub struct SubscriptionSnapshot {
    pub account: String,
    /// What people call the account.
    pub account_tag: String,
    pub subject: String,
    pub queue: Option<String>,
    pub sid: String,
    pub messages: u64,
    /// Ends by itself after this many messages; 0 = never.
    pub max: u64,
    /// Connection it belongs to; 0 for one of this process.
    pub cid: u64,
}

/// One account's counters on this server, in which clients and other servers are counted together.
#[derive(Clone, Debug, Default)]
pub struct AccountSnapshot {
    pub name: String,
    /// What people call it.
    pub tag: String,
    pub connections: usize,
    /// With what other servers have told of theirs.
    pub subscriptions: usize,
    pub in_messages: u64,
    pub in_bytes: u64,
    pub out_messages: u64,
    pub out_bytes: u64,
    /// What other servers sent.
    pub routed_in: Traffic,
    /// What they were sent.
    pub routed_out: Traffic,
    pub slow_consumers: u64,
}

/// One connection to another server.
#[derive(Clone, Debug)]
pub struct RouteSnapshot {
    pub rid: u64,
    pub remote_id: String,
    pub remote_name: String,
    /// This server dialled.
    pub did_solicit: bool,
    /// The peer was named in the configuration.
    pub is_configured: bool,
    pub peer: SocketAddr,
    pub start: SystemTime,
    pub last_activity: SystemTime,
    pub rtt: Option<Duration>,
    pub uptime: Duration,
    pub idle: Duration,
    pub pending_bytes: usize,
    pub in_messages: u64,
    pub out_messages: u64,
    pub in_bytes: u64,
    pub out_bytes: u64,
    pub subscriptions: usize,
    pub tls: bool,
    /// What the other server's permissions allow; `None` = everything.
    pub import: Option<SubjectPermission>,
    pub export: Option<SubjectPermission>,
    /// The account that has it for itself.
    pub account: Option<String>,
    /// How this side compresses now, in nats-server's words.
    pub compression: &'static str,
}

/// Counters of the whole server since it started.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    pub connections: usize,
    pub total_connections: u64,
    pub routes: usize,
    pub subscriptions: usize,
    pub in_messages: u64,
    pub in_bytes: u64,
    pub out_messages: u64,
    pub out_bytes: u64,
    pub slow_consumers: ByKind,
    pub stale_connections: ByKind,
    /// How often clients had to wait for readers of their messages.
    pub stalls: u64,
    /// Panics, each of which ended one connection at most.
    pub panics: u64,
}

impl Hub {
    /// The live client connections, by id.
    pub fn connections(&self) -> Vec<ConnectionSnapshot> {
        let clients: Vec<_> = self.clients.lock().values().cloned().collect();
        snapshots(&clients)
    }

    /// The live client connections of one account, by id.
    pub fn connections_of(&self, account: &str) -> Vec<ConnectionSnapshot> {
        let account = self.existing_account(account);
        account.map_or(Vec::new(), |account| snapshots(&self.members(&account)))
    }

    /// One live client connection.
    pub fn connection(&self, cid: u64) -> Option<ConnectionSnapshot> {
        let client = self.clients.lock().get(&cid).cloned();
        client.map(|client| snapshot(&client))
    }

    /// Notes that the authentication service of an account does not let a client in, and why.
    pub fn note_refusal(&self, cid: u64, account: &str, reason: &str) {
        let client = self.clients.lock().get(&cid).cloned();
        if let Some(client) = client {
            let mut facts = client.facts.lock();
            facts.refused_by = account.into();
            facts.refused_for = reason.into();
        }
    }

    /// The subscriptions of one client.
    pub fn subscriptions_of(&self, cid: u64) -> Vec<SubscriptionSnapshot> {
        let client = self.clients.lock().get(&cid).cloned();
        client.map_or(Vec::new(), |client| subscriptions(&client, usize::MAX))
    }

    /// The token that one live client showed; see `token`.
    pub fn token_of(&self, cid: u64) -> Option<String> {
        let client = self.clients.lock().get(&cid).cloned();
        client.and_then(|client| token(&client))
    }

    /// The certificates that one live client showed, in DER, its own first.
    pub fn certificates_of(&self, cid: u64) -> Vec<Vec<u8>> {
        let client = self.clients.lock().get(&cid).cloned();
        client.map_or(Vec::new(), |client| client.certificates())
    }

    /// The local subscriptions of one account, its handlers included.
    pub fn subscriptions(&self, account: &Account) -> Vec<SubscriptionSnapshot> {
        let mut list = Vec::new();
        let tag = account.tag();
        account.with_list(|index| {
            index.for_each(|_, _, sub| {
                if sub.is_local() {
                    list.push(sub_snapshot((account.name(), &tag), sub));
                }
            });
        });
        list
    }

    /// What the servers at the other ends of routes want to hear, by the connection over which they
    /// said so. `sid` is what it is in nats-server: the account, the subject and the queue.
    pub fn route_subscriptions(&self) -> HashMap<u64, Vec<SubscriptionSnapshot>> {
        let mut by_route: HashMap<u64, Vec<SubscriptionSnapshot>> = HashMap::new();
        for account in self.accounts() {
            let tag = account.tag();
            account.with_list(|index| {
                index.for_each(|_, _, sub| {
                    let Target::Route(route) = &sub.target else {
                        return;
                    };
                    let mut shown = sub_snapshot((account.name(), &tag), sub);
                    shown.sid = format!("R {} {}", shown.account, shown.subject);
                    if let Some(queue) = &shown.queue {
                        shown.sid = format!("{} {queue}", shown.sid);
                    }
                    by_route.entry(route.id).or_default().push(shown);
                });
            });
        }
        by_route
    }

    /// The counters of every account, by name.
    pub fn account_snapshots(&self) -> Vec<AccountSnapshot> {
        let clients: Vec<_> = self.clients.lock().values().cloned().collect();
        let mut members: HashMap<*const Account, Vec<Arc<Connection>>> = HashMap::new();
        for client in clients {
            let account = client.facts.lock().account.as_ref().map(Arc::as_ptr);
            if let Some(account) = account {
                members.entry(account).or_default().push(client);
            }
        }
        let accounts = self.accounts();
        let snapshots = accounts.iter().map(|account| {
            let members = members.get(&Arc::as_ptr(account));
            account_snapshot(account, members.map_or(&[], Vec::as_slice))
        });
        snapshots.collect()
    }

    /// The counters of one account; `None` if it does not exist.
    pub fn account_snapshot(&self, name: &str) -> Option<AccountSnapshot> {
        let account = self.existing_account(name)?;
        Some(account_snapshot(&account, &self.members(&account)))
    }

    pub fn totals(&self) -> Totals {
        let past = &self.past;
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let mut totals = Totals {
            total_connections: load(&past.connections),
            in_messages: load(&past.in_messages),
            in_bytes: load(&past.in_bytes),
            out_messages: load(&past.out_messages),
            out_bytes: load(&past.out_bytes),
            slow_consumers: past.slow_consumers.load(),
            stale_connections: past.stale_connections.load(),
            stalls: load(&past.stalls),
            panics: self.mishaps.count(),
            ..Totals::default()
        };
        let clients: Vec<_> = self.clients.lock().values().cloned().collect();
        totals.connections = clients.len();
        totals.total_connections += clients.len() as u64;
        let routes = self.routes.connections();
        totals.routes = routes.len();
        for connection in clients.iter().chain(&routes) {
            let out = connection.out.lock();
            totals.out_messages += out.messages;
            totals.out_bytes += out.bytes;
            totals.in_messages += load(&connection.in_messages);
            totals.in_bytes += load(&connection.in_bytes);
            totals.stalls += load(&connection.stalls);
        }
        let accounts = self.accounts();
        totals.subscriptions = accounts.iter().map(|account| account.subscriptions()).sum();
        totals
    }
}

fn snapshots(clients: &[Arc<Connection>]) -> Vec<ConnectionSnapshot> {
    let mut list: Vec<_> = clients.iter().map(|client| snapshot(client)).collect();
    list.sort_unstable_by_key(|snapshot| snapshot.cid);
    list
}

pub(crate) fn snapshot(connection: &Connection) -> ConnectionSnapshot {
    let uptime = connection.started_at.elapsed();
    let last_in = Duration::from_millis(connection.last_in_ms.load(Ordering::Relaxed));
    let (pending_bytes, out_messages, out_bytes) = {
        let out = connection.out.lock();
        (out.pending(), out.messages, out.bytes)
    };
    let facts = connection.facts.lock();
    let account = facts.account.as_ref();
    ConnectionSnapshot {
        cid: connection.id,
        peer: connection.peer,
        start: connection.started,
        last_activity: connection.started + last_in,
        rtt: rtt(connection),
        uptime,
        idle: uptime.saturating_sub(last_in),
        pending_bytes,
        in_messages: connection.in_messages.load(Ordering::Relaxed),
        in_bytes: connection.in_bytes.load(Ordering::Relaxed),
        out_messages,
        out_bytes,
        stalls: connection.stalls.load(Ordering::Relaxed),
        subscriptions: connection.subs.lock().len(),
        name: facts.name.to_string(),
        lang: facts.lang.to_string(),
        version: facts.version.to_string(),
        tls_version: facts.tls.as_ref().map(|tls| tls.version),
        tls_cipher: facts.tls.as_ref().map(|tls| tls.cipher.clone()),
        tls_first: facts.tls_first,
        is_websocket: connection.has_trait(traits::WEBSOCKET),
        account: account.map_or(String::new(), |account| account.name().to_owned()),
        was_let_in: facts.was_let_in,
        account_tag: account.map_or(String::new(), |account| account.tag()),
        refused_by: facts.refused_by.to_string(),
        refused_for: facts.refused_for.to_string(),
        user: match &facts.login {
            Some(login) if !login.user.is_empty() => login.user.clone(),
            _ => facts.claimed.name().to_owned(),
        },
        login: facts.login.clone(),
        stop: None,
        reason: None,
        remains: None,
    }
}

/// Up to `max` subscriptions of one client.
pub(crate) fn subscriptions(client: &Connection, max: usize) -> Vec<SubscriptionSnapshot> {
    let account = client.facts.lock().account.clone();
    let (name, tag) = match account {
        Some(account) => (account.name().to_owned(), account.tag()),
        None => Default::default(),
    };
    let subs = client.subs.lock();
    subs.iter()
        .take(max)
        .map(|sub| sub_snapshot((&name, &tag), sub))
        .collect()
}

/// The JWT that a client presented, unless it could serve as a credential.
pub(crate) fn token(client: &Connection) -> Option<String> {
    let facts = client.facts.lock();
    facts
        .login
        .as_ref()?
        .public_jwt
        .as_deref()
        .map(str::to_owned)
}

pub(crate) fn rtt(connection: &Connection) -> Option<Duration> {
    let us = connection.rtt_us.load(Ordering::Relaxed);
    (us > 0).then(|| Duration::from_micros(us))
}

fn sub_snapshot((account, tag): (&str, &str), sub: &Sub) -> SubscriptionSnapshot {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    SubscriptionSnapshot {
        account: account.to_owned(),
        account_tag: tag.to_owned(),
        subject: text(sub.subject()),
        queue: sub.queue().map(text),
        sid: text(sub.sid()),
        messages: sub.delivered(),
        max: sub.max(),
        cid: match &sub.target {
            Target::Client(connection) | Target::Route(connection) => connection.id,
            Target::Handler(_) | Target::Service(_) | Target::Shadow(_) => 0,
        },
    }
}

fn account_snapshot(account: &Account, members: &[Arc<Connection>]) -> AccountSnapshot {
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let past = (
        load(&account.past_out_messages),
        load(&account.past_out_bytes),
    );
    let (out_messages, out_bytes) = members.iter().fold(past, |(messages, bytes), member| {
        let out = member.out.lock();
        (messages + out.messages, bytes + out.bytes)
    });
    let (routed_in, routed_out) = (account.routed_in.load(), account.routed_out.load());
    AccountSnapshot {
        name: account.name().to_owned(),
        tag: account.tag(),
        connections: account.connections.load(Ordering::Relaxed),
        subscriptions: account.subscriptions(),
        in_messages: load(&account.in_messages) + routed_in.messages,
        in_bytes: load(&account.in_bytes) + routed_in.bytes,
        out_messages: out_messages + routed_out.messages,
        out_bytes: out_bytes + routed_out.bytes,
        routed_in,
        routed_out,
        slow_consumers: load(&account.slow_consumers),
    }
}
