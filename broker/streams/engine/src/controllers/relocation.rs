//! Moves replicas and leaderships off servers that are evacuated, removed or lack a stream's tags. Also runs the other
//! automatic moves.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use coordination::candidates::{Candidates, desired_replicas, fitting};
use coordination::meta_group::MetaGroup;
use coordination::placement::Reason;
use coordination::sizes::Sizes;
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
    let mut relocator = Relocator {
        env,
        meta: &meta,
        servers,
        registry,
        waiting: BTreeSet::new(),
    };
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
            let is_placed = relocator.keep_placed().await;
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

/// On the meta leader: reassigns the streams that are misplaced, or are moving to a server without space.
struct Relocator<'a> {
    env: &'a Env,
    meta: &'a MetaGroup,
    servers: &'a Servers,
    registry: &'a Registry,
    /// The groups that no server had space for in the last round, which has been logged.
    waiting: BTreeSet<u64>,
}

impl Relocator<'_> {
    /// A stream without an eligible server stays where it is. Returns true if none was misplaced or moving, which holds
    /// until the meta state changes.
    async fn keep_placed(&mut self) -> bool {
        let misplaced = self.misplaced();
        let is_moving = self
            .meta
            .read(|meta| meta.streams().iter().any(|it| it.moving.is_some()));
        // Streams can be misplaced for good. They are not measured while no server would qualify anyway.
        let is_worthwhile = is_moving
            || !misplaced.is_empty() && {
                let mut candidates =
                    Candidates::new(self.servers, &self.meta.plan(), Sizes::default());
                misplaced
                    .iter()
                    .any(|(stream, keep)| candidates.relocate(stream, keep).is_ok())
            };
        let logged = std::mem::take(&mut self.waiting);
        if is_worthwhile {
            let groups = Vec::from_iter(misplaced.iter().map(|(stream, _)| stream.group));
            let sizes = Sizes::measure(self.servers, self.registry, &groups).await;
            self.reassign(sizes, &logged);
        }
        misplaced.is_empty() && !is_moving
    }

    /// The misplaced streams, each with the replicas that may stay.
    fn misplaced(&self) -> Vec<(Assignment, Vec<NodeId>)> {
        let unique_tag = self.env.options.unique_tag.as_deref();
        self.meta.read(|meta| {
            let misplaced = meta.streams().iter().filter_map(|stream| {
                let keep = fitting(meta, unique_tag, stream);
                is_misplaced(meta, stream, &keep).then(|| (stream.clone(), keep))
            });
            misplaced.collect()
        })
    }

    fn reassign(&mut self, sizes: Sizes, logged: &BTreeSet<u64>) {
        let mut plan = self.meta.plan();
        let moving = self.meta.streams(|stream| stream.moving.is_some());
        let mut room = MOVES_AT_ONCE.saturating_sub(moving.len());
        let mut candidates = Candidates::new(self.servers, &plan, sizes);
        let misplaced = self.misplaced().into_iter();
        let misplaced = misplaced.map(|(stream, keep)| (stream, Some(keep)));
        // A running move has the first claim to the space that is left.
        for (stream, keep) in moving.into_iter().map(|it| (it, None)).chain(misplaced) {
            let is_new_move = stream.moving.is_none();
            if plan.is_underway(&stream.key()) || is_new_move && room == 0 {
                continue;
            }
            let (placed, reason) = match keep {
                Some(keep) => (Some(candidates.relocate(&stream, &keep)), "it is misplaced"),
                None => (candidates.redirect(&stream), "its target has no space"),
            };
            let (account, name) = stream.key();
            let replicas = match placed {
                Some(Ok(replicas)) => replicas,
                Some(Err(refusal))
                    if refusal.0.contains(&Reason::Storage) || refusal.memory_limit().is_some() =>
                {
                    if self.waiting.insert(stream.group) && !logged.contains(&stream.group) {
                        tracing::warn!(account, stream = name, %refusal, "stream cannot move until a server has space for it");
                    }
                    continue;
                }
                Some(Err(_)) | None => continue,
            };
            room -= usize::from(is_new_move);
            tracing::info!(
                account,
                stream = name,
                reason,
                "relocating stream to eligible servers"
            );
            let moved = stream.moved_to(replicas, self.env.now_ns(), None);
            if plan.propose(&MetaCommand::update(moved, None)).is_err() {
                break;
            }
        }
    }
}

/// Whether a stream lacks a replica on an eligible server, and has a replica to copy from. A moving stream is misplaced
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
