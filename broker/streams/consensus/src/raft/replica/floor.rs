//! A replica's side of the [gate](crate::Gate): it stays muted until it is released, and then respects its floor.

use openraft::raft::VoteRequest;

use super::super::types::{abstention, log_id_at, position_of};
use super::*;
use crate::{Floor, LogReport, Position, ReplicaReport};

impl Replica {
    pub(crate) fn is_muted(&self) -> bool {
        self.is_muted.load(Ordering::Acquire)
    }

    /// Ends the muting, once this replica can no longer vote or follow in a term that it may have left behind.
    pub(super) async fn unmute(&self, floor: Floor) {
        if floor.term > self.term() {
            let last = self.raft.data_metrics().borrow_watched().last_log;
            let mut request = VoteRequest::new(abstention(floor.term), last);
            // openraft would otherwise keep following the leader that it had before the start.
            request.leadership_transfer_from = Some(self.vote());
            match self.raft.vote(request).await {
                Ok(response) if response.vote.leader_id.term >= floor.term => {}
                _ if self.stop.is_raised() => return,
                _ => return self.stop.fail("cannot raise the term after a rollback"),
            }
        }
        self.is_muted.store(false, Ordering::Release);
    }

    fn end(&self) -> Option<Position> {
        let last = self.raft.data_metrics().borrow_watched().last_log;
        last.map(position_of)
    }

    /// How far this server's log may have reached, before it left the group or was rolled back.
    pub(super) fn floor(&self) -> Option<Position> {
        let rolled_back = self.gate.floor(self.group).and_then(|floor| floor.end);
        self.former_end.map(position_of).max(rolled_back)
    }

    pub(crate) fn is_below_floor(&self) -> bool {
        let floor = self.gate.floor(self.group);
        self.is_muted() || floor.is_some_and(|floor| self.end() < floor.end)
    }

    /// Whether this replica may support a candidate whose log ends here.
    pub(super) fn may_support(&self, end: Option<LogId>) -> bool {
        let can_lead = |peer| {
            self.reachable.is(peer) && self.may_lead(peer) && self.members().voters.contains(&peer)
        };
        let hinted = self.gate.hinted_end(self.group, can_lead);
        !self.is_muted() && end.map(position_of) >= self.floor().max(hinted)
    }

    pub(super) fn may_campaign(&self) -> bool {
        self.may_support(self.end().map(log_id_at))
    }

    /// Whether its log is at least as up to date as this server's once was.
    pub(super) fn has_reached_floor(&self) -> bool {
        self.end() >= self.floor()
    }

    pub(crate) async fn confirm_floor(&self) -> Result<Floor, ChangeError> {
        self.ensure_leader()?;
        self.commit_members().await?;
        let committed = self.applied.position();
        Ok(Floor {
            term: committed.map_or(0, |it| it.leader_id.term),
            end: committed.map(position_of),
        })
    }

    pub(crate) fn log_report(&self) -> LogReport {
        LogReport {
            term: self.term(),
            end: self.end(),
            committed: self.applied.position().map(position_of),
            replica: Some(ReplicaReport {
                voter_sets: self.voter_sets(),
                floor: self.floor(),
                is_muted: self.is_muted(),
                is_leader: self.hears_majority() == Some(true),
            }),
        }
    }
}
