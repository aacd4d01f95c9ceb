//! One `weir-server` process.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use rustix::process::Signal;
use tempfile::TempDir;

use crate::wait::until;
use crate::{Process, http, ports, weir_server};

/// Where a broker runs.
#[derive(Clone)]
pub struct Location {
    /// The address that it listens on.
    pub host: String,
    /// The file of the network namespace that it runs in, if not in that of this process.
    pub network: Option<String>,
}

impl Default for Location {
    fn default() -> Self {
        Location {
            host: "127.0.0.1".to_owned(),
            network: None,
        }
    }
}

/// What a broker is started with; can be used again after it died.
#[derive(Clone)]
pub struct Setup {
    pub name: String,
    /// The `weir-server` to run, if not that of this workspace.
    pub program: Option<PathBuf>,
    pub location: Location,
    pub store_dir: PathBuf,
    pub client_port: u16,
    pub monitor_port: u16,
    /// This broker's route port and the routes of the whole cluster, as `host:port`.
    pub routes: Option<(u16, Vec<String>)>,
    /// Further lines of the configuration file.
    pub extra: String,
    /// A tmpfs of this many bytes as the parent of the store directory, seen by the broker alone.
    pub disk_bytes: Option<u64>,
    /// The memory limit that the broker is told of; nothing enforces it.
    pub memory_bytes: Option<u64>,
    /// Its runtime's worker threads, in place of one for each core.
    pub workers: Option<usize>,
    /// Further environment variables.
    pub environment: Vec<(&'static str, String)>,
}

impl Setup {
    /// A broker of its own that stores in `dir`.
    pub fn alone(name: &str, dir: &Path) -> Self {
        Setup {
            name: name.to_owned(),
            program: None,
            location: Location::default(),
            store_dir: dir.join(name),
            client_port: ports::free(),
            monitor_port: ports::free(),
            routes: None,
            extra: String::new(),
            disk_bytes: None,
            memory_bytes: None,
            workers: None,
            environment: Vec::new(),
        }
    }

    pub fn url(&self) -> String {
        format!("nats://{}:{}", self.location.host, self.client_port)
    }

    /// Replaces the further lines with a `jetstream` block that has these options.
    pub fn set_jetstream_options(&mut self, options: &str) {
        self.extra = format!(
            "jetstream {{ store_dir: {:?}\n{options}\n}}\n",
            self.store_dir
        );
    }

    /// The body of a monitoring page, if the broker answers.
    pub async fn page(&self, path: &str) -> Option<String> {
        let address = (self.location.host.as_str(), self.monitor_port);
        Some(http::get(address, path).await.ok()?.body)
    }

    /// A monitoring page in JSON; null if the broker does not answer with one.
    pub async fn json(&self, path: &str) -> serde_json::Value {
        let page = self.page(path).await.unwrap_or_default();
        serde_json::from_str(&page).unwrap_or_default()
    }

    fn program(&self) -> &Path {
        self.program.as_deref().unwrap_or_else(|| weir_server())
    }

    fn config(&self) -> String {
        let host = &self.location.host;
        let mut text = format!(
            "server_name: {:?}\nlisten: \"{host}:{}\"\nhttp: \"{host}:{}\"\n\
             jetstream {{ store_dir: {:?} }}\n\
             accounts {{ $SYS {{ users: [{{user: sys, password: sys}}] }} }}\n",
            self.name, self.client_port, self.monitor_port, self.store_dir
        );
        if let Some((own, all)) = &self.routes {
            let routes: Vec<String> = all
                .iter()
                .map(|route| format!("\"nats://{route}\""))
                .collect();
            writeln!(
                text,
                "cluster {{ name: e2e, listen: \"{host}:{own}\", routes: [{}] }}",
                routes.join(", ")
            )
            .expect("strings take everything");
        }
        text + &self.extra
    }
}

/// A running `weir-server`; killed when dropped.
pub struct Broker {
    pub setup: Setup,
    pub process: Process,
    files: TempDir,
}

impl Broker {
    /// Starts a broker without waiting for it.
    pub fn spawn(setup: Setup) -> Self {
        let files = tempfile::tempdir().expect("temporary directories can be made");
        let config = files.path().join("server.conf");
        std::fs::write(&config, setup.config()).expect("the configuration can be written");
        let mut command = match (setup.disk_bytes, &setup.location.network) {
            (None, None) => Command::new(setup.program()),
            (Some(bytes), _) => on_small_disk(setup.program(), &setup.store_dir, bytes),
            (None, Some(network)) => in_network(setup.program(), network),
        };
        command
            .arg("-c")
            .arg(&config)
            .envs(
                setup
                    .memory_bytes
                    .map(|bytes| ("GOMEMLIMIT", bytes.to_string())),
            )
            .envs(
                setup
                    .workers
                    .map(|count| ("TOKIO_WORKER_THREADS", count.to_string())),
            )
            .envs(setup.environment.clone())
            .args(["--ports_file_dir"])
            .arg(files.path());
        let process = Process::spawn(&setup.name, &mut command, &files.path().join("server.log"));
        Broker {
            setup,
            process,
            files,
        }
    }

