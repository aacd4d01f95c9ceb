//! Access to a replica's files, and how they are closed and deleted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use consensus::{GroupId, MachineError};
use parking_lot::Mutex;

use super::directory::Directory;
use super::{Replica, snapshot};
use crate::archive::Folder;
use crate::blocking;
use crate::env::StorageEnv;
use crate::meta::Assignment;

pub struct Files {
    pub(super) directory: Directory,
    /// The part of a snapshot that has been received.
    pub(super) staging: Mutex<snapshot::Staging>,
    /// The size of the machine's state in the last checkpoint.
    pub(super) checkpoint_bytes: AtomicU64,
    /// Held while a segment is rewritten. No other task deletes or opens the files meanwhile.
    repacking: Arc<tokio::sync::Mutex<()>>,
    /// Held while applied messages are written.
    pub(super) writing: Mutex<()>,
    /// Whether a background write is running, or waits for its thread.
    pub(super) is_write_requested: AtomicBool,
    /// Held while corrupt messages are fetched from other replicas.
    pub(super) repairing: tokio::sync::Mutex<()>,
}

impl Files {
    pub(super) fn new(directory: Directory) -> Files {
        Files {
            directory,
            staging: Mutex::default(),
            checkpoint_bytes: AtomicU64::new(0),
            repacking: Arc::default(),
            writing: Mutex::default(),
            is_write_requested: AtomicBool::new(false),
            repairing: tokio::sync::Mutex::default(),
        }
    }
}

impl Replica {
    /// The bytes that every checkpoint writes, however little has changed.
    pub fn checkpoint_bytes(&self) -> u64 {
        self.files.checkpoint_bytes.load(Ordering::Relaxed)
    }

    /// Waits for a segment that is being rewritten. No other is rewritten until the guard is dropped.
    pub async fn pause_repacking(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.files.repacking.lock().await
    }

    /// Runs work on the store's files as a [disk request](crate::disk::Disk::request). The work owns the `repacking`
    /// lock, so the files are neither deleted nor reopened before it ends, even after a timeout. `None` if the replica
    /// has ended.
    pub(super) async fn with_files<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Replica) -> Result<T, messages::Error> + Send + 'static,
    ) -> Result<Option<T>, MachineError> {
        let in_turn = async {
            let turn = self.files.repacking.clone().lock_owned().await;
            let Some(replica) = self.this().filter(|it| !it.has_ended()) else {
                return Ok(None);
            };
            let work = move || {
                let _turn = turn;
                work(&replica).map(Some).map_err(MachineError::new)
            };
            self.env.consensus.blocking(work).await
        };
        let request = self.env.disk.request(in_turn).await;
        request.map_err(MachineError::passing)?
    }

    /// Ends the replica, and waits for the writes that could otherwise reach the files of its successor.
    async fn release_files(&self) {
        self.end();
        drop(self.files.repacking.lock().await);
        if self.files.writing.try_lock().is_none()
            && let Some(replica) = self.this()
        {
            blocking::spawn(move || drop(replica.files.writing.lock())).await;
        }
    }

    /// Stops the replica at once and permanently, and keeps its files.
    pub async fn close(&self) {
        self.release_files().await;
        if let Some(group) = self.group() {
            group.halt().await;
        }
    }

    /// Stops and deletes this replica. `stream_remains` if the stream continues elsewhere in the cluster.
    pub async fn remove(&self, stream_remains: bool) {
        self.release_files().await;
        let bytes = self.read(|machine| self.charged_bytes(machine));
        self.admission.count_stored(bytes, 0, self.is_leader());
        if let Some(group) = self.group() {
            group.halt().await;
            Self::discard_log(&self.storage, group.id(), stream_remains).ok();
        }
        let assignment = self.assignment.read().clone();
        if let Err(error) = Self::discard(&self.storage, &assignment).await {
            let (account, stream) = self.key();
            tracing::warn!(account, stream, %error, "cannot delete all stream files");
        }
    }

    /// Deletes the log of a replica that is not open. A stream that remains may move back, so a tombstone is kept for it.
    pub fn discard_log(
        env: &StorageEnv,
        group: GroupId,
        stream_remains: bool,
    ) -> Result<(), consensus::OpenError> {
        match stream_remains {
            true => env.consensus.retire(group),
            false => env.consensus.remove(group),
        }
    }

    /// Deletes the files of a replica that is not open.
    pub async fn discard(
        env: &Arc<StorageEnv>,
        assignment: &Assignment,
    ) -> Result<(), MachineError> {
        Self::discard_group(env, assignment.group_id()).await
    }

    /// Discards the files of a stream that may no longer exist.
    pub async fn discard_group(env: &Arc<StorageEnv>, group: GroupId) -> Result<(), MachineError> {
        let files = env.clone();
        // Delete on a blocking thread, because a large stream has thousands of files.
        let delete = move || {
            files.wal.store_erasures(group);
            let directory = Directory::new(&files.options.store_dir, group);
            directory.delete(&*files.fs).map_err(MachineError::new)
        };
        let deleted = env.consensus.blocking(delete).await;
        if let Some(archive) = &env.archive {
            archive.check_later(Folder::own(env.node(), group.0));
        }
        deleted
    }
}
