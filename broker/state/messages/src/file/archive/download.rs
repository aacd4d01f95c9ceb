//! Downloads an archived segment, either as a temporary copy for reads or to restore its file.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use storage::fs::{File, FileSystem, OpenMode};

use crate::file::NewFile;
use crate::index::{Block, Index};
use crate::{Error, Place, StoredMessage};

use super::super::frames::{Frames, cuts_at};
use super::super::scan::scan;
use super::super::segment::{IndexPlace, Segment, SegmentName};
use super::super::{FileRecords, record};
use super::Object;

/// Set in the block id of a downloaded copy.
const COPY_ID_BIT: u64 = 1 << 62;

/// An archived segment that is to be downloaded.
pub struct Download {
    pub(super) fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    version: Version,
    pub(super) size_bytes: u32,
    pub(super) frames: Option<Frames>,
    /// Its corrupt messages, ascending.
    pub(super) damaged: Vec<u64>,
    /// For a segment in shared objects, the sequence and byte range of each message that no object has supplied yet,
    /// ascending.
    pub(super) missing: Vec<(u64, Range<u32>)>,
    /// For such a segment, the end offsets of its frames if it is encrypted.
    pub(super) cuts: Vec<u32>,
}

/// The state of a segment when its download began. It must be unchanged when the download ends.
#[derive(Clone, Copy)]
struct Version {
    segment: SegmentName,
    object: Object,
    erasures: u32,
}

/// A durable file, for [`Archival::returned`](crate::Archival::returned).
pub struct Downloaded {
    pub file: NewFile,
    version: Version,
    frames: Option<Frames>,
    /// Messages that were corrupt here.
    lost: Vec<StoredMessage>,
}

/// A file to read from, for [`Archival::keep_copy`](crate::Archival::keep_copy).
pub struct SegmentCopy {
    file: PathBuf,
    version: Version,
    frames: Option<Frames>,
    size_bytes: u64,
}

impl SegmentCopy {
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }
}

impl Version {
    /// The position of the segment's block, unless the block has changed. Erasures from an own object do not count as a
    /// change, because they are applied after the file is restored.
    fn position(self, index: &Index<Segment>) -> Option<usize> {
        index.block_of(self.segment.base_seq).filter(|at| {
            let block = &index.blocks[*at];
            SegmentName::of(block) == self.segment
                && block.data.archived == Some(self.object)
                && (!self.object.is_shared || block.data.erasures == self.erasures)
        })
    }
}

impl Download {
    /// Whether the segment has to be [assembled](Download::assemble), since it has no own object.
    pub fn is_shared(&self) -> bool {
        self.version.object.is_shared
    }

    /// The size of its records, which a copy does not exceed by much.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes.into()
    }

    /// A lower bound for the sequences in the segment.
    pub fn base_seq(&self) -> u64 {
        self.version.segment.base_seq
    }

    /// The name of its own object.
    pub fn object(&self) -> String {
        self.version.object.name(self.version.segment)
    }

    /// Whether `content` matches the segment's own object.
    pub fn is(&self, content: &[u8]) -> bool {
        self.version.object.is(content)
    }

    /// Writes the segment's content as a copy to read from, which need not survive a crash.
    pub fn copy(&self, content: &[u8]) -> Result<SegmentCopy, Error> {
        let tmp = self.temporary("copy");
        let written = self.write(&tmp, content);
        written.map_err(|error| self.give_up(&tmp, error))?;
        Ok(SegmentCopy {
            file: tmp,
            version: self.version,
            frames: self.frames.clone(),
            size_bytes: content.len() as u64,
        })
    }

    /// Writes its own object durably, to become the segment's file again.
    pub fn restore(mut self, content: &[u8]) -> Result<Downloaded, Error> {
        let lost = self.find_lost(content);
        self.restore_with(content, lost)
    }

    pub(super) fn restore_with(
        self,
        content: &[u8],
        lost: Vec<StoredMessage>,
    ) -> Result<Downloaded, Error> {
        let tmp = self.temporary("back");
        let written = self.write(&tmp, content).and_then(|file| file.sync_data());
        written.map_err(|error| self.give_up(&tmp, error))?;
        Ok(Downloaded {
            file: NewFile {
                path: tmp,
                former: self.version.segment,
            },
            version: self.version,
            frames: self.frames,
            lost,
        })
    }

    /// Reads the intact versions of the corrupt messages from the own object. The local list of frames may be corrupt
    /// too.
    fn find_lost(&mut self, content: &[u8]) -> Vec<StoredMessage> {
        if self.damaged.is_empty() {
            return Vec::new();
        }
        let unpacked = self.frames.as_mut().map(|frames| {
            frames.list = Frames::find(content, self.size_bytes);
            frames.unpack(content, self.size_bytes, self.fs.keys())
        });
        let records = unpacked.as_deref().unwrap_or(content);
        let base_seq = self.version.segment.base_seq;
        scan(records, base_seq..=base_seq + u64::from(u32::MAX))
            .into_iter()
            .filter(|record| self.damaged.binary_search(&record.seq).is_ok())
            .filter_map(|found| {
                let record = &records[found.offset..found.offset + found.size];
                record::decode(Bytes::copy_from_slice(record), found.seq)
            })
            .collect()
    }

    /// A copy and a returning file may be written at the same time.
    fn temporary(&self, purpose: &str) -> PathBuf {
        self.dir.join(format!("{}-{purpose}.tmp", self.object()))
    }

    fn write(&self, path: &Path, content: &[u8]) -> io::Result<Arc<dyn File>> {
        let file = self.fs.open(path, OpenMode::Write)?;
        file.set_len(0)?;
        file.write_all_at(content, 0)?;
        Ok(file)
    }

    fn give_up(&self, tmp: &Path, error: io::Error) -> Error {
        // The next opening of the store deletes what is left.
        self.fs.remove_file(tmp).ok();
        error.into()
    }
}

