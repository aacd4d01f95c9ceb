//! Carries a mirror's duplicate window over its promotion to a regular stream.
//!
//! A mirror with a duplicate window records message ids as it copies. That misses mirrors without a
//! window and messages copied below feature level 2, so the leader also reads the stored messages, except
//! those that it knows were recorded:
//!
//! 1. It detaches the mirror. With no origin and no subjects, the stream gets no more messages.
//! 2. It proposes the ids it reads. Replicas do not read them at apply, because a message can be
//!    archived or corrupt on one of them.
//! 3. The caller proposes the new configuration.
//!
//! No client can configure a detached stream, so a new leader that finds one repeats step 2.

use bytes::Bytes;
use jetstream::StreamConfig;
use jetstream::command::{Action, MAX_BATCH_BYTES, MAX_BATCH_IDS, MessageId};
use jetstream::stream::message_id;
use messages::{Error, Filters, StoredMessage};
use tokio::time::Instant;

use crate::replica::Replica;
use crate::replica::archive::ArchivedGet;

/// An upper bound on the bytes that a command needs for one ID, besides its text.
const ID_OVERHEAD_BYTES: usize = 32;

/// Whether the stream is a mirror that records the ids of the messages it copies.
pub(crate) fn tracks_ids(replica: &Replica) -> bool {
    replica.read(|machine| {
        machine.config().mirror.is_some() && machine.config().duplicate_window_ns > 0
    })
}

/// Fills the duplicate window if `desired` promotes a mirror. Returns `None` if a proposal failed; the new
/// configuration must then wait for the next attempt.
pub async fn prepare(replica: &Replica, desired: &StreamConfig) -> Option<()> {
    let current = replica.config();
    let is_detached =
        current.mirror.is_none() && current.subjects.is_empty() && current.sources.is_empty();
    let is_promotion = desired.mirror.is_none() && (current.mirror.is_some() || is_detached);
    if !is_promotion || desired.duplicate_window_ns == 0 {
        return Some(());
    }
    if !is_detached {
        let detached = StreamConfig {
            mirror: None,
            duplicate_window_ns: desired.duplicate_window_ns,
            ..current
        };
        commit(replica, Action::UpdateConfig(Box::new(detached))).await?;
    }
    let mut scan = Scan::new(replica, desired.duplicate_window_ns);
    while let Some(ids) = scan.next_batch().await {
        commit(replica, Action::RememberIds(ids)).await?;
    }
    if scan.unreadable > 0 {
        let (account, stream) = replica.key();
        tracing::warn!(
            account,
            stream,
            messages = scan.unreadable,
            "mirror promoted with an incomplete duplicate window: some messages are unreadable"
        );
    }
    Some(())
}

async fn commit(replica: &Replica, action: Action) -> Option<()> {
    replica.request(action).await?.ok().map(drop)
}

/// Reads the ids of the messages within the duplicate window.
struct Scan<'a> {
    replica: &'a Replica,
    next_seq: u64,
    last_seq: u64,
    /// The mirror has already recorded the IDs of the messages after this sequence. The scan skips those messages,
    /// except for the stream's last one.
    recorded_after: u64,
    unreadable: u64,
}

impl<'a> Scan<'a> {
    fn new(replica: &'a Replica, window_ns: i64) -> Self {
        replica.query(|machine| {
            let store = machine.store();
            let since_ns = machine.now_ns().saturating_sub(window_ns);
            let first_seq = machine.timeline().seq_stored_since(store, since_ns);
            Scan {
                replica,
                // `Nats-Expected-Last-Msg-Id` refers to the last message, however old it is.
                next_seq: first_seq.unwrap_or(0).min(store.last_seq()),
                last_seq: store.last_seq(),
                recorded_after: machine.ids_recorded_after().unwrap_or(u64::MAX),
                unreadable: 0,
            }
        })
    }

    async fn next_batch(&mut self) -> Option<Vec<MessageId>> {
        let max_bytes =
            MAX_BATCH_BYTES.min(self.replica.env.consensus.limits().command_bytes_max / 2);
        let everything = Filters::everything();
        let (mut ids, mut bytes) = (Vec::new(), 0);
        while ids.len() < MAX_BATCH_IDS
            && bytes < max_bytes
            && let Some(seq) = self
                .replica
                .read(|machine| machine.store().next_matching(&everything, self.next_seq))
            && seq <= self.last_seq
        {
            if seq > self.recorded_after && seq < self.last_seq {
                self.next_seq = self.last_seq;
                continue;
            }
            self.next_seq = seq + 1;
            if let Some(message) = self.read(seq).await
                && let Some(id) = message_id(&message.headers)
            {
                bytes += id.len() + ID_OVERHEAD_BYTES;
                ids.push(MessageId {
                    id: Bytes::copy_from_slice(id),
                    seq,
                    time_ns: message.time_ns,
                });
            }
            tokio::task::consume_budget().await;
        }
        (!ids.is_empty()).then_some(ids)
    }

    /// Reads a message, and tries to recover it if it is archived or corrupt. A promotion is a failover and must be
    /// quick, so after one failed recovery it attempts no more.
    async fn read(&mut self, seq: u64) -> Option<StoredMessage> {
        let replica = self.replica;
        let is_recovered = match replica.message_in_background(seq).await {
            Ok(message) => return message,
            Err(_) if self.unreadable > 0 => false,
            Err(Error::Archived { .. }) => {
                let get = ArchivedGet::new(replica, Instant::now());
                get.fetch_segment(replica, seq).await.is_ok()
            }
            Err(_) => crate::replica::repair::repair(replica, seq).await,
        };
        if is_recovered && let Ok(message) = replica.message_in_background(seq).await {
            return message;
        }
        self.unreadable += 1;
        None
    }
}
