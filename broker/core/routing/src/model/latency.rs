//! Service latency measurements that are in progress.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Weak},
    time::{Instant, SystemTime},
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use wire::headers::SERVICE_REPLY;

use super::{account::Account, registry::Registry};
use crate::{client_info::ClientInfo, sharing_rules::Latency};

/// The suffix of a measured request's reply subject.
pub(crate) const MARK: &[u8] = b".T";

/// The headers that asked for a trace, by name.
pub(crate) type TraceHeaders = BTreeMap<String, Vec<String>>;

/// One request that is measured.
pub struct Measurement {
    pub registry: Weak<Registry>,
    pub exporter: Weak<Account>,
    /// The sampling rule, and the subject for the result.
    pub latency: Arc<Latency>,
    pub requestor: ClientInfo,
    pub header: TraceHeaders,
    pub started: SystemTime,
    pub started_at: Instant,
    /// The measurement of the responder's server, if that is another one.
    pub remote: Option<RemoteLatency>,
}

/// The measurement of the responder's server.
#[derive(Debug, Serialize, Deserialize)]
pub struct RemoteLatency {
    /// Nanoseconds from the request to the response, without the round trip to the client.
    pub service: u64,
    pub responder: ClientInfo,
}

/// The arrival times of one account's measured requests from other servers.
pub struct RemoteMeasurements {
    pub(crate) registry: Weak<Registry>,
    pub(crate) account: Weak<Account>,
    pub(crate) requests: Mutex<HashMap<Box<[u8]>, Instant>>,
}

/// Whether a reply subject belongs to a measured request.
#[inline]
pub fn is_measured(reply: &[u8]) -> bool {
    reply.ends_with(MARK) && reply.starts_with(SERVICE_REPLY.as_bytes())
}
