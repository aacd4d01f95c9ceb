//! Stream updates that the meta group has committed, and that wait for the stream's log.
//!
//! Every replica keeps them, so that a new leader responds if the former one did not get that far.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::meta::ReplyTo;

/// The maximum number of pending updates. Further ones take effect without a response.
const PENDING_MAX: usize = 1024;
/// An update gets no response after this long, because its client has timed out.
const PENDING_AGE_MAX: Duration = Duration::from_secs(10);

pub struct Update {
    committed: Instant,
    /// `None` if the cluster made the update without a client's request.
    pub reply: Option<ReplyTo>,
}

#[derive(Default)]
pub struct PendingUpdates(Mutex<VecDeque<Update>>);

impl PendingUpdates {
    pub fn push(&self, reply: Option<ReplyTo>) {
        self.expire();
        let mut pending = self.0.lock();
        if pending.len() < PENDING_MAX {
            let committed = Instant::now();
            pending.push_back(Update { committed, reply });
        }
    }

    pub fn take(&self) -> VecDeque<Update> {
        self.expire();
        std::mem::take(&mut *self.0.lock())
    }

    /// Puts back what [`Self::take`] returned.
    pub fn restore(&self, mut updates: VecDeque<Update>) {
        let mut pending = self.0.lock();
        updates.append(&mut pending);
        updates.truncate(PENDING_MAX);
        *pending = updates;
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub fn expire(&self) {
        let is_expired = |update: &mut Update| update.committed.elapsed() > PENDING_AGE_MAX;
        let mut pending = self.0.lock();
        while pending.pop_front_if(is_expired).is_some() {}
    }
}
