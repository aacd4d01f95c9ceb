//! The handle of one group.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Weak;

use primitives::prefixable::Prefixable;

use crate::registry::{Driver, Shared};
use crate::stop::Stop;
use crate::{
    BoxFuture, ChangeError, Checksums, Floor, GroupId, Lease, Members, NodeId, Progress,
    ProposeError, Release, ReplicaStatus, Role, Support,
};

/// A pending change. Futures that run openraft are boxed, or every crate that awaits one would compile its own copy of
/// openraft.
pub type Changing<'a, T> = BoxFuture<'a, Result<T, ChangeError>>;

/// One group on this server: cheap to clone, usable from any task.
#[derive(Clone)]
pub struct Group {
    pub(crate) id: GroupId,
    pub(crate) driver: Driver,
    pub(crate) home: Weak<Shared>,
}

impl Group {
    /// Which group this is.
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Proposes a command, to be applied on every replica.
    ///
    /// Returns at once, and keeps the order of one caller's commands. `Ok` means that the command is in flight. It is
    /// then either applied once committed, or refused ([`Machine::refused`](crate::Machine::refused)), or its outcome
    /// is unknown because this replica's role changed.
    ///
    /// A replicated group copies the command, unless it has [headroom](primitives::prefixable::ENTRY_HEADROOM_BYTES) and
    /// the caller keeps no reference to its buffer.
    pub fn propose(&self, command: impl Into<Prefixable>) -> Result<(), ProposeError> {
        let command: Prefixable = command.into();
        match &self.driver {
            Driver::Local(local) => local.propose(command.into_bytes(), false),
            Driver::Replicated(replica) => replica.propose(command),
        }
    }

    /// Like [`Group::propose`], for a caller that is idle until the command is applied. On a single server the caller
    /// may write and apply it, so it must hold none of the machine's locks. That blocks it for a fast fsync, but saves two
    /// thread wake-ups.
    pub fn propose_and_rest(&self, command: impl Into<Prefixable>) -> Result<(), ProposeError> {
        let command: Prefixable = command.into();
        match &self.driver {
            Driver::Local(local) => local.propose(command.into_bytes(), true),
            Driver::Replicated(replica) => replica.propose(command),
        }
    }

    /// The role last reported to the machine.
    pub fn role(&self) -> Role {
        match &self.driver {
            Driver::Local(local) => local.role(),
            Driver::Replicated(replica) => replica.role(),
        }
    }

