//! Re-encodes finished segments in the background while the store keeps running.
//!
//! The job needs only files, because a finished segment does not change except for erasures. The new file holds the
//! same records in the same order, so the index only needs its new name. The old file stays authoritative until a
//! checkpoint records that name.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use storage::fs::{FileSystem, OpenMode, read_exact_at};

use crate::index::{Block, Index};
use crate::store::Records;
use crate::{Compression, Error};

use super::FileRecords;
use super::borrow::SegmentFile;
use super::frames::{self, Form, Frames};
use super::new_file::NewFile;
use super::segment::{IndexPlace, Segment, SegmentName, means_missing};

/// A segment to re-encode. [`Repack::run`] may take a while.
pub struct Repack {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    segment: SegmentName,
    source: SegmentFile,
    size_bytes: u32,
    frames: Option<Frames>,
    erasures: u32,
    /// Where the new frames end.
    cuts: Vec<u32>,
    compression: Compression,
}

/// A segment that was re-encoded, for [`MessageStore::repacked`](crate::MessageStore::repacked).
pub struct Repacked {
    segment: SegmentName,
    erasures: u32,
    pub file: NewFile,
    frames: Option<Frames>,
}

impl Repack {
    /// Reads the segment, and writes and syncs the new file.
    pub fn run(self) -> Result<Repacked, Error> {
        let records = self.read()?;
        let keys = self.fs.keys();
        let (bytes, frames) = match Form::new(self.compression, keys).needs_frames() {
            false => (records, None),
            true => {
                let (bytes, frames) =
                    frames::pack(&records, 0, &self.cuts, 0, self.compression, keys);
                (bytes, Some(frames))
            }
        };
        let path = self
            .dir
            .join(format!("{}.tmp", self.segment.segment_file()));
        if let Err(error) = self.write(&path, &bytes) {
            let _ = self.fs.remove_file(&path);
            return Err(error.into());
        }
        Ok(Repacked {
            segment: self.segment,
            erasures: self.erasures,
            file: NewFile {
                path,
                former: self.segment,
            },
            frames,
        })
    }

    /// Reads the raw records, corrupt ones included. Missing bytes become zeros.
    fn read(&self) -> io::Result<Vec<u8>> {
        let valid_bytes = self.frames.as_ref().map(|frames| frames.end);
        let valid_bytes = valid_bytes.unwrap_or(u64::from(self.size_bytes));
        let mut bytes = Vec::new();
        match self.source.open(&*self.fs) {
            Ok(file) => {
                bytes.resize(file.len()?.min(valid_bytes) as usize, 0);
                read_exact_at(&*file, &mut bytes, 0)?;
            }
            Err(error) if means_missing(&error) => {}
            Err(error) => return Err(error),
        }
        match &self.frames {
            Some(frames) => bytes = frames.unpack(&bytes, self.size_bytes, self.fs.keys()),
            None => bytes.resize(self.size_bytes as usize, 0),
        }
        Ok(bytes)
    }

    fn write(&self, path: &std::path::Path, bytes: &[u8]) -> io::Result<()> {
        // Fail if the file exists, because a job of a store that has since been closed may still be writing it.
        let file = self.fs.open(path, OpenMode::CreateNew)?;
        file.write_all_at(bytes, 0)?;
        file.sync_data()
    }
}

impl FileRecords {
    pub(super) fn next_repack(
        &self,
        index: &Index<Segment>,
        compression: Compression,
    ) -> Option<Repack> {
        if self.is_full() {
            return None;
        }
        let mut blocks = index.blocks.iter();
        let block = blocks.find(|block| self.wants_repack(block, compression))?;
        let ends = index
            .records(block)
            .ok()?
            .into_iter()
            .map(|(record, _)| record.end);
        Some(Repack {
            fs: self.fs.clone(),
            dir: self.dir.clone(),
            segment: SegmentName::of(block),
            source: SegmentFile::of(&self.dir, block),
            size_bytes: block.data.written,
            frames: self.frames_of(index, block).ok()?,
            erasures: block.data.erasures,
            cuts: frames::cuts_at(0, ends),
            compression,
        })
    }

    fn wants_repack(&self, block: &Block<Segment>, compression: Compression) -> bool {
        let data = &block.data;
        let present = data.frames.as_ref().map_or(Form::default(), |f| f.form);
        let wanted = Form::new(compression, self.fs.keys());
        // Skip segments that were never written, and those that a checkpoint is about to rewrite.
        let is_here = data.is_created && data.archived.is_none();
        let is_settled = data.is_finished && is_here && !self.needs_rewrite(block);
        let name = SegmentName::of(block);
        let awaits_erasure = || self.erasures.iter().any(|erasure| erasure.segment == name);
        let must_return = data.borrowed.is_some() && self.lender.is_none();
        (present != wanted || must_return) && is_settled && !awaits_erasure()
    }

    pub(super) fn take_over(
        &mut self,
        index: &mut Index<Segment>,
        mut done: Repacked,
    ) -> Result<bool, Error> {
        let is_same = |block: &Block<Segment>| {
            SegmentName::of(block) == done.segment
                && block.data.erasures == done.erasures
                // An archived block must keep its ID, which is part of its object's name.
                && block.data.archived.is_none()
        };
        let is_here = done.file.path.parent() == Some(&self.dir);
        let found = index.blocks.iter().position(is_same).filter(|_| is_here);
        let Some(at) = found else {
            self.fs.remove_file(&done.file.path).ok();
            return Ok(false);
        };
        self.page_in(index, at)?;
        let id = index.take_block_id();
        let block = &mut index.blocks[at];
        self.rename_new(&mut done.file, id)?;
        self.names_changed = true;
        self.reader.forget(block.id);
        self.reader.forget_table(block.id);
        self.replaced.push((self.generation + 1, done.segment));
        block.id = id;
        (block.data.frames, block.data.borrowed) = (done.frames, None);
        (block.data.is_synced, block.data.writer) = (true, None);
        block.data.index = IndexPlace::Manifest;
        block.data.erasures = 0;
        Ok(true)
    }
}
