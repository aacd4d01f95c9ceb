//! Opening a log: recovery, then a fresh segment to write to.

use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::buffer::Buffer;
use super::cache::Cache;
use super::driver::UNKNOWN_SYNC;
use super::erasure::Erasures;
use super::queue::Queue;
use super::record::{Ending, HEADER_LEN};
use super::recovery::{Recovered, recover};
use super::scan::{Item, Known, scan};
use super::segment::{Segment, Store, io as at};
use super::shared::Shared;
use super::sync_mark::SyncMark;
use super::upkeep::Spare;
use super::window::rewrite;
use super::writer::{Active, Core, Writer};
use super::zeroing::Zeroing;
use super::{Error, Options, Stats};
use crate::fs::{File, FileSystem, LockGuard};

/// The file in the WAL's directory that its process holds a lock on.
pub const LOCK_NAME: &str = "lock";

/// Smallest and largest segment; the format has 32 bits for an offset.
const SEGMENT_SIZES: (u64, u64) = (16 << 10, 1 << 30);

pub(super) fn open(
    fs: Arc<dyn FileSystem>,
    dir: &Path,
    mut options: Options,
) -> Result<Core, Error> {
    options.segment_size_bytes = options
        .segment_size_bytes
        .clamp(SEGMENT_SIZES.0, SEGMENT_SIZES.1)
        .next_multiple_of(4096);
    fs.create_dir_all(dir).map_err(at("create", dir))?;
    let lock = take_lock(&*fs, dir)?;
    let mut store = Store {
        dir_sync: fs.open_dir(dir).map_err(at("open", dir))?,
        fs,
        dir: dir.to_owned(),
        store_id: options.store_id,
        segment_size: options.segment_size_bytes as u32,
    };
    let mut recovered = recover(&mut store)?;
    let erasures = Erasures::load(&store)?;
    settle_last_segment(&store, &mut recovered)?;
    // The spare may have been an unencrypted segment.
    if recovered.plain_to > 0 || !is_spare_unused(&store, recovered.last + 1).unwrap_or(false) {
        store.remove_spare()?;
    }
    let writer = start_writer(&store, &mut recovered, (options.now)())?;
    continue_last_segment(&store, &recovered)?;
    let core = assemble(store, Arc::new(options), lock, recovered, writer, erasures);
    while core.maintain(&mut core.upkeep.lock())? {}
    core.publish_limits(&core.shared.lock());
    Ok(core)
}

/// Whether the spare is unused. An interrupted roll leaves records in it, which would be mistaken for the next
/// segment's, and which may be lent.
fn is_spare_unused(store: &Store, next: u32) -> io::Result<bool> {
    let file = store.open_spare()?;
    let found = scan(
        &*file,
        file.len()? as u32,
        store.seed(next),
        Known::default(),
    )?;
    let is_no_record = |item: &Item| matches!(item, Item::Bad { .. });
    Ok(file.inode()?.links <= 1 && found.items.iter().all(is_no_record))
}

fn take_lock(fs: &dyn FileSystem, dir: &Path) -> Result<LockGuard, Error> {
    let path = dir.join(LOCK_NAME);
    fs.lock(&path).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => Error::Locked {
            dir: dir.to_owned(),
        },
        _ => Error::io("lock", &path, error),
    })
}

/// Makes the recovered last segment durable, because callers are about to rely on it. The doubtful range is rewritten
/// first: after a failed sync, the kernel can show bytes as clean that are not on disk. The segment is never written
/// again, so it is closed with a mark and its unused space is freed.
fn settle_last_segment(store: &Store, recovered: &mut Recovered) -> Result<(), Error> {
    let Some((&number, segment)) = recovered.segments.0.last_key_value() else {
        return Ok(());
    };
    let path = store.path(number);
    rewrite(&*segment.file, recovered.doubtful.clone()).map_err(at("write", &path))?;
    segment.file.sync_data().map_err(at("sync", &path))?;
    let closed = u64::from(recovered.last_end) + HEADER_LEN as u64;
    recovered.may_close &= closed <= segment.size;
    if !recovered.may_close {
        return Ok(());
    }
    let file = segment.file.clone();
    store.end_segment(&*file, number, recovered.last_end, Ending::Closed)?;
    if let Some(segment) = recovered.segments.0.get_mut(&number)
        // Borrowers may need what follows a corrupt record, but without space the log cannot start at all.
        && (segment.entries + segment.values > 0 && !segment.is_lent() || store.free_bytes() < u64::from(store.segment_size))
    {
        file.set_len(closed).map_err(at("cut", &path))?;
        file.sync_data().map_err(at("sync", &path))?;
        segment.size = closed;
    }
    Ok(())
}

