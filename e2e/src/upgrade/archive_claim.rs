//! A store's claim to its archive, and the archive's ownership record.
//!
//! A claim names its store's directory, and a store that starts elsewhere counts as a copy. A fixture has a placeholder
//! there, so that it is the original wherever it is unpacked.

use std::path::Path;

use storage::fs::{DiskFs, read_either_copy, write_file_twice};

use super::{files, fixture};
use crate::{Cluster, until};

const FILE: &str = "/archive-claim";
const FILE_BYTES_MAX: u64 = 1 << 20;
const PLACEHOLDER: &str = "FIXTURE_DIRECTORY";

fn replace_directory(dir: &Path, from: &str, to: &str) {
    for file in files(dir, FILE) {
        let claim = read_either_copy(&DiskFs, &file, FILE_BYTES_MAX).expect("a claim");
        let claim = String::from_utf8(claim).expect("JSON");
        assert!(claim.contains(from), "{claim}");
        write_file_twice(&DiskFs, &file, claim.replace(from, to).as_bytes()).expect("written");
    }
}

/// Removes the path of `dir` from the claims below it.
pub fn before_packing(dir: &Path) {
    replace_directory(dir, &dir.display().to_string(), PLACEHOLDER);
}

/// Puts the path of `dir` into the claims below it.
pub fn after_unpacking(dir: &Path) {
    replace_directory(dir, PLACEHOLDER, &dir.display().to_string());
}

/// Whether the fixture in `dir` has an ownership record, and a claim for each of its brokers.
pub fn is_stored(dir: &Path, brokers: usize) -> bool {
    let archive = files(&dir.join(fixture::ARCHIVE), "");
    archive.iter().any(|file| is_record(file)) && files(dir, FILE).len() == brokers
}

/// Whether a file in an archive is an ownership record, and not an object with messages.
pub fn is_record(file: &Path) -> bool {
    file.parent().is_some_and(|dir| dir.ends_with("owner"))
}

/// Waits until every running broker has proven that it owns the archive, which needs a claim that matches the record.
pub async fn is_honoured(cluster: &Cluster) {
    for broker in cluster.brokers.iter().flatten() {
        until("the broker owns the archive", async || {
            let owned = broker.metric("weir_archive_owned").await;
            (owned == Some(1)).then_some(()).ok_or(owned)
        })
        .await;
    }
}
