//! The streams, consumers and buckets that a user may use, by name.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a user may do in JetStream. Names are those on the brokers, in the user's account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Grants {
    /// Streams that the user may publish to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub streams: Vec<StreamGrant>,
    /// Consumers whose messages the user may receive and acknowledge.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    pub consumers: Vec<ConsumerGrant>,
    /// Key-value buckets whose keys the user may read or write.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub buckets: Vec<BucketGrant>,
}

/// The right to publish to a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StreamGrant {
    /// Name of the stream on the brokers.
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>/\\]+$"))]
    pub name: String,
    /// Only these subjects, each of which must lie within one of the stream's. Default: all of the stream's subjects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 256),
        inner(length(min = 1, max = 1024), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))
    )]
    pub subjects: Option<Vec<String>>,
}

/// The right to work on a consumer: read its info, pull or subscribe to its deliver subject, and acknowledge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConsumerGrant {
    /// Name of the consumer's stream on the brokers.
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>/\\]+$"))]
    pub stream: String,
    /// Name of the consumer on the brokers.
    #[schemars(length(min = 1, max = 255), regex(pattern = r"^[^\s.*>/\\]+$"))]
    pub name: String,
}

/// The right to read or write keys of a bucket. It needs `read`, `write` or both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BucketGrant {
    /// Name of the bucket on the brokers.
    #[schemars(length(min = 1, max = 250), regex(pattern = r"^[a-zA-Z0-9_-]+$"))]
    pub name: String,
    /// Keys that the user may get, watch, list and read the history of, such as `flags.*`, or `>` for all. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 256),
        inner(length(min = 1, max = 1024), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))
    )]
    pub read: Vec<String>,
    /// Keys that the user may get, put, create, update, delete and purge. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 256),
        inner(length(min = 1, max = 1024), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))
    )]
    pub write: Vec<String>,
}
