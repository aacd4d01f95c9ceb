//! Leadership transfers.
//!
//! A leader that has begun a transfer has given up its lease and takes no commands, and it cannot take that back. So
//! if the target does not campaign, the leader hands over to another voter, and in the end campaigns itself. A
//! target that is lost during its campaign is replaced like a lost leader ([`Replica::take_over_from`]).

use super::change::closed;
use super::*;

/// How long the caller waits for the next leader to be elected.
const TRANSFER_MAX: Duration = Duration::from_millis(2400);

/// How many further targets a transfer tries. After these, the followers' election timeout has nearly passed.
const FALLBACKS_MAX: usize = 4;

/// How long a transfer waits for a moment without commands in flight, and how often it looks.
const DRAIN_MAX: Duration = Duration::from_millis(20);
const DRAIN_POLL: Duration = Duration::from_millis(1);

impl Replica {
    /// Returns the next leader, which is not the target if that failed to take over.
    pub(crate) async fn transfer_leader(
        self: &Arc<Self>,
        to: Option<NodeId>,
    ) -> Result<NodeId, ChangeError> {
        let node = self.options.node;
        self.ensure_leader()?;
        let target = self.transfer_target(to)?;
        if target == node {
            return Ok(node);
        }
        if !self.reachable.is(target) || !self.may_lead(target) {
            return Err(ChangeError::NoTarget);
        }
        // The proposer of a command that is not applied before the transfer never learns its outcome.
        let deadline = Instant::now() + DRAIN_MAX;
        while self.in_flight.count() > 0 && Instant::now() < deadline {
            tokio::time::sleep(DRAIN_POLL).await;
        }
        self.ensure_leader()?;
        let term = self.term();
        if self.handed_over.fetch_max(term, Ordering::AcqRel) < term {
            // In a task of its own, because the caller may stop waiting.
            self.stop.spawn(self.clone().fall_back(term, target));
        }
        let trigger = self.raft.trigger();
        trigger.transfer_leader(target).await.map_err(closed)?;
        let mut metrics = self.raft.server_metrics();
        let moved = metrics.wait_until(|metrics| {
            metrics.state != ServerState::Leader
                && metrics.current_leader.is_some_and(|leader| leader != node)
        });
        let is_hopeless = || !self.reachable.is(target) && !self.has_quorum_without(|_| false);
        let moved = tokio::select! {
            biased;
            moved = timeout(TRANSFER_MAX, moved) => moved,
            () = self.reachable.until(is_hopeless) => return Err(ChangeError::NoTarget),
        };
        match moved {
            Ok(Ok(metrics)) => metrics.current_leader.ok_or(ChangeError::Closed),
            Ok(Err(_)) => Err(ChangeError::Closed),
            Err(_) => Err(ChangeError::Timeout(TRANSFER_MAX.as_millis() as u64)),
        }
    }

    fn transfer_target(&self, to: Option<NodeId>) -> Result<NodeId, ChangeError> {
        let voters = self.members().voters;
        if let Some(to) = to {
            return if voters.contains(&to) {
                Ok(to)
            } else {
                Err(ChangeError::NoTarget)
            };
        }
        self.heard_lately()
            .into_iter()
            .filter(|replica| voters.contains(&replica.node) && self.may_lead(replica.node))
            .min_by_key(|replica| (replica.lag, replica.node))
            .map(|replica| replica.node)
            .ok_or(ChangeError::NoTarget)
    }

    /// Hands over to another voter each time the target is lost or does not campaign in time, until `term` has ended.
    async fn fall_back(self: Arc<Self>, term: u64, mut target: NodeId) {
        let mut failed = Vec::new();
        for _ in 0..FALLBACKS_MAX {
            tokio::select! {
                biased;
                () = self.leadership_ended(term) => return,
                () = self.reachable.lost(target) => {}
                () = tokio::time::sleep(self.options.timing.transfer_timeout()) => {}
            }
            failed.push(target);
            let Some(next) = self.fallback_target(&failed) else {
                break;
            };
            tracing::warn!(group = %self.group, %target, %next, "the next leader did not take over; handing over again");
            target = next;
            // An error means that the group stops, which is noticed elsewhere.
            self.raft.trigger().transfer_leader(target).await.ok();
        }
        let timing = &self.options.timing;
        let ended = timeout(timing.election_max(), self.leadership_ended(term));
        // If the others lack entries, none of them can win, and a leader has no election timeout.
        if ended.await.is_err() && self.is_eligible() {
            self.note_campaign("no other replica took over");
            let request = TransferLeaderRequest::new(self.vote(), self.options.node, None);
            self.raft.handle_transfer_leader(request).await.ok();
        }
    }

    async fn leadership_ended(&self, term: u64) {
        let mut metrics = self.raft.server_metrics();
        let has_ended = metrics
            .wait_until(|it| it.state != ServerState::Leader || it.vote.leader_id.term != term);
        tokio::select! {
            biased;
            () = self.stop.stopped() => {}
            _ = has_ended => {}
        }
    }

    /// The reachable voter that has failed least often, and then has the most entries.
    fn fallback_target(&self, failed: &[NodeId]) -> Option<NodeId> {
        let voters = self.members().voters;
        let is_able =
            |node| voters.contains(&node) && self.reachable.is(node) && self.may_lead(node);
        let failures = |node| failed.iter().filter(|it| **it == node).count();
        let able = self.replicas().into_iter().filter(|it| is_able(it.node));
        able.min_by_key(|it| (failures(it.node), !it.is_responsive, it.lag, it.node))
            .map(|it| it.node)
    }
}
