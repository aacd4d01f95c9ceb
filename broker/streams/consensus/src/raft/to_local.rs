//! Converts a replica whose group has lost its quorum for good into a local group.
//!
//! Its whole log counts as committed, because no remaining replica can tell the acknowledged entries from
//! the rest. Entries that only the lost replicas had are lost.

use std::sync::Arc;

use bytes::Bytes;
use storage::wal;

use super::whole_log::apply_all;
use crate::kind::{Kind, LOCAL_SEAL};
use crate::local::encode_seal;
use crate::log_reads::LogReads;
use crate::{GroupId, Machine, Options, StorageError, blocking};

/// Applies the whole log, checkpoints the machine as a local group, and removes the log.
pub(crate) async fn convert_to_local(
    options: &Options,
    reads: &LogReads,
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
        let applied = apply_all(reads, &log, &*machine).await?;
        if let Some(last) = applied.next_index().checked_sub(1) {
            let checkpoint = move || machine.checkpoint(encode_seal(last));
            let done = blocking::run(options.blocking, checkpoint).await;
            done.map_err(|error| StorageError::machine(group, error))?;
        }
    }
    options.wal.remove(group).map_err(failed)?;
    Kind::Local.claim(group, &log)
}
