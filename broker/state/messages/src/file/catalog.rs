//! The subjects of all paged segments, so that opening a store reads none of their indexes.
//!
//! ```text
//! for each subject, as varints: name length | name | messages | first sequence | length of the sequence range
//! ```
//!
//! The catalog is a list of parts in which later records replace earlier ones. Each checkpoint adds the subjects that changed.
//! They stay in the manifest while they are few, and then become a file. When those files outweigh the first one, a
//! single new file replaces them all. Like the tables, the catalog is derived: without it, opening reads every sidecar.

use std::collections::HashMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use storage::fs::{FileSystem, OpenMode, read_file, write_file};

use super::codec::{Decoder, checked, put_bytes, put_checksum, put_varint};
use crate::index::{Index, NAME_BYTES_MAX, PagedSummary};

/// Changes stay in the manifest, which every checkpoint rewrites, up to the segment size divided by this.
const SEGMENT_PER_INLINE: u32 = 128;
const PART_BYTES_MAX: u64 = 1 << 32;

/// The catalog as a manifest has it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StoredCatalog {
    pub(super) parts: Vec<Part>,
    /// The records after the last part.
    pub(super) changes: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) id: u64,
    pub(super) size_bytes: u64,
}

/// A part that must be durable before the manifest that names it.
pub(super) struct NewPart {
    id: u64,
    content: Vec<u8>,
}

/// The state of the catalog between checkpoints.
#[derive(Default)]
pub(super) struct Catalog {
    parts: Vec<Part>,
    /// The parts and the index's changes together describe the index. Otherwise the next checkpoint writes every subject.
    is_current: bool,
    /// Parts that the next checkpoint deletes.
    obsolete: Vec<u64>,
}

pub(super) fn part_file(id: u64) -> String {
    format!("subjects-{id:08x}.cat")
}

fn encode<'a>(records: impl Iterator<Item = (&'a [u8], PagedSummary)>) -> Vec<u8> {
    let mut out = Vec::new();
    for (name, PagedSummary { count, bounds }) in records {
        put_bytes(&mut out, name);
        for number in [count, bounds.start, bounds.end - bounds.start] {
            put_varint(&mut out, number);
        }
    }
    out
}

fn decode_into<'a>(rest: &'a [u8], all: &mut HashMap<&'a [u8], PagedSummary>) -> Option<()> {
    let mut from = Decoder::new(rest);
    while !from.rest.is_empty() {
        let name = from.bytes().filter(|it| it.len() <= NAME_BYTES_MAX)?;
        let (count, start, len) = (from.varint()?, from.varint()?, from.varint()?);
        let bounds = start..start.checked_add(len).filter(|_| len >= count)?;
        match count {
            0 => all.remove(name),
            _ => all.insert(name, PagedSummary { count, bounds }),
        };
    }
    Some(())
}

impl StoredCatalog {
    /// Puts its subjects into an empty index. Returns `None`, and changes nothing, unless every part is intact and
    /// together they count `messages`.
    pub(super) fn restore<D>(
        &self,
        fs: &dyn FileSystem,
        dir: &Path,
        messages: u64,
        index: &mut Index<D>,
    ) -> Option<Catalog> {
        let read = |part: &Part| read_file(fs, &dir.join(part_file(part.id)), PART_BYTES_MAX).ok();
        let files = self.parts.iter().map(read).collect::<Option<Vec<_>>>()?;
        let mut all = HashMap::new();
        for file in &files {
            decode_into(checked(file)?, &mut all)?;
        }
        decode_into(&self.changes, &mut all)?;
        let total = all
            .values()
            .try_fold(0u64, |sum, it| sum.checked_add(it.count));
        total.filter(|total| *total == messages)?;
        let mut subjects = Vec::from_iter(all);
        subjects.sort_unstable_by_key(|(_, summary)| summary.bounds.end);
        for (name, summary) in subjects {
            index.subjects.restore_paged(name, summary);
        }
        // The inline changes are not in any part yet.
        let mut from = Decoder::new(&self.changes);
        while let Some((name, _)) = from
            .bytes()
            .zip(from.varint().and(from.varint()).and(from.varint()))
        {
            index.subjects.restore_paged_change(name);
        }
        Some(Catalog {
            parts: self.parts.clone(),
            is_current: true,
            obsolete: Vec::new(),
        })
    }
}

impl Catalog {
    /// The catalog for the next manifest, if there are paged segments, and the part that it adds.
    pub(super) fn capture<D>(
        &mut self,
        index: &mut Index<D>,
        segment_size_bytes: u32,
    ) -> (Option<StoredCatalog>, Option<NewPart>) {
        let inline_bytes_max = (segment_size_bytes / SEGMENT_PER_INLINE) as usize;
        let mut content = encode(index.subjects.paged_changes());
        if !index.has_paged_blocks() {
            self.restart();
            index.subjects.clear_paged_changes();
            return (None, None);
        }
        if self.is_current && content.len() <= inline_bytes_max {
            return (Some(self.stored(content)), None);
        }
        let added: u64 = self.parts.iter().skip(1).map(|part| part.size_bytes).sum();
        let first_bytes = self.parts.first().map_or(0, |first| first.size_bytes);
        if !self.is_current || added + content.len() as u64 >= first_bytes {
            self.restart();
            content = encode(index.subjects.paged());
        }
        index.subjects.clear_paged_changes();
        put_checksum(&mut content);
        let id = index.take_block_id();
        self.parts.push(Part {
            id,
            size_bytes: content.len() as u64,
        });
        (Some(self.stored(Vec::new())), Some(NewPart { id, content }))
    }

    fn restart(&mut self) {
        self.obsolete
            .extend(self.parts.drain(..).map(|part| part.id));
        self.is_current = true;
    }

    fn stored(&self, changes: Vec<u8>) -> StoredCatalog {
        StoredCatalog {
            parts: self.parts.clone(),
            changes: changes.into(),
        }
    }

    /// The files that the most recently captured manifest does not need.
    pub(super) fn obsolete_files(&self) -> impl Iterator<Item = String> {
        self.obsolete.iter().copied().map(part_file)
    }

    /// Records that a checkpoint has become durable.
    pub(super) fn checkpointed(&mut self) {
        self.obsolete.clear();
    }

    /// Records that the last captured part may not have been written.
    pub(super) fn invalidate(&mut self) {
        self.is_current = false;
    }
}

impl NewPart {
    pub(super) fn size_bytes(&self) -> u64 {
        self.content.len() as u64
    }

    pub(super) fn file(&self) -> String {
        part_file(self.id)
    }

    /// Writes the part. Its directory entry is durable only after the directory is synced.
    pub(super) fn write(&self, fs: &dyn FileSystem, dir: &Path) -> io::Result<()> {
        let path = dir.join(self.file());
        let written = write_file(fs, &path, &self.content);
        let synced = written.and_then(|()| fs.open(&path, OpenMode::Write)?.sync_data());
        // Remove a failed part, to leave its disk space for the manifest.
        synced.inspect_err(|_| drop(fs.remove_file(&path)))
    }
}
