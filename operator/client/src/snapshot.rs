//! Transfers stream snapshots, chunk by chunk, without decoding them.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use async_nats::{Client, Request, Subscriber};
use bytes::Bytes;
use futures::StreamExt as _;
use serde_json::{Value, json};

use crate::{Endpoint, StreamInfo, parse, request};

const SILENCE_MAX: Duration = Duration::from_secs(30);
/// nats-server does much of its work after the last chunk.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(600);

/// A snapshot that a server is sending. The server aborts it if the chunks are not read for a few seconds.
pub struct Download {
    client: Client,
    chunks: Subscriber,
}

impl Download {
    /// `options` is the request without `deliver_subject`. Also returns the stream as it was at the start.
    pub async fn begin(
        endpoint: &Endpoint,
        stream: &str,
        mut options: Value,
    ) -> Result<(StreamInfo, Download)> {
        let client = endpoint.client.clone();
        let inbox = client.new_inbox();
        let chunks = client.subscribe(inbox.clone()).await?;
        options["deliver_subject"] = inbox.into();
        let call = format!("STREAM.SNAPSHOT.{stream}");
        let info = endpoint.call_once(&call, &options).await?;
        Ok((info, Download { client, chunks }))
    }

    /// Acknowledges and returns the next chunk; `None` after the last.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>> {
        let next = tokio::time::timeout(SILENCE_MAX, self.chunks.next()).await;
        let chunk = next
            .ok()
            .flatten()
            .context("the server stopped sending the snapshot")?;
        if let Some(status) = chunk.status.filter(|status| !status.is_success()) {
            let description = chunk.description.unwrap_or_default();
            bail!("the server aborted the snapshot: {status} {description}");
        }
        if let Some(reply) = chunk.reply {
            self.client.publish(reply, Bytes::new()).await?;
        }
        Ok(Some(chunk.payload).filter(|payload| !payload.is_empty()))
    }
}

/// A restore that a server is receiving. If it is not finished, it leaves no stream.
pub struct Upload {
    client: Client,
    subject: String,
}

impl Upload {
    /// `state` has the `messages` and `bytes` that the server checks against its limits.
    pub async fn begin(
        endpoint: &Endpoint,
        stream: &str,
        config: &Value,
        state: &Value,
    ) -> Result<Upload> {
        let body = json!({"config": config, "state": state});
        let begun: Value = endpoint
            .call_once(&format!("STREAM.RESTORE.{stream}"), &body)
            .await?;
        let subject = begun["deliver_subject"].as_str();
        Ok(Upload {
            client: endpoint.client.clone(),
            subject: subject.context("the restore has no subject")?.to_owned(),
        })
    }

    pub fn chunk_bytes_max(&self) -> usize {
        self.client.max_payload()
    }

    /// An empty chunk would end the restore.
    pub async fn send(&self, chunk: Bytes) -> Result<()> {
        let response = request(&self.client, &self.subject, Request::new().payload(chunk)).await;
        let response = response.context("the server stopped accepting the restore")?;
        if !response.is_empty() {
            parse::<Value>(&self.subject, &response).context("the server refused the restore")?;
        }
        Ok(())
    }

    /// After an error without a [`code`](crate::code), the stream may exist.
    pub async fn finish(self) -> Result<StreamInfo> {
        let end = Request::new().timeout(Some(COMPLETION_TIMEOUT));
        let response = request(&self.client, &self.subject, end).await;
        let response = response.context("the server did not confirm the restore")?;
        parse(&self.subject, &response).context("the server refused the restore")
    }
}
