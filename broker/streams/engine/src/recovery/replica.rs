//! Reopens failed replicas. One that is corrupt or has diverged is rebuilt from the other replicas.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use consensus::{DIVERGED, Group, GroupId, NodeId, OpenError, Release, Start};
use coordination::meta_group::MetaGroup;
use coordination::offline::{REOPEN_BACKOFF, Reason};
use coordination::{Cluster, Registry, Servers, read_index};
use replicas::activity::Duty;
use replicas::env::{Env, StorageEnv};
use replicas::meta::{Assignment, META_GROUP};
use replicas::peer::rpc;
use replicas::replica::{self, Replica, repair, set_aside};
use replicas::tasks::Tasks;
use storage::wal::Loss;

use super::standalone;

/// How long a leader may take to release a replica.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a server may take to report its replica's voters.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const CORRUPT: &str = "replica files are corrupt";
const UNCONFIRMED: &str =
    "WAL corruption may have affected it; waiting for a meta leader to confirm its replicas";

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const CHECKS_PER_REPAIR: u32 = 8;

/// Reopens and repairs this server's replicas.
pub(crate) struct ReplicaRecovery {
    env: Arc<StorageEnv>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    registry: Arc<Registry>,
    tasks: Arc<Tasks>,
}

impl ReplicaRecovery {
    pub(crate) fn new(env: &Arc<StorageEnv>, cluster: &Cluster) -> ReplicaRecovery {
        ReplicaRecovery {
            env: env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
            tasks: cluster.tasks.clone(),
        }
    }

    /// Watches the meta group's replica, and repairs corrupt messages. The reconciler watches the streams' replicas.
    pub(crate) async fn run(self) {
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        for check in (1..=CHECKS_PER_REPAIR).cycle() {
            ticks.tick().await;
            self.reopen_meta().await;
            if check == CHECKS_PER_REPAIR {
                self.repair_messages();
            }
        }
    }

    /// Fetches known corrupt messages from other replicas, before a client needs them.
    fn repair_messages(&self) {
        let is_repairable = |replica: &Replica| {
            let has_others = replica.assignment().replicas.len() > 1;
            has_others && !repair::known(replica).is_empty()
        };
        for local in self.registry.due_while(Duty::Repair, is_repairable) {
            self.tasks
                .spawn(repair::repair_known(Arc::clone(&local.replica)));
        }
    }

    /// Reopens the meta group's replica if it has stopped. One that has diverged stays closed, because its whole store is in doubt.
    async fn reopen_meta(&self) {
        let meta = &self.meta;
        let Some(group) = meta
            .group()
            .filter(|it| it.is_stopped() && !it.has_diverged())
        else {
            return;
        };
        tracing::error!("meta group replica stopped; reopening it");
        group.halt().await;
        if self.env.is_clustered() {
            self.open_meta(Start::Join).await;
        } else {
            match self.env.consensus.local(META_GROUP, meta.clone()).await {
                Ok(group) => meta.attach(group, &self.env.executions),
                Err(error) => tracing::error!(%error, "cannot open the meta group"),
            }
        }
    }

    /// Opens the meta group's replica, retrying until it succeeds.
    pub(crate) async fn open_meta(&self, mut start: Start) {
        let consensus = &self.env.consensus;
        let meta = &self.meta;
        let mut retries = 0;
        loop {
            let opened = consensus.replicated(META_GROUP, start.clone(), meta.clone());
            match opened.await {
                Ok(group) => return meta.attach(group, &self.env.executions),
                Err(OpenError::Damaged(_)) => {
                    tracing::error!(
                        "meta group log is corrupt; asking the other servers to let this replica rejoin"
                    );
                    if let Some(release) = self.request_release(META_GROUP).await {
                        meta.is_rejoining.store(true, Ordering::Relaxed);
                        start = Start::Rejoin(release);
                        continue;
                    }
                }
                Err(error) => tracing::error!(%error, "cannot open the meta group"),
            }
            tokio::time::sleep(REOPEN_BACKOFF.delay(retries)).await;
            retries += 1;
        }
    }

