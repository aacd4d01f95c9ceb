//! The way of a segment back from the archive.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use storage::fs::{File, FileSystem, OpenMode};

use crate::{Error, StoredMessage};

use super::super::frames::Frames;
use super::super::record;
use super::super::scan::scan;
use super::super::segment::SegmentName;
use super::Object;

/// An archived segment that is to be brought back.
pub struct Download {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) dir: PathBuf,
    pub(super) segment: SegmentName,
    pub(super) size_bytes: u32,
    pub(super) frames: Option<Frames>,
    pub(super) object: Object,
    /// Messages of which nothing is known here.
    pub(super) damaged: Vec<u64>,
}

/// A segment that was brought back durably, for [`Archival::returned`](crate::Archival::returned).
pub struct Downloaded {
    pub(super) file: PathBuf,
    pub(super) segment: SegmentName,
    pub(super) object: Object,
    /// Present if they had to be found in the object.
    pub(super) frames: Option<Frames>,
    pub(super) lost: Vec<StoredMessage>,
}

/// A copy of an archived segment, for [`Archival::keep_copy`](crate::Archival::keep_copy).
pub struct SegmentCopy {
    pub(super) file: PathBuf,
    pub(super) segment: SegmentName,
    pub(super) object: Object,
}

impl Download {
    /// The object to fetch.
    pub fn object(&self) -> String {
        self.object.name(self.segment)
    }

    pub fn size_bytes(&self) -> u64 {
        self.object.size_bytes
    }

    /// Whether this is what was archived.
    pub fn is(&self, content: &[u8]) -> bool {
        self.object.is(content)
    }

    /// Writes the fetched object, to become a copy to read from. It need not survive a crash.
    pub fn copy(&self, content: &[u8]) -> Result<SegmentCopy, Error> {
        let tmp = self.temporary("copy");
        let written = self.write(&tmp, content);
        written.map_err(|error| self.give_up(&tmp, error))?;
        Ok(SegmentCopy {
            file: tmp,
            segment: self.segment,
            object: self.object,
        })
    }

    /// Writes the fetched object durably, to become the segment's file again.
    pub fn restore(self, content: &[u8]) -> Result<Downloaded, Error> {
        let tmp = self.temporary("back");
        let written = self.write(&tmp, content).and_then(|file| file.sync_data());
        written.map_err(|error| self.give_up(&tmp, error))?;
        let (segment, object) = (self.segment, self.object);
        let (frames, lost) = match self.damaged.is_empty() {
            true => (None, Vec::new()),
            false => self.find_lost(content),
        };
        Ok(Downloaded {
            file: tmp,
            segment,
            object,
            frames,
            lost,
        })
    }

    /// The messages of which nothing is known here, as the object has them.
    fn find_lost(self, content: &[u8]) -> (Option<Frames>, Vec<StoredMessage>) {
        let frames = self.frames.map(|frames| Frames {
            list: Frames::find(content, self.size_bytes),
            ..frames
        });
        let unpacked = frames
            .as_ref()
            .map(|frames| frames.unpack(content, self.size_bytes, self.fs.keys()));
        let records = unpacked.as_deref().unwrap_or(content);
        let base_seq = self.segment.base_seq;
        let found = scan(records, base_seq..=base_seq + u64::from(u32::MAX));
        let lost = found
            .into_iter()
            .filter(|record| self.damaged.binary_search(&record.seq).is_ok())
            .filter_map(|found| {
                let record = &records[found.offset..found.offset + found.size];
                record::decode(Bytes::copy_from_slice(record), found.seq)
            });
        (frames, lost.collect())
    }

    /// A copy and what comes back for good may be written at the same time.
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
        // What is left of it goes when the store is opened next.
        self.fs.remove_file(tmp).ok();
        error.into()
    }
}
