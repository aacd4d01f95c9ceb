//! The phases of a replica's checkpoint. None holds the state's lock while it waits for the disk.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use budget::{Holding, Purpose};
use bytes::Bytes;
use consensus::{GroupId, Machine, MachineError};
use messages::{Checkpoint, Rewrite};

use super::directory::Sealed;
use super::error::store_error;
use super::{Replica, archive, pages};

/// The state at one position of the log.
pub(super) struct Captured {
    store: Checkpoint,
    pages: BTreeSet<u64>,
    /// The disk space that the checkpoint needs, if it may borrow that from the archive's reserve.
    loan_bytes: Option<u64>,
    _memory: Holding,
}

impl Replica {
    /// Disk space that the next checkpoints would free, besides the log.
    pub fn reclaimable_bytes(&self) -> u64 {
        let pages = self.files.directory.pages.count();
        self.read(|machine| {
            machine.store().reclaimable_bytes()
                + pages.saturating_sub(machine.page_count()) as u64 * pages::FILE_BYTES
        })
    }

    /// Writes a checkpoint to make repairs durable, in a replica that has applied nothing since it was opened.
    pub(crate) async fn store_as_opened(self: &Arc<Self>) -> Result<(), MachineError> {
        let Some(seal) = self.files.directory.seal_at_open() else {
            return Ok(());
        };
        let replica = self.clone();
        let store = move || Machine::checkpoint(&*replica, seal);
        self.env.consensus.blocking(store).await
    }

    /// Makes everything applied durable and drops the log before it. False if that cannot be done now.
    pub async fn checkpoint(&self) -> bool {
        let Some(group) = self.group() else {
            return false;
        };
        let memory_bytes = self.checkpoint_memory_bytes();
        let _admitted = self
            .env
            .memory
            .admit_checkpoint(self.memory_share(), memory_bytes)
            .await;
        let mut done = group.checkpoint().await;
        let is_store_full = || self.read(|machine| machine.store().is_full());
        if done.is_err() && is_store_full() && self.storage.release_log_spare().await {
            done = group.checkpoint().await;
        }
        if let Err(error) = &done {
            let (account, stream) = self.key();
            tracing::warn!(account, stream, %error, "checkpoint failed; will retry");
        }
        done.is_ok()
    }

    /// Estimates the memory of its next checkpoint.
    pub(super) fn checkpoint_memory_bytes(&self) -> u64 {
        self.read(|machine| {
            let indexes = machine.store().pending_indexes();
            // The encoded state is copied once. Encoded consumers take about a quarter of their size in memory.
            let encoded_bytes = self
                .checkpoint_bytes()
                .max(machine.consumers().state_bytes() / 4);
            let rewrite_bytes = machine.store().rewrite_memory_bytes();
            indexes.finished_bytes + indexes.growing_bytes + 2 * encoded_bytes + rewrite_bytes
        })
    }

    /// Rewrites the segments that are mostly dead or have repaired messages.
    pub(super) fn compact(&self) {
        if self.failure().is_some() {
            return;
        }
        let rewrites = self.owner.plan_rewrites();
        for done in rewrites.into_iter().map_while(Rewrite::run) {
            self.owner.rewritten(done);
        }
    }

    pub(super) fn capture(&self, seal: Bytes) -> Result<Captured, MachineError> {
        let mut pages = self.files.directory.pages.open(&*self.storage.fs);
        let mut loan_bytes = None;
        let (checkpoint, memory_bytes) = self.owner.begin_checkpoint(|machine| {
            self.admission.peak.captured(machine.memory_bytes());
            let encoded = machine.encode_paged_state(&mut pages);
            let segment_list_bytes = machine.store().pending_indexes().segment_list_bytes;
            self.files
                .checkpoint_bytes
                .store(encoded.len() as u64 + segment_list_bytes, Ordering::Relaxed);
            if machine.store().frees_segment() {
                let backlog_bytes = machine.store().backlog().map_or(0, |it| it.bytes() as u64);
                loan_bytes = Some(backlog_bytes + 2 * segment_list_bytes);
            }
            let sealed = Sealed {
                consensus: seal,
                machine: encoded,
            };
            sealed.encode()
        })?;
        let memory = self.memory_share().holding(Purpose::Queues);
        memory.set(memory_bytes);
        Ok(Captured {
            // A manifest is stored twice.
            loan_bytes: loan_bytes.map(|bytes| bytes + 2 * checkpoint.memory_bytes()),
            store: checkpoint,
            _memory: memory,
            pages: pages.retained,
        })
    }

