//! Core NATS as a source and a sink.

use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use bridge_spec::{BridgeId, NatsSource};
use futures::StreamExt;
use futures::stream::select_all;

use super::connection::{Connection, Nats};
use super::headers;
use crate::buffer::Buffer;
use crate::endpoint::{CONFIRM_TIMEOUT, PEER_TIMEOUT, Sink, within};
use crate::message::{Cause, Message, copy, pending};
use crate::status::Status;
use crate::subscription::Subscription;

const WINDOW: usize = 1024;

/// The instances of a bridge form a queue group.
pub async fn subscribe(
    nats: &Nats,
    id: &BridgeId,
    spec: &NatsSource,
    buffer: Arc<Buffer>,
    status: Arc<Status>,
) -> Result<Subscription> {
    let connection = nats.connect().await?;
    let mut subscribers = Vec::new();
    for subject in &spec.subjects {
        subscribers.push(
            connection
                .client
                .queue_subscribe(subject.clone(), id.consumer())
                .await?,
        );
    }
    connection
        .guard(within(PEER_TIMEOUT, connection.client.flush()))
        .await?;
    // A copy, because a queued slice would keep the client's whole read buffer.
    let messages = select_all(subscribers).map(|message| {
        headers::incoming(
            &message.subject,
            headers::from_map(message.headers.as_ref()),
            copy(&message.payload),
        )
    });
    let failure = async move { connection.failed().await };
    Ok(Subscription::start(messages, failure, buffer, status))
}

/// Confirms a window once the server has processed it without an error. An error does not identify its message, so
/// the messages of a failed window are sent one at a time. A lasting denial then does not keep repeating the others.
pub struct CoreSink(Connection);

impl CoreSink {
    pub async fn open(nats: &Nats) -> Result<CoreSink> {
        nats.connect().await.map(CoreSink)
    }
}

#[async_trait]
impl Sink for CoreSink {
    fn window(&self) -> usize {
        WINDOW
    }

    async fn send(&mut self, messages: &mut [Message]) -> Result<()> {
        self.0.check()?;
        let client = &self.0.client;
        let mut count = 0;
        let sending = async {
            for message in pending(messages) {
                let (headers, body) = (headers::outgoing(message), message.body());
                let (size, limit) = (
                    headers::wire_size(&headers) + body.len(),
                    self.0.max_payload,
                );
                if size > limit {
                    message.refuse(
                        Cause::TooLarge,
                        format_args!("{size} bytes with headers; the limit is {limit}"),
                    );
                    break;
                }
                client
                    .publish_with_headers(message.outgoing.target.to_string(), headers, body)
                    .await?;
                count += 1;
                if message.failures > 0 {
                    break;
                }
            }
            self.0.round_trip().await
        };
        let result = self.0.guard(within(CONFIRM_TIMEOUT, sending)).await;
        for message in pending(messages).take(count) {
            if result.is_ok() {
                message.confirm();
            } else {
                message.failures = message.failures.saturating_add(1);
            }
        }
        result
    }

    async fn probe(&mut self) -> Result<()> {
        self.0.check()
    }
}
