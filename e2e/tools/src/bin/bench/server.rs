//! Configures, starts and stops servers.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cgroup::MemoryCgroup;
use crate::client::{Client, Link};
use crate::process::Process;
use crate::slow_disk::SlowDisk;
use crate::target::Target;
use crate::tls::{self, Certificate};
use crate::websocket::WebSocket;
use crate::{Outcome, ensure};

/// Each server's own default: only Weir fsyncs before it acknowledges.
pub const DEFAULTS: &str = "";
pub const FSYNC: &str = "sync_interval: always";
/// nats-server's default.
pub const LAZY: &str = "sync_interval: 2m";

const CONFIG_FILE: &str = "server.conf";
const LOG_FILE: &str = "log";
const STORE_DIRECTORY: &str = "store";

static TAKEN_PORTS: Mutex<Vec<u16>> = Mutex::new(Vec::new());

/// How clients reach the server.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum Access {
    #[default]
    Plain,
    Tls,
    WebSocket,
    /// WebSocket with permessage-deflate.
    Deflate,
}

#[derive(Clone, Default)]
pub struct Setup {
    pub access: Access,
    /// Enables JetStream, with these options.
    pub jetstream: Option<String>,
    /// Further top-level configuration.
    pub config: String,
    /// Worker threads, in place of one for each core.
    pub workers: Option<usize>,
    pub slow_disk: Option<SlowDisk>,
    /// The limit of a cgroup of its own.
    pub memory_limit_bytes: Option<u64>,
}

impl Setup {
    pub fn jetstream(options: &str) -> Setup {
        Setup {
            jetstream: Some(options.to_owned()),
            ..Setup::default()
        }
    }

    /// Adds top-level configuration.
    pub fn with(mut self, config: &str) -> Setup {
        self.config = format!("{}\n{config}", self.config);
        self
    }
}

/// A server with its own directory. Dropping it ends the process and deletes the directory.
pub struct Server {
    pub name: String,
    pub process: Arc<Process>,
    /// Changes of the disk and the workers take effect at the next start.
    pub setup: Setup,
    port: u16,
    monitor_port: u16,
    certificate: Certificate,
    pub directory: TempDir,
    /// Dropped after the process.
    cgroup: Option<MemoryCgroup>,
}

impl Server {
    /// Starts a server and waits until it listens.
    pub fn start(target: &Target, setup: Setup) -> Outcome<Server> {
        let (port, monitor_port) = (free_port(), free_port());
        let directory = TempDir::with_prefix("weir-bench-")?;
        let certificate = Certificate::make(directory.path())?;
        let name = format!("s{port}");
        let access = match setup.access {
            Access::Plain => listen(port),
            Access::Tls => format!("{}\n{}", listen(port), certificate.block()),
            Access::WebSocket | Access::Deflate => format!(
                "{}\nwebsocket {{ {}, no_tls: true, compression: {} }}",
                listen(free_port()),
                listen(port),
                setup.access == Access::Deflate
            ),
        };
        // Clients answer no PING while it is the other server's turn.
        let mut config = format!(
            "server_name: {name}\n{access}\nhttp: \"127.0.0.1:{monitor_port}\"\nping_max: 100\n{}\n",
            setup.config
        );
        if let Some(options) = &setup.jetstream {
            let store = directory.path().join(STORE_DIRECTORY);
            config += &format!("jetstream {{\nstore_dir: {store:?}\n{options}\n}}\n");
        }
        fs::write(directory.path().join(CONFIG_FILE), config)?;
        let limit = |bytes| MemoryCgroup::create(&name, bytes);
        let cgroup = setup.memory_limit_bytes.map(limit).transpose()?;
        let process = spawn(target, &setup, directory.path(), cgroup.as_ref())?;
        let server = Server {
            name,
            process,
            setup,
            port,
            monitor_port,
            certificate,
            directory,
            cgroup,
        };
        server.wait(target)?;
        Ok(server)
    }

    /// Starts a cluster, or a standalone server if `count` is 1.
    pub fn start_all(target: &Target, setup: Setup, count: usize) -> Outcome<Vec<Server>> {
        if count == 1 {
            return Ok(vec![Server::start(target, setup)?]);
        }
        let ports: Vec<u16> = (0..count).map(|_| free_port()).collect();
        let routes: Vec<String> = ports.iter().copied().map(url).collect();
        let start = |port| {
            let cluster = format!(
                "cluster {{ name: bench, {}, routes: {routes:?} }}",
                listen(port)
            );
            Server::start(target, setup.clone().with(&cluster))
        };
        ports.into_iter().map(start).collect()
    }

    /// Waits until the server listens, and fails if it exits.
    fn wait(&self, target: &Target) -> Outcome<()> {
        let exited = target.until(|| match self.process.exit_status() {
            None => socket(self.port).map(|_| None),
            status => Ok(status),
        })?;
        let Some(status) = exited else { return Ok(()) };
        let log = fs::read_to_string(self.directory.path().join(LOG_FILE))?;
        Err(format!("{status}: {}", log.lines().last().unwrap_or_default()).into())
    }

