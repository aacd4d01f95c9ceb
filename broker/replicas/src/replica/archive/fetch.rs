//! Downloads archived segments, either as cached copies for reading or permanently.

use std::time::Duration;

use bytes::Bytes;
use jetstream::StreamMachine;
use jetstream::archive::Object;
use messages::{Assembly, Download, StoredMessage};
use tokio::time::Instant;

use super::share::keys;
use super::{own_folder, shared_folder, with_files};
use crate::archive::{Archive, ArchiveError, CopyHolder};
use crate::replica::{Replica, repair};

/// How long downloads for consumers pause after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How often a read is repeated because its copy was evicted meanwhile.
const READS_MAX: usize = 8;

impl Replica {
    /// Before a replica continues that could not apply a command: downloads the messages that it lacked, and as many
    /// other segments as fit. The oldest come first, because they expire next.
    pub async fn come_home(&self) -> Result<(), ArchiveError> {
        let group = self.assignment.read().group;
        if let Some(archive) = self.env.archive.as_deref()
            && let Some(needed) = archive.needed(group)
        {
            for seq in needed {
                if let Some(work) = self.read(|machine| machine.store().download(seq)) {
                    restore(self, archive, work).await?;
                }
            }
            while super::spare_bytes(&self.env) > 0
                && let Some(work) = self.read(|machine| machine.store().next_return(true))
            {
                restore(self, archive, work).await?;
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

    /// As [`Replica::read_messages`], but also waits for what has to come from the archive.
    pub async fn read_archived<T>(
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

/// Starts downloading a message, for a reader that retries until the message is readable.
pub fn request(replica: &Replica, seq: u64) {
    let archiving = &replica.files.archiving;
    let is_idle = archiving
        .retry_at
        .lock()
        .is_none_or(|at| at <= Instant::now())
        && archiving.fetching.try_lock().is_ok();
    let Some(replica) = replica.this().filter(|_| is_idle) else {
        return;
    };
    task_cpu::spawn("jetstream", async move {
        if let Err(error) = replica.bring_back(seq).await {
            let (account, stream) = replica.key();
            tracing::warn!(account, stream, seq, %error, "cannot fetch segment from the archive");
        }
    });
}

/// Downloads a copy of a message's segment, unless the message is readable.
async fn fetch(replica: &Replica, seq: u64) -> Result<(), ArchiveError> {
    let archive = replica.env.archive.as_deref().ok_or(ArchiveError::None)?;
    let _fetching = replica.files.archiving.fetching.lock().await;
    let work = match replica.message(seq).await {
        Err(messages::Error::Archived { .. }) => {
            replica.read(|machine| machine.store().download(seq))
        }
        _ => None,
    };
    let Some(work) = work else { return Ok(()) };
    let fetched = async {
        let _admitted = replica.env.memory.admit_download().await;
        archive.trim_cache(work.size_bytes(), replica.env.free_bytes());
        let copy = if work.is_shared() {
            let assembly = assemble(replica, archive, work, seq..=seq).await?;
            with_files(replica, move || assembly.copy()).await?
        } else {
            let content = own_object(replica, archive, &work).await?;
            with_files(replica, move || work.copy(&content)).await?
        };
        let size_bytes = copy.size_bytes();
        replica.read(|machine| machine.store().keep_copy(copy))?;
        archive.note_copy(replica.this.clone(), seq, size_bytes);
        Ok(())
    };
    let fetched = fetched.await;
    *replica.files.archiving.retry_at.lock() =
        fetched.is_err().then(|| Instant::now() + RETRY_DELAY);
    fetched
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
        match archive
            .get(shared_folder(replica, object.name.owner), &name)
            .await
        {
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
