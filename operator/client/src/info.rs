//! Streams, consumers and messages as the API returns them. Configurations stay JSON, so that unknown fields pass through.

use anyhow::{Context as _, Result};
use data_encoding::BASE64;
use jetstream_api::keys;
use serde::Deserialize;
use serde_json::Value;

#[derive(Clone, Debug, Default, Deserialize)]
pub struct StreamInfo {
    pub config: Value,
    pub state: StreamState,
    #[serde(default)]
    pub created: String,
    pub mirror: Option<SourceInfo>,
    #[serde(default)]
    pub sources: Vec<SourceInfo>,
    /// Null on a standalone server.
    #[serde(default)]
    pub cluster: Value,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct StreamState {
    pub messages: u64,
    pub bytes: u64,
    pub first_seq: u64,
    pub last_seq: u64,
    pub consumer_count: u64,
}

/// The status of a mirror or source.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct SourceInfo {
    pub name: String,
    pub external: Value,
    pub lag: u64,
    /// The origin's last sequence that a source has stored; 0 for a mirror.
    pub seq: u64,
    /// Nanoseconds since the origin was heard; negative if never.
    pub active: i64,
    pub error: Option<Value>,
}

impl StreamInfo {
    pub fn name(&self) -> &str {
        self.config["name"].as_str().unwrap_or_default()
    }

    /// A restored stream can have the creation time of its original, but not its metadata.
    pub fn is_same_as(&self, other: &StreamInfo) -> bool {
        let own_config = |stream: &StreamInfo| {
            let mut config = stream.config.clone();
            forget_server_metadata(&mut config);
            config
        };
        self.created == other.created && own_config(self) == own_config(other)
    }

    pub fn has(&self, option: &str) -> bool {
        self.config[option] == true
    }

    pub fn limit(&self, option: &str) -> Option<u64> {
        self.config[option].as_u64().filter(|limit| *limit > 0)
    }

    pub fn subjects(&self) -> impl Iterator<Item = &str> {
        let subjects = self.config["subjects"].as_array().into_iter().flatten();
        subjects.filter_map(Value::as_str)
    }

    /// Whether it stores what is published to `subject`.
    pub fn captures(&self, subject: &str) -> bool {
        self.subjects()
            .any(|filter| subject::matches(filter.as_bytes(), subject.as_bytes()))
    }

    /// The configuration of its mirror or of each source.
    pub fn origins(&self) -> impl Iterator<Item = &Value> {
        let sources = self.config["sources"].as_array().into_iter().flatten();
        sources.chain(
            self.config
                .get("mirror")
                .filter(|mirror| mirror.is_object()),
        )
    }

    pub fn has_origins(&self) -> bool {
        self.origins().next().is_some()
    }

    /// The streams of its own account that it mirrors or sources.
    pub fn local_origins(&self) -> impl Iterator<Item = &str> {
        let local = self.origins().filter(|origin| is_local(origin));
        local.filter_map(|origin| origin["name"].as_str())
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
            || self.has("allow_msg_schedules")
            || self.limit("subject_delete_marker_ttl").is_some()
    }
}

/// Whether the configuration of a mirror or source names a stream of the same account and domain.
pub fn is_local(origin: &Value) -> bool {
    is_local_api(&origin["external"])
}

fn is_local_api(external: &Value) -> bool {
    external["api"].as_str().is_none_or(str::is_empty)
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct ConsumerInfo {
    pub name: String,
    pub config: Value,
    pub delivered: Position,
    pub ack_floor: Position,
    pub num_pending: u64,
    pub num_ack_pending: u64,
    pub num_waiting: u64,
    pub push_bound: bool,
    pub paused: bool,
    /// Present if the server applies per-key order, fairness, priorities or `max-delayed`.
    pub scheduling: Option<Value>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Position {
    pub consumer_seq: u64,
    pub stream_seq: u64,
}

impl ConsumerInfo {
    pub fn deliver_policy(&self) -> &str {
        self.config["deliver_policy"].as_str().unwrap_or("all")
    }

    /// Whether the API can move it to a sequence.
    pub fn can_be_reset(&self) -> bool {
        ["all", "by_start_sequence", "by_start_time"].contains(&self.deliver_policy())
    }

    /// Whether its metadata asks for per-key order, fairness or priorities. nats-server and Weir 0.1.0 ignore that.
    pub fn wants_scheduling(&self) -> bool {
        let keys = [keys::ORDER_BY, keys::FAIR_BY, keys::PRIORITIES];
        (keys.iter()).any(|key| self.config["metadata"][key].is_string())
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
        (done + 1).max(self.config["opt_start_seq"].as_u64().unwrap_or(0))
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
    fn a_scheduled_consumer_resumes_before_the_messages_that_it_passed_over() {
        let resume_seq = |scheduling: Value, num_pending: u64| {
            let info = json!({
                "config": {"metadata": {"weir.dev/fair-by": "1"}}, "scheduling": scheduling,
                "delivered": {"consumer_seq": 3, "stream_seq": 9}, "ack_floor": {"stream_seq": 2},
                "num_pending": num_pending,
            });
            ConsumerInfo::deserialize(info).unwrap().resume_seq()
        };
        assert_eq!(resume_seq(json!({"fair_by": 1}), 6), 3);
        assert_eq!(resume_seq(json!({"fair_by": 1}), 0), 10);
        assert_eq!(resume_seq(Value::Null, 6), 10);
    }
}
