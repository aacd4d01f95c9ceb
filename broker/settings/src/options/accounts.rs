//! Accounts, what they share, and what they may use.

use std::time::Duration;

use super::{Permissions, User};

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Account {
    pub name: String,
    /// A public account key.
    pub nkey: Option<String>,
    pub users: Vec<User>,
    pub default_permissions: Option<Permissions>,
    /// Absent if the account may not use JetStream.
    pub jetstream: Option<AccountJetStream>,
    pub limits: AccountLimits,
    pub rate_limits: budget::Rates,
    pub exports: Vec<Export>,
    pub imports: Vec<Import>,
    pub mappings: Vec<Mapping>,
    pub message_trace: Option<MessageTrace>,
}

/// No limit where a field is absent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AccountLimits {
    pub max_connections: Option<u64>,
    pub max_subscriptions: Option<u64>,
    pub max_payload_bytes: Option<u64>,
    pub max_leafnodes: Option<u64>,
    pub max_state_bytes: Option<u64>,
}

/// No limit where a field is absent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AccountJetStream {
    pub max_memory_bytes: Option<u64>,
    pub max_store_bytes: Option<u64>,
    pub max_streams: Option<u64>,
    pub max_consumers: Option<u64>,
    pub max_ack_pending: Option<u64>,
    pub memory_max_stream_bytes: Option<u64>,
    pub store_max_stream_bytes: Option<u64>,
    /// Streams must set a size limit.
    pub max_bytes_required: bool,
    pub cluster_traffic: ClusterTraffic,
}

/// The account that carries the traffic between replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ClusterTraffic {
    #[default]
    System,
    Owner,
}

/// Whether messages flow from the exporter, or requests to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareKind {
    Stream,
    Service,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Export {
    pub kind: ShareKind,
    pub subject: String,
    /// Accounts that may import; any if absent.
    pub accounts: Option<Vec<String>>,
    pub response_type: ResponseKind,
    /// How long a service may take to answer; two minutes if absent.
    pub response_threshold: Option<Duration>,
    pub latency: Option<Latency>,
    /// Which token of the subject holds the importing account, counted from one.
    pub account_token_position: Option<u32>,
    pub allow_trace: bool,
}

/// How many messages answer one request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ResponseKind {
    #[default]
    Singleton,
    /// Any number; an empty message is the last.
    Stream,
    /// One response in parts; an empty message is the last.
    Chunked,
}

/// Which requests are measured, and where the result is published in the exporting account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Latency {
    pub sampling: Sampling,
    pub subject: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sampling {
    Percent(u8),
    /// Requests whose headers ask for a trace.
    Headers,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Import {
    pub kind: ShareKind,
    pub account: String,
    pub subject: String,
    pub prefix: Option<String>,
    pub to: Option<String>,
    /// Tell the exporting account who asks.
    pub share: bool,
    pub allow_trace: bool,
}

/// One mapping as configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mapping {
    pub source: String,
    pub destinations: Vec<Destination>,
}

/// The destination of a share of the messages. Any share that the weights leave over keeps its subject, or is
/// dropped if the source itself is one of the destinations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    pub subject: String,
    pub weight_percent: u8,
    /// Applies only on servers of this cluster, in place of the destinations without a cluster.
    pub cluster: Option<String>,
}

/// An account's settings for tracing messages that carry a `traceparent` header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageTrace {
    /// The subject that reports go to.
    pub destination: String,
    /// The percentage of such messages that is traced; 0 means all, as in claims.
    pub sampling_percent: u8,
}
