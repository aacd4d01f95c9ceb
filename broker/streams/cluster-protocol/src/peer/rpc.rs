//! Peer RPCs. Each is a type that names its reply, so caller and handler cannot disagree.
//!
//! A request is a JSON object whose field `ask` has its name, and a reply is JSON. Only [`StoreDeadLetters`] and
//! [`StoreCaptured`] have binary requests. Names and fields are part of the released peer protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use consensus::formation::ClusterId;
use consensus::{Checksums, DiskFault, Floor, LogReport, NodeId, Release};
use jetstream::codec::{Damaged, Reader, Writer};
use jetstream::command::{DeadLetterBatch, ErasedMessage, MAX_BATCH_MESSAGES};
use jetstream::{ApiError, Publish, config};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::{
    AccountReport, BatchId, DeadLetterReceipt, EncodedInfo, Exclusion, Forwarded, ForwardedRequest,
    GroupReports, ImportPage, ImportTopic, LogEnd, MemoryReport, MessageCopy, PeerCalls,
    PressureReport, RequestKey, Space, WaitingPulls,
};
use crate::archive_record::{History, PeerClaim};
use crate::level::Level;
use crate::meta::ServerFacts;
use crate::meta::allowance::TierUsage;
use crate::witness::{Record, Statement};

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

/// A request to another server of the cluster.
pub trait Rpc {
    type Reply: Serialize + DeserializeOwned + Send + 'static;
    /// The level that introduced it. [`call`] sends it to no release that lacks this level.
    const SINCE: Level = Level::FLOOR;

    fn encode(&self) -> Bytes;

    /// Encodes the handler's reply.
    fn reply(&self, reply: Self::Reply) -> Bytes {
        json(&reply)
    }
}

/// Calls a peer. `None` if it does not reply in time, or does not support the request.
pub fn call<R: Rpc>(
    peers: &dyn PeerCalls,
    to: NodeId,
    request: &R,
    timeout: Duration,
) -> impl Future<Output = Option<R::Reply>> + Send + use<R> {
    let is_supported = peers.supports(to, R::SINCE);
    let reply = is_supported.then(|| peers.call(to, request.encode(), timeout));
    async move { serde_json::from_slice(&reply?.await?).ok() }
}

fn json(value: &impl Serialize) -> Bytes {
    // Plain data with string or integer keys always serializes.
    serde_json::to_vec(value).unwrap_or_default().into()
}