    /// Opens a closed replica. `missing` is a corrupt message that is needed to apply its log. `start` overrides
    /// [`start_of`].
    pub(crate) async fn reopen(
        &self,
        assignment: Assignment,
        missing: Option<u64>,
        start: Option<Start>,
    ) -> Result<Arc<Replica>, Reason> {
        let group = assignment.group_id();
        if self.env.consensus.has_diverged(group) {
            let moved = set_aside::move_aside(&self.env, &assignment, DIVERGED).await;
            moved.map_err(|error| format!("{DIVERGED}, and cannot be set aside: {error}"))?;
            return self.rebuild(assignment, DIVERGED).await;
        }
        let others = assignment.holders().any(|node| node != self.env.node());
        let is_volatile = replica::is_volatile(&self.env, &assignment);
        convert_group(&self.env, &assignment).await?;
        let opened = Replica::open(self.env.clone(), assignment.clone());
        let replica = match opened {
            Ok(replica) => replica,
            Err(error) if error.is_corruption() && others => {
                return self.rebuild(assignment, CORRUPT).await;
            }
            Err(error) => return Err(error.into()),
        };
        if is_volatile {
            replica.attach_volatile();
            return Ok(replica);
        }
        let home = replica.come_home().await;
        home.map_err(|error| error.to_string())?;
        let consensus = &self.env.consensus;
        if !self.env.is_clustered() {
            let group = consensus.local(group, replica.clone()).await;
            replica.attach(group.map_err(|error| error.to_string())?);
            return Ok(replica);
        }
        if let Some(seq) = missing.filter(|_| others) {
            let restored = replicas::replica::repair::restore(&replica, seq).await;
            if !restored.map_err(|error| error.to_string())? {
                // The other replicas have since removed the message, so the command cannot be applied here. Rebuild
                // from their state.
                drop(replica);
                return self.rebuild(assignment, CORRUPT).await;
            }
        }
        let start = start.unwrap_or_else(|| start_of(&self.env, &assignment));
        let group = match self.open_group(&replica, start).await? {
            Err(OpenError::Damaged(group)) if others => {
                let release = self.request_release( group)
                .await
                .ok_or("Raft log is corrupt; waiting for a leader to remove this replica so that it can rejoin")?;
                let start = Start::Rejoin(release);
                consensus.replicated(group, start, replica.clone()).await
            }
            opened => opened,
        };
        replica.attach(group.map_err(|error| error.to_string())?);
        Ok(replica)
    }

    /// Opens a stream's replicated group. Consensus lets a sole voter continue after WAL corruption, but the corruption may
    /// have removed the entries that added other voters. The outer error means that this cannot be checked yet.
    pub(crate) async fn open_group(
        &self,
        replica: &Arc<Replica>,
        start: Start,
    ) -> Result<Result<Group, OpenError>, Reason> {
        let group = GroupId(replica.id());
        if self.env.wal.loss(group) == Loss::Possible {
            if !read_index::catch_up(&self.servers).await {
                return Err(UNCONFIRMED.into());
            }
            if !self.is_sole_voter(replica).await {
                return Ok(Err(OpenError::Damaged(group)));
            }
        }
        let consensus = &self.env.consensus;
        Ok(consensus.replicated(group, start, replica.clone()).await)
    }

    /// Whether every other member that holds the stream confirms that it knows of no voter but this one. The meta state
    /// must be current.
    async fn is_sole_voter(&self, replica: &Replica) -> bool {
        let (here, group) = (self.env.node(), replica.id());
        let stream = self.meta.assignment(&replica.key());
        let Some(stream) = stream.filter(|it| it.group == group && it.is_held_by(here)) else {
            return false;
        };
        let request = rpc::LogEnds {
            groups: vec![group],
            fenced: BTreeSet::new(),
        };
        let is_witness = |node: &NodeId| *node != here && self.meta.is_listed(*node);
        for node in Vec::from_iter(stream.holders().filter(is_witness)) {
            let ends = rpc::call(&*self.env.peers, node, &request, QUERY_TIMEOUT).await;
            let Some([(_, end)]) = ends.as_deref() else {
                let server = self.servers.server_name(node);
                tracing::warn!(
                    group,
                    server,
                    "server has not reported the voters of a group with a corrupt log; remove it if it is lost for good"
                );
                return false;
            };
            if end.voter_sets.iter().flatten().any(|voter| *voter != here) {
                return false;
            }
        }
        true
    }

