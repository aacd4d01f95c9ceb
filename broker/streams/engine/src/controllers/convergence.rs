//! A stream leader's part of reconciliation: writes the assigned configuration and members to the stream's log.
//!
//! It keeps no progress of its own, so any leader continues where the last one stopped. Every write is preceded by
//! [`Convergence::claim`], which keeps a leader with a lagging meta state from undoing a later assignment.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use consensus::{ChangeError, Group, NodeId};
use coordination::accounts::Accounts;
use coordination::meta_group::MetaGroup;
use coordination::{Registry, Servers, drift, leader_transfer, read_index};
use jetstream::api::advisory::ActionKind;
use jetstream::api::respond;
use jetstream::command::Action;
use jetstream::config::Retention;
use replicas::env::Env;
use replicas::leader::{LocalStream, Update};
use replicas::meta::Assignment;
use replicas::peer::rpc;
use replicas::replica::{Replica, advisory, promotion, ttls};
use tokio::time::timeout;

use super::copied;
use crate::api::{self, Infos};

/// Pauses after a failed attempt. A new assignment ends them early.
const CONFIG_RETRY: Duration = Duration::from_millis(100);
const MEMBERS_RETRY: Duration = Duration::from_millis(500);
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Writes a led stream's assignment to its log.
pub(super) struct Convergence<'a> {
    pub env: &'a Env,
    pub meta: &'a MetaGroup,
    pub servers: &'a Servers,
    pub registry: &'a Registry,
    pub accounts: &'a Accounts,
    pub infos: &'a Infos,
}

