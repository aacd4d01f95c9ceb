//! Events that the server publishes about itself and its clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use identity::authenticator::GLOBAL_ACCOUNT;
use monitor::accountz::{self, AccountStat};
use monitor::statsz;
use pki::ocsp::clients::{Registry, Rejection};
use sockets::{ClientEvent, ClientInfo, ConnectionSnapshot, Publish};
use tokio::sync::mpsc;
use wire::CloseReason;

use super::{Shared, encoding, envelope};

/// Bounds of the interval between `STATSZ` heartbeats. It starts short and doubles.
const HEARTBEAT_INTERVAL_MIN: Duration = Duration::from_millis(250);
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// Interval at which every account's connection counts are published even if unchanged.
const CONNECTIONS_INTERVAL: Duration = Duration::from_secs(30);
/// Capacity of the queues of client and OCSP events. Further events are dropped.
const MAX_QUEUED_EVENTS: usize = 4096;
/// Capacity of the queue of trace events. Further events are dropped.
const MAX_QUEUED_TRACES: usize = 4096;

/// Publishes `STATSZ` heartbeats periodically while there is interest.
pub async fn publish_heartbeats(shared: Arc<Shared>) {
    let mut interval = HEARTBEAT_INTERVAL_MIN;
    loop {
        tokio::time::sleep(interval).await;
        interval = (interval * 2).min(HEARTBEAT_INTERVAL_MAX);
        heartbeat(&shared);
    }
}

/// Publishes one `STATSZ` heartbeat if there is interest.
pub fn heartbeat(shared: &Shared) {
    let subject = subject(shared, "STATSZ");
    if shared.hub.router.has_interest(&shared.system, &subject) {
        let _in_order = shared.sequence_order.lock();
        let mut server = statsz::server_info(&shared.sources);
        if shared.hub.gateways.has_foreign_gateway() {
            // A new nats-server cluster counts every server that announces JetStream towards its meta group's quorum.
            (server.jetstream, server.flags) = (false, 0);
        }
        let message = envelope::statistics(&server, &shared.sources);
        shared.publish(&shared.system, subject.as_bytes(), &message);
    }
}

/// In a super-cluster, sends `LEAFNODE.CONNECT` once for each account that has one of these leafnode links with this
/// server as the hub. Older nats-servers switch the account's gateways to interest-only mode on it.
fn publish_leafnode_connects(shared: &Shared, ids: &BTreeSet<u64>) {
    if ids.is_empty() || shared.hub.gateways.options().is_none() {
        return;
    }
    let links = shared.hub.leaves.snapshots().into_iter();
    let links = links.filter(|link| !link.is_spoke && ids.contains(&link.connection.cid));
    let accounts: BTreeSet<String> = links.map(|link| link.connection.account).collect();
    for account in accounts {
        let subject = format!("$SYS.ACCOUNT.{account}.LEAFNODE.CONNECT");
        let message = envelope::leafnode_connected(&statsz::server_info(&shared.sources), &account);
        shared.publish(&shared.system, subject.as_bytes(), &message);
    }
}

/// Publishes client connect and disconnect events.
pub async fn publish_client_events(shared: Arc<Shared>) {
    let (sender, mut receiver) = mpsc::channel(MAX_QUEUED_EVENTS);
    shared.hub.shared.on_client_change(Arc::new(move |change| {
        // Clients must not block on event subscribers.
        if sender.try_send(change).is_err() {
            tracing::debug!("client connect or disconnect event dropped: queue is full");
        }
    }));
    let mut changes = Vec::new();
    while receiver.recv_many(&mut changes, MAX_QUEUED_EVENTS).await > 0 {
        let last = last_change_by_account(&changes);
        let leafnodes = new_leafnodes(&changes);
        for (at, change) in changes.drain(..).enumerate() {
            let account = &change.connection().account;
            let is_last_change = last.get(account) == Some(&at);
            match &change {
                ClientEvent::Connected(connection) => {
                    if is_last_change {
                        publish_account_connections(&shared, account);
                    }
                    publish_connect(&shared, connection);
                }
                ClientEvent::Disconnected(connection) => {
                    publish_disconnect(&shared, connection);
                    if is_last_change {
                        publish_account_connections(&shared, account);
                    }
                }
            }
        }
        publish_leafnode_connects(&shared, &leafnodes);
    }
}

