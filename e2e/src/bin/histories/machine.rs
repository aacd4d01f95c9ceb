//! The brokers of a run, with the network and the disks that faults act on.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use e2e::{Broker, Cluster, Disk, Location, Network, Setup};
use rustix::process::Signal;
use serde_json::Value;
use storage::fs::SimOptions;
use tempfile::TempDir;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::timeout;

/// The size of each disk. A broker forces checkpoints when its WAL reaches a sixteenth of that.
pub const DISK_BYTES: u64 = 64 << 20;
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// The monitoring pages that are saved after a failure.
const EVIDENCE: [&str; 5] = ["healthz", "safez", "quorumz", "routez", "jsz"];
const EVIDENCE_QUERY: &str = "streams=1&consumers=1&config=1";

/// One broker. A fault that acts on its process or its disk holds its lock.
pub struct Node {
    setup: Setup,
    process: Option<Broker>,
    /// `None`: it stores on the disk of this machine.
    disk: Option<(Disk, SimOptions)>,
    /// The logs of its former processes.
    past_logs: String,
}

impl Node {
    pub fn setup(&self) -> &Setup {
        &self.setup
    }

    pub fn signal(&self, signal: Signal) {
        self.process.as_ref().expect("it runs").signal(signal);
    }

    /// Sends a signal and waits until the process has ended. Returns whether it exited with success.
    pub async fn stop(&mut self, signal: Signal) -> bool {
        self.signal(signal);
        let mut process = self.process.take().expect("it runs");
        let status = process.exited().await;
        self.past_logs += &format!("{}--- {status}\n", process.log());
        status.success()
    }

    pub async fn start(&mut self) {
        self.process = Some(Broker::start(self.setup.clone()).await);
    }

    pub fn disk(&mut self) -> &mut Disk {
        &mut self.disk.as_mut().expect("the disk is simulated").0
    }

    pub fn replace_store(&mut self) -> io::Result<()> {
        match &mut self.disk {
            Some((disk, options)) => disk.replace(options.clone()),
            None => std::fs::remove_dir_all(&self.setup.store_dir),
        }
    }

    fn log(&self) -> String {
        let current = self.process.as_ref().map(Broker::log);
        self.past_logs.clone() + &current.unwrap_or_default()
    }
}

pub struct Machine {
    nodes: Vec<Mutex<Node>>,
    setups: Vec<Setup>,
    mqtt_ports: Vec<u16>,
    /// `None`: the brokers talk over the loopback device.
    pub network: Option<Network>,
    pub has_disks: bool,
    /// False for nats-server, which has neither dead letters nor `/safez` and `/quorumz`.
    pub is_weir: bool,
    /// The faults that this machine does not allow, and why.
    pub missing: Vec<String>,
    /// Goes last: the disks are mounted in it.
    _files: TempDir,
}

/// The tag that every broker has except this one.
pub fn tag_avoiding(broker: usize) -> String {
    format!("not-n{broker}")
}

impl Machine {
    /// Starts the cluster. The seed decides what power cuts leave; if it is odd, names of files have
    /// to be synced, too.
    pub async fn start(isolated: Result<(), String>, size: usize, seed: u64) -> Self {
        let files = tempfile::tempdir().expect("temporary directories can be made");
        let mut missing = Vec::new();
        let network = isolated.clone().and_then(|()| Network::new(size));
        let locations = match &network {
            Ok(_) => (0..size).map(location).collect(),
            Err(reason) => {
                missing.push(format!("network faults: {reason}"));
                vec![Location::default(); size]
            }
        };
        let mut setups = Cluster::setups_at(&locations, files.path());
        let mqtt_ports: Vec<u16> = setups.iter().map(|_| e2e::free_port()).collect();
        for (number, setup) in setups.iter_mut().enumerate() {
            configure(setup, number, size, mqtt_ports[number]);
        }
        let disks = isolated.and_then(|()| {
            let all = setups.iter().zip(seed..);
            all.map(|(setup, disk)| mount(setup, disk, seed % 2 == 1))
                .collect()
        });
        let disks: Vec<_> = disks.unwrap_or_else(|reason| {
            missing.push(format!("power cuts and full disks: {reason}"));
            Vec::new()
        });
        let has_disks = !disks.is_empty();
        let mut disks = disks.into_iter();
        let processes = Cluster::start_with(setups.clone()).await.brokers;
        let nodes = setups.iter().zip(processes).map(|(setup, process)| Node {
            setup: setup.clone(),
            process,
            disk: disks.next(),
            past_logs: String::new(),
        });
        Machine {
            nodes: nodes.map(Mutex::new).collect(),
            is_weir: setups[0].json("/quorumz").await.is_object(),
            setups,
            mqtt_ports,
            network: network.ok(),
            has_disks,
            missing,
            _files: files,
        }
    }

