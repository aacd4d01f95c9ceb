//! Moves replicas and leaderships off servers that are evacuated, removed or lack a stream's tags, and replicas out
//! of a zone that their stream's quorum depends on.

use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use tokio::time::MissedTickBehavior;

use super::balance;
use super::uplinks::{self, Uplinks};
use crate::cluster::Cluster;
use crate::cluster::candidates::{Candidates, fitting, wanted_replicas};
use crate::cluster::succession;
use crate::health::zones;
use crate::level::Level;
use crate::meta::{Assignment, MetaCommand, MetaState, Origin};

/// Automatic moves that may run at the same time.
const MOVES_AT_ONCE: usize = 32;
/// A move that only improves the spread starts while fewer than this are running.
const SPREAD_MOVES_AT_ONCE: usize = 4;

const INTERVAL: Duration = Duration::from_secs(2);
const ROUNDS_PER_BALANCING: u32 = 5;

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
        if cluster.meta.is_leader() && all_placed_at != applied {
            let (is_placed, is_spread) = (keep_placed(&cluster), keep_spread(&cluster));
            if is_placed && is_spread {
                all_placed_at = applied;
            }
        }
        if cluster.is_evacuating() {
            succession::hand_over_all(&cluster, false).await;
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
    let mut candidates = Candidates::new(cluster, &plan);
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

/// On the meta leader: moves replicas out of zones that can stop their stream. It waits until every server is upgraded,
/// online and in a known zone, so that no stream moves twice. True if nothing can be improved until the meta state
/// changes.
fn keep_spread(cluster: &Cluster) -> bool {
    let mut plan = cluster.meta.plan();
    let (moving, exposed) = cluster.meta.read(|meta| {
        let streams = meta.streams().iter();
        let moving = streams.filter(|stream| stream.moving.is_some());
        (moving.count(), zones::crowded_streams(meta))
    });
    if exposed.is_empty() {
        return true;
    }
    let mut room = SPREAD_MOVES_AT_ONCE.saturating_sub(moving);
    let mut candidates = Candidates::new(cluster, &plan);
    if cluster.env.level.get() < Level::V3 || !candidates.are_all_located() {
        return false;
    }
    let mut is_done = moving == 0;
    for key in exposed {
        if room == 0 {
            break;
        }
        let stream = cluster.meta.assignment(&key);
        let is_idle =
            |stream: &Assignment| stream.moving.is_none() && !stream.is_changing_cluster();
        let Some(stream) = stream.filter(|stream| is_idle(stream) && !plan.is_underway(&key))
        else {
            is_done = false;
            continue;
        };
        // Placement knows only reservations. A stream without one could fill its new server's disk.
        if stream.config.max_bytes <= 0 {
            continue;
        }
        let Some(replicas) = candidates.spread_out(&stream) else {
            continue;
        };
        (room, is_done) = (room - 1, false);
        let (account, name) = key;
        tracing::info!(account, stream = name, "moving a replica to another zone");
        let origin = Some(Origin::of(&stream));
        let command = MetaCommand::UpdateStream {
            stream: Box::new(stream.moved_to(replicas, cluster.env.now_ns(), origin)),
            reply: None,
        };
        if plan.propose(&command).is_err() {
            break;
        }
    }
    is_done
}

/// Whether a stream lacks a replica on an eligible server, and has a copy to move. A move that is under way is
/// redirected only if it can never end, because a target has left the cluster.
fn is_misplaced(meta: &MetaState, stream: &Assignment, keep: &[NodeId]) -> bool {
    let is_listed = |node: NodeId| meta.servers().contains_key(&node);
    let may_end = stream.moving.is_some() && stream.replicas.iter().copied().all(is_listed);
    keep.len() < wanted_replicas(&stream.config) && !may_end && stream.holders().any(is_listed)
}
