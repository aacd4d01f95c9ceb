//! Events the server publishes about JetStream.

use serde::Serialize;

use super::PeerInfo;
use super::stream::StreamState;
use crate::timestamp::Timestamp;

/// One event: its subject, and its fields after `type`, `id` and `timestamp`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Advisory {
    StreamAction(StreamAction),
    ConsumerAction(ConsumerAction),
    ConsumerPause(ConsumerPause),
    MaxDeliveries(Delivery),
    Nak(Delivery),
    Terminated(Delivery),
    AckMetric(Delivery),
    LeaderElected(Leader),
    QuorumLost(Leader),
    Pinned(Pin),
    Unpinned(Pin),
    BatchAbandoned(BatchAbandoned),
    DomainLeaderElected(DomainLeader),
    ServerRemoved(ServerEvent),
    ServerOutOfStorage(ServerEvent),
    SnapshotCreate(SnapshotCreate),
    SnapshotComplete(SnapshotComplete),
    RestoreCreate(RestoreCreate),
    RestoreComplete(RestoreComplete),
    ApiAudit(ApiAudit),
    ApiLimitReached(ApiLimitReached),
    MqttSessionEvicted(MqttSessionEvicted),
    MqttWithheldDropped(MqttWithheldDropped),
}

/// The change that a stream or consumer advisory reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ActionKind {
    Create,
    Delete,
    Modify,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StreamAction {
    pub stream: String,
    pub action: ActionKind,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ConsumerAction {
    pub stream: String,
    pub consumer: String,
    pub action: ActionKind,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ConsumerPause {
    pub stream: String,
    pub consumer: String,
    pub paused: bool,
    pub pause_until: Timestamp,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
}

/// An event of one delivered message. Fields that an event does not have are `None` or empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Delivery {
    pub stream: String,
    pub consumer: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumer_seq: Option<u64>,
    pub stream_seq: u64,
    /// Nanoseconds from delivery to acknowledgement.
    #[serde(rename = "ack_time", skip_serializing_if = "Option::is_none")]
    pub ack_time_ns: Option<i64>,
    pub deliveries: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
}

/// Reports that a stream or consumer has elected a leader or lost its quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Leader {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub account: String,
    pub stream: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub consumer: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub leader: String,
    pub replicas: Vec<PeerInfo>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
}

/// Reports the new leader of the meta group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct DomainLeader {
    /// The leader's ID in the group.
    pub leader: String,
    pub replicas: Vec<PeerInfo>,
    pub cluster: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
}

/// Reports that a server was removed from the cluster or has run out of storage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ServerEvent {
    pub server: String,
    pub server_id: String,
    /// The stream that ran out of storage.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stream: String,
    pub cluster: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
}

/// A priority group whose pinned client changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Pin {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub account: String,
    pub stream: String,
    pub consumer: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
    pub group: String,
    /// The client pinned now.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub pinned_id: String,
    /// Why the pin was lost: `admin` or `timeout`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// An atomic batch that will not be stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BatchAbandoned {
    /// Sent only to the system account.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub account: String,
    pub stream: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
    /// The batch ID that the publisher chose.
    pub batch: String,
    /// `timeout`, `large` or `incomplete`.
    pub reason: String,
}

/// Reports that the transfer of a stream's backup has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SnapshotCreate {
    pub stream: String,
    pub state: StreamState,
    /// The requesting client, in the server's format for client info.
    pub client: serde_json::Value,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
}

/// Reports that the transfer of a stream's backup has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SnapshotComplete {
    pub stream: String,
    pub start: Timestamp,
    pub end: Timestamp,
    pub client: serde_json::Value,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
    /// The reason why the transfer ended early; empty if it is complete.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
}

/// Reports that the restore of a stream has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RestoreCreate {
    pub stream: String,
    pub client: serde_json::Value,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
}

/// Reports that the restore of a stream has finished or failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RestoreComplete {
    pub stream: String,
    pub start: Timestamp,
    pub end: Timestamp,
    /// Bytes of the backup that were received.
    pub bytes: u64,
    pub client: serde_json::Value,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
}

/// A request of the API and its response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ApiAudit {
    pub server: String,
    /// The requesting client, in the server's format for client info.
    pub client: serde_json::Value,
    pub subject: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub request: String,
    pub response: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
}

