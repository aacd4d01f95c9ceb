//! What one account's session store holds at most, and what it reports.

/// The name of the stream that holds an account's sessions.
pub const STREAM: &str = "$MQTT_state";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Sessions, connected or not.
    pub max_sessions: usize,
    pub max_session_subscriptions: usize,
    /// Messages queued or in flight for one session.
    pub max_queued_messages: usize,
    pub max_queued_bytes: usize,
    pub max_retained_messages: usize,
    /// Memory of all sessions, queued and retained messages. A message counts once, however many sessions wait for it.
    pub max_state_bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            max_sessions: 1_000_000,
            max_session_subscriptions: 50_000,
            max_queued_messages: 100_000,
            max_queued_bytes: 64 << 20,
            max_retained_messages: 100_000,
            max_state_bytes: 512 << 20,
        }
    }
}

/// A store's size, and what it has refused since it started on this server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub sessions: u64,
    pub connected_sessions: u64,
    pub subscriptions: u64,
    /// Counted once for each session that waits for one.
    pub queued_messages: u64,
    pub retained_messages: u64,
    pub state_bytes: u64,
    pub refused_sessions: u64,
    pub refused_subscriptions: u64,
    /// Not acknowledged, because the store was full.
    pub refused_publishes: u64,
    pub refused_retained: u64,
    /// Not queued for a session whose queue was full.
    pub dropped_messages: u64,
    /// Publishes and deliveries that a leafnode link does not permit.
    pub denied_messages: u64,
    pub expired_messages: u64,
    pub expired_sessions: u64,
}
