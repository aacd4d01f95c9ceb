//! Reads the journal that session stores kept up to feature level 5.

use std::sync::Arc;

use messages::ReadLimits;
use mqtt::legacy::ReplayError;
use mqtt::legacy::pieces::Joiner;
use replicas::replica::Replica;
use replicas::replica::repair::repair_if_corrupt;

use super::failure::Failure;

/// The amount that a pass reads before it yields to other tasks.
const READ: ReadLimits = ReadLimits {
    messages_max: 1024,
    bytes_max: 1 << 20,
};

/// One pass over the records of a journal. A record that cannot be read is never skipped.
pub(super) struct Pass<'a> {
    replica: &'a Arc<Replica>,
    next_seq: u64,
    last_seq: u64,
    joiner: Joiner,
}

impl<'a> Pass<'a> {
    pub(super) fn new(replica: &'a Arc<Replica>, last_seq: u64) -> Pass<'a> {
        Pass {
            replica,
            next_seq: 1,
            last_seq,
            joiner: Joiner::default(),
        }
    }

    /// Visits all records.
    pub(super) async fn run(
        mut self,
        mut visit: impl FnMut(&[u8]) -> Result<(), ReplayError>,
    ) -> Result<(), Failure> {
        while self.step(&mut visit).await? {}
        Ok(())
    }

    /// Visits the next few records. False if there were none left.
    pub(super) async fn step(
        &mut self,
        mut visit: impl FnMut(&[u8]) -> Result<(), ReplayError>,
    ) -> Result<bool, Failure> {
        if self.next_seq > self.last_seq {
            return Ok(false);
        }
        let from_seq = self.next_seq;
        let read = (self.replica).read_messages(|it| it.store().read_batch(from_seq, READ));
        let batch = match read.await {
            Ok(batch) => batch,
            Err(messages::Error::Archived { seq }) => {
                let fetched = self.replica.bring_back(seq).await;
                fetched.map_err(|error| Failure::Archive(error.to_string()))?;
                return Ok(true);
            }
            Err(error) => {
                repair_if_corrupt(self.replica, &error);
                return Err(error.into());
            }
        };
        self.next_seq = batch.last().map_or(self.last_seq, |it| it.seq) + 1;
        for message in batch {
            let seq = message.seq;
            if message.subject == wire::mqtt::STATE && seq <= self.last_seq {
                (self.joiner.push(&message.payload))
                    .and_then(|record| record.map_or(Ok(()), |record| visit(&record)))
                    .map_err(|cause| Failure::Replay { seq, cause })?;
            }
        }
        task_cpu::yield_now().await;
        Ok(true)
    }
}
