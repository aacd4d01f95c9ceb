//! Suspends the younger of two streams that share a name or subjects across clusters, and resumes it when they no longer do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use replicas::meta::{Assignment, Ownership, Phase, StreamKey};

use super::ownership;
use crate::Federation;
use crate::rules::{self, Conflict};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) async fn run(federation: Arc<Federation>) {
    let mut settled_at = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let applied = Some(federation.meta.applied_index());
        if !federation.meta.is_leader() {
            settled_at = None;
        } else if settled_at != applied && settle(&federation).await {
            settled_at = applied;
        }
    }
}

fn find(federation: &Federation) -> BTreeMap<StreamKey, Conflict> {
    let here = federation.name();
    federation.meta.read(|meta| rules::conflicts(meta, &here))
}

/// Suspends and resumes streams as needed. Returns whether nothing is left to do.
async fn settle(federation: &Federation) -> bool {
    // Refresh the rivals' entries first, so that a stale entry does not suspend a stream.
    let rivals = find(federation).into_iter().filter(|(key, _)| {
        let stream = federation.meta.assignment(key);
        stream.is_some_and(|stream| stream.suspension().is_none())
    });
    let mut confirmed = BTreeSet::new();
    for cluster in BTreeSet::from_iter(rivals.map(|(_, rival)| rival.cluster)) {
        if federation.sync(&cluster).await {
            confirmed.insert(cluster);
        }
    }
    let conflicts = find(federation);
    let affected: Vec<Assignment> = federation.meta.read(|meta| {
        let suspended = meta.streams().iter();
        let suspended =
            suspended.filter(|one| matches!(one.ownership, Some(Ownership::Conflict { .. })));
        let resolved = suspended.filter(|stream| !conflicts.contains_key(&stream.key()));
        let rivals = conflicts
            .keys()
            .filter_map(|key| meta.stream(&key.0, &key.1));
        let serving = rivals.filter(|stream| stream.suspension().is_none());
        resolved.chain(serving).cloned().collect()
    });
    for local in &affected {
        let key = local.key();
        let (account, stream) = (&key.0, &key.1);
        let Some(rival) = conflicts.get(&key) else {
            if ownership::set_ownership(federation, local, None).await {
                tracing::info!(account, stream, "stream resumed: its conflict is resolved");
            }
            continue;
        };
        if !confirmed.contains(&rival.cluster) {
            continue;
        }
        let reason = format!(
            "its name or subjects conflict with the older stream {:?} in cluster {:?}",
            rival.stream, rival.cluster
        );
        match local.departure() {
            Some(departure) if departure.phase == Phase::Copying => {
                ownership::abandon(federation, local, &reason).await;
            }
            Some(_) => {}
            None => {
                let conflict = Ownership::Conflict {
                    reason: reason.clone(),
                };
                if ownership::set_ownership(federation, local, Some(conflict)).await {
                    tracing::error!(
                        account,
                        stream,
                        reason,
                        "stream suspended; its data is kept"
                    );
                }
            }
        }
    }
    affected.is_empty()
}
