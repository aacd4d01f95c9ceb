//! One run: build, break, heal, compare.

use std::collections::BTreeMap;
use std::time::Duration;

use consensus::NodeId;
use engine::LocalStream;

use crate::administration;
use crate::broker::{ACCOUNT, Broker};
use crate::cluster::Cluster;
use crate::history::{History, Recorder};
use crate::invariants::{self, Evidence};
use crate::names::{COPYING_STREAMS, EVENTS, JOBS, KEYS, NEWS, ORDERS};
use crate::nemesis;
use crate::observer::{self, StreamView};
use crate::panics;
use crate::plan::{Plan, Workload};
use crate::report::Report;
use crate::restores;
use crate::scenario;
use crate::workload;
use crate::workload::ordering::Ordering;

/// How long a healed cluster may take to work as if nothing had been.
const HEALING_MAX: Duration = Duration::from_secs(30);
/// After a failed upload, archiving resumes 30 s later; the observer then fetches one segment back per poll.
const SETTLING_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);
/// Plays a plan, on a runtime and in a time of its own.
pub fn run(plan: &Plan) -> std::io::Result<Report> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()?;
    let (report, panics) = panics::collect(|| match plan.workload {
        Workload::Messaging => runtime.block_on(play(plan)),
        Workload::Administration => runtime.block_on(administration::play(plan)),
        Workload::Restores => runtime.block_on(restores::play(plan)),
    });
    let mut report = report.unwrap_or_default();
    report.seed = plan.seed;
    report.violations.extend(panics);
    Ok(report)
}

async fn play(plan: &Plan) -> Report {
    let mut cluster = Cluster::new(plan);
    let history = Recorder::default();
    if !plan.is_founded {
        // They meet for the first time with one of them out of reach.
        let nodes = cluster.nodes();
        let lonely = NodeId(1 + plan.seed % nodes.len() as u64);
        cluster.world.network.isolate(lonely, &nodes);
    }
    for node in cluster.nodes() {
        cluster.start(node);
    }
    let mut violations = Vec::new();
    let world = cluster.world.clone();
    if !plan.is_founded {
        nemesis::rage(&mut cluster, plan.faults, plan.seed ^ 1, plan.raging).await;
        cluster.heal().await;
    }
    let mut ordering =
        (plan.is_ordering).then(|| Ordering::new(&world, &history, plan.seed, ORDERS));
    cluster
        .streams
        .extend(ordering.as_ref().map(|it| it.stream));
    let preparing = async {
        workload::prepare(&world, plan.seed, plan.is_copying).await;
        if let Some(ordering) = &mut ordering {
            ordering.create_stream().await;
            ordering.create_consumer().await;
        }
    };
    if tokio::time::timeout(HEALING_MAX, preparing).await.is_err() {
        violations.push("the streams could not be created".to_owned());
    } else {
        world.trace.say("streams created".to_owned());
        let mut clients = workload::start(&world, &history, plan.seed, plan.is_copying);
        ordering.iter_mut().for_each(Ordering::start);
        nemesis::rage(&mut cluster, plan.faults, plan.seed, plan.raging).await;
        cluster.heal().await;
        violations.extend(progress(&mut cluster, &history).await);
        world.trace.say("clients leave".to_owned());
        clients.shutdown().await;
        if let Some(ordering) = &mut ordering {
            violations.extend(ordering.complete(&mut cluster).await);
            violations.extend(ordering.violations());
        }
        violations.extend(settle(&mut cluster).await);
        let evidence = evidence(&cluster, &history, ordering.as_ref());
        violations.extend(invariants::check(&evidence));
        if plan.is_archiving && violations.is_empty() {
            violations.extend(delete_streams(&mut cluster).await);
        }
    }
    violations.extend(invariants::false_alarms(plan, &cluster));
    let known = history.copy();
    Report {
        seed: plan.seed,
        trace_hash: cluster.world.trace.hash(),
        events: cluster.world.trace.events(),
        acked: history.acked(),
        confirmed: confirmed(&known).iter().sum(),
        visits: known.visits,
        archived: cluster
            .brokers
            .values()
            .map(|broker| broker.archive.stored())
            .max()
            .unwrap_or_default(),
        holes: cluster
            .brokers
            .values()
            .map(|broker| broker.fs.counters().holes)
            .sum(),
        counts: cluster.world.trace.counts(),
        violations,
        lines: cluster.world.trace.lines(),
    }
}

/// More than so many of each, as [`progress`] counts them, show that the cluster works.
const ENOUGH: [usize; 5] = [5, 2, 5, 2, 2];

/// How many acknowledgements were confirmed to the reader of each stream that has one.
fn confirmed(history: &History) -> [usize; 3] {
    [EVENTS, JOBS, NEWS].map(|stream| history.confirmed(stream).len())
}

