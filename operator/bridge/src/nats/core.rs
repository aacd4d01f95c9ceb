//! Core NATS as a source and a sink.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use bridge_spec::{BridgeId, NatsSource};
use futures::StreamExt;
use futures::stream::select_all;
use tokio::time::timeout;

use super::connection::{Connection, Nats};
use super::headers;
use crate::buffer::Buffer;
use crate::endpoint::{PEER_TIMEOUT, Sink, within};
use crate::message::{Cause, Message, copy, pending};
use crate::status::Status;
use crate::subscription::Subscription;

const WINDOW: usize = 1024;
/// How long a sink waits for the server to deny its first message. The client library offers no round trip that needs
/// no permission: its flush only writes to the socket.
const DENIAL_WAIT: Duration = Duration::from_millis(500);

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

/// A denied message fails the sink. The next sink holds its first message back if that is denied too, so a lasting
/// denial does not drain the source.
pub struct CoreSink {
    connection: Connection,
    has_published: bool,
}

impl CoreSink {
    pub async fn open(nats: &Nats) -> Result<CoreSink> {
        Ok(CoreSink {
            connection: nats.shared().await?,
            has_published: false,
        })
    }
}

#[async_trait]
impl Sink for CoreSink {
    fn window(&self) -> usize {
        WINDOW
    }

    async fn send(&mut self, messages: &mut [Message]) -> Result<()> {
        self.connection.check()?;
        let client = &self.connection.client;
        let sending = async {
            for message in pending(messages) {
                let (headers, body) = (headers::outgoing(message), message.body());
                let (size, limit) = (
                    headers::wire_size(&headers) + body.len(),
                    client.max_payload(),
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
                if !self.has_published
                    && let Ok(error) = timeout(DENIAL_WAIT, self.connection.failed()).await
                {
                    return Err(error);
                }
                self.has_published = true;
                message.confirm();
            }
            anyhow::Ok(client.flush().await?)
        };
        self.connection.guard(within(PEER_TIMEOUT, sending)).await
    }

    async fn probe(&mut self) -> Result<()> {
        self.connection.check()
    }
}
