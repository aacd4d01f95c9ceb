//! A segment file that a background job wrote, and that the store has not adopted yet.

use std::io;
use std::path::PathBuf;

use super::FileRecords;
use super::segment::SegmentName;

/// For [`MessageStore::name_file`](crate::MessageStore::name_file).
pub struct NewFile {
    pub(super) path: PathBuf,
    /// The segment whose file it replaces.
    pub(super) former: SegmentName,
}

impl FileRecords {
    /// Renames the file for the block with this ID, unless it already has that name or belongs to another store.
    pub(super) fn rename_new(&self, file: &mut NewFile, block_id: u64) -> io::Result<()> {
        let name = SegmentName {
            block_id,
            ..file.former
        };
        let path = self.dir.join(name.segment_file());
        if file.path != path && file.path.parent() == Some(&self.dir) {
            self.fs.rename(&file.path, &path)?;
            file.path = path;
        }
        Ok(())
    }
}
