//! Administrative changes to a group: membership changes and checkpoints.

use openraft::ChangeMembers;
use openraft::errors::{ChangeMembershipError, ClientWriteError, Fatal, RaftError};

use super::*;

/// How long a joining replica may make no progress before a change of members is given up.
const JOIN_STALL_MAX: Duration = Duration::from_secs(60);

/// The number of entries that a joining replica may lag by when it becomes a voter.
const JOIN_LAG_MAX: u64 = 32;

/// How long to wait for a joining replica whose lag is small but above that limit.
const JOIN_NEAR_MAX: Duration = Duration::from_secs(3);

/// How often the progress of a joining replica is looked at.
const JOIN_POLL: Duration = Duration::from_millis(50);

/// How long a committed change of members may take.
const COMMIT_MAX: Duration = Duration::from_secs(30);

/// How long openraft may take to note a checkpoint.
const CHECKPOINT_NOTE_MAX: Duration = Duration::from_secs(10);

/// The retry interval for reporting a checkpoint. openraft drops a report while it is handling an earlier one.
const CHECKPOINT_NOTE_RETRY: Duration = Duration::from_millis(100);

impl Replica {
    /// Changes the members. New members in `away` are not waited for, if the group does not need them.
    pub(crate) async fn change_members(
        &self,
        voters: BTreeSet<NodeId>,
        away: &BTreeSet<NodeId>,
    ) -> Result<(), ChangeError> {
        if voters.is_empty() {
            return Err(ChangeError::Members("no voter would remain".to_owned()));
        }
        // Two changes that wait for their new members at the same time would undo each other.
        let _turn = self
            .changing
            .try_lock()
            .map_err(|_| ChangeError::InProgress)?;
        self.ensure_leader()?;
        let present = self.members();
        for node in voters.difference(&present.voters) {
            self.add_learner(*node).await?;
        }
        let (missing, joining): (Vec<NodeId>, Vec<NodeId>) = voters
            .difference(&present.voters)
            .copied()
            .partition(|node| away.contains(node));
        for node in joining {
            self.caught_up(node).await?;
        }
        if !missing.is_empty() && !self.can_grow(&present.voters, &voters) {
            return Err(ChangeError::Away(missing));
        }
        if !present.voters.is_subset(&voters) {
            self.confirm_remaining(&present.voters, &voters).await?;
        }
        if self.members().voters != present.voters {
            // A replica was released meanwhile, or another server led.
            return Err(ChangeError::InProgress);
        }
        // This also ends a joint membership, which an interrupted change leaves behind.
        if self.voter_sets() != std::slice::from_ref(&voters) {
            self.commit(self.raft.change_membership(voters.clone(), false))
                .await?;
        }
        // Learners that an earlier, failed change left behind.
        let left: BTreeSet<NodeId> = present.learners.difference(&voters).copied().collect();
        if !left.is_empty() && self.ensure_leader().is_ok() {
            let change = ChangeMembers::RemoveNodes(left);
            self.commit(self.raft.change_membership(change, false))
                .await?;
        }
        Ok(())
    }

    pub(crate) async fn add_learner(&self, node: NodeId) -> Result<(), ChangeError> {
        self.ensure_leader()?;
        let Members { voters, learners } = self.members();
        match voters.contains(&node) || learners.contains(&node) {
            true => Ok(()),
            false => self.commit(self.raft.add_learner(node, (), false)).await,
        }
    }

    /// Commits the members again, unchanged. A joint membership stays joint.
    pub(super) async fn commit_members(&self) -> Result<(), ChangeError> {
        let unchanged = ChangeMembers::RemoveNodes(BTreeSet::new());
        self.commit(self.raft.change_membership(unchanged, false))
            .await
    }

    /// Waits until the voters that remain have proven that they form a quorum.
    ///
    /// A membership takes effect when it is appended, so one that needs a silent voter would stop all commits. A voter
    /// that has just fallen silent still looks current in an idle group, so they must acknowledge a new entry.
    async fn confirm_remaining(
        &self,
        present: &BTreeSet<NodeId>,
        voters: &BTreeSet<NodeId>,
    ) -> Result<(), ChangeError> {
        let check = |index| self.check_remaining(present, voters, index);
        check(0)?;

        let index = self.log.next_index();
        self.commit_members().await?;
        let deadline = Instant::now() + JOIN_STALL_MAX;
        loop {
            self.ensure_leader()?;
            check(0)?;
            match check(index) {
                Err(_) if Instant::now() < deadline => tokio::time::sleep(JOIN_POLL).await,
                outcome => return outcome,
            }
        }
    }