/// Declares each request's type, its [`Rpc`] implementation and its variant of [`Request`]. A request that was
/// added above the floor has `since` and its level after its name.
macro_rules! rpcs {
    ($(
        $(#[$doc:meta])*
        $wire:literal $(since $level:literal)?: $name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty),* $(,)? } -> $reply:ty;
    )*) => {
        $(
            $(#[$doc])*
            #[derive(Debug, Clone, Serialize, Deserialize)]
            #[serde(tag = "ask", rename = $wire)]
            pub struct $name { $($(#[$attribute])* pub $field: $type),* }

            impl Rpc for $name {
                type Reply = $reply;
                $(const SINCE: Level = Level($level);)?

                fn encode(&self) -> Bytes {
                    json(self)
                }
            }
        )*

        /// Any request, as its receiver decodes it.
        #[derive(Debug, Deserialize)]
        #[serde(tag = "ask")]
        pub enum Request {
            $(#[serde(rename = $wire)] $name($name),)*
            #[serde(skip)]
            StoreDeadLetters(StoreDeadLetters),
            #[serde(skip)]
            StoreCaptured(StoreCaptured),
        }

        impl Request {
            pub fn encode(&self) -> Bytes {
                match self {
                    $(Request::$name(request) => request.encode(),)*
                    Request::StoreDeadLetters(request) => request.encode(),
                    Request::StoreCaptured(request) => request.encode(),
                }
            }
        }
    };
}

/// A server's space for a stream that leaves the archive.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Capacity {
    pub has_replica: bool,
    pub uses_archive: bool,
    pub stream_bytes: u64,
    /// Includes what the stream has on the volume already.
    pub available_bytes: u64,
}

rpcs! {
    /// Delivers a message of the bootstrap and join protocol.
    "formation": Formation { message: Vec<u8> } -> ();
    /// Reports a server's name, tags and capacity to the meta leader.
    "facts": ReportFacts { node: NodeId, facts: ServerFacts } -> ();
    /// Announces that the caller is shutting down, so that no leadership is transferred to it.
    "leaving": Leaving {} -> ();
    /// Whether the callee has lost its connection to `node`.
    "misses": IsUnreachable { node: NodeId } -> bool;
    /// The highest feature level that the callee accepts.
    "level": AcceptedLevel {} -> Level;
    /// The callee's own clock in Unix nanoseconds, unless that is likely to be wrong.
    "time": Time {} -> Option<i64>;
    /// The time that the callee trusts, which excludes clock steps on probation.
    "trusted_time": TrustedTime {} -> i64;
    /// The meta group's read index; `None` unless the callee is its leader.
    "meta_index": MetaReadIndex {} -> Option<u64>;
    /// Makes the callee apply all that the meta group has committed. False if that takes too long.
    "meta_catch_up" since 6: CatchUpMeta {} -> bool;
    /// Whether the caller, which has this name, is no longer a member of its cluster.
    "excluded": IsExcluded { cluster: ClusterId, name: String } -> Option<Exclusion>;
    /// The state of the groups that `node` belongs to, for the safe-to-stop check.
    "reliance": ReportGroups { node: NodeId } -> GroupReports;
    /// A part of what the callee has published about its import of nats-server's store; `None` if it has no import.
    "import": ReadImport { topic: ImportTopic, offset: usize } -> Option<ImportPage>;

    /// The infos of the account's streams that the callee leads; all of them if `names` is empty.
    "stream_infos": StreamInfos { account: String, names: Vec<String> } -> Vec<EncodedInfo>;
    /// The account's usage in the streams that the callee leads.
    "usage": AccountUsage { account: String } -> AccountReport;
    /// Reports every account's usage in the streams that the caller leads.
    "all_usage": ReportUsage {
        #[serde(deserialize_with = "usage_by_account")]
        accounts: BTreeMap<String, TierUsage>,
    } -> ();
    /// Reports the accounts whose usage has changed; an empty usage removes one. `serial` counts these reports since
    /// the last [`ReportUsage`]. False if the callee has missed one.
    "usage_changes": ReportUsageChanges {
        serial: u64,
        #[serde(deserialize_with = "usage_by_account")]
        accounts: BTreeMap<String, TierUsage>,
    } -> bool;
    /// Reports the accounts that are short of memory on the caller, in place of its last such report.
    "pressure": ReportPressure {
        accounts: PressureReport,
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        consumers: PressureReport,
    } -> ();
    /// Reports the caller's memory pool, in place of its last such report.
    "memory" since 6: ReportMemory { report: MemoryReport } -> ();
    /// Reports the fault of the caller's disk. It is repeated while it lasts.
    "disk": ReportDisk { fault: Option<DiskFault> } -> ();
    /// The recent peak delay of the callee's disk, if that is known.
    "disk_delay": DiskDelay {} -> Option<Duration>;
    /// The callee's free space, and the size of its replicas of these groups.
    "space": ReportSpace { groups: Vec<u64> } -> Space;
    /// Tells a stream's leader that the caller needs the space of its finished segments.
    "shortage": ReportShortage { group: u64 } -> ();
    /// The callee's space for all of a stream's messages.
    "capacity": StreamCapacity { group: u64 } -> Capacity;
    /// Brings the callee's archived segments back. True once it has them all on its disk.
    "recall": RecallSegments { group: u64 } -> bool;
    /// Checks a stream's existing consumers against new limits.
    "consumer_limits": CheckConsumerLimits {
        account: String,
        stream: String,
        limits: config::ConsumerLimits,
    } -> Option<ApiError>;
    /// Whether a stream's restore is incomplete; `None` if the callee has no replica, or one that is set aside.
    "awaits_backup": AwaitsBackup { group: u64 } -> Option<bool>;
    /// Whether the callee's replica has never stored a message. With `frozen_for`, the callee must also have frozen the
    /// stream for the replacement with that group.
    "unwritten" since 6: IsUnwritten { group: u64, frozen_for: Option<u64> } -> bool;
    /// Erases a message from a stream that is set aside, if it has this time. True if the callee leads that stream, and the
    /// message is gone.
    "erase_copy" since 6: EraseCopy { group: u64, seq: u64, time_ns: i64 } -> bool;
    /// The messages that the callee's replica has erased after `known`. `None` if it has no open replica.
    "erased" since 6: ReadErased { group: u64, known: Option<ErasedMessage> } -> Option<Vec<ErasedMessage>>;
    /// Tells the meta leader that a stream's Raft members are the assigned ones.
    "moved": ReportMoved {
        account: String,
        name: String,
        group: u64,
        replicas: Vec<NodeId>,
        /// The assignment's version.
        version: u64,
    } -> ();
    /// Tells the meta leader that a stream's restore was aborted.
    "restore_failed": ReportRestoreFailed { account: String, name: String, group: u64 } -> ();

    /// Forwards publishes that a former leader could not propose. True if the callee leads and takes them.
    "publish": ForwardPublishes {
        group: u64,
        #[serde(default)]
        batch: Option<BatchId>,
        messages: Vec<Forwarded>,
    } -> bool;
    /// Forwards pulls and acks that arrived during an election. True if the callee leads and takes them.
    "pulls": ForwardPulls { group: u64, requests: Vec<Forwarded> } -> bool;
    /// The log index that a linearizable read of a stream must see; `None` unless the callee is its leader.
    "read_index": StreamReadIndex { group: u64 } -> Option<u64>;
    /// Forwards an API request that reached a former leader. True if the callee takes it.
    "request": ForwardRequest { request: ForwardedRequest } -> bool;
    /// Whether the callee, a former leader, has executed this API request.
    "executed": WasExecuted { request: ForwardedRequest } -> bool;
    /// Reports the pull requests that wait at the consumers which the caller leads.
    "readers": ReportPulls { told: Vec<WaitingPulls> } -> ();
    /// Reports that the caller has stepped down and has ended the stream's waiting pulls itself.
    "readers_dismissed": PullsDismissed { group: u64 } -> ();
    /// Describes the callee's client that sent an API request; null if it has none.
    "asker": DescribeRequester {
        reply: String,
        request: RequestKey,
    } -> Value;
    /// Whether the callee's subscribers of a subject have too much unread data for a delivery, or for a reply.
    "congested": IsCongested {
        account: String,
        subject: String,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_reply: bool,
    } -> bool;
    /// Whether the account's leafnode remote with `jetstream_cluster_migrate` is down on the callee.
    "uplink_down": IsUplinkDown { account: String } -> bool;

    /// Asks a group's leader to remove the caller's corrupt or diverged replica, so that it can rejoin.
    "release": ReleaseReplica { group: u64 } -> Option<Release>;
    /// The checksums of the callee's running replicas of these groups.
    "checksums" since 6: ReadChecksums { groups: Vec<u64> } -> Vec<(u64, Checksums)>;
    /// A stored message, to repair a corrupt copy.
    "message": FetchMessage { group: u64, seq: u64 } -> Option<MessageCopy>;
    /// Whether the callee's replica is open and certain that it lacks a message.
    "lacks_message": LacksMessage { group: u64, seq: u64 } -> bool;
    /// The log index that a follower must apply before it acts on the stream's archive; `None` unless the callee is its
    /// leader.
    "archive_index": ArchiveReadIndex { group: u64 } -> Option<u64>;
    /// The version of the stream's object table up to which the callee needs no retired object.
    "archive_settled": ArchiveSettled { group: u64 } -> Option<u64>;
    /// Exchanges the renewals of the archive's ownership record. `None` if the callee has no archive.
    "archive_claim": ArchiveClaim { history: History } -> Option<PeerClaim>;
    /// Where the logs of these groups end on the callee. Empty until the callee refuses the stores in `fenced`.
    "log_ends": LogEnds { groups: Vec<u64>, fenced: BTreeSet<NodeId> } -> Vec<(u64, LogEnd)>;
    /// Makes the callee the only voter of each group that still has these voter sets.
    "continue_alone": ForceSingleVoter { groups: Vec<(u64, Vec<BTreeSet<NodeId>>)> } -> ();

    /// Reports the caller's state. Only its first report to a process has its records of the other stores. False if the
    /// callee lacks those.
    "testify" since 6: Testify {
        serial: u64,
        statement: Statement,
        witnessed: Option<Vec<(NodeId, Record)>>,
    } -> bool;
    /// Describes up to `count` of the callee's logs, from the group `first` on. `None` if it cannot read them now.
    "log_reports" since 6: ReportLogs { first: u64, count: usize } -> Option<Vec<(u64, LogReport)>>;
    /// A floor for the caller's muted replica; `None` unless the callee leads the group.
    "floor" since 6: ConfirmFloor { group: u64 } -> Option<Floor>;
    /// Asks the meta leader to give a stream back to servers that it has left, until its group has let them go again.
    "readmit" since 6: ReadmitHolders {
        account: String,
        name: String,
        group: u64,
        nodes: BTreeSet<NodeId>,
    } -> ();
    /// Asks the meta leader to create a stream anew, because no server has any of its log.
    "recreate" since 6: RecreateStream { account: String, name: String, group: u64 } -> ();
}

impl Request {
    pub fn decode(request: Bytes) -> Result<Request, UnsupportedRpc> {
        match request.first() {
            Some(&StoreDeadLetters::KIND) => StoreDeadLetters::decode(request)
                .map(Request::StoreDeadLetters)
                .map_err(UnsupportedRpc::new),
            Some(&StoreCaptured::KIND) => StoreCaptured::decode(request)
                .map(Request::StoreCaptured)
                .map_err(UnsupportedRpc::new),
            _ => serde_json::from_slice(&request).map_err(UnsupportedRpc::new),
        }
    }
}

/// Deserializes through a JSON value, because serde cannot parse integer map keys, such as tiers, inside an internally
/// tagged enum.
fn usage_by_account<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<BTreeMap<String, TierUsage>, D::Error> {
    serde_json::from_value(Value::deserialize(from)?).map_err(serde::de::Error::custom)
}

/// Stores dead letters in the stream `target`. The reply is `None` unless the callee leads it and learns the outcome.
/// Binary, because JSON would inflate the payloads.
#[derive(Debug, Clone)]
pub struct StoreDeadLetters {
    pub account: String,
    pub target: String,
    pub batch: DeadLetterBatch,
}

impl StoreDeadLetters {
    /// The first byte of the request. No JSON request starts with it.
    const KIND: u8 = 1;

    fn decode(encoded: Bytes) -> Result<Self, Damaged> {
        let (limit, mut input) = (encoded.len(), Reader::new(encoded));
        input.u8("request kind")?;
        let request = StoreDeadLetters {
            account: input.string(limit, "account")?,
            target: input.string(limit, "stream name")?,
            batch: DeadLetterBatch::read(&mut input)?,
        };
        input.finish("end of dead letters")?;
        Ok(request)
    }
}

impl Rpc for StoreDeadLetters {
    type Reply = Option<DeadLetterReceipt>;

    fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        out.u8(Self::KIND);
        out.str(&self.account);
        out.str(&self.target);
        self.batch.write(&mut out);
        out.finish()
    }
}

/// Stores publishes of MQTT clients in order. The reply is `None` unless the callee leads the stream. It has the outcomes of
/// the first messages, as far as they are certain.
#[derive(Debug, Clone)]
pub struct StoreCaptured {
    pub group: u64,
    /// The messages, each with its reply subject.
    pub messages: Vec<(Publish, Option<Bytes>)>,
}

impl StoreCaptured {
    const KIND: u8 = 2;

    fn decode(encoded: Bytes) -> Result<Self, Damaged> {
        let (limit, mut input) = (encoded.len(), Reader::new(encoded));
        input.u8("request kind")?;
        let (group, mut messages) = (input.u64("group")?, Vec::new());
        for _ in 0..input.count(MAX_BATCH_MESSAGES, "message count")? {
            let message = Publish {
                subject: input.bytes(limit, "subject")?,
                headers: input.bytes(limit, "headers")?,
                payload: input.bytes(limit, "payload")?,
            };
            let reply = input.bytes(limit, "reply subject")?;
            messages.push((message, (!reply.is_empty()).then_some(reply)));
        }
        input.finish("end of messages")?;
        Ok(StoreCaptured { group, messages })
    }
}

impl Rpc for StoreCaptured {
    type Reply = Option<Vec<Result<(), String>>>;

    fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        out.u8(Self::KIND);
        out.u64(self.group);
        out.u64(self.messages.len() as u64);
        for (message, reply) in &self.messages {
            out.bytes(&message.subject);
            out.bytes(&message.headers);
            out.bytes(&message.payload);
            out.bytes(reply.as_deref().unwrap_or_default());
        }
        out.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Peers that reply to everything. The ID of each is the newest level of its release.
    struct Releases;

    impl PeerCalls for Releases {
        fn call(
            &self,
            _: NodeId,
            _: Bytes,
            _: Duration,
        ) -> consensus::BoxFuture<'static, Option<Bytes>> {
            Box::pin(async { Some(json(&7)) })
        }

        fn is_online(&self, _: NodeId) -> bool {
            true
        }

        fn online(&self) -> Vec<NodeId> {
            Vec::new()
        }

        fn supports(&self, node: NodeId, level: Level) -> bool {
            node.0 >= u64::from(level.0)
        }
    }

    /// A request of the level after the floor.
    struct Newer;

    impl Rpc for Newer {
        type Reply = i64;
        const SINCE: Level = Level(Level::FLOOR.0 + 1);

        fn encode(&self) -> Bytes {
            Bytes::new()
        }
    }

    #[tokio::test]
    async fn a_request_is_sent_only_to_releases_that_handle_it() {
        let floor = u64::from(Level::FLOOR.0);
        for (level, expected) in [(floor, None), (floor + 1, Some(7))] {
            let reply = call(&Releases, NodeId(level), &Newer, Duration::ZERO);
            assert_eq!(reply.await, expected);
            let reply = call(&Releases, NodeId(level), &TrustedTime {}, Duration::ZERO);
            assert_eq!(reply.await, Some(7));
        }
    }

    #[test]
    fn a_report_of_pulls_has_the_empty_readers_that_the_last_release_requires() {
        let waiting = WaitingPulls {
            group: 16,
            consumer: "C".to_owned(),
            readers: [],
            report: crate::peer::PullReport {
                version: (1, 2),
                is_final: false,
                pulls: Default::default(),
                rates: None,
            },
        };
        let encoded = serde_json::to_value(&waiting).unwrap();
        assert_eq!(encoded["readers"], serde_json::json!([]));
        assert_eq!(
            serde_json::from_value::<WaitingPulls>(encoded).unwrap(),
            waiting
        );
    }

    #[test]
    fn requests_of_released_servers_keep_their_encoding() {
        for text in [
            r#"{"ask":"leaving"}"#,
            r#"{"ask":"meta_index"}"#,
            r#"{"ask":"misses","node":7}"#,
            r#"{"ask":"reliance","node":7}"#,
            r#"{"ask":"restore_failed","account":"A","name":"S","group":16}"#,
            r#"{"ask":"continue_alone","groups":[[16,[[1,2]]]]}"#,
        ] {
            let request = Request::decode(text.into()).unwrap();
            assert_eq!(request.encode(), text);
        }
        assert!(Request::decode(r#"{"ask":"StoreDeadLetters"}"#.into()).is_err());
    }
}