    /// The leader, if known. It is known before the role changes, because a new leader first applies the entries of
    /// earlier terms.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.driver {
            Driver::Local(local) => Some(local.node()),
            Driver::Replicated(replica) => replica.leader(),
        }
    }

    /// The latest term seen.
    pub fn term(&self) -> u64 {
        match &self.driver {
            Driver::Local(local) => local.term(),
            Driver::Replicated(replica) => replica.term(),
        }
    }

    /// The members in force on this replica.
    pub fn members(&self) -> Members {
        match &self.driver {
            Driver::Local(local) => Members {
                voters: [local.node()].into(),
                learners: BTreeSet::new(),
            },
            Driver::Replicated(replica) => replica.members(),
        }
    }

    /// A quorum is a majority of each of these sets. There are two during a change of members.
    pub fn voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        match &self.driver {
            Driver::Local(local) => vec![[local.node()].into()],
            Driver::Replicated(replica) => replica.voter_sets(),
        }
    }

    /// The other replicas, in the order of their ids; empty unless this replica leads.
    pub fn replicas(&self) -> Vec<ReplicaStatus> {
        match &self.driver {
            Driver::Local(_) => Vec::new(),
            Driver::Replicated(replica) => replica.replicas(),
        }
    }

    /// The voters that could form a quorum without `node`. During a membership change, this is for the weaker of the
    /// old and new voter sets. `None` unless this replica leads.
    pub fn support_without(&self, node: NodeId) -> Option<Support> {
        match &self.driver {
            Driver::Local(local) => Some(Support {
                current: usize::from(local.node() != node),
                needed: 1,
            }),
            Driver::Replicated(replica) => replica.support_without(node),
        }
    }

    /// False for a member with a faulty disk, as long as the others have a quorum without it.
    pub fn may_lead(&self, node: NodeId) -> bool {
        match &self.driver {
            Driver::Local(_) => true,
            Driver::Replicated(replica) => replica.may_lead(node),
        }
    }

    /// Like [`Group::may_lead`], but a slow disk can still take replicas.
    pub fn may_host(&self, node: NodeId) -> bool {
        match &self.driver {
            Driver::Local(_) => true,
            Driver::Replicated(replica) => replica.may_host(node),
        }
    }

    /// Whether a majority answered lately, without which nothing is committed. `None` unless this
    /// replica leads.
    pub fn hears_majority(&self) -> Option<bool> {
        match &self.driver {
            Driver::Local(_) => Some(true),
            Driver::Replicated(replica) => replica.hears_majority(),
        }
    }

    /// Confirms with a majority that this replica was the leader at the time of the call, and that it has applied
    /// everything committed before then. Without this, another replica may be leading unnoticed, and local reads may be
    /// stale. Takes a round trip, and at most the leader's lease.
    pub fn confirm_leader(&self) -> BoxFuture<'_, bool> {
        match &self.driver {
            Driver::Local(_) => Box::pin(ready(true)),
            Driver::Replicated(replica) => Box::pin(replica.confirm_leader()),
        }
    }

    /// How long this replica is guaranteed to be the only leader. Actions that need exclusivity, such as redelivery,
    /// run only while the lease holds. Committing commands keeps it alive; otherwise renew it with
    /// [`Group::renew_lease`].
    pub fn lease(&self) -> Lease {
        match &self.driver {
            Driver::Local(_) => Lease::Endless,
            Driver::Replicated(replica) => replica.lease(),
        }
    }

    /// Has a majority confirm that this replica leads, and gives it a new lease if it does. Takes as long as
    /// [`Group::confirm_leader`].
    pub fn renew_lease(&self) -> BoxFuture<'_, bool> {
        match &self.driver {
            Driver::Local(_) => Box::pin(ready(true)),
            Driver::Replicated(replica) => Box::pin(replica.renew_lease()),
        }
    }

    /// The highest commit index that this replica has sent to followers. They may apply and serve those entries
    /// before it does, so a linearizable read at the leader waits for them.
    pub fn announced_commit(&self) -> u64 {
        match &self.driver {
            Driver::Local(_) => 0,
            Driver::Replicated(replica) => replica.announced_commit(),
        }
    }

    /// On the leader: stops [holding back](crate::Machine::follower_lag_max) the commits up to a follower's read index.
    pub fn announce_commit(&self, index: u64) {
        if let Driver::Replicated(replica) = &self.driver {
            replica.announce_commit(index);
        }
    }

    /// Waits until this replica has applied a read index. False if it stops first.
    pub fn until_applied(&self, index: u64) -> BoxFuture<'_, bool> {
        match &self.driver {
            Driver::Local(_) => Box::pin(ready(true)),
            Driver::Replicated(replica) => Box::pin(replica.until_applied(index)),
        }
    }

    /// Index of the last applied entry; 0 if there is none.
    pub fn applied_index(&self) -> u64 {
        match &self.driver {
            Driver::Local(local) => local.applied_index(),
            Driver::Replicated(replica) => replica.applied_index(),
        }
    }

    /// Counts the data that leaders have sent to this replica since it was opened. If the count is unchanged and this
    /// replica leads, nothing was committed meanwhile that it did not already have.
    pub fn taken(&self) -> u64 {
        match &self.driver {
            Driver::Local(_) => 0,
            Driver::Replicated(replica) => replica.taken(),
        }
    }

    /// Entries of the local log that are not applied yet.
    pub fn commit_lag(&self) -> u64 {
        match &self.driver {
            Driver::Local(local) => local.commit_lag(),
            Driver::Replicated(replica) => replica.commit_lag(),
        }
    }

    /// This replica's log positions and pending work.
    pub fn progress(&self) -> Progress {
        match &self.driver {
            Driver::Local(local) => local.progress(),
            Driver::Replicated(replica) => replica.progress(),
        }
    }

    /// Transfers the leadership to `to`, or to the most advanced voter, and returns the new leader. After a short wait
    /// for commands in flight, new ones are refused. A failed transfer ends in an election.
    pub fn transfer_leader(&self, to: Option<NodeId>) -> Changing<'_, NodeId> {
        match &self.driver {
            Driver::Local(_) => Box::pin(ready(Err(ChangeError::NoTarget))),
            Driver::Replicated(replica) => Box::pin(replica.transfer_leader(to)),
        }
    }

    /// Makes `voters` the members. Adds new ones as learners, waits until they have caught up, and then switches by
    /// joint consensus. Leaders only. A leader that is not in `voters` transfers its leadership and stops taking
    /// proposals.
    ///
    /// A change that timed out may be retried, and an interrupted joint change is completed. A concurrent change is
    /// refused ([`ChangeError::InProgress`]). So is removing an up-to-date voter while a remaining one is offline or
    /// behind, if that would reduce fault tolerance ([`ChangeError::Away`]).
    pub async fn change_members(&self, voters: BTreeSet<NodeId>) -> Result<(), ChangeError> {
        self.change_members_without(voters, &BTreeSet::new()).await
    }

    /// Like `change_members`, when some new members are known to be offline. If the group only grows and keeps its
    /// fault tolerance, they become voters at once and catch up when they return. Otherwise the voters are unchanged
    /// ([`ChangeError::Away`]), but the new members that are online have caught up.
    pub fn change_members_without<'a>(
        &'a self,
        voters: BTreeSet<NodeId>,
        away: &'a BTreeSet<NodeId>,
    ) -> Changing<'a, ()> {
        match &self.driver {
            Driver::Local(_) => Box::pin(ready(Err(lives_alone()))),
            Driver::Replicated(replica) => Box::pin(replica.change_members(voters, away)),
        }
    }

    /// On the leader: fails with [`ChangeError::Away`] if the group could not shrink to these voters now.
    pub fn check_voters(&self, voters: &BTreeSet<NodeId>) -> Result<(), ChangeError> {
        match &self.driver {
            Driver::Local(_) => Err(lives_alone()),
            Driver::Replicated(replica) => {
                replica.check_remaining(&self.members().voters, voters, 0)
            }
        }
    }

    /// Adds a replica that receives the log but does not vote, unless it is a member already. Leaders only.
    pub fn add_learner(&self, node: NodeId) -> Changing<'_, ()> {
        match &self.driver {
            Driver::Local(_) => Box::pin(ready(Err(lives_alone()))),
            Driver::Replicated(replica) => Box::pin(replica.add_learner(node)),
        }
    }

    /// Removes a replica that requested it because its log is corrupt. Leaders only. Returns when majorities of both
    /// the old and the remaining members have committed the removal. After that, the group needs nothing that the
    /// replica may have lost. The caller adds it again with [`Group::change_members`].
    pub fn release(&self, node: NodeId) -> Changing<'_, Release> {
        match &self.driver {
            Driver::Local(_) => Box::pin(ready(Err(lives_alone()))),
            Driver::Replicated(replica) => Box::pin(replica.release(node)),
        }
    }

    /// On the leader: commits an entry, and returns a floor for a replica that the [gate](crate::Gate) has muted. That
    /// replica took no part in the commit, so no election or entry that it has forgotten can still succeed.
    pub fn confirm_floor(&self) -> Changing<'_, Floor> {
        match &self.driver {
            Driver::Local(_) => Box::pin(ready(Err(lives_alone()))),
            Driver::Replicated(replica) => Box::pin(replica.confirm_floor()),
        }
    }

    /// Whether the [gate](crate::Gate) keeps this replica out of its group.
    pub fn is_muted(&self) -> bool {
        matches!(&self.driver, Driver::Replicated(replica) if replica.is_muted())
    }

    /// Whether this replica is muted, or lacks entries that it may have acknowledged before a rollback.
    pub fn is_below_floor(&self) -> bool {
        matches!(&self.driver, Driver::Replicated(replica) if replica.is_below_floor())
    }

    /// Whether other servers may have replicas of it.
    pub fn is_replicated(&self) -> bool {
        matches!(self.driver, Driver::Replicated(_))
    }

    /// Whether this server's slow disk, rather than its CPU, decides how long a commit takes.
    pub fn waits_for_slow_disk(&self) -> bool {
        let home = self.home.upgrade();
        home.is_some_and(|home| home.options.wal.waits_for_slow_disk())
    }

    /// Whether the group has stopped here: it was shut down, or its log or machine failed.
    pub fn is_stopped(&self) -> bool {
        self.stop().is_raised()
    }

    /// Why the replica is out of service: a broken invariant, a panic, or a failure of its log. `None` while it
    /// runs, and after an orderly stop.
    pub fn failure(&self) -> Option<&str> {
        self.stop().failure()
    }

    /// Whether this replica has stopped because it differs from a majority of its group. It can only
    /// [rejoin](crate::Start::Rejoin).
    pub fn has_diverged(&self) -> bool {
        matches!(&self.driver, Driver::Replicated(replica) if replica.has_diverged())
    }

    /// On the leader: begins the running checksum of the group's entries, unless it has one. Every member must support
    /// that. `seed` must be random, so that logs which began their checksums separately never agree.
    pub fn begin_checksum(&self, seed: u64) -> BoxFuture<'_, ()> {
        match &self.driver {
            Driver::Local(_) => Box::pin(ready(())),
            Driver::Replicated(replica) => Box::pin(replica.begin_checksum(seed)),
        }
    }

    /// The recent checksums of what this replica has applied. `None` unless it takes part in a replicated group.
    pub fn checksums(&self) -> Option<Checksums> {
        match &self.driver {
            Driver::Local(_) => None,
            Driver::Replicated(replica) => replica.checksums(),
        }
    }

    /// Compares this replica's [checksums](Group::checksums) with those that its peers have given *afterwards*. It stops if it
    /// [has diverged](Group::has_diverged).
    pub fn compare(&self, own: &Checksums, peers: &[(NodeId, Checksums)]) {
        if let Driver::Replicated(replica) = &self.driver {
            replica.compare(own, peers);
        }
    }

    /// Takes this replica out of service, because the code above it has found its state unusable.
    pub fn fail(&self, reason: &str) {
        self.stop().fail(reason);
    }

    /// Runs a task that serves this replica. If it panics, the replica is taken out of service, so that another
    /// one can lead.
    pub async fn supervise(&self, task: impl Future<Output = ()>) {
        self.stop().contain_task(task).await.ok();
    }

    /// Why this replica was elected, for the log. `None` if it is the only voter.
    pub fn election_reason(&self) -> Option<&'static str> {
        match &self.driver {
            Driver::Replicated(replica) if replica.members().voters.len() > 1 => {
                Some(replica.election_reason())
            }
            _ => None,
        }
    }

    /// Returns when the replica has stopped. Until then, it wakes its task whenever the vote, the leader or the members
    /// change.
    pub async fn watch(&self) {
        if let Driver::Replicated(replica) = &self.driver {
            replica.watch().await;
        }
        self.stop().stopped().await;
    }

    fn stop(&self) -> &Stop {
        match &self.driver {
            Driver::Local(local) => local.stop(),
            Driver::Replicated(replica) => replica.stop(),
        }
    }

    /// Has the machine write a checkpoint, then drops the log that it covers. A replica that was
    /// out of touch meanwhile gets a snapshot when it is back.
    pub fn checkpoint(&self) -> Changing<'_, ()> {
        match &self.driver {
            Driver::Local(local) => Box::pin(local.checkpoint()),
            Driver::Replicated(replica) => Box::pin(replica.checkpoint()),
        }
    }

    /// Transfers the leadership if this replica has it, and then stops. Its data is kept.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            match &self.driver {
                Driver::Local(local) => local.shutdown().await,
                Driver::Replicated(replica) => replica.shutdown().await,
            }
            self.leave_home();
        })
    }

    /// Stops at once, without handing over, as if the server had died.
    pub fn halt(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            match &self.driver {
                Driver::Local(local) => local.shutdown().await,
                Driver::Replicated(replica) => replica.halt().await,
            }
            self.leave_home();
        })
    }

    /// Stops and deletes the group's log; the machine's own data are the caller's to delete.
    pub async fn remove(&self) -> Result<(), ChangeError> {
        self.halt().await;
        match self.home.upgrade() {
            Some(home) => Ok(home.remove(self.id)?),
            None => Err(ChangeError::Closed),
        }
    }

    fn leave_home(&self) {
        if let Some(home) = self.home.upgrade() {
            home.close(self.id);
        }
    }
}

fn lives_alone() -> ChangeError {
    ChangeError::Members("an unreplicated group has exactly one member".to_owned())
}