fn new_leafnodes(changes: &[ClientEvent]) -> BTreeSet<u64> {
    let leafnode = |change: &ClientEvent| match change {
        ClientEvent::Connected(connection) if connection.is_leaf => Some(connection.cid),
        _ => None,
    };
    changes.iter().filter_map(leafnode).collect()
}

/// The index of each account's last change in a batch, at which its counts are published once for
/// the whole batch. Connections that were never admitted do not affect the counts.
fn last_change_by_account(changes: &[ClientEvent]) -> BTreeMap<String, usize> {
    let connections = changes.iter().map(ClientEvent::connection).enumerate();
    connections
        .filter(|(_, connection)| connection.was_admitted)
        .map(|(at, connection)| (connection.account.clone(), at))
        .collect()
}

/// Publishes events for certificates that fail OCSP peer checks.
pub fn publish_ocsp_rejections(shared: &Arc<Shared>, registry: &Registry) {
    let (sender, mut rejections) = mpsc::channel(MAX_QUEUED_EVENTS);
    registry.on_rejection(Arc::new(move |rejection| {
        // Handshakes must not block on event subscribers.
        if sender.try_send(rejection).is_err() {
            tracing::debug!("OCSP peer reject event dropped: queue is full");
        }
    }));
    let shared = Arc::downgrade(shared);
    tokio::spawn(async move {
        while let Some(rejection) = rejections.recv().await {
            let Some(shared) = shared.upgrade() else {
                return;
            };
            let event = match rejection {
                Rejection::Client { .. } => "OCSP.PEER.CONN.REJECT",
                Rejection::Link { .. } => "OCSP.PEER.LINK.INVALID",
            };
            let server = statsz::server_info(&shared.sources);
            let message = envelope::ocsp_rejection(&server, &rejection);
            let subject = subject(&shared, event);
            shared.publish(&shared.system, subject.as_bytes(), &message);
        }
    });
}

/// Publishes message trace events.
pub async fn publish_traces(shared: Arc<Shared>) {
    let (sender, mut reports) = mpsc::channel(MAX_QUEUED_TRACES);
    shared.hub.router.on_trace(Arc::new(move |trace| {
        // Publishers must not block on event subscribers.
        if sender.try_send(trace).is_err() {
            tracing::debug!("message trace event dropped: queue is full");
        }
    }));
    while let Some(trace) = reports.recv().await {
        let report = trace.report;
        let server = statsz::server_info(&shared.sources);
        let message = envelope::trace(&server, &report);
        let (headers, payload) =
            encoding::encode_payload(message, report.header(encoding::ACCEPT_ENCODING));
        let publish = Publish {
            subject: &trace.subject,
            headers: &headers,
            payload: &payload,
            ..Publish::default()
        };
        shared.hub.router.publish(&trace.account, &publish);
    }
}

/// Periodically publishes the accounts' connection counts, for subscribers that missed a change.
pub async fn publish_connection_counts(shared: Arc<Shared>) {
    let mut ticks = tokio::time::interval(CONNECTIONS_INTERVAL);
    ticks.tick().await;
    loop {
        ticks.tick().await;
        for account in shared.hub.account_snapshots() {
            if account.connections + account.leafnodes > 0 {
                let name = account.name.clone();
                publish_account_stat(&shared, &name, || Some(account.into()));
            }
        }
    }
}

fn publish_connect(shared: &Shared, connection: &ConnectionSnapshot) {
    let mut client = shared.hub.router.describe(connection);
    client.name_tag.clone_from(&connection.account_tag);
    let subject = format!("$SYS.ACCOUNT.{}.CONNECT", connection.account);
    if shared.hub.router.has_interest(&shared.system, &subject) {
        let server = statsz::server_info(&shared.sources);
        let message = envelope::client_connected(&server, &client);
        shared.publish(&shared.system, subject.as_bytes(), &message);
    }
}

