//! What a repository holds.
//!
//! ```text
//! backups/ID.json   the manifest, written last: a backup without one does not exist
//! checks/KIND/NAME  what a verification found out about a backup or an object
//! data/ID/N         objects written by that backup, which later ones may refer to
//! keys/ID.json      the latest keys of a source
//! locks/ID          while a backup or restore runs
//! ```
//!
//! A manifest names every object that its backup needs, so no backup depends on another's manifest. Data objects are
//! never changed. With a passphrase, both are encrypted.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crc_fast::CrcAlgorithm;
use jetstream_api::config::StreamConfig;
use jetstream_api::policy::Policy;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use stream_snapshot::SequenceSet;

/// The largest entry: a consumer with about 250 million unacknowledged messages. Memory is the practical limit.
pub(crate) const ENTRY_BYTES_MAX: u64 = 16 << 30;
/// Entries of a snapshot that are not messages.
pub(crate) const STATE_ENTRY: &str = "state.json";
pub(crate) const CONSUMER_ENTRIES: &str = "consumers/";
/// The field of the state entry that has [`Index::positions`].
pub(crate) const POSITIONS_FIELD: &str = "weir_positions";
/// The field of the state entry that has [`Index::lineage`].
pub(crate) const LINEAGE_FIELD: &str = "weir_lineage";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// Sorts by the start time.
    pub id: String,
    /// Backups of one series build on each other and share a retention policy.
    pub series: String,
    /// Distinguishes a series from a later one of the same name, so that a new, empty cluster never expires the backups
    /// of a lost one.
    pub source: String,
    /// Shared by the backups of streams that continue each other, even across a restore. `source` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,
    /// Absent in imports, and in backups of releases up to 0.4.0. A safety backup names the cluster that it has read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// Absent in the same backups as `owner`, and in safety backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scrub: Option<Scrub>,
    /// Absent in backups of release 0.1.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selection: Option<Selection>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<Missing>,
    pub started_ns: i64,
    pub finished_ns: i64,
    /// Bytes that this backup added to the repository.
    pub written_bytes: u64,
    /// The encrypted [`Bundle`](crate::keys::Bundle).
    pub keys: Option<Object>,
    pub streams: Vec<Stream>,
    /// The policies of each account that has any. Releases up to 0.4.0 ignore them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub policies: BTreeMap<String, Vec<Policy>>,
    /// Whether it is stored encrypted, and so are all its objects.
    #[serde(skip)]
    pub is_encrypted: bool,
}

/// The cluster that a series belonged to when a backup was written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The ID of the backup with which this cluster began the series or took it over.
    pub since: String,
    pub origin: Origin,
}

/// What a backup could find out about the cluster or standalone server that it read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Origin {
    /// `NAMESPACE/UID` of the Cluster resource, if the operator took the backup.
    pub resource: Option<String>,
    /// The ID in the cluster's stores. nats-server and releases up to 0.4.0 report none.
    pub cluster_id: Option<String>,
    /// Absent if such a server was reached through a leafnode.
    pub names: Option<Names>,
    /// The ID of the connected server's process, if that server is part of the cluster.
    pub server_id: Option<String>,
}

/// The configured names of a cluster or standalone server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Names {
    /// `None` for a standalone server.
    pub cluster: Option<String>,
    /// Empty for a standalone server without a name, and for a cluster that does not report its members.
    pub servers: BTreeSet<String>,
    /// The JetStream domain, or empty.
    pub domain: String,
}

/// A backup's part in the round that verifies all reused segments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Scrub {
    /// The object after which the next backup continues. `None` if this backup completed the round.
    pub stopped_at: Option<String>,
    /// The labels of the streams whose corrupt or missing segments this backup wrote again.
    pub repaired: BTreeSet<String>,
}

/// The data that a backup was asked to hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// All if absent.
    pub accounts: Option<BTreeSet<String>>,
    /// All if absent.
    pub streams: Option<BTreeSet<String>>,
    /// Whether it includes accounts of other namespaces, which are called `NAMESPACE/NAME`.
    pub tenants: bool,
    pub keys: bool,
}

