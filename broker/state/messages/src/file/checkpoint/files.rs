//! The part of a checkpoint that waits for the disk. It needs no access to the store.

use std::path::PathBuf;
use std::sync::Arc;

use storage::fs::{FileSystem, OpenMode, replace_file_twice};

use crate::Error;
use crate::file::backlog::{Backlog, SegmentWriter};
use crate::file::catalog::NewPart;
use crate::file::manifest::Manifest;
use crate::file::segment::{SegmentName, TableId, means_missing};
use crate::file::tables::{TableSource, Tables};
use crate::file::{Erasure, sidecar};

/// The file operations of a checkpoint. They run in the order of the fields.
pub(super) struct Files {
    pub fs: Arc<dyn FileSystem>,
    pub dir: PathBuf,
    pub backlog: Arc<Backlog>,
    pub tables: Tables,
    pub catalog_part: Option<NewPart>,
    pub unsynced: Vec<Unsynced>,
    pub maps: Vec<(SegmentName, Vec<u8>)>,
    pub names_changed: bool,
    pub manifest: Manifest,
    /// Files that are not needed once the manifest is durable.
    pub obsolete: Vec<String>,
    pub to_page_out: Vec<TableSource>,
    pub erasures: Vec<Erasure>,
}

pub(super) struct Unsynced {
    pub path: PathBuf,
    /// The segment's writer, which may already have the file open.
    pub writer: Option<Arc<SegmentWriter>>,
}

/// The results of the best-effort steps that follow the manifest write.
#[derive(Default)]
pub(super) struct Cleanup {
    pub new_sidecars: Vec<SegmentName>,
    /// The tables that were built. The ID is `None` if the sidecar is corrupt.
    pub tables: Vec<(TableSource, Option<TableId>)>,
    pub erased: Vec<Erasure>,
    /// The manifest was written without its catalog.
    pub lacks_catalog: bool,
}

impl Files {
    pub(super) fn run(mut self) -> Result<Cleanup, Error> {
        self.backlog.write()?;
        let part_file = self.catalog_part.as_ref().map(NewPart::file);
        let mut lacks_catalog = !self.write_catalog();
        match (self.make_durable(), part_file) {
            // The catalog may have taken the manifest's space.
            (Err(Error::Full), Some(file)) if !lacks_catalog => {
                tracing::warn!(
                    "the disk is full; repeating the checkpoint without the subject catalog"
                );
                self.remove(&file);
                (self.manifest.catalog, lacks_catalog) = (None, true);
                self.make_durable()?;
            }
            (outcome, _) => outcome?,
        }
        self.obsolete.iter().for_each(|file| self.remove(file));
        Ok(Cleanup {
            new_sidecars: self.write_sidecars(),
            tables: self.write_tables(),
            erased: self.erase(),
            lacks_catalog,
        })
    }

    /// Writes the catalog part, and returns whether that worked. The catalog only speeds up the next start, so a full
    /// disk here must not fail the checkpoint, which frees space.
    fn write_catalog(&mut self) -> bool {
        let Some(part) = self.catalog_part.take() else {
            return true;
        };
        self.names_changed = true;
        let written = part.write(&*self.fs, &self.dir).inspect_err(|error| {
            tracing::warn!(%error, "cannot write the subject catalog; a start would read every segment's index");
            self.manifest.catalog = None;
        });
        written.is_ok()
    }

    fn write_tables(&self) -> Vec<(TableSource, Option<TableId>)> {
        let create = |source: &TableSource| match self.tables.create(*source) {
            Ok(table) => Some((*source, table)),
            Err(error) => {
                tracing::warn!(%error, "cannot write an index table; the index stays in memory");
                None
            }
        };
        self.to_page_out.iter().map_while(create).collect()
    }

    fn make_durable(&self) -> Result<(), Error> {
        for unsynced in &self.unsynced {
            let file = match &unsynced.writer {
                Some(writer) => writer.file()?,
                None => self.fs.open(&unsynced.path, OpenMode::Write)?,
            };
            if let Err(error) = file.sync_data() {
                let path = unsynced.path.display();
                tracing::error!(%error, %path, "segment fsync failed; its contents may not be durable");
                return Err(Error::SyncFailed);
            }
        }
        for (name, map) in &self.maps {
            replace_file_twice(&*self.fs, &self.dir.join(name.map_file()), map)?;
        }
        if self.names_changed || !self.maps.is_empty() {
            self.fs.sync_dir(&self.dir)?;
        }
        self.manifest.write(&*self.fs, &self.dir)
    }

    /// Writes the index of each finished segment beside it, so that later manifests need not repeat it.
    fn write_sidecars(&self) -> Vec<SegmentName> {
        let mut written = Vec::new();
        for segment in self.manifest.segments.iter().filter(|s| s.is_finished) {
            let Some(index) = &segment.index else {
                continue;
            };
            if let Err(error) = sidecar::write(&*self.fs, &self.dir, segment.name, index) {
                tracing::warn!(%error, "cannot write segment index");
                break;
            }
            written.push(segment.name);
        }
        written
    }

    fn remove(&self, file: &str) {
        match self.fs.remove_file(&self.dir.join(file)) {
            Err(error) if !means_missing(&error) => {
                // The next opening removes what no manifest names.
                tracing::warn!(%error, file, "cannot remove a segment file");
            }
            _ => {}
        }
    }

    fn erase(&self) -> Vec<Erasure> {
        let is_erased = |erasure: &Erasure| {
            let erased = self.overwrite(*erasure);
            erased
                .inspect_err(
                    |error| tracing::warn!(%error, "cannot erase deleted message; will retry"),
                )
                .is_ok()
        };
        self.erasures.iter().copied().filter(is_erased).collect()
    }

    fn overwrite(&self, erasure: Erasure) -> std::io::Result<()> {
        let path = self.dir.join(erasure.segment.segment_file());
        let zeros = vec![0; erasure.size_bytes as usize];
        let file = self.fs.open(&path, OpenMode::Write)?;
        file.write_all_at(&zeros, erasure.offset.into())
    }
}
