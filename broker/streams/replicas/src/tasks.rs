//! The tasks that end when JetStream stops.

use consensus::BoxFuture;
use parking_lot::Mutex;
use smart_default::SmartDefault;
use tokio::task::JoinSet;

/// `None` once JetStream has stopped.
#[derive(SmartDefault)]
pub struct Tasks(#[default(Mutex::new(Some(JoinSet::new())))] Mutex<Option<JoinSet<()>>>);

impl Tasks {
    /// Spawns a task, or drops it if JetStream has stopped. A task that is being aborted may still try to spawn others.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_as("jetstream", task);
    }

    /// Spawns a task with its own label in the metrics of CPU time.
    pub fn spawn_as(&self, kind: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        // Boxed, so that the runtime's generic task code is compiled only once.
        let task: BoxFuture<'static, ()> = Box::pin(task);
        if let Some(tasks) = &mut *self.0.lock() {
            // Reap the finished tasks.
            while tasks.try_join_next().is_some() {}
            tasks.spawn(task_cpu::measure(kind, task));
        }
    }

    /// Refuses new tasks, and returns those that are running.
    pub fn close(&self) -> JoinSet<()> {
        self.0.lock().take().unwrap_or_default()
    }
}
