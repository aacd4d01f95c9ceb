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
    pub ack_wait: Option<Duration>,
    pub js_api_timeout: Option<Duration>,
    pub max_ack_pending: Option<u16>,
    pub js_domain: Option<String>,
    pub stream_replicas: Option<u64>,
    pub consumer_memory_storage: bool,
    pub consumer_inactive_threshold: Option<Duration>,
    pub reject_qos2_publish: bool,
    pub downgrade_qos2_subscribe: bool,
    pub wait_for_streams: bool,
    pub limits: MqttLimits,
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
}