impl Convergence<'_> {
    /// Runs for one leadership and never returns. An update does not wait for a new replica to catch up.
    pub(crate) async fn run(&self, local: &LocalStream) {
        let members = self.converge_members(&local.replica);
        futures::future::join(self.converge_config(local), members).await;
    }

    /// Verifies that the stream's log has seen no newer assignment, and records this assignment's version in the log.
    async fn claim(&self, replica: &Replica, assignment: &Assignment) -> bool {
        let logged = replica.read(|machine| machine.assignment_version());
        // After a forced recovery, a corrupt replica can keep a version that the meta state never received. So the meta
        // leader decides whether an assignment that seems older is current.
        if assignment.version < logged {
            let is_current = read_index::catch_up(self.servers).await
                && self.meta.assignment(&assignment.key()).as_ref() == Some(assignment);
            if !is_current {
                return false;
            }
        }
        assignment.version == logged
            || commit(replica, Action::SetAssignmentVersion(assignment.version)).await
    }

    async fn converge_config(&self, local: &LocalStream) {
        let mut changes = local.replica.assignment_changes();
        if drift::has_assigned_config(&local.replica) {
            // An earlier leader has written these updates and responded to them.
            local.updates.take();
        }
        loop {
            changes.mark_unchanged();
            // Take the updates first, so that the assignment written next includes all of them.
            let updates = local.updates.take();
            if self.write_config(&local.replica).await {
                self.respond_to_updates(local, updates).await;
                changes.changed().await.ok();
            } else {
                local.updates.restore(updates);
                timeout(CONFIG_RETRY, changes.changed()).await.ok();
            }
        }
    }

    /// True once the log has the configuration that was assigned at the time of the call.
    async fn write_config(&self, replica: &Replica) -> bool {
        if drift::has_assigned_config(replica) {
            return true;
        }
        let assignment = replica.assignment().clone();
        if !self.claim(replica, &assignment).await {
            return false;
        }
        let config = assignment.config;
        if replica.read(|machine| *machine.config() == config) {
            return true;
        }
        let mut scanned_seq = None;
        if ttls::needs_scan(replica, &config) {
            scanned_seq = ttls::scan(replica, 0).await;
            if scanned_seq.is_none() {
                return false;
            }
        }
        if promotion::prepare(replica, &config).await.is_none() {
            return false;
        }
        if config.retention != Retention::Limits {
            copied::keep_for_copies(self.env, self.accounts, replica).await;
        }
        let is_written = commit(replica, Action::UpdateConfig(Box::new(config))).await;
        if is_written && let Some(seq) = scanned_seq {
            ttls::scan(replica, seq).await;
        }
        is_written
    }

    async fn respond_to_updates(&self, local: &LocalStream, updates: VecDeque<Update>) {
        if updates.is_empty() {
            return;
        }
        // A client may publish to a new subject as soon as it has the response.
        if let Some(leadership) = local.leadership() {
            leadership.follows_config(&local.replica).await;
        }
        let response = respond("stream_update_response", &self.infos.stream_info(local));
        let (account, stream) = local.replica.key();
        for update in updates {
            api::answer(self.env, update.reply, response.clone());
            advisory::stream_action(self.env, &account, &stream, ActionKind::Modify);
        }
    }

    async fn converge_members(&self, replica: &Replica) {
        let Some(group) = replica.group().filter(|_| self.env.is_clustered()) else {
            return;
        };
        let mut changes = replica.assignment_changes();
        loop {
            changes.mark_unchanged();
            if drift::has_assigned_members(replica) {
                changes.changed().await.ok();
                continue;
            }
            let assignment = replica.assignment().clone();
            // Waiting for a replica to catch up is pointless once it is not assigned any more.
            let superseded = async {
                let mut changes = replica.assignment_changes();
                while replica.assignment().replicas == assignment.replicas {
                    changes.changed().await.ok();
                }
            };
            let attempt = async {
                if self.claim(replica, &assignment).await
                    && self.write_members(group, &assignment).await
                    && assignment.moving.is_some()
                {
                    self.report_moved(&assignment).await;
                }
            };
            tokio::select! {
                biased;
                () = superseded => continue,
                () = attempt => {}
            }
            timeout(MEMBERS_RETRY, changes.changed()).await.ok();
        }
    }

    /// True once the members are the assigned ones.
    async fn write_members(&self, group: &Group, assignment: &Assignment) -> bool {
        let desired = &assignment.replicas;
        let (with_leader, is_final) = next_members(desired, self.env.node());
        let change = async {
            if !drift::has_members(group, &with_leader) {
                let mut away = BTreeSet::from_iter(desired.iter().copied());
                away.retain(|node| !self.servers.is_online(*node));
                group.change_members_without(with_leader, &away).await?;
            }
            if is_final {
                return Ok(true);
            }
            // A leader that is leaving transfers first, which avoids an election. The next leader removes it.
            let stays = |node| desired.contains(&node);
            // Fall back to an evacuated server: if the move's target is being evacuated, this move must still end
            // before the next one can start.
            let next = leader_transfer::successor(self.servers, group, stays)
                .or_else(|| leader_transfer::any_successor(self.servers, group, stays));
            let next = next.ok_or(ChangeError::NoTarget)?;
            let local = self.registry.of_group(assignment.group);
            let local = local.ok_or(ChangeError::Closed)?;
            let reason = "the replica moves to another server";
            local.transfer_leader(next, None, reason).await?;
            Ok(false)
        };
        change.await.unwrap_or_else(|error| {
        let (account, stream) = assignment.key();
        match error {
            // The stream's info shows who is offline, and a lost quorum is logged elsewhere.
            ChangeError::Away(_) | ChangeError::NotLeader { .. } | ChangeError::Closed => {
                tracing::debug!(account, stream, %error, "stream membership change is pending");
            }
            _ => {
                tracing::warn!(account, stream, %error, "stream membership change failed; will retry");
            }
        }
        false
    })
    }

    async fn report_moved(&self, assignment: &Assignment) {
        let (account, name) = assignment.key();
        let report = rpc::ReportMoved {
            account,
            name,
            group: assignment.group,
            replicas: assignment.replicas.clone(),
            version: assignment.version,
        };
        match self.servers.meta_leader() {
            Some(leader) if leader == self.env.node() => self.meta.plan().finish_move(&report),
            Some(leader) => {
                rpc::call(&*self.env.peers, leader, &report, REPORT_TIMEOUT).await;
            }
            None => {}
        }
    }
}

async fn commit(replica: &Replica, action: Action) -> bool {
    matches!(replica.request(action).await, Some(Ok(_)))
}

/// The members that a leader writes, and whether they are the assigned ones. A leader never removes itself.
fn next_members(assigned: &[NodeId], leader: NodeId) -> (BTreeSet<NodeId>, bool) {
    let members = assigned.iter().copied().chain([leader]);
    (members.collect(), assigned.contains(&leader))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leaving_leader_stays_a_member_and_does_not_finish_the_move() {
        let [a, b, c] = [1, 2, 3].map(NodeId);
        assert_eq!(next_members(&[a, b], a), (BTreeSet::from([a, b]), true));
        assert_eq!(next_members(&[a, b], c), (BTreeSet::from([a, b, c]), false));
    }
}