impl FileRecords {
    pub(super) fn plan_download(
        &self,
        index: &Index<Segment>,
        block: &Block<Segment>,
    ) -> Option<Download> {
        let object = block.data.archived?;
        let records = if object.is_shared {
            index.records(block).ok()?
        } else {
            Vec::new()
        };
        let cuts = cuts_at(0, records.iter().map(|(range, _)| range.end));
        let mut missing = Vec::with_capacity(records.len());
        let live = records
            .into_iter()
            .filter_map(|(range, is_live)| is_live.then_some(range));
        missing.extend(index.live_within(block.seqs()).zip(live));
        Some(Download {
            fs: self.fs.clone(),
            dir: self.dir.clone(),
            version: Version {
                segment: SegmentName::of(block),
                object,
                erasures: block.data.erasures,
            },
            size_bytes: block.data.written,
            frames: self.frames_of(index, block).ok()?,
            damaged: self.damaged.lock().range(block.seqs()).copied().collect(),
            missing,
            cuts,
        })
    }

    pub(in crate::file) fn copy_of(&self, block: &Block<Segment>) -> Option<Arc<Block<Segment>>> {
        block.data.archived?;
        self.copies.lock().get(&block.id).cloned()
    }

    pub(super) fn take_copy(&self, index: &Index<Segment>, copy: SegmentCopy) -> Result<(), Error> {
        let is_here = copy.file.parent() == Some(&self.dir);
        let Some(at) = copy.version.position(index).filter(|_| is_here) else {
            return Ok(self.fs.remove_file(&copy.file)?);
        };
        let block = &index.blocks[at];
        let data = Segment {
            written: block.data.written,
            frames: copy.frames,
            ..Segment::default()
        };
        let stand_in = Block::new(block.id | COPY_ID_BIT, block.base_seq, data);
        self.fs.rename(
            &copy.file,
            &self.dir.join(SegmentName::of(&stand_in).segment_file()),
        )?;
        self.reader.forget(stand_in.id);
        self.copies.lock().insert(block.id, Arc::new(stand_in));
        Ok(())
    }

    pub(in crate::file) fn drop_copy_of(&self, block: &Block<Segment>) {
        let copy = self.copies.lock().remove(&block.id);
        if let Some(copy) = copy {
            let path = self.dir.join(SegmentName::of(&*copy).segment_file());
            // The next opening of the store deletes what is left.
            self.fs.remove_file(&path).ok();
            self.reader.forget(copy.id);
        }
    }

    /// Whether an archived segment must be restored to the local disk.
    pub(super) fn must_return(&self, block: &Block<Segment>) -> bool {
        let is_plain = block.data.frames.as_ref().is_none_or(|it| it.form.key == 0);
        let is_outdated = block.data.erasures > 0 || is_plain && self.fs.keys().is_some();
        is_outdated && block.data.place() == Place::OwnObject
            || self.damaged.lock().range(block.seqs()).next().is_some()
    }

    /// Adopts a restored file. Returns the messages to repair, or `None` if the segment has changed.
    pub(super) fn take_back(
        &mut self,
        index: &mut Index<Segment>,
        mut done: Downloaded,
    ) -> Result<Option<Vec<StoredMessage>>, Error> {
        let is_here = done.file.path.parent() == Some(&self.dir);
        let Some(at) = done.version.position(index).filter(|_| is_here) else {
            self.fs.remove_file(&done.file.path).ok();
            return Ok(None);
        };
        self.page_in(index, at)?;
        // The restored file gets a new name, because a manifest may still describe the old file, whose encoding can
        // differ.
        let former = done.version.segment;
        let name = SegmentName {
            block_id: index.take_block_id(),
            ..former
        };
        let block = &mut index.blocks[at];
        self.rename_new(&mut done.file, name.block_id)?;
        self.names_changed = true;
        self.reader.forget(block.id);
        self.reader.forget_table(block.id);
        self.leave_archive(block);
        self.replaced.push((self.generation + 1, former));
        // Only an own object can have records that are still to be erased.
        block.data.erasures = 0;
        for erasure in self.erasures.iter_mut().filter(|it| it.segment == former) {
            erasure.segment = name;
            block.data.erasures += 1;
        }
        (block.id, block.data.archived, block.data.frames) = (name.block_id, None, done.frames);
        block.data.is_synced = true;
        block.data.index = IndexPlace::Manifest;
        Ok(Some(done.lost))
    }
}
