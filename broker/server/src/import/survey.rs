//! What a server reports before an import, and the checks that all servers make of all reports.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::ensure;
use engine::Engine;
use engine::env::Env;
use nats_store::{Inventory, Note, Plan, PlannedStream};
use serde::{Deserialize, Serialize};

/// Space beyond the messages, for their indexes and the WAL.
const MARGIN_PERCENT: u64 = 10;
/// A disk with less free space than one WAL segment counts as full.
const RESERVE_BYTES: u64 = 64 << 20;
/// The maximum number of problems that one error message lists.
const LISTED_MAX: usize = 20;

#[derive(Serialize, Deserialize)]
pub(super) struct Survey {
    pub(super) inventory: Inventory,
    skipped: Vec<String>,
    /// The free space of the volume, and what an interrupted import has written there.
    disk_bytes: u64,
    /// `max_file_store`, or its default.
    offered_bytes: u64,
}

impl Survey {
    pub(super) fn new(inventory: &Inventory, skipped: &[String], env: &Env) -> Survey {
        let dir = &env.options.store_dir;
        let free = env.fs.space(dir).map_or(u64::MAX, |space| space.free);
        Survey {
            inventory: inventory.clone(),
            skipped: skipped.to_vec(),
            disk_bytes: free.saturating_add(size_of_tree(dir)),
            offered_bytes: env.offer().max_file_bytes,
        }
    }
}

fn size_of_tree(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| size_of_tree(&entry.path()))
            .sum(),
        Err(_) => path.metadata().map_or(0, |metadata| metadata.len()),
    }
}

/// Fails with the plan's blockers.
pub(super) fn check(plan: &Plan) -> anyhow::Result<()> {
    let listed = Vec::from_iter(
        plan.blockers
            .iter()
            .take(LISTED_MAX)
            .map(ToString::to_string),
    );
    ensure!(
        listed.is_empty(),
        "streams or consumers that cannot be imported: {}; correct that, or add them to import_skip. {}",
        plan.blockers.len(),
        listed.join(". ")
    );
    Ok(())
}

/// Fails with all streams that their accounts' limits or the servers' tags would refuse. The accounts must be loaded.
pub(super) fn check_limits(plan: &mut Plan, engine: &Engine) -> anyhow::Result<()> {
    let mut by_account = BTreeMap::new();
    for stream in &plan.streams {
        let (account, bytes) = (&stream.account, stream.state.bytes);
        let earlier = by_account.entry(account).or_default();
        let checked = stream.validate(|config| engine.try_import(account, config, bytes, earlier));
        plan.blockers.extend(
            checked
                .err()
                .map(|reason| Note::new(&stream.label(), reason)),
        );
    }
    check(plan)
}

/// `surveys` are those of all servers, in the order of their names.
pub(super) fn plan(surveys: Vec<Survey>, engine: &Engine) -> anyhow::Result<Plan> {
    let skipped = Vec::from_iter(surveys.iter().flat_map(|it| it.skipped.clone()));
    let disks = Vec::from_iter(
        surveys
            .iter()
            .map(|it| it.disk_bytes.saturating_sub(RESERVE_BYTES)),
    );
    let offers = Vec::from_iter(surveys.iter().map(|it| it.offered_bytes));
    let inventories = Vec::from_iter(surveys.into_iter().map(|it| it.inventory));
    let plan = Plan::new(&inventories, &skipped);
    check(&plan)?;
    if let Some(stream) = plan
        .streams
        .iter()
        .find(|it| replicas(it) > inventories.len())
    {
        let servers = match engine.env().is_clustered() {
            true => format!("only {} servers are running", inventories.len()),
            false => "this server is not part of a cluster".to_owned(),
        };
        anyhow::bail!(
            "{} has {} replicas, but {servers}",
            stream.label(),
            replicas(stream)
        );
    }
    let on_disk = |stream: &PlannedStream| {
        let bytes = stream.state.bytes.min(stream.state.file_bytes);
        bytes + bytes * MARGIN_PERCENT / 100
    };
    let reserved = |stream: &PlannedStream| {
        stream
            .state
            .bytes
            .max(stream.config["max_bytes"].as_u64().unwrap_or(0))
    };
    let limits = [
        (
            shortage(&plan, on_disk, &disks),
            "free disk space beyond a reserve of 64 MiB",
            "enlarge the volume, or use `weir import`",
        ),
        (
            shortage(&plan, reserved, &offers),
            "storage",
            "raise max_file_store",
        ),
    ];
    for (shortage, what, remedy) in limits {
        if let Some((needed, available)) = shortage {
            anyhow::bail!(
                "the streams need {needed} bytes of {what}, but there are {available}; {remedy}"
            );
        }
    }
    Ok(plan)
}

fn replicas(stream: &PlannedStream) -> usize {
    stream.config["num_replicas"]
        .as_u64()
        .map_or(1, |count| count.max(1) as usize)
}

/// The needed and the available bytes, if the file streams do not fit. It first checks the streams that every server
/// holds against the smallest server, and then all replicas against the whole cluster.
fn shortage(
    plan: &Plan,
    size: impl Fn(&PlannedStream) -> u64,
    capacities: &[u64],
) -> Option<(u128, u128)> {
    let streams = plan
        .streams
        .iter()
        .filter(|it| it.config["storage"] != "memory");
    let everywhere = streams
        .clone()
        .filter(|it| replicas(it) == capacities.len());
    let capacities = capacities.iter().map(|bytes| u128::from(*bytes));
    let on_server = (
        everywhere.map(|it| u128::from(size(it))).sum(),
        capacities.clone().min()?,
    );
    let in_cluster = (
        streams
            .map(|it| u128::from(size(it)) * replicas(it) as u128)
            .sum(),
        capacities.sum(),
    );
    [on_server, in_cluster]
        .into_iter()
        .find(|(needed, available)| needed > available)
}
