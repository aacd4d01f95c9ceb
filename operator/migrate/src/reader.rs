//! Reads a range of a stream in order, through a temporary consumer.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use client::Endpoint;
use futures::StreamExt as _;
use serde_json::{Value, json};

const BATCH_MESSAGES: u64 = 2048;
const BATCH_BYTES: usize = 8 * 1024 * 1024;
/// How long a pull waits for messages that were removed after the consumer counted them.
const PULL_EXPIRY: Duration = Duration::from_secs(3);
const NO_RESPONDERS_DELAY: Duration = Duration::from_millis(250);
const EMPTY_PULLS_MAX: usize = 10;
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// When the server removes the consumer of a run that was killed.
const INACTIVE_THRESHOLD: Duration = Duration::from_secs(60);
/// Headers that are instructions for the publish, and that a mirror drops.
const DROPPED_HEADERS: [&str; 2] = ["Nats-Expected-", "Nats-Batch-"];

#[derive(Debug, PartialEq, Eq)]
pub struct Message {
    pub seq: u64,
    time_ns: u64,
    subject: async_nats::Subject,
    headers: BTreeMap<String, Vec<String>>,
    payload: Bytes,
}

pub struct Reader<'a> {
    endpoint: &'a Endpoint,
    stream: &'a str,
    /// `STREAM.CONSUMER`.
    consumer: String,
    /// What is still to be fetched.
    range: RangeInclusive<u64>,
    seems_drained: bool,
    pub ready: VecDeque<Message>,
}

impl<'a> Reader<'a> {
    pub async fn open(
        endpoint: &'a Endpoint,
        stream: &'a str,
        range: RangeInclusive<u64>,
    ) -> Result<Self> {
        let config = json!({
            "description": "weir migrate",
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": range.start(),
            "ack_policy": "none",
            "mem_storage": true,
            "num_replicas": 0,
        });
        let mut body = json!({"stream_name": stream, "config": config});
        // A stream's own limit for this, if it has one, is the default.
        let config = endpoint.stream(stream).await?.config;
        if config.consumer_limits.inactive_threshold_ns <= 0 {
            body["config"]["inactive_threshold"] = nanoseconds(INACTIVE_THRESHOLD);
        }
        let created: Value = endpoint
            .call(&format!("CONSUMER.CREATE.{stream}"), &body)
            .await?;
        let name = created["name"]
            .as_str()
            .context("the consumer has no name")?;
        Ok(Reader {
            endpoint,
            stream,
            consumer: format!("{stream}.{name}"),
            range,
            seems_drained: created["num_pending"] == 0,
            ready: VecDeque::new(),
        })
    }

    /// Afterwards `ready` is empty only at the end of the range.
    pub async fn fill(&mut self) -> Result<()> {
        for _ in 0..EMPTY_PULLS_MAX {
            if self.range.is_empty() || !self.ready.is_empty() {
                return Ok(());
            }
            // The consumer can be on a replica that lags, so only the stream's leader can confirm the end.
            if self.seems_drained {
                let (start, end) = self.range.clone().into_inner();
                let next = self.endpoint.first_from(self.stream, start).await?;
                if next.is_none_or(|next| next.seq > end) {
                    self.range = end + 1..=end;
                    return Ok(());
                }
            }
            self.pull().await?;
        }
        bail!(
            "the consumer does not deliver sequence {}",
            self.range.start()
        )
    }

    async fn pull(&mut self) -> Result<()> {
        let client = &self.endpoint.client;
        let batch = BATCH_MESSAGES.min(self.range.end() - self.range.start() + 1);
        let pull = json!({
            "batch": batch,
            "max_bytes": BATCH_BYTES.max(2 * client.max_payload()),
            "expires": nanoseconds(PULL_EXPIRY),
        });
        let inbox = client.new_inbox();
        let mut messages = client.subscribe(inbox.clone()).await?;
        let subject = format!("{}.CONSUMER.MSG.NEXT.{}", self.endpoint.api, self.consumer);
        client
            .publish_with_reply(subject, inbox, pull.to_string().into())
            .await?;
        for _ in 0..batch {
            let next = tokio::time::timeout(SILENCE_MAX, messages.next()).await;
            let message = next
                .ok()
                .flatten()
                .context("timed out reading the stream")?;
            let Some([seq, time_ns, pending]) = message.reply.as_deref().and_then(metadata) else {
                match message.status {
                    Some(async_nats::StatusCode::TIMEOUT) => {}
                    // In a nats-server cluster, a new consumer's interest takes a moment to spread.
                    Some(async_nats::StatusCode::NO_RESPONDERS) => {
                        tokio::time::sleep(NO_RESPONDERS_DELAY).await
                    }
                    _ if !self.ready.is_empty() => {}
                    status => bail!(
                        "cannot read the stream: status {} {}",
                        status.map_or(0, |it| it.as_u16()),
                        message.description.unwrap_or_default()
                    ),
                }
                break;
            };
            self.seems_drained = pending == 0;
            if self.range.contains(&seq) {
                let headers = message.headers.iter().flat_map(|headers| headers.iter());
                let headers = headers.map(|(name, values)| {
                    (
                        name.to_string(),
                        values.iter().map(ToString::to_string).collect(),
                    )
                });
                let is_kept =
                    |name: &str| !DROPPED_HEADERS.iter().any(|start| name.starts_with(start));
                self.ready.push_back(Message {
                    seq,
                    time_ns,
                    headers: headers.filter(|(name, _)| is_kept(name)).collect(),
                    subject: message.subject,
                    payload: message.payload,
                });
            }
            self.range = (seq + 1).max(*self.range.start())..=*self.range.end();
            if self.seems_drained || self.range.is_empty() {
                break;
            }
        }
        self.seems_drained |= self.ready.is_empty();
        Ok(())
    }

    pub async fn close(self) {
        // Otherwise the server removes it later.
        let call = format!("CONSUMER.DELETE.{}", self.consumer);
        self.endpoint
            .call_once::<Value>(&call, &Value::Null)
            .await
            .ok();
    }
}

fn nanoseconds(duration: Duration) -> Value {
    (duration.as_nanos() as u64).into()
}

/// Stream sequence, time and pending count of an ack subject, with or without domain and account.
fn metadata(reply: &str) -> Option<[u64; 3]> {
    let tokens: Vec<&str> = reply.strip_prefix("$JS.ACK.")?.split('.').collect();
    let numbers = tokens.get(if tokens.len() == 7 { 3 } else { 5 }..)?;
    let number = |index: usize| numbers.get(index)?.parse().ok();
    Some([number(0)?, number(2)?, number(3)?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_ack_subject_are_read() {
        assert_eq!(metadata("$JS.ACK.S.c.1.20.3.400.5"), Some([20, 400, 5]));
        assert_eq!(
            metadata("$JS.ACK.hub.hash.S.c.1.20.3.400.5"),
            Some([20, 400, 5])
        );
        assert_eq!(metadata("$JS.ACK.S.c"), None);
    }
}
