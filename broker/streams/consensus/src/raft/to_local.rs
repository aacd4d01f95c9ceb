//! Converts a replica whose group has lost its quorum for good into a local group.
//!
//! Its whole log counts as committed, because no remaining replica can tell the acknowledged entries from
//! the rest. Entries that only the lost replicas had are lost.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::OptionFuture;
use openraft::EntryPayload;
use storage::wal::{self, Log};

use super::record::{Seal, decode_entry};
use crate::codec::Malformed;
use crate::kind::{Kind, LOCAL_SEAL};
use crate::local::encode_seal;
use crate::{GroupId, Machine, Options, StorageError, blocking};

/// How much of the log is held in memory at a time while it is applied.
const READ_BYTES_MAX: u64 = 4 << 20;

/// Applies the whole log, checkpoints the machine as a local group, and removes the log.
pub(crate) async fn convert_to_local(
    options: &Options,
    group: GroupId,
    machine: Arc<dyn Machine>,
) -> Result<(), StorageError> {
    let log = options.wal.log(group);
    let failed = |error: wal::Error| StorageError::log(group, error);
    let seal = machine.seal();
    // An empty local group's seal survives `convert_to_replicated`, so it does not show that this conversion has
    // checkpointed. Any other local seal does: a crash then left only the log to remove.
    let is_local = |seal: &Bytes| seal.first() == Some(&LOCAL_SEAL) && *seal != encode_seal(0);
    if !seal.as_ref().is_some_and(is_local) {
        let next = apply_all(group, &log, seal, &*machine).await?;
        if let Some(last) = next.checked_sub(1) {
            let checkpoint = move || machine.checkpoint(encode_seal(last));
            let done = blocking::run(options.blocking, checkpoint).await;
            done.map_err(|error| StorageError::machine(group, error))?;
        }
    }
    options.wal.remove(group).map_err(failed)?;
    Kind::Local.claim(group, &log)
}

/// Applies the entries after the machine's checkpoint. Returns the next index.
async fn apply_all(
    group: GroupId,
    log: &Log,
    seal: Option<Bytes>,
    machine: &dyn Machine,
) -> Result<u64, StorageError> {
    let malformed = |error: Malformed| StorageError::log(group, error);
    let seal = seal.map(Seal::decode).transpose().map_err(malformed)?;
    let applied = seal.and_then(|seal| seal.applied);
    let mut next = applied.map_or(0, |position| position.index + 1);
    if log.first_index() > next && log.next_index() > next {
        let reason = format!("log entries are missing from index {next}");
        return Err(StorageError::Inconsistent { group, reason });
    }
    while next < log.next_index() {
        let records = log.read(next..log.next_index(), READ_BYTES_MAX);
        let mut commands = Vec::new();
        for record in records.map_err(|error| StorageError::log(group, error))? {
            let entry = decode_entry(record).map_err(malformed)?;
            if let EntryPayload::Normal(command) = entry.payload {
                commands.push((next, command.bytes));
            }
            next += 1;
        }
        OptionFuture::from(machine.apply_batch(&mut commands)).await;
    }
    Ok(next)
}
