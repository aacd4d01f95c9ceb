//! `weir up`: brokers, keys, and the resources of files, kept true until somebody ends it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use reconcile::{
    Directory, Entry, Environment, Outcome, OwnerId, Reconciler, Report, ResourceSet, Roots,
    Servers,
};
use tokio::time::{Instant, sleep};

use crate::UpOptions;
use crate::brokers::{self, Brokers, Layout};
use crate::files::Files;
use crate::{lifetime, notice, system};

/// The installation whose mark resources of `weir up` carry.
const INSTALLATION: &str = "weir-up";
/// First and longest pause after a pass that left something to do.
const RETRY_MIN: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// How often drift is looked for when nothing changed.
const RESYNC: Duration = Duration::from_secs(30);
/// How long brokers may take to join one that has run before, until what lacks servers is given up.
const JOINING: Duration = Duration::from_secs(20);
/// How long brokers may take to agree before a person is told what is missing.
const PATIENCE: Duration = Duration::from_secs(5);

pub async fn run(options: &UpOptions) -> anyhow::Result<()> {
    let mut files = Files::new(options.files.clone());
    // Files that cannot be used are reported before anything is started.
    let set = files.read()?;
    std::fs::create_dir_all(&options.data)
        .with_context(|| format!("data directory {}", options.data.display()))?;
    let data = options.data.canonicalize()?;
    let _alone = lifetime::alone_on(&data)?;
    let environment = Environment::system();
    let keys = Directory::new(data.join("keys"));
    let layout = Layout {
        data: &data,
        replicas: brokers::count(&data, options.replicas)?,
        first_port: options.port,
    };
    let roots = roots(&keys, &layout, &environment).await?;
    let bootstrap = roots.bootstrap(environment.now().as_second())?;
    let system = data.join("keys/system.creds");
    system::keep(&system, &roots, &environment)?;
    let mut brokers = Brokers::start(&layout, &bootstrap)?;
    let servers = Servers::new(layout.client_urls(), environment.clone());
    let mut session = Session {
        reconciler: Reconciler::new(
            Arc::new(servers),
            Arc::new(keys.clone()),
            environment,
            roots,
            OwnerId::new(INSTALLATION),
        ),
        files,
        set,
        system,
        once: options.once,
        deadline: Instant::now() + Duration::from_secs(options.timeout),
    };
    let outcome = tokio::select! {
        outcome = session.work(&layout, &keys) => outcome,
        error = brokers.keep_running() => Err(error),
        told = lifetime::told_to_stop() => told.map_err(Into::into),
    };
    let stopped = brokers.stop().await;
    outcome.and(stopped)
}

/// The keys that everything is signed with. They are made for brokers that never ran: with others than their own nobody
/// would reach again what these have stored.
async fn roots(
    keys: &Directory,
    layout: &Layout<'_>,
    environment: &Environment,
) -> anyhow::Result<Roots> {
    if !layout.was_started() {
        return Ok(Roots::load(keys, environment).await?);
    }
    Roots::find(keys).await?.with_context(|| {
        format!(
            "{} is gone, and the brokers in {} belong to it: restore it, or remove that folder to start anew without their messages",
            keys.path(&Entry::OperatorSeed).display(),
            layout.data.display()
        )
    })
}

struct Session {
    reconciler: Reconciler,
    files: Files,
    set: ResourceSet,
    /// Where credentials for the servers themselves are.
    system: PathBuf,
    once: bool,
    deadline: Instant,
}

impl Session {
    /// Reconciles until it is interrupted, or with `--once` until all is done or time is up.
    async fn work(&mut self, layout: &Layout<'_>, keys: &Directory) -> anyhow::Result<()> {
        self.reconciler.adopt(&keys.users()?).await?;
        let began = Instant::now();
        let mut welcomed = false;
        let mut pause = RETRY_MIN;
        let mut told = String::new();
        loop {
            let report = self.reconciler.reconcile(&self.set).await;
            print!("{}", notice::changes(&report));
            for outcome in report.outcomes.iter().filter(|outcome| outcome.is_gone) {
                self.set.remove(&outcome.id);
            }
            // Brokers that form a cluster refuse a few things at first.
            let may_pass =
                report.needs_retry() || began.elapsed() < JOINING && notice::lacks_servers(&report);
            let is_worth_telling = !may_pass || began.elapsed() > PATIENCE;
            let do_answer = report.outcomes.iter().any(Outcome::is_synced);
            if do_answer && is_worth_telling && !welcomed {
                welcomed = true;
                println!("{}", notice::welcome(layout, keys, &self.system, &self.set));
                if !self.once {
                    println!("Ctrl-C stops it; the data stay.");
                }
            }
            if self.once
                && let Some(outcome) = self.ended(&report, may_pass)
            {
                return outcome;
            }
            let failures = notice::failures(&report);
            if is_worth_telling && failures != told {
                if !failures.is_empty() {
                    eprint!("not as the files say:\n{failures}");
                }
                told = failures;
            }
            pause = if may_pass {
                (pause * 2).min(RETRY_MAX)
            } else {
                RETRY_MIN
            };
            let wait = if may_pass { pause } else { RESYNC };
            let now = self.reconciler.environment().now();
            let overlaps = report
                .outcomes
                .iter()
                .filter_map(|outcome| outcome.overlap_left(now));
            let wait = overlaps.fold(wait, Duration::min);
            tokio::select! {
                () = sleep(wait) => {}
                () = self.files.changed() => self.read_again(),
            }
        }
    }

    fn ended(&self, report: &Report, may_pass: bool) -> Option<anyhow::Result<()>> {
        if report.is_synced() {
            return Some(Ok(()));
        }
        let out_of_time = Instant::now() >= self.deadline;
        (out_of_time || !may_pass).then(|| {
            let failures = notice::failures(report);
            Err(anyhow::anyhow!(
                "not everything is as the files say:\n{failures}"
            ))
        })
    }

    /// A file that became unusable changes nothing: what was read before stays in force.
    fn read_again(&mut self) {
        match self.files.read() {
            Ok(set) => {
                let now = self.reconciler.environment().now();
                let removed = set.removed_since(&self.set, now);
                self.set = set;
                for resource in removed {
                    self.set.insert(resource);
                }
                println!("files changed");
            }
            Err(error) => eprintln!("weir: {error:#}; the former resources stay in force"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_brokers_stored_gets_no_other_keys() {
        let data = tempfile::tempdir().expect("a folder");
        let keys = Directory::new(data.path().join("keys"));
        let layout = Layout {
            data: data.path(),
            replicas: 1,
            first_port: 4222,
        };
        let environment = Environment::system();
        let find = async || {
            let found = roots(&keys, &layout, &environment).await;
            found.map(|roots| roots.operator_key())
        };
        let made = find().await.expect("they are made");
        std::fs::create_dir(data.path().join("weir-0")).expect("a broker's folder");
        assert_eq!(find().await.expect("they are there"), made);
        std::fs::remove_dir_all(data.path().join("keys")).expect("they are lost");
        let lost = find().await.expect_err("they are lost");
        assert!(lost.to_string().contains("restore it"), "{lost}");
    }
}
