//! Redis channels, at most once in both directions.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use async_trait::async_trait;
use bridge_spec::{RedisPubSubSink, RedisPubSubSource};
use futures::StreamExt;
use redis::aio::MultiplexedConnection;
use redis::{RedisResult, Value};

use super::{client, connect};
use crate::buffer::Buffer;
use crate::endpoint::{PEER_TIMEOUT, Sink, within};
use crate::message::{Message, State, copy, pending};
use crate::nats::Lease;
use crate::position::Positions;
use crate::secrets::Secrets;
use crate::status::Status;
use crate::subscription::Subscription;

/// What a crash can lose.
const WINDOW: usize = 1024;
const PING_INTERVAL: Duration = Duration::from_secs(5);

pub async fn subscribe(
    spec: &RedisPubSubSource,
    secrets: &Secrets,
    buffer: Arc<Buffer>,
    status: Arc<Status>,
) -> Result<Subscription> {
    let (mut commands, messages) = client(&spec.server, secrets)?
        .get_async_pubsub()
        .await?
        .split();
    for channel in &spec.channels {
        commands.subscribe(channel).await?;
    }
    for pattern in &spec.patterns {
        commands.psubscribe(pattern).await?;
    }
    let messages = messages.map(|message| Message {
        subject: message.get_channel::<Vec<u8>>().unwrap_or_default().into(),
        payload: Some(copy(message.get_payload_bytes())),
        ..Message::default()
    });
    let failure = async move {
        loop {
            if let Err(error) = within(PEER_TIMEOUT, commands.ping::<()>()).await {
                return error.context("Redis");
            }
            tokio::time::sleep(PING_INTERVAL).await;
        }
    };
    Ok(Subscription::start(messages, failure, buffer, status))
}

/// Saves its position before it publishes, so that no restart repeats a message.
pub struct ChannelSink {
    connection: MultiplexedConnection,
    checkpoint: Option<(Arc<Lease>, Positions)>,
}

impl ChannelSink {
    pub async fn open(
        spec: &RedisPubSubSink,
        lease: Option<Arc<Lease>>,
        secrets: &Secrets,
    ) -> Result<ChannelSink> {
        let mut sink = ChannelSink {
            connection: connect(&spec.server, secrets).await?,
            checkpoint: None,
        };
        sink.probe().await?;
        if let Some(lease) = lease {
            let positions = lease.positions().await;
            sink.checkpoint = Some((lease, positions));
        }
        Ok(sink)
    }
}

#[async_trait]
impl Sink for ChannelSink {
    fn window(&self) -> usize {
        WINDOW
    }

    fn positions(&self) -> Option<&Positions> {
        self.checkpoint.as_ref().map(|(_, positions)| positions)
    }

    async fn send(&mut self, messages: &mut [Message]) -> Result<()> {
        // Nothing is given up for a connection that is already lost.
        self.probe().await?;
        let before = self.positions().cloned().unwrap_or_default();
        if let Some((lease, positions)) = &mut self.checkpoint
            && let Some(last) = messages
                .last()
                .and_then(|message| message.position.as_ref())
            && positions.follow(last)
        {
            lease.save_positions(positions.clone()).await?;
        }
        let mut pipeline = redis::pipe();
        let mut sent: Vec<_> = pending(messages).collect();
        for message in &mut sent {
            pipeline
                .cmd("PUBLISH")
                .arg(&*message.outgoing.target)
                .arg(&message.body()[..]);
            // Without a response it may have been published.
            message.confirm();
        }
        if pipeline.is_empty() {
            return Ok(());
        }
        let responses: Vec<RedisResult<Value>> = pipeline
            .ignore_errors()
            .query_async(&mut self.connection)
            .await
            .context("Redis")?;
        let mut result = Ok(());
        for (message, response) in sent.iter_mut().zip(responses) {
            if let Err(error) = response {
                message.state = State::Pending;
                message.failures = message.failures.saturating_add(1);
                result = result.and(Err(error));
            }
        }
        // The position goes back to the last message that was published.
        if result.is_err()
            && let Some((lease, positions)) = &mut self.checkpoint
        {
            *positions = before;
            let last = sent.iter().rfind(|message| !message.is_pending());
            if let Some(last) = last.and_then(|message| message.position.as_ref()) {
                positions.follow(last);
            }
            lease.save_positions(positions.clone()).await?;
        }
        result.context("Redis")
    }

    async fn probe(&mut self) -> Result<()> {
        redis::cmd("PING")
            .exec_async(&mut self.connection)
            .await
            .context("Redis")
    }
}
