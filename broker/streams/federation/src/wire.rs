//! The messages between clusters, in the system account. Clients cannot publish below `$JS.FED.`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use consensus::NodeId;
use coordination::placement::Refusal;
use jetstream::config::stored;
use jetstream::{ApiError, StreamConfig};
use replicas::meta::allowance::TierUsage;
use replicas::meta::{PolicyChange, StreamKey};
use replicas::peer::EncodedInfo;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::CALL_TIMEOUT;
pub use super::rules::json;
use super::rules::{Claim, Difference, Digests, Verdict, checksum};

pub(crate) const HEARTBEATS: &str = "$JS.FED.ALL";

/// The subject on which a cluster's meta leader receives [`Call`]s.
pub(crate) fn calls_subject(cluster: &str) -> String {
    format!("$JS.FED.META.{:016x}", checksum(cluster.as_bytes()))
}

/// The subject on which all servers of a cluster receive relayed API requests.
pub fn relay_subject(cluster: &str) -> String {
    format!("$JS.FED.API.{:016x}", checksum(cluster.as_bytes()))
}

/// The subject on which the leader of an arriving stream receives its copy.
pub(crate) fn transfer_subject(id: u64) -> String {
    format!("$JS.FED.MOVE.{id:016x}")
}

pub(crate) fn reply_prefix(start_id: u64) -> String {
    format!("$JS.FED.REPLY.{start_id:016x}.")
}

/// The heartbeat that each meta leader sends to all servers.
#[derive(Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    pub cluster: String,
    pub node: NodeId,
    pub votes: bool,
    /// The digest of the cluster's whole listing.
    pub digest: u64,
    /// The usage by account. Most heartbeats omit it while it does not change.
    pub usage: Option<BTreeMap<String, TierUsage>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Envelope {
    pub from: String,
    pub votes: bool,
    pub call: Call,
}

/// A request to the meta leader of a cluster.
pub trait Method: Into<Call> {
    type Reply: Serialize + DeserializeOwned;

    /// Encodes the handler's reply.
    fn reply(&self, reply: Self::Reply) -> Bytes {
        json(&reply)
    }
}

/// Asks for the buckets of the callee's listing that differ from these digests.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Pull(pub Digests);

/// Asks for the infos of these streams.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Infos {
    pub account: String,
    pub names: Vec<String>,
}

/// Removes a cluster that is permanently lost. True once it is gone.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Forget {
    pub cluster: String,
}

/// Within one cluster: updates the listings of all members. True if all answered.
pub struct Refresh;

/// From the source of a move: makes the target serve the copy. False if there is no copy.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Activate {
    pub key: StreamKey,
    pub id: u64,
    pub created_ns: i64,
}

/// From the source of a move: deletes the copy. True once it is gone.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Abort {
    pub key: StreamKey,
    pub id: u64,
}

/// From the leader of a leaving stream: the copy is complete, or has failed. True if that was recorded.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Conclude {
    pub key: StreamKey,
    pub id: u64,
    pub failure: Option<String>,
}

/// Asks whether the callee could hold a stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Probe {
    pub account: String,
    #[serde(with = "stored")]
    pub config: StreamConfig,
}

/// Makes the callee change an account's policies, as the caller is about to.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChangePolicies {
    pub account: String,
    pub change: PolicyChange,
}

/// Any [`Method`], as it is encoded.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    Sync(Pull),
    Claim(Claim),
    Infos(Infos),
    Forget(Forget),
    Refresh,
    /// From the source of a move: creates the copy.
    Prepare(Box<Arrival>),
    Activate(Activate),
    Abort(Abort),
    Conclude(Conclude),
    Probe(Box<Probe>),
    ChangePolicies(ChangePolicies),
}

macro_rules! methods {
    ($($request:ty => $call:expr, $reply:ty;)*) => {$(
        impl From<$request> for Call {
            fn from(request: $request) -> Call {
                let wrap: fn($request) -> Call = $call;
                wrap(request)
            }
        }

        impl Method for $request {
            type Reply = $reply;
        }
    )*};
}

methods! {
    Pull => Call::Sync, Difference;
    Claim => Call::Claim, Verdict;
    Infos => Call::Infos, Vec<EncodedInfo>;
    Forget => Call::Forget, bool;
    Refresh => |_| Call::Refresh, bool;
    Box<Arrival> => Call::Prepare, Prepared;
    Activate => Call::Activate, bool;
    Abort => Call::Abort, bool;
    Conclude => Call::Conclude, bool;
    Box<Probe> => Call::Probe, Result<(), Refusal>;
    ChangePolicies => Call::ChangePolicies, Result<(), ApiError>;
}

impl Call {
    /// The call's timeout, which is longer for calls that make calls of their own.
    pub(super) fn timeout(&self) -> Duration {
        match self {
            Call::Infos(_) | Call::Refresh | Call::Prepare(_) | Call::ChangePolicies(_) => {
                2 * CALL_TIMEOUT
            }
            _ => CALL_TIMEOUT,
        }
    }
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
