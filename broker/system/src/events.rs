//! What the server tells about itself and its clients unasked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hub::{ClientEvent, ClientInfo, ConnectionSnapshot, FinishedTrace, Publish};
use identity::authenticator::GLOBAL_ACCOUNT;
use monitor::accountz::{self, AccountStat};
use monitor::statsz;
use pki::ocsp::clients::{Registry, Rejection};
use tokio::sync::mpsc;
use wire::CloseReason;

use super::{Shared, encoding, envelope};

/// Pauses between two reports of the server's numbers. The first ones come soon after each other.
const STATISTICS_PAUSE_MIN: Duration = Duration::from_millis(250);
const STATISTICS_PAUSE_MAX: Duration = Duration::from_secs(10);
/// How often every account's connections are told although none came or went.
const CONNECTIONS_INTERVAL: Duration = Duration::from_secs(30);
/// Comings and goings that wait to be told; more are not told at all.
const MAX_CHANGES: usize = 4096;
/// Traced messages that wait to be told of; of more nothing is told.
const MAX_TRACES: usize = 4096;

/// Sends the server's numbers regularly, while somebody listens.
pub async fn tell_statistics(shared: Arc<Shared>) {
    let mut pause = STATISTICS_PAUSE_MIN;
    loop {
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(STATISTICS_PAUSE_MAX);
        heartbeat(&shared);
    }
}