    /// Deletes a replica's files and rejoins its group with an empty one.
    async fn rebuild(&self, assignment: Assignment, why: &str) -> Result<Arc<Replica>, Reason> {
        let group = assignment.group_id();
        let release = self.request_release(group).await.ok_or_else(|| {
            format!("{why}; waiting for a leader to remove this replica so that it can be rebuilt")
        })?;
        let discarded = Replica::discard(&self.env, &assignment).await;
        discarded.map_err(|error| error.to_string())?;
        let replica = Replica::open(self.env.clone(), assignment)?;
        let (consensus, start) = (&self.env.consensus, Start::Rejoin(release));
        let group = consensus.replicated(group, start, replica.clone()).await;
        replica.attach(group.map_err(|error| error.to_string())?);
        Ok(replica)
    }

    /// Asks the group's leader, whichever peer that is, to remove this server's replica.
    async fn request_release(&self, group: GroupId) -> Option<Release> {
        let peers = self.servers.connected();
        let request = rpc::ReleaseReplica { group: group.0 };
        let call = |peer| rpc::call(&*self.env.peers, peer, &request, RELEASE_TIMEOUT);
        for call in Vec::from_iter(peers.into_iter().map(call)) {
            if let Some(Some(release)) = call.await {
                return Some(release);
            }
        }
        None
    }

    /// Handles [`rpc::ReleaseReplica`].
    pub(crate) async fn release(&self, group: GroupId, node: NodeId) -> Option<Release> {
        let group = match group {
            META_GROUP => self.meta.group(),
            group => self.env.consensus.group(group),
        }?;
        if group.leader() != Some(self.env.node()) {
            return None;
        }
        let released = group.release(node).await;
        let name = self.servers.server_name(node);
        match released {
            Ok(release) => {
                tracing::warn!(group = %group.id(), server = name, "removed a corrupt or diverged replica from its Raft group so that it can rejoin");
                Some(release)
            }
            Err(error) => {
                tracing::warn!(group = %group.id(), server = name, %error, "cannot remove a corrupt or diverged replica from its Raft group");
                None
            }
        }
    }

    /// Clears the WAL's corruption report once no replica needs it. The meta state must be current.
    pub(crate) fn clear_wal_corruption(&self) {
        let wal = &self.env.wal;
        if !wal.damaged().is_empty() && self.is_corruption_handled() {
            tracing::warn!(
                "WAL corruption handled: every affected replica has recovered or is offline and \
             marked corrupt"
            );
            wal.damage_handled();
        }
    }

    /// Whether every assigned replica is either open, or offline with its loss recorded in the WAL.
    fn is_corruption_handled(&self) -> bool {
        let expected = self.meta.streams(|it| it.is_held_by(self.env.node()));
        expected.iter().all(|stream| {
            if let Some(reason) = self.registry.offline.reason(&stream.key()) {
                // A recorded loss would outlast the next attempt, which may let the replica continue.
                let remember = || self.env.wal.remember_loss(stream.group_id());
                return reason.text != UNCONFIRMED && remember().unwrap_or(false);
            }
            let local = self.registry.of_group(stream.group);
            local.is_some_and(|local| local.replica.is_attached())
        })
    }
}

/// Converts a closed replica's group between local and replicated, to match how this server runs now.
pub(crate) async fn convert_group(
    env: &Arc<StorageEnv>,
    assignment: &Assignment,
) -> Result<(), Reason> {
    let group = assignment.group_id();
    let open = || Replica::open(env.clone(), assignment.clone());
    let converted = match env.is_clustered() {
        _ if replica::is_volatile(env, assignment) => Ok(()),
        true if env.consensus.is_local(group) => env.consensus.admit_others(group, open()?).await,
        false if env.consensus.is_replica(group) => {
            standalone::convert_group(env, group, open()?).await
        }
        _ => Ok(()),
    };
    Ok(converted.map_err(|error| error.to_string())?)
}

/// How a replica with an empty log starts. Bootstrapping again after a restart is harmless, because the founders are
/// always the same.
pub(crate) fn start_of(env: &Env, assignment: &Assignment) -> Start {
    match assignment.founders.contains(&env.node()) {
        true => Start::Founding(assignment.founders.iter().copied().collect()),
        false => Start::Join,
    }
}
