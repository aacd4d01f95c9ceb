//! Closed connections, for monitoring: their accumulated counters, and snapshots of the most recent ones.

use std::{
    sync::{Arc, atomic::Ordering},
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

    fn count(&mut self, kind: OriginKind) {
        match kind {
            OriginKind::Route => self.routes += 1,
            OriginKind::Leaf => self.leafs += 1,
            OriginKind::Gateway => self.gateways += 1,
            OriginKind::Client | OriginKind::System => self.clients += 1,
        }
    }
}

/// Counters of the whole server since it started.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    pub connections: usize,
    pub total_connections: u64,
    pub routes: usize,
    pub leafnodes: usize,
    pub subscriptions: usize,
    pub in_messages: u64,
    pub in_bytes: u64,
    pub out_messages: u64,
    pub out_bytes: u64,
    pub slow_consumers: ByKind,
    pub stale_connections: ByKind,
    /// How often clients were stalled by slow subscribers.
    pub stalls: u64,
    /// Panics, each of which ended one connection at most.
    pub panics: u64,
}

impl Totals {
    pub(crate) fn add_traffic(&mut self, connection: &Connection) {
        let out = connection.out.lock();
        self.out_messages += out.messages;
        self.out_bytes += out.bytes;
        self.in_messages += connection.in_messages.load(Ordering::Relaxed);
        self.in_bytes += connection.in_bytes.load(Ordering::Relaxed);
        self.stalls += connection.stalls.load(Ordering::Relaxed);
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
        tracing::debug!(
            "{} - Client connection closed: {}",
            protocol_log::name(connection),
            connection.close_reason().name()
        );
        self.closed_totals.lock().total_connections += 1;
        self.record_closed(connection, closed_record);
    }

    /// Adds a client or leafnode to the closed connections.
    pub(crate) fn record_closed(&self, connection: &Connection, closed_record: ClosedRecord) {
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
        self.closed_totals.lock().total_connections += 1;
        self.push_closed(closed(connection, reason, ClosedRecord::default()));
    }

    fn push_closed(&self, snapshot: ConnectionSnapshot) {
        let keep = self.limits().max_closed_clients;
        let pool_bytes = self.router.memory().limit();
        self.closed.lock().push(snapshot, keep, pool_bytes);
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
        let totals = &self.closed_totals;
        totals.lock().add_traffic(connection);
        self.count_forced_close(connection, reason);
        let account = connection.facts.lock().account.clone();
        match reason {
            CloseReason::SlowConsumerPendingBytes | CloseReason::SlowConsumerWriteDeadline => {
                totals.lock().slow_consumers.count(connection.kind);
                if let Some(account) = &account {
                    account.slow_consumers.fetch_add(1, Ordering::Relaxed);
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
            CloseReason::StaleConnection => totals.lock().stale_connections.count(connection.kind),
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
