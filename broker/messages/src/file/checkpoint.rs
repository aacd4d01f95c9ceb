//! Making a store durable.
//!
//! First the segments, then the manifest that names them; only then may go what the manifest does
//! not name any more. A crash in between leaves the previous manifest with all it names. Waiting for the
//! device is apart from the store, so that nobody who reads waits with it.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use storage::fs::{File, FileSystem, OpenMode};

use crate::Error;
use crate::index::{Block, Index};
use crate::store::{Records, Totals};

use super::manifest::{Framed, Manifest, ManifestSegment};
use super::segment::{IndexPlace, Segment, SegmentName, means_missing};
use super::{Erasure, FileRecords, live_runs, sidecar};

/// A checkpoint that is written, but not durable yet.
pub struct Checkpoint {
    seal: Bytes,
    /// `None` for a store in memory.
    files: Option<Files>,
}

/// What came of a [`Checkpoint`].
pub struct Checkpointed {
    pub(crate) seal: Bytes,
    pub(crate) outcome: Result<(), Error>,
    /// Segments that have a sidecar now.
    new_sidecars: Vec<SegmentName>,
}

/// What has to be synced, in this order.
struct Files {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    unsynced: Vec<Unsynced>,
    names_changed: bool,
    manifest: Manifest,
}

struct Unsynced {
    path: PathBuf,
    /// The file, if it is open.
    file: Option<Arc<dyn File>>,
}

impl Checkpoint {
    pub(crate) fn in_memory(seal: Bytes) -> Self {
        Checkpoint { seal, files: None }
    }

    /// Makes it durable, which takes as long as the device does.
    pub fn run(self) -> Checkpointed {
        let done = self.files.map_or(Ok(Vec::new()), |files| {
            files.make_durable().map(|()| files.write_sidecars())
        });
        let (outcome, new_sidecars) = match done {
            Ok(new_sidecars) => (Ok(()), new_sidecars),
            Err(error) => (Err(error), Vec::new()),
        };
        Checkpointed {
            seal: self.seal,
            outcome,
            new_sidecars,
        }
    }
}

impl Files {
    fn make_durable(&self) -> Result<(), Error> {
        for unsynced in &self.unsynced {
            let file = match &unsynced.file {
                Some(file) => file.clone(),
                None => self.fs.open(&unsynced.path, OpenMode::Write)?,
            };
            if let Err(error) = file.sync_data() {
                let path = unsynced.path.display();
                tracing::error!(%error, %path, "segment fsync failed; its contents may not be durable");
                return Err(Error::SyncFailed);
            }
        }
        if self.names_changed {
            self.fs.sync_dir(&self.dir)?;
        }
        self.manifest.write(&*self.fs, &self.dir)
    }

    /// Writes what the manifest says of finished segments beside them, so that later ones need not say it again.
    fn write_sidecars(&self) -> Vec<SegmentName> {
        let mut written = Vec::new();
        for segment in self.manifest.segments.iter().filter(|s| s.is_finished) {
            let Some(index) = &segment.index else {
                continue;
            };
            if let Err(error) = sidecar::write(&*self.fs, &self.dir, segment.name, index) {
                tracing::warn!(%error, "cannot write segment index");
                break;
            }
            written.push(segment.name);
        }
        written
    }
}

impl FileRecords {
    pub(super) fn write_for_checkpoint(
        &mut self,
        index: &mut Index<Segment>,
        totals: Totals,
        seal: Bytes,
    ) -> Result<Checkpoint, Error> {
        if self.sync_failed {
            return Err(Error::SyncFailed);
        }
        self.finish_for_rewrite(index)?;
        self.rewrite_segments(index);
        if let Some(block) = index.blocks.back_mut() {
            self.flush(block)?;
        }
        let files = Files {
            fs: self.fs.clone(),
            dir: self.dir.clone(),
            unsynced: self.unsynced(index),
            names_changed: self.names_changed,
            manifest: self.manifest(index, totals, seal.clone()),
        };
        Ok(Checkpoint {
            seal,
            files: Some(files),
        })
    }

    pub(super) fn note_checkpoint(
        &mut self,
        index: &mut Index<Segment>,
        done: Checkpointed,
    ) -> Result<(), Error> {
        match &done.outcome {
            Ok(()) => self.is_full = false,
            Err(Error::Full) => self.is_full = true,
            Err(Error::SyncFailed) => self.sync_failed = true,
            Err(_) => {}
        }
        // After any other error the manifest may have become durable all the same.
        if !matches!(done.outcome, Err(Error::Full)) {
            for block in &mut index.blocks {
                block.data.checkpointed_bytes = None;
            }
        }
        done.outcome?;
        self.names_changed = !done.new_sidecars.is_empty();
        for block in index.blocks.iter_mut().filter(|b| b.data.is_created) {
            block.data.is_synced = true;
            if done.new_sidecars.contains(&SegmentName::of(block)) {
                block.data.index = IndexPlace::NewSidecar;
                block.data.times = None;
            } else if block.data.index == IndexPlace::NewSidecar {
                block.data.index = IndexPlace::Sidecar;
            }
        }
        self.generation += 1;
        self.seal = Some(done.seal);
        self.tidy_up(index);
        Ok(())
    }

    /// Only finished segments are rewritten, so one that is mostly dead or has a repaired message has to be.
    fn finish_for_rewrite(&mut self, index: &mut Index<Segment>) -> Result<(), Error> {
        let is_wasteful = super::rewrite::is_open_segment_wasteful(index);
        let Some(block) = index.blocks.back_mut() else {
            return Ok(());
        };
        if is_wasteful || self.repaired.range(block.base_seq..).next().is_some() {
            self.flush(block)?;
            block.data.is_finished = true;
        }
        Ok(())
    }

