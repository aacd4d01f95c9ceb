//! Makes a store durable.
//!
//! A checkpoint syncs the segments, then writes the manifest that lists them, and only then deletes the files that are
//! no longer listed. A crash in between leaves the previous manifest and all of its files.
//!
//! The store is needed only to capture the manifest and to record the result. It may change freely in between, because
//! segments only grow, and whatever is dropped meanwhile is left to the next checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;

use crate::Error;
use crate::index::{Block, Index};
use crate::store::{Records, Totals};

use super::archive::remains_file;
use super::catalog::NewPart;
use super::manifest::{Framed, Manifest, ManifestSegment};
use super::segment::{IndexPlace, Segment, SegmentName};
use super::{Erasure, FileRecords, live_runs, sidecar};

use files::{Cleanup, Files, Unsynced};

mod files;

/// A checkpoint that is captured, but not durable yet.
pub struct Checkpoint {
    /// `None` for a store in memory.
    files: Option<Files>,
}

/// The result of a [`Checkpoint`].
pub struct Checkpointed {
    pub(crate) outcome: Result<(), Error>,
    cleanup: Cleanup,
}

/// The store as it was when the running checkpoint began.
pub(super) struct Captured {
    /// The segments that it syncs, with [`Segment::written`].
    written: BTreeMap<SegmentName, u32>,
    /// The previous values of [`Segment::checkpointed_bytes`], which are restored if no manifest is written.
    checkpointed_bytes: BTreeMap<SegmentName, u64>,
    /// How many of the emptied segments it deletes.
    emptied: usize,
    doomed_bytes: [u64; 2],
}

impl Checkpoint {
    pub(crate) fn in_memory() -> Self {
        Checkpoint { files: None }
    }

    /// The memory that the checkpoint holds until it has run. Encryption needs an additional copy.
    pub fn memory_bytes(&self) -> u64 {
        self.files.as_ref().map_or(0, |files| {
            (files.manifest.content_bytes()
                + files.catalog_part.as_ref().map_or(0, NewPart::size_bytes))
                * if files.fs.keys().is_some() { 2 } else { 1 }
        })
    }

    /// Makes the checkpoint durable. Blocks on disk I/O.
    pub fn run(mut self) -> Checkpointed {
        match self.files.take().map(Files::run).transpose() {
            Ok(cleanup) => Checkpointed {
                outcome: Ok(()),
                cleanup: cleanup.unwrap_or_default(),
            },
            Err(error) => self.fail(error),
        }
    }

    /// Abandons the checkpoint, because data that its seal refers to could not be stored.
    pub fn fail(self, error: Error) -> Checkpointed {
        Checkpointed {
            outcome: Err(error),
            cleanup: Cleanup::default(),
        }
    }
}

/// The position of a segment among the blocks, unless it was dropped or replaced.
fn position(index: &Index<Segment>, name: SegmentName) -> Option<usize> {
    index
        .blocks
        .binary_search_by_key(&name, SegmentName::of)
        .ok()
}

/// Estimates of the subject indexes that the next checkpoint builds in memory.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct PendingIndexes {
    /// The index size of the segments that were finished since the last checkpoint. It grows until the next one.
    pub finished_bytes: u64,
    /// The index size of the open segment, which every checkpoint includes.
    pub growing_bytes: u64,
    /// Roughly the size of the list of segments, which is also part of every checkpoint.
    pub segment_list_bytes: u64,
    /// Opening the store had to read the indexes of many segments. A checkpoint would save the next start that work.
    pub is_overdue: bool,
    /// The part of the indexes that exceeds the size of a segment. It grows steadily, so it can be charged in advance.
    pub reserved_bytes: u64,
}

/// A typical segment in a manifest, without its live runs.
const LISTED_SEGMENT_BYTES: u64 = 40;

