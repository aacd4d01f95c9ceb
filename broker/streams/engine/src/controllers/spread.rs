//! Moves replicas out of a zone that their stream's quorum depends on.

use coordination::candidates::Candidates;
use coordination::meta_group::MetaGroup;
use coordination::sizes::Sizes;
use coordination::{Registry, Servers};
use replicas::env::Env;
use replicas::meta::{Assignment, MetaCommand, Origin, StreamKey};

use crate::health::zones;

/// The limit on running moves, at which no new move starts.
const MOVES_AT_ONCE: usize = 4;

/// On the meta leader: starts moves that improve the spread. It waits until every server is online and in
/// a known zone, so that no stream moves twice. Returns true if nothing can be improved until the meta state
/// changes or space is freed.
pub(super) async fn improve(
    env: &Env,
    meta: &MetaGroup,
    servers: &Servers,
    registry: &Registry,
) -> bool {
    let exposed = meta.read(zones::crowded_streams);
    if exposed.is_empty() {
        return true;
    }
    if !Candidates::new(servers, &meta.plan(), Sizes::default()).are_all_located() {
        return false;
    }
    let streams = exposed.iter().filter_map(|key| meta.assignment(key));
    let groups = Vec::from_iter(streams.map(|stream| stream.group));
    let sizes = Sizes::measure(servers, registry, &groups).await;
    let mut nodes = servers.online_members().into_iter();
    nodes.all(|node| sizes.has_server(node)) && start_moves(env, meta, servers, exposed, &sizes)
}

fn start_moves(
    env: &Env,
    meta: &MetaGroup,
    servers: &Servers,
    exposed: Vec<StreamKey>,
    sizes: &Sizes,
) -> bool {
    let mut plan = meta.plan();
    let mut moving = meta.streams(|stream| stream.moving.is_some()).len();
    let mut candidates = Candidates::new(servers, &plan, sizes.clone());
    let mut is_done = moving == 0;
    for key in exposed {
        if moving >= MOVES_AT_ONCE {
            break;
        }
        let stream = meta.assignment(&key);
        let is_idle =
            |stream: &Assignment| stream.moving.is_none() && !stream.is_changing_cluster();
        let Some(stream) = stream.filter(|stream| is_idle(stream) && !plan.is_underway(&key))
        else {
            is_done = false;
            continue;
        };
        if !sizes.has_stream(stream.group) {
            is_done = false;
            continue;
        }
        let Some(replicas) = candidates.spread_out(&stream) else {
            continue;
        };
        (moving, is_done) = (moving + 1, false);
        let (account, name) = key;
        tracing::info!(account, stream = name, "moving a replica to another zone");
        let origin = Some(Origin::of(&stream));
        let command = MetaCommand::update(stream.moved_to(replicas, env.now_ns(), origin), None);
        if plan.propose(&command).is_err() {
            break;
        }
    }
    is_done
}
