//! Runs the opening, closing and deletion of replicas in parallel, with at most one operation for each stream.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::BoxFuture;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use replicas::blocking;
use replicas::meta::{MetaEvent, StreamKey};
use replicas::tasks::Tasks;
use tokio::sync::{Semaphore, oneshot};

/// Disk-bound operations that run at the same time. Each may occupy a thread.
const RUNNING_MAX: usize = 64;
/// The lower bound of the limit on concurrent creations.
const CREATIONS_MIN: usize = 2;

/// The resource that an operation mostly waits for.
#[derive(Clone, Copy)]
pub(super) enum Bound {
    Disk,
    /// Creating a stream, which neither reads nor syncs. The limit leaves cores to other clients during a flood of
    /// creations.
    Cpu,
}

pub(super) struct Operations {
    tasks: Arc<Tasks>,
    /// The streams with an operation, and the events whose responses wait for it, oldest first.
    busy: BTreeMap<StreamKey, Vec<MetaEvent>>,
    endings: FuturesUnordered<BoxFuture<'static, StreamKey>>,
    /// Indexed by [`Bound`].
    slots: [Arc<Semaphore>; 2],
}

impl Operations {
    pub(super) fn new(tasks: Arc<Tasks>) -> Self {
        let workers = tokio::runtime::Handle::current().metrics().num_workers();
        Operations {
            tasks,
            busy: BTreeMap::new(),
            endings: FuturesUnordered::new(),
            slots: [RUNNING_MAX, CREATIONS_MIN.max(workers / 2)]
                .map(|count| Arc::new(Semaphore::new(count))),
        }
    }

    /// The stream must not be busy. `on_failure` is called if the operation panics, or JetStream stops first.
    pub(super) fn start(
        &mut self,
        key: StreamKey,
        bound: Bound,
        operation: BoxFuture<'static, ()>,
        on_failure: impl FnOnce(&StreamKey) + Send + 'static,
    ) {
        let (slots, (done, ended)) = (self.slots[bound as usize].clone(), oneshot::channel());
        self.busy.insert(key.clone(), Vec::new());
        self.tasks.spawn(async move {
            let _slot = slots.acquire().await;
            blocking::off_worker(operation).await;
            done.send(()).ok();
        });
        self.endings.push(Box::pin(async move {
            if ended.await.is_err() {
                on_failure(&key);
            }
            key
        }));
    }

    pub(super) fn is_idle(&self) -> bool {
        self.busy.is_empty()
    }

    pub(super) fn is_busy(&self, key: &StreamKey) -> bool {
        self.busy.contains_key(key)
    }

    /// The events that wait for a stream's operation; `None` if it has none.
    pub(super) fn waiting(&mut self, key: &StreamKey) -> Option<&mut Vec<MetaEvent>> {
        self.busy.get_mut(key)
    }

    /// The next stream whose operation ends, with the events that waited. `None` if idle. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<(StreamKey, Vec<MetaEvent>)> {
        self.busy.remove_entry(&self.endings.next().await?)
    }
}
