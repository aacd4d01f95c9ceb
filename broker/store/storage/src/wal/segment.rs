//! Segment files: their names, their header block and their reuse.
//!
//! A segment is a file of fixed size, `<16 hex digits>.log`, whose space is reserved before its first record. One more
//! is always kept ready as `spare.tmp`; a segment nobody needs any more becomes the next spare, because writing over
//! old blocks makes a sync cheaper than filling new ones. From its first record until its first sync a segment is
//! [provisional](super::provisional), and its name ends in `.next`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Error;
use super::record::{self, Ending, Seed, u32_at, u64_at};
use crate::encryption::Keys;
use crate::failure::is_shortage;
use crate::format::Format;
use crate::fs::{DirSync, File, FileSystem, OpenMode};

/// Records start here: the header has the first block for itself, so no later write touches it.
pub(super) const FIRST_RECORD: u32 = 4096;
/// What a segment needs besides its records: its header and the mark at its end.
pub(super) const OVERHEAD_BYTES: u32 = FIRST_RECORD + super::record::HEADER_LEN as u32;

const MAGIC: &[u8; 8] = b"weir wal";
const VERSION: u32 = 2;
/// The format version of segments with encrypted records.
const VERSION_WITH_KEYS: u32 = 3;
/// The format from before the header recorded the segment's size.
const VERSION_WITHOUT_SIZE: u32 = 1;
const FORMAT: Format = Format::new("WAL segment", VERSION_WITH_KEYS);
pub(super) const HEADER_LEN: usize = 48;
const SPARE_NAME: &str = "spare.tmp";
/// The suffixes of segment files.
pub(super) const CONFIRMED: &str = ".log";
pub(super) const PROVISIONAL: &str = ".next";

/// The directory of a log, and the ID of its store.
pub(super) struct Store {
    pub fs: Arc<dyn FileSystem>,
    pub dir: PathBuf,
    pub dir_sync: DirSync,
    pub store_id: u64,
    pub segment_size: u32,
}

/// The first bytes of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentHeader {
    pub store_id: u64,
    pub number: u64,
    /// Where the last record of the segment before this one ends.
    pub previous_end: u32,
    /// Length of the file as it was reserved, in bytes; 0 if that was not written down.
    pub size: u32,
    /// The store whose keys encrypt its records, if they are encrypted.
    pub keys: Option<u64>,
}

/// A segment file, with the counts of the live records that prevent its reuse.
pub(super) struct Segment {
    pub file: Arc<dyn File>,
    pub size: u64,
    /// Entries in it that belong to a log.
    pub entries: u64,
    /// The number of current values and first-index records in the segment.
    pub values: u64,
    /// Whether its values were queued again to be written elsewhere.
    pub moving: bool,
    /// False once a link to it has failed.
    pub may_lend: bool,
}

/// The segment files by number.
#[derive(Default)]
pub(super) struct Segments(pub BTreeMap<u32, Segment>);

/// A record in a segment that is no longer needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Release {
    pub segment: u32,
    pub entries: u64,
    pub values: u64,
}