    fn unsynced(&self, index: &Index<Segment>) -> Vec<Unsynced> {
        let blocks = || index.blocks.iter();
        let segments = blocks().filter(|block| block.data.is_created && !block.data.is_synced);
        let segments = segments.map(|block| Unsynced {
            path: self.dir.join(SegmentName::of(block).segment_file()),
            file: match &self.writer {
                Some((id, file)) if *id == block.id => Some(file.clone()),
                _ => None,
            },
        });
        let sidecars = blocks().filter(|block| block.data.index == IndexPlace::NewSidecar);
        let sidecars = sidecars.map(|block| Unsynced {
            path: self.dir.join(SegmentName::of(block).sidecar_file()),
            file: None,
        });
        segments.chain(sidecars).collect()
    }

    fn manifest(&self, index: &mut Index<Segment>, totals: Totals, seal: Bytes) -> Manifest {
        let live_bytes = (0..index.blocks.len()).map(|at| self.live_bytes(index, at));
        let live_bytes: Vec<u64> = live_bytes.collect();
        let subjects = &index.subjects;
        let blocks = index.blocks.iter_mut().zip(live_bytes);
        let segments = blocks.map(|(block, live_bytes)| ManifestSegment {
            name: SegmentName::of(block),
            size_bytes: block.data.written,
            is_finished: block.data.is_finished,
            framed: block.data.frames.as_ref().map(|frames| Framed {
                end: frames.end,
                form: frames.form,
            }),
            archived: block.data.archived,
            live_bytes,
            live_runs: live_runs_of(block),
            index: (block.data.index == IndexPlace::Manifest)
                .then(|| sidecar::encode(block, subjects)),
        });
        Manifest {
            generation: self.generation + 1,
            seal,
            segments: segments.collect(),
            last_seq: index.last_seq,
            last_time_ns: totals.last_time_ns,
            bytes: totals.bytes,
            next_block_id: index.next_block_id,
            damaged: self.damaged.lock().iter().copied().collect(),
            given_up: self.given_up.lock().iter().copied().collect(),
            erasures: self.erasures.clone(),
        }
    }

    /// Accounted size of the live messages of a block.
    fn live_bytes(&self, index: &Index<Segment>, at: usize) -> u64 {
        let block = &index.blocks[at];
        let seqs = block.base_seq..=block.last_seq();
        let assumed = self.assumed_bytes.range(seqs.clone()).map(|(seq, _)| *seq);
        let special = assumed.chain(self.repaired.range(seqs).map(|(seq, _)| *seq));
        let special = special.filter_map(|seq| index.locate(seq));
        special.fold(u64::from(block.live_bytes), |sum, found| {
            sum + self.accounted_size(found) - u64::from(found.size_bytes)
        })
    }

    /// What is left to do once the manifest is durable. None of it has to succeed.
    fn tidy_up(&mut self, index: &mut Index<Segment>) {
        self.remove_files();
        self.tidy_up_archived(index);
        self.erase(index);
        self.relax();
    }

    fn remove_files(&mut self) {
        self.doomed_bytes = [self.doomed_bytes[1], 0];
        let generation = self.generation;
        let is_due = |(since, _): &mut (u64, SegmentName)| *since < generation;
        let replaced = self.replaced.extract_if(.., is_due).map(|(_, name)| name);
        let gone: Vec<SegmentName> = self.emptied.drain(..).chain(replaced).collect();
        for name in gone {
            for file in [name.segment_file(), name.sidecar_file()] {
                self.remove_file(&file);
            }
        }
    }

    pub(super) fn remove_file(&self, file: &str) {
        match self.fs.remove_file(&self.dir.join(file)) {
            Err(error) if !means_missing(&error) => {
                // The next opening removes what no manifest names.
                tracing::warn!(%error, file, "cannot remove a segment file");
            }
            _ => {}
        }
    }

    fn erase(&mut self, index: &mut Index<Segment>) {
        let erasures = std::mem::take(&mut self.erasures);
        for erasure in erasures {
            let name = erasure.segment;
            let mut blocks = index.blocks.iter_mut();
            // A segment that was dropped or rewritten in the meantime took its records along.
            let Some(block) = blocks.find(|block| SegmentName::of(block) == name) else {
                continue;
            };
            if block.data.frames.is_some() || block.data.archived.is_some() {
                // The next checkpoint writes it anew, or one after it has been brought back.
                self.erasures.push(erasure);
                continue;
            }
            match self.overwrite(erasure) {
                Ok(()) => block.data.is_synced = false,
                Err(error) => {
                    tracing::warn!(%error, "cannot erase deleted message; will retry");
                    self.erasures.push(erasure);
                }
            }
        }
    }

    fn overwrite(&self, erasure: Erasure) -> Result<(), Error> {
        let path = self.dir.join(erasure.segment.segment_file());
        let file = self.fs.open(&path, OpenMode::Write)?;
        file.write_all_at(
            &vec![0; erasure.size_bytes as usize],
            u64::from(erasure.offset),
        )?;
        Ok(())
    }
}

/// The live runs of a block, kept for the next checkpoint if it will not grow.
fn live_runs_of(block: &mut Block<Segment>) -> Vec<u8> {
    if let Some(runs) = &block.data.live_runs {
        return runs.clone();
    }
    let runs = live_runs::encode(block);
    block.data.live_runs = block.data.is_finished.then(|| runs.clone());
    runs
}
