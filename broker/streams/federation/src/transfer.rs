//! The stream leaders' part in a move between clusters, and when a leader may serve clients.
//!
//! The source copies its messages while it serves. Then it stops serving, freezes the stream through its log, so that no
//! later leader takes a write either, and sends the rest. Its meta group commits or cancels the move
//! ([`super::moves`]), and only a stream whose move is known not to be committed thaws.

mod source;
mod target;
mod wire;

use std::time::Duration;

use coordination::read_index;
use jetstream::command::{Action, Restore};
use replicas::meta::{Departure, Ownership, Phase};
use replicas::replica::Replica;

use crate::Federation;

/// Pause before a step is tried again.
const RETRY: Duration = Duration::from_millis(200);

fn ownership(replica: &Replica) -> Option<Ownership> {
    replica.assignment().ownership.clone()
}

fn copying(ownership: &Option<Ownership>) -> Option<&Departure> {
    match ownership {
        Some(Ownership::Leaving(departure)) if departure.phase == Phase::Copying => Some(departure),
        _ => None,
    }
}

/// Returns once the ownership differs from `known`.
async fn changed(replica: &Replica, known: &Option<Ownership>) {
    let mut changes = replica.assignment_changes();
    while ownership(replica) == *known {
        // The sender lives as long as the replica.
        changes.changed().await.ok();
    }
}

/// Runs beside a serving leader, and returns when that leader must stop serving. Returns true if the stream must be frozen.
pub async fn until_suspended(federation: &Federation, replica: &Replica) -> bool {
    loop {
        let now = ownership(replica);
        if now.as_ref().and_then(Ownership::suspension).is_some() {
            return false;
        }
        let catch_up = async {
            match copying(&now) {
                Some(departure) => Box::pin(source::catch_up(federation, replica, departure)).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = changed(replica, &now) => {}
            () = catch_up => return true,
        }
    }
}

/// On a leader that is not serving: waits until it may serve.
pub async fn until_servable(federation: &Federation, replica: &Replica, freezes: bool) {
    let freeze = || replica.request(Action::Restore(Restore::Freeze));
    while freezes && freeze().await.is_none() {
        tokio::time::sleep(RETRY).await;
    }
    loop {
        let now = ownership(replica);
        let is_suspended = now.as_ref().and_then(Ownership::suspension).is_some();
        if !is_suspended && !replica.read(|machine| machine.is_frozen()) {
            return;
        }
        let work = Box::pin(async {
            match (&now, copying(&now)) {
                (Some(Ownership::Arriving { id, .. }), _) => {
                    target::run(federation, replica, *id).await
                }
                _ if is_suspended => std::future::pending().await,
                (_, Some(departure)) => {
                    let ((account, stream), to) = (replica.key(), &departure.to);
                    tracing::info!(
                        account,
                        stream,
                        to,
                        "stream frozen for the cut-over of its move"
                    );
                    source::cut_over(federation, replica, departure).await;
                }
                (_, None) => thaw(federation, replica).await,
            }
        });
        tokio::select! {
            biased;
            () = changed(replica, &now) => {}
            () = work => {}
        }
    }
}

/// Unfreezes the stream if it stays in this cluster. This server may not know of the move yet, so it catches up with
/// the meta leader first.
async fn thaw(federation: &Federation, replica: &Replica) {
    while !read_index::catch_up(&federation.servers).await {
        tokio::time::sleep(RETRY).await;
    }
    let (group, stream) = (replica.id(), federation.meta.assignment(&replica.key()));
    let stays = stream.is_some_and(|stream| {
        let departure = stream.departure();
        stream.group == group && departure.is_none_or(|it| it.phase == Phase::Cancelled)
    });
    if !stays
        || replica.request(Action::Restore(Restore::Thaw)).await
            != Some(Ok(jetstream::Answer::Restored))
    {
        tokio::time::sleep(RETRY).await;
    }
}
