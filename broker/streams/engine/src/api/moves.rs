//! Requests that move a stream's replicas to other servers.
//!
//! The meta leader decides where replicas belong. The stream's leader then changes the group's members.

use std::sync::Arc;

use consensus::NodeId;
use coordination::accounts::Accounts;
use coordination::assignment::choose;
use coordination::meta_group::MetaGroup;
use coordination::meta_group::plan::Plan;
use coordination::sizes::Sizes;
use coordination::{Cluster, Registry, Servers, assignment};
use jetstream::api::{ApiRequest, PeerRequest, SUCCESS, StreamMoveRequest};
use jetstream::{ApiError, StreamConfig};
use replicas::env::Env;
use replicas::meta::{Assignment, MetaCommand, Origin};
use replicas::replica::Replica;

use super::messages::stated;
use super::{Handled, Infos, Job, Outcome, changes};

/// Handles the requests that move a stream's replicas.
pub(super) struct Moves {
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    registry: Arc<Registry>,
    accounts: Arc<Accounts>,
    infos: Arc<Infos>,
}

impl Moves {
    pub(super) fn new(cluster: &Cluster, accounts: Arc<Accounts>, infos: Arc<Infos>) -> Moves {
        Moves {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
            accounts,
            infos,
        }
    }

    async fn measure(&self, account: &str, name: &str) -> Sizes {
        let group = self.meta.stream(account, name).map(|it| it.group);
        Sizes::measure(&self.servers, &self.registry, group.as_slice()).await
    }

    /// Replaces one of a stream's servers with another. Peer removal and evacuation work alike here: the old replica is
    /// dropped once the stream has a new one.
    pub(crate) async fn remove_peer(&self, job: &Job, request: &ApiRequest<'_>) -> Handled {
        let peer = named_peer(job)?.peer;
        let sizes = self.measure(&job.account, request.stream).await;
        let commit = {
            let mut plan = self.meta.plan();
            let stream = plan.stream(&job.account, request.stream);
            let stream = stream.ok_or(ApiError::STREAM_NOT_FOUND)?;
            let leaving =
                holder(&self.servers, &stream, &peer).ok_or(ApiError::CLUSTER_PEER_NOT_MEMBER)?;
            let staying = others(&stream, Some(leaving));
            let replicas = choose(&self.servers, &plan, &sizes, &stream.account, |it| {
                it.relocate(&stream, &staying)
            });
            let replicas = replicas.map_err(|reason| {
                // The API error has a fixed text, so the reason is logged.
                tracing::warn!(account = job.account, stream = request.stream, %reason, "cannot replace a peer");
                ApiError::PEER_REMAP
            })?;
            let moved = stream.moved_to(replicas, self.env.now_ns(), None);
            plan.commit(&MetaCommand::update(moved, None))
        };
        changes::committed(commit).await?;
        Ok(Outcome::respond(request.verb, &SUCCESS))
    }

    /// The system account's request to move one replica of a stream off a server, or all replicas whose servers lack
    /// the given tags.
    pub(crate) async fn move_stream(&self, job: &Job, request: &ApiRequest<'_>) -> Handled {
        let sizes = self.measure(request.rest, request.stream).await;
        let mut plan = self.meta.plan();
        let body: StreamMoveRequest = job.read(jetstream::json::parse)?;
        if !self.accounts.knows_account(request.rest) {
            return Err(ApiError::NO_ACCOUNT.into());
        }
        let stream = plan
            .stream(request.rest, request.stream)
            .ok_or(ApiError::STREAM_NOT_FOUND)?;
        let moved = self.moved(&plan, &sizes, &stream, &body)?;
        let command = MetaCommand::update(moved, Some(job.reply_to()));
        Ok(changes::propose(&mut plan, &command))
    }

    /// The stream's configuration with a move request's tags, if no servers of this cluster can serve that request.
    pub(crate) fn unmet_placement(&self, job: &Job, stream: &Assignment) -> Option<StreamConfig> {
        let body: StreamMoveRequest = job.read(jetstream::json::parse).ok()?;
        let is_unmet = !self.env.is_clustered()
            || self
                .moved(&self.meta.plan(), &Sizes::default(), stream, &body)
                .is_err_and(|error| assignment::lacks_servers(&error));
        (is_unmet && !body.tags.is_empty()).then(|| with_tags(stream, &body.tags))
    }

