//! Keeps replicas and leaderships where they may be: off servers that are evacuated, and on those
//! that carry the tags which streams ask for.

use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use tokio::time::MissedTickBehavior;

use super::balance;
use super::uplinks::{self, Uplinks};
use crate::cluster::Cluster;
use crate::cluster::candidates::{Candidates, fitting, wanted_replicas};
use crate::cluster::succession;
use crate::meta::{Assignment, MetaCommand, MetaState};

/// Streams that move at the same time for the sake of a server's state; the others wait.
const MOVES_AT_ONCE: usize = 32;

/// Time between two looks.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Looks between two attempts to spread leaderships.
const LOOKS_PER_SPREADING: u32 = 5;

pub(super) async fn run(cluster: Arc<Cluster>, uplinks: Arc<Uplinks>) {
    if !cluster.env.is_clustered() {
        return;
    }
    let mut looks = 0u32;
    let mut ticks = tokio::time::interval(LOOK_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        keep_placed(&cluster);
        if cluster.is_evacuating() {
            succession::hand_over_all(&cluster).await;
        }
        uplinks::migrate(&cluster, &uplinks).await;
        looks = looks.wrapping_add(1);
        if looks.is_multiple_of(LOOKS_PER_SPREADING) {
            balance::spread_leaderships(&cluster, &uplinks).await;
        }
    }
}

/// On the meta leader: begins to move streams that are not where they may be.
fn keep_placed(cluster: &Arc<Cluster>) {
    if !cluster.meta.is_leader() {
        return;
    }
    let unique_tag = cluster.env.options.unique_tag.as_deref();
    let (moving, misplaced) = cluster.meta.read(|meta| {
        let moving = meta
            .streams()
            .iter()
            .filter(|stream| stream.moving.is_some());
        let at_rest = meta
            .streams()
            .iter()
            .filter(|stream| stream.moving.is_none());
        let misplaced = at_rest.filter_map(|stream| {
            let keep = fitting(meta, unique_tag, stream);
            is_misplaced(meta, stream, &keep).then(|| (stream.clone(), keep))
        });
        (moving.count(), misplaced.collect::<Vec<_>>())
    });
    if !misplaced.is_empty() {
        begin_moves(cluster, misplaced, MOVES_AT_ONCE.saturating_sub(moving));
    }
}

/// Whether a server that holds the stream should not, or one is missing. A stream whose only
/// replica was lost has nothing to be moved.
fn is_misplaced(meta: &MetaState, stream: &Assignment, keep: &[NodeId]) -> bool {
    let is_there = |node: &NodeId| meta.servers().contains_key(node);
    keep.len() < wanted_replicas(&stream.config) && stream.replicas.iter().any(is_there)
}

/// Begins as many moves as there is room for. A stream for which there is no server stays where it
/// is; its info says what it waits for.
fn begin_moves(cluster: &Arc<Cluster>, streams: Vec<(Assignment, Vec<NodeId>)>, room: usize) {
    let mut candidates = Candidates::new(cluster);
    let now_ns = cluster.env.now_ns();
    let planned = streams.into_iter().filter_map(|(stream, keep)| {
        let replicas = candidates.place(&stream.config, &keep).ok()?;
        Some((stream, replicas))
    });
    for (stream, replicas) in planned.take(room) {
        let (account, name) = stream.key();
        let mut plan = cluster.meta.plan();
        // One that changes in this moment is looked at again.
        if plan.stream(&account, &name).as_ref() != Some(&stream) {
            continue;
        }
        tracing::info!(
            account,
            stream = name,
            "relocating stream to eligible servers"
        );
        let command = MetaCommand::UpdateStream {
            stream: Box::new(stream.moved_to(replicas, now_ns, None)),
            reply: None,
        };
        if plan.propose(&command).is_err() {
            return;
        }
    }
}
