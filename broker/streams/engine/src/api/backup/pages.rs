//! Encodes a stream as a backup, from front to back, while the stream keeps running.

use std::sync::Arc;

use bytes::Bytes;
use jetstream::snapshot::{Contents, message_entry};
use messages::ReadLimits;
use replicas::replica::Replica;
use replicas::replica::archive::lost;
use stream_snapshot::BackupWriter;

/// Messages read under one lock.
const BATCH: ReadLimits = ReadLimits {
    messages_max: 512,
    bytes_max: 256 * 1024,
};

pub(crate) struct Pages {
    replica: Arc<Replica>,
    contents: Contents,
    writer: BackupWriter,
    is_complete: bool,
    /// The number of messages that were left out because they are lost.
    pub lost: u64,
}

impl Pages {
    pub(crate) fn new(replica: Arc<Replica>, contents: Contents, writer: BackupWriter) -> Self {
        Pages {
            replica,
            contents,
            writer,
            is_complete: false,
            lost: 0,
        }
    }

    /// Returns the next `bytes` bytes, or fewer at the end. Messages that were removed or added since the backup began
    /// are left out.
    pub(crate) async fn next(&mut self, bytes: usize) -> Result<Bytes, messages::Error> {
        while self.writer.ready_bytes() < bytes && !self.is_complete {
            self.add_messages().await?;
        }
        Ok(self.writer.take(bytes))
    }

    /// Continues after the messages that are lost together with the next one, which is `seq`.
    pub(crate) fn skip_lost(&mut self, seq: u64) {
        let (last_seq, count) = lost::extent(&self.replica, seq);
        self.contents.next_seq = last_seq + 1;
        self.lost += count;
    }

    async fn add_messages(&mut self) -> Result<(), messages::Error> {
        let from_seq = self.contents.next_seq;
        let batch = self
            .replica
            .read_messages(|machine| machine.store().read_batch(from_seq, BATCH))
            .await?;
        let last_seq = self.contents.state.last_seq;
        let is_last = batch.last().is_none_or(|message| message.seq >= last_seq);
        for message in batch {
            if message.seq <= last_seq {
                self.contents.next_seq = message.seq + 1;
                self.writer.add(&message_entry(message));
            }
        }
        if is_last {
            self.writer.finish();
            self.is_complete = true;
        }
        Ok(())
    }
}
