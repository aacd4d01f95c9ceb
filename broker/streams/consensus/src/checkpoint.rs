//! Writes a group's checkpoints while commands are being applied. Applying pauses only while the state is captured.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::stop::Stop;
use crate::{Blocking, Machine, MachineError, WriteCheckpoint, blocking};

/// With [`Blocking::Inline`], this delay simulates a write on another thread, so that commands are applied meanwhile.
const INLINE_WRITE_DELAY: Duration = Duration::from_millis(2);

/// Runs the phases of a group's checkpoints. Clones share the locks.
#[derive(Clone)]
pub(crate) struct Checkpointer {
    machine: Weak<dyn Machine>,
    blocking: Blocking,
    stop: Stop,
    /// Held through all phases, so that a capture never blocks the apply task while it waits for another checkpoint.
    turn: Arc<Mutex<()>>,
    /// Held while the machine's files are written. The job owns the guard, because it outlives a cancelled caller.
    files: Arc<Mutex<()>>,
}

/// A guard that blocks other checkpoints, snapshot installs and the group's shutdown.
pub(crate) type FilesGuard = OwnedMutexGuard<()>;

/// A checkpoint that is not written yet.
pub(crate) struct Captured {
    write: WriteCheckpoint,
    files: FilesGuard,
}

impl Checkpointer {
    pub(crate) fn new(machine: &Arc<dyn Machine>, blocking: Blocking, stop: Stop) -> Self {
        Self {
            machine: Arc::downgrade(machine),
            blocking,
            stop,
            turn: Arc::default(),
            files: Arc::default(),
        }
    }

    /// The first phase of a checkpoint. Hold the returned guard until the last phase has ended.
    pub(crate) async fn prepare(&self) -> Result<OwnedMutexGuard<()>, MachineError> {
        let turn = self.turn.clone().lock_owned().await;
        let (files, machine) = (self.lock_files().await, self.machine()?);
        self.run(files, move || {
            machine.prepare_checkpoint();
            Ok(())
        })
        .await?;
        Ok(turn)
    }

    /// The second phase, which captures the state. It runs on the apply task.
    pub(crate) async fn capture(&self, seal: Bytes) -> Result<Captured, MachineError> {
        let (files, machine) = (self.lock_files().await, self.machine()?);
        let (write, files) = self
            .run(files, move || machine.capture_checkpoint(seal))
            .await?;
        Ok(Captured { write, files })
    }

    /// The last phase, which writes the captured state to disk.
    pub(crate) async fn write(&self, captured: Captured) -> Result<FilesGuard, MachineError> {
        if !matches!(self.blocking, Blocking::Threads) {
            tokio::select! {
                biased;
                () = self.stop.stopped() => {}
                () = tokio::time::sleep(INLINE_WRITE_DELAY) => {}
            }
        }
        Ok(self.run(captured.files, captured.write).await?.1)
    }

    /// Waits for the running phase. None begins once the group has stopped.
    pub(crate) async fn lock_files(&self) -> FilesGuard {
        self.files.clone().lock_owned().await
    }

    fn machine(&self) -> Result<Arc<dyn Machine>, MachineError> {
        self.machine.upgrade().ok_or_else(stopped)
    }

    async fn run<T: Send + 'static>(
        &self,
        files: FilesGuard,
        phase: impl FnOnce() -> Result<T, MachineError> + Send + 'static,
    ) -> Result<(T, FilesGuard), MachineError> {
        if self.stop.is_raised() {
            return Err(stopped());
        }
        blocking::run_guarded(self.blocking, &self.stop, move || Ok((phase()?, files))).await
    }
}

fn stopped() -> MachineError {
    MachineError::new("the group has stopped")
}
