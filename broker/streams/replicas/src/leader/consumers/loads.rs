//! Consumers that wait for the disk, while the stream and its other consumers continue.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use messages::{ColdRead, Loaded};
use parking_lot::Mutex;
use smart_default::SmartDefault;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Consumers, Queue};
use crate::replica::Replica;

/// The maximum number of one stream's consumers that wait for a disk read or hold its result at the same time.
const LOADS_MAX: usize = 64;

#[derive(SmartDefault)]
pub(super) struct Loads {
    #[default(Arc::new(Semaphore::new(LOADS_MAX)))]
    slots: Arc<Semaphore>,
    running: BTreeSet<u32>,
    /// Consumers that wait for a free slot for their disk read.
    deferred: Queue,
    /// Consumers that wait for a download from the archive. They take no slot.
    pub(super) archived: Queue,
    finished: Arc<Mutex<Vec<(u32, Load)>>>,
}

/// The result of a disk read for a consumer.
pub(super) struct Load {
    /// The loaded data; `None` after a timeout, in which case the consumer requests the read again.
    _loaded: Option<Loaded>,
    _slot: OwnedSemaphorePermit,
}

impl Loads {
    pub(super) fn is_contended(&self) -> bool {
        !self.deferred.order.is_empty()
    }

    /// Whether a deferred consumer could have a slot.
    pub(super) fn can_resume(&self) -> bool {
        self.is_contended() && self.slots.available_permits() > 0
    }
}

impl Consumers {
    /// Starts a disk read for a consumer, which runs again when the read has finished.
    pub(super) fn begin_load(
        &mut self,
        replica: &Arc<Replica>,
        id: u32,
        read: ColdRead,
        had_turn: bool,
    ) {
        let loads = &mut self.loads;
        if loads.running.contains(&id) {
            return;
        }
        let yields = had_turn && loads.is_contended();
        let slot = loads.slots.clone().try_acquire_owned().ok();
        let Some(_slot) = slot.filter(|_| !yields) else {
            return loads.deferred.push(id);
        };
        loads.running.insert(id);
        let (replica, finished) = (replica.clone(), loads.finished.clone());
        let wake = self.mailbox.wake.clone();
        tokio::spawn(async move {
            let _loaded = replica.load(read).await.ok();
            finished.lock().push((id, Load { _loaded, _slot }));
            wake.notify_one();
        });
    }

    /// Wakes the consumers whose load has finished, and those that can begin one now.
    pub(super) fn finish_loads(&mut self) {
        for (id, load) in std::mem::take(&mut *self.loads.finished.lock()) {
            self.loads.running.remove(&id);
            if let Some((_, consumer)) = self.all.get_mut(id) {
                consumer.load = Some(load);
                self.ready.push(id);
            }
        }
        if self.mailbox.has_download.swap(false, Ordering::AcqRel) {
            while let Some(id) = self.loads.archived.pop() {
                self.ready.push(id);
            }
        }
        let free = self.loads.slots.available_permits();
        for id in std::iter::from_fn(|| self.loads.deferred.pop()).take(free) {
            self.ready.push(id);
        }
    }
}
