//! Keeps a store out of service that ran beside a copy of itself. After a restart it could otherwise be the first of the
//! two, and serve old data.

use std::path::Path;

use anyhow::{Context, ensure};
use storage::fs::{DiskFs, FileSystem, write_file_atomic};

const MARK: &str = "duplicate";

pub(super) fn mark(store_dir: &Path) -> anyhow::Result<()> {
    write_file_atomic(&DiskFs, &store_dir.join(MARK), b"")
        .context("cannot mark the store as a duplicate of another running server's")
}

pub(super) fn refuse(store_dir: &Path) -> anyhow::Result<()> {
    let mark = store_dir.join(MARK);
    ensure!(
        !DiskFs.exists(&mark)?,
        "this store and that of another server are copies of each other, and a peer chose the other. \
         Once the other serves its streams with all their messages, restart this server with an empty store \
         and its own server_name. Otherwise stop the other for good, delete {} and restart",
        mark.display()
    );
    Ok(())
}
