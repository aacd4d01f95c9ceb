//! The lease that a follower grants its leader (leader stickiness).
//!
//! A leader acts as the only one for [`Timing::lease_ms`](crate::Timing::lease_ms) after it sent a request
//! that a quorum answered. Before a follower takes part in an early election, it therefore stops
//! answering its leader and waits for the lease to expire.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

#[derive(Default)]
pub(crate) struct FollowerLease {
    state: Mutex<State>,
    released: Notify,
}

#[derive(Default)]
struct State {
    /// When a leader was last answered, which renewed its lease.
    granted_at: Option<Instant>,
    /// Leaders up to this term are refused until this time.
    refused: Option<(u64, Instant)>,
    /// The latest term whose leader gave up its lease to transfer the leadership.
    released: u64,
}

impl FollowerLease {
    /// Assumes that a lease was granted just before the server restarted.
    pub(crate) fn restored() -> Self {
        let granted = FollowerLease::default();
        granted.state.lock().granted_at = Some(Instant::now());
        granted
    }

    /// Renews the lease of the leader of `term`, if it `claims` one. Returns false if that leader must not get a
    /// response.
    pub(crate) fn grant(&self, term: u64, claims: bool) -> bool {
        let now = Instant::now();
        let mut state = self.state.lock();
        if let Some((refused, until)) = state.refused
            && term <= refused
            && now < until
        {
            return false;
        }
        if claims && term > state.released {
            state.granted_at = Some(now);
        }
        true
    }

    /// Records that the leader of `term` gave up its lease to transfer the leadership.
    pub(crate) fn release(&self, term: u64) {
        let mut state = self.state.lock();
        state.released = state.released.max(term);
        drop(state);
        self.released.notify_waiters();
    }

    /// Stops answering leaders up to `term`, and waits for the lease that this follower granted to expire.
    /// They are answered again after twice the `lease`, in case the election fails.
    pub(crate) async fn expire(&self, term: u64, lease: Duration) {
        let released = self.released.notified();
        tokio::pin!(released);
        released.as_mut().enable();
        let now = Instant::now();
        let end = {
            let mut state = self.state.lock();
            if term <= state.released {
                return;
            }
            state.refused = Some((term, now + 2 * lease));
            state
                .granted_at
                .map_or(now, |granted_at| granted_at + lease)
        };
        if end <= now {
            return;
        }
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(end) => {}
            () = released => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_millis(900);

    #[tokio::test(start_paused = true)]
    async fn a_follower_waits_for_the_lease_to_expire() {
        let granted = FollowerLease::default();
        let begun = Instant::now();
        assert!(granted.grant(3, false));
        granted.expire(3, LEASE).await;
        assert_eq!(begun.elapsed(), Duration::ZERO, "there was none");

        let granted = FollowerLease::default();
        assert!(granted.grant(3, true));
        tokio::time::sleep(LEASE / 3).await;
        let expiring = granted.expire(3, LEASE);
        let appending = async {
            assert!(!granted.grant(3, true), "it would have a lease again");
            assert!(granted.grant(4, true), "that is the next one");
        };
        tokio::join!(expiring, appending);
        assert!(begun.elapsed() >= LEASE);
        tokio::time::sleep(2 * LEASE).await;
        assert!(granted.grant(3, true), "nobody was elected");
    }

    #[tokio::test(start_paused = true)]
    async fn a_leadership_transfer_releases_the_lease_at_once() {
        let granted = FollowerLease::default();
        let begun = Instant::now();
        assert!(granted.grant(3, true));
        tokio::join!(granted.expire(3, LEASE), async {
            granted.release(3);
        });
        granted.expire(3, LEASE).await;
        assert_eq!(begun.elapsed(), Duration::ZERO);
    }
}
