//! One run: build, break, heal, compare.

use std::collections::BTreeMap;
use std::time::Duration;

use consensus::{NodeId, Timing};
use engine::LocalStream;
use storage::wal::SyncPolicy;

use crate::administration;
use crate::broker::{ACCOUNT, Broker};
use crate::cluster::Cluster;
use crate::dice::Dice;
use crate::history::{History, Recorder};
use crate::invariants::{self, Evidence};
use crate::nemesis::{self, Fault};
use crate::observer::{self, StreamView};
use crate::panics;
use crate::trace::Counts;
use crate::workload::ordering::{ORDERS, Ordering};
use crate::workload::{self, EVENTS, JOBS, KEYS, NEWS, copying};

/// How long a healed cluster may take to work as if nothing had been.
const HEALING_MAX: Duration = Duration::from_secs(30);
/// After a failed upload, archiving resumes 30 s later; the observer then fetches one segment back per poll.
const SETTLING_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);
/// One of so many runs has streams that copy others: it takes longer.
const COPYING_SHARE: u64 = 5;
/// The remainders of the seeds, by the same number, whose runs have ordered consumers.
const ORDERING_REMAINDERS: [u64; 2] = [2, 4];

/// What the clients of a run do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// Many publishers and consumers on streams that do not change; see [`workload`].
    Messaging,
    /// Few messages, and many changes to streams and brokers; see [`administration`].
    Administration,
}

/// What a run is made of.
#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    pub workload: Workload,
    /// More than one form a super-cluster.
    pub clusters: u64,
    /// Brokers in each cluster.
    pub brokers: u64,
    /// Most replicated streams on one broker; 0 for no limit.
    pub max_ha_assets: usize,
    /// How long things break, in simulated time.
    pub raging: Duration,
    pub faults: &'static [(Fault, u64)],
    /// Whether the brokers begin as members of a cluster, or have to found it.
    pub is_founded: bool,
    pub sync: SyncPolicy,
    pub timing: Timing,
    /// Whether what the brokers store is encrypted.
    pub is_encrypted: bool,
    /// Whether old segments go to object storage.
    pub is_archiving: bool,
    /// Whether there are streams that copy others.
    pub is_copying: bool,
    /// Whether there are consumers with per-key order, fairness or priorities.
    pub is_ordering: bool,
    /// A bug on purpose: what was voted is forgotten in a crash.
    pub forgets_votes: bool,
}

impl Plan {
    /// Everything that can go wrong goes wrong, and nobody made a mistake.
    pub fn new(seed: u64) -> Self {
        Plan {
            seed,
            workload: Workload::Messaging,
            clusters: 1,
            brokers: 3,
            max_ha_assets: 0,
            raging: Duration::from_secs(8),
            faults: nemesis::ALL,
            is_founded: true,
            sync: SyncPolicy::Always,
            timing: Timing::default(),
            is_encrypted: seed.is_multiple_of(3),
            is_archiving: seed.is_multiple_of(2),
            is_copying: seed % COPYING_SHARE == 1,
            is_ordering: ORDERING_REMAINDERS.contains(&(seed % COPYING_SHARE)),
            forgets_votes: false,
        }
    }

    /// Administration under faults, in one cluster of three or five brokers.
    pub fn administration(seed: u64) -> Self {
        let mut dice = Dice::of(seed, "plan");
        let brokers = if dice.percent(60) { 5 } else { 3 };
        Plan {
            max_ha_assets: if dice.percent(15) { 4 } else { 0 },
            ..Plan::administration_of(seed, brokers)
        }
    }

    /// The same with so many brokers, and no limit.
    pub fn administration_of(seed: u64, brokers: u64) -> Self {
        Plan {
            workload: Workload::Administration,
            brokers,
            faults: nemesis::CONTROL_PLANE,
            raging: Duration::from_secs(10),
            is_encrypted: false,
            is_archiving: false,
            is_copying: false,
            ..Plan::new(seed)
        }
    }

    /// Administration under faults, in two or three clusters of three brokers.
    pub fn super_cluster(seed: u64) -> Self {
        Plan {
            clusters: Dice::of(seed, "clusters").between(2, 3),
            ..Plan::administration_of(seed, 3)
        }
    }

    /// A mistake on purpose: writes are acknowledged before they are on the disk.
    pub fn syncing_late(seed: u64) -> Self {
        Plan {
            faults: nemesis::POWER,
            sync: SyncPolicy::Interval(Duration::from_secs(1)),
            is_ordering: false,
            ..Plan::new(seed)
        }
    }

    /// A mistake on purpose: votes are forgotten in a crash. The wide range of election timeouts
    /// leaves time between the election of a leader and the end of the one before.
    pub fn forgetting_votes(seed: u64) -> Self {
        Plan {
            faults: nemesis::ELECTIONS,
            raging: Duration::from_secs(30),
            timing: Timing {
                heartbeat_ms: 100,
                election_min_ms: 250,
                election_max_ms: 2500,
                lease_ms: 75,
                ..Timing::default()
            },
            forgets_votes: true,
            is_ordering: false,
            ..Plan::new(seed)
        }
    }

    /// Three strangers become a cluster, whatever happens meanwhile.
    pub fn founding(seed: u64) -> Self {
        Plan {
            faults: nemesis::FOUNDING,
            is_founded: false,
            ..Plan::new(seed)
        }
    }
}

/// How a run ended.
#[derive(Debug, Default)]
pub struct Report {
    pub seed: u64,
    /// Equal for equal runs.
    pub trace_hash: u64,
    pub events: u64,
    /// Publishes and puts that were acknowledged.
    pub acked: usize,
    /// Acknowledgements of the consumer that were confirmed.
    pub confirmed: usize,
    /// Reads through the leader that were answered.
    pub visits: usize,
    /// Objects that were stored in the archives.
    pub archived: usize,
    /// Holes punched into WAL segments that streams have borrowed from.
    pub holes: u64,
    pub counts: Counts,
    /// Promises that were broken.
    pub violations: Vec<String>,
    /// What happened, for the reader of a failure.
    pub lines: Vec<String>,
}

impl Report {
    /// Fails with everything a person needs to look into it.
    pub fn expect_no_violation(&self) {
        assert!(
            self.violations.is_empty(),
            "seed {seed} broke promises:\n  {violations}\nwhat happened:\n  {lines}",
            seed = self.seed,
            violations = self.violations.join("\n  "),
            lines = self.lines.join("\n  "),
        );
    }
}

/// Plays a plan, on a runtime and in a time of its own.
pub fn run(plan: &Plan) -> std::io::Result<Report> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()?;
    let (report, panics) = panics::collect(|| match plan.workload {
        Workload::Messaging => runtime.block_on(play(plan)),
        Workload::Administration => runtime.block_on(administration::play(plan)),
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
    }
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
            .sum(),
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
            .filter(|stream| copying::STREAMS.contains(stream))
            .map(|stream| (*stream, views(stream)))
            .collect(),
        sightings: cluster.observer.sightings(),
        deliveries: cluster.world.bus.deliveries(),
    }
}
