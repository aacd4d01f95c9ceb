//! Decides whether a server has the memory for a replica, from its report and from what was placed on it since.

mod report;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use budget::{Pool, Reason};
use consensus::NodeId;
use jetstream::StreamConfig;
use jetstream::stream::config_memory;
use replicas::memory::idle_stream_bytes;
use replicas::meta::{Load, is_session_store};
use replicas::peer::{Headroom, MemoryReport};
pub use report::{copied_bytes, measure};

use crate::meta_group::plan::Plan;
use crate::placement::MemoryFit;
use crate::{Registry, Servers};

/// The memory kept free for each of an account's streams, so that it can store its first messages.
const FIRST_MESSAGES_BYTES: u64 = 16 << 10;
/// Every server keeps every configuration in its meta state. That takes the memory on a replica divided by this.
const CONFIG_PER_COPY: u64 = 4;
/// A server's fill is counted in this many parts of its capacity.
const FILL_PARTS: u64 = 8;
/// From this many parts on, a server is nearly full.
const NEARLY_FULL_PARTS: u64 = 7;
/// A repair leaves the pool's size divided by this.
const POOL_PER_LAST_RESORT: u64 = 16;

/// Why a replica is placed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// A client creates or changes a stream. Its account must be able to grow by the replica.
    Request,
    /// The same for the stream that MQTT devices need to connect, which may also use the end of the pool.
    Devices,
    /// Nothing forces the move, so it also avoids a server that is nearly full.
    Move,
    /// The replica replaces one that is lost or evacuated, or is restored. Its state was admitted once, so only the pool limits it.
    Repair,
}

/// The memory that one server is to give to an account.
#[derive(Debug, Clone, Copy)]
pub struct Demand<'a> {
    account: &'a str,
    occasion: Occasion,
    /// The new replicas: one, or none if only a configuration grows.
    replicas: u64,
    config_bytes: u64,
    /// The state that the replica receives from others.
    state_bytes: u64,
    /// A guess at the state that a restore brings. It steers the choice, but refuses nothing.
    expected_bytes: u64,
    /// The account's streams, if this is a new one.
    streams: u64,
}

impl<'a> Demand<'a> {
    /// A new stream.
    pub fn of_new(plan: &Plan<'_>, account: &'a str, config: &StreamConfig) -> Self {
        let tiers = plan.promises(account).into_values();
        let growth = Demand::of_growth(account, config, None);
        Demand {
            occasion: match is_session_store(config) && growth.config_bytes == 0 {
                true => Occasion::Devices,
                false => Occasion::Request,
            },
            replicas: 1,
            streams: tiers.map(|tier| tier.streams as u64).sum(),
            ..growth
        }
    }

    /// What a configuration adds to that of an existing replica.
    pub fn of_growth(account: &'a str, config: &StreamConfig, old: Option<&StreamConfig>) -> Self {
        let before = old.map_or(0, config_memory::of_stream);
        Demand {
            config_bytes: config_memory::of_stream(config).saturating_sub(before),
            ..Demand::of_copy(account, Occasion::Request, 0, 0)
        }
    }

    /// Further replicas of an existing stream.
    pub(crate) fn of_copy(
        account: &'a str,
        occasion: Occasion,
        replicas: u64,
        state_bytes: u64,
    ) -> Self {
        Demand {
            account,
            occasion,
            replicas,
            config_bytes: 0,
            state_bytes,
            expected_bytes: 0,
            streams: 0,
        }
    }

    /// The same stream, if it is restored from a backup.
    pub fn of_restore(self, expected_bytes: u64) -> Self {
        Demand {
            occasion: Occasion::Repair,
            expected_bytes,
            ..self
        }
    }

    pub(crate) fn is_nothing(&self) -> bool {
        self.replicas == 0 && self.config_bytes == 0
    }
}

/// One server's pool.
struct ServerPool {
    report: Arc<MemoryReport>,
    planned: Load,
    /// The limit that a refusal names, unless it is a quota.
    limit: Reason,
    /// What this round of placements has taken, by account.
    reserved: BTreeMap<String, u64>,
}

impl ServerPool {
    /// Replicas are charged when they open, which is after their proposal.
    fn unopened_streams(&self) -> u64 {
        let planned = self.planned.replicas.streams;
        planned.saturating_sub(self.report.streams) as u64
    }

    fn unopened_config_bytes(&self) -> u64 {
        let planned = self.planned.config_bytes;
        planned.saturating_sub(self.report.config_bytes)
    }
}

/// The pools of the servers that may get replicas.
#[derive(Default)]
pub struct Pools {
    /// This server's, which knows the accounts' quotas.
    own: Arc<Pool>,
    idle_stream_bytes: u64,
    by_node: BTreeMap<NodeId, ServerPool>,
}

impl Pools {
    /// A server that has not reported yet counts as an empty one of this server's size.
    pub(crate) fn of_cluster(servers: &Servers, loads: &BTreeMap<NodeId, Load>) -> Pools {
        let own = &servers.env.memory.pool;
        let by_node = loads.iter().map(|(node, planned)| {
            let empty = || {
                Arc::new(MemoryReport {
                    limit_bytes: own.limit(),
                    capacity_bytes: own.state_capacity(),
                    headroom_bytes: own.state_capacity(),
                    streams: planned.replicas.streams,
                    ..MemoryReport::default()
                })
            };
            let pool = ServerPool {
                report: servers.memory_report(*node).unwrap_or_else(empty),
                planned: *planned,
                limit: match *node == servers.env.node() {
                    true => Reason::Memory,
                    false => Reason::ReplicaMemory,
                },
                reserved: BTreeMap::new(),
            };
            (*node, pool)
        });
        Pools {
            own: own.clone(),
            idle_stream_bytes: idle_stream_bytes(true),
            by_node: by_node.collect(),
        }
    }

