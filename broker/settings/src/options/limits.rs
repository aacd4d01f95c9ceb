//! What a client may use, and how long the server waits for it.

use std::time::Duration;

use smart_default::SmartDefault;

#[derive(Debug, Clone, PartialEq, SmartDefault)]
pub struct Limits {
    /// Zero refuses every client.
    #[default(65_536)]
    pub max_connections: usize,
    /// Subscriptions of one client; no limit if absent.
    pub max_subscriptions: Option<u64>,
    /// Tokens in the subject of a subscription; no limit if absent.
    pub max_subscription_tokens: Option<u8>,
    /// Longest protocol line, in bytes.
    #[default(4096)]
    pub max_control_line: usize,
    /// Largest header plus payload of one message, in bytes.
    #[default(1024 * 1024)]
    pub max_payload: usize,
    /// Bytes that may wait to be written to one client.
    #[default(64 * 1024 * 1024)]
    pub max_pending: usize,
    /// Closed connections remembered for monitoring.
    #[default(10_000)]
    pub max_closed_clients: usize,
    /// Bytes of a message shown in traces; no limit if absent.
    pub max_traced_message_bytes: Option<usize>,
    #[default(Duration::from_secs(120))]
    pub ping_interval: Duration,
    /// Pings without an answer before a connection is stale.
    #[default(2)]
    pub max_pings_out: u32,
    #[default(Duration::from_secs(10))]
    pub write_deadline: Duration,
    pub write_timeout: WriteTimeout,
    /// Whole length of lame duck mode, grace included.
    #[default(Duration::from_secs(120))]
    pub lame_duck_duration: Duration,
    /// Time between the announcement of lame duck mode and the first closed client.
    #[default(Duration::from_secs(10))]
    pub lame_duck_grace_period: Duration,
}

impl Limits {
    /// The largest payload the protocol can carry, which stands for having no limit.
    pub const NO_PAYLOAD_LIMIT: usize = i32::MAX as usize;

    /// Whether the subject of a subscription has too many tokens.
    pub fn has_excess_tokens(&self, subject: &[u8]) -> bool {
        let max = self.max_subscription_tokens;
        max.is_some_and(|max| subject::tokens(subject).count() > max.into())
    }
}

/// What happens to a connection whose write deadline passes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum WriteTimeout {
    /// Clients are closed, servers are tried again.
    #[default]
    Default,
    Close,
    Retry,
}

impl WriteTimeout {
    /// As monitoring shows it; empty for the default.
    pub fn name(self) -> &'static str {
        match self {
            WriteTimeout::Default => "",
            WriteTimeout::Close => "close",
            WriteTimeout::Retry => "retry",
        }
    }
}

/// How long a link to another server may be silent or stuck. What is absent is as for clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LinkTimeouts {
    pub ping_interval: Option<Duration>,
    pub max_pings_out: Option<u32>,
    pub write_deadline: Option<Duration>,
    pub write_timeout: WriteTimeout,
}
