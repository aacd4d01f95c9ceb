//! A replica together with its leadership.

use std::sync::Arc;
use std::time::Duration;

use jetstream::consumer::{End, State};
use parking_lot::Mutex;

use super::Leadership;
use super::direct::Gets;
use super::remote_pulls::RemotePulls;
use super::updates::PendingUpdates;
use crate::replica::Replica;

/// Longest wait for the consumers' progress to commit. The next leader repeats the deliveries that were not committed.
const COMMIT_WAIT_MAX: Duration = Duration::from_millis(500);

/// A replica on this server, with the state that only its leader has.
pub struct LocalStream {
    pub replica: Arc<Replica>,
    pub(super) leadership: Mutex<Option<Arc<Leadership>>>,
    /// The group of the last staged replacement for which this replica has committed a freeze.
    frozen_for: Mutex<Option<u64>>,

    pub gets: Gets,
    pub remote_pulls: RemotePulls,
    /// A counter of the pulls and acks that are buffered for the next leader. Each holds a clone.
    pub buffered: Arc<()>,
    pub updates: PendingUpdates,
}

impl LocalStream {
    pub fn new(replica: Arc<Replica>) -> Arc<LocalStream> {
        Arc::new(LocalStream {
            gets: Gets::new(&replica),
            replica,
            leadership: Mutex::default(),
            frozen_for: Mutex::default(),
            remote_pulls: RemotePulls::default(),
            buffered: Arc::default(),
            updates: PendingUpdates::default(),
        })
    }

    /// Present while this replica leads.
    pub fn leadership(&self) -> Option<Arc<Leadership>> {
        self.leadership.lock().clone()
    }

    /// Whether the stream stays frozen for as long as the replacement with this group is staged.
    pub fn is_frozen_for(&self, group: u64) -> bool {
        *self.frozen_for.lock() == Some(group)
    }

    /// Whether this replica has never stored a message. With `frozen_for`, the stream must also be frozen for that
    /// replacement, so that the answer holds for all replicas and for as long as the replacement is staged.
    pub fn is_unwritten(&self, frozen_for: Option<u64>) -> bool {
        frozen_for.is_none_or(|group| self.is_frozen_for(group))
            && self.replica.read(|it| it.store().state().last_seq) == 0
    }

    pub fn set_frozen_for(&self, group: u64) {
        *self.frozen_for.lock() = Some(group);
    }

    /// Whether everything that this replica has received or proposed is complete.
    pub fn is_drained(&self) -> bool {
        self.leadership()
            .is_none_or(|leadership| leadership.inbox.is_empty())
            && self.replica.is_settled()
            && Arc::strong_count(&self.buffered) == 1
    }

    /// On a leader, waits until the replicated state has all deliveries and acks so far, or until the wait times out.
    pub async fn commit_progress(&self) {
        if let Some(leadership) = self.leadership() {
            let applied = leadership.progress_applied(&self.replica, State::steps);
            tokio::time::timeout(COMMIT_WAIT_MAX, applied).await.ok();
        }
    }

    /// Ends the leadership, and notifies the waiting clients of the reason.
    pub fn end_leadership(&self, why: End) {
        let Some(leadership) = self.leadership.lock().take() else {
            return;
        };
        self.replica.role.set_mailbox(None);
        leadership.is_over.send_replace(true);
        let mut out = Vec::new();
        crate::blocking::lock(&leadership.consumers).end(&self.replica, why, &mut out);
        let mut copying = std::mem::take(&mut *leadership.copying.lock());
        if why == End::ConsumerDeleted {
            copying.release_origins(&self.replica);
        }
        drop(copying);
        self.replica.send(&out);
    }
}
