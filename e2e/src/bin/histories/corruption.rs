//! Corrupts the files of a broker that is down.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

const FILES_MAX: usize = 3;
/// A broker without a readable identity does not start, and asks a person for help.
const IDENTITY: &str = "identity";

/// Flips a bit in, or truncates, up to three files. Returns what it did.
pub fn corrupt(store: &Path, rng: &mut StdRng) -> io::Result<Vec<String>> {
    let mut files = e2e::upgrade::files(store, "");
    files.retain(|path| !path.ends_with(IDENTITY));
    files.shuffle(rng);
    // One of each kind, or the streams' many small files would crowd out the WAL.
    let kind = |path: &PathBuf| path.extension().or(path.file_name()).map(ToOwned::to_owned);
    files.sort_by_key(kind);
    files.dedup_by_key(|path| kind(path));
    files.shuffle(rng);
    let (count, mut done) = (rng.random_range(1..=FILES_MAX), Vec::new());
    for path in files {
        let bytes = std::fs::read(&path)?;
        // Most of a preallocated file is unused.
        let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else {
            continue;
        };
        let at = rng.random_range(0..=last);
        let file = OpenOptions::new().write(true).open(&path)?;
        let name = path.strip_prefix(store).unwrap_or(&path).display();
        if rng.random_ratio(1, 3) {
            file.set_len(at as u64)?;
            done.push(format!("truncated {name} at {at}"));
        } else {
            file.write_all_at(&[bytes[at] ^ (1 << rng.random_range(0..8))], at as u64)?;
            done.push(format!("flipped a bit of {name} at {at}"));
        }
        file.sync_all()?;
        if done.len() == count {
            break;
        }
    }
    Ok(done)
}
