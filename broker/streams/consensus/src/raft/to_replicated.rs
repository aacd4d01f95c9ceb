//! Standalone-to-cluster migration: converts a local group into a replicated one with this server as its only voter.
//!
//! The machine's state counts as a compacted log, so every new member receives a snapshot.

use std::sync::Arc;

use super::record::Seal;
use super::types::{LogId, Membership, StoredMembership};
use crate::codec::Malformed;
use crate::kind::Kind;
use crate::log_reads::LogReads;
use crate::{GroupId, Machine, Options, StorageError, blocking, local};

/// The term given to a local group's entries. Every elected leader has a higher one.
const TERM: u64 = 0;

/// Applies the whole log, checkpoints the machine as a replicated group, and removes the log.
pub(crate) async fn convert_to_replicated(
    options: &Options,
    reads: &LogReads,
    group: GroupId,
    machine: Arc<dyn Machine>,
) -> Result<(), StorageError> {
    let log = options.wal.log(group);
    // A crash after the checkpoint leaves only the log to remove.
    let is_converted =
        is_converted(&*machine).map_err(|error| StorageError::machine(group, error))?;
    if !is_converted {
        let last = local::apply_all(reads, &log, &*machine).await?;
        if last > 0 {
            let seal = seal(options, last);
            let checkpoint = move || machine.checkpoint(seal.encode());
            let done = blocking::run(options.blocking, checkpoint).await;
            done.map_err(|error| StorageError::machine(group, error))?;
        }
    }
    let removed = options.wal.remove(group);
    removed.map_err(|error| StorageError::log(group, error))?;
    Kind::Replicated.claim(group, &log)
}

fn is_converted(machine: &dyn Machine) -> Result<bool, Malformed> {
    let seal = machine.seal().map(Seal::decode).transpose()?;
    let applied = seal.and_then(|seal| seal.applied);
    // The first entry of a group, which names its founders, has this term too.
    Ok(applied.is_some_and(|position| position.leader_id.term == TERM && position.index > 0))
}

fn seal(options: &Options, last: u64) -> Seal {
    let position = Some(LogId::new_term_index(TERM, last));
    let members = Membership::new_with_defaults(vec![[options.node].into()], []);
    Seal {
        applied: position,
        membership: StoredMembership::new(position, members),
        checksum: None,
    }
}
