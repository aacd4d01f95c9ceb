//! Memory that the connections of all accounts share.

use std::sync::Arc;

use budget::Budget;

use crate::outbound::Pools;

/// An idle client: its task, session and socket.
pub(crate) const CONNECTION_BYTES: u64 = 2048;
/// A subscription and its entry in the index, and each level of the index that it may add.
const SUBSCRIPTION_BYTES: usize = 256;
const WILDCARD_TOKEN_BYTES: usize = 128;
/// The ratio of the budgets for sessions and for match caches.
const SESSION_BYTES_PER_MATCH_BYTE: u64 = 8;

#[derive(Clone)]
pub struct Memory {
    /// Connections and subscriptions.
    pub sessions: Arc<Budget>,
    /// The match caches of publishers. They have a budget of their own, so that they displace no connection.
    pub matches: Arc<Budget>,
    /// Operations that are still arriving, or wait to be processed.
    pub inbound: Arc<Budget>,
    /// Bytes that have not been sent yet.
    pub outbound: Arc<Pools>,
}

impl Memory {
    pub fn new(session_bytes: u64, inbound_bytes: u64, outbound_bytes: u64) -> Memory {
        Memory {
            sessions: Budget::new(session_bytes),
            matches: Budget::new(session_bytes / SESSION_BYTES_PER_MATCH_BYTE),
            inbound: Budget::new(inbound_bytes),
            outbound: Pools::new(outbound_bytes),
        }
    }
}

impl Default for Memory {
    fn default() -> Memory {
        Memory::new(u64::MAX, u64::MAX, u64::MAX)
    }
}

/// The estimated memory of a subscription whose queue and sid together are `other_bytes` long.
pub(crate) fn subscription_bytes(filter: &[u8], other_bytes: usize) -> u64 {
    let text = filter.len() + other_bytes;
    let levels = match subject::is_literal(filter) {
        true => 0,
        false => subject::tokens(filter).count(),
    };
    (SUBSCRIPTION_BYTES + 2 * text + levels * WILDCARD_TOKEN_BYTES) as u64
}
