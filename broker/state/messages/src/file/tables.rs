//! The file with the [table] of a paged segment.
//!
//! ```text
//! for each page: content | crc u32, encrypted together if the store has keys
//! ```
//!
//! A table is derived from the segment's sidecar, and the same sidecar always gives the same pages. So the file is never
//! synced: a page that is missing or fails its checksum makes the reader build it again. Each checksum also covers the
//! page's number and the checksum of that sidecar, so a page of any other table fails it too.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::encryption::{Keys, OVERHEAD_BYTES};
use storage::fs::{FileSystem, OpenMode, read_file};

use super::archive::{Object, Remains};
use super::reader::{PagePlace, Reader};
use super::segment::{Segment, SegmentName, TableId, means_missing};
use super::sidecar::{self, SIDECAR_SIZE_BYTES_MAX, Sidecar};
use super::times::Times;
use super::unreadable::needs_repair;
use crate::Error;
use crate::index::Block;
use crate::index::table::{self, DIRECTORY_PAGE, Pager, Row};

/// An empty file that makes the next opening rebuild the whole index.
pub(super) const REBUILD_FILE: &str = "rebuild.idx";
const CRC_BYTES: usize = size_of::<u32>();

/// Where the sidecar of a segment is, from which its table is built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TableSource {
    pub(super) name: SegmentName,
    size_bytes: u32,
    archived: Option<Object>,
}

impl TableSource {
    pub(super) fn of(block: &Block<Segment>) -> Self {
        TableSource {
            name: SegmentName::of(block),
            size_bytes: block.data.written,
            archived: block.data.archived,
        }
    }
}

/// All pages of a table.
type BuiltTable = (TableId, Vec<Bytes>);

/// The tables of one store.
#[derive(Clone)]
pub(super) struct Tables {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) dir: PathBuf,
    pub(super) reader: Reader,
    /// Why a table could be neither read nor built again. The store must then be reopened.
    pub(super) failure: Arc<OnceLock<String>>,
    /// The last table that was built again but could not be written, as on a full disk.
    pub(super) unwritten: Arc<Mutex<Option<BuiltTable>>>,
}