impl SegmentHeader {
    pub(super) fn encode(&self) -> [u8; HEADER_LEN] {
        let mut bytes = [0; HEADER_LEN];
        bytes[..8].copy_from_slice(MAGIC);
        let version = self.keys.map_or(VERSION, |_| VERSION_WITH_KEYS);
        bytes[8..12].copy_from_slice(&version.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.previous_end.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.store_id.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.number.to_le_bytes());
        bytes[32..36].copy_from_slice(&self.size.to_le_bytes());
        if let Some(keys) = self.keys {
            bytes[36..44].copy_from_slice(&keys.to_le_bytes());
        }
        let end = checksum_at(version);
        let checksum = crc32fast::hash(&bytes[..end]);
        bytes[end..end + 4].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// `Ok(None)` when the block is corrupt.
    pub(super) fn decode(bytes: &[u8], path: &Path) -> Result<Option<SegmentHeader>, Error> {
        if bytes.len() < HEADER_LEN || !bytes.starts_with(MAGIC) {
            return Ok(None);
        }
        let version = u32_at(bytes, 8);
        let has_checksum_at = |at: usize| crc32fast::hash(&bytes[..at]) == u32_at(bytes, at);
        if let Err(newer) = FORMAT.check(version) {
            // A newer header may have any length; its checksum follows it.
            if !(12..=bytes.len() - 4).any(has_checksum_at) {
                return Ok(None);
            }
            return Err(Error::Unusable {
                path: path.to_owned(),
                reason: newer.to_string(),
            });
        }
        if version < VERSION_WITHOUT_SIZE || !has_checksum_at(checksum_at(version)) {
            return Ok(None);
        }
        Ok(Some(SegmentHeader {
            store_id: u64_at(bytes, 16),
            number: u64_at(bytes, 24),
            previous_end: u32_at(bytes, 12),
            size: match version {
                VERSION_WITHOUT_SIZE => 0,
                _ => u32_at(bytes, 32),
            },
            keys: (version == VERSION_WITH_KEYS).then(|| u64_at(bytes, 36)),
        }))
    }
}

/// Where the checksum of a segment header is.
fn checksum_at(version: u32) -> usize {
    match version {
        VERSION_WITHOUT_SIZE => 32,
        VERSION_WITH_KEYS => 44,
        _ => 36,
    }
}

impl Store {
    pub(super) fn free_bytes(&self) -> u64 {
        let space = crate::fs::Space::of(&*self.fs, &self.dir);
        space.map_or(u64::MAX, |space| space.free)
    }

    pub(super) fn seed(&self, number: u32) -> Seed {
        Seed::new(self.store_id, u64::from(number))
    }

    pub(super) fn path(&self, number: u32) -> PathBuf {
        self.dir.join(format!("{number:016x}{CONFIRMED}"))
    }

    pub(super) fn provisional_path(&self, number: u32) -> PathBuf {
        self.dir.join(format!("{number:016x}{PROVISIONAL}"))
    }

    /// For `map_err`: names what was tried on which segment.
    pub(super) fn io(&self, operation: &'static str, number: u32) -> impl Fn(io::Error) -> Error {
        move |source| Error::io(operation, &self.path(number), source)
    }

    /// A file of this size to become the next segment; `None` while there is no space or no file descriptor for it.
    pub(super) fn make_spare(&self, size: u32) -> Result<Option<Arc<dyn File>>, Error> {
        // ZFS reserves nothing and reports success.
        self.resize_spare(size, |growth| self.free_bytes() >= growth)
    }

    /// Allocates a spare as a last resort, ignoring the reported free space, which excludes the blocks reserved for
    /// root.
    pub(super) fn force_spare(&self, size: u32) -> Result<Option<Arc<dyn File>>, Error> {
        self.resize_spare(size, |_| true)
    }

    /// Keeps the blocks that the spare has, since another writer on the volume could take them.
    fn resize_spare(
        &self,
        size: u32,
        fits: impl Fn(u64) -> bool,
    ) -> Result<Option<Arc<dyn File>>, Error> {
        let (path, size) = (self.dir.join(SPARE_NAME), u64::from(size));
        let resize = || {
            let file = self.fs.open(&path, OpenMode::Write)?;
            let len = file.len()?;
            if len > size {
                file.set_len(size)?;
            } else if len < size {
                if !fits(size - len) {
                    return Err(std::io::ErrorKind::StorageFull.into());
                }
                // The length becomes durable with the sync that precedes the rename.
                if let Err(error) = file.allocate(size) {
                    // Free the partial allocation for other writers.
                    file.set_len(len)?;
                    return Err(error);
                }
            }
            Ok(file)
        };
        match resize() {
            Ok(file) => Ok(Some(file)),
            Err(error) if is_shortage(&error) => Ok(None),
            Err(error) => Err(Error::io("allocate", &path, error)),
        }
    }

