//! The API's info about the origin of a mirror or source.

use serde::{Deserialize, Serialize};

use crate::config::{External, SubjectTransform};
use crate::error::ApiError;
use crate::json::is_default;

/// The progress of a mirror or source in copying its origin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SourceInfo {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external: Option<External>,
    /// The number of the origin's messages that have not been copied yet.
    pub lag: u64,
    /// The last sequence copied from the origin. It is 0 for a mirror, where the stream's own last sequence gives the
    /// position.
    #[serde(skip_serializing_if = "is_default")]
    pub seq: u64,
    /// Nanoseconds since the last contact with the origin; -1 for never.
    #[serde(rename = "active")]
    pub active_ns: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<ApiError>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub filter_subject: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub subject_transforms: Vec<SubjectTransform>,
    /// A Weir extension, which nats-server does not report.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<Gap>,
}

/// Sequences that the origin removed before they were copied. Several gaps are merged into one range that spans them all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Gap {
    pub first_seq: u64,
    pub last_seq: u64,
    /// How many sequences the gaps have together.
    pub missing: u64,
}
