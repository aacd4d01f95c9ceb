//! A store's own record and those of its peers, in its WAL.
//!
//! There they are ordered with the entries: whatever has lost an entry has also lost the marks that followed it. And
//! they go along with commits that happen anyway.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::formation::ClusterId;
use parking_lot::Mutex;
use replicas::meta::WITNESS_GROUP;
use replicas::witness::{Record, Records};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use storage::wal::{Error, Log, Wal};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// These keys are above those of Raft logs.
const OWN_KEY: u8 = 16;
const WITNESSED_KEY: u8 = 17;
/// How long the records of peers wait for another commit before they get their own.
const WITNESSED_DELAY: Duration = Duration::from_secs(5);

/// What a store knows about itself.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Own {
    pub record: Record,
    pub volume_id: Option<String>,
    /// The number of servers that the configuration listed at the last start.
    pub configured: Option<usize>,
    /// It is running with a sync interval, or was when it stopped.
    pub is_unsynced: bool,
    /// It was rolled back, and has not caught up yet.
    pub is_rebuilding: bool,
    /// When it last found that it was rolled back, in Unix nanoseconds.
    pub rolled_back_ns: i64,
}

/// A stored value. A forced recovery starts a new cluster, in which the records of the former one mean nothing.
#[derive(Serialize, Deserialize)]
struct InCluster<T> {
    cluster: ClusterId,
    value: T,
}

pub(super) struct Stored {
    wal: Wal,
    log: Log,
    cluster: ClusterId,
    committed: Arc<Mutex<Committed>>,
}

#[derive(Default)]
struct Committed {
    /// The store's record as far as it is committed. Only this may be announced.
    record: Record,
    /// Since when a record of a peer has been waiting for a commit.
    witnessed_since: Option<Instant>,
}

impl Stored {
    pub(super) fn open(wal: &Wal, cluster: ClusterId) -> (Stored, Own, Records) {
        let stored = Stored {
            wal: wal.clone(),
            log: wal.log(WITNESS_GROUP),
            cluster,
            committed: Arc::default(),
        };
        let own: Own = stored.read(OWN_KEY).unwrap_or_default();
        let witnessed = stored.read(WITNESSED_KEY).unwrap_or_default();
        stored.committed.lock().record = own.record.clone();
        (stored, own, witnessed)
    }

    /// A store whose record was lost to corruption is behind whatever its peers have seen, and so rebuilds.
    fn read<T: DeserializeOwned>(&self, key: u8) -> Option<T> {
        let stored: InCluster<T> = serde_json::from_slice(&self.log.state(key)?).ok()?;
        (stored.cluster == self.cluster).then_some(stored.value)
    }

    fn encode(&self, value: &impl Serialize) -> Bytes {
        let cluster = self.cluster;
        // Plain data with integer keys always serializes.
        serde_json::to_vec(&InCluster { cluster, value })
            .unwrap_or_default()
            .into()
    }

    pub(super) fn committed_record(&self) -> Record {
        self.committed.lock().record.clone()
    }

    fn on_commit(&self, own: &Own) -> impl FnOnce(Result<(), Error>) + Send + 'static {
        let committed = self.committed.clone();
        let record = own.record.clone();
        move |outcome| {
            if outcome.is_ok() {
                committed.lock().record = record;
            }
        }
    }

    // The writes below fail only if the WAL is closed or has failed, and then the server stops.

    /// Writes and syncs, and then sends to the receiver. Nothing that is stored later becomes durable without it.
    pub(super) fn write_own(&self, own: &Own) -> oneshot::Receiver<()> {
        let (sender, durable) = oneshot::channel();
        let on_commit = self.on_commit(own);
        let done = move |outcome: Result<(), Error>| {
            if outcome.is_ok() {
                sender.send(()).ok();
            }
            on_commit(outcome);
        };
        self.log.set_state(OWN_KEY, self.encode(own), done).ok();
        durable
    }

    /// Writes with the next commit.
    pub(super) fn queue_own(&self, own: &Own) {
        let value = self.encode(own);
        let queued = self
            .log
            .set_state_with_next(OWN_KEY, value, self.on_commit(own));
        queued.ok();
    }

    /// Writes with the next commit.
    pub(super) fn queue_witnessed(&self, witnessed: &Records) {
        let committed = self.committed.clone();
        let done = move |_| committed.lock().witnessed_since = None;
        let mut committed = self.committed.lock();
        committed.witnessed_since.get_or_insert_with(Instant::now);
        drop(committed);
        let queued = self
            .log
            .set_state_with_next(WITNESSED_KEY, self.encode(witnessed), done);
        queued.ok();
    }

    /// Starts a commit if `own` is still waiting for one, or if the records of peers have waited long enough. Returns
    /// whether `own` is committed.
    pub(super) fn commit_overdue(&self, own: &Own) -> bool {
        let committed = self.committed.lock();
        let is_committed = committed.record == own.record;
        let waited = committed.witnessed_since.map(|since| since.elapsed());
        drop(committed);
        if !is_committed || waited >= Some(WITNESSED_DELAY) {
            self.wal.commit_soon();
        }
        is_committed
    }
}