    /// Admits a demand on a standalone server, by its pool as it is now.
    pub fn check_standalone(
        servers: &Servers,
        registry: &Registry,
        plan: &Plan<'_>,
        demand: &Demand<'_>,
    ) -> Result<(), Reason> {
        let env = &servers.env;
        let planned = plan.load(env.node());
        let share = env.memory.pool.share(demand.account);
        let pool = ServerPool {
            report: Arc::new(report::for_account(&share, registry, planned)),
            planned,
            limit: Reason::Memory,
            reserved: BTreeMap::new(),
        };
        let pools = Pools {
            own: env.memory.pool.clone(),
            idle_stream_bytes: idle_stream_bytes(false),
            by_node: [(env.node(), pool)].into(),
        };
        pools.fit(env.node(), demand).shortage.map_or(Ok(()), Err)
    }

    /// How well a server could meet a demand.
    pub(crate) fn fit(&self, node: NodeId, demand: &Demand<'_>) -> MemoryFit {
        let Some(pool) = self.by_node.get(&node).filter(|_| !demand.is_nothing()) else {
            return MemoryFit::default();
        };
        let report = &pool.report;
        let used = report.used_bytes + self.unreported_bytes(pool);
        let after = used + self.bytes(demand);
        let part_bytes = (report.capacity_bytes / FILL_PARTS).max(1);
        let is_within_pool =
            after <= report.limit_bytes - report.limit_bytes / POOL_PER_LAST_RESORT;
        let shortage = match (demand.occasion, self.shortage(pool, demand)) {
            (Occasion::Repair, _) if is_within_pool => None,
            (Occasion::Devices, Some(limit)) if is_within_pool && limit == pool.limit => None,
            (Occasion::Move, None) if used / part_bytes >= NEARLY_FULL_PARTS => Some(pool.limit),
            (_, shortage) => shortage,
        };
        let parts = (after + demand.expected_bytes.min(report.capacity_bytes)).div_ceil(part_bytes);
        MemoryFit {
            shortage,
            crowding: parts.saturating_sub(FILL_PARTS / 2),
        }
    }

    /// Checks that every server can keep its copy of a large configuration.
    pub(crate) fn check_copies(&self, demand: &Demand<'_>) -> Result<(), Reason> {
        if demand.config_bytes == 0 {
            return Ok(());
        }
        let unopened = self.by_node.values().map(ServerPool::unopened_config_bytes);
        let bytes = (demand.config_bytes + unopened.sum::<u64>()) / CONFIG_PER_COPY;
        let mut pools = self.by_node.values();
        let full = pools.find(|pool| pool.report.headroom_bytes < bytes);
        full.map_or(Ok(()), |pool| Err(pool.limit))
    }

    /// Counts a placement towards the next.
    pub(crate) fn reserve(&mut self, node: NodeId, demand: &Demand<'_>) {
        let bytes = self.bytes(demand);
        if let Some(pool) = self.by_node.get_mut(&node) {
            *pool.reserved.entry(demand.account.to_owned()).or_default() += bytes;
        }
    }

    fn bytes(&self, demand: &Demand<'_>) -> u64 {
        demand.replicas * self.idle_stream_bytes + demand.config_bytes + demand.state_bytes
    }

    /// What all accounts have been given, and the report does not show.
    fn unreported_bytes(&self, pool: &ServerPool) -> u64 {
        pool.unopened_streams() * self.idle_stream_bytes
            + pool.unopened_config_bytes()
            + pool.reserved.values().sum::<u64>()
    }

    /// The limit that keeps the account from growing by the demand, if one does.
    fn shortage(&self, pool: &ServerPool, demand: &Demand<'_>) -> Option<Reason> {
        let own_streams = demand.streams.min(pool.planned.replicas.streams as u64);
        // A stream that grew until it was refused is a little larger than any headroom, and must still be able to move.
        let overshoot = demand.state_bytes / FILL_PARTS;
        let needed = self.bytes(demand) - overshoot + own_streams * FIRST_MESSAGES_BYTES;
        let own_configs = (demand.config_bytes > 0).then(|| pool.unopened_config_bytes());
        let own_unreported = own_streams.min(pool.unopened_streams()) * self.idle_stream_bytes
            + own_configs.unwrap_or(0)
            + pool.reserved.get(demand.account).copied().unwrap_or(0);
        let whole_quota = || {
            let bytes = self.own.share(demand.account).state_quota()?;
            let is_quota = true;
            Some(Headroom { bytes, is_quota })
        };
        let own = pool.report.accounts.get(demand.account).copied();
        match own.or_else(whole_quota) {
            Some(own) if needed + own_unreported > own.bytes => Some(match own.is_quota {
                true => Reason::StateQuota,
                false => pool.limit,
            }),
            _ => (needed + self.unreported_bytes(pool) > pool.report.headroom_bytes)
                .then_some(pool.limit),
        }
    }
}
