//! The queue of logins that compare a password hash, which takes tens of milliseconds by design. No other login waits in it.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// User names are hashed onto this many lanes, which are served in turn. So a fleet with an outdated password delays
/// few other users.
const LANES: usize = 64;
/// New logins that may wait in one lane, and for how long.
const WAITING_MAX: usize = 4096;
const WAIT_MAX: Duration = Duration::from_secs(30);

pub(super) struct HashQueue {
    cores: Arc<Semaphore>,
    lanes: Vec<Lane>,
    hasher: RandomState,
}

struct Lane {
    queue_slots: Semaphore,
    running: Arc<Semaphore>,
}

/// Held while a hash is computed.
pub(super) type Permit = [OwnedSemaphorePermit; 2];

impl HashQueue {
    pub(super) fn new(cores: usize) -> HashQueue {
        let lane = |_| Lane {
            queue_slots: Semaphore::new(WAITING_MAX),
            running: Arc::new(Semaphore::new(cores)),
        };
        HashQueue {
            cores: Arc::new(Semaphore::new(cores)),
            lanes: (0..LANES).map(lane).collect(),
            hasher: RandomState::new(),
        }
    }

    /// `None` if the queue is too long. A connection that reauthenticates after a reload waits without a limit.
    pub(super) async fn acquire(&self, user: &str, is_new: bool) -> Option<Permit> {
        let lane = &self.lanes[self.hasher.hash_one(user) as usize % LANES];
        let permit = async {
            let of_lane = lane.running.clone().acquire_owned().await.ok()?;
            Some([of_lane, self.cores.clone().acquire_owned().await.ok()?])
        };
        if !is_new {
            return permit.await;
        }
        let _slot = lane.queue_slots.try_acquire().ok()?;
        tokio::time::timeout(WAIT_MAX, permit).await.ok()?
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn a_flood_of_one_user_is_bounded_and_lets_another_pass() {
        let queue = HashQueue::new(1);
        let lane = |name: &str| queue.hasher.hash_one(name) as usize % LANES;
        let mut names = (0..).map(|number| format!("user{number}"));
        let other = names.find(|name| lane(name) != lane("fleet")).unwrap();
        let running = queue.acquire("fleet", true).await;
        let mut flood: Vec<_> = (0..WAITING_MAX)
            .map(|_| Box::pin(queue.acquire("fleet", true)))
            .collect();
        for login in &mut flood {
            assert!(poll!(login).is_pending());
        }
        assert!(queue.acquire("fleet", true).await.is_none());
        let mut next = Box::pin(queue.acquire(&other, true));
        assert!(poll!(&mut next).is_pending());
        drop(running);
        assert!(next.await.is_some());
    }
}