/// A part of the selection that could not be read. A stream that is also in [`Manifest::streams`] lacks only some values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    /// Absent for a selected stream that no account has.
    pub account: Option<String>,
    /// Absent for a whole account.
    pub stream: Option<String>,
    pub reason: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Stream {
    pub account: String,
    pub name: String,
    /// The server's creation time, which distinguishes a stream from an earlier one of the same name.
    pub created: String,
    /// Shared by the backups of a stream that continue each other, even across a restore. `created` if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
    /// The latest incarnation that was seen to have other messages under the same sequences. Later backups inherit it,
    /// because they may no longer hold those messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forked_from: Option<String>,
    pub messages: u64,
    /// The stream's size, as the server counts it.
    pub bytes: u64,
    pub first_seq: u64,
    pub last_seq: u64,
    /// The default last sequence of a restore, for a mirror that was saved after its origin and had advanced beyond it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin_seq: Option<u64>,
    /// The [`Index`].
    pub index: Object,
    /// In ascending order.
    pub segments: Vec<Segment>,
}

/// Messages in the snapshot format of nats-server 2.15. Those that are not in [`Index::live`] were deleted since.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Segment {
    pub object: Object,
    pub messages: u64,
    pub first_seq: u64,
    pub last_seq: u64,
    pub newest_ns: i64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Object {
    pub name: String,
    pub bytes: u64,
    /// CRC-64/NVME of the stored bytes, in hexadecimal.
    pub checksum: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_encrypted: bool,
}

/// A stream without its messages.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Index {
    pub config: client::Document<StreamConfig>,
    /// Names, and the entries of the snapshot.
    pub consumers: Vec<(String, Box<RawValue>)>,
    #[serde(serialize_with = "write_set", deserialize_with = "read_set")]
    pub live: SequenceSet,
    /// How far the stream had copied its sources, as Weir's snapshots say.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub positions: Value,
    /// The epochs by which mirrors and sources recognize the stream, or those that a mirror has copied.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub lineage: Value,
    /// When the stream was read, by the server's clock; 0 in backups of releases up to 0.2.0.
    #[serde(default)]
    pub taken_ns: i64,
    /// Its messages are those of a stopped nats-server, so the restored stream continues that one and keeps its creation time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_imported: bool,
}

impl Manifest {
    pub fn history(&self) -> &str {
        self.history.as_deref().unwrap_or(&self.source)
    }

    pub fn messages(&self) -> u64 {
        self.streams.iter().map(|stream| stream.messages).sum()
    }

    /// All objects that the backup needs.
    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        self.keys
            .iter()
            .chain(self.streams.iter().flat_map(Stream::objects))
    }
}

impl Stream {
    pub fn incarnation(&self) -> &str {
        self.incarnation.as_deref().unwrap_or(&self.created)
    }

    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        let segments = self.segments.iter().map(|segment| &segment.object);
        std::iter::once(&self.index).chain(segments)
    }

    /// Its size in the repository, which is about that of its transfer.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.objects().map(|object| object.bytes).sum()
    }

    /// `ACCOUNT/STREAM`.
    pub fn label(&self) -> String {
        format!("{}/{}", self.account, self.name)
    }
}

pub(crate) fn checksum(bytes: &[u8]) -> String {
    format!(
        "{:016x}",
        crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes)
    )
}

pub(crate) fn now_ns() -> i64 {
    i64::try_from(Timestamp::now().as_nanosecond()).unwrap_or(i64::MAX)
}

/// RFC 3339, in whole seconds.
pub fn time_text(time_ns: i64) -> String {
    let time = Timestamp::from_nanosecond(time_ns.into()).unwrap_or_default();
    format!("{time:.0}")
}

/// Such as `20260301T020000.123Z-9f3a61c0`.
pub(crate) fn new_id() -> String {
    let time = Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ");
    format!("{time}-{:08x}", rand::random::<u32>())
}

fn write_set<S: serde::Serializer>(set: &SequenceSet, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&STANDARD.encode(set.to_bytes()))
}

fn read_set<'de, D: serde::Deserializer<'de>>(from: D) -> Result<SequenceSet, D::Error> {
    use serde::de::Error as _;
    let bytes = STANDARD.decode(String::deserialize(from)?);
    SequenceSet::from_bytes(&bytes.map_err(D::Error::custom)?).map_err(D::Error::custom)
}
