//! Closed connections, for monitoring: their accumulated counters, and snapshots of the most recent ones.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::SystemTime,
};

use budget::Reason;
use routing::{connection::Connection, delivery::OriginKind, protocol_log};
use wire::CloseReason;

use super::{ClientEvent, Shared};
use routing::snapshot::{ClosedRecord, ConnectionSnapshot, snapshot};

/// A count for each kind of connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct ByKind {
    pub clients: u64,
    pub routes: u64,
    pub gateways: u64,
    pub leafs: u64,
}

impl ByKind {
    pub fn total(self) -> u64 {
        self.clients + self.routes + self.leafs + self.gateways
    }
}

/// The accumulated counters of closed connections.
#[derive(Default)]
pub(crate) struct ClosedTotals {
    pub connections: AtomicU64,
    pub in_messages: AtomicU64,
    pub in_bytes: AtomicU64,
    pub out_messages: AtomicU64,
    pub out_bytes: AtomicU64,
    pub stalls: AtomicU64,
    pub slow_consumers: KindCounters,
    pub stale_connections: KindCounters,
}

#[derive(Default)]
pub(crate) struct KindCounters {
    clients: AtomicU64,
    routes: AtomicU64,
    leafs: AtomicU64,
    gateways: AtomicU64,
}

