//! Connections that an account with JetStream gets beyond its limit, outside its namespace's quota. Pure.

use identity::jwt::OperatorLimits;

/// One for the operator, and one for a backup or restore.
const CONNECTIONS: i64 = 2;

fn reserve(limits: &OperatorLimits) -> i64 {
    let has_jetstream = limits.jetstream.is_enabled() || !limits.tiered_limits.is_empty();
    match has_jetstream && limits.conn >= 0 {
        true => CONNECTIONS,
        false => 0,
    }
}

/// Turns the connection limit for clients into the one that brokers enforce.
pub(crate) fn add(limits: &mut OperatorLimits) {
    limits.conn = limits.conn.saturating_add(reserve(limits));
}

/// The connection limit for clients: the inverse of [`add`].
pub(super) fn without(limits: &OperatorLimits) -> i64 {
    limits.conn - reserve(limits).min(limits.conn.max(0))
}
