//! Segments whose file is an object somewhere else.
//!
//! The object is the file as it was, encrypted if that was. Beside the store stays a small file of the
//! same name with the index of the segment and the times of its messages ([`Remains`]): it is durable
//! before the first manifest that calls the segment archived. The segment's own file goes when two
//! manifests do, since the older one may be needed, too. If there is a file of that name later, it is
//! a copy that was brought back to be read, and may go at any time.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::cold::may_wait;
use crate::index::{Block, Index, Located};
use crate::store::Records;
use crate::{Compression, Error, StoredMessage};

use super::FileRecords;
use super::frames::Form;
use super::segment::{IndexPlace, Segment, SegmentName};
use super::sidecar;
use super::times::TimesRead;

pub use download::{Download, Downloaded, SegmentCopy};
pub(super) use remains::{Remains, Times};
pub use upload::{Upload, Uploaded, Uploading};

mod download;
mod remains;
mod upload;

#[cfg(test)]
mod tests;

/// What is known of the object of an archived segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Object {
    /// Tells it from other attempts to archive a segment of the same name.
    pub(super) tag: u64,
    pub(super) size_bytes: u64,
    pub(super) crc: u32,
}

impl Object {
    pub(super) fn name(self, segment: SegmentName) -> String {
        let SegmentName { base_seq, block_id } = segment;
        format!("{base_seq:020}-{block_id:08x}-{:016x}", self.tag)
    }

    pub(super) fn is(self, content: &[u8]) -> bool {
        content.len() as u64 == self.size_bytes && crc32fast::hash(content) == self.crc
    }
}

/// The file with what remains of a segment whose object has this name.
pub(super) fn remains_file(object: &str) -> String {
    format!("{object}.arc")
}

impl FileRecords {
    pub(super) fn find_upload(
        &self,
        index: &Index<Segment>,
        compression: Compression,
        before_ns: i64,
        tag: u64,
    ) -> Option<Upload> {
        // A full device is no reason to wait: this is how there is room again.
        if self.sync_failed {
            return None;
        }
        for block in &index.blocks {
            if !self.may_be_archived(block, compression) {
                continue;
            }
            let newest = index.locate(index.live.prev(block.last_seq())?).ok()??;
            match self.read(index, newest) {
                Ok(message) if message.time_ns < before_ns => {}
                // Those behind are not older.
                Ok(_) => return None,
                Err(_) => continue,
            }
            // The table of a paged segment can be built again only from the same sidecar.
            let sidecar = match block.paged() {
                Some(_) => self.tables.sidecar(block).ok()?.into_bytes(),
                None => sidecar::encode(block, &index.subjects),
            };
            return Some(Upload {
                fs: self.fs.clone(),
                dir: self.dir.clone(),
                segment: SegmentName::of(block),
                size_bytes: block.data.written,
                frames: self.frames_of(index, block).ok()?,
                erasures: block.data.erasures,
                last_seq: block.last_seq(),
                records: index.records(block).ok()?,
                index: sidecar,
                tag,
            });
        }
        None
    }

    /// Whether a segment is as it will stay.
    fn may_be_archived(&self, block: &Block<Segment>, compression: Compression) -> bool {
        let data = &block.data;
        let form = data.frames.as_ref().map_or(Form::default(), |f| f.form);
        let seqs = block.base_seq..=block.last_seq();
        let name = SegmentName::of(block);
        let awaits_erasure = || self.erasures.iter().any(|erasure| erasure.segment == name);
        data.archived.is_none()
            && data.borrowed.is_none()
            && data.is_finished
            && data.is_synced
            && !awaits_erasure()
            && form == Form::new(compression, self.fs.keys())
            && !self.needs_rewrite(block)
            && self.damaged.lock().range(seqs.clone()).next().is_none()
            && self.assumed_bytes.range(seqs).next().is_none()
    }