/// Requests were dropped because too many were queued.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ApiLimitReached {
    pub server: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain: String,
    pub dropped: u64,
}

/// An absent MQTT session ended because its store's share of the storage was full.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MqttSessionEvicted {
    pub client_id: String,
    pub disconnected: Timestamp,
}

/// An MQTT session or group lost the messages that it has long been denied, because its store's share was full.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MqttWithheldDropped {
    pub client_id: String,
}

const PREFIX: &str = "$JS.EVENT.ADVISORY";

impl Advisory {
    /// The schema of the event.
    pub fn kind(&self) -> &'static str {
        match self {
            Advisory::StreamAction(_) => "io.nats.jetstream.advisory.v1.stream_action",
            Advisory::ConsumerAction(_) => "io.nats.jetstream.advisory.v1.consumer_action",
            Advisory::ConsumerPause(_) => "io.nats.jetstream.advisory.v1.consumer_pause",
            Advisory::MaxDeliveries(_) => "io.nats.jetstream.advisory.v1.max_deliver",
            Advisory::Nak(_) => "io.nats.jetstream.advisory.v1.nak",
            Advisory::Terminated(_) => "io.nats.jetstream.advisory.v1.terminated",
            Advisory::AckMetric(_) => "io.nats.jetstream.metric.v1.consumer_ack",
            Advisory::LeaderElected(leader) if leader.consumer.is_empty() => {
                "io.nats.jetstream.advisory.v1.stream_leader_elected"
            }
            Advisory::LeaderElected(_) => "io.nats.jetstream.advisory.v1.consumer_leader_elected",
            Advisory::QuorumLost(leader) if leader.consumer.is_empty() => {
                "io.nats.jetstream.advisory.v1.stream_quorum_lost"
            }
            Advisory::QuorumLost(_) => "io.nats.jetstream.advisory.v1.consumer_quorum_lost",
            Advisory::Pinned(_) => "io.nats.jetstream.advisory.v1.consumer_group_pinned",
            Advisory::Unpinned(_) => "io.nats.jetstream.advisory.v1.consumer_group_unpinned",
            Advisory::BatchAbandoned(_) => "io.nats.jetstream.advisory.v1.stream_batch_abandoned",
            Advisory::DomainLeaderElected(_) => {
                "io.nats.jetstream.advisory.v1.domain_leader_elected"
            }
            Advisory::ServerRemoved(_) => "io.nats.jetstream.advisory.v1.server_removed",
            Advisory::ServerOutOfStorage(_) => "io.nats.jetstream.advisory.v1.server_out_of_space",
            Advisory::SnapshotCreate(_) => "io.nats.jetstream.advisory.v1.snapshot_create",
            Advisory::SnapshotComplete(_) => "io.nats.jetstream.advisory.v1.snapshot_complete",
            Advisory::RestoreCreate(_) => "io.nats.jetstream.advisory.v1.restore_create",
            Advisory::RestoreComplete(_) => "io.nats.jetstream.advisory.v1.restore_complete",
            Advisory::ApiAudit(_) => "io.nats.jetstream.advisory.v1.api_audit",
            Advisory::ApiLimitReached(_) => "io.nats.jetstream.advisory.v1.api_limit_reached",
            Advisory::MqttSessionEvicted(_) => "io.weir.advisory.v1.mqtt_session_evicted",
            Advisory::MqttWithheldDropped(_) => "io.weir.advisory.v1.mqtt_withheld_dropped",
        }
    }

    /// The subject on which the event is published.
    pub fn subject(&self) -> String {
        let of_consumer = |event: &str, stream: &str, consumer: &str| {
            format!("{PREFIX}.CONSUMER.{event}.{stream}.{consumer}")
        };
        let of_stream = |event: &str, stream: &str| format!("{PREFIX}.STREAM.{event}.{stream}");
        let of_leader = |event: &str, leader: &Leader| match leader.consumer.is_empty() {
            true => of_stream(event, &leader.stream),
            false => of_consumer(event, &leader.stream, &leader.consumer),
        };
        match self {
            Advisory::StreamAction(event) => of_stream(event.action.past(), &event.stream),
            Advisory::ConsumerAction(event) => {
                of_consumer(event.action.past(), &event.stream, &event.consumer)
            }
            Advisory::ConsumerPause(event) => of_consumer("PAUSE", &event.stream, &event.consumer),
            Advisory::MaxDeliveries(event) => {
                of_consumer("MAX_DELIVERIES", &event.stream, &event.consumer)
            }
            Advisory::Nak(event) => of_consumer("MSG_NAKED", &event.stream, &event.consumer),
            Advisory::Terminated(event) => {
                of_consumer("MSG_TERMINATED", &event.stream, &event.consumer)
            }
            Advisory::AckMetric(event) => {
                format!(
                    "$JS.EVENT.METRIC.CONSUMER.ACK.{}.{}",
                    event.stream, event.consumer
                )
            }
            Advisory::LeaderElected(leader) => of_leader("LEADER_ELECTED", leader),
            Advisory::QuorumLost(leader) => of_leader("QUORUM_LOST", leader),
            Advisory::Pinned(pin) => of_consumer("PINNED", &pin.stream, &pin.consumer),
            Advisory::Unpinned(pin) => of_consumer("UNPINNED", &pin.stream, &pin.consumer),
            Advisory::BatchAbandoned(event) => of_stream("BATCH_ABANDONED", &event.stream),
            Advisory::DomainLeaderElected(_) => format!("{PREFIX}.DOMAIN.LEADER_ELECTED"),
            Advisory::ServerRemoved(_) => format!("{PREFIX}.SERVER.REMOVED"),
            Advisory::ServerOutOfStorage(_) => format!("{PREFIX}.SERVER.OUT_OF_STORAGE"),
            Advisory::SnapshotCreate(event) => of_stream("SNAPSHOT_CREATE", &event.stream),
            Advisory::SnapshotComplete(event) => of_stream("SNAPSHOT_COMPLETE", &event.stream),
            Advisory::RestoreCreate(event) => of_stream("RESTORE_CREATE", &event.stream),
            Advisory::RestoreComplete(event) => of_stream("RESTORE_COMPLETE", &event.stream),
            Advisory::ApiAudit(_) => format!("{PREFIX}.API"),
            Advisory::ApiLimitReached(_) => format!("{PREFIX}.API.LIMIT_REACHED"),
            Advisory::MqttSessionEvicted(_) => format!("{PREFIX}.MQTT.SESSION_EVICTED"),
            Advisory::MqttWithheldDropped(_) => format!("{PREFIX}.MQTT.WITHHELD_DROPPED"),
        }
    }

    /// The event as JSON.
    pub fn encode(&self, id: String, timestamp: Timestamp) -> Vec<u8> {
        #[derive(Serialize)]
        struct Event<'a> {
            r#type: &'static str,
            /// Unique for each event.
            id: String,
            timestamp: Timestamp,
            #[serde(flatten)]
            body: &'a Advisory,
        }
        crate::json::to_vec(&Event {
            r#type: self.kind(),
            id,
            timestamp,
            body: self,
        })
    }
}