fn publish_disconnect(shared: &Shared, connection: &ConnectionSnapshot) {
    let mut client = shared.hub.router.describe(connection);
    if client.acc.is_empty() {
        // A rejected client has no account.
        client.acc = GLOBAL_ACCOUNT.to_owned();
    }
    client.name_tag = match connection.account_tag.as_str() {
        "" => client.acc.clone(),
        tag => tag.to_owned(),
    };
    let is_auth_error = connection.reason.is_some_and(CloseReason::is_auth_error);
    // The details of a tenant's client must not reach the global account.
    if is_auth_error && (!connection.was_admitted || connection.account == GLOBAL_ACCOUNT) {
        publish_auth_error(shared, &client, connection);
    }
    let account_subject = format!("$SYS.ACCOUNT.{}.DISCONNECT", client.acc);
    let server_subject = is_auth_error.then(|| subject(shared, "CLIENT.AUTH.ERR"));
    for subject in server_subject.into_iter().chain([account_subject]) {
        if shared.hub.router.has_interest(&shared.system, &subject) {
            let server = statsz::server_info(&shared.sources);
            let message = envelope::client_disconnected(&server, &client, connection, "");
            shared.publish(&shared.system, subject.as_bytes(), &message);
        }
    }
}

/// Publishes an authentication error in the account whose auth callout rejected the client. Without
/// a callout it goes to the global account, which holds clients until they log in.
fn publish_auth_error(shared: &Shared, client: &ClientInfo, connection: &ConnectionSnapshot) {
    const SUBJECT: &str = "$SYS.ACCOUNT.CLIENT.AUTH.ERR";
    let name = match connection.refused_by.as_str() {
        "" => GLOBAL_ACCOUNT,
        service => service,
    };
    let Some(account) = shared.hub.router.existing_account(name) else {
        return;
    };
    if !shared.hub.router.has_interest(&account, SUBJECT) {
        return;
    }
    let client = ClientInfo {
        acc: name.to_owned(),
        ..client.clone()
    };
    let server = statsz::server_info(&shared.sources);
    let reason = &connection.refused_for;
    let message = envelope::client_disconnected(&server, &client, connection, reason);
    shared.publish(&account, SUBJECT.as_bytes(), &message);
}

/// Publishes an account's connection counts.
pub fn publish_account_connections(shared: &Shared, account: &str) {
    let stat = || accountz::account_stat(&shared.sources, account);
    publish_account_stat(shared, account, stat);
}

/// Publishes an account's counts on the current and the legacy subject, where there is interest.
/// The global account is skipped because it belongs to no tenant.
fn publish_account_stat(
    shared: &Shared,
    account: &str,
    stat: impl FnOnce() -> Option<AccountStat>,
) {
    if account == GLOBAL_ACCOUNT {
        return;
    }
    let mut subjects = vec![
        format!("$SYS.SERVER.ACCOUNT.{account}.CONNS"),
        connections_subject(account),
    ];
    subjects.retain(|subject| shared.hub.router.has_interest(&shared.system, subject));
    if subjects.is_empty() {
        return;
    }
    let _in_order = shared.sequence_order.lock();
    if let Some(stat) = stat() {
        let server = statsz::server_info(&shared.sources);
        let message = envelope::account_connections(&server, stat);
        for subject in subjects {
            shared.publish(&shared.system, subject.as_bytes(), &message);
        }
    }
}

/// The subject on which servers publish an account's connection counts.
pub fn connections_subject(account: &str) -> String {
    format!("$SYS.ACCOUNT.{account}.SERVER.CONNS")
}

/// Publishes an event that contains only this server's identity.
pub fn publish_server_event(shared: &Shared, event: &str) {
    let message = envelope::json(&statsz::server_info(&shared.sources));
    shared.publish(&shared.system, subject(shared, event).as_bytes(), &message);
}

/// The subject of one of this server's events.
pub fn subject(shared: &Shared, event: &str) -> String {
    format!(
        "$SYS.SERVER.{}.{event}",
        shared.hub.shared.options().server.server_id
    )
}
