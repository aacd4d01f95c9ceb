//! `diagz`: the facts from which `weir doctor` and the console find what is wrong.

mod accounts;
mod streams;

use std::sync::Arc;
use std::time::SystemTime;

use budget::Purpose;
use diagnostics::{ArchiveSuspension, Cluster, Disk, Expiry, Link, Member, Report, Usage};
use engine::Engine;
use engine::archive::ownership::Obstacle;
use engine::disk::DiskFault;
use serde::Deserialize;

use crate::options::HealthzOptions;
use crate::{Sources, healthz, metrics, process};

/// The maximum length of each list. Further entries are only counted.
const LISTED_MAX: usize = 100;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct DiagzOptions {
    /// Include the page `/metrics`.
    pub metrics: bool,
}

/// The report on this server and all accounts.
pub fn diagz(sources: &Arc<Sources>, options: &DiagzOptions) -> Report {
    let mut report = of_accounts(sources, None);
    let meta_only = HealthzOptions {
        js_meta_only: true,
        details: true,
        ..HealthzOptions::default()
    };
    let problems = healthz::healthz(sources, &meta_only).errors.into_iter();
    report.problems = problems.map(|it| it.error).collect();
    report.store = sources.verdict().map(|it| it.report());
    report.capacities = capacities(sources);
    report.links_down = links_down(sources);
    limit(&mut report.links_down, &mut report.omitted);
    report.expiries.extend(server_expiries(sources));
    if let Some(engine) = sources.engine() {
        report.problems.extend(engine.cluster_conflicts());
        report.cluster = cluster(sources, &engine);
        report.disk = Some(disk(&engine));
        report.archive_suspension = archive_suspension(&engine);
        let name = |(account, stream): (String, String)| {
            format!("{}/{stream}", sources.account_name(&account))
        };
        let differing = engine.differing_replicas().into_iter();
        report.differing =
            Vec::from_iter(differing.map(|key| key.map_or("_meta_".to_owned(), name)));
        limit(&mut report.differing, &mut report.omitted);
        report.set_aside = engine.set_aside();
        limit(&mut report.set_aside, &mut report.omitted);
    }
    report.metrics = options
        .metrics
        .then(|| metrics::page(sources).ok())
        .flatten();
    report
}

/// The part of the report that concerns accounts: one, or all.
pub fn of_accounts(sources: &Sources, only: Option<&str>) -> Report {
    let shared = &sources.hub.shared;
    let mut report = Report {
        server: shared.options().server.server_name.clone(),
        uptime: shared.started().elapsed().unwrap_or_default().as_secs_f64(),
        covers_server: only.is_none(),
        has_jetstream: sources.engine().is_some(),
        servers: sources.other_servers() + 1,
        ..Report::default()
    };
    accounts::fill(sources, only, &mut report);
    if let Some(engine) = sources.engine() {
        streams::fill(&engine, only, &mut report);
    }
    accounts::add_names(sources, &mut report);
    report
}

fn limit<T>(list: &mut Vec<T>, omitted: &mut usize) {
    *omitted += list.len().saturating_sub(LISTED_MAX);
    list.truncate(LISTED_MAX);
}

fn unix_seconds(time: SystemTime) -> f64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap_or_default().as_secs_f64()
}

fn cluster(sources: &Sources, engine: &Engine) -> Option<Cluster> {
    let members = engine
        .members()
        .into_iter()
        .map(|(name, is_online)| Member {
            shutdown_age: sources
                .servers
                .shutdown_of(&name)
                .map(|at| at.elapsed().as_secs_f64()),
            name,
            is_online,
        });
    engine.env().is_clustered().then(|| Cluster {
        has_meta_leader: engine
            .meta()
            .group()
            .is_some_and(|it| engine.has_leader(&it)),
        members: members.collect(),
        under_replicated: engine.under_replicated(),
    })
}

fn disk(engine: &Engine) -> Disk {
    let env = engine.env();
    let (problem, space) = (env.disk.problem(), *env.disk.space.lock());
    let syncs = env.wal.stats().sync_duration_us;
    let fault = problem.as_ref().map(|it| match it.fault {
        DiskFault::Hung => "hung",
        DiskFault::Full => "full",
        DiskFault::Failing => "failing",
        DiskFault::Slow => "slow",
    });
    Disk {
        fault: fault.map(str::to_owned),
        problem: problem.map(|it| it.to_string()).unwrap_or_default(),
        free_bytes: space.map(|it| it.free),
        size_bytes: space.map(|it| it.total),
        oldest_operation: env.disk.watch.symptoms().stalled.as_secs_f64(),
        syncs: syncs.count,
        sync_time: syncs.sum as f64 / 1e6,
    }
}

fn archive_suspension(engine: &Engine) -> Option<ArchiveSuspension> {
    let obstacle = engine.env().archive.as_ref()?.ownership.obstacle()?;
    Some(ArchiveSuspension {
        reason: obstacle.to_string(),
        is_undecided: obstacle == Obstacle::Unproven,
    })
}

fn capacities(sources: &Sources) -> Vec<Usage> {
    let pool = sources.hub.router.memory();
    // Queues and caches free themselves.
    let retained = |share: &Arc<budget::Share>| share.state_bytes() + share.used(Purpose::Sessions);
    let mut all = vec![(
        "memory",
        pool.shares().iter().map(retained).sum(),
        pool.limit(),
    )];
    all.extend(process::max_files().map(|max| ("open_files", process::open_files(), max)));
    if let Some(engine) = sources.engine() {
        let offer = engine.env().offer();
        let totals = engine.totals();
        all.push(("file_store", totals.file_bytes, offer.max_file_bytes));
        all.push(("memory_store", totals.memory_bytes, offer.max_memory_bytes));
    }
    let usages = all.into_iter().map(|(resource, used, limit)| Usage {
        account: String::new(),
        resource: resource.to_owned(),
        used,
        limit,
    });
    usages.collect()
}

fn links_down(sources: &Sources) -> Vec<Link> {
    let remotes = sources.hub.leaves.remotes().into_iter();
    let remotes = remotes.filter(|it| !it.is_connected).map(|remote| Link {
        is_gateway: false,
        name: remote.addresses.join(", "),
        error: remote.error,
    });
    let gateways = sources.hub.gateways.snapshots().into_iter();
    let gateways = gateways
        .filter(|it| it.outbound.is_none())
        .map(|gateway| Link {
            is_gateway: true,
            name: gateway.name,
            error: gateway.error,
        });
    gateways.chain(remotes).collect()
}

fn server_expiries(sources: &Sources) -> Vec<Expiry> {
    let (facts, now) = (sources.facts(), unix_seconds(SystemTime::now()));
    let certificates = facts
        .certificate_ends
        .by_listener()
        .map(|(listener, end)| Expiry {
            what: format!("the certificate of the {listener} listener"),
            is_certificate: true,
            left: unix_seconds(end) - now,
            ..Expiry::default()
        });
    let operators = facts.trusted_operators_claim.iter();
    let operators = operators.filter_map(|claims| accounts::jwt_expiry("", "operator", claims));
    certificates.chain(operators).collect()
}