    /// The spare that an earlier run left.
    pub(super) fn open_spare(&self) -> io::Result<Arc<dyn File>> {
        self.fs.open(&self.dir.join(SPARE_NAME), OpenMode::Read)
    }

    pub(super) fn remove_spare(&self) -> Result<(), Error> {
        let path = self.dir.join(SPARE_NAME);
        let removed = self.fs.remove_file(&path).or_else(ignore_missing);
        removed.map_err(io("remove", &path))
    }

    /// Writes the header of a segment to the spare.
    pub(super) fn write_header(
        &self,
        spare: &dyn File,
        number: u32,
        size: u32,
        previous_end: u32,
    ) -> Result<(), Error> {
        let header = SegmentHeader {
            store_id: self.store_id,
            number: u64::from(number),
            previous_end,
            size,
            keys: self.fs.keys().map(Keys::store),
        };
        spare
            .write_all_at(&header.encode(), 0)
            .map_err(self.io("write", number))
    }

    /// Makes the spare a segment, durably. Its header must be durable already.
    pub(super) fn name_spare(&self, number: u32) -> Result<(), Error> {
        let (from, to) = (self.dir.join(SPARE_NAME), self.path(number));
        self.fs.rename(&from, &to).map_err(io("rename", &from))?;
        self.sync_dir()
    }

    /// Makes the spare a provisional segment.
    pub(super) fn begin(&self, number: u32) -> Result<(), Error> {
        let (from, to) = (self.dir.join(SPARE_NAME), self.provisional_path(number));
        self.fs.rename(&from, &to).map_err(io("rename", &from))
    }

    /// Gives a provisional segment its final name. Its header and all earlier segments must be durable.
    pub(super) fn confirm(&self, number: u32) -> Result<(), Error> {
        let (from, to) = (self.provisional_path(number), self.path(number));
        self.fs.rename(&from, &to).map_err(io("rename", &from))
    }

    pub(super) fn remove_provisional(&self, number: u32) -> Result<(), Error> {
        let path = self.provisional_path(number);
        self.fs.remove_file(&path).map_err(io("remove", &path))
    }

    /// Makes a hard link to a segment, which may be confirmed meanwhile.
    pub(super) fn link(&self, number: u32, to: &Path) -> io::Result<()> {
        match self.fs.hard_link(&self.provisional_path(number), to) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.fs.hard_link(&self.path(number), to)
            }
            linked => linked,
        }
    }

    /// Writes and syncs an end mark after a segment's last record.
    pub(super) fn end_segment(
        &self,
        file: &dyn File,
        number: u32,
        end: u32,
        ending: Ending,
    ) -> Result<(), Error> {
        let path = self.path(number);
        let mark = record::mark(self.seed(number), end, ending);
        file.write_all_at(&mark, u64::from(end))
            .map_err(io("write", &path))?;
        file.sync_data().map_err(io("sync", &path))
    }

    /// Turns an unneeded segment into the spare.
    pub(super) fn recycle(&self, number: u32) -> Result<(), Error> {
        let path = self.path(number);
        self.fs
            .rename(&path, &self.dir.join(SPARE_NAME))
            .map_err(io("rename", &path))?;
        // Before the file is written over, its old name must be gone for good.
        self.sync_dir()
    }

    pub(super) fn remove(&self, number: u32) -> Result<(), Error> {
        let path = self.path(number);
        self.fs.remove_file(&path).map_err(io("remove", &path))?;
        // Sync after each deletion, so that a crash leaves no gap between the remaining segments.
        self.sync_dir()
    }

    /// The numbers of the segment files with this suffix, in order.
    pub(super) fn list(&self, suffix: &str) -> Result<Vec<u32>, Error> {
        let entries = self.fs.read_dir(&self.dir).map_err(io("list", &self.dir))?;
        let number = |name: &str| {
            let digits = name
                .strip_suffix(suffix)
                .filter(|digits| digits.len() == 16)?;
            u64::from_str_radix(digits, 16).ok()
        };
        let mut numbers = Vec::new();
        for entry in entries {
            let Some(number) = number(&entry.name) else {
                continue;
            };
            let path = self.dir.join(&entry.name);
            let unusable = |_| Error::Unusable {
                path,
                reason: "segment number is too large".into(),
            };
            numbers.push(u32::try_from(number).map_err(unusable)?);
        }
        Ok(numbers)
    }

    pub(super) fn sync_dir(&self) -> Result<(), Error> {
        (self.dir_sync)().map_err(io("sync", &self.dir))
    }
}