/// Marks the previous segment as continued by the new one.
fn continue_last_segment(store: &Store, recovered: &Recovered) -> Result<(), Error> {
    let before = recovered.segments.0.range(..recovered.last + 1).next_back();
    match before {
        Some((number, segment)) if recovered.may_close => store.end_segment(
            &*segment.file,
            *number,
            recovered.last_end,
            Ending::Continued,
        ),
        _ => Ok(()),
    }
}

/// Starts a new segment for every run, so that bytes left after the end by a crash are never read again.
fn start_writer(store: &Store, recovered: &mut Recovered, now: Duration) -> Result<Writer, Error> {
    let (file, size) = first_file(store)?;
    let number = recovered.last + 1;
    store.write_header(&*file, number, size, recovered.last_end)?;
    file.sync_data().map_err(store.io("sync", number))?;
    store.name_spare(number)?;
    let segment = Segment::new(file.clone(), size.into());
    recovered.segments.0.insert(number, segment);
    Ok(Writer {
        active: Active::new(file, number, store.seed(number), size),
        previous: Vec::new(),
        unanswered: VecDeque::new(),
        callbacks: VecDeque::new(),
        records: Vec::new(),
        has_failed: false,
        last_sync: now,
        usual_sync: UNKNOWN_SYNC,
        is_crowded: false,
        may_spawn: false,
        buffer: Buffer::default(),
        zeroing: Zeroing::default(),
        sync_mark: SyncMark::open(store, now),
    })
}

/// Allocates the first segment file. On a full disk it settles for a small one, which can still hold the purges that
/// free space.
fn first_file(store: &Store) -> Result<(Arc<dyn File>, u32), Error> {
    let halves = std::iter::successors(Some(store.segment_size), |size| Some(size / 2));
    let sizes = halves.take_while(|size| u64::from(*size) >= SEGMENT_SIZES.0);
    for make in [Store::make_spare, Store::force_spare] {
        for size in sizes.clone() {
            if let Some(file) = make(store, size)? {
                return Ok((file, size));
            }
        }
    }
    Err(Error::Full)
}

fn assemble(
    store: Store,
    options: Arc<Options>,
    lock: LockGuard,
    recovered: Recovered,
    writer: Writer,
    erasures: Erasures,
) -> Core {
    let shared = Shared {
        options: options.clone(),
        reviewed_bytes: recovered.segments.size(),
        appends: 0,
        is_encrypted: store.fs.keys().is_some(),
        groups: recovered.groups,
        segments: recovered.segments,
        run: None,
        damage: recovered.damage,
        retire_to: recovered.plain_to,
        evacuate_to: 0,
        queue: Queue::default(),
        cache: Cache::default(),
        stats: Stats::default(),
        wakeup: None,
        has_commit_timer: false,
        needs_sync: false,
        is_syncing: false,
        unsynced_endings: Vec::new(),
        unsynced_notes: None,
        unsynced: false,
        unmarked: false,
        releases_at_sync: Vec::new(),
        room: writer.active.room(),
        spare: Spare::Missing,
        provisional: 0,
        full: false,
        free_bytes: store.free_bytes(),
        closed: false,
        failed: None,
    };
    Core {
        shared: Mutex::new(shared),
        writer: Mutex::new(writer),
        upkeep: Mutex::default(),
        callbacks: Default::default(),
        claims: Default::default(),
        erasures,
        sync_turn: Mutex::default(),
        wake_commit: Condvar::new(),
        wake_write_ahead: Condvar::new(),
        wake_upkeep: Condvar::new(),
        is_full: false.into(),
        has_slow_syncs: false.into(),
        is_ahead_of_checkpoints: false.into(),
        options,
        store,
        lock: Mutex::new(Some(lock)),
    }
}