/// Sends the server's numbers once, if somebody listens.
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
fn tell_leafnodes(shared: &Shared, ids: &BTreeSet<u64>) {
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

/// Tells who comes and goes.
pub async fn tell_changes(shared: Arc<Shared>) {
    let (sender, mut waiting) = mpsc::channel(MAX_CHANGES);
    shared.hub.shared.on_client_change(Arc::new(move |change| {
        // Clients do not wait for those who watch them.
        if sender.try_send(change).is_err() {
            tracing::debug!("client connect or disconnect event dropped: queue is full");
        }
    }));
    let mut changes = Vec::new();
    while waiting.recv_many(&mut changes, MAX_CHANGES).await > 0 {
        let last = last_of_accounts(&changes);
        let leafnodes = new_leafnodes(&changes);
        for (at, change) in changes.drain(..).enumerate() {
            let account = &change.connection().account;
            let has_new_numbers = last.get(account) == Some(&at);
            match &change {
                ClientEvent::Connected(connection) => {
                    if has_new_numbers {
                        tell_account(&shared, account);
                    }
                    tell_connected(&shared, connection);
                }
                ClientEvent::Disconnected(connection) => {
                    tell_disconnected(&shared, connection);
                    if has_new_numbers {
                        tell_account(&shared, account);
                    }
                }
            }
        }
        tell_leafnodes(&shared, &leafnodes);
    }
}

fn new_leafnodes(changes: &[ClientEvent]) -> BTreeSet<u64> {
    let leafnode = |change: &ClientEvent| match change {
        ClientEvent::Connected(connection) if connection.is_leaf => Some(connection.cid),
        _ => None,
    };
    changes.iter().filter_map(leafnode).collect()
}

/// The last of the changes that concern each account, with which its numbers are told once for all that waited. Who
/// was not let in did not count.
fn last_of_accounts(changes: &[ClientEvent]) -> BTreeMap<String, usize> {
    let connections = changes.iter().map(ClientEvent::connection).enumerate();
    connections
        .filter(|(_, connection)| connection.was_admitted)
        .map(|(at, connection)| (connection.account.clone(), at))
        .collect()
}

/// Tells which certificates are refused because their authorities say so.
pub fn tell_of_certificates(shared: &Arc<Shared>, known: &Registry) {
    let (sender, mut refusals) = mpsc::channel(MAX_CHANGES);
    known.on_rejection(Arc::new(move |refused| {
        // Handshakes do not wait for those who watch them.
        if sender.try_send(refused).is_err() {
            tracing::debug!("OCSP peer reject event dropped: queue is full");
        }
    }));
    let shared = Arc::downgrade(shared);
    tokio::spawn(async move {
        while let Some(refused) = refusals.recv().await {
            let Some(shared) = shared.upgrade() else {
                return;
            };
            let event = match refused {
                Rejection::Client { .. } => "OCSP.PEER.CONN.REJECT",
                Rejection::Link { .. } => "OCSP.PEER.LINK.INVALID",
            };
            let server = statsz::server_info(&shared.sources);
            let message = envelope::refused_certificate(&server, &refused);
            let subject = subject(&shared, event);
            shared.publish(&shared.system, subject.as_bytes(), &message);
        }
    });
}

/// Tells what becomes of messages that are followed.
pub async fn tell_traces(shared: Arc<Shared>) {
    let (sender, mut reports) = mpsc::channel(MAX_TRACES);
    shared.hub.router.on_trace(Arc::new(move |told| {
        // Publishers do not wait for those who watch them.
        if sender.try_send(told).is_err() {
            tracing::debug!("message trace event dropped: queue is full");
        }
    }));
    while let Some(FinishedTrace {
        account,
        subject,
        report,
    }) = reports.recv().await
    {
        let server = statsz::server_info(&shared.sources);
        let message = envelope::followed(&server, &report);
        let (headers, payload) = encoding::encoded(message, report.header(encoding::ACCEPTS));
        let publish = Publish {
            subject: &subject,
            headers: &headers,
            payload: &payload,
            ..Publish::default()
        };
        shared.hub.router.publish(&account, &publish);
    }
}

/// Tells how many connections the accounts have, for those who missed a change.
pub async fn tell_connections(shared: Arc<Shared>) {
    let mut ticks = tokio::time::interval(CONNECTIONS_INTERVAL);
    ticks.tick().await;
    loop {
        ticks.tick().await;
        for account in shared.hub.account_snapshots() {
            if account.connections + account.leafnodes > 0 {
                let name = account.name.clone();
                tell_numbers(&shared, &name, || Some(account.into()));
            }
        }
    }
}

fn tell_connected(shared: &Shared, connection: &ConnectionSnapshot) {
    let mut client = shared.hub.router.describe(connection);
    client.name_tag.clone_from(&connection.account_tag);
    let subject = format!("$SYS.ACCOUNT.{}.CONNECT", connection.account);
    if shared.hub.router.has_interest(&shared.system, &subject) {
        let server = statsz::server_info(&shared.sources);
        let message = envelope::client_connected(&server, &client);
        shared.publish(&shared.system, subject.as_bytes(), &message);
    }
}

fn tell_disconnected(shared: &Shared, connection: &ConnectionSnapshot) {
    let mut client = shared.hub.router.describe(connection);
    if client.acc.is_empty() {
        // Who is refused belongs nowhere.
        client.acc = GLOBAL_ACCOUNT.to_owned();
    }
    client.name_tag = match connection.account_tag.as_str() {
        "" => client.acc.clone(),
        tag => tag.to_owned(),
    };
    if connection.reason == Some(CloseReason::AuthenticationFailure) {
        tell_refused(shared, &client, connection);
    }
    let of_account = format!("$SYS.ACCOUNT.{}.DISCONNECT", client.acc);
    let refused = matches!(
        connection.reason,
        Some(CloseReason::AuthenticationFailure | CloseReason::AuthenticationTimeout)
    );
    let of_server = refused.then(|| subject(shared, "CLIENT.AUTH.ERR"));
    for subject in of_server.into_iter().chain([of_account]) {
        if shared.hub.router.has_interest(&shared.system, &subject) {
            let server = statsz::server_info(&shared.sources);
            let message = envelope::client_disconnected(&server, &client, connection, "");
            shared.publish(&shared.system, subject.as_bytes(), &message);
        }
    }
}

/// Tells the account whose service refused a client; without a service, the one that everybody
/// is in who has not logged in yet.
fn tell_refused(shared: &Shared, client: &ClientInfo, connection: &ConnectionSnapshot) {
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

/// Tells how many connections an account has.
pub fn tell_account(shared: &Shared, account: &str) {
    let stat = || accountz::account_stat(&shared.sources, account);
    tell_numbers(shared, account, stat);
}

/// Tells an account's numbers to those who listen, under the present subject or the older one. The global
/// account is nobody's.
fn tell_numbers(shared: &Shared, account: &str, stat: impl FnOnce() -> Option<AccountStat>) {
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

/// Where servers tell how many connections an account has.
pub fn connections_subject(account: &str) -> String {
    format!("$SYS.ACCOUNT.{account}.SERVER.CONNS")
}

/// Sends an event that says nothing but who sends it.
pub fn tell(shared: &Shared, event: &str) {
    let message = envelope::server(&statsz::server_info(&shared.sources));
    shared.publish(&shared.system, subject(shared, event).as_bytes(), &message);
}

/// Where this server tells its events.
pub fn subject(shared: &Shared, event: &str) -> String {
    format!(
        "$SYS.SERVER.{}.{event}",
        shared.hub.shared.options().server.server_id
    )
}
