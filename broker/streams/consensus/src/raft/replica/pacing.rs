//! Replaces openraft's timers while a group has a stable leader.
//!
//! The server's pacer sends a leader's heartbeats, and a follower's election timer runs only once its leader has fallen
//! silent.

use super::*;

impl Replica {
    /// Called once in each heartbeat interval. An idle leader returns its heartbeat and its followers instead of sending.
    pub(crate) fn beat(&self) -> Option<(IdleGroup, Vec<NodeId>)> {
        if self.stop.is_raised() {
            return None;
        }
        if self.options.wal.is_full() {
            self.disk_full.notify_waiters();
        }
        let state = self.raft.server_metrics().borrow_watched().state;
        let is_led = self.is_led.swap(false, Ordering::Relaxed);
        if state != ServerState::Leader {
            // openraft knows nothing of coalesced heartbeats, and would campaign as soon as its timer runs.
            let timing = &self.options.timing;
            let timeout = timing.election_max() + Duration::from_millis(timing.election_min_ms);
            let is_led = is_led || self.confirmed_at().is_some_and(|at| at.elapsed() < timeout);
            self.set_election_timer(!(is_led && state == ServerState::Follower));
            return None;
        }
        self.set_election_timer(false);
        self.unblock_purge();
        let followers = self.followers();
        if followers.is_empty() || self.withholds_heartbeats() {
            return None;
        }
        let idle = self.as_idle();
        if idle.is_none() {
            self.send_heartbeats();
        }
        Some((idle?, followers))
    }

    /// A purge waits for the pending attempts to send its entries, so this ends the pauses before them.
    pub(super) fn unblock_purge(&self) {
        if self.log.first_index() < self.purge_before.load(Ordering::Relaxed) {
            tokio::task::unconstrained(self.raft.trigger().reset_backoff([])).now_or_never();
        }
    }

    fn followers(&self) -> Vec<NodeId> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.membership_config.membership().nodes();
        nodes
            .map(|(node, ())| *node)
            .filter(|node| *node != self.options.node)
            .collect()
    }

    pub(crate) fn send_heartbeats(&self) {
        if !self.withholds_heartbeats() {
            // This fails only if the group stops or hangs.
            tokio::task::unconstrained(self.raft.trigger().heartbeat()).now_or_never();
        }
    }

    /// Whether to withhold heartbeats. In a partial partition, the heartbeats of a leader without a quorum would stop
    /// the replicas that have one from electing. Such a leader alternates between silence and probing, each for the
    /// longest election timeout.
    pub(super) fn withholds_heartbeats(&self) -> bool {
        let lease = self.options.timing.election_max();
        let heard = self.quorum_acked_at().max(self.confirmed_at());
        let silence = heard.unwrap_or_else(|| self.contact().since).elapsed();
        silence.checked_sub(lease).is_some_and(|lost| {
            (lost.as_nanos() / (2 * lease).as_nanos()).is_multiple_of(2)
                && !self.is_quorum(|_| false)
        })
    }

    /// After a start, the election timeout must not bypass the bound on simultaneous elections.
    pub(super) fn set_election_timer(&self, is_needed: bool) {
        let is_on = is_needed && !self.is_waking.load(Ordering::Relaxed) && self.is_eligible();
        let config = self.raft.runtime_config();
        // Setting it wakes the group's task, even if nothing changes.
        if config.is_elect_enabled() != is_on {
            config.elect(is_on);
        }
    }

    /// Restarts the election timer, because an election has begun and may need a retry before the leader's silence is
    /// noticed.
    pub(super) fn resume_election_timer(&self) {
        self.is_led.store(false, Ordering::Relaxed);
        self.set_election_timer(true);
    }
}
