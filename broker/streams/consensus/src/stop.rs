//! Stops one group, in order or after a failure, without affecting the others.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::FutureExt;
use task_cpu::chain;
use tokio::sync::watch;

use crate::{GroupId, Machine, MachineError, PendingApply};

/// A group's stop flag, which is raised once. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Stop(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    group: GroupId,
    is_raised: watch::Sender<bool>,
    failure: OnceLock<String>,
}

impl Stop {
    pub(crate) fn new(group: GroupId) -> Self {
        Self(Arc::new(Shared {
            group,
            is_raised: watch::Sender::new(false),
            failure: OnceLock::new(),
        }))
    }

    pub(crate) fn raise(&self) {
        self.0.is_raised.send_replace(true);
    }

    /// Takes the replica out of service. The first reason is kept.
    pub(crate) fn fail(&self, reason: &str) {
        if self.0.failure.set(reason.to_owned()).is_ok() {
            tracing::error!(group = %self.0.group, reason, "Raft group stopped");
        }
        self.raise();
    }

    pub(crate) fn failure(&self) -> Option<&str> {
        self.0.failure.get().map(String::as_str)
    }

    pub(crate) fn is_raised(&self) -> bool {
        *self.0.is_raised.borrow()
    }

    /// Returns when the flag is raised.
    pub(crate) async fn stopped(&self) {
        let mut watch = self.0.is_raised.subscribe();
        // The sender lives as long as `self`, so the only way out is the flag.
        let _ = watch.wait_for(|raised| *raised).await;
    }

    /// Calls into the state machine. A panic fails the group. After any failure the call is refused, so that a
    /// half-applied state never reaches a checkpoint or a snapshot.
    pub(crate) fn guard<T>(&self, call: impl FnOnce() -> T) -> Result<T, MachineError> {
        match self.failure() {
            Some(reason) => Err(MachineError::new(reason)),
            None => self.contain(call),
        }
    }

    /// Like [`Stop::guard`], but also runs after a failure.
    pub(crate) fn contain<T>(&self, call: impl FnOnce() -> T) -> Result<T, MachineError> {
        catch_unwind(AssertUnwindSafe(call)).map_err(|panic| self.panicked(&*panic))
    }

    /// Runs a future of the group. A panic fails the group.
    pub(crate) async fn contain_task<T>(
        &self,
        task: impl Future<Output = T>,
    ) -> Result<T, MachineError> {
        let outcome = AssertUnwindSafe(task).catch_unwind().await;
        outcome.map_err(|panic| self.panicked(&*panic))
    }

    /// Applies a run of commands, as [`Stop::guard`] would. A wait for the disk ends with an error when the group stops.
    pub(crate) async fn apply(
        &self,
        machine: &dyn Machine,
        commands: &mut Vec<(u64, Bytes)>,
    ) -> Result<(), MachineError> {
        chain::before_work(commands.iter().map(|(_, command)| command.len()).sum());
        match self.guard(|| machine.apply_batch(commands))? {
            Some(pending) => self.finish_apply(pending).await,
            None => Ok(()),
        }
    }

    pub(crate) async fn finish_apply(&self, pending: PendingApply) -> Result<(), MachineError> {
        let unless_stopped = async {
            tokio::select! {
                biased;
                applied = self.contain_task(pending) => applied,
                () = self.stopped() => Err(MachineError::new("the group has stopped")),
            }
        };
        // Boxed because this path is rare, and should not enlarge every group's task.
        Box::pin(unless_stopped).await
    }

    /// Spawns a task of the group. A panic fails the group.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let (stop, task) = (self.clone(), Box::pin(task));
        task_cpu::spawn_chained("raft", async move { stop.contain_task(task).await.ok() });
    }

    fn panicked(&self, panic: &(dyn Any + Send)) -> MachineError {
        let message = match panic.downcast_ref::<String>() {
            Some(message) => message.as_str(),
            None => panic.downcast_ref::<&str>().unwrap_or(&"no message"),
        };
        let reason = format!("panic: {message}");
        self.fail(&reason);
        MachineError::new(reason)
    }
}
