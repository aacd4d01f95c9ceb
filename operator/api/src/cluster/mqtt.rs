//! The listener for MQTT clients.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::tls::{ONE_OF_TLS_AND_PLAINTEXT, TLS_EXCLUDES_PLAINTEXT};
use super::{ClientTls, Expose};
use crate::{Duration, Quantity};

/// The stream in which Weir keeps an account's MQTT sessions and retained messages.
pub const MQTT_STREAM: &str = "$MQTT_state";
/// Begins the names of that stream and of those that nats-server keeps for MQTT.
pub const MQTT_STREAM_PREFIX: &str = "$MQTT_";
/// Replicas of that stream in a cluster that is large enough.
const DEFAULT_REPLICAS: u16 = 3;

/// The listener for MQTT 3.1.1 and 5.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new(ONE_OF_TLS_AND_PLAINTEXT).message(TLS_EXCLUDES_PLAINTEXT))]
#[serde(rename_all = "camelCase")]
pub struct MqttListener {
    /// TLS for MQTT connections. Default: `managed: true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<ClientTls>,
    /// Serve without TLS, on port 1883, so that the network can read messages and passwords.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plaintext: bool,
    /// Exposes the Service `CLUSTER-mqtt` outside Kubernetes. MQTT advertises no addresses, so `advertise` only adds a
    /// name to an issued certificate. Default: in-cluster access only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expose: Option<Expose>,
    /// How long a QoS 1 or 2 delivery to an MQTT 3.1.1 client may stay unacknowledged before it is sent again. Default:
    /// 30s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ack_wait: Option<Duration>,
    /// Maximum number of unacknowledged QoS 1 and 2 deliveries per connection. Default: 1024.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub max_ack_pending: Option<u32>,
    /// Longest time for which a session outlives its connection (`consumer_inactive_threshold`). Default: as the client
    /// asks, which for a persistent MQTT 3.1.1 session is forever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_session_expiry: Option<Duration>,
    /// Replicas of each account's stream `$MQTT_state`. An existing stream gains replicas, but loses none. Default: 3, or the
    /// number of brokers if that is lower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 5))]
    pub stream_replicas: Option<u16>,
    /// The JetStream domain that stores the sessions, such as that of a hub. Default: this cluster stores them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), regex(pattern = r"^[-_A-Za-z0-9]+$"))]
    pub js_domain: Option<String>,
    /// Disconnect clients that publish with QoS 2.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reject_qos2_publish: bool,
    /// Grant QoS 1 to subscriptions that ask for QoS 2.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub downgrade_qos2_subscribe: bool,
    /// Makes brokers before 0.5.0 send PUBACK and PUBREC only when the stream that captures the message has committed it.
    /// Later brokers always do. Default: `status.mqttWaitsByDefault`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_for_streams: Option<bool>,
    /// Limits on sessions and their backlogs. They apply to each account separately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<MqttLimits>,
}

/// What one account's session store holds at most.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MqttLimits {
    /// Maximum number of sessions, connected or not. Default: 10000000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_sessions: Option<u32>,
    /// Maximum number of subscriptions per session. Default: 50000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_session_subscriptions: Option<u32>,
    /// Maximum number of messages queued or in flight for one session. It applies only below feature level 6. Default:
    /// 100000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_queued_messages: Option<u32>,
    /// Maximum size of the messages queued or in flight for one session. It applies only below feature level 6. Default:
    /// 64Mi.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_queued_bytes: Option<Quantity>,
    /// Maximum number of retained messages. It applies only below feature level 6. Default: 100000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_retained_messages: Option<u32>,
    /// Maximum memory for an account's sessions and subscriptions. Below feature level 6, queued and retained messages count
    /// too. Allow for it in `resources`. Default: 512Mi.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_state_bytes: Option<Quantity>,
    /// Storage of an account's session store at which publishes that would add to a backlog are refused. It needs brokers
    /// of 0.5.0 or later. Default: half of the file storage that the account may use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_backlog_bytes: Option<Quantity>,
    /// While `maxBacklogBytes` is reached, sessions that have been disconnected for longer than this end, and their backlogs
    /// are deleted. It needs brokers of 0.5.0 or later. Default: 30d.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_absence: Option<Duration>,
}

impl MqttListener {
    /// Statements for the broker's `mqtt` block, except for the address and TLS, in a cluster of this size and domain.
    pub fn statements(&self, brokers: u16, domain: Option<&str>) -> Vec<String> {
        // Brokers would go by those that have joined, which may be fewer while a cluster bootstraps.
        let replicas = self
            .local_replicas(brokers, domain)
            .or(self.stream_replicas);
        let limits = self.limits.clone().unwrap_or_default();
        let bytes = |size: Option<Quantity>| json!(size.map(Quantity::bytes));
        // The configuration language has no unit for days.
        let time = |time: Option<Duration>| json!(time.map(|it| format!("{}ns", it.as_nanos())));
        let flag = |is_set: bool| json!(is_set.then_some(true));
        let options: [(&str, Value); 16] = [
            ("ack_wait", time(self.ack_wait)),
            ("max_ack_pending", json!(self.max_ack_pending)),
            ("consumer_inactive_threshold", time(self.max_session_expiry)),
            ("stream_replicas", json!(replicas)),
            ("js_domain", json!(self.js_domain)),
            ("reject_qos2_publish", flag(self.reject_qos2_publish)),
            (
                "downgrade_qos2_subscribe",
                flag(self.downgrade_qos2_subscribe),
            ),
            (
                "wait_for_streams",
                flag(self.wait_for_streams == Some(true)),
            ),
            ("max_sessions", json!(limits.max_sessions)),
            (
                "max_session_subscriptions",
                json!(limits.max_session_subscriptions),
            ),
            ("max_queued_messages", json!(limits.max_queued_messages)),
            ("max_queued_bytes", bytes(limits.max_queued_bytes)),
            ("max_retained_messages", json!(limits.max_retained_messages)),
            ("max_state_bytes", bytes(limits.max_state_bytes)),
            ("max_backlog_bytes", bytes(limits.max_backlog_bytes)),
            ("max_absence", time(limits.max_absence)),
        ];
        let set = options.iter().filter(|(_, value)| !value.is_null());
        set.map(|(key, value)| format!("{key}: {value}")).collect()
    }

    /// Replicas of a new session stream in a cluster of this size and domain; `None` if another domain stores it.
    pub fn local_replicas(&self, brokers: u16, domain: Option<&str>) -> Option<u16> {
        let is_local = self.js_domain.is_none() || self.js_domain.as_deref() == domain;
        is_local.then(|| {
            self.stream_replicas
                .unwrap_or(brokers.min(DEFAULT_REPLICAS))
        })
    }
}
