//! Removes queued messages that have expired. The stream's TTL cannot do that, because a message whose delivery has begun
//! must outlast its expiry (MQTT-4.3.3-7).
//!
//! Delivery checks the expiry itself, so this sweep only frees storage and may be late.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Store;
use super::claims::Claims;
use super::log::{Log, MESSAGES, prefixed};
use super::record::Stored;
use super::writer::Writer;

/// So many consecutive sequences share one deadline in memory.
const BLOCK_SEQS: u64 = 4096;
/// The most that one read returns. A round reads at most twice.
const READ_RECORDS: usize = 1024;
const READ_BYTES: usize = 1 << 20;
/// Each record that a sweep leaves in a block delays the next sweep of that block by this much.
const PAUSE_MS_PER_RECORD: u64 = 100;
/// How many blocks a tick checks for being empty, and how many expired records for having lost their pins.
const TICK_BLOCKS: usize = 64;
const TICK_PINNED: usize = 1024;
/// The memory of an entry of the collections.
const ENTRY_BYTES: usize = 32;

#[derive(Default)]
pub(super) struct Expiry {
    /// When each block with expiring messages is to be swept,
    deadlines: BTreeMap<u64, u64>,
    /// and the same by time.
    schedule: BTreeSet<(u64, u64)>,
    /// The records of earlier leaders whose deadlines are still unknown.
    inherited: Range<u64>,
    sweep: Option<Sweep>,
    /// Expired records that were pinned when they were swept.
    pinned: BTreeSet<u64>,
    /// Where the next tick continues in `deadlines` and in `pinned`.
    next_block: u64,
    next_pinned: u64,
}

/// A pass over one block.
struct Sweep {
    block: u64,
    unread: Range<u64>,
    kept_records: u64,
    /// The earliest and the latest expiry that is still ahead.
    pending_ms: Option<(u64, u64)>,
}

fn block_seqs(block: u64) -> Range<u64> {
    (block * BLOCK_SEQS).max(1)..(block + 1) * BLOCK_SEQS
}

/// Takes the first records of messages from `seqs`, and returns their sequences and expiries.
fn read(log: &dyn Log, seqs: &mut Range<u64>) -> Vec<(u64, Option<u64>)> {
    let filters = [prefixed(MESSAGES, b">")];
    let records = log.read(&filters, seqs.clone(), READ_RECORDS, READ_BYTES);
    seqs.start = records.last().map_or(seqs.end, |it| it.seq + 1);
    // A message that expires is alone in its record.
    Vec::from_iter(records.iter().map(|record| {
        let first = Stored::all(record.seq, &record.payload).next();
        (record.seq, first.and_then(|(_, stored)| stored.expires_ms))
    }))
}

impl Expiry {
    pub fn new(last_seq: u64) -> Expiry {
        Expiry {
            inherited: 1..last_seq + 1,
            ..Expiry::default()
        }
    }

    pub fn memory_bytes(&self) -> usize {
        ENTRY_BYTES * (2 * self.deadlines.len() + self.pinned.len())
    }

    /// Whether it needs no ticks.
    pub fn is_idle(&self) -> bool {
        self.deadlines.is_empty() && self.pinned.is_empty() && self.inherited.is_empty()
    }

    /// Notes when the message in a record expires.
    pub fn add(&mut self, seq: u64, expires_ms: u64) {
        self.sweep_by(seq / BLOCK_SEQS, expires_ms);
    }

    fn sweep_by(&mut self, block: u64, at_ms: u64) {
        if self.deadlines.get(&block).is_none_or(|it| at_ms < *it) {
            self.forget(block);
            self.deadlines.insert(block, at_ms);
            self.schedule.insert((at_ms, block));
        }
    }

    fn forget(&mut self, block: u64) {
        if let Some(at_ms) = self.deadlines.remove(&block) {
            self.schedule.remove(&(at_ms, block));
        }
    }

    fn due_block(&self, now_ms: u64) -> Option<u64> {
        let &(at_ms, block) = self.schedule.first()?;
        (at_ms <= now_ms).then_some(block)
    }

