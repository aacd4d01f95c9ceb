//! Leaves large payloads where the WAL wrote them, instead of writing them again.
//!
//! A segment borrows from a few WAL segments, through hard links beside it. Its own file has the records without
//! those payloads, and its map says where they are. Everything that reads a segment opens it through
//! [`SegmentFile`], and sees plain records. Whatever cannot be borrowed is copied.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;
use storage::fs::{File, FileSystem, OpenMode};
use storage::wal::{Claim, Extent, Loan, Log};

use super::backlog::{Overlay, SegmentWriter};
use super::read_only::ReadOnly;
use super::segment::{Segment, SegmentName};
use super::{FileRecords, FileStore, record};
use crate::index::Block;
use crate::store::{NewMessage, Records};
use crate::{Error, LoggedCommand};

use credit::Credit;
use joined::Joined;
use map::{Map, PAYLOAD_MEMORY_BYTES};

mod credit;
mod joined;
mod map;
#[cfg(test)]
mod tests;

/// How many WAL segments one segment borrows from. Each costs its readers an open file.
pub(super) const LINKS_MAX: usize = 8;
/// This much of a map that a reader has loaded counts as one open file, which limits the memory of such maps.
const MAP_BYTES_PER_FILE: usize = 64 << 10;

/// The payloads that a segment references in WAL files.
#[derive(Debug, Clone)]
pub(super) struct Borrowed {
    map: MapState,
    /// One claim for each hard link, in order. A WAL segment with an unclaimed link is kept whole.
    claims: Vec<Arc<Claim>>,
}

#[derive(Debug, Clone)]
enum MapState {
    Resident(Arc<RwLock<Map>>),
    /// The segment is paged, so a reader loads the map when it opens the segment.
    OnDisk,
    /// This makes the segment corrupt too.
    Corrupt,
}

/// The log whose commands a store applies.
pub(super) struct Lender {
    log: Log,
    /// The command that is being applied.
    command: Option<LoggedCommand>,
    /// How many of its messages have been stored.
    stored_count: usize,
    /// Its borrowed payloads. They are claimed at its end, when it is known whether a refused message lies next to them.
    unclaimed: Vec<(Arc<Claim>, Extent)>,
    /// Where the command is. It is looked up for the first large payload.
    located: Option<Extent>,
    /// Requested for the command's first payload that is worth borrowing.
    loan: Option<Loan>,
    credit: Credit,
}

/// Opens a segment for reading, also without its store.
pub(super) struct SegmentFile {
    dir: PathBuf,
    name: SegmentName,
    size_bytes: u32,
    borrowed: Option<Borrowed>,
    writer: Option<Arc<SegmentWriter>>,
}

impl SegmentFile {
    pub(super) fn of(dir: &Path, block: &Block<Segment>) -> SegmentFile {
        SegmentFile {
            dir: dir.to_owned(),
            name: SegmentName::of(block),
            size_bytes: block.data.written,
            borrowed: block.data.borrowed.clone(),
            writer: block.data.writer.clone(),
        }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.dir.join(self.name.segment_file())
    }

    pub(super) fn open(&self, fs: &dyn FileSystem) -> io::Result<Arc<dyn File>> {
        let own = match &self.writer {
            Some(writer) => Arc::new(ReadOnly(Overlay::new(writer.clone()))),
            None => fs.open(&self.path(), OpenMode::Read)?,
        };
        let Some(borrowed) = &self.borrowed else {
            return Ok(own);
        };
        let map = match &borrowed.map {
            MapState::Resident(map) => Some(map.clone()),
            MapState::OnDisk => {
                let path = self.dir.join(self.name.map_file());
                Map::read(fs, &path, self.size_bytes)?.map(|map| Arc::new(RwLock::new(map)))
            }
            MapState::Corrupt => None,
        };
        let map = map.ok_or(io::ErrorKind::NotFound)?;
        let open = |link| fs.open(&self.dir.join(self.name.link_file(link)), OpenMode::Read);
        let count = map.read().links();
        let links = (0..count).map(open).collect::<io::Result<_>>()?;
        Ok(Arc::new(ReadOnly(Joined { own, links, map })))
    }
}