    /// Whether the remaining voters are enough for the group, counting those that responded recently and match `index`.
    pub(crate) fn check_remaining(
        &self,
        present: &BTreeSet<NodeId>,
        voters: &BTreeSet<NodeId>,
        index: u64,
    ) -> Result<(), ChangeError> {
        let matching = |index: u64| -> BTreeSet<NodeId> {
            let heard = self.heard_lately().into_iter();
            let matching = heard.filter(|replica| replica.matched >= index);
            let nodes = matching.map(|replica| replica.node);
            let has_stored = self.own_match_index().unwrap_or(0) >= index;
            nodes
                .chain(has_stored.then_some(self.options.node))
                .collect()
        };
        let current = matching(index);
        match keeps_fault_tolerance((present, &matching(0)), (voters, &current)) {
            true => Ok(()),
            false => Err(ChangeError::Away(
                voters.difference(&current).copied().collect(),
            )),
        }
    }

    /// The last entry that this leader has stored. Its followers can commit later ones while its disk hangs.
    fn own_match_index(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref()?.get(&self.options.node)?;
        matched.map(|log_id| log_id.index)
    }

    /// Whether empty replicas may become voters at once. No current voter may be removed, and the group must tolerate
    /// as many failures as before while they catch up.
    fn can_grow(&self, present: &BTreeSet<NodeId>, voters: &BTreeSet<NodeId>) -> bool {
        let carrying = self.carrying();
        let spare = |voters| spare_voters((voters, &carrying));
        present.is_subset(voters) && spare(voters).is_some() && spare(voters) >= spare(present)
    }

    pub(crate) async fn release(&self, node: NodeId) -> Result<Release, ChangeError> {
        self.ensure_leader()?;
        let present = self.members();
        let mut rest = present.voters.clone();
        rest.remove(&node);
        if node == self.options.node || rest.is_empty() {
            return Err(ChangeError::Members(
                "cannot remove the leader or the last voter".to_owned(),
            ));
        }
        // Commit a change even if the node is no longer a member. Only that proves that this replica still leads and
        // knows the latest membership.
        let change = match present.voters.contains(&node) {
            true => ChangeMembers::ReplaceAllVoters(rest),
            false => ChangeMembers::RemoveNodes([node].into()),
        };
        self.commit(self.raft.change_membership(change, false))
            .await?;
        let (term, leader) = (self.term(), self.options.node);
        self.ensure_leader()?;
        Ok(Release {
            term,
            leader,
            index: self.applied_index(),
        })
    }

    /// Waits until a joining replica has nearly caught up, as long as it makes progress. Once it votes, commits may
    /// depend on it, so any remaining lag pauses the whole group.
    async fn caught_up(&self, node: NodeId) -> Result<(), ChangeError> {
        let mut best = u64::MAX;
        let mut near_since = None;
        let mut stalled_at = Instant::now() + JOIN_STALL_MAX;
        loop {
            self.ensure_leader()?;
            if !self.reachable.is(node) {
                return Err(ChangeError::Away(vec![node]));
            }
            let replica = self
                .replicas()
                .into_iter()
                .find(|replica| replica.node == node);
            if replica.is_none() && !self.members().learners.contains(&node) {
                return Err(ChangeError::Members(
                    "a new member was removed while catching up".to_owned(),
                ));
            }
            let lag = replica
                .filter(|replica| replica.last_seen_ns.is_some())
                .map(|replica| replica.lag);
            match lag {
                Some(lag) if lag <= JOIN_LAG_MAX => return Ok(()),
                // Under heavy load the lag may never shrink further.
                Some(lag) if lag <= config::CAUGHT_UP_ENTRIES => {
                    let since = near_since.get_or_insert_with(Instant::now);
                    if since.elapsed() >= JOIN_NEAR_MAX {
                        return Ok(());
                    }
                }
                Some(lag) if lag < best => {
                    best = lag;
                    stalled_at = Instant::now() + JOIN_STALL_MAX;
                }
                _ => {}
            }
            if Instant::now() >= stalled_at {
                return Err(ChangeError::Timeout(JOIN_STALL_MAX.as_millis() as u64));
            }
            tokio::time::sleep(JOIN_POLL).await;
        }
    }

