//! One `weir-bridge` process.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use api::Reason;
use reconcile::bridge::{self, Health};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use crate::manifests::Entries;

const PROGRAM: &str = "weir-bridge";
const NOT_INSTALLED: &str = "weir-bridge is neither beside weir nor on PATH; take it from a release, or run \
                             `cargo install --locked --path operator/bridge` in Weir's source";
const LOG: &str = "bridge.log";
/// The minimum time between two starts.
const RESTART_INTERVAL: Duration = Duration::from_secs(5);
/// How long a new process may take to serve its status before that is reported.
const STARTUP: Duration = Duration::from_secs(10);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Everything whose change restarts the process.
#[derive(PartialEq)]
pub struct Launch {
    pub directory: PathBuf,
    pub file: String,
    pub creds: PathBuf,
    pub arguments: Vec<String>,
    /// The name and value of an environment variable.
    pub payload_limit: Option<(&'static str, String)>,
    pub secrets: BTreeMap<String, Entries>,
    /// The endpoint of an HTTP source.
    pub endpoint: Option<String>,
}

pub struct Process {
    launch: Launch,
    /// The child and its monitoring address, or why there is none.
    running: Result<(Child, SocketAddr), Health>,
    started: Instant,
}

impl Process {
    pub fn new(launch: Launch) -> Process {
        Process {
            running: launch.start(),
            launch,
            started: Instant::now(),
        }
    }

    pub fn launch(&self) -> &Launch {
        &self.launch
    }

    /// Queries the process's health, and restarts it if it has exited.
    pub async fn health(&mut self) -> Health {
        if let Ok((child, _)) = &mut self.running
            && let Ok(Some(status)) = child.try_wait()
        {
            let health = self.launch.exited(status);
            self.running = Err(health.clone());
            return health;
        }
        if self.running.is_err() && self.started.elapsed() >= RESTART_INTERVAL {
            (self.running, self.started) = (self.launch.start(), Instant::now());
        }
        let monitor = match &self.running {
            Ok((_, monitor)) => *monitor,
            Err(health) => return health.clone(),
        };
        match bridge::read(monitor).await {
            Ok(reading) => reading.health,
            Err(error) if self.started.elapsed() < STARTUP => {
                Health::waiting(Reason::Starting, error)
            }
            Err(error) => Health::waiting(Reason::StatusUnavailable, error),
        }
    }

    pub fn urls(&self) -> String {
        let endpoint = self.launch.endpoint.iter();
        let endpoint = endpoint.map(|url| format!("endpoint {url}"));
        let status = self.running.iter();
        let status = status.map(|(_, monitor)| format!("status http://{monitor}/status"));
        endpoint.chain(status).collect::<Vec<_>>().join(", ")
    }

    pub fn terminate(&self) {
        let id = self.running.as_ref().ok().and_then(|(child, _)| child.id());
        if let Some(pid) = id.and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)) {
            // It fails only for a process that has exited.
            kill_process(pid, Signal::TERM).ok();
        }
    }

    /// Killing a bridge loses nothing: it acknowledges only what its sink has confirmed.
    pub async fn stop(self) {
        self.terminate();
        if let Ok((mut child, _)) = self.running {
            let exited = tokio::time::timeout(STOP_TIMEOUT, child.wait()).await;
            if exited.is_err() {
                child.kill().await.ok();
            }
        }
    }
}

impl Launch {
    fn start(&self) -> Result<(Child, SocketAddr), Health> {
        let program =
            program().ok_or_else(|| Health::waiting(Reason::NotInstalled, NOT_INSTALLED))?;
        self.spawn(program).map_err(|error| {
            let directory = self.directory.display();
            let message = format!("cannot start {PROGRAM} in {directory}: {error}");
            Health::waiting(Reason::StartFailed, message)
        })
    }

    fn spawn(&self, program: PathBuf) -> io::Result<(Child, SocketAddr)> {
        let mut private = fs::DirBuilder::new();
        private.recursive(true).mode(0o700);
        let secrets = self.directory.join("secrets");
        if secrets.exists() {
            fs::remove_dir_all(&secrets)?;
        }
        private.create(&secrets)?;
        for (name, entries) in &self.secrets {
            private.create(secrets.join(name))?;
            for (key, value) in entries {
                fs::write(secrets.join(name).join(key), value)?;
            }
        }
        let file = self.directory.join(super::FILE);
        fs::write(&file, &self.file)?;
        // If another program takes the port first, the bridge exits and is restarted with a new one.
        let monitor = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
        let mut command = Command::new(program);
        // These variables would make the bridge connect to other servers or as another user.
        for variable in <client::Flags>::variables() {
            command.env_remove(variable);
        }
        let child = command
            .envs(self.payload_limit.clone())
            .arg(file)
            .args(&self.arguments)
            .arg("--no-context")
            .arg("--creds")
            .arg(&self.creds)
            .arg("--secrets")
            .arg(secrets)
            .arg(format!("--monitor={monitor}"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(self.directory.join(LOG))?)
            // Ctrl-C reaches the terminal's whole group; bridges are stopped before the brokers instead.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        Ok((child, monitor))
    }

    fn exited(&self, status: ExitStatus) -> Health {
        let path = self.directory.join(LOG);
        let log = fs::read_to_string(&path).unwrap_or_default();
        let last = log.lines().last().unwrap_or("its log is empty");
        Health::waiting(Reason::Exited, format!("{status}, restarting: {last}"))
    }
}

fn program() -> Option<PathBuf> {
    let beside = std::env::current_exe().map(|weir| weir.with_file_name(PROGRAM));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).filter(|directory| directory.is_absolute());
    let mut candidates = beside
        .into_iter()
        .chain(on_path.map(|directory| directory.join(PROGRAM)));
    candidates.find(|candidate| candidate.is_file())
}
