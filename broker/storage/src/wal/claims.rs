//! Frees the parts of lent segments that no borrower needs.
//!
//! A file is trimmed only when every one of its links has a [`Claim`]. A link of the log, of a store that is not open or
//! of anything unknown keeps the whole file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::fs::{File, FileSystem, OpenMode, read_exact_at};

/// The ranges that are needed of one link to a segment.
#[derive(Debug)]
pub struct Claim {
    registry: Weak<Mutex<Registry>>,
    path: PathBuf,
    pub(super) inode: u64,
    ranges: Mutex<Vec<Range<u32>>>,
}

#[derive(Default)]
pub(super) struct Claims(Arc<Mutex<Registry>>);

#[derive(Default)]
struct Registry {
    by_inode: BTreeMap<u64, BTreeMap<PathBuf, Weak<Claim>>>,
    /// Files whose claims have changed since they were trimmed.
    untrimmed: BTreeSet<u64>,
}

impl Claim {
    pub fn add(&self, range: Range<u32>) {
        self.ranges.lock().push(range);
    }

    /// False once the link was deleted.
    fn is_linked(&self, fs: &dyn FileSystem) -> bool {
        inode_at(fs, &self.path).is_ok_and(|inode| inode == self.inode)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Some(registry) = self.registry.upgrade() {
            registry.lock().untrimmed.insert(self.inode);
        }
    }
}

fn inode_at(fs: &dyn FileSystem, path: &Path) -> io::Result<u64> {
    Ok(fs.open(path, OpenMode::Read)?.inode()?.number)
}

impl Claims {
    /// Replaces an earlier claim of the same link.
    pub(super) fn register(
        &self,
        fs: &dyn FileSystem,
        path: &Path,
        ranges: Vec<Range<u32>>,
    ) -> io::Result<Arc<Claim>> {
        let claim = Arc::new(Claim {
            registry: Arc::downgrade(&self.0),
            path: path.to_owned(),
            inode: inode_at(fs, path)?,
            ranges: Mutex::new(ranges),
        });
        let mut registry = self.0.lock();
        let links = registry.by_inode.entry(claim.inode).or_default();
        links.insert(path.to_owned(), Arc::downgrade(&claim));
        registry.untrimmed.insert(claim.inode);
        Ok(claim)
    }

    pub(super) fn has_untrimmed(&self) -> bool {
        !self.0.lock().untrimmed.is_empty()
    }

    /// Trims what can be. `in_log` lists the inodes that the log has; the others get no new links or ranges.
    pub(super) fn trim(
        &self,
        fs: &dyn FileSystem,
        in_log: impl FnOnce() -> io::Result<BTreeSet<u64>>,
    ) -> io::Result<()> {
        // Listed first, so that none belongs to a segment that is newer than the log's list.
        let untrimmed = self.take_untrimmed();
        let in_log = in_log();
        let mut outcome = Ok(());
        for (inode, claims) in untrimmed {
            let is_trimmed = match &in_log {
                Ok(in_log) if !in_log.contains(&inode) => trim_if_all_claimed(fs, &claims),
                _ => Ok(false),
            };
            if !matches!(is_trimmed, Ok(true)) {
                self.0.lock().untrimmed.insert(inode);
            }
            outcome = outcome.and(is_trimmed.map(drop));
        }
        in_log.and(outcome)
    }

    /// The untrimmed files that have claims. Forgets the others.
    fn take_untrimmed(&self) -> Vec<(u64, Vec<Arc<Claim>>)> {
        let Registry {
            by_inode,
            untrimmed,
        } = &mut *self.0.lock();
        let with_claims = |inode: u64| {
            let mut links = by_inode.remove(&inode)?;
            links.retain(|_, claim| claim.strong_count() > 0);
            let claims: Vec<_> = links.values().filter_map(Weak::upgrade).collect();
            (!claims.is_empty()).then(|| {
                by_inode.insert(inode, links);
                (inode, claims)
            })
        };
        std::mem::take(untrimmed)
            .into_iter()
            .filter_map(with_claims)
            .collect()
    }
}

fn trim_if_all_claimed(fs: &dyn FileSystem, claims: &[Arc<Claim>]) -> io::Result<bool> {
    let open = |claim: &Arc<Claim>| fs.open(&claim.path, OpenMode::Update).ok();
    let Some(file) = claims.iter().find_map(open) else {
        return Ok(false);
    };
    // Counted first: a link that is still there afterwards is among those counted.
    let inode = file.inode()?;
    let is_linked = |claim: &&Arc<Claim>| claim.inode == inode.number && claim.is_linked(fs);
    let linked: Vec<_> = claims.iter().filter(is_linked).collect();
    if linked.is_empty() || linked.len() as u64 != inode.links {
        return Ok(false);
    }
    let ranges = linked.iter().flat_map(|claim| claim.ranges.lock().clone());
    keep_only(&*file, ranges.collect()).map(|()| true)
}

/// The number of bytes kept, which only falls, replaces the segment's header, so that a restart repeats no work.
fn keep_only(file: &dyn File, mut ranges: Vec<Range<u32>>) -> io::Result<()> {
    let kept_bytes: u64 = ranges.iter().map(|range| range.len() as u64).sum();
    let mut stamp = [0; 8];
    read_exact_at(file, &mut stamp, 0)?;
    if stamp == kept_bytes.to_le_bytes() {
        return Ok(());
    }
    let (mut from, len) = (stamp.len() as u32, file.len()? as u32);
    ranges.push(len..len);
    ranges.sort_by_key(|range| range.start);
    for range in ranges {
        if from < range.start {
            file.punch_hole(from.into()..range.start.into())?;
        }
        from = from.max(range.end);
    }
    file.sync_data()?;
    file.write_all_at(&kept_bytes.to_le_bytes(), 0)
}