impl Borrowed {
    pub(super) fn load(
        fs: &dyn FileSystem,
        path: &Path,
        size_bytes: u32,
    ) -> Result<Borrowed, Error> {
        let map = match Map::read(fs, path, size_bytes)? {
            Some(map) => MapState::Resident(Arc::new(RwLock::new(map))),
            None => {
                tracing::error!(file = %path.display(), "payload map is missing or corrupt");
                MapState::Corrupt
            }
        };
        Ok(Borrowed::new(map))
    }

    pub(super) fn paged() -> Borrowed {
        Borrowed::new(MapState::OnDisk)
    }

    fn new(map: MapState) -> Borrowed {
        let claims = Vec::new();
        Borrowed { map, claims }
    }

    fn is_linked_to(&self, loan: &Loan) -> bool {
        self.claims.last().is_some_and(|claim| loan.is_in(claim))
    }
}

impl Segment {
    /// The map, if it is in memory. It always is until the segment is finished and synced.
    fn map(&self) -> Option<&RwLock<Map>> {
        match &self.borrowed.as_ref()?.map {
            MapState::Resident(map) => Some(map.as_ref()),
            MapState::OnDisk | MapState::Corrupt => None,
        }
    }

    pub(super) fn map_memory_bytes(&self) -> u64 {
        self.map().map_or(0, |map| map.read().memory_bytes())
    }

    /// Drops the map from memory if its file is complete.
    pub(super) fn page_out_map(&mut self) {
        let is_stored = self.is_finished && self.is_synced && self.map().is_some();
        if is_stored && let Some(borrowed) = &mut self.borrowed {
            borrowed.map = MapState::OnDisk;
        }
    }

    /// Bytes of its records that are not in its own file.
    pub(super) fn borrowed_bytes(&self) -> u32 {
        self.map().map_or(0, |map| map.read().bytes())
    }

    pub(super) fn links(&self) -> usize {
        self.map().map_or(0, |map| map.read().links())
    }

    pub(super) fn encode_map(&self) -> Option<Vec<u8>> {
        self.map().map(|map| map.read().encode())
    }
}

/// How many open files a reader of this segment counts for.
pub(super) fn open_files(block: &Block<Segment>) -> usize {
    block.data.borrowed.as_ref().map_or(1, |borrowed| {
        let loaded_bytes = match borrowed.map {
            MapState::OnDisk => block.entry_count() * PAYLOAD_MEMORY_BYTES,
            MapState::Resident(_) | MapState::Corrupt => 0,
        };
        1 + borrowed.claims.len().max(1) + loaded_bytes / MAP_BYTES_PER_FILE
    })
}

impl Lender {
    /// Where a payload is in the WAL, if it is a slice of the command and worth borrowing.
    fn locate(&mut self, payload: &[u8], stretch_bytes: usize) -> Option<(&Loan, Extent)> {
        let command = self.command.as_ref()?;
        let within = command.range_of(payload)?;
        // The payloads of such a command form no stretch.
        if command.message_count.is_none() && payload.len() < stretch_bytes {
            return None;
        }
        if self.located.is_none() {
            self.located = self.log.locate(command.index, command.bytes.len());
        }
        let Some(located) = &self.located else {
            self.command = None;
            return None;
        };
        if !self
            .credit
            .admit(located.slice(within.clone()), stretch_bytes)
        {
            return None;
        }
        if self.loan.is_none() {
            self.loan = self.log.lend(command.index, &command.bytes);
        }
        let Some(loan) = &self.loan else {
            self.command = None;
            return None;
        };
        Some((loan, loan.extent().slice(within)))
    }

    /// Counts a stored message, if it is one of the command's.
    pub(super) fn count_stored(&mut self, payload: &[u8]) {
        let within = self.command.as_ref().and_then(|it| it.range_of(payload));
        self.stored_count += usize::from(within.is_some());
    }

    /// Claims the command's borrowed payloads. Until then, the loan keeps their file from being trimmed.
    fn claim_payloads(&mut self) {
        let message_count = self.command.as_ref().and_then(|it| it.message_count);
        let is_all_stored = message_count == Some(self.stored_count);
        for (claim, payload) in std::mem::take(&mut self.unclaimed) {
            if is_all_stored {
                claim.add(payload);
            } else {
                claim.end_stretch();
                claim.add(payload);
                claim.end_stretch();
            }
        }
    }

    pub(super) fn set_command(&mut self, command: Option<LoggedCommand>) {
        self.claim_payloads();
        self.stored_count = 0;
        (self.command, self.located, self.loan) = (command, None, None);
    }

