//! A stream leader's part of reconciliation: writes the assigned configuration and members to the stream's log.
//!
//! It keeps no progress of its own, so any leader continues where the last one stopped. Every write is preceded by
//! [`claim`], which keeps a leader with a lagging meta state from undoing a later assignment.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use consensus::{ChangeError, Group, NodeId};
use jetstream::api::advisory::ActionKind;
use jetstream::api::respond;
use jetstream::command::Action;
use jetstream::config::Retention;
use tokio::time::timeout;

use super::copied;
use crate::api;
use crate::cluster::accounts::Accounts;
use crate::cluster::{Cluster, drift, read_index, succession};
use crate::leader::{LocalStream, Update};
use crate::level::Level;
use crate::meta::Assignment;
use crate::peer::rpc;
use crate::replica::{Replica, advisory, promotion, ttls};

/// Pauses after a failed attempt. A new assignment ends them early.
const CONFIG_RETRY: Duration = Duration::from_millis(100);
const MEMBERS_RETRY: Duration = Duration::from_millis(500);
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs for one leadership and never returns. An update does not wait for a new replica to catch up.
pub(super) async fn run(cluster: &Arc<Cluster>, accounts: &Accounts, local: &LocalStream) {
    let members = converge_members(cluster, &local.replica);
    futures::future::join(converge_config(cluster, accounts, local), members).await;
}

/// Makes sure that no newer assignment has been in the log, and records this one's version there.
async fn claim(cluster: &Cluster, replica: &Replica, assignment: &Assignment) -> bool {
    let logged = replica.read(|machine| machine.assignment_version());
    let is_versioned = assignment.version > 0 || cluster.env.level.get() >= Level::V3;
    // Below level 3 only the meta leader can tell. It also has the last word after a forced recovery, in which a corrupt
    // replica can keep a version that the meta state never received.
    if !is_versioned || assignment.version < logged {
        let is_current = read_index::catch_up(&cluster.servers).await
            && cluster.meta.assignment(&assignment.key()).as_ref() == Some(assignment);
        if !is_current {
            return false;
        }
    }
    assignment.version == logged
        || commit(replica, Action::SetAssignmentVersion(assignment.version)).await
}

async fn commit(replica: &Replica, action: Action) -> bool {
    matches!(replica.request(action).await, Some(Ok(_)))
}

async fn converge_config(cluster: &Arc<Cluster>, accounts: &Accounts, local: &LocalStream) {
    let mut changes = local.replica.assignment_changes();
    if drift::has_assigned_config(&local.replica) {
        // An earlier leader wrote these, and responded.
        local.updates.take();
    }
    loop {
        changes.mark_unchanged();
        // Taken first, so that the assignment which is written includes all of them.
        let updates = local.updates.take();
        if write_config(cluster, accounts, &local.replica).await {
            respond_to_updates(cluster, local, updates).await;
            changes.changed().await.ok();
        } else {
            local.updates.restore(updates);
            timeout(CONFIG_RETRY, changes.changed()).await.ok();
        }
    }
}

/// True once the log has the configuration that was assigned at the time of the call.
async fn write_config(cluster: &Arc<Cluster>, accounts: &Accounts, replica: &Replica) -> bool {
    if drift::has_assigned_config(replica) {
        return true;
    }
    let assignment = replica.assignment.read().clone();
    if !claim(cluster, replica, &assignment).await {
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
        copied::keep_for_copies(cluster, accounts, replica).await;
    }
    let is_written = commit(replica, Action::UpdateConfig(Box::new(config))).await;
    if is_written && let Some(seq) = scanned_seq {
        ttls::scan(replica, seq).await;
    }
    is_written
}

async fn respond_to_updates(
    cluster: &Arc<Cluster>,
    local: &LocalStream,
    updates: VecDeque<Update>,
) {
    if updates.is_empty() {
        return;
    }
    // A client may publish to a new subject as soon as it has the response.
    if let Some(leadership) = local.leadership() {
        leadership.follows_config(&local.replica).await;
    }
    let response = respond("stream_update_response", &api::stream_info(cluster, local));
    let (account, stream) = local.replica.key();
    for update in updates {
        api::answer(&cluster.env, update.reply, response.clone());
        advisory::stream_action(&cluster.env, &account, &stream, ActionKind::Modify);
    }
}

async fn converge_members(cluster: &Arc<Cluster>, replica: &Replica) {
    let Some(group) = replica.group().filter(|_| cluster.env.is_clustered()) else {
        return;
    };
    let mut changes = replica.assignment_changes();
    loop {
        changes.mark_unchanged();
        if drift::has_assigned_members(replica) {
            changes.changed().await.ok();
            continue;
        }
        let assignment = replica.assignment.read().clone();
        // Waiting for a replica to catch up is pointless once it is not assigned any more.
        let superseded = async {
            let mut changes = replica.assignment_changes();
            while replica.assignment.read().replicas == assignment.replicas {
                changes.changed().await.ok();
            }
        };
        let attempt = async {
            if claim(cluster, replica, &assignment).await
                && write_members(cluster, group, &assignment).await
                && assignment.moving.is_some()
            {
                report_moved(cluster, &assignment).await;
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
async fn write_members(cluster: &Arc<Cluster>, group: &Group, assignment: &Assignment) -> bool {
    let wanted: BTreeSet<NodeId> = assignment.replicas.iter().copied().collect();
    let here = cluster.env.node();
    let change = async {
        let with_leader: BTreeSet<NodeId> = wanted.iter().copied().chain([here]).collect();
        if !drift::has_members(group, &with_leader) {
            let away = wanted
                .iter()
                .filter(|node| !cluster.servers.is_online(**node));
            let away = away.copied().collect();
            group.change_members_without(with_leader, &away).await?;
        }
        if wanted.contains(&here) {
            return Ok(true);
        }
        // A leader that is leaving transfers first, which avoids an election. The next leader removes it.
        let stays = |node| wanted.contains(&node);
        // A move to a server that is evacuated meanwhile has to end before the stream can move on.
        let next = succession::successor(&cluster.servers, group, stays)
            .or_else(|| succession::any_successor(&cluster.servers, group, stays));
        let next = next.ok_or(ChangeError::NoTarget)?;
        let local = cluster
            .registry
            .of_group(assignment.group)
            .ok_or(ChangeError::Closed)?;
        local.transfer_leader(next, None).await.map(|_| false)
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

async fn report_moved(cluster: &Cluster, assignment: &Assignment) {
    let (account, name) = assignment.key();
    let report = rpc::ReportMoved {
        account,
        name,
        group: assignment.group,
        replicas: assignment.replicas.clone(),
        version: assignment.version,
    };
    match cluster.servers.meta_leader() {
        Some(leader) if leader == cluster.env.node() => cluster.meta.plan().finish_move(&report),
        Some(leader) => drop(rpc::call(&*cluster.env.peers, leader, &report, REPORT_TIMEOUT).await),
        None => {}
    }
}
