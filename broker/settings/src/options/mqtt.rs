//! `mqtt`.

use std::time::Duration;

use super::{ListenerAuthorization, Port, Tls};

/// The listener for MQTT clients. Absent values have their defaults.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Mqtt {
    pub host: Option<String>,
    /// Without one, MQTT is not served over WebSocket either.
    pub port: Option<Port>,
    pub tls: Option<Tls>,
    pub authorization: ListenerAuthorization,
    pub no_auth_user: Option<String>,
    /// Time after which an unacknowledged message is sent again to an MQTT 3.1.1 client.
    pub ack_wait: Option<Duration>,
    /// How long a CONNECT waits for the session store.
    pub js_api_timeout: Option<Duration>,
    /// Unacknowledged QoS 1 and 2 messages of one session.
    pub max_ack_pending: Option<u16>,
    /// The domain that holds the sessions of accounts without a `default_js_domain`.
    pub js_domain: Option<String>,
    /// The replicas to which a session store grows; up to three if absent.
    pub stream_replicas: Option<u64>,
    pub consumer_memory_storage: bool,
    pub consumer_inactive_threshold: Option<Duration>,
    pub reject_qos2_publish: bool,
    pub downgrade_qos2_subscribe: bool,
    /// Has no effect: PUBACK and PUBREC always wait for the stream that captures the message.
    pub wait_for_streams: bool,
    pub limits: MqttLimits,
}

impl Mqtt {
    /// The host that the listener binds to.
    pub fn host(&self) -> &str {
        self.host.as_deref().unwrap_or(super::ALL_INTERFACES)
    }

    pub fn ack_wait(&self) -> Duration {
        self.ack_wait.unwrap_or(Duration::from_secs(30))
    }

    pub fn js_api_timeout(&self) -> Duration {
        self.js_api_timeout.unwrap_or(Duration::from_secs(5))
    }

    pub fn max_ack_pending(&self) -> u16 {
        self.max_ack_pending.unwrap_or(1024)
    }
}

/// Limits of each account's session store. They apply on the server that leads it, with or without a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct MqttLimits {
    pub max_sessions: Option<usize>,
    pub max_session_subscriptions: Option<usize>,
    pub max_queued_messages: Option<usize>,
    pub max_queued_bytes: Option<usize>,
    pub max_retained_messages: Option<usize>,
    pub max_state_bytes: Option<usize>,
    pub max_backlog_bytes: Option<usize>,
    pub max_absence: Option<Duration>,
}
