//! Snapshots of a broker's volume.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use storage::fs::{FileSystem, OpenMode, SimFs, read_exact_at};

pub struct Snapshot {
    pub(crate) fs: SimFs,
    /// The number of the key that encrypts it.
    pub(crate) keys: u64,
}

impl Snapshot {
    pub(crate) fn of(source: &SimFs, root: &Path, keys: u64) -> io::Result<Snapshot> {
        let (fs, mut dirs) = (SimFs::new(1), vec![root.to_owned()]);
        let mut inodes = BTreeMap::<u64, PathBuf>::new();
        while let Some(dir) = dirs.pop() {
            fs.create_dir_all(&dir)?;
            for entry in source.read_dir(&dir)? {
                let path = dir.join(entry.name);
                if entry.is_dir {
                    dirs.push(path);
                    continue;
                }
                let file = source.open(&path, OpenMode::Read)?;
                if let Some(same) = inodes.insert(file.inode()?.number, path.clone()) {
                    fs.hard_link(&same, &path)?;
                    continue;
                }
                let mut content = vec![0; file.len()? as usize];
                read_exact_at(&*file, &mut content, 0)?;
                let copy = fs.open(&path, OpenMode::CreateNew)?;
                copy.write_all_at(&content, 0)?;
                copy.sync_data()?;
            }
            fs.sync_dir(&dir)?;
        }
        Ok(Snapshot { fs, keys })
    }
}
