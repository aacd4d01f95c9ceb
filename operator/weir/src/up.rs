//! `weir up`: runs brokers, and reconciles keys and the resources of files until it is stopped.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use budget::Backoff;
use clap::Args;
use reconcile::{
    Broker, Caller, Directory, Entry, Environment, Outcome, OwnerId, Reconciler, Report,
    RequestError, ResourceSet, Roots, Servers,
};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::bridges::{Bridges, Desired};
use crate::brokers::{self, Brokers, Layout};
use crate::cluster::{LocalCluster, SIZES};
use crate::console::local::Local;
use crate::files::Files;
use crate::local_status::StatusFile;
use crate::logins::{self, LoginsFile};
use crate::manifests::Manifests;
use crate::output::print;
use crate::watch::{Change, Watch};
use crate::{lifetime, notice, system};

/// The installation name in the ownership marks of `weir up`.
const INSTALLATION: &str = "weir-up";
/// The pauses after passes that left something to do.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(400), Duration::from_secs(5));
/// How often `weir up` checks whether all brokers have joined.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How often drift is looked for when nothing changed.
const RESYNC: Duration = Duration::from_secs(30);
/// How often bridges are asked for their status.
const BRIDGE_POLL: Duration = Duration::from_millis(500);
/// How long to wait for brokers to join an existing one, before giving up on resources that lack servers.
const JOINING: Duration = Duration::from_secs(20);
/// How long brokers may take to form a cluster before the outstanding problems are printed.
const PATIENCE: Duration = Duration::from_secs(5);

#[derive(Args, Clone)]
pub struct Options {
    /// Manifests in YAML or JSON: files, directories, or - for stdin. Default: one account with JetStream, a NATS user and an MQTT user.
    #[arg(value_name = "PATH")]
    files: Vec<PathBuf>,
    /// Same as PATH, as in `kubectl apply -f`.
    #[arg(short, long, value_name = "PATH", value_delimiter = ',')]
    filename: Vec<PathBuf>,
    /// Also read the subdirectories of directories.
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Number of brokers: 1, 3 or 5. Default: the Cluster's replicas, else as in the previous run, else 3.
    #[arg(long, value_parser = parse_replicas)]
    replicas: Option<u16>,
    /// Directory for the brokers' data, logs, keys and credentials.
    #[arg(long, value_name = "DIR", default_value = ".weir")]
    data: PathBuf,
    /// Client port of the first broker; the others use the next ports. Routes use each port + 2000, monitoring + 4000.
    #[arg(long, default_value_t = 4222)]
    port: u16,
    /// MQTT port of the first broker; the others use the next ports. 0 disables MQTT. Default: the client port + 50.
    #[arg(long, value_name = "PORT")]
    mqtt_port: Option<u16>,
    /// Loopback port of the web console. Default: any free port.
    #[arg(long, value_name = "PORT")]
    console_port: Option<u16>,
    /// Do not serve the web console.
    #[arg(long, conflicts_with = "console_port")]
    no_console: bool,
    /// Reconcile once, stop the brokers and exit; the exit status is non-zero if a resource fails.
    #[arg(long)]
    once: bool,
    /// Timeout for --once.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u64,
}

fn parse_replicas(text: &str) -> Result<u16, String> {
    let replicas = text
        .parse()
        .ok()
        .filter(|replicas| SIZES.contains(replicas));
    replicas.ok_or_else(|| "a local cluster has 1, 3 or 5 brokers".to_owned())
}

