//! Giving back the room of removed messages, and mending damaged segments.
//!
//! Segments that are mostly dead are copied together into new ones, a bounded amount at a time. A
//! repaired message reaches the disk the same way.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use storage::fs::OpenMode;

use crate::index::{Block, Index, Located, Position};
use crate::{Compression, Error};

use super::segment::{Segment, SegmentName, means_missing};
use super::times::Times;
use super::{FileRecords, frames, record};

/// Bytes copied per checkpoint, so that a checkpoint stays short. One segment may exceed it.
const REWRITE_BYTES_MAX: u64 = 16 << 20;

/// A finished segment smaller than this part of the usual size joins its neighbours.
const SMALL_DIVISOR: u32 = 4;

/// Dead bytes that the open segment may always have.
const OPEN_DEAD_BYTES_MIN: u64 = 64 << 10;

fn is_sparse(block: &Block<Segment>) -> bool {
    block.live_bytes < block.end_offset / 2 && block.data.archived.is_none()
}

fn dead_bytes(block: &Block<Segment>) -> u64 {
    u64::from(block.end_offset - block.live_bytes)
}

/// Whether the open segment should be finished early so that it can be rewritten: it wastes more than the store holds.
pub(super) fn is_open_segment_wasteful(index: &Index<Segment>) -> bool {
    let live_bytes = || {
        index
            .blocks
            .iter()
            .map(|block| u64::from(block.live_bytes))
            .sum::<u64>()
    };
    index.blocks.back().is_some_and(|open| {
        is_sparse(open) && dead_bytes(open) > OPEN_DEAD_BYTES_MIN + live_bytes()
    })
}

/// The dead bytes of the segments that are due to be rewritten.
pub(super) fn sparse_bytes(index: &Index<Segment>) -> u64 {
    let with_open = is_open_segment_wasteful(index);
    index
        .blocks
        .iter()
        .filter(|block| is_sparse(block) && (block.data.is_finished || with_open))
        .map(dead_bytes)
        .sum()
}

impl FileRecords {
    /// Rewrites what is worth it. Failing is no harm: the old segments stay.
    pub(super) fn rewrite_segments(&mut self, index: &mut Index<Segment>) {
        let mut budget_bytes = REWRITE_BYTES_MAX;
        let mut at = 0;
        while at < index.blocks.len() && budget_bytes > 0 {
            if let Some(run) = self.run_worth_rewriting(index, at) {
                let live_bytes = index
                    .blocks
                    .range(run.clone())
                    .map(|b| u64::from(b.live_bytes));
                budget_bytes = budget_bytes.saturating_sub(live_bytes.sum());
                if let Err(error) = self.rewrite(index, run) {
                    let dir = self.dir.display();
                    tracing::warn!(%error, %dir, "segment compaction failed");
                    return;
                }
            }
            at += 1;
        }
    }

    /// The neighbouring blocks from `at` on that should become one.
    fn run_worth_rewriting(&self, index: &Index<Segment>, at: usize) -> Option<Range<usize>> {
        let base_seq = index.blocks[at].base_seq;
        let mut room_bytes = u64::from(self.options.segment_size_bytes);
        let mut is_needed = false;
        let mut end = at;
        for block in index.blocks.range(at..) {
            let needs = self.needs_rewrite(block);
            let is_small = block.end_offset < self.options.segment_size_bytes / SMALL_DIVISOR;
            let is_near = block.last_seq() - base_seq <= u64::from(u32::MAX);
            let is_first_or_fits = end == at || u64::from(block.live_bytes) <= room_bytes;
            let is_here = block.data.archived.is_none() || needs;
            let joins = block.data.is_finished && is_here && (needs || is_small) && is_near;
            if !joins || !is_first_or_fits {
                break;
            }
            room_bytes = room_bytes.saturating_sub(u64::from(block.live_bytes));
            is_needed |= needs;
            end += 1;
        }
        (is_needed || end > at + 1).then_some(at..end)
    }

