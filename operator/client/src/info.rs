//! Streams, consumers and messages as the API returns them.

use anyhow::{Context as _, Result};
use data_encoding::BASE64;
use jetstream_api::cluster::ClusterInfo;
use jetstream_api::config::{External, StreamConfig, StreamSource};
use jetstream_api::consumer::{config::ConsumerConfig, info};
use jetstream_api::keys;
use jetstream_api::{source::SourceInfo, stream::StreamState, timestamp::Timestamp};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::Value;

use crate::document::{Document, known_fields, with_counts};

#[derive(Clone, Debug, Default, Deserialize)]
pub struct StreamInfo {
    pub config: Document<StreamConfig>,
    #[serde(deserialize_with = "counted_state")]
    pub state: StreamState,
    /// The server's own text, which backups and statuses store to identify the stream.
    #[serde(default)]
    pub created: String,
    #[serde(default, deserialize_with = "known_fields")]
    pub mirror: Option<SourceInfo>,
    #[serde(default, deserialize_with = "known_fields")]
    pub sources: Vec<SourceInfo>,
    /// Without a name on a standalone server.
    #[serde(default, deserialize_with = "known_fields")]
    pub cluster: ClusterInfo,
    /// The server's time when it responded.
    #[serde(default)]
    pub ts: Timestamp,
}

/// Without its counts, a stream would look empty and safe to delete.
fn counted_state<'de, D: Deserializer<'de>>(from: D) -> Result<StreamState, D::Error> {
    with_counts(Value::deserialize(from)?, &["messages", "bytes"]).map_err(D::Error::custom)
}

impl StreamInfo {
    pub fn name(&self) -> &str {
        &self.config.name
    }

    /// False also for a policy that this release does not know.
    pub fn has_limits_retention(&self) -> bool {
        self.config.json()["retention"] == "limits"
    }

    /// A restored stream can have the creation time of its original, but not its metadata.
    pub fn is_same_as(&self, other: &StreamInfo) -> bool {
        let own_config = |stream: &StreamInfo| {
            let mut config = stream.config.json().clone();
            forget_server_metadata(&mut config);
            config
        };
        self.created == other.created && own_config(self) == own_config(other)
    }

    pub fn subjects(&self) -> impl Iterator<Item = &str> {
        self.config.subjects.iter().map(String::as_str)
    }

    /// Whether it stores what is published to `subject`.
    pub fn captures(&self, subject: &str) -> bool {
        self.subjects()
            .any(|filter| subject::matches(filter.as_bytes(), subject.as_bytes()))
    }

    /// The configuration of its mirror or of each source.
    pub fn origins(&self) -> impl Iterator<Item = &StreamSource> {
        self.config.sources.iter().chain(&self.config.mirror)
    }

    pub fn has_origins(&self) -> bool {
        self.origins().next().is_some()
    }

    /// The streams of its own account that it mirrors or sources.
    pub fn local_origins(&self) -> impl Iterator<Item = &str> {
        let local = self.origins().filter(|origin| is_local(origin));
        local.map(|origin| origin.name.as_str())
    }

    /// The status of its mirror of, or of each source from, a stream of its own account.
    pub fn following<'a>(&'a self, origin: &'a str) -> impl Iterator<Item = &'a SourceInfo> {
        let all = self.mirror.iter().chain(&self.sources);
        all.filter(move |status| status.name == origin && is_local_api(&status.external))
    }

    pub fn has_external_origin(&self) -> bool {
        !self.origins().all(is_local)
    }

    /// Whether it stores new messages even without subjects.
    pub fn grows_by_itself(&self) -> bool {
        self.has_external_origin()
            || self.config.allow_msg_schedules
            || self.config.subject_delete_marker_ttl_ns > 0
    }
}

/// Whether the configuration of a mirror or source names a stream of the same account and domain.
pub fn is_local(origin: &StreamSource) -> bool {
    is_local_api(&origin.external)
}

fn is_local_api(external: &Option<External>) -> bool {
    external.as_ref().is_none_or(|it| it.api.is_empty())
}

/// A configured limit, or `None` if it is unlimited.
pub fn limit(value: i64) -> Option<u64> {
    u64::try_from(value).ok().filter(|limit| *limit > 0)
}

#[derive(Clone, Debug, Default, Deserialize)]
pub struct ConsumerInfo {
    #[serde(default)]
    pub config: Document<ConsumerConfig>,
    /// All other fields.
    #[serde(flatten, deserialize_with = "known_fields")]
    pub status: Box<info::ConsumerInfo>,
}

impl std::ops::Deref for ConsumerInfo {
    type Target = info::ConsumerInfo;

    fn deref(&self) -> &Self::Target {
        &self.status
    }
}