    fn moved(
        &self,
        plan: &Plan<'_>,
        sizes: &Sizes,
        stream: &Assignment,
        body: &StreamMoveRequest,
    ) -> Result<Assignment, ApiError> {
        let leaving = match body.server.as_str() {
            "" => None,
            name => {
                let here = self.servers.cluster_name();
                let is_here = body.cluster.is_empty() || Some(&body.cluster) == here.as_ref();
                let node = self.servers.server_named(name);
                let node = node.filter(|_| is_here);
                let node = node.ok_or(ApiError::CLUSTER_SERVER_NOT_MEMBER)?;
                if !stream.replicas.contains(&node) {
                    return Err(ApiError::CLUSTER_PEER_NOT_MEMBER);
                }
                Some(node)
            }
        };
        // If the request names no server, the last replica moves, because that is rarely the leader.
        let one = leaving.or(stream.replicas.last().copied());
        let rest = others(stream, one);
        let replicas = if body.tags.is_empty() {
            choose(&self.servers, plan, sizes, &stream.account, |it| {
                it.relocate(stream, &rest)
            })?
        } else {
            // If too few servers have the tags for all replicas, as with a tag unique to one server, only one replica
            // moves to them.
            let place = |stream: &Assignment, keep, leaving, tags| {
                choose(&self.servers, plan, sizes, &stream.account, |it| {
                    it.place_without(stream, keep, leaving, tags)
                })
            };
            let desired = Assignment {
                config: with_tags(stream, &body.tags),
                ..stream.clone()
            };
            let staying = others(stream, leaving);
            place(&desired, &staying, leaving, &[])
                .or_else(|error| place(stream, &rest, one, &body.tags).map_err(|_| error))?
        };
        if stream.moving.is_some() {
            return Err(ApiError::STREAM_MOVE_IN_PROGRESS);
        }
        Ok(stream
            .clone()
            .moved_to(replicas, self.env.now_ns(), Some(Origin::of(stream))))
    }

    /// Cancels a move. `account` is that of the stream.
    pub(crate) async fn cancel_move(&self, account: &str, request: &ApiRequest<'_>) -> Handled {
        let name = request.stream;
        if !self.accounts.knows_account(account) {
            return Err(ApiError::NO_ACCOUNT.into());
        }
        let sizes = self.measure(account, name).await;
        let commit = {
            let mut plan = self.meta.plan();
            let mut stream = plan
                .stream(account, name)
                .ok_or(ApiError::STREAM_NOT_FOUND)?;
            let origin = stream.moving.as_ref().and_then(|it| it.origin.clone());
            let origin = origin.ok_or(ApiError::STREAM_RECONFIGURE_NOT_IN_PROGRESS)?;
            stream.config.num_replicas = origin.num_replicas;
            stream.config.placement = origin.placement;
            let is_listed = |node: &NodeId| self.meta.is_listed(*node);
            stream.replicas = match origin.replicas.iter().all(is_listed) {
                true => origin.replicas,
                // One of the original servers has since been removed or replaced.
                false => {
                    let keep = Vec::from_iter(origin.replicas.into_iter().chain(stream.holders()));
                    choose(&self.servers, &plan, &sizes, &stream.account, |it| {
                        it.place_updated(&stream, &stream.config, &keep)
                    })?
                }
            };
            plan.commit(&MetaCommand::update(stream, None))
        };
        changes::committed(commit).await?;
        Ok(self.infos.gathered_info(account, name, request.verb).await)
    }
}

/// Handles a peer removal for a consumer. Consumers share their stream's servers, so a consumer alone cannot be moved
/// off one.
pub(crate) fn remove_consumer_peer(
    servers: &Servers,
    replica: &Replica,
    job: &Job,
    request: &ApiRequest<'_>,
) -> Handled {
    let peer = named_peer(job)?.peer;
    if !replica.read(|machine| machine.consumers().contains_key(request.consumer)) {
        return Err(ApiError::CONSUMER_NOT_FOUND.into());
    }
    let stream = replica.assignment().clone();
    Ok(match holder(servers, &stream, &peer) {
        None => ApiError::CLUSTER_PEER_NOT_MEMBER.into(),
        Some(_) => ApiError::PEER_REMAP.into(),
    })
}

fn with_tags(stream: &Assignment, tags: &[String]) -> StreamConfig {
    let mut config = stream.config.clone();
    let placement = config.placement.get_or_insert_default();
    placement.tags.extend_from_slice(tags);
    config
}

pub(super) fn others(stream: &Assignment, leaving: Option<NodeId>) -> Vec<NodeId> {
    let replicas = stream.replicas.iter().copied();
    replicas.filter(|node| Some(*node) != leaving).collect()
}

/// The body of a request that has to name a server.
pub(crate) fn named_peer(job: &Job) -> Result<PeerRequest, ApiError> {
    let body: PeerRequest = stated(job)?;
    if body.peer.is_empty() && body.peer_id.is_empty() {
        return Err(ApiError::BAD_REQUEST);
    }
    Ok(body)
}

/// The server of this name or id, if it holds the stream.
fn holder(servers: &Servers, stream: &Assignment, peer: &str) -> Option<NodeId> {
    stream
        .holders()
        .find(|node| servers.server_name(*node) == peer || node.to_string() == peer)
}
