//! Downloads archived segments, either as cached copies for reading or permanently.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use jetstream::StreamMachine;
use jetstream::archive::Object;
use messages::{Assembly, Download, SegmentCopy, StoredMessage};
use tokio::time::{sleep, timeout};

use super::share::keys;
use super::{own_folder, shared_folder, with_files};
use crate::archive::{Archive, ArchiveError, CopyHolder};
use crate::replica::{Replica, repair};

/// How long the download of a segment for consumers pauses after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How often a read is repeated because its copy was evicted meanwhile.
const READS_MAX: usize = 8;
/// How long a backup or a move waits for a segment. Their receivers give up after 30 seconds.
const SCAN_TIMEOUT: Duration = Duration::from_secs(25);
/// A replica reads ahead by at most this many segments, and by at most the cache's size divided by the second value.
const READ_AHEAD_MAX: usize = 8;
const CACHE_PER_READ_AHEAD: u64 = 3;

/// A replica's downloads, by segment.
#[derive(Default)]
pub(super) struct Downloads {
    /// Each is held while its segment is downloaded.
    locks: BTreeMap<u64, Arc<tokio::sync::Mutex<()>>>,
    /// The downloads that no reader waits for, including those that pause after a failure.
    requested: BTreeSet<u64>,
}

impl Downloads {
    fn lock_of(&mut self, segment: u64) -> Arc<tokio::sync::Mutex<()>> {
        self.locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        self.locks.entry(segment).or_default().clone()
    }
}

