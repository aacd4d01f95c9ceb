//! The requests and answers of the JetStream API that a bridge uses.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result};
use async_nats::{HeaderMap, Request};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::connection::Connection;
use crate::endpoint::within;

/// A request to a leader that has died is never answered.
pub const TIMEOUT: Duration = Duration::from_secs(5);

pub const MESSAGE_ID: &str = "Nats-Msg-Id";
pub const EXPECTED_STREAM: &str = "Nats-Expected-Stream";

pub mod code {
    pub const CONSUMER_NOT_FOUND: u32 = 10014;
    pub const NO_MESSAGE: u32 = 10037;
    pub const MESSAGE_TOO_LARGE: u32 = 10054;
    pub const STREAM_NOT_FOUND: u32 = 10059;
    pub const WRONG_LAST_ID: u32 = 10070;
    pub const WRONG_LAST_SEQUENCE: u32 = 10071;
    pub const HEADERS_TOO_LARGE: u32 = 10097;
    pub const MAX_ACK_PENDING_EXCEEDED: u32 = 10121;
    pub const WRONG_LAST_SEQUENCE_IN_FLIGHT: u32 = 10164;
}

#[derive(Clone, Debug, Deserialize)]
pub struct ApiError {
    #[serde(default, rename = "err_code")]
    pub code: u32,
    #[serde(default)]
    pub description: String,
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.description, self.code)
    }
}

impl std::error::Error for ApiError {}

pub fn has_code(error: &anyhow::Error, codes: &[u32]) -> bool {
    error
        .downcast_ref::<ApiError>()
        .is_some_and(|error| codes.contains(&error.code))
}

/// Turns one error of the API into `None`.
pub fn unless<T>(code: u32, result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if has_code(&error, &[code]) => Ok(None),
        result => result.map(Some),
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct PublishAck {
    pub error: Option<ApiError>,
    pub seq: u64,
    pub duplicate: bool,
}

#[derive(Deserialize)]
pub struct StreamInfo {
    pub config: StreamConfig,
    pub state: StreamState,
    #[serde(deserialize_with = "nanoseconds")]
    pub created: i64,
    #[serde(default)]
    cluster: Option<Placement>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Placement {
    name: String,
    raft_group: String,
}

impl StreamInfo {
    /// Whether a publish may expect a last message ID. A replicated stream of nats-server 2.15 takes a mismatch for a
    /// write error and stops, and any stream of a cluster can become replicated. Weir names its groups `S-HEX`.
    pub fn tolerates_wrong_last_id(&self) -> bool {
        let is_standalone = self.config.num_replicas <= 1
            && self.cluster.as_ref().is_none_or(|it| it.name.is_empty());
        let group = self
            .cluster
            .as_ref()
            .and_then(|it| it.raft_group.strip_prefix("S-"));
        is_standalone || group.is_some_and(|number| u64::from_str_radix(number, 16).is_ok())
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct StreamConfig {
    pub subjects: Vec<String>,
    pub retention: String,
    pub max_msg_size: i64,
    pub max_bytes: i64,
    pub max_msgs_per_subject: i64,
    pub num_replicas: u64,
}

#[derive(Deserialize)]
pub struct StreamState {
    #[serde(default)]
    pub first_seq: u64,
    pub last_seq: u64,
}

#[derive(Deserialize)]
pub struct Stored {
    pub subject: String,
    pub seq: u64,
    #[serde(default, deserialize_with = "base64")]
    pub hdrs: Vec<u8>,
    #[serde(default, deserialize_with = "base64")]
    pub data: Vec<u8>,
    #[serde(deserialize_with = "nanoseconds")]
    pub time: i64,
}

fn base64<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    let text = Option::<String>::deserialize(from)?.unwrap_or_default();
    BASE64_STANDARD
        .decode(text)
        .map_err(serde::de::Error::custom)
}

fn nanoseconds<'de, D: Deserializer<'de>>(from: D) -> Result<i64, D::Error> {
    let time = OffsetDateTime::parse(&String::deserialize(from)?, &Rfc3339)
        .map_err(serde::de::Error::custom)?;
    Ok(i64::try_from(time.unix_timestamp_nanos()).unwrap_or_default())
}

impl StreamConfig {
    pub fn captures(&self, subject: &str) -> bool {
        self.subjects
            .iter()
            .any(|filter| subject::matches(filter.as_bytes(), subject.as_bytes()))
    }

    /// The largest message, with its headers, that the stream can store.
    pub fn size_limit(&self, connection: &Connection) -> usize {
        let limits = [self.max_msg_size, self.max_bytes]
            .into_iter()
            .filter(|limit| *limit > 0);
        limits
            .filter_map(|limit| usize::try_from(limit).ok())
            .fold(connection.client.max_payload(), usize::min)
    }
}

impl Connection {
    async fn exchange(&self, subject: String, request: Request) -> Result<Bytes> {
        let answer = self.guard(within(
            TIMEOUT,
            self.client.send_request(subject.clone(), request),
        ));
        Ok(answer.await.context(subject)?.payload)
    }

    /// Sends `body` to `$JS.API.OPERATION`.
    pub async fn call<T: DeserializeOwned>(&self, operation: String, body: Value) -> Result<T> {
        #[derive(Deserialize)]
        struct Failure {
            error: Option<ApiError>,
        }
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let answer = self
            .exchange(
                format!("$JS.API.{operation}"),
                Request::new().payload(body.into()),
            )
            .await?;
        match serde_json::from_slice::<Failure>(&answer)?.error {
            Some(error) => Err(error.into()),
            None => Ok(serde_json::from_slice(&answer)?),
        }
    }

    pub async fn stream_info(&self, stream: &str) -> Result<StreamInfo> {
        self.call(format!("STREAM.INFO.{stream}"), Value::Null)
            .await
    }

    pub async fn get_message(&self, stream: &str, selector: Value) -> Result<Option<Stored>> {
        #[derive(Deserialize)]
        struct Answer {
            message: Stored,
        }
        let answer = self
            .call::<Answer>(format!("STREAM.MSG.GET.{stream}"), selector)
            .await;
        Ok(unless(code::NO_MESSAGE, answer)?.map(|answer| answer.message))
    }

    pub async fn get_sequence(&self, stream: &str, sequence: u64) -> Result<Option<Stored>> {
        self.get_message(stream, json!({"seq": sequence})).await
    }

    /// Publishes one message and returns its sequence.
    pub async fn store(&self, subject: String, headers: HeaderMap, payload: Bytes) -> Result<u64> {
        let answer = self
            .exchange(subject, Request::new().headers(headers).payload(payload))
            .await?;
        let ack: PublishAck = serde_json::from_slice(&answer)?;
        ack.error.map_or(Ok(ack.seq), |error| Err(error.into()))
    }
}