/// Waits until publishes are acknowledged, keys are put and the consumer gets somewhere. A client that waited for an
/// answer when all was healed may take long; the others need not keep a healthy cluster busy meanwhile.
async fn progress(cluster: &mut Cluster, history: &Recorder) -> Option<String> {
    let done = |history: &History| {
        let events = history
            .events
            .values()
            .filter(|sent| sent.acked_seq.is_some());
        let puts = history.puts.values().flatten();
        let puts = puts.filter(|sent| sent.acked_seq.is_some());
        let [events_done, jobs, news] = confirmed(history);
        [events.count(), puts.count(), events_done, jobs, news]
    };
    let before = history.write(|history| done(history));
    for _ in 0..HEALING_MAX.as_millis() / POLL.as_millis() {
        tokio::time::sleep(POLL).await;
        cluster.restart_broken().await;
        let is_whole = cluster.is_whole();
        history.write(|history| history.is_calm |= is_whole);
        let now = history.write(|history| done(history));
        let is_enough = |(at, least): (usize, &usize)| now[at] > before[at] + least;
        if ENOUGH.iter().enumerate().all(is_enough) {
            return None;
        }
    }
    let now = history.write(|history| done(history));
    Some(format!(
        "progress: no progress within {HEALING_MAX:?} after everything was healed: \
         [publishes, puts, confirmed of events, jobs and news] were {before:?} and are {now:?}"
    ))
}

/// Up to which sequence the messages of each replica were there when they were last looked at.
type Here = BTreeMap<(NodeId, (String, String)), u64>;

/// Waits until all replicas of each stream have applied the same, and copies have all that there is.
async fn settle(cluster: &mut Cluster) -> Option<String> {
    let mut views = Vec::new();
    let mut here = Here::default();
    for _ in 0..SETTLING_MAX.as_millis() / POLL.as_millis() {
        tokio::time::sleep(POLL).await;
        cluster.restart_broken().await;
        views = cluster
            .streams
            .iter()
            .flat_map(|stream| applied(cluster, stream))
            .collect();
        let equal = |stream: &str| {
            let mut of = views.iter().filter(|(of, ..)| *of == stream);
            let first = of.next().map(|(.., index)| *index);
            first.flatten().is_some() && of.all(|(.., index)| Some(*index) == first)
        };
        let is_clean = |here: &mut Here| {
            let engines = cluster.brokers.values().filter_map(Broker::engine);
            let assets = engines.flat_map(|engine| {
                let node = engine.env().node();
                engine
                    .replicas()
                    .into_iter()
                    .map(move |asset| (node, asset))
            });
            let is_whole =
                |asset: &LocalStream| asset.replica.read(|m| m.store().damaged().is_empty());
            // All are asked, so that they fetch what is archived at the same time.
            let unclean = assets.filter(|(node, asset)| {
                let from_seq = here.entry((*node, asset.replica.key())).or_default();
                !observer::is_here(&asset.replica, from_seq) || !is_whole(asset)
            });
            unclean.count() == 0
        };
        let is_copied = || {
            let mut engines = cluster.brokers.values().filter_map(Broker::engine);
            engines.all(observer::is_copied)
        };
        if cluster.streams.iter().all(|stream| equal(stream))
            && is_clean(&mut here)
            && is_copied()
            && is_clean(&mut Here::default())
        {
            return None;
        }
    }
    Some(format!(
        "progress: replicas did not become equal, or copies not complete: {views:?}"
    ))
}

/// Deletes all streams, after which no object may stay in any archive.
async fn delete_streams(cluster: &mut Cluster) -> Option<String> {
    // After a power failure, streams can serve before the meta group has a leader.
    scenario::until_ready(cluster).await;
    let mut client = scenario::client(cluster, "deleter");
    for stream in cluster.streams.clone() {
        let subject = format!("STREAM.DELETE.{stream}");
        let answer = client
            .api(&subject, &serde_json::Value::Null, HEALING_MAX)
            .await;
        if answer.as_ref().is_none_or(|it| it["success"] != true) {
            return Some(format!("progress: {stream} cannot be deleted: {answer:?}"));
        }
    }
    let mut left = Vec::new();
    for _ in 0..SETTLING_MAX.as_millis() / POLL.as_millis() {
        tokio::time::sleep(POLL).await;
        cluster.restart_broken().await;
        left = cluster
            .brokers
            .values()
            .flat_map(|it| it.archive.objects().into_keys())
            .collect();
        if left.is_empty() {
            return None;
        }
    }
    Some(format!("archive: objects outlive their streams: {left:?}"))
}

fn applied(cluster: &Cluster, stream: &'static str) -> Vec<(&'static str, NodeId, Option<u64>)> {
    let of = cluster.brokers.iter().map(|(node, broker)| {
        let asset = broker
            .engine()
            .and_then(|engine| engine.replica(ACCOUNT, stream));
        let index = asset.map(|asset| asset.replica.read(|machine| machine.applied_index()));
        (stream, *node, index)
    });
    of.collect()
}

fn evidence(cluster: &Cluster, history: &Recorder, ordering: Option<&Ordering>) -> Evidence {
    let views = |stream: &str| -> BTreeMap<NodeId, StreamView> {
        let of = cluster.brokers.iter().filter_map(|(node, broker)| {
            let asset = broker.engine()?.replica(ACCOUNT, stream)?;
            Some((*node, observer::view(&asset.replica)))
        });
        of.collect()
    };
    let ordered_work = ordering.filter(|it| it.retention != "limits");
    let work = [JOBS, NEWS]
        .into_iter()
        .chain(ordered_work.map(|it| it.stream));
    Evidence {
        history: history.copy(),
        events: views(EVENTS),
        keys: views(KEYS),
        work: work.map(|stream| (stream, views(stream))).collect(),
        orders: ordering.map(|it| views(it.stream)),
        copying: cluster
            .streams
            .iter()
            .filter(|stream| COPYING_STREAMS.contains(stream))
            .map(|stream| (*stream, views(stream)))
            .collect(),
        sightings: cluster.observer.sightings(),
        deliveries: cluster.world.bus.deliveries(),
    }
}
