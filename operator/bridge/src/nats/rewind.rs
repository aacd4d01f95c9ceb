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
use super::checkpoint::Checkpoint;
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

/// What a stream holds, from its end backwards. A sequence is 0 if there is none.
#[derive(Default)]
struct Search {
    /// The last message of each log that was asked for, with its sequence.
    found: BTreeMap<Arc<str>, (u64, Position)>,
    /// The sequence of the bridge's last message.
    newest: u64,
    /// The last sequence that is known to have been removed.
    removed: u64,
    /// The last sequence that was not read.
    unread: u64,
}

impl Search {
    /// Whether a log that was not found has never been in the stream at `first` or later.
    fn has_nothing_from(&self, first: u64) -> bool {
        self.removed.max(self.unread) < first
    }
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

    /// A message that retention has removed counts as kept, unless the stream is not the one that confirmed it.
    async fn has_lost(&self, checkpoint: &Checkpoint, sequence: u64) -> Result<bool> {
        let receipts = &checkpoint.receipts;
        Ok(sequence > self.info.state.last_seq
            || match self.slot(sequence).await? {
                Slot::Removed => receipts.stream_created != nanoseconds(&self.info.created),
                Slot::Foreign => true,
                Slot::Own(position) => {
                    !checkpoint.positions.covers(&position)
                        || receipts.sequences.get(&position.log) < Some(&sequence)
                }
            })
    }

    /// Whether the stream has lost the last message that it confirmed.
    pub async fn went_back(&self, checkpoint: &Checkpoint) -> Result<bool> {
        match checkpoint.receipts.sequences.values().max() {
            Some(sequence) => self.has_lost(checkpoint, *sequence).await,
            None => Ok(false),
        }
    }

    /// Looks for the last message of each log.
    async fn search(&self, logs: &[Arc<str>]) -> Result<Search> {
        let state = &self.info.state;
        let sequences = (state.first_seq.max(1)..=state.last_seq).rev();
        let slots = futures::stream::iter(sequences.take(MAX_SEARCHED))
            .map(|sequence| async move { anyhow::Ok((sequence, self.slot(sequence).await?)) });
        let mut slots = pin!(slots.buffered(CONCURRENT_READS));
        let mut search = Search {
            unread: state.last_seq,
            ..Search::default()
        };
        while search.found.len() < logs.len()
            && let Some((sequence, slot)) = slots.try_next().await?
        {
            search.unread = sequence - 1;
            match slot {
                Slot::Removed => search.removed = search.removed.max(sequence),
                Slot::Foreign => {}
                Slot::Own(position) => {
                    search.newest = search.newest.max(sequence);
                    if logs.contains(&position.log) {
                        let log = position.log.clone();
                        search.found.entry(log).or_insert((sequence, position));
                    }
                }
            }
        }
        if search.unread < state.first_seq {
            search.removed = search.removed.max(search.unread);
        }
        Ok(search)
    }

    /// Other retention policies remove what was processed, so a refill would have it processed again.
    fn can_be_refilled(&self) -> bool {
        self.info.has_limits_retention()
    }

    /// Moves each position back to what the stream holds. If that is not known, the log keeps its position and is
    /// reported as a gap, since a refill could repeat messages.
    pub async fn rewind(&self, checkpoint: &mut Checkpoint, history: &History) -> Result<()> {
        let mut lost = Vec::new();
        for (log, sequence) in &checkpoint.receipts.sequences {
            if self.has_lost(checkpoint, *sequence).await? {
                lost.push(log.clone());
            }
        }
        let search = self.search(&lost).await?;
        checkpoint.in_doubt = None;
        let reason = if checkpoint.receipts.stream_created == nanoseconds(&self.info.created) {
            GapReason::SinkRewound
        } else {
            GapReason::SinkReplaced
        };
        for log in lost {
            let receipts = &mut checkpoint.receipts;
            let first = receipts.firsts.get(&log).copied().unwrap_or(1);
            if let Some((sequence, position)) = search.found.get(&log) {
                checkpoint.go_back_to(position, *sequence);
            } else if search.has_nothing_from(first) && self.can_be_refilled() {
                checkpoint.forget(&log);
            } else if receipts.sequences.get(&log) >= Some(&search.newest) {
                // Otherwise a later message of the bridge shows that only retention has removed it.
                receipts.sequences.remove(&log);
                receipts.firsts.remove(&log);
                if let Some(position) = checkpoint.positions.get(&log) {
                    history.gap_up_to(reason, &position);
                }
            }
        }
        Ok(())
    }

    /// Makes the receipts for a checkpoint of release 0.1.0, which has none. A position goes back only if no removal
    /// can explain that its message is missing.
    pub async fn find_receipts(
        &self,
        checkpoint: &mut Checkpoint,
        history: &History,
    ) -> Result<()> {
        let held: Vec<Position> = checkpoint.positions.iter().collect();
        let logs: Vec<_> = held.iter().map(|position| position.log.clone()).collect();
        let search = self.search(&logs).await?;
        for held in held {
            match search.found.get(&held.log) {
                Some((sequence, found)) if found.offset >= held.offset => {
                    checkpoint.stored(found, *sequence);
                }
                Some((sequence, found)) if search.removed < *sequence => {
                    checkpoint.go_back_to(found, *sequence);
                    checkpoint.in_doubt = None;
                }
                None if search.has_nothing_from(1) => match self.can_be_refilled() {
                    true => checkpoint.forget(&held.log),
                    false => history.gap_up_to(GapReason::SinkReplaced, &held),
                },
                _ => match search.removed.max(search.newest) {
                    0 => {}
                    latest => checkpoint.stored(&held, latest),
                },
            }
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
                checkpoint.stored(&position, sequence);
            }
        }
        Ok(())
    }
}