impl ConsumerInfo {
    pub fn deliver_policy(&self) -> &str {
        self.config.json()["deliver_policy"]
            .as_str()
            .unwrap_or("all")
    }

    /// Whether the API can move it to a sequence.
    pub fn can_be_reset(&self) -> bool {
        ["all", "by_start_sequence", "by_start_time"].contains(&self.deliver_policy())
    }

    /// Whether its metadata asks for per-key order, fairness or priorities. nats-server and Weir 0.1.0 ignore that.
    pub fn wants_scheduling(&self) -> bool {
        let keys = [keys::ORDER_BY, keys::FAIR_BY, keys::PRIORITIES];
        (keys.iter()).any(|key| self.config.metadata.contains_key(*key))
    }

    /// Whether it may deliver a message before earlier ones.
    pub fn is_scheduled(&self) -> bool {
        self.wants_scheduling() && self.scheduling.is_some()
    }

    /// At most this many of the messages from [`ConsumerInfo::resume_seq`] on are finished.
    pub fn finished_after_resume_seq(&self) -> u64 {
        let sequences = (self.delivered.stream_seq + 1).saturating_sub(self.resume_seq());
        let deliveries = match self.is_scheduled() {
            true => self.delivered.consumer_seq,
            false => self
                .delivered
                .consumer_seq
                .saturating_sub(self.ack_floor.consumer_seq),
        };
        sequences
            .min(deliveries)
            .saturating_sub(self.num_ack_pending)
    }

    /// The first sequence that it has not finished with.
    pub fn resume_seq(&self) -> u64 {
        let may_have_passed_over =
            self.is_scheduled() && self.num_pending > 0 && self.delivered.consumer_seq > 0;
        let done = match self.num_ack_pending > 0 || may_have_passed_over {
            true => self.ack_floor.stream_seq,
            false => self.delivered.stream_seq,
        };
        (done + 1).max(self.config.opt_start_seq)
    }
}

/// A stored message as the API returns it.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct StoredMessage {
    pub seq: u64,
    pub subject: String,
    pub time: String,
    /// Base64, like `data`.
    pub hdrs: String,
    pub data: String,
}

impl StoredMessage {
    pub fn header_block(&self) -> Result<Vec<u8>> {
        let block = BASE64.decode(self.hdrs.as_bytes());
        block.context("the headers of a stored message are not base64")
    }

    pub fn payload(&self) -> Result<Vec<u8>> {
        let payload = BASE64.decode(self.data.as_bytes());
        payload.context("the payload of a stored message is not base64")
    }
}

/// Removes the metadata that servers add to the configuration of a stream or consumer.
pub fn forget_server_metadata(config: &mut Value) {
    if let Some(metadata) = config.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.retain(|key, _| !key.starts_with(keys::SERVER_PREFIX));
        if metadata.is_empty()
            && let Some(fields) = config.as_object_mut()
        {
            fields.remove("metadata");
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_configuration_of_another_version_is_read_and_passes_through_unchanged() {
        let origin = json!({"name": "O", "external": {"api": "A", "new": 1}, "new": 1});
        let config =
            json!({"name": "S", "retention": "new", "subjects": null, "mirror": origin, "new": 1});
        let sent = json!({"config": config, "state": {"messages": 5, "bytes": 9, "new": 1}, "mirror": origin});
        let info = StreamInfo::deserialize(&sent).unwrap();
        assert_eq!((info.name(), info.state.messages), ("S", 5));
        assert!(info.has_external_origin() && !info.has_limits_retention());
        assert_eq!(json!(info.config), config);
        for (field, unreadable) in [
            ("state", json!({"messages": "5", "bytes": 9})),
            ("state", json!({"bytes": 9})),
            ("state", json!({"messages": 5})),
            ("config", json!({"mirror": {"name": 1}})),
            ("config", json!({"metadata": {keys::OWNER: "o", "new": 1}})),
        ] {
            let mut sent = sent.clone();
            sent[field] = unreadable;
            assert!(StreamInfo::deserialize(&sent).is_err(), "{sent}");
        }
    }

    #[test]
    fn a_scheduled_consumer_resumes_before_the_messages_that_it_passed_over() {
        let resume_seq = |scheduling: Value, num_pending: u64| {
            let info = json!({
                "config": {"metadata": {"weir.dev/fair-by": "1"}}, "scheduling": scheduling,
                "delivered": {"consumer_seq": 3, "stream_seq": 9}, "ack_floor": {"consumer_seq": 0, "stream_seq": 2},
                "num_pending": num_pending,
            });
            ConsumerInfo::deserialize(info).unwrap().resume_seq()
        };
        assert_eq!(resume_seq(json!({"fair_by": 1}), 6), 3);
        assert_eq!(resume_seq(json!({"fair_by": 1}), 0), 10);
        assert_eq!(resume_seq(Value::Null, 6), 10);
    }
}