impl FileRecords {
    pub(super) fn estimate_indexes(&self, index: &Index<Segment>) -> PendingIndexes {
        let (subjects, mut pending) = (&index.subjects, PendingIndexes::default());
        let copies = if self.fs.keys().is_some() { 2 } else { 1 };
        pending.segment_list_bytes =
            index.blocks.len() as u64 * LISTED_SEGMENT_BYTES + self.live_runs_bytes;
        pending.is_overdue = self.is_checkpoint_overdue;
        let blocks = index.resident_blocks();
        for block in blocks.filter(|block| block.data.index == IndexPlace::Manifest) {
            // The index of a segment names each of its subjects once, and is smaller than its entries in memory.
            let names = u64::from(block.live).min(subjects.len() as u64);
            let bytes = (names * subjects.mean_name_bytes()).min(block.end_offset.into())
                + block.entry_bytes() / 2;
            match block.data.is_finished {
                true => pending.finished_bytes += copies * bytes,
                false => pending.growing_bytes += copies * bytes,
            }
        }
        let total_bytes = pending.finished_bytes + pending.growing_bytes;
        pending.reserved_bytes = total_bytes.saturating_sub(self.options.segment_size_bytes.into());
        pending
    }

    pub(super) fn write_for_checkpoint(
        &mut self,
        index: &mut Index<Segment>,
        totals: Totals,
        seal: Bytes,
    ) -> Result<Checkpoint, Error> {
        if self.captured.take().is_some() {
            // The previous checkpoint was dropped without being run.
            self.undo_capture();
        }
        if self.sync_failed {
            return Err(Error::SyncFailed);
        }
        self.check_index()?;
        if let Some(block) = index.blocks.back_mut() {
            self.flush(block);
        }
        self.generation += 1;
        // Erasures are obsolete once their segment has been dropped or rewritten.
        self.erasures
            .retain(|erasure| position(index, erasure.segment).is_some());
        let (catalog, catalog_part) = self.catalog.capture(index, self.options.segment_size_bytes);
        let files = Files {
            backlog: self.backlog.clone(),
            tables: self.tables.clone(),
            to_page_out: self.over_budget(index, |_| true),
            catalog_part,
            fs: self.fs.clone(),
            dir: self.dir.clone(),
            unsynced: self.unsynced(index),
            maps: unsynced_maps(index),
            names_changed: std::mem::take(&mut self.names_changed),
            manifest: Manifest {
                catalog,
                ..self.manifest(index, totals, seal)
            },
            obsolete: self.obsolete_files(),
            erasures: self.erasures_in_place(index),
        };
        self.captured = Some(self.capture(index));
        Ok(Checkpoint { files: Some(files) })
    }

    fn capture(&self, index: &mut Index<Segment>) -> Captured {
        let (mut written, mut checkpointed_bytes) = (BTreeMap::new(), BTreeMap::new());
        for block in index
            .blocks
            .iter_mut()
            .filter(|block| block.data.is_created)
        {
            let (name, data) = (SegmentName::of(block), &mut block.data);
            written.extend((!data.is_synced).then_some((name, data.written)));
            checkpointed_bytes.extend(data.checkpointed_bytes.take().map(|len| (name, len)));
        }
        Captured {
            written,
            checkpointed_bytes,
            emptied: self.emptied.len(),
            doomed_bytes: self.doomed_bytes,
        }
    }

    /// The next attempt writes the same generation, so that the last good manifest stays.
    fn undo_capture(&mut self) {
        self.generation -= 1;
        self.catalog.invalidate();
        self.names_changed = true;
    }