pub async fn run(options: &Options) -> anyhow::Result<()> {
    // Bad input is reported before anything is created or started.
    let paths = [options.files.as_slice(), &options.filename].concat();
    let (watch, manifests) = Watch::start(Files::open(&paths, options.recursive, &options.data)?)?;
    eprint!("{}", notice::notes(&manifests.notes, &[]));
    if options.once && !manifests.bridges.is_empty() {
        eprintln!("note: --once validates Bridges and creates their Users, but does not run them");
    }
    let is_default = paths.is_empty();
    if is_default || manifests.set.iter().next().is_none() {
        ensure_no_other_users(&options.data, &manifests.set)?;
    }
    let cluster = manifests.cluster.clone();
    let declared = cluster.as_ref().map(|cluster| cluster.replicas);
    let replicas = brokers::count(&options.data, options.replicas, declared)?;
    if let Some(declared) = declared.filter(|declared| *declared != replicas) {
        let reason = match options.replicas {
            Some(_) => "--replicas takes precedence",
            None => "a data directory cannot be scaled down; choose another with --data",
        };
        eprintln!("note: using {replicas} replicas instead of the Cluster's {declared}: {reason}");
    }
    brokers::check_port(options.port, replicas)?;
    let mqtt_port = brokers::mqtt_port(options.mqtt_port, options.port, replicas)?;
    std::fs::create_dir_all(&options.data)
        .with_context(|| format!("cannot create data directory {}", options.data.display()))?;
    let data = options.data.canonicalize()?;
    let _alone = lifetime::alone_on(&data)?;
    let environment = Environment::system();
    let keys = Directory::new(data.join("keys"));
    let settings = cluster.clone().unwrap_or_default().settings;
    let layout = Layout {
        data: &data,
        replicas,
        first_port: options.port,
        mqtt_port,
        settings,
    };
    let roots = roots(&keys, &layout, &environment).await?;
    let bootstrap = roots.bootstrap(environment.now().as_second())?;
    let system = data.join("keys/system.creds");
    system::keep(&system, &roots, &environment)?;
    let servers = || Servers::new(layout.client_urls(), environment.clone());
    let console = match options.once || options.no_console {
        true => None,
        false => Some(Local::start(options.console_port, servers(), &roots).await?),
    };
    let mut logins = LoginsFile::new(data.join(logins::FILE));
    logins.update(&manifests, &keys).await?;
    let reload = Notify::new();
    let mut brokers = Brokers::start(&layout, &bootstrap)?;
    let (connections, system_caller) = (Arc::new(servers()), roots.system_caller());
    let mut session = Session {
        reconciler: Reconciler::new(
            connections.clone(),
            Arc::new(keys.clone()),
            environment,
            roots,
            OwnerId::new(INSTALLATION),
        ),
        bridges: Bridges::new(&data, layout.client_urls(), keys.clone()),
        watch,
        manifests,
        cluster,
        is_default,
        system,
        console,
        logins,
        status: StatusFile::new(&data),
        once: options.once,
        timeout: Duration::from_secs(options.timeout),
    };
    let work = async {
        until_routed(&*connections, &system_caller, layout.replicas).await;
        session.work(&layout, &keys, &reload).await
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        error = brokers.keep_running(&reload) => Err(error),
        told = lifetime::told_to_stop() => told.map_err(Into::into),
    };
    session.bridges.stop().await;
    let stopped = brokers.stop().await;
    outcome.and(stopped)
}

/// Waits until all brokers respond. A new broker that is queried alone would know none of the existing accounts.
async fn until_routed(connections: &dyn Broker, system: &Caller, brokers: u16) {
    let routed = async {
        loop {
            let ping = connections.gather(system, "$SYS.REQ.SERVER.PING.IDZ", Vec::new());
            match ping.await {
                Ok(responses) if responses.len() >= usize::from(brokers) => break,
                // No broker listens yet. The pool would repeat this error for seconds, without a new attempt.
                Err(RequestError::NotReachable(_)) => connections.forget(system).await,
                _ => {}
            }
            tokio::time::sleep(JOIN_POLL_INTERVAL).await;
        }
    };
    // The first pass reports what is wrong.
    tokio::time::timeout(JOINING, routed).await.ok();
}

/// Starting without the manifests of an earlier run would revoke the credentials of all their Users.
fn ensure_no_other_users(data: &Path, set: &ResourceSet) -> anyhow::Result<()> {
    let users = Directory::new(data.join("keys")).users();
    let users = users.with_context(|| format!("cannot read the keys in {}", data.display()))?;
    if let Some(user) = users.iter().filter(|user| set.get(user).is_none()).min() {
        bail!(
            "{} has credentials for {user}, which this run would revoke; pass the manifests that define it, or choose \
             another directory with --data",
            data.display()
        );
    }
    Ok(())
}

/// The root signing keys. They are generated only for brokers that never ran, because new keys would make existing data
/// unreachable.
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
            "the operator key {} is missing; restore it, or delete {} to start over without its data",
            keys.path(&Entry::OperatorSeed).display(),
            layout.data.display()
        )
    })
}

struct Session {
    reconciler: Reconciler,
    bridges: Bridges,
    watch: Watch,
    /// The applied manifests, and the resources that are still being deleted.
    manifests: Manifests,
    /// What the brokers were started with.
    cluster: Option<LocalCluster>,
    is_default: bool,
    /// Where credentials for the servers themselves are.
    system: PathBuf,
    console: Option<Local>,
    logins: LoginsFile,
    status: StatusFile,
    once: bool,
    timeout: Duration,
}