    pub(super) fn write_checkpoint(&self, captured: Captured) -> Result<(), MachineError> {
        let (fs, directory) = (&*self.storage.fs, &self.files.directory);
        self.storage.wal.store_erasures(GroupId(self.id()));
        let ended = archive::with_reserve(&self.storage, captured.loan_bytes, || {
            let placed = directory.make_durable(fs);
            let done = match placed.and_then(|()| directory.pages.write(fs, &captured.pages)) {
                Ok(()) => captured.store.run(),
                // The store is responsible for reporting a full volume.
                Err(error) => captured.store.fail(error.into()),
            };
            // This closes the deleted files, which frees their space.
            self.owner.end_checkpoint(done)
        });
        if !matches!(ended, Err(messages::Error::Full)) {
            directory.pages.mark_used();
        }
        if let Err(error @ messages::Error::SyncFailed) = &ended {
            // After a failed sync, no later checkpoint can succeed. The replica is reopened from the last checkpoint
            // and replays the log.
            self.take_out_of_service(error.to_string());
        }
        ended.map_err(store_error)?;
        self.update_memory();
        self.admission.peak.saved();
        directory.pages.checkpointed(fs, captured.pages);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use consensus::Machine;
    use jetstream::command::Action;
    use jetstream::{Command, Publish, StreamConfig};
    use storage::fs::SimFs;

    use super::*;
    use crate::testing;

    fn last_seq(replica: &Replica) -> u64 {
        replica.read(|machine| machine.store().last_seq())
    }

    /// Twenty of these ids fill a page.
    fn publish(replica: &Replica) {
        let index = last_seq(replica) + 1;
        let command = Command {
            time_ns: replica.env.now_ns(),
            proposal: None,
            action: Action::PublishBatch(vec![Publish {
                subject: "a".into(),
                headers: format!("NATS/1.0\r\nNats-Msg-Id: {index:050000}\r\n\r\n").into(),
                payload: Bytes::new(),
            }]),
        };
        replica.apply(index, command.encode());
    }

    #[tokio::test]
    async fn publishes_are_applied_during_every_fsync_of_a_checkpoint() {
        let disk = SimFs::new(1);
        let env = testing::env_with_disk(&disk);
        let open = || {
            let assignment = testing::assignment(StreamConfig {
                duplicate_window_ns: 3_600_000_000_000,
                ..StreamConfig::default()
            });
            Replica::open(env.clone(), assignment).expect("it opens")
        };
        let replica = open();
        (0..30).for_each(|_| publish(&replica));
        let weak = Arc::downgrade(&replica);
        disk.during_sync(move |path| {
            if let Some(replica) = weak.upgrade() {
                assert!(!replica.owner.is_locked(), "{}", path.display());
                publish(&replica);
            }
        });
        let mut captured = 0;
        for _ in 0..2 {
            captured = last_seq(&replica);
            Machine::checkpoint(&*replica, Bytes::new()).expect("durable");
            assert!(last_seq(&replica) > captured);
        }
        assert!(replica.files.directory.pages.count() > 0);
        drop(replica);
        disk.crash();
        let replica = open();
        assert_eq!(last_seq(&replica), captured);
        assert!(replica.read(|machine| (1..=captured).all(|seq| machine.store().get(seq).is_ok())));
    }
}