    pub(super) fn note_checkpoint(
        &mut self,
        index: &mut Index<Segment>,
        done: Checkpointed,
    ) -> Result<(), Error> {
        let captured = self
            .captured
            .take()
            .expect("the checkpoint was begun on this store");
        if let Err(error) = done.outcome {
            self.undo_capture();
            match error {
                Error::Full => self.note_full(index, captured),
                Error::SyncFailed => self.sync_failed = true,
                // The manifest may have become durable all the same.
                _ => {}
            }
            return Err(error);
        }
        self.lacks_checkpoint_space = false;
        for block in &mut index.blocks {
            if captured.written.get(&SegmentName::of(block)) == Some(&block.data.written) {
                block.data.is_synced = true;
            }
            if block.data.is_synced && block.data.is_finished {
                block.data.writer = None;
            }
            if block.data.index == IndexPlace::NewSidecar {
                block.data.index = IndexPlace::Sidecar;
            }
        }
        self.note_cleanup(index, done.cleanup);
        self.emptied.drain(..captured.emptied);
        self.replaced.retain(|(since, _)| *since >= self.generation);
        let [deleted, next] = captured.doomed_bytes;
        self.doomed_bytes = [
            self.doomed_bytes[0] - deleted + next,
            self.doomed_bytes[1] - next,
        ];
        self.release_archived();
        self.measure_segments(index);
        self.relax(index);
        Ok(())
    }

    fn note_full(&mut self, index: &mut Index<Segment>, captured: Captured) {
        self.lacks_checkpoint_space = true;
        for (name, len) in captured.checkpointed_bytes {
            match position(index, name) {
                Some(at) => index.blocks[at].data.checkpointed_bytes = Some(len),
                None => self.truncate_dropped(name, len),
            }
        }
    }

    fn note_cleanup(&mut self, index: &mut Index<Segment>, cleanup: Cleanup) {
        for name in cleanup.new_sidecars {
            let data = position(index, name).map(|at| &mut index.blocks[at].data);
            if let Some(data) = data.filter(|data| data.archived.is_none()) {
                data.index = IndexPlace::NewSidecar;
                self.names_changed = true;
            }
        }
        self.catalog.checkpointed();
        if cleanup.lacks_catalog {
            self.catalog.invalidate();
        }
        self.is_checkpoint_overdue &= cleanup.lacks_catalog;
        for (source, table) in cleanup.tables {
            self.page_out(index, source, table);
        }
        for erasure in &cleanup.erased {
            if let Some(at) = position(index, erasure.segment) {
                index.blocks[at].data.is_synced = false;
            }
        }
        let erased = BTreeSet::from_iter(cleanup.erased);
        self.erasures.retain(|erasure| !erased.contains(erasure));
    }

    fn unsynced(&self, index: &Index<Segment>) -> Vec<Unsynced> {
        let blocks = || index.blocks.iter();
        let segments = blocks().filter(|block| block.data.is_created && !block.data.is_synced);
        let segments = segments.map(|block| Unsynced {
            path: self.dir.join(SegmentName::of(block).segment_file()),
            writer: block.data.writer.clone(),
        });
        let sidecars = blocks().filter(|block| block.data.index == IndexPlace::NewSidecar);
        let sidecars = sidecars.map(|block| Unsynced {
            path: self.dir.join(SegmentName::of(block).sidecar_file()),
            writer: None,
        });
        let links = blocks()
            .filter(|block| !block.data.is_synced)
            .flat_map(|block| {
                (0..block.data.links()).map(move |link| SegmentName::of(block).link_file(link))
            });
        let links = links.map(|link| Unsynced {
            path: self.dir.join(link),
            writer: None,
        });
        segments.chain(links).chain(sidecars).collect()
    }

