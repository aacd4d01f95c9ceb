//! Snapshot transfers to one peer take turns, which bounds the chunks and installs that both servers hold at a time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout};

use crate::NodeId;

/// After this time a transfer queues again, so that no large stream holds up the small ones.
const TURN: Duration = Duration::from_secs(2);
/// A transfer that has begun sends a chunk at least this often, so that its receiver keeps what it has.
const PAUSE_MAX: Duration = Duration::from_secs(120);

/// The turns of all groups of a server.
pub(crate) struct Turns {
    per_peer: usize,
    peers: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
}

/// One transfer's place among those to its peer.
pub(super) struct Turn {
    slots: Arc<Semaphore>,
    slot: Option<OwnedSemaphorePermit>,
    until: Instant,
}

impl Turns {
    pub(crate) fn new(per_peer: usize) -> Self {
        Self {
            per_peer: per_peer.max(1),
            peers: Mutex::default(),
        }
    }

    /// Waits for a transfer's first turn.
    pub(super) async fn take(&self, to: NodeId) -> Turn {
        let new = || Arc::new(Semaphore::new(self.per_peer));
        let slots = self.peers.lock().entry(to).or_insert_with(new).clone();
        let slot = slots.clone().acquire_owned().await.ok();
        Turn {
            slots,
            slot,
            until: Instant::now() + TURN,
        }
    }
}

impl Turn {
    pub(super) fn is_over(&self) -> bool {
        self.slot.is_none() || Instant::now() >= self.until
    }

    pub(super) fn end(&mut self) {
        self.slot = None;
    }

    /// Waits for the next turn.
    pub(super) async fn renew(&mut self) {
        self.end();
        let slot = timeout(PAUSE_MAX, self.slots.clone().acquire_owned()).await;
        self.slot = slot.ok().and_then(Result::ok);
        self.until = Instant::now() + TURN;
    }

    /// Awaits work that may outlast a turn, such as an install.
    pub(super) async fn finish_with<T>(self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        tokio::select! {
            biased;
            done = &mut work => return done,
            () = sleep_until(Instant::now() + TURN) => {}
        }
        drop(self);
        work.await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn transfers_to_one_peer_alternate_and_do_not_delay_another() {
        let turns = Turns::new(1);
        let mut first = turns.take(NodeId(1)).await;
        assert!(turns.take(NodeId(2)).now_or_never().is_some());
        let mut second = Box::pin(turns.take(NodeId(1)));
        assert!(second.as_mut().now_or_never().is_none() && !first.is_over());
        tokio::time::advance(TURN).await;
        assert!(first.is_over());
        let mut renewed = Box::pin(first.renew());
        assert!(renewed.as_mut().now_or_never().is_none());
        let mut install = Box::pin(second.await.finish_with(std::future::pending::<()>()));
        assert!(install.as_mut().now_or_never().is_none());
        assert!(renewed.as_mut().now_or_never().is_none());
        tokio::select! {
            biased;
            () = install => unreachable!(),
            () = renewed => {}
        }
        assert!(!first.is_over());
    }
}
