//! Checks that the archived messages to which a snapshot refers can be read from the receiving server.

use consensus::MachineError;
use jetstream::archive::ObjectTable;
use jetstream::codec::Reader as Fields;
use messages::{MessageStore, Place};

use super::record::{PROBED_OBJECTS_MAX, read_reference};
use crate::replica::Replica;
use crate::replica::archive::{Sharing, note_leftovers, shared_folder};
use crate::replica::error::store_error;

const SEPARATE: &str =
    "this server does not see the leader's archive; asking for the messages instead";

/// The paths of the newest objects of a stream. A server that finds one of them has the same archive.
pub(super) fn newest_objects(replica: &Replica, table: &ObjectTable) -> Vec<String> {
    let names = table.newest().take(PROBED_OBJECTS_MAX).map(|it| it.name);
    names
        .map(|name| shared_folder(replica, name.owner).path(&name.to_string()))
        .collect()
}

pub(super) fn are_accepted(replica: &Replica) -> bool {
    replica.storage.archive.is_some() && *replica.archiving.sharing.lock() != Sharing::Separate
}

pub(super) fn append(
    replica: &Replica,
    staged: &mut dyn MessageStore,
    fields: &mut Fields,
) -> Result<(), MachineError> {
    let (paths, reference) = read_reference(fields).map_err(MachineError::new)?;
    match Sharing::probe(replica, paths) {
        Sharing::Separate => Err(MachineError::new(SEPARATE)),
        _ => staged.append_reference(&reference).map_err(store_error),
    }
}

/// Checks the references of a complete transfer against the table that came with it.
pub(super) fn check(
    replica: &Replica,
    staged: &dyn MessageStore,
    table: &ObjectTable,
) -> Result<(), MachineError> {
    let next = |from| staged.next_segment(from..=u64::MAX, Place::SharedObjects);
    let mut segments = std::iter::successors(next(0), |seqs| next(seqs.end() + 1)).peekable();
    if segments.peek().is_none() {
        return Ok(());
    }
    if segments.any(|seqs| table.uncovered(staged, seqs).is_some()) {
        return Err(MachineError::new(
            "the snapshot refers to objects that were retired meanwhile",
        ));
    }
    let paths = newest_objects(replica, table);
    match Sharing::probe(replica, paths) {
        Sharing::Shared => Ok(()),
        Sharing::Separate => Err(MachineError::new(SEPARATE)),
        Sharing::Unknown | Sharing::Probing => Err(MachineError::passing(
            "waiting for the archive that the snapshot refers to",
        )),
    }
}

pub(super) fn note_installed(replica: &Replica) {
    *replica.archiving.sharing.lock() = Sharing::Unknown;
    note_leftovers(replica);
}
