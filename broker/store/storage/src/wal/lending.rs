//! Lends the on-disk bytes of entries to stores that would otherwise write them again.
//!
//! A borrower makes a hard link to the segment, so the file system keeps the bytes as long as any link exists, even
//! after a crash. The log never reuses a lent file, and only deletes its own link. See [`super::claims`] for how the
//! unused parts are freed.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::claims::{Claim, LoadRanges};
use super::extent::Extent;
use super::record::{self, ALIGN, HEADER_LEN};
use super::segment::{Release, Segment};
use super::writer::Core;
use super::{Log, Wal};
use crate::fs::{File, blocking, read_exact_at};

/// The log gives its segments lengths that are multiples of this.
const BLOCK_BYTES: u64 = 4096;
/// For fewer bytes, computing their checksum costs about as much as reading the record's header.
const DERIVED_CHECKSUM_BYTES_MIN: usize = 32 << 10;

/// Bytes in a segment, which the log keeps until this is dropped.
pub struct Loan {
    core: Arc<Core>,
    file: Arc<dyn File>,
    inode: u64,
    extent: Extent,
    /// The whole entry, if it was cached.
    entry: Option<Bytes>,
}

impl Log {
    /// Finds `suffix` on disk, if the entry ends with these bytes. `None` also if the entry is encrypted or not written
    /// yet, or the volume is nearly full: then reclaiming a segment has to free its space at once.
    pub fn lend(&self, index: u64, suffix: &[u8]) -> Option<Loan> {
        let mut shared = self.core.shared.lock();
        let extent = shared.locate(self.group, index, suffix.len())?;
        let cached = shared.groups.get(&self.group)?.recent(index);
        let lendable = shared
            .segments
            .0
            .get(&extent.segment)
            .filter(|it| it.may_lend)?;
        let file = lendable.file.clone();
        if shared.is_tight() || shared.check_open().is_err() {
            return None;
        }
        shared.segments.add_entry(extent.segment);
        drop(shared);
        let prefix_len = (extent.range().start - extent.record.start) as usize - HEADER_LEN;
        let mut loan = Loan {
            core: self.core.clone(),
            file,
            inode: 0,
            extent,
            entry: cached,
        };
        loan.inode = loan.file.inode().ok()?.number;
        let entry = loan.entry.as_deref();
        let is_same = match entry.and_then(|entry| entry.get(prefix_len..)) {
            Some(logged) => std::ptr::eq(logged, suffix) || logged == suffix,
            None => loan.has_checksum_of(suffix)?,
        };
        is_same.then_some(loan)
    }

    /// Registers a link from an earlier run. `load` is called whenever the file is trimmed.
    pub fn claim(&self, link: &Path, load: LoadRanges) -> io::Result<Arc<Claim>> {
        self.core
            .claims
            .register(&*self.core.store.fs, link, Some(load))
    }
}

impl Loan {
    /// Where the bytes are.
    pub fn extent(&self) -> &Extent {
        &self.extent
    }

    /// The CRC-32 of a part of the lent bytes, derived from the record's checksum. `None` if computing it is cheaper:
    /// the part must be large, end the entry, and be most of it. It never waits for the disk.
    pub fn checksum_of(&self, part: &Extent) -> Option<u32> {
        let len = part.range().len();
        let entry = self.entry.as_deref()?;
        let before = &entry[..entry.len().checked_sub(len)?];
        let is_last = part.range().end == self.extent.range().end;
        if !is_last || len < DERIVED_CHECKSUM_BYTES_MIN || before.len() > len / 2 {
            return None;
        }
        let mut header = [0; HEADER_LEN];
        let offset = self.extent.record.start.into();
        if !self.file.read_cached_at(&mut header, offset) {
            return None;
        }
        let seed = self.core.store.seed(self.extent.segment);
        let whole = record::decode(seed, &header)?.body_crc;
        Some(seed.remove_from(whole, before, len))
    }

