//! JetStream requests on a connection that is given up at its first failure, and what a bridge reads from the answers.

use anyhow::{Context, Result};
use async_nats::{HeaderMap, Request};
use bytes::Bytes;
use client::{RequestError, StoredMessage, StreamInfo, codes, unless};
use jiff::Timestamp;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

use super::connection::Connection;

pub const MESSAGE_ID: &str = "Nats-Msg-Id";
pub const EXPECTED_STREAM: &str = "Nats-Expected-Stream";

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct PublishAck {
    error: Option<IgnoredAny>,
    pub seq: u64,
    pub duplicate: bool,
}

impl PublishAck {
    /// There is one for each message, so only a rejection takes the slower, general path.
    pub fn parse(subject: &str, payload: &[u8]) -> Result<PublishAck, RequestError> {
        match serde_json::from_slice(payload) {
            Ok(ack @ PublishAck { error: None, .. }) => Ok(ack),
            _ => client::parse(subject, payload),
        }
    }
}

/// A timestamp of the API, in Unix nanoseconds; 0 if it is not valid.
pub fn nanoseconds(time: &str) -> i64 {
    let time = time.parse::<Timestamp>().ok();
    time.and_then(|time| i64::try_from(time.as_nanosecond()).ok())
        .unwrap_or_default()
}

/// Whether a publish may expect a last message ID. A replicated stream of nats-server 2.15 takes a mismatch for a
/// write error and stops, and any stream of a cluster can become replicated. Weir names its groups `S-HEX`.
pub fn tolerates_wrong_last_id(info: &StreamInfo) -> bool {
    let is_standalone = info.config.num_replicas <= 1 && info.cluster.name.is_empty();
    let group = info.cluster.raft_group.strip_prefix("S-");
    is_standalone || group.is_some_and(|number| u64::from_str_radix(number, 16).is_ok())
}

impl Connection {
    async fn exchange(&self, subject: &str, request: Request) -> Result<Bytes> {
        let answer = async { Ok(client::request(&self.client, subject, request).await?) };
        self.guard(answer).await
    }

    /// One attempt at a call of the API, such as `STREAM.INFO.ORDERS`.
    pub async fn call<T: DeserializeOwned>(&self, operation: String, body: Value) -> Result<T> {
        let subject = format!("{}.{operation}", self.api);
        let request = Request::new().payload(client::encode(&body).into());
        let answer = self.exchange(&subject, request).await;
        Ok(client::parse(&subject, &answer.context(operation)?)?)
    }

    pub async fn stream_info(&self, stream: &str) -> Result<StreamInfo> {
        self.call(format!("STREAM.INFO.{stream}"), Value::Null)
            .await
    }

    pub async fn get_message(
        &self,
        stream: &str,
        selector: Value,
    ) -> Result<Option<StoredMessage>> {
        #[derive(Deserialize)]
        struct Answer {
            message: StoredMessage,
        }
        let answer = self
            .call::<Answer>(format!("STREAM.MSG.GET.{stream}"), selector)
            .await;
        Ok(unless(codes::NO_MESSAGE_FOUND, answer)?.map(|answer| answer.message))
    }

    pub async fn get_sequence(&self, stream: &str, sequence: u64) -> Result<Option<StoredMessage>> {
        self.get_message(stream, json!({"seq": sequence})).await
    }

    /// Publishes one message and returns its sequence.
    pub async fn store(&self, subject: &str, headers: HeaderMap, payload: Bytes) -> Result<u64> {
        let request = Request::new().headers(headers).payload(payload);
        let answer = self.exchange(subject, request).await?;
        Ok(PublishAck::parse(subject, &answer)?.seq)
    }

    /// The subject on which a key of a bucket is written. Those of another domain or account are behind its API prefix.
    pub fn key_subject(&self, subject: &str) -> String {
        if *self.api == client::api_prefix(None) {
            subject.to_owned()
        } else {
            format!("{}.{subject}", self.api)
        }
    }

    /// The largest message, with its headers, that a stream can store.
    pub fn size_limit(&self, stream: &StreamInfo) -> usize {
        [
            i64::from(stream.config.max_msg_size),
            stream.config.max_bytes,
        ]
        .into_iter()
        .filter_map(|bytes| usize::try_from(client::limit(bytes)?).ok())
        .fold(self.max_payload, usize::min)
    }
}