impl Replica {
    /// Before a replica continues that could not apply a command: downloads the messages that it lacked, and as many
    /// other segments as fit. The oldest come first, because they expire next.
    pub async fn come_home(&self) -> Result<(), ArchiveError> {
        let group = self.id();
        if let Some(archive) = self.storage.archive.as_deref()
            && let Some(needed) = archive.needed(group)
        {
            for seq in needed {
                if let Some(work) = self.read(|machine| machine.store().download(seq)) {
                    restore(self, archive, work).await?;
                }
            }
            while super::spare_bytes(&self.storage) > 0
                && let Some(work) = self.read(|machine| machine.store().next_return(true))
            {
                // The replica can continue without these. Its passes try them again, and report the error.
                if restore(self, archive, work).await.is_err() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Makes an archived message readable. If its object is lost, the message is fetched from another replica that
    /// still has it.
    pub async fn bring_back(&self, seq: u64) -> Result<(), ArchiveError> {
        let error = match fetch(self, seq).await {
            Err(error) if error.is_loss() => error,
            fetched => return fetched,
        };
        let Some(message) = repair::fetch(self, seq).await else {
            super::lost::note_message(self, seq);
            return Err(error);
        };
        let (account, stream) = self.key();
        tracing::error!(account, stream, seq, %error, "archived segment is missing or corrupt; recovering it from other replicas");
        let lost = self.read(|machine| machine.store().object_lost(seq));
        // The message may have been removed or repaired meanwhile.
        self.repair(message).ok();
        if let Some(replica) = self.this() {
            task_cpu::spawn("jetstream", async move {
                repair::repair_all(&replica, lost).await
            });
        }
        Ok(())
    }

    /// As [`Replica::bring_back`], for a reader that continues with the following messages.
    pub async fn bring_back_for_scan(&self, seq: u64) -> Result<(), ArchiveError> {
        request(self, seq);
        let fetched = timeout(SCAN_TIMEOUT, self.bring_back(seq)).await;
        fetched.unwrap_or(Err(ArchiveError::Timeout))
    }

    /// As [`Replica::read_messages`], but also waits for what has to come from the archive.
    pub(crate) async fn read_archived<T>(
        &self,
        mut read: impl FnMut(&StreamMachine) -> Result<T, messages::Error>,
    ) -> Result<T, ArchiveError> {
        for _ in 0..READS_MAX {
            match self.read_messages(&mut read).await {
                Err(messages::Error::Archived { seq }) => self.bring_back(seq).await?,
                outcome => return Ok(outcome?),
            }
        }
        Ok(self.read_messages(read).await?)
    }

    /// Whether a message is absent, corrupt or in a lost object. An error that may pass does not count.
    pub async fn lacks_message(&self, seq: u64) -> bool {
        match self.message(seq).await {
            Err(messages::Error::Archived { .. }) => {
                fetch(self, seq).await.is_err_and(|it| it.is_loss())
            }
            read => matches!(read, Ok(None) | Err(messages::Error::Damaged { .. })),
        }
    }

    /// Reads a message for another replica that has lost its own copy.
    pub(crate) async fn copy_for_replica(&self, seq: u64) -> Option<StoredMessage> {
        match self.message(seq).await {
            Err(messages::Error::Archived { .. }) => {
                fetch(self, seq).await.ok()?;
                self.message(seq).await.ok()?
            }
            found => found.ok()?,
        }
    }
}

impl CopyHolder for Replica {
    fn drop_copy(&self, seq: u64) {
        self.read(|machine| machine.store().drop_copy(seq));
    }
}

/// Starts downloading a message and reads ahead, for a reader that retries until the message is readable.
pub fn request(replica: &Replica, seq: u64) {
    download_from(replica, seq, true);
}

/// Keeps the downloads ahead of a reader that has reached `seq`, so that it does not wait at the end of each batch of them.
pub fn read_ahead(replica: &Replica, seq: u64) {
    if replica.storage.archive.is_some() {
        download_from(replica, seq, false);
    }
}

fn download_from(replica: &Replica, seq: u64, is_missing: bool) {
    // The caller may hold the stream's lock.
    let Some(replica) = replica.this() else {
        return;
    };
    task_cpu::spawn("jetstream", async move {
        if is_missing {
            start(&replica, seq, usize::MAX);
        } else if replica.read(|it| it.store().archived_segment(seq).is_none()) {
            return;
        }
        let env = &replica.storage;
        let cache_bytes = env
            .archive
            .as_ref()
            .map_or(0, |it| it.cache_limit_bytes(env.free_bytes()));
        let cached_max = cache_bytes / u64::from(env.options.files.segment_size_bytes);
        let ahead_max = READ_AHEAD_MAX.min((cached_max / CACHE_PER_READ_AHEAD) as usize);
        for seq in replica.read(|machine| machine.store().read_ahead(seq, ahead_max)) {
            // Downloads get their slots in the order in which they ask.
            task_cpu::yield_now().await;
            start(&replica, seq, ahead_max + 1);
        }
    });
}

/// Downloads a message's segment in the background, unless that is under way or `requested_max` others are.
fn start(replica: &Arc<Replica>, seq: u64, requested_max: usize) {
    let Some(segment) = replica.read(|machine| machine.store().archived_segment(seq)) else {
        return;
    };
    let requested = &mut replica.archiving.downloads.lock().requested;
    if requested.len() >= requested_max || !requested.insert(segment) {
        return;
    }
    let replica = replica.clone();
    task_cpu::spawn("jetstream", async move {
        if let Err(error) = replica.bring_back(seq).await {
            let (account, stream) = replica.key();
            tracing::warn!(account, stream, seq, %error, "cannot fetch segment from the archive");
            sleep(RETRY_DELAY).await;
        }
        let mut downloads = replica.archiving.downloads.lock();
        downloads.requested.remove(&segment);
    });
}

/// Downloads a copy of a message's segment, unless the message is readable. A download that has begun continues if the
/// caller gives up, so that a retry succeeds even if the archive is slow.
async fn fetch(replica: &Replica, seq: u64) -> Result<(), ArchiveError> {
    let archive = replica.storage.archive.clone().ok_or(ArchiveError::None)?;
    let Some(segment) = replica.read(|machine| machine.store().archived_segment(seq)) else {
        return Ok(());
    };
    let lock = replica.archiving.downloads.lock().lock_of(segment);
    let turn = lock.lock_owned().await;
    let Err(messages::Error::Archived { .. }) = replica.message(seq).await else {
        return Ok(());
    };
    let admitted = replica.env.memory.admit_download().await;
    let replica = replica.this().ok_or(ArchiveError::Closed)?;
    let download = task_cpu::spawn("jetstream", async move {
        let _held = (turn, admitted);
        download_copy(&replica, &archive, seq).await
    });
    download.await.unwrap_or(Err(ArchiveError::Closed))
}

async fn download_copy(replica: &Replica, archive: &Archive, seq: u64) -> Result<(), ArchiveError> {
    let Some(work) = replica.read(|machine| machine.store().download(seq)) else {
        return Ok(());
    };
    let needed_bytes = work.size_bytes();
    let write: Box<dyn FnOnce() -> Result<SegmentCopy, messages::Error> + Send> =
        if work.is_shared() {
            let assembly = assemble(replica, archive, work, seq..=seq).await?;
            Box::new(move || assembly.copy())
        } else {
            let content = own_object(replica, archive, &work).await?;
            Box::new(move || work.copy(&content))
        };
    let _caching = archive.caching.lock().await;
    archive.trim_cache(needed_bytes, replica.storage.free_bytes());
    let copy = with_files(replica, write).await?;
    let size_bytes = copy.size_bytes();
    replica.read(|machine| machine.store().keep_copy(copy))?;
    archive.note_copy(replica.this.clone(), seq, size_bytes);
    if let Some(mailbox) = replica.role.mailbox() {
        mailbox.has_download.store(true, Ordering::Release);
        mailbox.wake.notify_one();
    }
    Ok(())
}

/// Moves a segment from the archive back to the disk. Returns false if the segment has changed meanwhile.
pub(super) async fn restore(
    replica: &Replica,
    archive: &Archive,
    work: Download,
) -> Result<bool, ArchiveError> {
    let _admitted = replica.env.memory.admit_download().await;
    let done = if work.is_shared() {
        let assembly = assemble(replica, archive, work, 0..=u64::MAX).await?;
        with_files(replica, move || assembly.restore()).await?
    } else {
        let content = own_object(replica, archive, &work).await?;
        with_files(replica, move || work.restore(&content)).await?
    };
    Ok(replica.owner.downloaded(done)?)
}

async fn own_object(
    replica: &Replica,
    archive: &Archive,
    work: &Download,
) -> Result<Bytes, ArchiveError> {
    let content = archive.get(own_folder(replica), &work.object()).await?;
    work.is(&content)
        .then_some(content)
        .ok_or_else(|| ArchiveError::Damaged(work.object()))
}

/// Collects a segment's messages from the stream's objects. Only the loss of a `required` one is an error.
async fn assemble(
    replica: &Replica,
    archive: &Archive,
    work: Download,
    required: std::ops::RangeInclusive<u64>,
) -> Result<Assembly, ArchiveError> {
    let (mut assembly, mut from) = (work.assemble(), 0);
    let (mut tried, mut loss): (Vec<Object>, _) = (Vec::new(), None);
    while let Some(seq) = assembly.next_missing(from) {
        let (is_present, untried) = replica.read(|machine| {
            let untried = machine
                .archive()
                .holding(seq)
                .find(|object| !tried.contains(object));
            (machine.store().contains(seq), untried)
        });
        let Some(object) = untried.filter(|_| is_present) else {
            if is_present && required.contains(&seq) {
                super::lost::note_message(replica, seq);
                return Err(
                    loss.unwrap_or_else(|| ArchiveError::Damaged(format!("of message {seq}")))
                );
            }
            from = seq + 1;
            tokio::task::consume_budget().await;
            continue;
        };
        tried.push(object);
        let name = object.name.to_string();
        let folder = shared_folder(replica, object.name.owner);
        match archive.get(folder, &name).await {
            Ok(content) => {
                let keys = replica.read(|machine| keys(replica, machine.archive(), object.name));
                let add = move || Ok((assembly.add(&content, keys.as_ref()), assembly));
                let is_intact;
                (is_intact, assembly) = replica.env.consensus.blocking(add).await?;
                loss = (!is_intact).then_some(ArchiveError::Damaged(name)).or(loss);
            }
            Err(error) if error.is_loss() => loss = Some(error),
            Err(error) => return Err(error),
        }
    }
    Ok(assembly)
}
