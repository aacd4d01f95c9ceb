//! Replaces openraft's ticks while a group has a stable leader.
//!
//! openraft wakes each replica five times per heartbeat, at a random phase, which would be most of what an idle group
//! costs. Here a leader is woken once to send its heartbeats, together with many others so that they share a write.
//! A follower has ticks only after an interval without a leader's request, which is before any election timeout.

use super::*;

/// The groups are spread over this many moments of the interval, which keeps each burst short.
const PHASES: u32 = 8;

impl Replica {
    /// Runs until the replica stops. `epoch` is the same for all groups of a server.
    pub(crate) async fn pace(self: Arc<Self>, epoch: Instant) {
        let period = Duration::from_millis(self.options.timing.heartbeat_ms);
        let phase = period * (self.group.0 as u32 % PHASES) / PHASES;
        let beats = async {
            loop {
                let now = Instant::now();
                let passed_ns = (now - epoch + phase).as_nanos() % period.as_nanos();
                tokio::time::sleep_until(now + period - Duration::from_nanos(passed_ns as u64))
                    .await;
                self.beat().await;
            }
        };
        tokio::select! {
            biased;
            () = self.stop.stopped() => {}
            () = beats => {}
        }
    }

    async fn beat(&self) {
        let (state, members) = {
            let metrics = self.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            (
                metrics.state,
                metrics.membership_config.membership().nodes().count(),
            )
        };
        let is_led = self.is_led.swap(false, Ordering::Relaxed);
        let is_stable = state == ServerState::Leader || is_led && state == ServerState::Follower;
        self.raft.runtime_config().tick(!is_stable);
        if state == ServerState::Leader && members > 1 {
            // An error means that the group stops, which is noticed elsewhere.
            self.raft.trigger().heartbeat().await.ok();
        }
    }

    /// An election has begun, and may have to be repeated before the leader's silence shows.
    pub(super) fn resume_ticks(&self) {
        self.is_led.store(false, Ordering::Relaxed);
        self.raft.runtime_config().tick(true);
    }
}
