//! Requests of the system account about whole servers and accounts.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{ChangeError, NodeId};
use coordination::candidates::Candidates;
use coordination::membership::{Drain, MembershipChanges};
use coordination::meta_group::MetaGroup;
use coordination::{Cluster, Servers, leader_transfer};
use jetstream::ApiError;
use jetstream::api::{
    EvacuateRequest, FenceRequest, Initiated, PeerRequest, RescueResponse, SUCCESS, Verb,
};
use replicas::env::StorageEnv;
use replicas::meta::{Assignment, MetaCommand};

use super::messages::stated;
use super::{Handled, Job, Outcome, changes, moves};
use crate::recovery::rescue;
use crate::recovery::streams::{Losses, QuorumRecovery};

/// Handles the requests about whole servers.
pub(super) struct ServerRequests {
    /// The store is needed only to record the permit of a rescue.
    env: Arc<StorageEnv>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    membership: Arc<MembershipChanges>,
    losses: Arc<Losses>,
    recovery: QuorumRecovery,
    /// Held while an offline server is removed, so that two of them are not each taken to have the other's streams.
    offline_removal: tokio::sync::Mutex<()>,
}

impl ServerRequests {
    pub(super) fn new(
        storage: &Arc<StorageEnv>,
        cluster: &Cluster,
        membership: &Arc<MembershipChanges>,
        losses: &Arc<Losses>,
    ) -> ServerRequests {
        ServerRequests {
            env: storage.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            membership: membership.clone(),
            losses: losses.clone(),
            recovery: QuorumRecovery::new(cluster, losses.clone()),
            offline_removal: tokio::sync::Mutex::default(),
        }
    }

    /// Removes a server from the cluster. A running server hands over its replicas first. So does an offline one that a
    /// stream needs, unless its store is [fenced](Self::fence).
    pub(crate) async fn remove(&self, job: &Job) -> Handled {
        let node = self.member(&moves::named_peer(job)?)?;
        if node == self.env.node() {
            // The meta leader cannot remove itself. It transfers the leadership, and the client retries with the next
            // leader.
            leader_transfer::hand_over_meta(&self.servers).await;
            return Err(ApiError::CLUSTER_NOT_AVAIL.into());
        }
        if self.servers.is_online(node) {
            // Only unreplicated streams need another server, because a replicated stream can run with one replica fewer.
            self.check_movable(node, |stream| stream.replicas.len() == 1)
                .await?;
            self.begin_removal(node, Drain::Required).await?;
            return Ok(Outcome::respond(Verb::ServerRemove, &SUCCESS));
        }
        let _turn = self.offline_removal.lock().await;
        let dependents = self.recovery.dependents(node).await;
        let drain = match dependents.is_empty() && !self.servers.is_online(node) {
            true => Drain::Waived,
            false => Drain::Required,
        };
        self.begin_removal(node, drain).await?;
        let Some((account, stream)) = dependents.first() else {
            return Ok(Outcome::respond(Verb::ServerRemove, &SUCCESS));
        };
        Err(ApiError::raft_general(format_args!(
            "server {:?} is offline, and stream '{account} > {stream}' cannot continue without it; it will be removed \
             once it has returned and handed over its replicas. If its store is lost, approve the loss under \
             lost_quorum on the meta leader's /quorumz, or delete the stream and repeat this request",
            self.servers.server_name(node)
        ))
        .into())
    }

    async fn begin_removal(&self, node: NodeId, drain: Drain) -> Result<(), ApiError> {
        let removed = self.membership.remove(node, drain).await;
        removed.map_err(|error| match error {
            ChangeError::InProgress => ApiError::CLUSTER_SERVER_MEMBER_CHANGE_INFLIGHT,
            ChangeError::NotLeader { .. } => ApiError::CLUSTER_NOT_AVAIL,
            ChangeError::Away(nodes) => ApiError::raft_general(format_args!(
                "the cluster needs this server while these are offline or behind: {}",
                self.servers.names(nodes).join(", ")
            )),
            error => ApiError::raft_general(error),
        })
    }

    /// Every server answers `META.RESCUE`.
    pub(crate) async fn rescue(&self, job: &Job) -> Outcome {
        let Some(group) = self.meta.group() else {
            return Outcome::Silent;
        };
        let error = match job.read(jetstream::json::parse) {
            _ if jetstream::json::is_blank(&job.payload) => ApiError::BAD_REQUEST,
            Ok(request) => rescue::handle(&self.env, &self.servers, &group, request).await,
            Err(error) => error,
        };
        let response = RescueResponse {
            error,
            server: self.env.options.server_name.clone(),
            server_id: self.env.options.server_id.clone(),
        };
        Outcome::respond(Verb::MetaRescue, &response)
    }

