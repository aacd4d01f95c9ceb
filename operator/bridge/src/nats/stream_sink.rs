//! Publishes into a stream: pipelined, in order and, with a lease, exactly once.
//!
//! Each message expects the ID of the one before it, so a failure rejects the rest of the window instead of reordering
//! it. With a lease each also expects its exact sequence, which fences an instance that wakes up with an old window.
//! Where IDs cannot be expected, each message waits for the acknowledgement of the one before it.

use core::fmt::NumBuffer;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use async_nats::{HeaderMap, Subscriber, header};
use async_trait::async_trait;
use bridge_spec::BridgeId;
use client::{RequestError, StreamInfo, codes};
use futures::{StreamExt, TryStreamExt};

use super::api::{PublishAck, nanoseconds, tolerates_wrong_last_id};
use super::chain::Chain;
use super::checkpoint::{Checkpoint, InDoubt};
use super::connection::{Connection, Nats};
use super::lease::Lease;
use super::rewind::{CONCURRENT_READS, Written};
use crate::endpoint::{Sink, nonce};
use crate::message::{Cause, Message, Receipt, State, pending};
use crate::position::{Position, Positions};

const MAX_WINDOW: usize = 4096;
const SEQUENTIAL_WINDOW: usize = 128;
const MIN_WINDOW: usize = 16;
/// After other publishers have taken the expected sequence this often in a row, one window goes without it.
const MAX_CONFLICTS: u32 = 3;
/// How many of their messages may come before such a window for a successor still to find it.
const UNFENCED_SLACK: u64 = 4096;

pub struct StreamSink {
    connection: Connection,
    bridge: String,
    stream: String,
    info: StreamInfo,
    ordered: bool,
    lease: Option<Arc<Lease>>,
    checkpoint: Checkpoint,
    inbox: String,
    acks: Subscriber,
    window: usize,
    conflicts: u32,
}

impl StreamSink {
    pub async fn open(
        nats: &Nats,
        id: &BridgeId,
        spec: &bridge_spec::StreamSink,
        lease: Option<Arc<Lease>>,
        ordered: bool,
    ) -> Result<StreamSink> {
        let connection = nats.shared().await?;
        let info = connection.stream_info(&spec.name).await?;
        let filters = spec.target.filters();
        let overlaps = |own: &str| {
            filters
                .iter()
                .any(|filter| subject::overlaps(own.as_bytes(), filter.as_bytes()))
        };
        ensure!(
            info.subjects().any(overlaps),
            "it does not capture {}",
            filters.join(" or ")
        );
        let inbox = connection.client.new_inbox();
        let mut sink = StreamSink {
            acks: connection.client.subscribe(format!("{inbox}.*")).await?,
            checkpoint: match &lease {
                Some(lease) => lease.checkpoint().await,
                None => Checkpoint::default(),
            },
            connection,
            bridge: id.to_string(),
            stream: spec.name.clone(),
            info,
            ordered,
            lease,
            inbox,
            window: MAX_WINDOW,
            conflicts: 0,
        };
        sink.recover().await?;
        Ok(sink)
    }

