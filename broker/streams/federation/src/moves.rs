//! The meta leaders' part in a move between clusters. The source records each decision before it notifies the target,
//! and retries until the target confirms. The target drops a copy on its own only if the move is evidently over.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coordination::assignment;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jetstream::ApiError;
use replicas::meta::directory::EntryState;
use replicas::meta::{Assignment, MetaCommand, MetaState, Ownership, Phase};

use super::{errors, ownership};
use crate::Federation;
use crate::host::Host;
use crate::rules::{Claim, Refusal};
use crate::wire::{Abort, Activate, Arrival, Conclude, Prepared};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time between two attempts of the same step.
const RETRY: Duration = Duration::from_secs(1);

pub(super) async fn run(federation: Arc<Federation>) {
    let (mut moving, mut seen_at) = (Vec::new(), None);
    let (mut steps, mut running) = (FuturesUnordered::new(), BTreeSet::new());
    loop {
        tokio::select! {
            biased;
            Some(step) = steps.next() => drop(running.remove(&step)),
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
        if !federation.meta.is_leader() {
            continue;
        }
        let applied = Some(federation.meta.applied_index());
        if std::mem::replace(&mut seen_at, applied) != applied {
            moving = federation.meta.streams(Assignment::is_changing_cluster);
        }
        for stream in &moving {
            let departure = stream.departure().map(|it| (it.id, it.phase as u8));
            let step = (stream.group, departure);
            if running.insert(step) {
                let (federation, stream) = (&federation, stream.clone());
                steps.push(async move {
                    advance(federation, &stream).await;
                    tokio::time::sleep(RETRY).await;
                    step
                });
            }
        }
    }
}

async fn advance(federation: &Federation, stream: &Assignment) {
    let Some(departure) = stream.departure() else {
        return drop_if_abandoned(federation, stream).await;
    };
    let (key, id, to) = (stream.key(), departure.id, &departure.to);
    if !federation.is_member(to) {
        ownership::set_ownership(federation, stream, None).await;
        return;
    }
    match departure.phase {
        Phase::Copying => {
            // The client may already have seen the move accepted. So it is not cancelled because a claim timed out, or
            // because the target has just started and has no contact with the other clusters.
            if let Some(Err(error)) = ownership::prepare(federation, stream, departure).await
                && error.err_code != ApiError::CLUSTER_NOT_AVAIL.err_code
            {
                ownership::abandon(federation, stream, &error.description).await;
            }
        }
        Phase::Cancelled => {
            if federation.call(to, Abort { key, id }).await == Some(true) {
                ownership::set_ownership(federation, stream, None).await;
            }
        }
        Phase::Committed => {
            let activate = Activate {
                key: key.clone(),
                id,
                created_ns: stream.created_ns,
            };
            match federation.call(to, activate).await {
                // Sync with the target first, so that requests find the copy before the original is gone.
                Some(true) if federation.sync(to).await && remove(federation, stream).await => {
                    tracing::info!(account = key.0, stream = key.1, to, "stream move completed");
                }
                Some(false) => {
                    ownership::abandon(federation, stream, "the target has lost its copy").await;
                }
                _ => {}
            }
        }
    }
}

/// On the target: deletes a copy if another cluster serves the stream and is not moving it. A delayed call can create
/// such a copy after its move has ended, and no source would ever abort it.
async fn drop_if_abandoned(federation: &Federation, copy: &Assignment) {
    let serving = || federation.holder(copy, |state| state == EntryState::Serving);
    if let Some(source) = serving()
        && federation.sync(&source).await
        && serving() == Some(source)
        && remove(federation, copy).await
    {
        let (account, stream) = copy.key();
        tracing::info!(account, stream, "deleted the copy of a move that has ended");
    }
}

/// Deletes one side of a move, unless it has changed since. True once that is applied.
async fn remove(federation: &Federation, stream: &Assignment) -> bool {
    let (account, name) = stream.key();
    let is_same = |now: &Assignment| now.group == stream.group && now.ownership == stream.ownership;
    let is_proposed = {
        let mut plan = federation.meta.plan();
        let command = MetaCommand::remove(stream.key(), None);
        plan.stream(&account, &name)
            .is_some_and(|now| is_same(&now))
            && plan.propose(&command).is_ok()
    };
    let is_gone = |meta: &MetaState| !meta.stream(&account, &name).is_some_and(is_same);
    is_proposed && federation.applied(is_gone).await
}

/// On the source: commits or cancels a move, as the stream's leader reports. Only a move that is still copying can be
/// decided.
pub(super) async fn conclude(federation: &Federation, call: &Conclude) -> bool {
    let Some(stream) = federation.meta.assignment(&call.key) else {
        return false;
    };
    let departure = stream.departure();
    let copying = departure.filter(|it| it.id == call.id && it.phase == Phase::Copying);
    match (copying, &call.failure) {
        (None, _) => false,
        (Some(_), Some(reason)) => ownership::abandon(federation, &stream, reason).await,
        (Some(departure), None) => {
            let committed = departure.in_phase(Phase::Committed);
            ownership::set_ownership(federation, &stream, Some(committed)).await
        }
    }
}

fn is_copy(stream: &Assignment, of_move: u64) -> bool {
    matches!(stream.ownership, Some(Ownership::Arriving { id, .. }) if id == of_move)
}

/// On the target: creates the stream that receives the copy.
pub(super) async fn prepare(
    federation: &Arc<Federation>,
    host: &dyn Host,
    from: String,
    arrival: Arrival,
) -> Option<Prepared> {
    let Arrival {
        id,
        account,
        config,
        created_ns,
    } = arrival;
    let name = config.name.clone();
    let planned = federation.meta.plan().stream(&account, &name);
    match planned {
        Some(stream) if is_copy(&stream, id) => return Some(Ok(())),
        // The copy has been activated since this call was sent.
        Some(stream) if stream.created_ns == created_ns && stream.ownership.is_none() => {
            return None;
        }
        // This copy is left over from an earlier move of the stream, which the source has cancelled.
        Some(stream) if stream.created_ns == created_ns && stream.is_arriving() => {
            remove(federation, &stream).await.then_some(())?;
        }
        Some(_) => return Some(Err(ApiError::STREAM_NAME_EXIST)),
        None => {}
    }
    if !host.has_jetstream(&account) {
        return Some(Err(ApiError::NOT_ENABLED_FOR_ACCOUNT));
    }
    if let Some(reason) = config.unsupported() {
        return Some(Err(ApiError::stream_update(reason)));
    }
    if config.num_replicas > 1 && !federation.env.is_clustered() {
        return Some(Err(ApiError::STREAM_REPLICAS_NOT_SUPPORTED));
    }
    let claim = Claim {
        account: account.clone(),
        name: name.clone(),
        subjects: config.subjects.clone(),
        created_ns: Some(created_ns),
    };
    federation.sync(&from).await.then_some(())?;
    let reservation = match federation.claim(&claim).await {
        Ok(reservation) => reservation,
        Err(Refusal::Deposed) => return None,
        Err(refusal) => return Some(Err(errors::unavailable(refusal))),
    };
    let mut plan = federation.meta.plan();
    if plan.stream(&account, &name).is_none() {
        let stream = match assignment::assign(&federation.servers, &plan, &account, config, None) {
            Ok(stream) => Box::new(Assignment {
                created_ns,
                is_restored: true,
                ownership: Some(Ownership::Arriving { id, from }),
                ..stream
            }),
            Err(error) => return Some(Err(error)),
        };
        let reply = None;
        (plan.propose(&MetaCommand::AddStream { stream, reply })).ok()?;
    }
    drop(plan);
    reservation.settle();
    Some(Ok(()))
}

/// On the target: lets the copy serve. False if there is none.
pub(super) async fn activate(federation: &Federation, call: &Activate) -> Option<bool> {
    let Activate { id, created_ns, .. } = *call;
    match federation.meta.assignment(&call.key) {
        Some(stream) if is_copy(&stream, id) => {
            (ownership::set_ownership(federation, &stream, None).await).then_some(true)
        }
        stream => Some(stream.is_some_and(|it| it.created_ns == created_ns && !it.is_arriving())),
    }
}

/// On the target: deletes the copy. True once there is none.
pub(super) async fn abort(federation: &Federation, Abort { key, id }: &Abort) -> bool {
    let planned = federation.meta.plan().stream(&key.0, &key.1);
    match planned.filter(|stream| is_copy(stream, *id)) {
        Some(stream) => remove(federation, &stream).await,
        None => true,
    }
}
