//! The state of a segment file, apart from its index.

use std::io;
use std::sync::Arc;

use crate::Place;
use crate::index::Block;

use super::archive::Object;
use super::backlog::SegmentWriter;
use super::borrow::{Borrowed, LINKS_MAX};
use super::frames::Frames;
use super::times::Times;

/// The file of a block.
#[derive(Debug, Default)]
pub struct Segment {
    /// How much of the block is in the file, or queued for it.
    pub(super) written: u32,
    /// Present from the segment's first write until it is finished and synced.
    pub(super) writer: Option<Arc<SegmentWriter>>,
    /// `None` if the file holds plain records without frames.
    pub(super) frames: Option<Frames>,
    /// Present if the file lacks payloads that are in WAL segments. Never together with frames.
    pub(super) borrowed: Option<Borrowed>,
    pub(super) is_created: bool,
    pub(super) is_synced: bool,
    /// The length of the file at the last checkpoint, if it has been written to since.
    pub(super) checkpointed_bytes: Option<u64>,
    /// Takes no more records.
    pub(super) is_finished: bool,
    pub(super) index: IndexPlace,
    /// Meaningful while the block is paged.
    pub(super) table: TableId,
    /// `None` if the block is paged, or if its sidecar is of a format without times.
    pub(super) times: Option<Box<Times>>,
    /// Removed messages that had to be erased.
    pub(super) erasures: u32,
    /// The encoded live runs of a finished block, until a message is removed.
    pub(super) live_runs: Option<Vec<u8>>,
    /// The archived object, if the segment has one.
    pub(super) archived: Option<Object>,
}

impl Segment {
    pub(super) fn place(&self) -> Place {
        match self.archived {
            None => Place::Disk,
            Some(object) if object.is_shared => Place::SharedObjects,
            Some(_) => Place::OwnObject,
        }
    }

    /// Whether each record is at its offset in the file, so that it can be overwritten.
    pub(super) fn is_plain(&self) -> bool {
        self.frames.is_none() && self.borrowed.is_none()
    }
}

/// Where a segment's index is stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum IndexPlace {
    /// In the manifest.
    #[default]
    Manifest,
    /// In a sidecar that is not durable yet. The next checkpoint makes it so.
    NewSidecar,
    /// In a sidecar, or in the local index file of an archived segment.
    Sidecar,
}

/// The values needed to read a table and to distinguish it from others of the same name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct TableId {
    /// The checksum of the sidecar that it was built from.
    pub(super) source_crc: u32,
    pub(super) directory_bytes: u32,
    /// The time of its last entry; `None` if it has no times.
    pub(super) last_time_ns: Option<i64>,
}

/// Identifies the files of one block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SegmentName {
    pub(super) base_seq: u64,
    pub(super) block_id: u64,
}

impl SegmentName {
    pub(super) fn of<D>(block: &Block<D>) -> Self {
        SegmentName {
            base_seq: block.base_seq,
            block_id: block.id,
        }
    }

    pub(super) fn segment_file(self) -> String {
        format!("{:020}-{:08x}.seg", self.base_seq, self.block_id)
    }

    pub(super) fn link_file(self, link: usize) -> String {
        format!("{:020}-{:08x}-{link}.wal", self.base_seq, self.block_id)
    }

    pub(super) fn map_file(self) -> String {
        format!("{:020}-{:08x}.map", self.base_seq, self.block_id)
    }

    /// The files that the segment has only while it is not archived.
    pub(super) fn files(self) -> impl Iterator<Item = String> {
        let links = (0..LINKS_MAX).map(move |link| self.link_file(link));
        links.chain([self.segment_file(), self.sidecar_file(), self.map_file()])
    }

    /// The table's file name. Older releases delete such files, because their manifests do not list them.
    pub(super) fn table_file(self) -> String {
        format!("{:020}-{:08x}.table.idx", self.base_seq, self.block_id)
    }

    pub(super) fn sidecar_file(self) -> String {
        format!("{:020}-{:08x}.idx", self.base_seq, self.block_id)
    }
}

/// Whether a read error means that the bytes are missing, as opposed to a device failure.
pub(super) fn means_missing(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound
    )
}
