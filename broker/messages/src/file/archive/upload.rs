//! The way of a segment into the archive.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use storage::fs::{FileSystem, OpenMode, read_exact_at, write_file_twice};

use crate::Error;

use super::super::codec::checked;
use super::super::frames::Frames;
use super::super::record;
use super::super::segment::{SegmentName, means_missing};
use super::remains::encode_remains;
use super::{Object, remains_file};

/// A segment that is to be archived.
pub struct Upload {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) dir: PathBuf,
    pub(super) segment: SegmentName,
    pub(super) size_bytes: u32,
    pub(super) frames: Option<Frames>,
    pub(super) erasures: u32,
    pub(super) last_seq: u64,
    /// Where each record is, and whether it is a message.
    pub(super) records: Vec<(Range<u32>, bool)>,
    pub(super) index: Vec<u8>,
    pub(super) tag: u64,
}

/// A segment on its way to the archive.
pub struct Uploading {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) dir: PathBuf,
    pub(super) segment: SegmentName,
    pub(super) erasures: u32,
    pub(super) object: Object,
    pub(super) index_crc: u32,
    pub(super) content: Bytes,
    pub(super) remains: Vec<u8>,
}

/// A segment that is in the archive, for [`Archival::uploaded`](crate::Archival::uploaded).
pub struct Uploaded {
    pub(super) dir: PathBuf,
    pub(super) segment: SegmentName,
    pub(super) erasures: u32,
    pub(super) object: Object,
    pub(super) index_crc: u32,
}

impl Upload {
    /// The sequences among which its messages are.
    pub fn seqs(&self) -> std::ops::RangeInclusive<u64> {
        self.segment.base_seq..=self.last_seq
    }

    /// Reads the segment. `None` if it is damaged, and so nothing to be relied on.
    ///
    /// # Errors
    /// The device does not work.
    pub fn read(self) -> Result<Option<Uploading>, Error> {
        let valid_bytes = self.frames.as_ref().map(|frames| frames.end);
        let mut content = vec![0; valid_bytes.unwrap_or(u64::from(self.size_bytes)) as usize];
        let path = self.dir.join(self.segment.segment_file());
        let read = self
            .fs
            .open(&path, OpenMode::Read)
            .and_then(|file| read_exact_at(&*file, &mut content, 0));
        match read {
            Err(error) if means_missing(&error) => return Ok(None),
            read => read?,
        }
        let unpacked = self
            .frames
            .as_ref()
            .map(|frames| frames.unpack(&content, self.size_bytes, self.fs.keys()));
        let Some(times) = self.times(unpacked.as_deref().unwrap_or(&content)) else {
            return Ok(None);
        };
        Ok(Some(Uploading {
            object: Object {
                tag: self.tag,
                size_bytes: content.len() as u64,
                crc: crc32fast::hash(&content),
            },
            fs: self.fs,
            dir: self.dir,
            segment: self.segment,
            erasures: self.erasures,
            index_crc: checked(&self.index).map_or(0, crc32fast::hash),
            content: Bytes::from(content),
            remains: encode_remains(&self.index, &times),
        }))
    }

    /// The time of each record, if all messages are intact.
    fn times(&self, records: &[u8]) -> Option<Vec<i64>> {
        let mut last_ns = 0;
        let mut times = Vec::with_capacity(self.records.len());
        for (range, is_live) in &self.records {
            let record = records.get(range.start as usize..range.end as usize)?;
            if *is_live {
                last_ns = record::time_ns(record).filter(|_| record::is_intact(record))?;
            }
            times.push(last_ns);
        }
        Some(times)
    }
}

impl Uploading {
    /// What the object is to be called.
    pub fn object(&self) -> String {
        self.object.name(self.segment)
    }

    /// What is to be in it.
    pub fn content(&self) -> Bytes {
        self.content.clone()
    }

    /// Writes down durably what is needed of the segment without its file. To be called once the
    /// object is durable and `stored`, read back from the archive, was compared: `None` if it differs.
    pub fn confirm(self, stored: &[u8]) -> Result<Option<Uploaded>, Error> {
        if !self.object.is(stored) || *stored != *self.content {
            return Ok(None);
        }
        let path = self.dir.join(remains_file(&self.object()));
        write_file_twice(&*self.fs, &path, &self.remains)?;
        Ok(Some(Uploaded {
            dir: self.dir,
            segment: self.segment,
            erasures: self.erasures,
            object: self.object,
            index_crc: self.index_crc,
        }))
    }
}

impl Uploaded {
    pub fn object(&self) -> String {
        self.object.name(self.segment)
    }
}
