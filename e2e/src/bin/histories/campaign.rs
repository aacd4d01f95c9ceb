//! The course of a run: rounds of faults with a recovery after each, then the final checks.

use std::cell::RefCell;
use std::future::pending;
use std::pin::pin;
use std::time::{Duration, Instant};

use e2e::DEADLINE;
use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::admin::Admin;
use crate::api::Api;
use crate::catalog::Catalog;
use crate::faults::{self, Fault, Injector};
use crate::journal::{Journal, eventually};
use crate::machine::Machine;
use crate::workloads::{Driver, Workloads};
use crate::{Options, convergence, replicas};

/// Faults that are under way at the same time.
const LANES: usize = 2;
/// Time before each fault of a lane, in milliseconds.
const FAULT_PAUSE_MS: std::ops::Range<u64> = 0..1_000;

struct Campaign<'a> {
    options: &'a Options,
    machine: &'a Machine,
    api: &'a Api,
    catalog: &'a Catalog,
    journal: &'a Journal,
    admin: Admin<'a>,
    driver: Driver<'a>,
}

/// Returns the violations.
pub async fn run(machine: &Machine, options: &Options, seed: u64) -> Vec<String> {
    let (api, journal) = (&Api::connect(&machine.urls()).await, &Journal::default());
    let catalog = &Catalog::new(machine.size(), machine.is_weir);
    let campaign = Campaign {
        options,
        machine,
        api,
        catalog,
        journal,
        admin: Admin::new(machine, api, catalog, journal),
        driver: Driver::new(api, journal),
    };
    if let Err(failure) = campaign.run(seed).await {
        journal.violation(failure);
    }
    journal.violations()
}

impl Campaign<'_> {
    /// Fails if the run cannot go on. Other violations go into the journal.
    async fn run(&self, seed: u64) -> Result<(), String> {
        self.admin.create_all().await?;
        let workloads = Workloads::new(self.machine, self.catalog, seed).await;
        let driver = &self.driver;
        during(workloads.consume(driver), async {
            let mut producers = pin!(workloads.produce(driver));
            during(&mut producers, self.rounds(seed)).await?;
            driver.stop_writing();
            let ended = tokio::time::timeout(DEADLINE, producers).await;
            ended.map_err(|_| "a client's last write is not acknowledged")?;
            eventually(DEADLINE, async || workloads.is_drained(driver).await).await
        })
        .await?;
        let stored = replicas::compare(self.api, self.catalog, self.journal).await?;
        self.converge().await?;
        for violation in workloads.check(&stored).await {
            self.journal.violation(violation);
        }
        println!(
            "{} operations acknowledged; {}; {} meta snapshots installed",
            self.journal.acknowledged(),
            self.admin.summary(),
            self.machine.meta_snapshots().await
        );
        Ok(())
    }

    async fn rounds(&self, seed: u64) -> Result<(), String> {
        let mut rng = StdRng::seed_from_u64(seed);
        let faults = faults::chosen(self.machine, &self.options.faults)?;
        let end = Instant::now() + Duration::from_secs(self.options.seconds);
        self.await_service(Instant::now(), DEADLINE).await?;
        let mut recoveries = Vec::new();
        while recoveries.is_empty() || Instant::now() < end {
            for round in faults::deal(&faults, &mut rng) {
                self.admin.prepare_round().await?;
                self.converge().await?;
                self.inject(round, &mut rng).await;
                recoveries.push(self.recover().await?);
            }
        }
        let (serving, converged): (Vec<_>, Vec<_>) = recoveries.into_iter().unzip();
        let longest = |times: &[Duration]| times.iter().copied().max().unwrap_or_default();
        println!(
            "longest recovery of {} rounds: serving after {:.1?}, converged after {:.1?}",
            serving.len(),
            longest(&serving),
            longest(&converged)
        );
        Ok(())
    }

    /// Returns when the last fault of the round has ended.
    async fn inject(&self, round: Vec<Fault>, rng: &mut StdRng) {
        let may_shrink = !round.iter().any(|fault| fault.destroys_data());
        let admin = self.admin.run(StdRng::from_rng(rng), may_shrink);
        let seeded = round.into_iter().map(|it| (it, StdRng::from_rng(rng)));
        let queue = RefCell::new(seeded.collect::<Vec<_>>().into_iter());
        let next = || queue.borrow_mut().next();
        let injector = Injector {
            machine: self.machine,
            api: self.api,
            journal: self.journal,
            quorum: Default::default(),
        };
        let lane = async || {
            while let Some((fault, mut rng)) = next() {
                tokio::time::sleep(Duration::from_millis(rng.random_range(FAULT_PAUSE_MS))).await;
                injector.inject(fault, &mut rng).await;
            }
        };
        during(admin, join_all((0..LANES).map(|_| lane()))).await;
    }

    /// Returns the times until every workload served, and until the brokers converged.
    async fn recover(&self) -> Result<(Duration, Duration), String> {
        let began = Instant::now();
        self.journal.log("faults have ended");
        let limit = Duration::from_secs(self.options.recovery_max);
        let last = self.await_service(began, limit).await?;
        let serving = began.elapsed();
        self.converge().await?;
        let converged = began.elapsed();
        self.journal.log(format_args!(
            "serving after {serving:.1?}, converged after {converged:.1?}; slowest: {last}"
        ));
        self.catalog.forget_unacknowledged();
        self.admin.check_one_way_changes().await;
        Ok((serving, converged))
    }

    /// Waits until each workload has completed an operation that began after `since`. Returns the last to do so.
    async fn await_service(&self, since: Instant, limit: Duration) -> Result<String, String> {
        let mut last = String::new();
        let serving = eventually(limit, async || {
            let stalled = self.journal.stalled_since(since);
            let Some((name, failure)) = stalled.first() else {
                return Ok(());
            };
            last = format!("{name}, whose last failure was {failure:?}");
            Err(format!("workloads do not serve: {stalled:?}"))
        });
        serving.await.map(|()| last)
    }

    async fn converge(&self) -> Result<(), String> {
        let check = async || convergence::check(self.machine, self.api, self.catalog).await;
        self.driver.is_creation_paused.set(true);
        let converged = eventually(DEADLINE, check).await;
        self.driver.is_creation_paused.set(false);
        converged
    }
}

/// Runs `background` for as long as `foreground` takes.
async fn during<T>(background: impl Future<Output = ()>, foreground: impl Future<Output = T>) -> T {
    tokio::select! {
        output = foreground => output,
        output = async { background.await; pending().await } => output,
    }
}
