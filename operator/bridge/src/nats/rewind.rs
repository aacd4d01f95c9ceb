//! Corrects a checkpoint after a restore has made it older or newer than its stream.
//!
//! The IDs of the stream's messages name their positions, so the stream is read backwards to the last of each log.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use anyhow::Result;
use client::StreamInfo;
use futures::{Stream, StreamExt, TryStreamExt};

use super::api::{self, nanoseconds};
use super::checkpoint::{Checkpoint, Receipts};
use super::connection::Connection;
use super::headers;
use crate::history::History;
use crate::message::find_header;
use crate::position::Position;
use crate::status::GapReason;

pub const CONCURRENT_READS: usize = 16;
/// How far back the last message of a log is looked for.
const MAX_SEARCHED: usize = 65_536;
/// How many messages of other publishers are read to see whether the checkpoint is out of date.
const MAX_SAMPLED: usize = 256;

/// A stream that a bridge writes to.
pub struct Written<'a> {
    pub connection: &'a Connection,
    pub bridge: &'a str,
    pub stream: &'a str,
    pub info: &'a StreamInfo,
}

enum Slot {
    Removed,
    Foreign,
    Own(Position),
}

impl Written<'_> {
    async fn slot(&self, sequence: u64) -> Result<Slot> {
        let Some(stored) = self.connection.get_sequence(self.stream, sequence).await? else {
            return Ok(Slot::Removed);
        };
        let headers = headers::from_block(&stored.header_block()?);
        let id = find_header(&headers, api::MESSAGE_ID).and_then(|id| str::from_utf8(id).ok());
        let position = id.and_then(|id| Position::from_id(id, self.bridge));
        Ok(position.map_or(Slot::Foreign, Slot::Own))
    }

    pub async fn position_at(&self, sequence: u64) -> Result<Option<Position>> {
        Ok(match self.slot(sequence).await? {
            Slot::Own(position) => Some(position),
            Slot::Removed | Slot::Foreign => None,
        })
    }

    /// The bridge's messages among the last `limit` after `floor`, newest first.
    fn backwards(&self, floor: u64, limit: usize) -> impl Stream<Item = Result<(u64, Position)>> {
        let state = &self.info.state;
        let sequences = (state.first_seq.max(floor + 1)..=state.last_seq).rev();
        futures::stream::iter(sequences.take(limit))
            .map(move |sequence| async move {
                let position = self.position_at(sequence).await?;
                anyhow::Ok(position.map(|position| (sequence, position)))
            })
            .buffered(CONCURRENT_READS)
            .try_filter_map(|found| std::future::ready(Ok(found)))
    }

    /// A message that retention has removed counts as kept.
    async fn has_lost(&self, log: &str, sequence: u64) -> Result<bool> {
        Ok(sequence > self.info.state.last_seq
            || match self.slot(sequence).await? {
                Slot::Removed => false,
                Slot::Foreign => true,
                Slot::Own(position) => &*position.log != log,
            })
    }

    /// Whether the stream has lost the last message that it confirmed.
    pub async fn went_back(&self, receipts: &Receipts) -> Result<bool> {
        let newest = receipts.sequences.iter().max_by_key(|(_, at)| **at);
        match newest {
            Some((log, sequence)) => self.has_lost(log, *sequence).await,
            None => Ok(false),
        }
    }

    /// Moves each position back to what the stream holds. A log of which it holds nothing keeps its position, and is
    /// reported as a gap.
    pub async fn rewind(&self, checkpoint: &mut Checkpoint, history: &History) -> Result<()> {
        let mut lost = BTreeMap::new();
        for (log, sequence) in &checkpoint.receipts.sequences {
            if self.has_lost(log, *sequence).await? {
                lost.extend(checkpoint.positions.get(log).map(|at| (log.clone(), at)));
            }
        }
        checkpoint.in_doubt = None;
        let mut found = pin!(self.backwards(0, MAX_SEARCHED));
        while !lost.is_empty()
            && let Some((sequence, position)) = found.try_next().await?
        {
            if lost.remove(&position.log).is_some() {
                checkpoint.forget(&position.log);
                checkpoint.positions.include(&position);
                checkpoint.receipts.sequences.insert(position.log, sequence);
            }
        }
        let reason = if checkpoint.receipts.stream_created == nanoseconds(&self.info.created) {
            GapReason::SinkRewound
        } else {
            GapReason::SinkReplaced
        };
        for (log, position) in lost {
            checkpoint.receipts.sequences.remove(&log);
            let (key, last) = history.describe(&position);
            history.gap(reason, &key, format_args!("up to {last}"));
        }
        Ok(())
    }

    /// Moves the positions of `logs` forward to what the stream holds.
    pub async fn catch_up(
        &self,
        checkpoint: &mut Checkpoint,
        mut logs: Vec<Arc<str>>,
    ) -> Result<()> {
        if logs.is_empty() {
            return Ok(());
        }
        let sequences = checkpoint.receipts.sequences.values();
        let floor = sequences.max().copied().unwrap_or(0);
        let newest = pin!(self.backwards(floor, MAX_SAMPLED)).try_next().await?;
        if newest.is_none_or(|(_, at)| checkpoint.positions.covers(&at) || !logs.contains(&at.log))
        {
            return Ok(());
        }
        let mut found = pin!(self.backwards(floor, MAX_SEARCHED));
        while !logs.is_empty()
            && let Some((sequence, position)) = found.try_next().await?
        {
            if let Some(index) = logs.iter().position(|log| *log == position.log) {
                logs.swap_remove(index);
                checkpoint.positions.include(&position);
                checkpoint.receipts.sequences.insert(position.log, sequence);
            }
        }
        Ok(())
    }
}
