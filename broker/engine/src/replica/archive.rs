//! Carries segments of one replica to the archive and back.

use std::time::Duration;

use consensus::MachineError;
use messages::{Compression, Download, StoredMessage, Upload};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Replica;
use crate::archive::{Archive, ArchiveError};
use crate::env::Env;
use std::path::PathBuf;
use storage::fs::write_file_atomic;

/// How long nothing is fetched after an attempt that failed.
const REST: Duration = Duration::from_secs(1);
/// How often a read is tried again because its message has gone back to the archive meanwhile.
const READS_MAX: usize = 8;

/// Segments that come back in one go, so that those which are to be archived again in another form
/// do not fill the disk.
const RETURNS_MAX: usize = 16;

/// Who works with the archive now.
#[derive(Default)]
pub struct Archiving {
    /// Held while objects are stored or deleted.
    storing: tokio::sync::Mutex<()>,
    /// Held while an object is fetched to be read.
    fetching: tokio::sync::Mutex<()>,
    rests_until: Mutex<Option<Instant>>,
}

impl Replica {
    /// Archives what is old enough, and takes back what may not be archived.
    ///
    /// # Errors
    /// The archive or the disk does not work. Nothing is lost, and it may be tried again.
    pub async fn archive(&self) -> Result<(), ArchiveError> {
        let Some(archive) = self.env.archive.as_deref() else {
            return Ok(());
        };
        let _storing = self.archiving.storing.lock().await;
        let group = self.assignment.read().group;
        let mut returns = RETURNS_MAX;
        while !self.has_ended() && self.archive_next(archive, group, &mut returns).await? {}
        // The first names what is archived, the second lets the files and objects go.
        for _ in 0..2 {
            if self.read(|machine| machine.store().awaits_checkpoint()) {
                self.checkpoint().await;
            }
        }
        let unused = crate::blocking::write(&self.state)
            .machine
            .store_mut()
            .take_unused_objects();
        for object in unused {
            archive.delete(group, &object).await;
        }
        Ok(())
    }

    /// One segment; false if there is none that should be anywhere else.
    async fn archive_next(
        &self,
        archive: &Archive,
        group: u64,
        returns: &mut usize,
    ) -> Result<bool, ArchiveError> {
        let after = self.read(|machine| archive.after(group, machine.config()));
        let next_return = || {
            let has_room = *returns > 0 && !self.is_full();
            has_room.then(|| self.read(|machine| machine.store().next_return(after.is_none())))?
        };
        if let Some(work) = next_return() {
            *returns -= 1;
            match self.take_back(archive, group, work).await {
                Ok(()) => return Ok(true),
                // Replicas may help, and other segments should not have to wait for that.
                Err(error) if error.is_loss() => {
                    let (account, stream) = self.key();
                    tracing::warn!(account, stream, %error, "archived segment is missing or corrupt");
                }
                Err(error) => return Err(error),
            }
        }
        let Some(after) = after else {
            return Ok(false);
        };
        let after_ns = i64::try_from(after.as_nanos()).unwrap_or(i64::MAX);
        let before_ns = self.env.now_ns().saturating_sub(after_ns);
        let tag = self.env.random.draw();
        let work = self.read(|machine| {
            let compression = match machine.config().compression {
                jetstream::config::Compression::None => Compression::None,
                jetstream::config::Compression::S2 => Compression::S2,
            };
            machine.store().next_upload(compression, before_ns, tag)
        });
        match work {
            Some(work) => self.upload(archive, group, work).await,
            None => Ok(false),
        }
    }

    async fn upload(
        &self,
        archive: &Archive,
        group: u64,
        work: Upload,
    ) -> Result<bool, ArchiveError> {
        let seqs = work.seqs();
        let Some(work) = self.with_files(move || work.read()).await? else {
            // Reading finds out what is damaged, so that it is repaired first.
            for seq in seqs {
                self.message(seq).await.ok();
            }
            return Ok(false);
        };
        let object = work.object();
        archive.put(group, &object, work.content()).await?;
        let stored = archive.get(group, &object).await?;
        let Some(done) = self.with_files(move || work.confirm(&stored)).await? else {
            archive.delete(group, &object).await;
            return Err(ArchiveError::Damaged(object));
        };
        let is_taken = crate::blocking::write(&self.state)
            .machine
            .store_mut()
            .uploaded(done);
        if !is_taken {
            archive.delete(group, &object).await;
        }
        Ok(true)
    }

    async fn take_back(
        &self,
        archive: &Archive,
        group: u64,
        work: Download,
    ) -> Result<(), ArchiveError> {
        let object = work.object();
        let content = archive.get(group, &object).await?;
        if !work.is(&content) {
            return Err(ArchiveError::Damaged(object));
        }
        let done = self.with_files(move || work.restore(&content)).await?;
        crate::blocking::write(&self.state)
            .machine
            .store_mut()
            .returned(done)?;
        Ok(())
    }

    /// Takes everything back before the replica goes on, if it needs it.
    pub(crate) async fn come_home(&self) -> Result<(), ArchiveError> {
        let Some(archive) = self.env.archive.as_deref() else {
            return Ok(());
        };
        let group = self.assignment.read().group;
        if archive.is_homebound(group) {
            while let Some(work) = self.read(|machine| machine.store().next_return(true)) {
                self.take_back(archive, group, work).await?;
            }
        }
        Ok(())
    }

