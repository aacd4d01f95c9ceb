//! The interface through which a store plans file I/O that runs without it, and applies the results.

use std::sync::Arc;

use bytes::Bytes;

use crate::index::Index;
use crate::store::{Records, Totals};
use crate::{Compression, Error};

use super::segment::Segment;
use super::{
    Backlog, Checkpoint, Checkpointed, FileRecords, NewFile, PendingIndexes, Repack, Repacked,
    Rewrite, Rewritten,
};

/// Deferred writes, compaction, checkpoints and repacking. The default methods are those of records without files.
pub trait Maintenance: Records {
    fn backlog(&self) -> Option<&Arc<Backlog>> {
        None
    }

    fn plan_rewrites(&mut self, _index: &mut Index<Self::Data>) -> Vec<Rewrite> {
        Vec::new()
    }

    fn rewrite_memory_bytes(&self, _index: &Index<Self::Data>) -> u64 {
        0
    }

    fn rewritten(&mut self, _index: &mut Index<Self::Data>, _done: Rewritten) {}

    fn begin_checkpoint(
        &mut self,
        index: &mut Index<Self::Data>,
        totals: Totals,
        seal: Bytes,
    ) -> Result<Checkpoint, Error>;

    fn end_checkpoint(
        &mut self,
        index: &mut Index<Self::Data>,
        done: Checkpointed,
    ) -> Result<(), Error>;

    fn repack(&self, _index: &Index<Self::Data>, _compression: Compression) -> Option<Repack> {
        None
    }

    fn name_file(&self, _index: &Index<Self::Data>, _file: &mut NewFile) -> Result<(), Error> {
        Ok(())
    }

    fn repacked(
        &mut self,
        _index: &mut Index<Self::Data>,
        _repacked: Repacked,
    ) -> Result<bool, Error> {
        Ok(false)
    }

    fn pending_indexes(&self, _index: &Index<Self::Data>) -> PendingIndexes {
        PendingIndexes::default()
    }

    fn pending_erasures(&self, _index: &Index<Self::Data>) -> u64 {
        0
    }
}

impl Maintenance for FileRecords {
    fn backlog(&self) -> Option<&Arc<Backlog>> {
        let is_due = self.backlog.bytes() >= self.write_size_bytes();
        (is_due || self.backlog.has_failed()).then_some(&self.backlog)
    }

    fn plan_rewrites(&mut self, index: &mut Index<Segment>) -> Vec<Rewrite> {
        self.find_rewrites(index)
    }

    fn rewrite_memory_bytes(&self, index: &Index<Segment>) -> u64 {
        self.next_runs(index).1
    }

    fn rewritten(&mut self, index: &mut Index<Segment>, done: Rewritten) {
        self.replace_sources(index, done);
    }

    fn begin_checkpoint(
        &mut self,
        index: &mut Index<Segment>,
        totals: Totals,
        seal: Bytes,
    ) -> Result<Checkpoint, Error> {
        self.write_for_checkpoint(index, totals, seal)
    }

    fn end_checkpoint(
        &mut self,
        index: &mut Index<Segment>,
        done: Checkpointed,
    ) -> Result<(), Error> {
        self.note_checkpoint(index, done)
    }

    fn repack(&self, index: &Index<Segment>, compression: Compression) -> Option<Repack> {
        self.next_repack(index, compression)
    }

    fn name_file(&self, index: &Index<Segment>, file: &mut NewFile) -> Result<(), Error> {
        Ok(self.rename_new(file, index.peek_block_id())?)
    }

    fn repacked(&mut self, index: &mut Index<Segment>, done: Repacked) -> Result<bool, Error> {
        self.take_over(index, done)
    }

    fn pending_indexes(&self, index: &Index<Segment>) -> PendingIndexes {
        self.estimate_indexes(index)
    }

    fn pending_erasures(&self, index: &Index<Segment>) -> u64 {
        self.count_local_erasures(index)
    }
}