    pub fn size(&self) -> usize {
        self.nodes.len()
    }

    pub fn urls(&self) -> Vec<String> {
        self.setups.iter().map(Setup::url).collect()
    }

    pub fn mqtt_addresses(&self) -> Vec<String> {
        let both = self.setups.iter().zip(&self.mqtt_ports);
        both.map(|(setup, port)| format!("{}:{port}", setup.location.host))
            .collect()
    }

    /// Waits until no other fault acts on these brokers.
    pub async fn lock(&self, brokers: &[usize]) -> Vec<MutexGuard<'_, Node>> {
        let mut locked = Vec::new();
        // Always in the same order, so that two faults cannot deadlock.
        for (number, node) in self.nodes.iter().enumerate() {
            if brokers.contains(&number) {
                locked.push(node.lock().await);
            }
        }
        locked
    }

    /// Has a broker reload its configuration, unless a fault acts on it.
    pub fn reload(&self, broker: usize) -> bool {
        let node = self.nodes[broker].try_lock();
        node.map(|node| node.signal(Signal::HUP)).is_ok()
    }

    pub async fn page(&self, broker: usize, path: &str) -> Result<Value, String> {
        let page = timeout(PAGE_TIMEOUT, self.setups[broker].json(path)).await;
        let page = page.ok().filter(Value::is_object);
        page.ok_or_else(|| format!("n{broker} does not answer {path}"))
    }

    /// The log lines that no fault excuses. A replica that has lost entries must stay silent, also on a new store.
    pub async fn logged_violations(&self) -> Vec<String> {
        const TEXTS: [&str; 2] = ["panicked at", "follower has lost acknowledged entries"];
        self.log_lines(|line| TEXTS.iter().any(|text| line.contains(text)))
            .await
    }

    pub async fn meta_snapshots(&self) -> usize {
        self.log_lines(e2e::is_meta_snapshot_installed).await.len()
    }

    async fn log_lines(&self, is_wanted: fn(&str) -> bool) -> Vec<String> {
        let mut found = Vec::new();
        for (number, node) in self.nodes.iter().enumerate() {
            let log = node.lock().await.log();
            let lines = log.lines().filter(|line| is_wanted(line));
            found.extend(lines.map(|line| format!("n{number}: {line}")));
        }
        found
    }

    /// Writes the logs and monitoring pages of all brokers to a new directory.
    pub async fn save_evidence(&self) -> PathBuf {
        let dir = tempfile::Builder::new().prefix("histories-").tempdir();
        let dir = dir.expect("temporary directories can be made").keep();
        for (number, node) in self.nodes.iter().enumerate() {
            let save = |name: &str, text: String| {
                std::fs::write(dir.join(format!("n{number}.{name}")), text)
                    .expect("the directory is writable");
            };
            save("log", node.lock().await.log());
            for name in EVIDENCE {
                if let Ok(page) = self
                    .page(number, &format!("/{name}?{EVIDENCE_QUERY}"))
                    .await
                {
                    save(name, format!("{page:#}"));
                }
            }
        }
        dir
    }
}

fn location(number: usize) -> Location {
    Location {
        host: Network::address(number),
        network: Some(Network::namespace(number)),
    }
}

fn configure(setup: &mut Setup, number: usize, size: usize, mqtt_port: u16) {
    setup.set_jetstream_options(&format!("max_file_store: {DISK_BYTES}"));
    let tags: Vec<String> = (0..size)
        .filter(|it| *it != number)
        .map(tag_avoiding)
        .collect();
    setup.extra += &format!(
        "server_tags: {tags:?}\nmqtt {{ listen: \"{}:{mqtt_port}\", ack_wait: 2s }}\n\
         lame_duck_grace_period: 1s\nlame_duck_duration: 30s\n",
        setup.location.host
    );
}

fn mount(setup: &Setup, seed: u64, names_need_sync: bool) -> Result<(Disk, SimOptions), String> {
    let options = SimOptions {
        seed,
        // Some file systems keep names that were not synced in their directory, such as ext4, some
        // do not.
        names_need_sync,
        capacity_bytes: Some(DISK_BYTES),
        ..Default::default()
    };
    let disk = std::fs::create_dir_all(&setup.store_dir)
        .and_then(|()| Disk::mount(&setup.store_dir, options.clone()));
    disk.map(|disk| (disk, options))
        .map_err(|error| format!("/dev/fuse: {error}"))
}