    /// Starts a broker and waits until it takes connections.
    pub async fn start(setup: Setup) -> Self {
        let mut broker = Self::spawn(setup);
        broker.ready().await;
        broker
    }

    /// Waits until the broker takes connections.
    pub async fn ready(&mut self) {
        // Named after the program.
        let program = self
            .setup
            .program()
            .file_name()
            .expect("programs are files");
        let ports = format!("{}_{}.ports", program.display(), self.pid());
        let ports = self.files.path().join(ports);
        until("broker gets ready", async || {
            self.process.assert_running();
            std::fs::metadata(&ports)
        })
        .await;
    }

    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Everything the broker has written.
    pub fn log(&self) -> String {
        self.process.log()
    }

    /// Waits until the log contains `text`.
    pub async fn logs(&self, text: &str) {
        self.process.logs(text).await;
    }

    /// Gives the running broker other further lines of its configuration file.
    pub fn reconfigure(&mut self, extra: &str) {
        self.setup.extra = extra.to_owned();
        let config = self.files.path().join("server.conf");
        std::fs::write(config, self.setup.config()).expect("the configuration can be written");
        self.signal(Signal::HUP);
    }

    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Waits until the process has ended.
    pub async fn exited(&mut self) -> ExitStatus {
        self.process.exited().await
    }

    /// Ends the process without a warning, as a crash would.
    pub async fn kill(mut self) -> Setup {
        self.signal(Signal::KILL);
        self.exited().await;
        self.setup
    }

    /// Stops the process as an orchestrator would, and expects success.
    pub async fn stop(self) -> Setup {
        self.process.stop().await;
        self.setup
    }

    pub async fn client(&self) -> async_nats::Client {
        connect(&[self.setup.url()]).await
    }

    /// JetStream of a standalone broker, which answers every request however slow its disk is.
    pub async fn jetstream(&self) -> async_nats::jetstream::Context {
        let client = until("client connects", async || {
            let options = async_nats::ConnectOptions::new().request_timeout(Some(crate::DEADLINE));
            options.connect(self.setup.url()).await
        });
        let mut context = async_nats::jetstream::new(client.await);
        context.set_timeout(crate::DEADLINE);
        context
    }

    /// A client of the system account.
    pub async fn system_client(&self) -> async_nats::Client {
        until("system account connects", async || {
            async_nats::ConnectOptions::with_user_and_password("sys".into(), "sys".into())
                .connect(self.setup.url())
                .await
        })
        .await
    }

    /// The body of a monitoring page, if the broker answers.
    pub async fn page(&self, path: &str) -> Option<String> {
        self.setup.page(path).await
    }

    /// The value of an integer metric without labels, if the broker exports it.
    pub async fn metric(&self, name: &str) -> Option<u64> {
        let page = self.page("/metrics").await?;
        page.lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    }

    /// The store directory as the broker sees it, also on a disk of its own.
    pub fn visible_store_dir(&self) -> PathBuf {
        match self.setup.disk_bytes {
            None => self.setup.store_dir.clone(),
            Some(_) => {
                let path = self.setup.store_dir.strip_prefix("/");
                Path::new(&format!("/proc/{}/root", self.pid()))
                    .join(path.expect("store directories are absolute"))
            }
        }
    }
}

/// Whether this line of a broker's log says that it has caught up with the meta group by a snapshot.
pub fn is_meta_snapshot_installed(line: &str) -> bool {
    line.contains("snapshot installed") && line.split(' ').any(|field| field == "group=1")
}

/// A client that keeps trying all of these.
pub async fn connect(urls: &[String]) -> async_nats::Client {
    until("client connects", async || {
        async_nats::ConnectOptions::new()
            .reconnect_delay_callback(|_| std::time::Duration::from_millis(100))
            .connect(urls)
            .await
    })
    .await
}

/// Starts a server in a mount namespace of its own, where the parent of `store_dir` is a small
/// disk. Who is not root becomes it in a user namespace.
fn on_small_disk(program: &Path, store_dir: &Path, bytes: u64) -> Command {
    let disk = store_dir.parent().expect("stores are in a directory");
    let mut command = Command::new("unshare");
    if !rustix::process::getuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    command
        .args(["--mount", "sh", "-c"])
        .arg("mount -t tmpfs -o size=\"$0\" tmpfs \"$1\" && shift && exec \"$@\"")
        .arg(bytes.to_string())
        .arg(disk)
        .arg(program);
    command
}

/// Whether [`Setup::disk_bytes`] can be used. Some systems allow only root the namespaces that it takes; it says so then.
pub fn has_small_disks() -> bool {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let mut attempt = on_small_disk(Path::new("true"), &dir.path().join("store"), 4096);
    let is_allowed =
        rustix::process::getuid().is_root() || attempt.output().is_ok_and(|it| it.status.success());
    if !is_allowed {
        // Past the test harness, which shows nothing of a test that passes.
        let note = b"skipped a test: it needs root or user namespaces to mount a small disk\n";
        std::io::Write::write_all(&mut std::io::stderr(), note).ok();
    }
    is_allowed
}

/// Starts a server in a network namespace.
fn in_network(program: &Path, file: &str) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={file}")).arg(program);
    command
}