    /// Fences lost stores, so that the streams which wait for them continue without them.
    pub(crate) async fn fence(&self, job: &Job) -> Handled {
        let body = job.read(jetstream::json::parse)?;
        let nodes = self.lost_stores(&body)?;
        // This is the approval that their removal has waited for.
        for node in &nodes {
            if self.meta.read(|meta| meta.retiring().contains(node)) {
                self.begin_removal(*node, Drain::Waived).await?;
            }
        }
        let commit = self.meta.plan().commit(&MetaCommand::FenceStores { nodes });
        changes::committed(commit).await?;
        tracing::warn!(peer_ids = body.peer_ids.join(","), "fencing lost stores");
        let response = Initiated { initiated: true };
        Ok(Outcome::respond(Verb::ServerFence, &response))
    }

    fn lost_stores(&self, body: &FenceRequest) -> Result<BTreeSet<NodeId>, ApiError> {
        let refusal = |reason: &str| {
            ApiError::cluster_no_peers(format_args!(
                "{reason}; send the peer_ids of lost_quorum on the meta leader's /quorumz"
            ))
        };
        let fenced = self.meta.read(|meta| meta.fenced_stores().clone());
        let losses = self.losses.lock().clone();
        let lost = losses.iter().flat_map(|loss| &loss.stream.gone);
        let lost: BTreeSet<NodeId> = lost.chain(&fenced).copied().collect();
        let named = body.peer_ids.iter().map(|id| {
            let node = lost.iter().copied().find(|node| node.to_string() == *id);
            node.filter(|node| !self.servers.is_online(*node))
                .ok_or_else(|| {
                    refusal(&format!(
                        "no stream has lost its quorum with the store {id:?}"
                    ))
                })
        });
        let named: BTreeSet<NodeId> = named.collect::<Result<_, _>>()?;
        let after = &named | &fenced;
        let is_repeated = !named.is_empty() && after == fenced;
        match is_repeated || losses.iter().any(|loss| loss.stream.gone.is_subset(&after)) {
            true => Ok(named),
            false => Err(refusal(
                "no stream could continue without only these stores",
            )),
        }
    }

    /// Moves all replicas and leaderships off a server, which gets no new ones until it restarts or the evacuation is
    /// cancelled. Refused if the other servers cannot hold them.
    pub(crate) async fn evacuate(&self, job: &Job) -> Handled {
        let body: EvacuateRequest = stated(job)?;
        let peer = PeerRequest {
            peer: body.peer,
            peer_id: body.peer_id,
        };
        if peer.peer.is_empty() && peer.peer_id.is_empty() {
            return Err(ApiError::BAD_REQUEST.into());
        }
        let node = self.member(&peer)?;
        if body.cancel {
            return Ok(match self.membership.cancel_evacuation(node).await {
                Ok(()) => Outcome::respond(Verb::ServerEvacuate, &SUCCESS),
                Err(ChangeError::InProgress) => {
                    ApiError::CLUSTER_SERVER_MEMBER_CHANGE_INFLIGHT.into()
                }
                Err(_) => ApiError::CLUSTER_NOT_AVAIL.into(),
            });
        }
        self.check_movable(node, |_| true).await?;
        let command = MetaCommand::SetEvacuating {
            node,
            evacuating: true,
        };
        let commit = self.meta.plan().commit(&command);
        changes::committed(commit).await?;
        Ok(Outcome::respond(Verb::ServerEvacuate, &SUCCESS))
    }

    /// Whether the other servers can take this one's replicas of the selected streams.
    async fn check_movable(
        &self,
        node: NodeId,
        is_selected: impl Fn(&Assignment) -> bool,
    ) -> Result<(), ApiError> {
        let name = self.servers.server_name(node);
        let sizes = self.membership.sizes_on(node).await;
        let plan = self.meta.plan();
        let mut candidates = Candidates::new(&self.servers, &plan, sizes);
        candidates.exclude(node);
        let others = candidates.servers();
        if others == 0 {
            let text = format!("no server other than {name:?} is eligible for placement");
            return Err(ApiError::cluster_no_peers(text));
        }
        for stream in plan.streams(|stream| stream.replicas.contains(&node) && is_selected(stream))
        {
            let staying = moves::others(&stream, Some(node));
            candidates.relocate(&stream, &staying).map_err(|refusal| {
                let (account, stream) = (&stream.account, &stream.config.name);
                ApiError::cluster_no_peers(format!(
                    "cannot move stream '{account} > {stream}' off server {name:?}: {refusal}"
                ))
            })?;
        }
        Ok(())
    }

    /// The server that a request names. Its ID takes precedence over its name.
    fn member(&self, body: &PeerRequest) -> Result<NodeId, ApiError> {
        // A founder may be a voter without a record. Reports show its ID as its name.
        let with_id = |id: &str| {
            let voters = self.meta.voters();
            self.meta.read(|meta| {
                let mut servers = meta.servers().keys().copied().chain(voters);
                servers.find(|node| node.to_string() == id)
            })
        };
        let node = match body.peer_id.as_str() {
            "" => self
                .servers
                .server_named(&body.peer)
                .or_else(|| with_id(&body.peer)),
            id => with_id(id),
        };
        node.ok_or(ApiError::CLUSTER_SERVER_NOT_MEMBER)
    }
}
