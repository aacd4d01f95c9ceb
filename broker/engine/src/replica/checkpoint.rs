//! The phases of a replica's checkpoint. None holds the state's lock while it waits for the disk.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use consensus::MachineError;
use jetstream::Publish;
use jetstream::command::{Action, Restore};
use messages::{Checkpoint, Rewrite};
use parking_lot::RwLockUpgradableReadGuard;

use super::Replica;
use super::directory::Sealed;
use super::error::store_error;
use crate::level::Level;

/// The state at one position of the log.
pub(super) struct Captured {
    store: Checkpoint,
    pages: BTreeSet<u64>,
}

/// The subjects of the messages that were applied since the last checkpoint. The next one has to index them.
#[derive(Default)]
pub(super) struct NewSubjects {
    count: u64,
    bytes: u64,
}

impl NewSubjects {
    pub(super) fn add(&mut self, action: &Action) {
        let add = |message: &Publish| {
            self.count += 1;
            self.bytes += message.subject.len() as u64;
        };
        match action {
            Action::PublishBatch(messages)
            | Action::FastBatch { messages, .. }
            | Action::AtomicBatch { messages, .. } => messages.iter().for_each(add),
            Action::Copy(jetstream::command::Copied { messages, .. })
            | Action::Restore(Restore::Messages(messages)) => {
                messages.iter().map(|it| &it.message).for_each(add);
            }
            Action::StoreDeadLetters(batch) => batch.letters.iter().map(|it| &it.1).for_each(add),
            _ => {}
        }
    }

    /// The index of a segment names each of its subjects once.
    fn index_bytes(&self, distinct_subjects: u64, segments: u64) -> u64 {
        let names = self.count.min(distinct_subjects.saturating_mul(segments));
        names * (self.bytes / self.count.max(1))
    }
}

impl Replica {
    /// Estimates the subject index that the next checkpoint builds in memory, given the size of the stream's log.
    pub(crate) fn pending_index_bytes(&self, log_bytes: u64) -> u64 {
        let state = crate::blocking::read(&self.state);
        let segments = 1 + log_bytes / u64::from(self.env.options.files.segment_size_bytes);
        match state.machine.config().storage {
            jetstream::config::Storage::Memory => 0,
            _ => (state.new_subjects)
                .index_bytes(state.machine.store().state().num_subjects, segments),
        }
    }

    /// Rewrites the segments that are mostly dead or have repaired messages.
    pub(super) fn compact(&self) {
        if self.failure().is_some() {
            return;
        }
        let rewrites = self.state.write().machine.store_mut().plan_rewrites();
        for done in rewrites.into_iter().map_while(Rewrite::run) {
            self.state.write().machine.store_mut().rewritten(done);
        }
    }

    pub(super) fn capture(&self, seal: Bytes) -> Result<Captured, MachineError> {
        // Readers go on while the state is encoded.
        let state = self.state.upgradable_read();
        if state.is_merging {
            return Err(MachineError::passing("a snapshot is being installed"));
        }
        if let Some(reason) = &state.failed {
            // What was not applied must not count as done.
            return Err(MachineError::new(reason.as_str()));
        }
        let is_paged = self.env.level.get() >= Level::V2 || self.directory.pages.count() > 0;
        let mut pages = self.directory.pages.open(&*self.env.fs);
        let machine = match is_paged {
            true => state.machine.encode_paged_state(&mut pages),
            false => state.machine.encode_state(),
        };
        self.checkpoint_bytes
            .store(machine.len() as u64, Ordering::Relaxed);
        let blob = Sealed {
            consensus: seal,
            machine,
        }
        .encode();
        let mut state = RwLockUpgradableReadGuard::upgrade(state);
        state.new_subjects = NewSubjects::default();
        let store = state.machine.store_mut().begin_checkpoint(&blob);
        Ok(Captured {
            store: store.map_err(store_error)?,
            pages: pages.retained,
        })
    }

    pub(super) fn write_checkpoint(&self, captured: Captured) -> Result<(), MachineError> {
        let (fs, directory) = (&*self.env.fs, &self.directory);
        let placed = directory.make_durable(fs);
        let done = match placed.and_then(|()| directory.pages.write(fs, &captured.pages)) {
            Ok(()) => captured.store.run(),
            // It is the store that reports a full volume.
            Err(error) => captured.store.fail(error.into()),
        };
        let ended = self.state.write().machine.store_mut().end_checkpoint(done);
        ended.map_err(store_error)?;
        directory.pages.checkpointed(fs, captured.pages);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use consensus::Machine;
    use jetstream::{Command, StreamConfig};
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

    #[test]
    fn only_distinct_subjects_make_an_index_large() {
        let message = Publish {
            subject: "0123456789".into(),
            ..Publish::default()
        };
        let mut subjects = NewSubjects::default();
        subjects.add(&Action::PublishBatch(vec![message; 1000]));
        assert_eq!(subjects.index_bytes(1, 3), 30);
        assert_eq!(subjects.index_bytes(5000, 3), 10_000);
    }

    #[tokio::test]
    async fn publishes_are_applied_during_every_fsync_of_a_checkpoint() {
        let disk = SimFs::new(1);
        let (engine, _start) = testing::lone_server_with(&disk);
        engine.env().level.set(Level::NEWEST);
        let open = || {
            let assignment = testing::assignment(StreamConfig {
                duplicate_window_ns: 3_600_000_000_000,
                ..StreamConfig::default()
            });
            Replica::open(engine.env().clone(), assignment).expect("it opens")
        };
        let replica = open();
        (0..30).for_each(|_| publish(&replica));
        let weak = Arc::downgrade(&replica);
        disk.during_sync(move |path| {
            if let Some(replica) = weak.upgrade() {
                assert!(!replica.state.is_locked(), "{}", path.display());
                publish(&replica);
            }
        });
        let mut captured = 0;
        for _ in 0..2 {
            captured = last_seq(&replica);
            Machine::checkpoint(&*replica, Bytes::new()).expect("durable");
            assert!(last_seq(&replica) > captured);
        }
        assert!(replica.directory.pages.count() > 0);
        drop(replica);
        disk.crash();
        let replica = open();
        assert_eq!(last_seq(&replica), captured);
        assert!(replica.read(|machine| (1..=captured).all(|seq| machine.store().get(seq).is_ok())));
    }
}
