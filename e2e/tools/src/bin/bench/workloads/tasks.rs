//! The share of a broker's CPU that its busiest task takes. With a share of `s`, a workload can use at most `1/s` cores.

use serde_json::json;

use super::mqtt::{self, Pair};
use super::{scatter, several};
use crate::Outcome;
use crate::deployment::{VALUE, bucket, create_streams, deploy, fill};
use crate::figures::{Figures, Metric};
use crate::measure::{cost, cpu_seconds, for_a_round, in_parallel};
use crate::server::{DEFAULTS, Server, Setup};
use crate::target::Target;

/// Worker threads, and clients.
pub const WORKERS: usize = 16;
pub const SHARE: Metric = Metric::Lower("Busiest task, % of CPU");
const BUSIEST_METRIC: &str = "weir_busiest_task_cpu_seconds";
const IN_FLIGHT: usize = 100;
/// The broker samples its tasks' CPU time, and counts from its start. So the load has to dwarf the set-up.
const CPU_SECONDS_MIN: f64 = 1.5;

fn setup() -> Setup {
    Setup {
        workers: Some(WORKERS),
        ..Setup::jetstream(DEFAULTS)
    }
}

/// Each client publishes to a stream of its own.
pub fn streams(target: &Target) -> Outcome<Figures> {
    let (servers, mut client) = deploy(target, setup(), 1, json!({}))?;
    create_streams(&mut client, WORKERS, 1)?;
    let clients = several(WORKERS, |_| servers[0].requester())?;
    busiest(&servers, clients, |client, stream| {
        client.pipeline(for_a_round(target), IN_FLIGHT, |client, _| {
            client.queue_request(format_args!("t.{stream}"), VALUE)
        })
    })
}

pub fn gets(target: &Target) -> Outcome<Figures> {
    const KEYS: usize = 2000;
    let (servers, mut client) = deploy(target, setup(), 1, bucket())?;
    fill(&mut client, 0..KEYS, KEYS)?;
    let clients = several(WORKERS, |_| servers[0].requester())?;
    busiest(&servers, clients, |client, index| {
        client.pipeline(for_a_round(target), IN_FLIGHT, |client, number| {
            let key = scatter(number * WORKERS + index, KEYS);
            client.queue_request(format_args!("$JS.API.DIRECT.GET.S.s.{key}"), b"");
        })
    })
}

/// Pairs of a publisher and a subscriber in one account.
pub fn mqtt(target: &Target) -> Outcome<Figures> {
    let (servers, port) = mqtt::start(target, setup())?;
    let pairs = several(WORKERS, |number| {
        Pair::connect(port, &format!("topic{number}"), "")
    })?;
    busiest(&servers, pairs, |pair, _| {
        for_a_round(target).map(|_| pair.exchange()).sum()
    })
}

fn busiest<C: Send>(
    servers: &[Server],
    mut clients: Vec<C>,
    load: impl Fn(&mut C, usize) -> Outcome<usize> + Sync,
) -> Outcome<Figures> {
    let cost = cost(servers, || {
        let (before, mut count) = (cpu_seconds(servers)?, 0);
        while cpu_seconds(servers)? - before < CPU_SECONDS_MIN {
            count += in_parallel(&mut clients, &load)?.iter().sum::<usize>();
        }
        Ok(count)
    })?;
    let metrics = servers[0].monitor("/metrics")?;
    let tasks = metrics.lines().filter_map(|line| {
        let (labels, seconds) = line.strip_prefix(BUSIEST_METRIC)?.rsplit_once(' ')?;
        Some((labels, seconds.parse::<f64>().ok()?))
    });
    let (labels, seconds) = tasks
        .max_by(|a, b| a.1.total_cmp(&b.1))
        .ok_or(format!("the server does not export {BUSIEST_METRIC}"))?;
    eprintln!("the busiest task is {labels}");
    Ok([
        cost.figures(),
        vec![(SHARE, 100.0 * seconds / cpu_seconds(servers)?)],
    ]
    .concat())
}