    /// Whether the claim's link is to the loan's file.
    pub fn is_in(&self, claim: &Claim) -> bool {
        self.inode == claim.inode
    }

    /// Creates the borrower's hard link to the file. The borrower must sync the file and the link before relying on
    /// them, and [add](Claim::add) each range while it holds a loan for it.
    pub fn link(&self, to: &Path) -> io::Result<Arc<Claim>> {
        blocking(|| self.try_link(to)).inspect_err(|error| {
            tracing::debug!(%error, "cannot link a WAL segment; its payloads are copied");
            let mut shared = self.core.shared.lock();
            if let Some(segment) = shared.segments.0.get_mut(&self.extent.segment) {
                segment.may_lend = false;
            }
        })
    }

    fn try_link(&self, to: &Path) -> io::Result<Arc<Claim>> {
        let fs = &*self.core.store.fs;
        self.core.store.link(self.extent.segment, to)?;
        let register = || {
            let claim = self.core.claims.register(fs, to, None)?;
            // Some FUSE file systems show each link as a file of its own.
            match self.is_in(&claim) && self.file.inode()?.links > 1 {
                true => self.mark_as_lent().map(|()| claim),
                false => Err(io::ErrorKind::Unsupported.into()),
            }
        };
        register().inspect_err(|_| drop(fs.remove_file(to)))
    }

    /// Whether the record's checksum is that of an entry that ends with these bytes; `None` if it is unreadable.
    fn has_checksum_of(&self, suffix: &[u8]) -> Option<bool> {
        let offset = self.extent.record.start;
        let mut start = vec![0; (self.extent.range().start - offset) as usize];
        read_exact_at(&*self.file, &mut start, offset.into()).ok()?;
        let seed = self.core.store.seed(self.extent.segment);
        let mut checksum = crc32fast::Hasher::new_with_initial(seed.checksum(&start[HEADER_LEN..]));
        checksum.update(suffix);
        Some(record::decode(seed, &start)?.body_crc == checksum.finalize())
    }

    /// Marks the file as lent by giving it an unusual length. No release reuses such a segment, even one that predates
    /// links.
    fn mark_as_lent(&self) -> io::Result<()> {
        let len = self.file.len()?;
        let marked = len + ALIGN as u64;
        // This changes nothing, but fails on file systems that could never free the rest of the file.
        self.file.punch_hole(len..marked)?;
        match len.is_multiple_of(BLOCK_BYTES) {
            true => self.file.set_len(marked),
            false => Ok(()),
        }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        let mut shared = self.core.shared.lock();
        shared.segments.release([Release {
            segment: self.extent.segment,
            entries: 1,
            values: 0,
        }]);
        self.core.wake_helpers(&shared);
    }
}

impl Segment {
    /// Whether a borrower may need the file, now or after a power failure has brought its link back.
    pub(super) fn is_lent(&self) -> bool {
        let is_unmarked = self
            .file
            .len()
            .is_ok_and(|len| len.is_multiple_of(BLOCK_BYTES));
        !is_unmarked || !self.file.inode().is_ok_and(|inode| inode.links <= 1)
    }
}

impl Wal {
    /// Whether [`Wal::trim_lent_segments`] may have work.
    pub fn has_untrimmed_segments(&self) -> bool {
        self.core.claims.has_untrimmed()
    }

    /// Frees and erases what no borrower needs of the segments that the log has deleted. Blocks meanwhile.
    pub fn trim_lent_segments(&self) -> io::Result<()> {
        self.core.claims.trim(&*self.core.store.fs, || {
            // Under this lock, a segment that the log does not list is deleted durably.
            let _upkeep = self.core.upkeep.lock();
            let shared = self.core.shared.lock();
            shared.check_open().map_err(io::Error::other)?;
            let files: Vec<_> = shared
                .segments
                .0
                .values()
                .map(|it| it.file.clone())
                .collect();
            drop(shared);
            files.iter().map(|file| Ok(file.inode()?.number)).collect()
        })
    }
}