impl KindCounters {
    fn count(&self, kind: OriginKind) {
        let counter = match kind {
            OriginKind::Route => &self.routes,
            OriginKind::Leaf => &self.leafs,
            OriginKind::Gateway => &self.gateways,
            OriginKind::Client | OriginKind::System => &self.clients,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub fn load(&self) -> ByKind {
        ByKind {
            clients: self.clients.load(Ordering::Relaxed),
            routes: self.routes.load(Ordering::Relaxed),
            leafs: self.leafs.load(Ordering::Relaxed),
            gateways: self.gateways.load(Ordering::Relaxed),
        }
    }
}

/// Port probes, which close without a CONNECT, cause no event.
fn has_disconnect_event(connection: &Connection) -> bool {
    use CloseReason::{ClientClosed, ReadError, WriteError};
    !matches!(
        connection.close_reason(),
        ClientClosed | ReadError | WriteError
    ) || connection.facts.lock().introduced
}

impl Shared {
    /// The last closed connections, oldest first.
    pub fn closed_connections(&self) -> Vec<ConnectionSnapshot> {
        self.closed.lock().iter().cloned().collect()
    }

    pub fn closed_connection(&self, cid: u64) -> Option<ConnectionSnapshot> {
        self.closed.lock().iter().rfind(|it| it.cid == cid).cloned()
    }

    /// Moves a client from the live connections to the closed ones.
    pub(crate) fn record_closed_client(
        &self,
        connection: &Arc<Connection>,
        closed_record: ClosedRecord,
    ) {
        if self.router.clients.lock().remove(&connection.id).is_none() {
            return;
        }
        let reason = connection.close_reason();
        let snapshot = closed(connection, reason, closed_record);
        tracing::debug!(
            "{} - Client connection closed: {}",
            protocol_log::name(connection),
            reason.name()
        );
        if has_disconnect_event(connection) {
            self.notify_watcher(|| ClientEvent::Disconnected(snapshot.clone()));
        }
        self.add_to_totals(connection, reason);
        self.record_closed(snapshot);
    }

    /// Adds a leafnode to the closed connections.
    pub(crate) fn record_closed_leaf(&self, connection: &Connection, closed_record: ClosedRecord) {
        let reason = connection.close_reason();
        let snapshot = closed(connection, reason, closed_record);
        if has_disconnect_event(connection) {
            self.notify_watcher(|| ClientEvent::Disconnected(snapshot.clone()));
        }
        self.add_to_totals(connection, reason);
        self.push_closed(snapshot);
    }

    /// Records a client that closed before anything but its address was known.
    pub(crate) fn record_unregistered(&self, connection: &Connection, reason: CloseReason) {
        self.count_forced_close(connection, reason);
        self.record_closed(closed(connection, reason, ClosedRecord::default()));
    }

    fn record_closed(&self, snapshot: ConnectionSnapshot) {
        self.closed_totals
            .connections
            .fetch_add(1, Ordering::Relaxed);
        self.push_closed(snapshot);
    }

    fn push_closed(&self, snapshot: ConnectionSnapshot) {
        let keep = self.limits().max_closed_clients;
        let mut closed = self.closed.lock();
        closed.push_back(snapshot);
        while closed.len() > keep {
            closed.pop_front();
        }
    }

    /// Counts a connection that was closed because of a limit. One that its account refused is skipped, because the
    /// account has counted it.
    fn count_forced_close(&self, connection: &Connection, reason: CloseReason) {
        let facts = connection.facts.lock();
        let (account, was_admitted) = (facts.account.clone(), facts.was_admitted);
        drop(facts);
        let limit = match reason {
            _ if connection.out.lock().lacked_memory => Reason::QueueMemory,
            CloseReason::SlowConsumerPendingBytes => Reason::MaxPending,
            CloseReason::SlowConsumerWriteDeadline => Reason::WriteDeadline,
            CloseReason::StaleConnection => Reason::StaleConnection,
            CloseReason::MaxPayloadExceeded => Reason::MaxPayload,
            CloseReason::MaxControlLineExceeded => Reason::MaxControlLine,
            CloseReason::MaxConnectionsExceeded => Reason::MaxConnections,
            CloseReason::MaxAccountConnectionsExceeded if was_admitted => {
                Reason::AccountConnections
            }
            _ => return,
        };
        let share = account.as_ref().map_or(&self.server_share, |it| it.share());
        share.refuse(limit, 1);
    }

    /// Adds the counters of a closing connection to the totals.
    pub(crate) fn add_to_totals(&self, connection: &Connection, reason: CloseReason) {
        let add = |counter: &AtomicU64, value: u64| {
            counter.fetch_add(value, Ordering::Relaxed);
        };
        let totals = &self.closed_totals;
        let (messages, bytes) = {
            let out = connection.out.lock();
            (out.messages, out.bytes)
        };
        add(&totals.out_messages, messages);
        add(&totals.out_bytes, bytes);
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        add(&totals.in_messages, load(&connection.in_messages));
        add(&totals.in_bytes, load(&connection.in_bytes));
        add(&totals.stalls, load(&connection.stalls));
        self.count_forced_close(connection, reason);
        let account = connection.facts.lock().account.clone();
        match reason {
            CloseReason::SlowConsumerPendingBytes | CloseReason::SlowConsumerWriteDeadline => {
                totals.slow_consumers.count(connection.kind);
                if let Some(account) = &account {
                    add(&account.slow_consumers, 1);
                }
                let cause = match reason {
                    CloseReason::SlowConsumerPendingBytes => {
                        match connection.out.lock().lacked_memory {
                            true => "server memory limit for pending outbound messages exceeded"
                                .to_owned(),
                            false => format!("MaxPending of {} Exceeded", connection.max_pending),
                        }
                    }
                    _ => "WriteDeadline exceeded".to_owned(),
                };
                let label = protocol_log::name(connection);
                tracing::info!("{label} - Slow Consumer Detected: {cause}");
            }
            CloseReason::StaleConnection => totals.stale_connections.count(connection.kind),
            _ => {}
        }
        // Remaining references to the connection must not keep the account alive.
        connection.set_account(&mut connection.facts.lock(), None);
    }
}

fn closed(
    connection: &Connection,
    reason: CloseReason,
    closed_record: ClosedRecord,
) -> ConnectionSnapshot {
    ConnectionSnapshot {
        stop: Some(SystemTime::now()),
        reason: Some(reason),
        pending_bytes: 0,
        subscriptions: closed_record.count,
        closed_record: Some(Arc::new(closed_record)),
        ..snapshot(connection)
    }
}
