//! Gets of archived messages, which end with the message or an error before their clients give up.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use messages::StoredMessage;
use parking_lot::Mutex;
use smart_default::SmartDefault;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use super::share::keys;
use super::shared_folder;
use crate::archive::ArchiveError;
use crate::replica::Replica;

/// How long after its arrival a get fails. Clients wait 5 seconds by default.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The gets of one replica that may wait outside their request queue.
const DETACHED_MAX: usize = 1000;
/// Further gets delay the requests behind them, so they fail when the archive has served no get for this long.
const QUEUED_TIMEOUT: Duration = Duration::from_secs(1);
/// The largest part of an object that is read in place of the whole.
const EXCERPT_BYTES_MAX: u64 = 2 << 20;
/// The segments whose last get is remembered.
const RECENT_MAX: usize = 64;

/// What the gets of one replica share.
#[derive(SmartDefault)]
pub(super) struct Gets {
    #[default(Arc::new(Semaphore::new(DETACHED_MAX)))]
    detached: Arc<Semaphore>,
    recent: Mutex<VecDeque<u64>>,
    #[default(Mutex::new(Instant::now()))]
    served_at: Mutex<Instant>,
}

impl Gets {
    /// Records a get in a segment, and returns whether it had a recent one.
    fn is_repeated(&self, segment: u64) -> bool {
        let mut recent = self.recent.lock();
        let is_repeated = recent.contains(&segment);
        if !is_repeated {
            recent.truncate(RECENT_MAX - 1);
            recent.push_front(segment);
        }
        is_repeated
    }
}

/// One request's wait for the archive.
pub struct ArchivedGet {
    since: Instant,
    slot: Option<OwnedSemaphorePermit>,
    /// The store serves this message for as long as it is kept here.
    message: Option<Arc<StoredMessage>>,
}

impl ArchivedGet {
    pub fn new(replica: &Replica, arrived: Instant) -> ArchivedGet {
        let slots = replica.archiving.gets.detached.clone();
        ArchivedGet {
            since: arrived,
            slot: slots.try_acquire_owned().ok(),
            message: None,
        }
    }

    /// Whether the request may continue in a task of its own.
    pub fn may_detach(&self) -> bool {
        self.slot.is_some()
    }

    /// Restarts the timeout, after the client has received a part of its response.
    pub(crate) fn extend(&mut self) {
        self.since = Instant::now();
    }

    /// Makes one message readable. The first get in a segment reads only that message, and the second fills the cache.
    pub async fn fetch(&mut self, replica: &Replica, seq: u64) -> Result<(), ArchiveError> {
        let excerpt = self.in_time(replica, read_excerpt(replica, seq)).await?;
        self.message = excerpt.map(Arc::new);
        let Some(message) = &self.message else {
            return self.fetch_segment(replica, seq).await;
        };
        replica.read(|machine| machine.store().keep_message(message));
        *replica.archiving.gets.served_at.lock() = Instant::now();
        Ok(())
    }

    /// Makes a message and its neighbours readable.
    pub(crate) async fn fetch_segment(
        &self,
        replica: &Replica,
        seq: u64,
    ) -> Result<(), ArchiveError> {
        self.in_time(replica, replica.bring_back(seq)).await??;
        *replica.archiving.gets.served_at.lock() = Instant::now();
        Ok(())
    }

    async fn in_time<T>(
        &self,
        replica: &Replica,
        work: impl Future<Output = T>,
    ) -> Result<T, ArchiveError> {
        let mut work = Box::pin(work);
        loop {
            let mut deadline = self.since + TIMEOUT;
            if !self.may_detach() {
                let served_at = *replica.archiving.gets.served_at.lock();
                deadline = deadline.min(served_at.max(self.since) + QUEUED_TIMEOUT);
            }
            if deadline <= Instant::now() {
                return Err(ArchiveError::Timeout);
            }
            if let Ok(done) = timeout_at(deadline, &mut work).await {
                return Ok(done);
            }
        }
    }
}

/// `None` if the whole segment has to be downloaded.
async fn read_excerpt(replica: &Replica, seq: u64) -> Option<StoredMessage> {
    let archive = replica.storage.archive.as_deref()?;
    let (segment, name) = replica.read(|machine| {
        let name = machine.archive().live(seq..=seq).next()?.name;
        let segment = machine.store().archived_segment(seq)?;
        name.is_uncompressed().then_some((segment, name))
    })?;
    if replica.archiving.gets.is_repeated(segment) {
        return None;
    }
    let planned = replica.read_messages(|machine| machine.store().excerpt(name.first_seq, seq));
    let excerpt = planned.await.ok()??;
    let range = excerpt.range.clone();
    let size_bytes = Some(range.end - range.start).filter(|it| *it <= EXCERPT_BYTES_MAX)?;
    let _admitted = replica.env.memory.admit_excerpt(size_bytes).await;
    let folder = shared_folder(replica, name.owner);
    let bytes = archive.get_range(folder, &name.to_string(), range).await?;
    let keys = replica.read(|machine| keys(replica, machine.archive(), name));
    excerpt.message(&bytes, keys.as_ref())
}