    /// Deletes those of this replica's objects that nothing refers to: uploads that a crash ended.
    /// They must have been listed before.
    pub(crate) async fn delete_strays(&self, stored: &[String]) -> Result<(), ArchiveError> {
        let archive = self.env.archive.as_deref().ok_or(ArchiveError::None)?;
        let _storing = self.archiving.storing.lock().await;
        let group = self.assignment.read().group;
        // Whatever is listed and needed is known by now, since nothing is being stored.
        let needed = self.read(|machine| machine.store().objects());
        for object in stored.iter().filter(|object| !needed.contains(*object)) {
            archive.delete(group, object).await;
        }
        Ok(())
    }

    /// Whether it is any use to ask for an object now.
    pub(crate) fn may_fetch(&self) -> bool {
        let rests = self.archiving.rests_until.lock();
        rests.is_none_or(|until| until <= Instant::now())
            && self.archiving.fetching.try_lock().is_ok()
    }

    /// Makes a message readable that is archived, if need be with other replicas' copies.
    pub(crate) async fn bring_back(&self, seq: u64) -> Result<(), ArchiveError> {
        let Err(error) = self.fetch(seq).await else {
            return Ok(());
        };
        let has_others = self.assignment.read().replicas.len() > 1;
        if !error.is_loss() || !has_others {
            return Err(error);
        }
        let (account, stream) = self.key();
        tracing::error!(account, stream, seq, %error, "archived segment is missing or corrupt; recovering it from other replicas");
        let lost = self.read(|machine| machine.store().object_lost(seq));
        if let Some(replica) = self.this() {
            task_cpu::spawn("jetstream", async move {
                crate::replica::repair::repair_all(&replica, lost).await
            });
        }
        match crate::replica::repair::repair(self, seq).await {
            true => Ok(()),
            false => Err(error),
        }
    }

    /// Brings the segment of a message back from the archive, unless it is here.
    async fn fetch(&self, seq: u64) -> Result<(), ArchiveError> {
        let archive = self.env.archive.as_deref().ok_or(ArchiveError::None)?;
        let _fetching = self.archiving.fetching.lock().await;
        let work = match self.message(seq).await {
            Err(messages::Error::Archived { .. }) => {
                self.read(|machine| machine.store().download(seq))
            }
            _ => None,
        };
        let Some(work) = work else { return Ok(()) };
        let group = self.assignment.read().group;
        let fetched = async {
            let content = archive.get(group, &work.object()).await?;
            if !work.is(&content) {
                return Err(ArchiveError::Damaged(work.object()));
            }
            let (object, size_bytes) = (work.object(), content.len() as u64);
            let copy = self.with_files(move || work.copy(&content)).await?;
            self.read(|machine| machine.store().keep_copy(copy))?;
            match self.message(seq).await {
                // Nobody should try that for ever.
                Err(messages::Error::Archived { .. }) => Err(ArchiveError::Damaged(object)),
                _ => Ok(size_bytes),
            }
        };
        let fetched = fetched.await;
        let rests_until = fetched.is_err().then(|| Instant::now() + REST);
        *self.archiving.rests_until.lock() = rests_until;
        archive.note_copy(self.this.clone(), seq, fetched?);
        Ok(())
    }

    /// Reads as `read` does, but waits for what has to come from the archive first.
    pub(crate) async fn read_archived<T>(
        &self,
        mut read: impl FnMut(&jetstream::StreamMachine) -> Result<T, messages::Error>,
    ) -> Result<T, ArchiveError> {
        for _ in 0..READS_MAX {
            match self.read_messages(&mut read).await {
                Err(messages::Error::Archived { seq }) => self.bring_back(seq).await?,
                outcome => return Ok(outcome?),
            }
        }
        Ok(self.read_messages(read).await?)
    }

    /// A message for another replica, which lost its own copy.
    pub(crate) async fn copy_for_replica(&self, seq: u64) -> Option<StoredMessage> {
        match self.message(seq).await {
            Err(messages::Error::Archived { .. }) => {
                self.fetch(seq).await.ok()?;
                self.message(seq).await.ok()?
            }
            found => found.ok()?,
        }
    }

    /// Works on the files of the store, which nobody deletes meanwhile.
    async fn with_files<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, messages::Error> + Send + 'static,
    ) -> Result<T, ArchiveError> {
        let _working = self.repacking.lock().await;
        if self.has_ended() {
            return Err(ArchiveError::Closed);
        }
        let work = move || work().map_err(MachineError::new);
        Ok(self.env.consensus.blocking(work).await?)
    }
}

impl crate::archive::CopyHolder for Replica {
    fn drop_copy(&self, seq: u64) {
        self.read(|machine| machine.store().drop_copy(seq));
    }
}

/// Where it is noted that a replica was deleted whose objects may still be there.
pub(crate) fn deleted_dir(env: &Env) -> PathBuf {
    env.options.store_dir.join("archived")
}

/// Notes durably that this server's replica of a group is being deleted, so that its objects are, too.
pub(crate) fn note_deletion(env: &Env, group: u64) {
    if env.archive.is_none() {
        return;
    }
    let dir = deleted_dir(env);
    let file = dir.join(format!("{group:016x}"));
    let noted = env.fs.create_dir_all(&dir);
    if let Err(error) = noted.and_then(|()| write_file_atomic(&*env.fs, &file, b"deleted")) {
        // No reason to keep the files: a full disk needs their room.
        tracing::warn!(group, %error, "cannot record stream deletion; its archived segments may be orphaned");
    }
}

/// Has a message brought back that somebody wants to read; it is asked for again until it is here.
pub fn request(replica: &Replica, seq: u64) {
    let Some(replica) = replica.this().filter(|replica| replica.may_fetch()) else {
        return;
    };
    task_cpu::spawn("jetstream", async move {
        if let Err(error) = replica.bring_back(seq).await {
            let (account, stream) = replica.key();
            tracing::warn!(account, stream, seq, %error, "cannot fetch segment from the archive");
        }
    });
}
