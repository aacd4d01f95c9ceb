//! A stream's configuration and its JSON form.

pub mod rate_limit;
pub mod source;
pub mod stored;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::json::is_default;
use crate::timestamp::Timestamp;

/// How long messages are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Retention {
    /// Until a limit removes them.
    #[default]
    Limits,
    /// Until every consumer whose filters match them has acknowledged them.
    Interest,
    /// Until one consumer has acknowledged them.
    WorkQueue,
}

/// What happens when a limit is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Discard {
    /// The oldest messages are removed.
    #[default]
    #[serde(alias = "Old", alias = "OLD")]
    Old,
    /// New messages are refused.
    #[serde(alias = "New", alias = "NEW")]
    New,
}

/// Where messages are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Storage {
    #[default]
    File,
    Memory,
}

/// Whether stored messages are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    #[default]
    None,
    S2,
}

/// When a stored message is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PersistMode {
    #[default]
    #[serde(alias = "")]
    Default,
    Async,
}

/// Where a stream's replicas should live.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Placement {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cluster: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub preferred: String,
}

/// A rewrite of subjects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SubjectTransform {
    pub src: String,
    pub dest: String,
}

/// Publishing of stored messages to another subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Republish {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub src: String,
    pub dest: String,
    #[serde(skip_serializing_if = "is_default")]
    pub headers_only: bool,
}

/// Defaults and ceilings for the stream's consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ConsumerLimits {
    /// Nanoseconds; 0 for none.
    #[serde(rename = "inactive_threshold", skip_serializing_if = "is_default")]
    pub inactive_threshold_ns: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub max_ack_pending: i64,
}

/// A stream in another account or domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct External {
    pub api: String,
    pub deliver: String,
}

/// The consumer a mirror or source reads through.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SourceConsumer {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub deliver_subject: String,
}

/// The origin of a mirror or of one source.
#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StreamSource {
    #[serde_with(skip_apply)]
    pub name: String,
    pub opt_start_seq: u64,
    pub opt_start_time: Option<Timestamp>,
    pub filter_subject: String,
    pub subject_transforms: Vec<SubjectTransform>,
    pub external: Option<External>,
    pub consumer: Option<SourceConsumer>,
}

/// A stream's configuration.
///
/// Serialised with the API's field names. Durations are nanoseconds. Limits of -1 (and of 0, as a client sends it) mean
/// no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StreamConfig {
    pub name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub subjects: Vec<String>,
    pub retention: Retention,
    pub max_consumers: i64,
    pub max_msgs: i64,
    pub max_bytes: i64,
    #[serde(rename = "max_age")]
    pub max_age_ns: i64,
    pub max_msgs_per_subject: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub max_msg_size: i32,
    pub discard: Discard,
    pub storage: Storage,
    pub num_replicas: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub no_ack: bool,
    #[serde(rename = "duplicate_window", skip_serializing_if = "is_default")]
    pub duplicate_window_ns: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirror: Option<StreamSource>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<StreamSource>,
    pub compression: Compression,
    #[serde(skip_serializing_if = "is_default")]
    pub first_seq: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject_transform: Option<SubjectTransform>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub republish: Option<Republish>,
    pub allow_direct: bool,
    pub mirror_direct: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub discard_new_per_subject: bool,
    pub sealed: bool,
    pub deny_delete: bool,
    pub deny_purge: bool,
    pub allow_rollup_hdrs: bool,
    pub consumer_limits: ConsumerLimits,
    pub allow_msg_ttl: bool,
    #[serde(
        rename = "subject_delete_marker_ttl",
        skip_serializing_if = "is_default"
    )]
    pub subject_delete_marker_ttl_ns: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub allow_msg_counter: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub allow_atomic: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub allow_msg_schedules: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub persist_mode: PersistMode,
    #[serde(skip_serializing_if = "is_default")]
    pub allow_batched: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
    /// The configuration as a newer server wrote it, if it has parts unknown to this one; see [`stored`].
    #[serde(skip)]
    pub newer: Option<Box<stored::Newer>>,
}

impl StreamConfig {
    pub fn allows_stale_reads(&self) -> bool {
        self.metadata
            .get(crate::keys::STALE_READS)
            .is_some_and(|value| value == "true")
    }

    pub fn allows_leases(&self) -> bool {
        self.metadata
            .get(crate::keys::LEASES)
            .is_some_and(|value| value == "true")
    }

    /// Every subject, filter, destination and prefix in the configuration. Those that are unset may be empty.
    pub fn all_subjects(&self) -> impl Iterator<Item = &String> {
        let origins = || self.mirror.iter().chain(&self.sources);
        let transforms = origins().flat_map(|it| &it.subject_transforms);
        let transforms = transforms.chain(&self.subject_transform);
        let externals = origins().flat_map(|it| &it.external);
        let consumers = origins().flat_map(|it| &it.consumer);
        (self.subjects.iter())
            .chain(origins().map(|it| &it.filter_subject))
            .chain(transforms.flat_map(|it| [&it.src, &it.dest]))
            .chain(externals.flat_map(|it| [&it.api, &it.deliver]))
            .chain(consumers.map(|it| &it.deliver_subject))
            .chain(self.republish.iter().flat_map(|it| [&it.src, &it.dest]))
    }

    /// Why this server cannot serve the stream, in nats-server's words; `None` if it can.
    pub fn unsupported(&self) -> Option<String> {
        match &self.newer {
            Some(newer) => Some(newer.reason.clone()),
            None => crate::level::unsupported(&self.metadata),
        }
    }
}

/// Whether the requested configuration equals the stored one. A stored configuration from an old backup has no
/// required API level, which counts as level 0.
pub fn is_same_config(stored: &StreamConfig, requested: &StreamConfig) -> bool {
    let mut requested = requested.clone();
    if !crate::level::is_stamped(&stored.metadata) {
        crate::level::forget_base_level(&mut requested.metadata);
    }
    *stored == requested
}
