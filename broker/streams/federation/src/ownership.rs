//! Changes of a stream's ownership on the meta leader: the start and the end of a move to another cluster.

use jetstream::{ApiError, StreamConfig};
use replicas::meta::directory::EntryState;
use replicas::meta::{Assignment, Departure, MetaCommand, Ownership, Phase};

use super::Federation;
use super::errors::no_such_place;
use super::wire::{Arrival, Prepared};

/// Records that a stream is leaving for `target`, and asks that cluster to create the copy.
pub async fn begin(
    federation: &Federation,
    old: &Assignment,
    config: &StreamConfig,
    target: &str,
) -> Result<(), ApiError> {
    if config.num_replicas != old.config.num_replicas {
        return Err(ApiError::STREAM_MOVE_AND_SCALE);
    }
    let only_moved = StreamConfig {
        placement: config.placement.clone(),
        description: config.description.clone(),
        metadata: config.metadata.clone(),
        ..old.config.clone()
    };
    if *config != only_moved {
        return Err(ApiError::stream_update(
            "an update that moves a stream to another cluster can change only its placement, description and metadata",
        ));
    }
    if let Some(reason) = old.suspension().or_else(|| old.unsupported()) {
        return Err(ApiError::stream_offline_reason(reason));
    }
    if old.holders().all(|it| !federation.servers.is_online(it)) {
        return Err(ApiError::STREAM_OFFLINE);
    }
    if !federation.is_member(target) || !federation.is_reachable(target) {
        return Err(no_such_place(federation, target));
    }
    check_settled(federation, old).await?;
    let departure = Departure {
        id: federation.env.random.draw(),
        to: target.to_owned(),
        config: config.clone(),
        phase: Phase::Copying,
    };
    let leaving = departure.in_phase(Phase::Copying);
    if !set_ownership(federation, old, Some(leaving.clone())).await {
        return Err(ApiError::CLUSTER_NOT_AVAIL);
    }
    let (account, stream) = old.key();
    tracing::info!(account, stream, to = target, "stream move started");
    let old = Assignment {
        ownership: Some(leaving),
        ..old.clone()
    };
    // Without a response the move continues, and the controller repeats the request.
    let prepared = prepare(federation, &old, &departure)
        .await
        .unwrap_or(Ok(()));
    if let Err(error) = &prepared {
        abandon(federation, &old, &error.description).await;
    }
    prepared
}

/// Asks the target to create the copy. `None` if it does not respond.
pub(crate) async fn prepare(
    federation: &Federation,
    stream: &Assignment,
    departure: &Departure,
) -> Option<Prepared> {
    let arrival = Box::new(Arrival {
        id: departure.id,
        account: stream.account.clone(),
        config: departure.config.clone(),
        created_ns: stream.created_ns,
    });
    federation.call(&departure.to, arrival).await
}

/// Ends a move that cannot succeed. The stream stays here.
pub async fn abandon(federation: &Federation, stream: &Assignment, reason: &str) -> bool {
    let Some(departure) = stream.departure() else {
        return false;
    };
    let cancelled = departure.in_phase(Phase::Cancelled);
    let is_cancelled = set_ownership(federation, stream, Some(cancelled)).await;
    if is_cancelled {
        let (account, stream) = stream.key();
        let to = &departure.to;
        tracing::warn!(account, stream, to, reason, "stream move cancelled");
    }
    is_cancelled
}

/// Refuses to delete or move a stream until its last move has ended in both clusters. A source that found the copy
/// missing would serve its own stale stream again.
pub async fn check_settled(federation: &Federation, stream: &Assignment) -> Result<(), ApiError> {
    let source = || federation.holder(stream, |state| state <= EntryState::Leaving);
    if let Some(cluster) = source() {
        federation.sync(&cluster).await;
    }
    let is_duplicate = matches!(stream.ownership, Some(Ownership::Conflict { .. }));
    match stream.departure().is_some() || source().is_some() && !is_duplicate {
        true => Err(ApiError::STREAM_MOVE_IN_PROGRESS),
        false => Ok(()),
    }
}

/// On the meta leader: replaces the ownership if the stream still is as in `before`. True once that is applied.
pub(crate) async fn set_ownership(
    federation: &Federation,
    before: &Assignment,
    ownership: Option<Ownership>,
) -> bool {
    let (account, name) = before.key();
    let is_proposed = {
        let mut plan = federation.meta.plan();
        let command = MetaCommand::SetOwnership {
            account: account.clone(),
            name: name.clone(),
            ownership: ownership.clone(),
        };
        let is_unchanged = plan.stream(&account, &name).is_some_and(|now| {
            (now.group, &now.ownership, &now.config)
                == (before.group, &before.ownership, &before.config)
        });
        is_unchanged && command.is_readable() && plan.propose(&command).is_ok()
    };
    let applied = federation.applied(|meta| {
        let stream = meta.stream(&account, &name);
        stream.is_some_and(|stream| stream.ownership == ownership)
    });
    is_proposed && applied.await
}