    /// Called when the open segment is emptied. A queue that is drained as fast as it fills would otherwise create a
    /// link and a file for each message, where copying needs no file at all.
    pub(super) fn reset_credit(&mut self) {
        self.credit = Credit::default();
    }
}

impl FileStore {
    /// Lets the store borrow from this log. Without that it [repacks](crate::MessageStore::repack) the segments that
    /// have borrowed, since only those that have not can be archived. The store must not have changed since it was opened.
    pub fn borrow_from(&mut self, log: Log) {
        for block in &mut self.index.blocks {
            let name = SegmentName::of(block);
            let size_bytes = block.data.written;
            let Some(borrowed) = &mut block.data.borrowed else {
                continue;
            };
            if matches!(borrowed.map, MapState::Corrupt) {
                continue;
            }
            let dir = &self.records.dir;
            let fs = &self.records.fs;
            let claim = |link: usize| {
                let fs = fs.clone();
                let path = dir.join(name.map_file());
                let load = move || {
                    let map = Map::read(&*fs, &path, size_bytes);
                    map.map(|map| map.map(|map| map.wal_ranges(link)))
                };
                log.claim(&dir.join(name.link_file(link)), Box::new(load))
                    .ok()
            };
            // A crash may have left extra links, whose data is not needed.
            borrowed.claims = (0..LINKS_MAX).map_while(claim).collect();
        }
        self.records.lender = Some(Lender {
            log,
            command: None,
            stored_count: 0,
            unclaimed: Vec::new(),
            located: None,
            loan: None,
            credit: Credit::default(),
        });
    }
}

impl FileRecords {
    fn locate_in_wal(&mut self, payload: &[u8]) -> Option<(&Loan, Extent)> {
        if payload.len() < self.options.borrow_bytes_min || self.is_full() {
            return None;
        }
        let stretch_bytes = self.options.borrow_alone_bytes_min;
        self.lender.as_mut()?.locate(payload, stretch_bytes)
    }

    /// Finishes the segment if it borrows from a different WAL segment than the one with this payload. A small segment
    /// stays open, because compaction would copy all of it. It adds a link instead, or copies the payload once it has
    /// too many.
    pub(super) fn finish_for_loan(&mut self, block: &mut Block<Segment>, payload: &[u8]) {
        if let Some(borrowed) = &block.data.borrowed
            && !self.is_small(block)
            && self
                .locate_in_wal(payload)
                .is_some_and(|(loan, _)| !borrowed.is_linked_to(loan))
        {
            self.finish(block);
        }
    }

    /// Writes the block's newest record without its payload. Returns `None` if the record must be copied to the tail
    /// instead.
    pub(super) fn write_borrowing(
        &mut self,
        block: &mut Block<Segment>,
        message: NewMessage<'_>,
    ) -> Option<()> {
        let (loan, _) = self.locate_in_wal(message.payload)?;
        let borrowed = block.data.borrowed.as_ref();
        let is_linked = borrowed.is_some_and(|it| it.is_linked_to(loan));
        let link = block.data.links() - usize::from(is_linked);
        if link == LINKS_MAX {
            return None;
        }
        let mut end = u64::from(block.data.written - block.data.borrowed_bytes());
        let stretch_bytes = self.options.borrow_alone_bytes_min;
        let (loan, in_wal) = self
            .lender
            .as_mut()?
            .locate(message.payload, stretch_bytes)?;
        let payload_crc = loan.checksum_of(&in_wal);
        if !is_linked {
            let path = self.dir.join(SegmentName::of(block).link_file(link));
            let claim = loan.link(&path).ok()?;
            let new = || Borrowed::new(MapState::Resident(Arc::default()));
            let borrowed = block.data.borrowed.get_or_insert_with(new);
            borrowed.claims.push(claim);
            self.names_changed = true;
            self.reader.forget(block.id);
        }
        let claim = block.data.borrowed.as_ref()?.claims.last()?;
        let lender = self.lender.as_mut()?;
        lender.unclaimed.push((claim.clone(), in_wal.clone()));
        block.data.map()?.write().push(
            block.end_offset - message.payload.len() as u32,
            link,
            in_wal.range(),
        );
        let mut parts = self.tail.parts();
        parts.push(record::encode_head(message, payload_crc));
        for part in parts {
            let len = part.len() as u64;
            self.queue(block, end, part);
            end += len;
        }
        block.data.written = block.end_offset;
        self.tail.clear(block.entry_count());
        Some(())
    }
}
