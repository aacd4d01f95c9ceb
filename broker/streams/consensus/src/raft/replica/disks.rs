//! What a group does when the disks of its members are hung, full, failing or slow.
//!
//! A member with a faulty disk does not lead while the others have a healthy quorum. Without one, another leader would do
//! no better, so the present one stays.

use super::*;

impl Replica {
    /// Whether a quorum is reachable and has none of the faults that `counts` selects.
    pub(super) fn has_quorum_without(&self, counts: impl Fn(DiskFault) -> bool) -> bool {
        let mut able = self.members().voters;
        able.retain(|node| {
            self.reachable.is(*node) && !self.reachable.fault(*node).is_some_and(&counts)
        });
        self.least_support(&able).is_some_and(|it| it.holds())
    }

    pub(crate) fn may_lead(&self, node: NodeId) -> bool {
        match self.reachable.fault(node) {
            None => true,
            // With a quorum of full disks, a group can still delete.
            Some(DiskFault::Full) => !self.has_quorum_without(DiskFault::prevents_storing),
            Some(DiskFault::Slow) => !self.has_quorum_without(|_| true),
            Some(_) => !self.has_quorum_without(DiskFault::is_stuck),
        }
    }

    pub(crate) fn may_host(&self, node: NodeId) -> bool {
        self.reachable.fault(node) == Some(DiskFault::Slow) || self.may_lead(node)
    }

    pub(super) fn waits_for_disk(&self) -> bool {
        matches!(
            self.reachable.fault(self.options.node),
            Some(DiskFault::Hung | DiskFault::Slow)
        )
    }

    /// Whether entries can be committed only with the help of a full disk.
    fn depends_on_full_disk(&self) -> bool {
        let is_full = |node: &NodeId| self.reachable.fault(*node) == Some(DiskFault::Full);
        self.reachable.has_faults()
            && self.members().voters.iter().any(is_full)
            && !self.has_quorum_without(DiskFault::prevents_storing)
    }

    pub(super) fn has_space_to_propose(&self, machine: &dyn Machine, command: &Bytes) -> bool {
        let wal = &self.options.wal;
        let is_full = wal.is_full() || self.depends_on_full_disk();
        !is_full || wal.has_space(1, command.len()) && !machine.takes_space(command)
    }

    /// Whether this follower may append the entries. With a full disk, it spends its reserve on entries that take space
    /// only if they cannot be committed without it. Deletions may be queued behind them, and the leader proposes no
    /// further such entries.
    pub(super) fn has_space_to_append(&self, rpc: &AppendEntriesRequest<Types>) -> bool {
        let wal = &self.options.wal;
        let Some(machine) = wal.is_full().then(|| self.machine()).flatten() else {
            return true;
        };
        // A leader commits nothing before a follower has all earlier entries.
        let commit_term = rpc.leader_commit.map(|it| it.leader_id.term);
        let is_new_leader = commit_term < Some(rpc.vote.leader_id.term);
        let mut bytes = 0;
        for entry in &rpc.entries {
            let Some(command) = entry.command() else {
                continue;
            };
            let is_open = is_new_leader || Some(entry.log_id) > rpc.leader_commit;
            let is_needed = || is_open && self.depends_on_full_disk();
            if entry.log_id.index >= self.log.next_index()
                && !machine.is_followed_when_full()
                && machine.takes_space(command)
                && !is_needed()
            {
                return false;
            }
            bytes += command.len();
        }
        rpc.entries.is_empty() || wal.has_space(rpc.entries.len(), bytes)
    }

    /// Has another leader elected, if `node` should not lead and that is not under way already.
    pub(crate) fn replace_faulty_leader(self: &Arc<Self>, node: NodeId) {
        if !self.may_lead(node) && !self.is_replacing.swap(true, Ordering::AcqRel) {
            let this = self.clone();
            self.stop.spawn(async move {
                this.clone().take_over_from(node).await;
                this.is_replacing.store(false, Ordering::Release);
            });
        }
    }

    /// Reports a new leader to the machine without using the disk. openraft follows a leader only after storing its
    /// vote, and the machine's task may be stuck too. Without this, a hung server would accept requests that it never
    /// answers.
    pub(super) fn follow_without_disk(&self, vote: &Vote) {
        let (term, leader) = (vote.leader_id.term, vote.leader_id.voted_for);
        if self.waits_for_disk()
            && term > self.term()
            && let Some(machine) = self.machine()
        {
            self.handed_over.fetch_max(term - 1, Ordering::AcqRel);
            self.applied.supersede(&*machine, term, leader);
        }
    }
}
