//! Measures this server's pool.

use budget::{Pressure, Purpose, Reason, Share};
use jetstream::stream::config_memory;
use replicas::env::Env;
use replicas::meta::{Load, MetaState};
use replicas::peer::{Headroom, MemoryReport};

use super::{CONFIG_PER_COPY, FILL_PARTS};
use crate::Registry;

/// This server's report for placement. `load` is what the meta state assigns to it.
pub fn measure(env: &Env, registry: &Registry, load: Load) -> MemoryReport {
    let mut report = of_replicas(env.memory.server_share(), registry, load);
    report.headroom_bytes = env.memory.server_share().headroom();
    for share in env.memory.pool.shares() {
        report.used_bytes += share.state_bytes() + share.used(Purpose::Sessions);
        let assumed = share.state_quota().unwrap_or(u64::MAX);
        let assumed = assumed.min(report.headroom_bytes);
        let own = headroom(&share);
        if own.bytes < assumed - assumed / FILL_PARTS {
            report.accounts.insert(share.account().to_owned(), own);
        }
    }
    report
}

/// A report that is exact for one account, and visits no other.
pub(super) fn for_account(share: &Share, registry: &Registry, load: Load) -> MemoryReport {
    let report = of_replicas(share, registry, load);
    MemoryReport {
        used_bytes: report.limit_bytes.saturating_sub(share.pool().free()),
        headroom_bytes: u64::MAX,
        accounts: [(share.account().to_owned(), headroom(share))].into(),
        ..report
    }
}

/// The memory of the large configurations that this server keeps without having a replica.
pub fn copied_bytes(meta: &MetaState, load: Load) -> u64 {
    let all = meta.streams().config_bytes();
    all.saturating_sub(load.config_bytes) / CONFIG_PER_COPY
}

/// Replicas are counted before the memory is, so that one which opens meanwhile counts twice rather than not at all.
fn of_replicas(share: &Share, registry: &Registry, load: Load) -> MemoryReport {
    let visited = match load.config_bytes {
        0 => Vec::new(),
        _ => registry.all(),
    };
    let configs = visited.iter();
    let configs = configs.map(|it| config_memory::of_stream(&it.replica.assignment().config));
    MemoryReport {
        limit_bytes: share.pool().limit(),
        capacity_bytes: share.pool().state_capacity(),
        streams: registry.count(),
        config_bytes: configs.sum(),
        ..MemoryReport::default()
    }
}

fn headroom(share: &Share) -> Headroom {
    Headroom {
        bytes: match share.pressure() {
            Pressure::None => share.headroom(),
            _ => 0,
        },
        is_quota: share.state_limit() == Reason::StateQuota,
    }
}
