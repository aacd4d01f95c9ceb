//! Keeps an idle group's leader in place without waking openraft.
//!
//! A coalesced heartbeat only postpones elections and shows that replicas are alive. It commits nothing and grants no
//! lease, so safety does not depend on it. openraft's own lease lapses meanwhile, and it takes no writes without one: the
//! first ones wait for a round of ordinary heartbeats.

use parking_lot::MutexGuard;

use super::*;

/// Proposals with their terms, oldest first.
pub(super) type Deferred = Vec<(u64, Arc<Proposal>)>;

/// The state of coalesced heartbeats under one vote.
pub(super) struct Contact {
    vote: Option<Vote>,
    /// When that vote was first seen here.
    pub(super) since: Instant,
    /// The end of the log at that time.
    pub(super) first_index: u64,
    /// On a follower, when it last confirmed a coalesced heartbeat. On a leader, when it sent the last one that a
    /// quorum confirmed.
    confirmed_at: Option<Instant>,
    /// For each follower, when the last heartbeat that it confirmed was sent.
    pub(super) followers: BTreeMap<NodeId, Instant>,
}

impl Contact {
    pub(super) fn new(vote: Option<Vote>, first_index: u64) -> Self {
        Contact {
            vote,
            first_index,
            since: Instant::now(),
            confirmed_at: None,
            followers: BTreeMap::new(),
        }
    }
}

impl Replica {
    /// Locks the contact state. The caller must not hold a borrow of openraft's metrics.
    pub(super) fn contact(&self) -> MutexGuard<'_, Contact> {
        let mut contact = self.contact.lock();
        let vote = Some(self.vote());
        if contact.vote != vote {
            *contact = Contact::new(vote, self.next_index());
        }
        contact
    }

    pub(super) fn confirmed_at(&self) -> Option<Instant> {
        self.contact().confirmed_at
    }

    /// Whether coalesced heartbeats show a leader, so that no other replica should campaign.
    pub(super) fn has_idle_leader(&self) -> bool {
        self.confirmed_at()
            .is_some_and(|at| at.elapsed() < self.options.timing.election_max())
    }

    /// Called when the leader has given up its leadership.
    pub(super) fn forget_idle_leader(&self) {
        self.contact().confirmed_at = None;
    }

    /// This leader's coalesced heartbeat. `None` unless it leads and openraft has no pending work, so a leader that
    /// hangs with work falls silent.
    pub(super) fn as_idle(&self) -> Option<IdleGroup> {
        let vote = self.vote();
        let term = vote.leader_id.term;
        let is_idle = self.role() == Role::Leader { term }
            && self.handed_over.load(Ordering::Acquire) < term
            && self.in_flight.count() + self.requests.count() + self.confirmations.count() == 0
            && self.commit_lag() == 0;
        is_idle.then(|| IdleGroup {
            group: self.group,
            vote,
            applied: self.applied_index(),
        })
    }

    /// Whether this replica follows the heartbeat's leader, and has applied as many entries.
    pub(crate) fn confirm(&self, idle: &IdleGroup) -> bool {
        if self.stop.is_raised() || self.is_muted() || self.applied.index() < Some(idle.applied) {
            return false;
        }
        let mut contact = self.contact();
        if contact.vote != Some(idle.vote) || self.refuses_leader(&idle.vote) {
            return false;
        }
        contact.confirmed_at = Some(Instant::now());
        self.set_election_timer(false);
        self.heard.notify_one();
        true
    }

    pub(crate) fn confirmed_by(&self, follower: NodeId, idle: &IdleGroup, sent_at: Instant) {
        let mut contact = self.contact();
        if contact.vote != Some(idle.vote) {
            return;
        }
        contact.followers.insert(follower, sent_at);
        // The requests of one round leave a moment apart, so the earliest of a quorum counts.
        let is_quorum_since =
            |at: &Instant| self.is_quorum(|node| contact.followers.get(&node) >= Some(at));
        let confirmed_at = contact
            .followers
            .values()
            .copied()
            .filter(is_quorum_since)
            .max();
        contact.confirmed_at = confirmed_at;
    }

    /// Whether this replica and those that `agree` are a quorum.
    pub(super) fn is_quorum(&self, agrees: impl Fn(NodeId) -> bool) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let voter_sets = metrics.membership_config.membership().get_joint_config();
        voter_sets.iter().all(|voters| {
            let agreeing = voters
                .iter()
                .filter(|it| **it == self.options.node || agrees(**it));
            2 * agreeing.count() > voters.len()
        })
    }

    /// Whether this leader has a quorum through coalesced heartbeats, but openraft's own lease may be too old to accept
    /// a write.
    pub(super) fn is_quiescent(&self) -> bool {
        let is_old = |at: Instant| at.elapsed() > self.options.timing.heartbeat();
        self.quorum_acked_at().is_none_or(is_old)
            && self.has_idle_leader()
            && !self.is_quorum(|_| false)
    }

    /// Defers a proposal if the group must resume first, or if earlier proposals are deferred. Returns whether it did.
    pub(super) fn defer(self: &Arc<Self>, proposal: &Arc<Proposal>, term: u64) -> bool {
        let is_quiescent = self.is_quiescent();
        let mut deferred = self.deferred.lock();
        if deferred.is_none() {
            if !is_quiescent {
                return false;
            }
            self.stop.spawn(self.clone().resume());
        }
        deferred
            .get_or_insert_default()
            .push((term, proposal.clone()));
        true
    }

    async fn resume(self: Arc<Self>) {
        // If this fails, openraft refuses the proposals.
        self.confirm_leader().await;
        while let Some(proposals) = self.take_deferred() {
            for (term, proposal) in proposals {
                if self.term() != term || self.submit(&proposal).is_err() {
                    proposal.refuse();
                }
            }
            tokio::task::consume_budget().await;
        }
    }

    /// Later proposals are deferred too until this has returned `None`, so that none overtakes another.
    fn take_deferred(&self) -> Option<Deferred> {
        let mut deferred = self.deferred.lock();
        let proposals = deferred.take().filter(|it| !it.is_empty())?;
        *deferred = Some(Vec::new());
        Some(proposals)
    }
}
