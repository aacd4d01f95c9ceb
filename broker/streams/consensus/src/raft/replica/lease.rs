//! Leader leases, and how followers respect them when they vote.

use openraft::async_runtime::WatchSender;
use openraft::errors::RaftError;
use openraft::raft::{VoteRequest, VoteResponse};

use super::*;
use crate::Lease;

impl Replica {
    pub(crate) fn lease(&self) -> Lease {
        let Role::Leader { term } = self.role() else {
            return Lease::Over;
        };
        if self.handed_over.load(Ordering::Acquire) >= term {
            return Lease::Over;
        }
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader || metrics.vote.leader_id.term != term {
            return Lease::Over;
        }
        let mut voters = metrics.membership_config.membership().voter_ids();
        if voters.all(|voter| voter == self.options.node) {
            return Lease::Endless;
        }
        let has_claimed = self.lease_claim.claim();
        let acked = quorum_acked_at(&metrics);
        let confirmed = *self.confirmed.lock();
        let confirmed = confirmed.and_then(|(of, at)| (of == term).then_some(at));
        match acked.max(confirmed).filter(has_claimed) {
            Some(sent) => Lease::Until(sent + self.options.timing.lease()),
            None => Lease::Over,
        }
    }

    pub(super) fn quorum_acked_at(&self) -> Option<Instant> {
        quorum_acked_at(&self.raft.metrics().borrow_watched())
    }

    /// Renews the lease by confirming the leadership with a quorum.
    pub(crate) async fn renew_lease(&self) -> bool {
        let _ = self.lease_claim.claim();
        let (role, asked) = (self.role(), Instant::now());
        let Role::Leader { term } = role else {
            return false;
        };
        let is_renewed = self.confirm_leader().await && self.term() == term;
        if is_renewed {
            *self.confirmed.lock() = Some((term, asked));
        }
        is_renewed
    }

    pub(crate) fn announced_commit(&self) -> u64 {
        self.announced_commit.load(Ordering::SeqCst)
    }

    pub(crate) fn announce_commit(&self, index: u64) {
        let raise = |it: &mut u64| std::mem::replace(it, index.max(*it)) < index;
        self.requested_commit.send_if_modified(raise);
    }

    pub(crate) async fn until_applied(&self, index: u64) -> bool {
        let mut metrics = self.raft.data_metrics();
        while self.applied_index() < index {
            if metrics.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// Answers a candidate once the lease that this replica granted has expired.
    pub(super) async fn vote_for(
        &self,
        mut request: VoteRequest<Types>,
    ) -> Result<VoteResponse<Types>, RaftError<Types>> {
        if request.leadership_transfer_from.is_none() {
            // openraft respects a longer lease, unless it has not stored that it follows a leader.
            tokio::time::sleep_until(self.votes_from).await;
            return self.raft.vote(request).await;
        }
        let _turn = self.electing.lock().await;
        let followed = self.followed();
        if request.vote.leader_id.term > followed.term {
            self.expire_lease(followed).await;
        }
        // That leader's lease is over, so openraft's longer one need not be respected.
        request.leadership_transfer_from = Some(self.vote());
        self.raft.vote(request).await
    }

    pub(super) fn followed(&self) -> Followed {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        Followed {
            term: metrics.vote.leader_id.term,
            leader: metrics.current_leader,
        }
    }

    /// Stops answering a leader, and waits until its lease has expired or it has released the lease. It waits even if
    /// the leader's process seems to have exited, because a firewall can refuse connections to a server that still
    /// serves reads.
    pub(super) async fn expire_lease(&self, followed: Followed) {
        let lease = self.options.timing.lease_of_others();
        match followed.leader {
            // A leader steps down when it votes in a later term.
            Some(leader) if leader == self.options.node => {}
            Some(_) => self.follower_lease.expire(followed.term, lease).await,
            // The candidate that this replica last voted for may be about to lead, so keep responding to it.
            None => {
                let before = followed.term.saturating_sub(1);
                self.follower_lease.expire(before, lease).await;
            }
        }
    }
}

/// When openraft sent the last request that a quorum answered.
fn quorum_acked_at(metrics: &openraft::RaftMetrics<Types>) -> Option<Instant> {
    let (acked, now) = (metrics.last_quorum_acked.as_ref()?, Instant::now());
    now.checked_sub(openraft::Instant::elapsed(&**acked))
}

/// A replica's term and leader at one moment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Followed {
    pub(super) term: u64,
    pub(super) leader: Option<NodeId>,
}