    fn read_inherited(&mut self, log: &dyn Log) {
        for (seq, expires_ms) in read(log, &mut self.inherited) {
            if let Some(expires_ms) = expires_ms {
                self.add(seq, expires_ms);
            }
        }
    }

    /// Otherwise messages with a long expiry would take memory long after their delivery.
    fn forget_empty_blocks(&mut self, log: &dyn Log, applied_seq: u64) {
        let blocks = self.deadlines.range(self.next_block..);
        let blocks = Vec::from_iter(blocks.map(|(block, _)| *block).take(TICK_BLOCKS));
        self.next_block = blocks.get(TICK_BLOCKS - 1).map_or(0, |last| last + 1);
        for block in blocks {
            let seqs = block_seqs(block);
            let filters = [prefixed(MESSAGES, b">")];
            if seqs.end <= applied_seq && log.subjects(&filters, seqs, 1).is_empty() {
                self.forget(block);
            }
        }
    }

    fn remove_unpinned(&mut self, claims: &Claims, writer: &mut Writer) {
        let seqs = self.pinned.range(self.next_pinned..);
        let seqs = Vec::from_iter(seqs.copied().take(TICK_PINNED));
        self.next_pinned = seqs.get(TICK_PINNED - 1).map_or(0, |last| last + 1);
        for seq in seqs {
            if !claims.is_pinned(seq) {
                self.pinned.remove(&seq);
                writer.remove(seq);
            }
        }
    }

    fn begin_sweep(&mut self, next_seq: u64, now_ms: u64) -> Option<Sweep> {
        let block = self.due_block(now_ms)?;
        self.forget(block);
        let seqs = block_seqs(block);
        Some(Sweep {
            block,
            unread: seqs.start..seqs.end.min(next_seq),
            kept_records: 0,
            pending_ms: None,
        })
    }

    fn continue_sweep(&mut self, log: &dyn Log, claims: &Claims, writer: &mut Writer, now_ms: u64) {
        let sweep = self.sweep.take();
        let Some(mut sweep) = sweep.or_else(|| self.begin_sweep(writer.next_seq(), now_ms)) else {
            return;
        };
        // It waits a round for records that the log lacks.
        if sweep.unread.end <= writer.applied_seq + 1 {
            for (seq, expires_ms) in read(log, &mut sweep.unread) {
                match expires_ms {
                    Some(at_ms) if at_ms > now_ms => {
                        let (earliest, latest) = sweep.pending_ms.unwrap_or((at_ms, at_ms));
                        sweep.pending_ms = Some((earliest.min(at_ms), latest.max(at_ms)));
                    }
                    Some(_) if claims.is_pinned(seq) => _ = self.pinned.insert(seq),
                    Some(_) => {
                        writer.remove(seq);
                        continue;
                    }
                    None => {}
                }
                sweep.kept_records += 1;
            }
        }
        if !sweep.unread.is_empty() {
            self.sweep = Some(sweep);
        } else if let Some((earliest, latest)) = sweep.pending_ms {
            let rested_ms = now_ms + sweep.kept_records * PAUSE_MS_PER_RECORD;
            self.sweep_by(sweep.block, rested_ms.clamp(earliest, latest));
        }
    }
}

impl Store {
    /// Whether [`Store::remove_expired`] would do something without a tick.
    pub(super) fn has_due_expiries(&self) -> bool {
        self.expiry.sweep.is_some()
            || self.expiry.due_block(self.now_ms).is_some()
            || !self.expiry.inherited.is_empty() && self.is_full()
    }

    /// Every flight of a message that expires must be pinned.
    pub(super) fn remove_expired(&mut self, log: &dyn Log, is_tick: bool) {
        if self.rebuild.is_some() {
            return;
        }
        if !self.expiry.inherited.is_empty() && (is_tick || self.is_full()) {
            self.expiry.read_inherited(log);
        }
        let expiry = &mut self.expiry;
        let claims = &self.index.claims;
        if is_tick {
            expiry.forget_empty_blocks(log, self.writer.applied_seq);
            expiry.remove_unpinned(claims, &mut self.writer);
        }
        expiry.continue_sweep(log, claims, &mut self.writer, self.now_ms);
    }
}