    pub(super) fn needs_rewrite(&self, block: &Block<Segment>) -> bool {
        // Nothing can be overwritten within a frame.
        let has_erased = block.data.frames.is_some() && block.data.erasures > 0;
        let seqs = block.base_seq..=block.last_seq();
        if block.data.archived.is_some() {
            // Its object is lost, and replicas had a copy of every message.
            return self.repaired.range(seqs).count() == block.live as usize;
        }
        is_sparse(block) || has_erased || self.repaired.range(seqs).next().is_some()
    }

    fn rewrite(&mut self, index: &mut Index<Segment>, run: Range<usize>) -> Result<(), Error> {
        let (mut block, bytes) = self.copy_live(index, run.clone())?;
        let name = SegmentName::of(&block);
        let path = self.dir.join(name.segment_file());
        let mut stored = bytes;
        if let keys @ Some(_) = self.fs.keys() {
            let cuts = frames::cuts(&block, 0);
            let (packed, frames) = frames::pack(&stored, 0, &cuts, 0, Compression::None, keys);
            (stored, block.data.frames) = (packed, Some(frames));
        }
        if let Err(error) = self.create_file(&path, &stored) {
            // The name is taken by nothing that counts, so what remains of it may stay as well.
            let _ = self.fs.remove_file(&path);
            return Err(error.into());
        }
        self.names_changed = true;
        block.data.written = block.end_offset;
        block.shrink();
        for old in index.blocks.range(run.clone()) {
            self.repaired
                .retain(|seq, _| !(old.base_seq..=old.last_seq()).contains(seq));
            self.reader.forget(old.id);
            if let Some(object) = old.data.archived {
                let object = object.name(SegmentName::of(old));
                self.left_objects.push((self.generation + 1, object));
            }
            self.doomed_bytes[1] += u64::from(old.data.written);
            self.replaced
                .push((self.generation + 1, SegmentName::of(old)));
        }
        index.replace_blocks(run, block);
        Ok(())
    }

    fn create_file(&self, path: &std::path::Path, bytes: &[u8]) -> io::Result<()> {
        let file = self.fs.open(path, OpenMode::Write)?;
        file.set_len(0)?;
        file.write_all_at(bytes, 0)
    }

    /// A block with what is live in a run of blocks, and its bytes.
    fn copy_live(
        &self,
        index: &mut Index<Segment>,
        run: Range<usize>,
    ) -> Result<(Block<Segment>, Vec<u8>), Error> {
        let data = Segment {
            is_created: true,
            is_finished: true,
            ..Segment::default()
        };
        let base_seq = index.blocks[run.start].base_seq;
        let mut block = Block::new(index.take_block_id(), base_seq, data);
        let (mut bytes, mut times) = (Vec::new(), Times::default());
        for old in run {
            let source = &index.blocks[old];
            for (at, entry) in source
                .entries
                .iter()
                .enumerate()
                .filter(|(_, e)| e.is_live())
            {
                let (seq, at) = (
                    source.seq_of(at),
                    Position {
                        block: old,
                        entry: at,
                    },
                );
                let (record, time_ns) = self.record_to_copy(source, index.located(seq, at))?;
                times.push(time_ns.unwrap_or(times.last_ns()));
                block.adopt(seq, entry, record.len() as u32);
                bytes.extend_from_slice(&record);
            }
        }
        block.data.times = Some(times);
        Ok((block, bytes))
    }

    /// The bytes of a live record, and when it was stored. Damaged ones are copied as they are, or as zeros
    /// where there is nothing, and stay damaged.
    fn record_to_copy(
        &self,
        block: &Block<Segment>,
        found: Located,
    ) -> Result<(Bytes, Option<i64>), Error> {
        if let Some(repaired) = self.repaired.get(&found.seq) {
            return Ok((repaired.clone(), record::time_ns(repaired)));
        }
        let bytes = match self.raw_record(block, found) {
            Err(Error::Io(error)) if means_missing(&error) => {
                Bytes::from(vec![0; found.size_bytes as usize])
            }
            bytes => bytes?,
        };
        if record::is_intact(&bytes) {
            let time_ns = record::time_ns(&bytes);
            return Ok((bytes, time_ns));
        }
        self.damaged.lock().insert(found.seq);
        Ok((bytes, self.known_time(block, found.at.entry)))
    }
}
