//! Requests about consumers, and their responses.

use serde::{Deserialize, Serialize};

use super::{ClusterInfo, Paged, is_default};
use crate::consumer::{ConsumerConfig, ConsumerInfo};
use crate::timestamp::Timestamp;

/// How a create request treats an existing consumer of the same name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CreateAction {
    /// Create the consumer, or update it if it exists.
    #[default]
    #[serde(rename = "")]
    CreateOrUpdate,
    /// Fail if the consumer exists with a different configuration.
    Create,
    /// Fail if the consumer does not exist.
    Update,
}

/// The body of a create request.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CreateRequest {
    pub stream_name: String,
    pub config: ConsumerConfig,
    pub action: CreateAction,
    /// Reject invalid settings instead of correcting them silently.
    pub pedantic: bool,
}

/// The body of a names or list request; may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ListRequest {
    #[serde(deserialize_with = "crate::json::page_offset")]
    pub offset: usize,
}

/// The body of a pause request. An empty body resumes the consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PauseRequest {
    pub pause_until: Option<Timestamp>,
}

/// The body of an unpin request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UnpinRequest {
    pub group: String,
}

/// The body of a reset request. A `seq` of 0 resets the consumer to its ack floor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ResetRequest {
    pub seq: u64,
}

/// The body of a release request, which names one blocked key or all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ReleaseRequest {
    pub key: Option<String>,
    pub all: bool,
    /// Deliver the blocking message once more, instead of skipping it.
    pub retry: bool,
}

/// The body of a release response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ReleaseResponse {
    pub released: u64,
}

/// The body of a names response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NamesResponse {
    #[serde(flatten)]
    pub paged: Paged,
    pub consumers: Vec<String>,
}

/// The body of a list response.
#[derive(Clone, Debug, Serialize)]
pub struct ListResponse {
    #[serde(flatten)]
    pub paged: Paged,
    pub consumers: Vec<ConsumerInfo<ClusterInfo>>,
    /// Consumers whose leader did not answer in time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
}

/// The body of a pause response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PauseResponse {
    pub paused: bool,
    pub pause_until: Timestamp,
    #[serde(rename = "pause_remaining", skip_serializing_if = "is_default")]
    pub pause_remaining_ns: i64,
}

/// The body of a reset response.
#[derive(Clone, Debug, Serialize)]
pub struct ResetResponse {
    #[serde(flatten)]
    pub info: ConsumerInfo<ClusterInfo>,
    pub reset_seq: u64,
}
