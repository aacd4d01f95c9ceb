//! Decides after a crash which provisional segments belong to the log.
//!
//! A segment is provisional until its header and all earlier segments are durable. A killed process leaves it intact,
//! but a power failure may tear the segment before it, where the log then ends.

use std::io;
use std::ops::Range;

use super::Error;
use super::recovery::Found;
use super::scan::{Known, Scan, scan};
use super::segment::{FIRST_RECORD, HEADER_LEN, PROVISIONAL, Store};
use super::sync_mark::Note;
use super::window::rewrite;

/// Adds those that continue the log to `found`, durably, and deletes the others.
pub(super) fn settle(store: &Store, found: &mut Vec<Found>, note: Note) -> Result<(), Error> {
    for number in store.list(PROVISIONAL)? {
        let next = Found::open(store, number, store.provisional_path(number))?;
        let at = found.partition_point(|segment| segment.number <= number);
        let previous = found[..at].last().filter(|it| it.number + 1 == number);
        let adopted = previous.map_or(Ok(false), |previous| adopt(store, previous, &next, note));
        if adopted.map_err(store.io("recover", number))? {
            store.confirm(number)?;
            found.insert(at, next);
        } else {
            tracing::warn!(
                segment = number,
                "discarding a provisional WAL segment that does not continue the log"
            );
            // The spare may have the records of a still later segment.
            store.remove_spare()?;
            store.remove_provisional(number)?;
        }
        store.sync_dir()?;
    }
    Ok(())
}

/// Whether `next` continues `previous`. If so, syncs the data that must be durable before `next` gets its final name.
fn adopt(store: &Store, previous: &Found, next: &Found, note: Note) -> io::Result<bool> {
    // The segment had been synced, and only its rename was lost. Any unreadable part is therefore corruption.
    if scan_as_last(store, next, note)?.synced_to > FIRST_RECORD {
        return Ok(true);
    }
    let Scan { synced_to, end, .. } = scan_as_last(store, previous, note)?;
    let continues = next.header.is_some_and(|header| {
        (header.store_id, header.number) == (store.store_id, u64::from(next.number))
            && header.previous_end == end
            && u64::from(header.size) <= next.size
    });
    if continues {
        make_durable(previous, synced_to..end)?;
        make_durable(next, 0..HEADER_LEN as u32)?;
    }
    Ok(continues)
}

fn scan_as_last(store: &Store, segment: &Found, note: Note) -> io::Result<Scan> {
    let known = Known {
        end: None,
        is_last: true,
        synced_to: note.offset_in(segment.number),
    };
    let seed = store.seed(segment.number);
    scan(&*segment.file, segment.size as u32, seed, known)
}

fn make_durable(segment: &Found, doubtful: Range<u32>) -> io::Result<()> {
    rewrite(&*segment.file, doubtful)?;
    segment.file.sync_data()
}