    fn manifest(&self, index: &mut Index<Segment>, totals: Totals, seal: Bytes) -> Manifest {
        let live_bytes = (0..index.blocks.len()).map(|at| self.live_bytes(index, at));
        let live_bytes: Vec<u64> = live_bytes.collect();
        let (subjects, live) = (&index.subjects, &index.live);
        let blocks = index.blocks.iter_mut().zip(live_bytes);
        let segments = blocks.map(|(block, live_bytes)| ManifestSegment {
            name: SegmentName::of(block),
            size_bytes: block.data.written,
            is_finished: block.data.is_finished,
            has_borrowed: block.data.borrowed.is_some(),
            framed: block.data.frames.as_ref().map(|frames| Framed {
                end: frames.end,
                form: frames.form,
            }),
            archived: block.data.archived,
            live_bytes,
            live_runs: live_runs_of(block, live.runs(block.seqs())),
            paged: block.paged().map(|paged| (paged, block.data.table)),
            index: (block.data.index == IndexPlace::Manifest)
                .then(|| sidecar::encode(block, subjects).into()),
        });
        Manifest {
            generation: self.generation,
            seal,
            segments: segments.collect(),
            last_seq: index.last_seq,
            last_time_ns: totals.last_time_ns,
            bytes: totals.bytes,
            next_block_id: index.next_block_id,
            damaged: self.damaged.lock().iter().copied().collect(),
            given_up: self.given_up.lock().iter().copied().collect(),
            erasures: self.erasures.clone(),
            catalog: None,
        }
    }

    /// Accounted size of the live messages of a block.
    fn live_bytes(&self, index: &Index<Segment>, at: usize) -> u64 {
        let block = &index.blocks[at];
        let seqs = block.base_seq..=block.last_seq();
        let assumed = self.assumed_bytes.range(seqs.clone()).map(|(seq, _)| *seq);
        let special = assumed.chain(self.repaired.range(seqs).map(|(seq, _)| *seq));
        let special = special.filter_map(|seq| index.locate(seq).ok()?);
        special.fold(u64::from(block.live_bytes), |sum, found| {
            sum + self.accounted_size(found) - u64::from(found.size_bytes)
        })
    }

    fn obsolete_files(&self) -> Vec<String> {
        let gone = || self.emptied.iter().chain(self.due(&self.replaced));
        let files = gone()
            .chain(self.due(&self.archived_files))
            .flat_map(|name| name.files());
        let tables = gone().map(|name| name.table_file());
        let remains = self
            .due(&self.left_objects)
            .map(|object| remains_file(object));
        files
            .chain(tables)
            .chain(remains)
            .chain(self.catalog.obsolete_files())
            .collect()
    }

    /// The items that neither of the last two manifests needs. Each item is paired with the first generation that does
    /// not need it.
    pub(super) fn due<'a, T>(&self, items: &'a [(u64, T)]) -> impl Iterator<Item = &'a T> {
        let due = items.iter().filter(|(since, _)| *since < self.generation);
        due.map(|(_, item)| item)
    }

    pub(super) fn count_local_erasures(&self, index: &Index<Segment>) -> u64 {
        let erasures = self.erasures.iter();
        let blocks = erasures.filter_map(|erasure| position(index, erasure.segment));
        let local = blocks.filter(|at| index.blocks[*at].data.archived.is_none());
        local.count() as u64
    }

    /// The erasures that can overwrite a record in place. The others wait until their segment is rewritten or restored
    /// from the archive.
    fn erasures_in_place(&self, index: &Index<Segment>) -> Vec<Erasure> {
        let is_in_place = |erasure: &Erasure| {
            let data = position(index, erasure.segment).map(|at| &index.blocks[at].data);
            data.is_some_and(|data| data.is_plain() && data.archived.is_none())
        };
        self.erasures.iter().copied().filter(is_in_place).collect()
    }
}

fn unsynced_maps(index: &Index<Segment>) -> Vec<(SegmentName, Vec<u8>)> {
    let unsynced = index.blocks.iter().filter(|block| !block.data.is_synced);
    unsynced
        .filter_map(|block| Some((SegmentName::of(block), block.data.encode_map()?)))
        .collect()
}

/// The live runs of a block, kept for the next checkpoint if it will not grow.
fn live_runs_of(block: &mut Block<Segment>, runs: impl Iterator<Item = Range<u64>>) -> Vec<u8> {
    if let Some(runs) = &block.data.live_runs {
        return runs.clone();
    }
    let runs = live_runs::encode(block.base_seq, runs);
    block.data.live_runs = block.data.is_finished.then(|| runs.clone());
    runs
}