impl Segment {
    pub(super) fn new(file: Arc<dyn File>, size: u64) -> Segment {
        Segment {
            file,
            size,
            entries: 0,
            values: 0,
            moving: false,
            may_lend: true,
        }
    }
}

impl Segments {
    pub(super) fn file(&self, number: u32) -> Option<Arc<dyn File>> {
        self.0.get(&number).map(|segment| segment.file.clone())
    }

    pub(super) fn add_entry(&mut self, number: u32) {
        if let Some(segment) = self.0.get_mut(&number) {
            segment.entries += 1;
        }
    }

    pub(super) fn add_value(&mut self, number: u32) {
        if let Some(segment) = self.0.get_mut(&number) {
            segment.values += 1;
        }
    }

    pub(super) fn release(&mut self, releases: impl IntoIterator<Item = Release>) {
        for release in releases {
            if let Some(segment) = self.0.get_mut(&release.segment) {
                segment.entries -= release.entries;
                segment.values -= release.values;
            }
        }
    }

    pub(super) fn size(&self) -> u64 {
        self.0.values().map(|segment| segment.size).sum()
    }
}

fn ignore_missing(error: io::Error) -> io::Result<()> {
    match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    }
}

/// For `map_err`: names what was tried on which path.
pub(super) fn io(operation: &'static str, path: &Path) -> impl Fn(io::Error) -> Error {
    move |source| Error::io(operation, path, source)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: SegmentHeader = SegmentHeader {
        store_id: 5,
        number: 6,
        previous_end: 7,
        size: 8,
        keys: None,
    };

    #[test]
    fn a_header_reads_back_and_notices_every_flipped_bit() {
        for (keys, len) in [(None, 40), (Some(9), 48)] {
            let header = SegmentHeader { keys, ..HEADER };
            let mut bytes = header.encode();
            let path = Path::new("x.log");
            assert_eq!(SegmentHeader::decode(&bytes, path).unwrap(), Some(header));
            for bit in 0..len * 8 {
                bytes[bit / 8] ^= 1 << (bit % 8);
                let read = SegmentHeader::decode(&bytes, path).unwrap();
                assert_eq!(read, None, "bit={bit}");
                bytes[bit / 8] ^= 1 << (bit % 8);
            }
        }
    }

    #[test]
    fn a_later_format_is_refused_and_not_taken_for_damage() {
        for length in [36, 44, 101] {
            let mut bytes = HEADER.encode().to_vec();
            bytes.resize(FIRST_RECORD as usize, 0);
            bytes[8] = 4;
            let checksum = crc32fast::hash(&bytes[..length]);
            bytes[length..length + 4].copy_from_slice(&checksum.to_le_bytes());
            let error = SegmentHeader::decode(&bytes, Path::new("x.log")).unwrap_err();
            assert!(error.to_string().contains("format version 4"), "{error}");
        }
    }

    #[test]
    fn a_header_that_does_not_know_its_size_is_read() {
        let header = SegmentHeader { size: 0, ..HEADER };
        let mut bytes = header.encode();
        bytes[8] = 1;
        let checksum = crc32fast::hash(&bytes[..32]);
        bytes[32..36].copy_from_slice(&checksum.to_le_bytes());
        bytes[36..40].fill(0);
        let read = SegmentHeader::decode(&bytes, Path::new("x.log")).unwrap();
        assert_eq!(read, Some(header));
    }
}
