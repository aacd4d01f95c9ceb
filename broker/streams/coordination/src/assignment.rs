//! Finds servers for a stream, from what the meta group knows of them.

use std::time::Duration;

use consensus::{Group, NodeId};
use jetstream::config::Storage;
use jetstream::{ApiError, StreamConfig};
use replicas::memory;
use replicas::meta::Assignment;
use replicas::meta::allowance::max_bytes;

use crate::Servers;
use crate::candidates::{Candidates, required_tags};
use crate::meta_group::plan::Plan;
use crate::placement::{Reason, Refusal, tag_mismatch};
use crate::pools::Demand;
use crate::sizes::Sizes;

/// How long connected servers may take to report their facts.
const FACTS_TIMEOUT: Duration = Duration::from_secs(3);
const FACTS_POLL: Duration = Duration::from_millis(20);

/// For this long after this server's start, a configured server that has not joined is assumed to be still starting.
const START_WINDOW: Duration = Duration::from_secs(30);

/// Waits until the founders have reported their facts, and for servers that are still joining if the stream needs them.
pub async fn wait_for_servers(servers: &Servers, config: &StreamConfig) {
    let decides = servers.env.is_clustered() && servers.meta.is_leader();
    let Some(group) = servers.meta.group().filter(|_| decides) else {
        return;
    };
    let all_known = async {
        while !are_known(servers, &group)
            || expects_servers(servers) && probe(servers, config, &[]).is_err()
        {
            tokio::time::sleep(FACTS_POLL).await;
        }
    };
    let _ = tokio::time::timeout(FACTS_TIMEOUT, all_known).await;
}

fn are_known(servers: &Servers, group: &Group) -> bool {
    let voters = group.members().voters;
    let mut online = voters.iter().filter(|node| servers.is_online(**node));
    online.all(|node| servers.meta.is_listed(*node))
}

/// Whether more servers are about to join: a majority bootstraps the cluster without waiting long for the rest.
pub fn expects_servers(servers: &Servers) -> bool {
    let peers = &servers.env.peers;
    let start = servers
        .start
        .get()
        .filter(|(at, _)| at.elapsed() < START_WINDOW);
    let expected = start.map_or(0, |(_, configured)| {
        let configured = peers.expected_servers().unwrap_or(*configured);
        configured.max(peers.online().len() + 1)
    });
    let learners = servers.meta.group().map(|it| it.members().learners);
    learners
        .iter()
        .flatten()
        .any(|node| servers.is_online(*node))
        || servers.meta.read(|meta| meta.servers().len()) < expected
}

/// Whether this cluster or standalone server could hold a stream now. Reserves nothing. It ignores memory, because a
/// shortage that may pass must not decide a stream's cluster.
pub fn probe(servers: &Servers, config: &StreamConfig, keep: &[NodeId]) -> Result<(), Refusal> {
    let (env, plan) = (&servers.env, servers.meta.plan());
    if env.is_clustered() {
        return Candidates::new(servers, &plan, Sizes::default())
            .place_requested(config, None, keep)
            .map(drop);
    }
    if let Some(reason) = tag_mismatch(&servers.tags(), required_tags(config)) {
        return Err(reason.into());
    }
    let reserved = plan.load(env.node()).replicas.bytes(config.storage);
    let limit = u128::from(env.offer().max_bytes(config.storage));
    if keep.is_empty() && u128::from(max_bytes(config)) > limit.saturating_sub(reserved) {
        return Err(Reason::Storage.into());
    }
    match config.num_replicas {
        ..=1 => Ok(()),
        _ => Err(Refusal::default()),
    }
}

/// Whether an error is a refusal of placement.
pub fn lacks_servers(error: &ApiError) -> bool {
    error.err_code == ApiError::cluster_no_peers("").err_code
}

/// A new stream on the servers that suit it; a proposal for [`replicas::meta::MetaCommand::AddStream`].
/// For a restore, `restored_bytes` is a guess at the memory of its state.
pub fn assign(
    servers: &Servers,
    plan: &Plan<'_>,
    account: &str,
    config: StreamConfig,
    restored_bytes: Option<u64>,
) -> Result<Assignment, ApiError> {
    let demand = Demand::of_new(plan, account, &config);
    let demand = restored_bytes.map_or(demand, |bytes| demand.of_restore(bytes));
    let place = |it: &mut Candidates| {
        let chosen = it.place_requested(&config, Some(demand), &[])?;
        let copies = it.pools.check_copies(&demand);
        copies
            .map(|()| chosen)
            .map_err(|limit| Refusal::from(Reason::Memory(limit)))
    };
    let replicas = choose(servers, plan, &Sizes::default(), account, place)?;
    Ok(assign_to(servers, account, config, replicas))
}

/// A new stream on exactly these servers.
pub fn assign_to(
    servers: &Servers,
    account: &str,
    config: StreamConfig,
    replicas: Vec<NodeId>,
) -> Assignment {
    Assignment {
        account: account.to_string(),
        config,
        group: 0,
        version: 0,
        founders: replicas.clone(),
        replicas,
        created_ns: servers.env.now_ns(),
        moving: None,
        is_restored: false,
        changed_from: None,
        ownership: None,
    }
}

/// Applies a placement rule in a cluster. A standalone server holds every stream.
pub fn choose(
    servers: &Servers,
    plan: &Plan<'_>,
    sizes: &Sizes,
    account: &str,
    rule: impl FnOnce(&mut Candidates) -> Result<Vec<NodeId>, Refusal>,
) -> Result<Vec<NodeId>, ApiError> {
    match servers.env.is_clustered() {
        true => {
            rule(&mut Candidates::new(servers, plan, sizes.clone())).map_err(
                |refusal| match refusal.memory_limit() {
                    Some(limit) => refuse(servers, account, limit),
                    None => ApiError::cluster_no_peers(refusal),
                },
            )
        }
        false => Ok(vec![servers.env.node()]),
    }
}

fn refuse(servers: &Servers, account: &str, limit: budget::Reason) -> ApiError {
    memory::refuse(&servers.env.memory.pool.share(account), limit, 1)
}

/// Checks that a stream's servers have what an update adds to its `max_bytes` and to the memory of its configuration.
pub fn check_growth(
    servers: &Servers,
    plan: &Plan<'_>,
    old: &Assignment,
    config: &StreamConfig,
    replicas: &[NodeId],
) -> Result<(), ApiError> {
    let growth = max_bytes(config).saturating_sub(max_bytes(&old.config));
    let demand = Demand::of_growth(&old.account, config, Some(&old.config));
    if growth == 0 && demand.is_nothing() || !servers.env.is_clustered() {
        return Ok(());
    }
    let candidates = Candidates::new(servers, plan, Sizes::default());
    let pools = &candidates.pools;
    let shortage = replicas
        .iter()
        .find_map(|node| pools.fit(*node, &demand).shortage);
    if let Some(limit) = shortage.or(pools.check_copies(&demand).err()) {
        return Err(refuse(servers, &old.account, limit));
    }
    let mut staying = replicas.iter().filter(|node| old.is_held_by(**node));
    match config.storage {
        storage if staying.all(|node| candidates.has_space(*node, storage, growth)) => Ok(()),
        storage => Err(insufficient(storage)),
    }
}

/// The error for a reservation that does not fit.
pub fn insufficient(storage: Storage) -> ApiError {
    match storage {
        Storage::File => ApiError::STORAGE_RESOURCES_EXCEEDED,
        Storage::Memory => ApiError::MEMORY_RESOURCES_EXCEEDED,
    }
}
