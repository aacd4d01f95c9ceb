//! Moves replicas and leaderships off servers that are evacuated, removed or lack a stream's tags. Also runs the other
//! automatic moves.

use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use tokio::time::MissedTickBehavior;

use super::uplinks::{self, Uplinks};
use super::{balance, spread};
use crate::cluster::Cluster;
use crate::cluster::candidates::{Candidates, fitting, wanted_replicas};
use crate::cluster::succession;
use crate::meta::{Assignment, MetaCommand, MetaState};

/// Automatic moves that may run at the same time.
const MOVES_AT_ONCE: usize = 32;

const INTERVAL: Duration = Duration::from_secs(2);
const ROUNDS_PER_BALANCING: u32 = 5;
/// Space can be freed without a change of the meta state.
const ROUNDS_PER_RECHECK: u32 = 30;

pub(super) async fn run(cluster: Arc<Cluster>, uplinks: Arc<Uplinks>) {
    if !cluster.env.is_clustered() {
        return;
    }
    let mut rounds = 0u32;
    let (mut all_placed_at, mut leaders) = (None, balance::Leaders::default());
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let applied = Some(cluster.meta.applied_index());
        if cluster.meta.is_leader()
            && (all_placed_at != applied || rounds.is_multiple_of(ROUNDS_PER_RECHECK))
        {
            let is_placed = keep_placed(&cluster);
            let is_spread = spread::improve(&cluster).await;
            all_placed_at = applied.filter(|_| is_placed && is_spread);
        }
        if cluster.servers.is_evacuating() {
            succession::hand_over_all(&cluster.servers, &cluster.registry, false).await;
        }
        uplinks::migrate(&cluster, &uplinks).await;
        rounds = rounds.wrapping_add(1);
        if rounds.is_multiple_of(ROUNDS_PER_BALANCING) {
            balance::spread_leaderships(&cluster, &uplinks, &mut leaders).await;
        }
    }
}

/// On the meta leader: reassigns streams that are not where they may be. A stream for which there is no server stays
/// where it is; its info says what it waits for. True if there were none, which holds until the meta state changes.
fn keep_placed(cluster: &Cluster) -> bool {
    let unique_tag = cluster.env.options.unique_tag.as_deref();
    let mut plan = cluster.meta.plan();
    let (moving, misplaced) = cluster.meta.read(|meta| {
        let streams = || meta.streams().iter();
        let misplaced = streams().filter_map(|stream| {
            let keep = fitting(meta, unique_tag, stream);
            is_misplaced(meta, stream, &keep).then(|| (stream.clone(), keep))
        });
        let moving = streams().filter(|stream| stream.moving.is_some());
        (moving.count(), misplaced.collect::<Vec<_>>())
    });
    if misplaced.is_empty() {
        return true;
    }
    let mut room = MOVES_AT_ONCE.saturating_sub(moving);
    let mut candidates = Candidates::new(&cluster.servers, &plan);
    for (stream, keep) in misplaced {
        let is_new_move = stream.moving.is_none();
        if plan.is_underway(&stream.key()) || is_new_move && room == 0 {
            continue;
        }
        let Ok(replicas) = candidates.relocate(&stream, &keep) else {
            continue;
        };
        room -= usize::from(is_new_move);
        let (account, name) = stream.key();
        tracing::info!(
            account,
            stream = name,
            "relocating stream to eligible servers"
        );
        let command = MetaCommand::UpdateStream {
            stream: Box::new(stream.moved_to(replicas, cluster.env.now_ns(), None)),
            reply: None,
        };
        if plan.propose(&command).is_err() {
            break;
        }
    }
    false
}

/// Whether a stream lacks a replica on an eligible server, and has a copy to move. A move that is under way is
/// redirected only if it can never end, because a target has left the cluster.
fn is_misplaced(meta: &MetaState, stream: &Assignment, keep: &[NodeId]) -> bool {
    let is_listed = |node: NodeId| meta.servers().contains_key(&node);
    let may_end = stream.moving.is_some() && stream.replicas.iter().copied().all(is_listed);
    keep.len() < wanted_replicas(&stream.config) && !may_end && stream.holders().any(is_listed)
}
