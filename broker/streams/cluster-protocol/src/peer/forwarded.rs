//! The client messages and requests that one server forwards to another.

use std::time::Duration;

use jetstream::consumer::{PullSnapshot, RateSnapshot};
use serde::{Deserialize, Serialize};

/// Identifies a forwarded batch of one stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchId {
    /// The start ID of the forwarding server.
    pub start: u64,
    pub number: u64,
}

/// A message on its way to the next leader.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Forwarded {
    pub subject: Vec<u8>,
    pub reply: Option<Vec<u8>>,
    pub headers: Vec<u8>,
    pub payload: Vec<u8>,
}

/// A request on its way to the next leader.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ForwardedRequest {
    pub account: String,
    pub request: Forwarded,
    /// How long its client still waits for the response.
    pub patience: Duration,
    /// How often it was relayed between clusters.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub hops: u8,
}

/// Identifies a request in addition to its reply subject, which a client of any account could copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestKey {
    pub account: String,
    pub subject: String,
}

/// The pull requests that wait at one consumer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WaitingPulls {
    /// The stream's group.
    pub group: u64,
    pub consumer: String,
    /// Always empty. Release 0.4.0 refuses a report without this field.
    #[serde(skip_deserializing)]
    pub readers: [(); 0],
    pub report: PullReport,
}

impl WaitingPulls {
    pub fn is_empty(&self) -> bool {
        self.report.pulls.is_empty() && self.report.rates.is_none()
    }

    /// The number of pull requests and tenants.
    pub fn entry_count(&self) -> usize {
        let rates = self.report.rates.as_ref();
        self.report.pulls.pull_count() + rates.map_or(0, RateSnapshot::tenant_count)
    }
}

/// A consumer's waiting pulls, with all that the next leader needs to continue them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PullReport {
    /// The leader's term and a serial number, which order the reports of one stream.
    pub version: (u64, u64),
    /// The leader has suspended its deliveries for a transfer. The reports of this version replace all earlier ones.
    pub is_final: bool,
    pub pulls: PullSnapshot,
    /// In a final report: the buckets of the consumer's delivery rates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rates: Option<RateSnapshot>,
}

fn is_zero(hops: &u8) -> bool {
    *hops == 0
}