impl ActionKind {
    fn past(self) -> &'static str {
        match self {
            ActionKind::Create => "CREATED",
            ActionKind::Delete => "DELETED",
            ActionKind::Modify => "UPDATED",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_names_its_subject_and_schema() {
        let advisory = Advisory::StreamAction(StreamAction {
            stream: "S".to_owned(),
            action: ActionKind::Modify,
            domain: String::new(),
        });
        assert_eq!(advisory.subject(), "$JS.EVENT.ADVISORY.STREAM.UPDATED.S");
        let text = String::from_utf8(advisory.encode("x".to_owned(), Timestamp(0))).unwrap();
        let expected = concat!(
            r#"{"type":"io.nats.jetstream.advisory.v1.stream_action","id":"x","#,
            r#""timestamp":"1970-01-01T00:00:00Z","stream":"S","action":"modify"}"#
        );
        assert_eq!(text, expected);
    }

    #[test]
    fn leadership_of_a_consumer_has_its_own_schema() {
        let mut leader = Leader {
            stream: "S".to_owned(),
            ..Leader::default()
        };
        let stream = Advisory::LeaderElected(leader.clone());
        assert_eq!(
            stream.subject(),
            "$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.S"
        );
        leader.consumer = "C".to_owned();
        let consumer = Advisory::LeaderElected(leader);
        assert_eq!(
            consumer.subject(),
            "$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED.S.C"
        );
        assert!(consumer.kind().ends_with("consumer_leader_elected"));
    }
}
