//! The MQTT listener and its sessions.

use std::{collections::BTreeMap, time::Duration};

use super::TlsOptions;

/// The MQTT listener and its sessions.
#[derive(Clone)]
pub struct MqttOptions {
    /// Over WebSocket, that listener's TLS applies instead.
    pub tls: Option<TlsOptions>,
    /// Time for CONNECT; overrides the timeout of other clients.
    pub auth_timeout: Option<Duration>,
    /// Time after which an unacknowledged message is sent again to an MQTT 3.1.1 client.
    pub ack_wait: Duration,
    /// Unacknowledged QoS 1 and 2 messages of one session.
    pub max_ack_pending: u16,
    pub max_session_expiry: Option<Duration>,
    pub reject_qos2_publish: bool,
    pub downgrade_qos2_subscribe: bool,
    /// PUBACK and PUBREC wait for the stream that captures the message.
    pub wait_for_streams: bool,
    /// Replicas of a new session store; 0 = up to three.
    pub replicas: usize,
    /// How long a CONNECT waits for the session store.
    pub api_timeout: Duration,
    /// This server's JetStream domain, even if its JetStream is off; empty for none.
    pub own_domain: String,
    /// The domain that holds the sessions of accounts without an entry in `account_domains`.
    pub domain: Option<String>,
    pub account_domains: BTreeMap<String, String>,
}

impl Default for MqttOptions {
    fn default() -> MqttOptions {
        MqttOptions {
            tls: None,
            auth_timeout: None,
            ack_wait: Duration::from_secs(30),
            max_ack_pending: 1024,
            max_session_expiry: None,
            reject_qos2_publish: false,
            downgrade_qos2_subscribe: false,
            wait_for_streams: false,
            replicas: 0,
            api_timeout: Duration::from_secs(5),
            own_domain: String::new(),
            domain: None,
            account_domains: BTreeMap::new(),
        }
    }
}