    pub(super) fn note_uploaded(&mut self, index: &mut Index<Segment>, done: Uploaded) -> bool {
        let seqs_are_sound = |block: &Block<Segment>| {
            let seqs = block.base_seq..=block.last_seq();
            self.repaired.range(seqs).next().is_none()
        };
        let found = index.blocks.iter().position(|block| {
            SegmentName::of(block) == done.segment
                && block.data.erasures == done.erasures
                && block.data.archived.is_none()
                && seqs_are_sound(block)
        });
        // It may have been paged out since, with a table of its former sidecar.
        let mut has_table_source = |at: &usize| {
            index.blocks[*at].data.table.source_crc == done.index_crc
                || self.page_in(index, *at).is_ok()
        };
        let Some(at) = found.filter(|at| done.dir == self.dir && has_table_source(at)) else {
            let remains = done.dir.join(remains_file(&done.object()));
            self.fs.remove_file(&remains).ok();
            return false;
        };
        let block = &mut index.blocks[at];
        block.data.archived = Some(done.object);
        // What was erased before is not in the object.
        block.data.erasures = 0;
        (block.data.index, block.data.times) = (IndexPlace::Sidecar, None);
        self.archived_files
            .push((self.generation + 1, done.segment));
        true
    }

    pub(super) fn find_download(&self, block: &Block<Segment>) -> Option<Download> {
        let object = block.data.archived?;
        // What it knows may be of a copy that is to be replaced.
        self.reader.forget(block.id);
        let seqs = block.base_seq..=block.last_seq();
        Some(Download {
            fs: self.fs.clone(),
            dir: self.dir.clone(),
            segment: SegmentName::of(block),
            size_bytes: block.data.written,
            frames: block.data.frames.clone(),
            object,
            damaged: self.damaged.lock().range(seqs).copied().collect(),
        })
    }

    /// Puts a copy where the segment's file was, unless the segment is back by now: then that file counts.
    pub(super) fn take_copy(&self, index: &Index<Segment>, copy: SegmentCopy) -> Result<(), Error> {
        let is_archived = |block: &Block<Segment>| {
            SegmentName::of(block) == copy.segment && block.data.archived == Some(copy.object)
        };
        let is_here = copy.file.parent() == Some(&self.dir);
        let path = self.dir.join(copy.segment.segment_file());
        match is_here && index.blocks.iter().any(is_archived) {
            true => {
                self.fs.rename(&copy.file, &path)?;
                self.reader.forget(copy.segment.block_id);
                Ok(())
            }
            false => Ok(self.fs.remove_file(&copy.file)?),
        }
    }

    pub(super) fn drop_copy_of(&self, block: &Block<Segment>) {
        let name = SegmentName::of(block);
        let is_needed = || self.archived_files.iter().any(|(_, file)| *file == name);
        if block.data.archived.is_some() && !is_needed() {
            self.fs
                .remove_file(&self.dir.join(name.segment_file()))
                .ok();
            self.reader.forget(block.id);
        }
    }

    pub(super) fn note_lost(&self, index: &Index<Segment>, block: &Block<Segment>) -> Vec<u64> {
        if block.data.archived.is_none() {
            return Vec::new();
        }
        let seqs = index.live_within(block.seqs());
        let lost: Vec<u64> = seqs
            .filter(|seq| !self.repaired.contains_key(seq))
            .collect();
        self.damaged.lock().extend(&lost);
        lost
    }

    pub(super) fn find_return(&self, index: &Index<Segment>, all: bool) -> Option<Download> {
        let has_damage = |block: &Block<Segment>| {
            let seqs = block.base_seq..=block.last_seq();
            self.damaged.lock().range(seqs).next().is_some()
        };
        let is_plain = |block: &Block<Segment>| {
            let frames = block.data.frames.as_ref();
            self.fs.keys().is_some() && frames.is_none_or(|frames| frames.form.key == 0)
        };
        let mut archived = index.blocks.iter().filter(|b| b.data.archived.is_some());
        let block = archived
            .find(|block| all || block.data.erasures > 0 || is_plain(block) || has_damage(block))?;
        self.find_download(block)
    }

