//! Bounds the elections that a server runs at once after a start or a failover.
//!
//! A group's members campaign in turns of a fixed length. Thousands of simultaneous elections would each outlast a turn,
//! and be disrupted by the next member. The queue is fair, so a server's later turns wait for all of its first ones.

use super::*;

/// An election without a result gives up its slot after this time.
const SLOT_TIMEOUT: Duration = Duration::from_secs(1);

impl Replica {
    /// Runs `campaign` in a slot. If it returns true, the slot is kept until a later term has a leader.
    pub(super) async fn in_election_slot(&self, campaign: impl Future<Output = bool>) {
        let voters = self.members().voters.into_iter();
        let reachable = voters.filter(|voter| self.reachable.is(*voter)).collect();
        let can_win = self.least_support(&reachable).is_some_and(|it| it.holds());
        let election = async {
            // Groups without a quorum must not hold up the others.
            let _slot = match can_win {
                true => self.election_slots.acquire().await.ok(),
                false => None,
            };
            let term = self.term();
            if campaign.await {
                let mut metrics = self.raft.server_metrics();
                let led =
                    metrics.wait_until(|it| it.vote.committed && it.vote.leader_id.term > term);
                timeout(SLOT_TIMEOUT, led).await.ok();
            }
        };
        tokio::select! {
            biased;
            () = self.stop.stopped() => {}
            () = election => {}
        }
    }
}
