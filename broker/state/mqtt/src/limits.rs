//! What one account's session store holds at most, and what it reports.

pub use wire::mqtt::STREAM;

/// Its replicas, unless they are configured or the cluster has fewer servers.
pub const DEFAULT_REPLICAS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Sessions, connected or not.
    pub max_sessions: usize,
    pub max_session_subscriptions: usize,
    /// Messages queued or in flight for one session. This and the next two apply only below feature level 6.
    pub max_queued_messages: usize,
    pub max_queued_bytes: usize,
    pub max_retained_messages: usize,
    /// The memory of the store. From feature level 6 on, messages are on disk and do not count.
    pub max_state_bytes: usize,
    /// The store's share of the account's storage. `None` is half of what the account may use.
    pub max_backlog_bytes: Option<u64>,
    /// While that share is full, sessions end that have been absent for longer.
    pub max_absence_ms: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            max_sessions: 10_000_000,
            max_session_subscriptions: 50_000,
            max_queued_messages: 100_000,
            max_queued_bytes: 64 << 20,
            max_retained_messages: 100_000,
            max_state_bytes: 512 << 20,
            max_backlog_bytes: None,
            max_absence_ms: 30 * 24 * 3600 * 1000,
        }
    }
}

/// A store's size, and what it has refused since it started on this server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub sessions: u64,
    pub connected_sessions: u64,
    pub subscriptions: u64,
    /// From feature level 6 on, a message counts once however many sessions wait for it.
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
    /// The storage that the store occupies, and its share. Both are 0 below feature level 6.
    pub backlog_bytes: u64,
    pub backlog_limit_bytes: u64,
    /// Absent sessions that ended because the share was full.
    pub evicted_sessions: u64,
    /// Deliveries that were kept back for lack of a permission.
    pub withheld_messages: u64,
}