impl Tables {
    /// The sidecar, with the times that are kept beside it if the segment is archived. `None` if it is missing or corrupt.
    fn read_source(&self, source: TableSource) -> Result<Option<Remains>, Error> {
        if let Some(object) = source.archived {
            return Ok(Remains::read(
                &*self.fs,
                &self.dir,
                &object.name(source.name),
            )?);
        }
        match read_file(
            &*self.fs,
            &self.dir.join(source.name.sidecar_file()),
            SIDECAR_SIZE_BYTES_MAX,
        ) {
            Ok(bytes) => Ok(Sidecar::of(bytes)?.map(|index| Remains {
                index,
                times: Vec::new(),
            })),
            Err(error) if means_missing(&error) || error.kind() == io::ErrorKind::InvalidData => {
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// What the table of a paged block was built from.
    pub(super) fn source_of(&self, block: &Block<Segment>) -> Result<Remains, Error> {
        // A rebuild takes the stream offline, so a second read must confirm the error.
        let read = || self.read_source(TableSource::of(block));
        let source = match read().or_else(|_| read()) {
            Err(Error::Io(error)) if needs_repair(&error) => {
                return Err(self.fail(block, &format!("unreadable: {error}")));
            }
            source => source?,
        };
        let source = source.filter(|it| it.index.checksum() == block.data.table.source_crc);
        source.ok_or_else(|| self.inconsistent(block))
    }

    /// Stops the store, so that its index is rebuilt from the segments when it is reopened.
    fn fail(&self, block: &Block<Segment>, state: &str) -> Error {
        // If the marker file cannot be created, the next opening meets the same failure and tries again.
        self.fs
            .open(&self.dir.join(REBUILD_FILE), OpenMode::Write)
            .ok();
        let path = self.dir.join(SegmentName::of(block).segment_file());
        let reason = format!("the index files of {} are {state}", path.display());
        self.failure.get_or_init(|| reason.clone());
        Error::Index { reason }
    }

    /// Builds a table and writes it. `None` if its sidecar is missing or corrupt.
    pub(super) fn create(&self, source: TableSource) -> Result<Option<TableId>, Error> {
        let Some((id, pages)) = self
            .read_source(source)?
            .and_then(|it| self.build(source, it))
        else {
            return Ok(None);
        };
        // A partial table would keep the last space of a full volume.
        let path = self.dir.join(source.name.table_file());
        self.write(source.name, id, &pages)
            .inspect_err(|_| drop(self.fs.remove_file(&path)))?;
        Ok(Some(id))
    }

    pub(super) fn relax(&self) {
        *self.unwritten.lock() = None;
    }

    fn build(&self, source: TableSource, stored: Remains) -> Option<(TableId, Vec<Vec<u8>>)> {
        let contents = stored.index.decode(source.name, source.size_bytes)?;
        // Prefer the sidecar's timestamps, so that archiving does not change the table.
        let times = contents.times.as_ref().map_or(stored.times, Times::to_vec);
        let rows = contents.runs.iter().flat_map(|run| {
            run.seqs().map(|seq| Row {
                seq_delta: (seq - source.name.base_seq) as u32,
                size_bytes: run.size_bytes,
                subject: run.subject.map(|at| at as u32),
            })
        });
        let mut frames = Vec::new();
        sidecar::put_frames(&mut frames, &contents.frames);
        let pages = table::build(&contents.names, &Vec::from_iter(rows), &times, frames);
        let id = TableId {
            source_crc: stored.index.checksum(),
            last_time_ns: times.last().copied(),
            directory_bytes: pages[0].len() as u32,
        };
        Some((id, pages))
    }

    fn write(&self, name: SegmentName, id: TableId, pages: &[Vec<u8>]) -> io::Result<()> {
        let mut out = Vec::with_capacity(
            pages
                .iter()
                .map(|page| page.len() + self.page_overhead())
                .sum(),
        );
        for (number, page) in (0..).zip(pages) {
            let parts = [&page[..], &page_crc(id, number, page)];
            match self.fs.keys() {
                Some(keys) => keys.seal_parts(&number.to_le_bytes(), &parts, &mut out),
                None => parts.iter().for_each(|part| out.extend_from_slice(part)),
            }
        }
        let file = self
            .fs
            .open(&self.dir.join(name.table_file()), OpenMode::Write)?;
        file.write_all_at(&out, 0)?;
        file.set_len(out.len() as u64)
    }

    fn page_overhead(&self) -> usize {
        CRC_BYTES + self.fs.keys().map_or(0, |_| OVERHEAD_BYTES)
    }

    fn place(&self, block: &Block<Segment>, number: u32) -> Result<PagePlace, Error> {
        let id = block.data.table;
        let (start, len) = match number {
            DIRECTORY_PAGE => (0, id.directory_bytes as usize),
            _ => {
                let range = table::page_range(&self.page(block, DIRECTORY_PAGE)?, number);
                let range = range.ok_or_else(|| self.inconsistent(block))?;
                (
                    u64::from(id.directory_bytes) + u64::from(range.start),
                    range.len(),
                )
            }
        };
        Ok(PagePlace {
            path: self.dir.join(SegmentName::of(block).table_file()),
            offset: start + u64::from(number) * self.page_overhead() as u64,
            stored_bytes: len + self.page_overhead(),
            decode: Box::new(move |stored, keys| decode_page(id, number, stored, keys)),
        })
    }

    /// Rebuilds the table to return a page that could not be read from its file.
    fn rebuild(&self, block: &Block<Segment>, number: u32) -> Result<Bytes, Error> {
        let (name, mut unwritten) = (SegmentName::of(block), self.unwritten.lock());
        let page = match &*unwritten {
            Some((id, pages)) if *id == block.data.table => pages.get(number as usize).cloned(),
            _ => {
                let built = self.build(TableSource::of(block), self.source_of(block)?);
                let (id, pages) = built.ok_or_else(|| self.inconsistent(block))?;
                let error = self.write(name, id, &pages).err();
                let (dir, file) = (self.dir.display(), name.table_file());
                let write_error = error.as_ref().map(tracing::field::display);
                tracing::warn!(%dir, file, write_error, "rebuilt an index table that could not be read");
                self.reader.forget_table(block.id);
                let pages = Vec::from_iter(pages.into_iter().map(Bytes::from));
                let page = pages.get(number as usize).cloned();
                *unwritten = error.map(|_| (id, pages));
                page
            }
        };
        let page = page.ok_or_else(|| self.inconsistent(block))?;
        self.reader.cache_page(block.id, number, page.clone());
        Ok(page)
    }
}

impl Pager<Segment> for Tables {
    fn page(&self, block: &Block<Segment>, number: u32) -> Result<Bytes, Error> {
        match self
            .reader
            .read_page(block.id, number, || self.place(block, number))?
        {
            Some(page) => Ok(page),
            None => self.rebuild(block, number),
        }
    }

    fn inconsistent(&self, block: &Block<Segment>) -> Error {
        self.fail(block, "corrupt")
    }
}

fn page_crc(id: TableId, number: u32, content: &[u8]) -> [u8; CRC_BYTES] {
    let mut crc = crc32fast::Hasher::new_with_initial(id.source_crc);
    crc.update(&number.to_le_bytes());
    crc.update(content);
    crc.finalize().to_le_bytes()
}

fn decode_page(id: TableId, number: u32, stored: Vec<u8>, keys: Option<&Keys>) -> Option<Bytes> {
    let mut page = match keys {
        Some(keys) => keys.open(&number.to_le_bytes(), &stored)?,
        None => stored,
    };
    let (content, crc) = page.split_last_chunk()?;
    let (len, is_intact) = (content.len(), *crc == page_crc(id, number, content));
    page.truncate(len);
    is_intact.then(|| page.into())
}
