//! Moves replicas out of a zone that their stream's quorum depends on.

use std::collections::BTreeMap;
use std::time::Duration;

use consensus::NodeId;
use coordination::candidates::Candidates;
use coordination::meta_group::MetaGroup;
use coordination::{Registry, Servers};
use futures::future::join_all;
use jetstream::config::Storage;
use replicas::env::Env;
use replicas::meta::{Assignment, MetaCommand, Origin, StreamKey};
use replicas::peer::{Space, rpc};

use super::usage;
use crate::health::zones;

/// The limit on running moves, at which no new move starts.
const MOVES_AT_ONCE: usize = 4;
const RPC_TIMEOUT: Duration = Duration::from_secs(2);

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
    if !Candidates::new(servers, &meta.plan()).are_all_located() {
        return false;
    }
    let streams = exposed.iter().filter_map(|key| meta.assignment(key));
    let groups = streams.map(|stream| stream.group).collect();
    // Every server must report its space.
    let request = rpc::ReportSpace { groups };
    let nodes = servers.online_members();
    let call = |node: &NodeId| rpc::call(&*env.peers, *node, &request, RPC_TIMEOUT);
    let replies = join_all(nodes.iter().map(call)).await;
    let here = (env.node(), usage::space(env, registry, &request.groups));
    let Some(replies) = replies.into_iter().collect::<Option<Vec<Space>>>() else {
        return false;
    };
    let spaces = BTreeMap::from_iter(nodes.into_iter().zip(replies).chain([here]));
    start_moves(env, meta, servers, exposed, &spaces)
}

fn start_moves(
    env: &Env,
    meta: &MetaGroup,
    servers: &Servers,
    exposed: Vec<StreamKey>,
    spaces: &BTreeMap<NodeId, Space>,
) -> bool {
    let mut plan = meta.plan();
    let mut moving = meta.streams(|stream| stream.moving.is_some()).len();
    let mut candidates = Candidates::new(servers, &plan);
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
        let sizes = spaces
            .values()
            .filter_map(|it| it.replica_bytes.get(&stream.group));
        let Some(&bytes) = sizes.max() else {
            is_done = false;
            continue;
        };
        // Placement checks only a stream's reservation. A stream without `max_bytes` could fill its new server, so
        // check its actual size.
        let has_space = |node: NodeId| {
            let fits_on = |space| fits(space, stream.config.storage, bytes, moving);
            stream.config.max_bytes > 0 || spaces.get(&node).is_some_and(fits_on)
        };
        let Some(replicas) = candidates.spread_out(&stream, has_space) else {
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

/// Whether a replica fits in half of a server's free space. While other moves run, their data may not have arrived yet,
/// so that half is divided among the moves.
fn fits(space: &Space, storage: Storage, bytes: u64, other_moves: usize) -> bool {
    let free = match storage {
        Storage::File => space.free_file_bytes,
        Storage::Memory => space.free_memory_bytes.min(space.free_file_bytes),
    };
    let shares = if other_moves == 0 { 1 } else { MOVES_AT_ONCE };
    bytes <= free / 2 / shares as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_replica_moves_alone_or_not_at_all() {
        let space = Space {
            free_file_bytes: 800,
            free_memory_bytes: 80,
            replica_bytes: BTreeMap::new(),
        };
        for (storage, other_moves, largest) in [
            (Storage::File, 0, 400),
            (Storage::File, 1, 100),
            (Storage::Memory, 0, 40),
        ] {
            assert!(fits(&space, storage, largest, other_moves));
            assert!(!fits(&space, storage, largest + 1, other_moves));
        }
    }
}
