//! The status of each server. Pure.

use api::Quantity;
use api::cluster::Member;
use reconcile::steps::BYTES;

use super::Situation;
use crate::cluster::fleet::{ConfigState, PodState, Server};

/// The status of all servers. `before` is the previously reported one.
pub fn members(before: &[Member], situation: &Situation<'_>) -> Vec<Member> {
    let servers = situation.servers.iter();
    servers
        .map(|server| {
            let former = before.iter().find(|former| former.name == server.name);
            member(former, situation, server)
        })
        .collect()
}

fn member(former: Option<&Member>, situation: &Situation<'_>, server: &Server) -> Member {
    let valid = situation.valid;
    let pool = valid.pools.iter().find(|pool| pool.name == server.pool);
    let report = situation.observed.servers.get(&server.name);
    let trouble = server
        .trouble
        .as_ref()
        .filter(|_| server.pod != PodState::Ready);
    let stored_bytes = report.and_then(|report| report.stored_bytes);
    Member {
        name: server.name.clone(),
        pool: server.pool.clone(),
        node: server.node.clone(),
        zone: valid.zone(&server.name).cloned(),
        tags: pool
            .map(|pool| valid.tags(pool, &server.name))
            .unwrap_or_default(),
        healthy: server.pod == PodState::Ready,
        problem: trouble.map(ToString::to_string),
        remedy: trouble.and_then(|it| it.remedy()).map(str::to_owned),
        streams: server
            .stop_safety
            .as_ref()
            .map(|stop_safety| stop_safety.replicas as u64),
        storage_used: stored_bytes.map(|bytes| {
            let former = former.and_then(|former| former.storage_used);
            Quantity::from_bytes(BYTES.follow(former.map(Quantity::bytes), bytes))
        }),
        up_to_date: server.config == ConfigState::Current
            && !(server.outdated || server.is_postponed || server.keeps_config)
            && valid.hold.refusal.is_none(),
        evacuating: server
            .stop_safety
            .as_ref()
            .is_some_and(|stop_safety| stop_safety.evacuating),
    }
}