impl Session {
    /// Reconciles until it is interrupted, or with `--once` until all is done or time is up.
    async fn work(
        &mut self,
        layout: &Layout<'_>,
        keys: &Directory,
        reload: &Notify,
    ) -> anyhow::Result<()> {
        self.reconciler.adopt(&keys.users()?).await?;
        let began = Instant::now();
        let mut welcomed = false;
        let mut retries = 0;
        let mut told = String::new();
        let mqtt = layout
            .mqtt_port
            .and(layout.settings.mqtt.local_replicas(layout.replicas, None));
        let mut noted = Vec::new();
        loop {
            self.manifests.set.mqtt_replicas = mqtt;
            self.manifests.set.brokers = Some(reconcile::Brokers {
                count: layout.replicas,
                ..reconcile::Brokers::default()
            });
            let report = self.reconciler.reconcile(&self.manifests.set).await;
            print(notice::changes(&report))?;
            for outcome in report.outcomes.iter().filter(|outcome| outcome.is_gone) {
                self.manifests.set.remove(&outcome.id);
            }
            if self.logins.update(&self.manifests, keys).await? {
                reload.notify_one();
            }
            if let Some(console) = &self.console {
                console.show(&self.manifests.set, keys).await;
            }
            // Brokers refuse some requests while their cluster is forming.
            let may_pass =
                report.needs_retry() || began.elapsed() < JOINING && notice::lacks_servers(&report);
            let is_worth_telling = !may_pass || began.elapsed() > PATIENCE;
            let do_answer = report.is_synced() || report.outcomes.iter().any(Outcome::is_synced);
            if do_answer && is_worth_telling && !welcomed {
                welcomed = true;
                let set = &self.manifests.set;
                let console = self.console.as_ref().map(Local::url);
                print(
                    notice::welcome(
                        layout,
                        console,
                        keys,
                        &self.system,
                        (set, &report),
                        self.is_default,
                    ) + "\n",
                )?;
                if !self.once {
                    print("Press Ctrl-C to stop; data is kept.\n")?;
                }
            }
            let mut notes = notice::mqtt_notes(&self.manifests.set, &report);
            notes.extend(notice::dead_letter_notes(&report));
            notes.extend(notice::scheduling_notes(&report));
            if is_worth_telling {
                notes.extend_from_slice(self.logins.problems());
            }
            eprint!("{}", notice::notes(&notes, &noted));
            noted = notes;
            if self.once
                && let Some(outcome) = self.ended(&report, may_pass, began)
            {
                return outcome;
            }
            let failures = notice::failures(&report);
            if is_worth_telling && failures != told {
                if !failures.is_empty() {
                    eprint!("not reconciled:\n{failures}");
                }
                told = failures;
            }
            let wait = match may_pass {
                true => RETRY_BACKOFF.delay(retries),
                false => RESYNC,
            };
            retries = if may_pass { retries + 1 } else { 0 };
            let now = self.reconciler.environment().now();
            let overlaps = report
                .outcomes
                .iter()
                .filter_map(|outcome| outcome.overlap_left(now));
            let wait = overlaps.fold(wait, Duration::min);
            self.idle(wait, &report, welcomed && !self.once).await?;
        }
    }

    /// Waits for the next pass or an edit, and meanwhile looks after the bridges.
    async fn idle(
        &mut self,
        wait: Duration,
        report: &Report,
        runs_bridges: bool,
    ) -> anyhow::Result<()> {
        let until = Instant::now() + wait;
        loop {
            if runs_bridges {
                let desired = Desired {
                    reconciler: &self.reconciler,
                    manifests: &self.manifests,
                    report,
                };
                self.bridges.tend(desired).await?;
            }
            self.status.update(report, self.bridges.healths());
            tokio::select! {
                () = sleep_until(until.min(Instant::now() + BRIDGE_POLL)) => {}
                change = self.watch.next() => return self.handle(change),
            }
            if Instant::now() >= until {
                return Ok(());
            }
        }
    }

    fn ended(&self, report: &Report, may_pass: bool, began: Instant) -> Option<anyhow::Result<()>> {
        if report.is_synced() {
            return Some(Ok(()));
        }
        let out_of_time = began.elapsed() >= self.timeout;
        (out_of_time || !may_pass).then(|| {
            let failures = notice::failures(report);
            Err(anyhow::anyhow!("reconciliation failed:\n{failures}"))
        })
    }

    fn handle(&mut self, change: Change) -> anyhow::Result<()> {
        match change {
            Change::Apply(manifests) => {
                self.apply(*manifests);
                print("manifests changed\n")
            }
            Change::Delayed(removed) => print(notice::delayed(&removed)),
            Change::Rejected(error) => {
                eprintln!("weir: {error:#}\nthe previous manifests stay in effect");
                Ok(())
            }
        }
    }

    fn apply(&mut self, mut manifests: Manifests) {
        eprint!("{}", notice::notes(&manifests.notes, &self.manifests.notes));
        if manifests.cluster != self.manifests.cluster && manifests.cluster != self.cluster {
            eprintln!("note: the Cluster changed; restart weir up to apply it");
        }
        let now = self.reconciler.environment().now();
        for resource in manifests.set.removed_since(&self.manifests.set, now) {
            manifests.set.insert(resource);
        }
        self.manifests = manifests;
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
            mqtt_port: None,
            settings: Default::default(),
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
