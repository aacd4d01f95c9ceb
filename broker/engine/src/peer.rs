//! What servers ask each other about JetStream, beside consensus.

mod forwarded;
pub mod frame;
mod hello;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use consensus::NodeId;
use jetstream::config::ConsumerLimits;
use serde::{Deserialize, Deserializer, Serialize};

use crate::meta::allowance::TierUsage;

use crate::meta::ServerFacts;

pub use forwarded::{BatchId, Forwarded, ForwardedRequest, Reader, RequestKey, WaitingPulls};
pub use hello::{Hello, Lineage};

/// Longest reason in an [`UnsupportedRpc`], in characters; a reason may quote the request.
const REASON_CHARS_MAX: usize = 120;

/// A request that this release does not know or cannot parse.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unsupported peer RPC: {0}")]
pub struct UnsupportedRpc(String);

impl UnsupportedRpc {
    pub fn new(reason: impl ToString) -> Self {
        UnsupportedRpc(reason.to_string().chars().take(REASON_CHARS_MAX).collect())
    }
}

/// A question to another server, as JSON.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub enum Question {
    /// A message of the founding of a cluster.
    Formation { message: Vec<u8> },
    /// To the meta leader: this is what I am.
    Facts { node: NodeId, facts: ServerFacts },
    /// The infos of those of an account's streams that the asked server leads; all if `names` is
    /// empty.
    StreamInfos { account: String, names: Vec<String> },
    /// What an account uses on the asked server, counting what it leads.
    Usage { account: String },
    /// Whether the asked server has lost the connection to a server, as a boolean.
    Misses { node: NodeId },
    /// To the meta leader: how far its log goes, as a number; null if it cannot be sure to lead.
    MetaIndex,
    /// The highest feature level that the asked server accepts. A level 1 server sends an empty answer.
    Level,
    /// The time, nanoseconds since 1970; null if the asked server doubts its own clock.
    Time,
    /// What the asked server knows about the groups that a server takes part in.
    Reliance { node: NodeId },
    /// To the meta leader: the members of the stream's group are those assigned to it.
    Moved {
        account: String,
        name: String,
        group: u64,
        replicas: Vec<NodeId>,
    },
    /// To the meta leader: the backup that the stream was to be made of will not come.
    RestoreFailed {
        account: String,
        name: String,
        group: u64,
    },
    /// To the leader of a stream: publishes that a former leader could not store.
    Publish {
        group: u64,
        #[serde(default)]
        batch: Option<BatchId>,
        messages: Vec<Forwarded>,
    },
    /// To the leader of a stream: pull requests that came while there was none.
    Pulls {
        group: u64,
        requests: Vec<Forwarded>,
    },
    /// What every account uses on the asking server, counting what it leads.
    AllUsage {
        #[serde(deserialize_with = "usage_by_account")]
        accounts: BTreeMap<String, TierUsage>,
    },
    /// The asking server is about to stop: nobody should hand leaderships over to it.
    Leaving,
    /// To the leader of a group: take the replica of the asking server out of it, whose log or files
    /// are damaged.
    Release { group: u64 },
    /// Whether the consumers of a stream keep within new limits for them: the refusal, or null.
    ConsumerLimits {
        account: String,
        stream: String,
        limits: ConsumerLimits,
    },
    /// Who waits for messages at consumers that the asking server leads.
    Readers { told: Vec<WaitingPulls> },
    /// The asking server leads a stream no more, and has told those who waited.
    ReadersDismissed { group: u64 },
    /// Whether a stream of which the asked server has a replica waits for the backup that it is to be made of.
    AwaitsBackup { group: u64 },
    /// Which client of the asked server wants an answer to a request of the API there, as servers describe
    /// clients; null if none does.
    Asker {
        reply: String,
        /// Absent from older servers, which are told of nobody.
        #[serde(default)]
        request: RequestKey,
    },
    /// To the leader that answers it: a request of the API that came to the asking server when it led no more.
    Request { request: ForwardedRequest },
    /// From a new leader: whether the asked server has executed this request, as a boolean.
    Executed { request: ForwardedRequest },
    /// Whether clients of the asked server that listen on a subject have too much unread, as a boolean.
    Congested { account: String, subject: String },
    /// Whether a leafnode remote with `jetstream_cluster_migrate` is down for this account on the asked server, as a boolean.
    UplinkDown { account: String },
    /// A stored message, to repair a damaged copy.
    Message { group: u64, seq: u64 },
    /// From the meta leader: the [`LogEnd`] of each of these groups that is open on the asked server; of none until
    /// that server refuses the stores in `fenced`.
    LogEnds {
        groups: Vec<u64>,
        fenced: BTreeSet<NodeId>,
    },
    /// From the meta leader: continue as the only voter of each group, if it still has these voter sets.
    ContinueAlone {
        groups: Vec<(u64, Vec<BTreeSet<NodeId>>)>,
    },
}

/// Inside an internally tagged enum serde does not parse integer map keys, which tiers are; a JSON value does.
fn usage_by_account<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<BTreeMap<String, TierUsage>, D::Error> {
    serde_json::from_value(serde_json::Value::deserialize(from)?).map_err(serde::de::Error::custom)
}

impl Question {
    pub fn encode(&self) -> Bytes {
        Bytes::from(serde_json::to_vec(self).unwrap_or_default())
    }

    pub fn decode(question: &[u8]) -> Result<Question, UnsupportedRpc> {
        serde_json::from_slice(question).map_err(UnsupportedRpc::new)
    }
}

/// A stored message on its way to a server whose copy is damaged.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MessageCopy {
    pub seq: u64,
    pub time_ns: i64,
    pub subject: Vec<u8>,
    pub headers: Vec<u8>,
    pub payload: Vec<u8>,
}

/// How far one replica of a stream got.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEnd {
    pub term: u64,
    pub index: u64,
    pub voter_sets: Vec<BTreeSet<NodeId>>,
    /// The last message that it has applied.
    pub last_seq: u64,
    pub last_time_ns: i64,
}

/// What one account uses on one server, and how often it asked that server.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct AccountReport {
    pub usage: TierUsage,
    /// Requests of the API, and those of them that were refused.
    pub api_total: u64,
    pub api_errors: u64,
}
