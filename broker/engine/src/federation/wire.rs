//! What clusters send each other in the system account. Clients cannot publish below `$JS.FED.`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use consensus::NodeId;
use jetstream::config::stored;
use jetstream::{ApiError, StreamConfig};
use serde::{Deserialize, Serialize};

use super::CALL_TIMEOUT;
use super::rules::{Claim, Digests, checksum};
use crate::meta::StreamKey;
use crate::meta::allowance::TierUsage;
use crate::meta::directory::Listing;

pub const HEARTBEATS: &str = "$JS.FED.ALL";

/// Where the meta leader of a cluster takes [`Call`]s.
pub fn calls_subject(cluster: &str) -> String {
    format!("$JS.FED.META.{:016x}", checksum(cluster.as_bytes()))
}

/// Where all servers of a cluster take relayed API requests.
pub fn relay_subject(cluster: &str) -> String {
    format!("$JS.FED.API.{:016x}", checksum(cluster.as_bytes()))
}

/// Where the leader of an arriving stream takes its copy.
pub fn transfer_subject(id: u64) -> String {
    format!("$JS.FED.MOVE.{id:016x}")
}

pub fn reply_prefix(start_id: u64) -> String {
    format!("$JS.FED.REPLY.{start_id:016x}.")
}

pub fn json(value: &impl Serialize) -> Bytes {
    // Plain data always serialises.
    serde_json::to_vec(value).unwrap_or_default().into()
}

/// From each meta leader to all servers.
#[derive(Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    pub cluster: String,
    pub node: NodeId,
    pub votes: bool,
    /// Of its whole listing.
    pub digest: u64,
    /// By account; mostly left out while it does not change.
    pub usage: Option<BTreeMap<String, TierUsage>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Envelope {
    pub from: String,
    pub votes: bool,
    pub call: Call,
}

/// A request to a meta leader, and the type of its reply.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// The parts of its listing that differ from these: [`Difference`].
    Sync(Digests),
    /// [`super::rules::Verdict`].
    Claim(Claim),
    /// The infos of these streams: an array.
    Infos { account: String, names: Vec<String> },
    /// Remove a cluster that is lost for good: whether it is gone.
    Forget { cluster: String },
    /// From its own cluster: whether the listings of all members could be brought up to date.
    Refresh,
    /// From the source of a move: create the copy. [`Prepared`].
    Prepare(Box<Arrival>),
    /// From the source: serve the copy. False if there is none.
    Activate {
        key: StreamKey,
        id: u64,
        created_ns: i64,
    },
    /// From the source: delete the copy. True.
    Abort { key: StreamKey, id: u64 },
    /// From the leader of a leaving stream: the copy is complete, or cannot be. Whether that was recorded.
    Conclude {
        key: StreamKey,
        id: u64,
        failure: Option<String>,
    },
}

impl Call {
    /// Longer for those that make calls of their own.
    pub(super) fn timeout(&self) -> Duration {
        match self {
            Call::Infos { .. } | Call::Refresh | Call::Prepare(_) => 2 * CALL_TIMEOUT,
            _ => CALL_TIMEOUT,
        }
    }
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Difference {
    pub votes: bool,
    /// `streams` has all there is in these.
    pub buckets: BTreeSet<u8>,
    pub streams: Listing,
    /// Further buckets differ.
    pub has_more: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Arrival {
    pub id: u64,
    pub account: String,
    #[serde(with = "stored")]
    pub config: StreamConfig,
    pub created_ns: i64,
}

pub type Prepared = Result<(), ApiError>;
