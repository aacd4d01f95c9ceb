//! The server's identity file.
//!
//! Votes and replicas belong to the node ID that was generated when the store was created. The ID cannot be recovered
//! if it is lost, so it is stored twice.

use std::io;
use std::path::Path;

use consensus::NodeId;
use consensus::formation::Identity;
use replicas::format::json_version;
use storage::format::Format;
use storage::fs::{FileSystem, read_either_copy, write_file_twice};

const FORMAT: Format = Format::new("identity", 1);
const FILE: &str = "identity";
const BYTES_MAX: u64 = 1 << 20;

/// The identity stored in `dir`, if there is one. Changes nothing.
pub fn read_identity(fs: &dyn FileSystem, dir: &Path) -> io::Result<Option<Identity>> {
    let file = dir.join(FILE);
    if !fs.exists(&file)? {
        return Ok(None);
    }
    let bytes = read_either_copy(fs, &file, BYTES_MAX)?;
    FORMAT.check(json_version(&bytes))?;
    Identity::decode(&bytes)
        .map(Some)
        .ok_or_else(|| lost(&file))
}

/// The identity stored in `dir`, or a fresh one with the given node id, stored before it is used.
pub fn load_identity(fs: &dyn FileSystem, dir: &Path, node: u64) -> io::Result<Identity> {
    if let Some(identity) = read_identity(fs, dir)? {
        // Rewrite the file, which repairs a corrupt copy and adds the second copy to a file from an older release.
        if let Err(error) = store_identity(fs, dir, &identity) {
            let file = dir.join(FILE);
            tracing::warn!(file = %file.display(), %error, "cannot rewrite the server identity file");
        }
        return Ok(identity);
    }
    fs.create_dir_all(dir)?;
    let identity = Identity::fresh(NodeId(node));
    store_identity(fs, dir, &identity)?;
    Ok(identity)
}

/// Stores the identity durably.
pub(crate) fn store_identity(
    fs: &dyn FileSystem,
    dir: &Path,
    identity: &Identity,
) -> io::Result<()> {
    write_file_twice(fs, &dir.join(FILE), &identity.encode())
}

fn lost(file: &Path) -> io::Error {
    let text = format!(
        "identity file {} is corrupt, so this server cannot identify its Raft votes and streams. \
         Restore the file from a backup. In a cluster, you can move the directory away instead: \
         the server then rejoins under the same name and its replicas are rebuilt from its peers",
        file.display()
    );
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use storage::fs::{SimFs, read_file, write_file};

    use super::*;

    #[test]
    fn a_flipped_bit_changes_nobody() {
        let (fs, dir) = (SimFs::new(1), Path::new("store"));
        let mut identity = load_identity(&fs, dir, 7).unwrap();
        identity.attempt = 3;
        store_identity(&fs, dir, &identity).unwrap();
        let file = dir.join(FILE);
        let bytes = read_file(&fs, &file, BYTES_MAX).unwrap();
        for place in 0..bytes.len() as u64 {
            fs.flip_bit(&file, place, 0).unwrap();
            assert_eq!(load_identity(&fs, dir, 8).unwrap(), identity, "{place}");
            assert_eq!(read_file(&fs, &file, BYTES_MAX).unwrap(), bytes, "{place}");
        }
    }

    #[test]
    fn a_server_that_lost_its_identity_takes_no_other() {
        let (fs, dir) = (SimFs::new(1), Path::new("store"));
        load_identity(&fs, dir, 7).unwrap();
        write_file(&fs, &dir.join(FILE), b"").unwrap();
        let error = load_identity(&fs, dir, 9).unwrap_err().to_string();
        assert!(error.contains("Restore the file"), "{error}");
    }
}