    fn written(&self) -> Written<'_> {
        Written {
            connection: &self.connection,
            bridge: &self.bridge,
            stream: &self.stream,
            info: &self.info,
        }
    }

    /// Makes the checkpoint agree with the stream.
    async fn recover(&mut self) -> Result<()> {
        let Some(lease) = self.lease.clone() else {
            return Ok(());
        };
        let history = lease.history();
        let mut checkpoint = self.checkpoint.clone();
        let is_edited = !["", &self.stream].contains(&&*checkpoint.receipts.stream);
        if is_edited {
            checkpoint = Checkpoint::default();
        }
        history.confirm(&checkpoint.positions);
        if checkpoint.receipts.stream.is_empty() {
            self.written()
                .find_receipts(&mut checkpoint, history)
                .await?;
        } else if self.written().went_back(&checkpoint).await? {
            tracing::warn!("stream {} has lost messages that it confirmed", self.stream);
            self.written().rewind(&mut checkpoint, history).await?;
        }
        checkpoint.receipts.stream.clone_from(&self.stream);
        checkpoint.receipts.stream_created = nanoseconds(&self.info.created);
        self.checkpoint = checkpoint;
        self.resolve_doubt().await?;
        if !is_edited {
            let mut checkpoint = self.checkpoint.clone();
            self.written()
                .catch_up(&mut checkpoint, history.names())
                .await?;
            self.checkpoint = checkpoint;
        }
        self.remember().await;
        Ok(())
    }

    fn is_sequential(&self) -> bool {
        self.ordered && !tolerates_wrong_last_id(&self.info)
    }

    async fn refresh(&mut self) -> Result<()> {
        let info = self.connection.stream_info(&self.stream).await?;
        // Other publishers only make it longer. A read for each of their messages would cause the next conflict.
        let has_changed =
            info.created != self.info.created || info.state.last_seq < self.info.state.last_seq;
        self.info = info;
        ensure!(
            !has_changed || !self.written().went_back(&self.checkpoint).await?,
            "it was recreated or restored"
        );
        self.resolve_doubt().await
    }

    /// Finds out what the stream has stored of attempts whose acknowledgements were lost.
    async fn resolve_doubt(&mut self) -> Result<()> {
        let (last, created) = (self.info.state.last_seq, nanoseconds(&self.info.created));
        self.checkpoint
            .in_doubt
            .take_if(|in_doubt| in_doubt.stream_created != created);
        let Some(InDoubt {
            base,
            horizon,
            subject,
            ..
        }) = self.checkpoint.in_doubt.clone()
        else {
            return Ok(());
        };
        let newest = if last > base {
            self.last_position(subject).await?
        } else {
            None
        };
        if !newest.is_some_and(|position| self.checkpoint.found(&position, last)) {
            let written = self.written();
            let reads = futures::stream::iter(base + 1..=last.min(horizon))
                .map(|sequence| written.position_at(sequence));
            let found: Vec<_> = reads.buffered(CONCURRENT_READS).try_collect().await?;
            for (sequence, position) in (base + 1..).zip(found) {
                if let Some(position) = position {
                    self.checkpoint.found(&position, sequence);
                }
            }
        }
        self.checkpoint.settle_through(last);
        self.remember().await;
        Ok(())
    }

    /// A stream tells the ID of its last message, even a removed one, when it rejects a publish that expects another.
    async fn last_position(&self, subject: String) -> Result<Option<Position>> {
        if !self.info.captures(&subject) || !tolerates_wrong_last_id(&self.info) {
            return Ok(None);
        }
        let mut headers = HeaderMap::new();
        headers.insert(header::NATS_EXPECTED_LAST_MESSAGE_ID, nonce());
        let Err(error) = self
            .connection
            .store(&subject, headers, Default::default())
            .await
        else {
            return Ok(None);
        };
        let id = match error.downcast_ref() {
            Some(RequestError::Refused {
                error_code,
                description,
                ..
            }) => description
                .split_once(": ")
                .filter(|_| *error_code == codes::WRONG_LAST_ID),
            _ => return Err(error),
        };
        Ok(id.and_then(|(_, id)| Position::from_id(id, &self.bridge)))
    }

    /// Moves the positions past the dead letters at the start of a window, since the source resumes there.
    async fn record(&mut self, messages: &[Message]) {
        let is_open =
            |message: &Message| matches!(message.state, State::Pending | State::Refused(_));
        let settled = &messages[..messages.iter().position(is_open).unwrap_or(messages.len())];
        let passed = settled
            .iter()
            .filter(|it| !matches!(it.state, State::Confirmed(_)));
        for position in passed.filter_map(|message| message.position.as_ref()) {
            self.checkpoint.positions.include(position);
        }
        self.remember().await;
    }

    async fn remember(&self) {
        if let Some(lease) = &self.lease {
            lease.remember(self.checkpoint.clone()).await;
        }
    }

    /// Marks what the stream stores, and returns its first rejection. After an error the rest is in doubt.
    ///
    /// The attempt is truncated before a message that the stream cannot take.
    async fn publish(
        &mut self,
        attempt: &mut Vec<&mut Message>,
        mut chain: Chain,
    ) -> Result<Option<RequestError>> {
        let in_flight = if self.is_sequential() {
            1
        } else {
            attempt.len()
        };
        let mut start = 0;
        while start < attempt.len() {
            let together = &mut attempt[start..][..in_flight];
            let written = self.write(together, &mut chain).await?;
            let rejection = self.collect(&mut together[..written]).await?;
            start += written;
            if written < in_flight {
                attempt.truncate(start);
            }
            if rejection.is_some() {
                return Ok(rejection);
            }
        }
        Ok(None)
    }

    /// Returns how many messages went out.
    async fn write(&self, messages: &mut [&mut Message], chain: &mut Chain) -> Result<usize> {
        for (index, message) in messages.iter_mut().enumerate() {
            let Some(headers) = chain.link(message, &self.info) else {
                return Ok(index);
            };
            let subject = message.outgoing.target.to_string();
            let reply = [&self.inbox, index.format_into(&mut NumBuffer::new())].join(".");
            // This yields regularly, so the server works while the rest is prepared.
            self.connection
                .client
                .publish_with_reply_and_headers(subject, reply, headers, message.body())
                .await?;
        }
        Ok(messages.len())
    }

    /// Waits for the answer to each message.
    async fn collect(&mut self, attempt: &mut [&mut Message]) -> Result<Option<RequestError>> {
        let mut rejections = Vec::new();
        for _ in 0..attempt.len() {
            let answer = tokio::time::timeout(self.connection.timeout, self.acks.next())
                .await
                .ok()
                .flatten();
            let answer = answer.context("a publish was not acknowledged")?;
            ensure!(answer.status.is_none(), "it has no leader, or was deleted");
            let index = answer
                .subject
                .rsplit('.')
                .next()
                .and_then(|index| index.parse::<usize>().ok());
            let index = index
                .filter(|index| *index < attempt.len())
                .context("an acknowledgement is for no message")?;
            let message = &mut *attempt[index];
            match PublishAck::parse(&message.outgoing.target, &answer.payload) {
                Err(error @ RequestError::Refused { error_code, .. }) => {
                    if [codes::MESSAGE_TOO_LARGE, codes::HEADERS_TOO_LARGE].contains(&error_code) {
                        message.refuse(Cause::TooLarge, &error);
                    }
                    rejections.push((index, error));
                }
                Err(error) => return Err(error).context("a subscriber answers on its subjects"),
                Ok(ack) => {
                    ensure!(ack.seq > 0, "a subscriber answers on its subjects");
                    message.state = State::Confirmed(Some(Receipt {
                        sequence: ack.seq,
                        duplicate: ack.duplicate,
                    }));
                    if let Some(position) = &message.position {
                        self.checkpoint.stored(position, ack.seq);
                    }
                }
            }
        }
        Ok(rejections
            .into_iter()
            .min_by_key(|(index, _)| *index)
            .map(|(_, error)| error))
    }

    async fn attempt(&mut self, messages: &mut [Message]) -> Result<()> {
        let mut attempt: Vec<&mut Message> = pending(messages).collect();
        let earlier = self.checkpoint.in_doubt.clone();
        if earlier.is_some() {
            // Within one log, a stored message proves its predecessors whichever attempt wrote it.
            attempt.truncate(
                attempt
                    .chunk_by(|a, b| a.log() == b.log())
                    .next()
                    .map_or(0, <[_]>::len),
            );
        }
        let fenced = self.lease.is_some() && self.conflicts < MAX_CONFLICTS;
        let base = self.info.state.last_seq;
        let end = base + attempt.len() as u64;
        let chain = Chain::new(
            &self.stream,
            self.connection.size_limit(&self.info),
            self.ordered && !self.is_sequential(),
            fenced.then_some(base),
        );
        let Some(first) = attempt.first_mut() else {
            return Ok(());
        };
        // The checkpoint needs a subject that the stream captures.
        if chain.clone().link(first, &self.info).is_none() {
            return Ok(());
        }
        if let Some(lease) = &self.lease {
            let in_doubt = InDoubt {
                stream_created: nanoseconds(&self.info.created),
                base,
                horizon: if fenced { end } else { end + UNFENCED_SLACK },
                subject: first.outgoing.target.to_string(),
                runs: Vec::new(),
            };
            self.checkpoint.begin(
                in_doubt,
                attempt
                    .iter()
                    .filter_map(|message| message.position.as_ref()),
            );
            lease.save(self.checkpoint.clone()).await?;
        }
        let connection = self.connection.clone();
        let rejection = connection.guard(self.publish(&mut attempt, chain)).await;
        if rejection.is_ok() {
            self.checkpoint.in_doubt = earlier.map(|earlier| InDoubt {
                runs: Vec::new(),
                ..earlier
            });
        }
        self.remember().await;
        let rejection = rejection?;

        let is_new = |message: &&&mut Message| matches!(&message.state, State::Confirmed(Some(receipt)) if !receipt.duplicate);
        let stored = attempt.iter().take_while(is_new).count();
        self.conflicts = match (fenced, stored) {
            (true, 0) => self.conflicts + 1,
            (true, _) => 0,
            (false, _) => MAX_CONFLICTS - 1,
        };
        self.window = if rejection.is_none() {
            self.window * 2
        } else {
            stored * 2
        }
        .clamp(MIN_WINDOW, MAX_WINDOW);
        match rejection {
            None if fenced && stored == attempt.len() => {
                let end = base + stored as u64;
                self.info.state.last_seq = end;
                self.checkpoint.settle_through(end);
                Ok(())
            }
            Some(error) if !is_harmless(&error) => Err(anyhow!(error)),
            _ if self.lease.is_some() => self.refresh().await,
            _ => Ok(()),
        }
    }
}

/// Whether the next attempt can follow at once: another publisher came between, or one message was refused.
fn is_harmless(error: &RequestError) -> bool {
    use codes::*;
    let harmless = [
        WRONG_LAST_ID,
        WRONG_LAST_SEQUENCE,
        WRONG_LAST_SEQUENCE_IN_FLIGHT,
        MESSAGE_TOO_LARGE,
        HEADERS_TOO_LARGE,
    ];
    error.code().is_some_and(|code| harmless.contains(&code))
}

#[async_trait]
impl Sink for StreamSink {
    fn window(&self) -> usize {
        if self.is_sequential() {
            self.window.min(SEQUENTIAL_WINDOW)
        } else {
            self.window
        }
    }

    fn positions(&self) -> Option<&Positions> {
        self.lease.as_ref().map(|_| &self.checkpoint.positions)
    }

    async fn send(&mut self, messages: &mut [Message]) -> Result<()> {
        let result = self.attempt(messages).await;
        if self.lease.is_some() {
            self.record(messages).await;
        }
        result.with_context(|| format!("stream {}", self.stream))
    }

    async fn probe(&mut self) -> Result<()> {
        self.refresh()
            .await
            .with_context(|| format!("stream {}", self.stream))
    }
}
