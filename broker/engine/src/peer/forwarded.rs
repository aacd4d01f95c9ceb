//! What one server passes to another on behalf of clients.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::bus::Incoming;

/// Names a batch of one stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchId {
    /// The start of the server that forwards it.
    pub(crate) start: u64,
    pub(crate) number: u64,
}

/// A message on its way to the next leader.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Forwarded {
    pub(crate) subject: Vec<u8>,
    pub(crate) reply: Option<Vec<u8>>,
    pub(crate) headers: Vec<u8>,
    pub(crate) payload: Vec<u8>,
}

impl Forwarded {
    pub fn copy(message: &Incoming<'_>) -> Forwarded {
        Forwarded {
            subject: message.subject.to_vec(),
            reply: message.reply.map(<[u8]>::to_vec),
            headers: message.headers.to_vec(),
            payload: message.payload.to_vec(),
        }
    }

    pub fn as_incoming<'a>(&'a self, account: &'a str) -> Incoming<'a> {
        Incoming {
            account,
            subject: &self.subject,
            reply: self.reply.as_deref(),
            headers: &self.headers,
            payload: &self.payload,
            connection: 0,
            trace: None,
        }
    }
}

/// A request on its way to the next leader.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ForwardedRequest {
    pub(crate) account: String,
    pub(crate) request: Forwarded,
    /// How long its client still waits for the answer.
    pub(crate) patience: Duration,
    /// How often it was relayed between clusters.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) hops: u8,
}

/// What identifies a request beside its reply subject, which a client of any account can copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestKey {
    pub(crate) account: String,
    pub(crate) subject: String,
}

/// Who waits at one consumer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WaitingPulls {
    /// Of the stream.
    pub(crate) group: u64,
    pub(crate) consumer: String,
    pub(crate) readers: Vec<Reader>,
}

/// A pull request that waits.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reader {
    pub(crate) reply: String,
    /// Nanoseconds since 1970.
    pub(crate) expires_ns: Option<i64>,
}

fn is_zero(hops: &u8) -> bool {
    *hops == 0
}
