//! Moves replicas and leaderships off servers that are evacuated, removed or lack a stream's tags. Also runs the other
//! automatic moves.

use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use coordination::candidates::{Candidates, desired_replicas, fitting};
use coordination::meta_group::MetaGroup;
use coordination::{Registry, Servers, leader_transfer};
use replicas::env::Env;
use replicas::meta::{Assignment, MetaCommand, MetaState};
use tokio::time::MissedTickBehavior;

use super::uplinks::{self, Uplinks};
use super::{balance, spread};

/// Automatic moves that may run at the same time.
const MOVES_AT_ONCE: usize = 32;

const INTERVAL: Duration = Duration::from_secs(2);
const ROUNDS_PER_BALANCING: u32 = 5;
/// Placement is rechecked after this many rounds even if the meta state has not changed, because space may have been freed.
const ROUNDS_PER_RECHECK: u32 = 30;

/// Starts the automatic moves of replicas and leaderships.
pub(crate) async fn run(
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    registry: Arc<Registry>,
    uplinks: Arc<Uplinks>,
) {
    if !env.is_clustered() {
        return;
    }
    let (env, servers, registry) = (&env, &servers, &registry);
    let mut rounds = 0u32;
    let (mut all_placed_at, mut leaders) = (None, balance::Leaders::default());
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let applied = Some(meta.applied_index());
        if meta.is_leader()
            && (all_placed_at != applied || rounds.is_multiple_of(ROUNDS_PER_RECHECK))
        {
            let is_placed = keep_placed(env, &meta, servers);
            let is_spread = spread::improve(env, &meta, servers, registry).await;
            all_placed_at = applied.filter(|_| is_placed && is_spread);
        }
        if servers.is_evacuating() {
            leader_transfer::hand_over_all(servers, registry, false).await;
        }
        uplinks::migrate(env, servers, registry, &uplinks).await;
        rounds = rounds.wrapping_add(1);
        if rounds.is_multiple_of(ROUNDS_PER_BALANCING) {
            leaders.spread(env, servers, registry, &uplinks).await;
        }
    }
}

/// On the meta leader: reassigns misplaced streams. A stream without an eligible server stays where it is, and its
/// info gives the reason. Returns true if none was misplaced, which holds until the meta state changes.
fn keep_placed(env: &Env, meta: &MetaGroup, servers: &Servers) -> bool {
    let unique_tag = env.options.unique_tag.as_deref();
    let mut plan = meta.plan();
    let (moving, misplaced) = meta.read(|meta| {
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
    let mut candidates = Candidates::new(servers, &plan);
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
        let command = MetaCommand::update(stream.moved_to(replicas, env.now_ns(), None), None);
        if plan.propose(&command).is_err() {
            break;
        }
    }
    false
}

/// Whether a stream lacks a replica on an eligible server, and has a replica to copy from. A running move is redirected
/// only if it can never finish because a target has left the cluster.
fn is_misplaced(meta: &MetaState, stream: &Assignment, keep: &[NodeId]) -> bool {
    let is_listed = |node: NodeId| meta.servers().contains_key(&node);
    let may_end = stream.moving.is_some() && stream.replicas.iter().copied().all(is_listed);
    keep.len() < desired_replicas(&stream.config) && !may_end && stream.holders().any(is_listed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_moves_only_with_a_source_and_no_move_that_can_finish() {
        let (mut meta, node) = (MetaState::default(), NodeId(1));
        let stream = crate::testing::assignment(jetstream::StreamConfig {
            num_replicas: 1,
            ..Default::default()
        });
        assert!(!is_misplaced(&meta, &stream, &[]));
        let facts = replicas::meta::ServerFacts {
            name: "n1".into(),
            tags: Vec::new(),
            max_file_bytes: 0,
            max_memory_bytes: 0,
            start: 1,
        };
        meta.apply(MetaCommand::PutServer { node, facts });
        assert!(is_misplaced(&meta, &stream, &[]) && !is_misplaced(&meta, &stream, &[node]));
        let moving = |to| stream.clone().moved_to(to, 0, None);
        assert!(!is_misplaced(&meta, &moving(vec![node]), &[]));
        assert!(is_misplaced(&meta, &moving(vec![node, NodeId(2)]), &[]));
    }
}