    /// Replaces a text in the configuration file and asks the server to reload it.
    pub fn reload(&self, old: &str, new: &str) -> Outcome<()> {
        let path = self.directory.path().join(CONFIG_FILE);
        fs::write(&path, fs::read_to_string(&path)?.replace(old, new))?;
        self.process.signal(Signal::HUP)
    }

    pub fn store(&self) -> PathBuf {
        self.directory.path().join(STORE_DIRECTORY)
    }

    /// Connects a client without subscriptions.
    pub fn connect(&self) -> Outcome<Client> {
        self.connect_with(json!({}), None)
    }

    /// Connects a client that can make requests.
    pub fn requester(&self) -> Outcome<Client> {
        self.connect()?.with_inbox()
    }

    /// Connects a client that can make requests, as a user whose password is the name.
    pub fn requester_as(&self, user: &str) -> Outcome<Client> {
        self.connect_with(json!({"user": user, "pass": user}), None)?
            .with_inbox()
    }

    /// Connects with these fields in `CONNECT`. After the handshake, reads fail at `timeout`.
    pub fn connect_with(&self, login: Value, timeout: Option<Duration>) -> Outcome<Client> {
        let socket = socket(self.port)?;
        let handle = socket.try_clone()?;
        let link: Box<dyn Link> = match self.setup.access {
            Access::Plain => Box::new(socket),
            Access::Tls => Box::new(tls::Link::open(socket, &self.certificate)?),
            Access::WebSocket => Box::new(WebSocket::open(socket, false)?),
            Access::Deflate => Box::new(WebSocket::open(socket, true)?),
        };
        let client = Client::greet(link, login)?;
        handle.set_read_timeout(timeout)?;
        Ok(client)
    }

    /// Gets a page from the monitoring port.
    pub fn monitor(&self, path: &str) -> Outcome<String> {
        let (mut socket, mut response) = (socket(self.monitor_port)?, String::new());
        socket.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes())?;
        socket.read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").ok_or("no HTTP response")?;
        ensure(head.split(' ').nth(1) == Some("200"), || {
            format!("{path}: {head}")
        })?;
        Ok(body.to_owned())
    }
}

/// Stops servers gracefully, all at once.
pub fn stop(target: &Target, servers: &[Server]) -> Outcome<()> {
    for server in servers {
        server.process.signal(Signal::TERM)?;
    }
    for server in servers {
        let status = target.until(|| server.process.exit_status().ok_or("still running".into()))?;
        ensure(status.success(), || format!("stopped with {status}"))?;
    }
    Ok(())
}

/// Starts stopped or killed servers on their data, all at once, and waits until they listen.
pub fn start_again(target: &Target, servers: &mut [Server]) -> Outcome<()> {
    for server in &mut *servers {
        let (directory, cgroup) = (server.directory.path(), server.cgroup.as_ref());
        server.process = spawn(target, &server.setup, directory, cgroup)?;
    }
    servers.iter().try_for_each(|server| server.wait(target))
}

fn spawn(
    target: &Target,
    setup: &Setup,
    directory: &Path,
    cgroup: Option<&MemoryCgroup>,
) -> Outcome<Arc<Process>> {
    let everywhere = target.conditions.has_slow_disk.then(SlowDisk::everywhere);
    let mut command = match setup.slow_disk.as_ref().or(everywhere.as_ref()) {
        Some(disk) => disk.command(&target.program, directory),
        None => Command::new(&target.program),
    };
    if let Some(cgroup) = cgroup {
        command = cgroup.wrap(&command);
    }
    if let Some(bytes) = setup.memory_limit_bytes {
        // Go does not read the cgroup's limit.
        command.env("GOMEMLIMIT", (bytes / 5 * 4).to_string());
    }
    if let Some(workers) = setup.workers {
        command
            .envs(["TOKIO_WORKER_THREADS", "GOMAXPROCS"].map(|name| (name, workers.to_string())));
    }
    let log = File::create(directory.join(LOG_FILE))?;
    command.arg("-c").arg(directory.join(CONFIG_FILE));
    target.spawn(command.stdout(log.try_clone()?).stderr(log))
}

pub fn socket(port: u16) -> Outcome<TcpStream> {
    let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

pub fn listen(port: u16) -> String {
    format!("listen: \"127.0.0.1:{port}\"")
}

pub fn url(port: u16) -> String {
    format!("nats://127.0.0.1:{port}")
}

/// A port from the test kit, which stays taken until [`release_ports`].
pub fn free_port() -> u16 {
    let port = e2e::free_port();
    TAKEN_PORTS.lock().push(port);
    port
}

/// Call it when no server runs. A run with many rounds would otherwise exhaust the kit's range.
pub fn release_ports() {
    e2e::release_ports(TAKEN_PORTS.lock().drain(..));
}