    async fn commit<T>(
        &self,
        change: impl Future<Output = Result<T, RaftError<Types, ClientWriteError<Types>>>>,
    ) -> Result<(), ChangeError> {
        // A leader that has removed itself leads for a moment longer, but openraft lets it change no members.
        if !self.members().voters.contains(&self.options.node) {
            return Err(ChangeError::NotLeader { leader: None });
        }
        if self.is_quiescent() {
            self.confirm_leader().await;
        }
        match timeout(COMMIT_MAX, change).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(change_error(error)),
            Err(_) => Err(ChangeError::Timeout(COMMIT_MAX.as_millis() as u64)),
        }
    }

    pub(crate) async fn checkpoint(&self) -> Result<(), ChangeError> {
        let failed = |error: crate::MachineError| StorageError::machine(self.group, error);
        let _turn = self.checkpointer.prepare().await.map_err(failed)?;
        let captured = self
            .raft
            .with_state_machine(|state| state.capture().boxed());
        let Some((meta, captured)) = captured.await.map_err(closed)?.map_err(failed)? else {
            return Ok(());
        };
        self.checkpointer.write(captured).await.map_err(failed)?;
        let index = meta.last_log_id.map_or(0, |position| position.index);
        let noted = self
            .raft
            .with_state_machine(|state| async { state.checkpointed(meta) }.boxed());
        noted.await.map_err(closed)?.map_err(failed)?;
        self.note_checkpoint(index).await?;
        let upto = self.needed_by_none(index);
        if let Some(upto) = upto {
            self.raft.trigger().purge_log(upto).await.map_err(closed)?;
            self.purge_before.store(upto + 1, Ordering::Relaxed);
            self.unblock_purge();
        }
        Ok(())
    }

    /// Reports a checkpoint to openraft, so that it can purge the log before it.
    async fn note_checkpoint(&self, index: u64) -> Result<(), ChangeError> {
        let deadline = Instant::now() + CHECKPOINT_NOTE_MAX;
        let mut metrics = self.raft.metrics();
        while Instant::now() < deadline {
            self.raft.trigger().snapshot().await.map_err(closed)?;
            let noted = metrics.wait_until(|metrics| {
                metrics
                    .snapshot
                    .is_some_and(|snapshot| snapshot.index >= index)
            });
            match timeout(CHECKPOINT_NOTE_RETRY, noted).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(_)) => return Err(ChangeError::Closed),
                Err(_) => {}
            }
        }
        Err(ChangeError::Timeout(CHECKPOINT_NOTE_MAX.as_millis() as u64))
    }

    /// The last index, up to `index`, that no responsive replica still needs from this log. An unresponsive replica
    /// gets a snapshot when it returns.
    fn needed_by_none(&self, index: u64) -> Option<u64> {
        let next = self.log.next_index();
        let slowest = self
            .heard_lately()
            .into_iter()
            .map(|replica| {
                let stored = next.saturating_sub(replica.lag).checked_sub(1);
                stored.max(self.unanswered.replaced_until(replica.node))
            })
            .min()
            .unwrap_or(Some(index));
        slowest.map(|slowest| slowest.min(index))
    }

    pub(super) fn ensure_leader(&self) -> Result<(), ChangeError> {
        if self.stop.is_raised() {
            return Err(ChangeError::Closed);
        }
        let leader = self.leader();
        if leader == Some(self.options.node) {
            return Ok(());
        }
        Err(ChangeError::NotLeader { leader })
    }
}

/// Whether the new voters have a current majority, and tolerate as many further failures as the present ones do, or
/// as many as their number allows. Each pair is the voters and the replicas that are current.
fn keeps_fault_tolerance(
    present: (&BTreeSet<NodeId>, &BTreeSet<NodeId>),
    new: (&BTreeSet<NodeId>, &BTreeSet<NodeId>),
) -> bool {
    let spare = spare_voters(new);
    spare.is_some() && spare >= spare_voters(present).min(spare_voters((new.0, new.0)))
}

/// How many of the current voters may fail; `None` if they are no majority.
fn spare_voters((voters, current): (&BTreeSet<NodeId>, &BTreeSet<NodeId>)) -> Option<usize> {
    let current = voters.intersection(current).count();
    current.checked_sub(voters.len() / 2 + 1)
}

pub(super) fn closed(_: Fatal<Types>) -> ChangeError {
    ChangeError::Closed
}

fn change_error(error: RaftError<Types, ClientWriteError<Types>>) -> ChangeError {
    let RaftError::APIError(error) = error else {
        return ChangeError::Closed;
    };
    match error {
        ClientWriteError::ForwardToLeader(to) | ClientWriteError::LogEntryDiscarded(to) => {
            ChangeError::NotLeader {
                leader: to.leader_id,
            }
        }
        ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
        ) => ChangeError::InProgress,
        ClientWriteError::ChangeMembershipError(error) => ChangeError::Members(error.to_string()),
        ClientWriteError::PreconditionFailed(error) => ChangeError::Members(error.to_string()),
    }
}