    /// Returns messages to be repaired, of which nothing was known; `None` if the segment changed.
    pub(super) fn take_back(
        &mut self,
        index: &mut Index<Segment>,
        done: Downloaded,
    ) -> Result<Option<Vec<StoredMessage>>, Error> {
        let found = index.blocks.iter().position(|block| {
            SegmentName::of(block) == done.segment && block.data.archived == Some(done.object)
        });
        // The running checkpoint would delete the file.
        let is_doomed = self
            .due(&self.archived_files)
            .any(|name| *name == done.segment);
        let Some(at) = found.filter(|_| done.file.parent() == Some(&self.dir) && !is_doomed) else {
            self.fs.remove_file(&done.file).ok();
            return Ok(None);
        };
        self.page_in(index, at)?;
        let block = &mut index.blocks[at];
        let times = self.known_times(block).unwrap_or_default().map(Box::new);
        let path = self.dir.join(done.segment.segment_file());
        self.fs.rename(&done.file, &path)?;
        self.names_changed = true;
        self.reader.forget(block.id);
        self.archived_files
            .retain(|(_, segment)| *segment != done.segment);
        self.left_objects
            .push((self.generation + 1, done.object.name(done.segment)));
        block.data.archived = None;
        if done.frames.is_some() {
            block.data.frames = done.frames;
        }
        block.data.is_synced = true;
        (block.data.index, block.data.times) = (IndexPlace::Manifest, times);
        Ok(Some(done.lost))
    }

    /// Objects that a manifest names, or the next one will.
    pub(super) fn objects_in_use(&self, index: &Index<Segment>) -> BTreeSet<String> {
        let named = index.blocks.iter().filter_map(|block| {
            let object = block.data.archived?;
            Some(object.name(SegmentName::of(block)))
        });
        let left = self.left_objects.iter().map(|(_, name)| name.clone());
        named.chain(left).collect()
    }

    /// Forgets the files that a checkpoint has deleted, and releases the objects that no manifest names any more.
    pub(super) fn release_archived(&mut self) {
        let generation = self.generation;
        for (_, name) in self
            .archived_files
            .extract_if(.., |(since, _)| *since < generation)
        {
            self.reader.forget(name.block_id);
        }
        let left = self
            .left_objects
            .extract_if(.., |(since, _)| *since < generation);
        self.unused_objects.extend(left.map(|(_, object)| object));
    }

    /// The time of a message, which is known here also if the message is archived.
    pub(super) fn archived_time(
        &self,
        index: &Index<Segment>,
        found: Located,
    ) -> Result<i64, Error> {
        let block = &index.blocks[found.at.block];
        let damaged = Error::Damaged { seq: found.seq };
        let object = block
            .data
            .archived
            .ok_or(Error::Archived { seq: found.seq })?;
        if self.damaged.lock().contains(&found.seq) {
            return Err(damaged);
        }
        let entry = found.at.entry;
        let mut first = block.data.first_time.lock();
        if let Some((known, time_ns)) = *first
            && known == entry
        {
            return Ok(time_ns);
        }
        if !may_wait() && !self.times.lock().has(block.id) {
            let (fs, dir, cache) = (self.fs.clone(), self.dir.clone(), self.times.clone());
            let (block_id, name) = (block.id, object.name(SegmentName::of(block)));
            let load = move || {
                let remains = Remains::read(&*fs, &dir, &name).ok().flatten();
                cache.lock().insert(block_id, remains.map(|it| it.times));
            };
            return Err(Error::cold(Arc::new(TimesRead(load))));
        }
        let time_ns = self.times.lock().get(block.id, entry, || {
            let name = object.name(SegmentName::of(block));
            let remains = Remains::read(&*self.fs, &self.dir, &name)?;
            Ok(remains.map(|remains| remains.times))
        })?;
        let Some(time_ns) = time_ns else {
            self.damaged.lock().insert(found.seq);
            return Err(damaged);
        };
        if index.is_first_in_block(found) {
            *first = Some((entry, time_ns));
        }
        Ok(time_ns)
    }
}
