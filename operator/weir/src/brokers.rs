//! The broker processes: this very program, started again with a configuration file.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use reconcile::Bootstrap;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::sync::Notify;

use crate::cluster::{BROKERS, BROKERS_MAX, Settings};
use crate::private_file::write_private;

/// The hidden first argument that makes this program a broker.
pub const SUBCOMMAND: &str = "broker";

const CONFIGURATION_FILE: &str = "broker.conf";
const LOG_FILE: &str = "broker.log";
/// The offsets of a broker's cluster port and monitoring port from its client port.
const CLUSTER_PORT_OFFSET: u16 = 2000;
const MONITOR_PORT_OFFSET: u16 = 4000;
/// The default offset of the MQTT port. It avoids 1883, where another MQTT broker on the machine may listen.
const MQTT_PORT_OFFSET: u16 = 50;
/// How long a broker may take to transfer leaderships and flush its data before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval at which the broker processes are checked.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// A broker that has run this long counts as started successfully.
const SETTLED_AFTER: Duration = Duration::from_secs(5);
/// The limit on consecutive starts after which a broker exits right away.
const MAX_FAILURES: u32 = 3;

/// A cluster of brokers on loopback.
pub struct Brokers {
    processes: Vec<Broker>,
}

struct Broker {
    name: String,
    configuration: PathBuf,
    log: PathBuf,
    child: Child,
    started: Instant,
    /// The number of consecutive starts after which the broker exited right away.
    failures: u32,
}

/// The directories, ports and settings of the brokers.
pub struct Layout<'a> {
    pub data: &'a Path,
    pub replicas: u16,
    pub first_port: u16,
    /// The first broker's MQTT port, if MQTT is enabled.
    pub mqtt_port: Option<u16>,
    pub settings: Settings,
}

/// The number of brokers: that of `--replicas`, else of the Cluster, else of the previous run, else 3. Never fewer than
/// `data` already has.
pub fn count(data: &Path, flag: Option<u16>, declared: Option<u16>) -> anyhow::Result<u16> {
    let names = (0..BROKERS_MAX).map(broker_name);
    let before = names.take_while(|name| data.join(name).exists()).count() as u16;
    let Some(wanted) = flag else {
        let default = if before == 0 { BROKERS } else { before };
        return Ok(declared.unwrap_or(default).max(before));
    };
    ensure!(
        wanted >= before,
        "{} has {before} brokers, and scaling down could lose streams; omit --replicas, or choose another directory \
         with --data",
        data.display()
    );
    Ok(wanted)
}

/// A broker as the last run in a data directory configured it.
pub struct Configured {
    pub name: String,
    pub monitor: SocketAddr,
    pub log: PathBuf,
}

impl Configured {
    pub fn client_url(&self) -> String {
        let port = self.monitor.port().saturating_sub(MONITOR_PORT_OFFSET);
        format!("nats://{}", SocketAddr::new(self.monitor.ip(), port))
    }
}

pub fn configured(data: &Path) -> anyhow::Result<Vec<Configured>> {
    let names = (0..BROKERS_MAX)
        .map(broker_name)
        .take_while(|name| data.join(name).exists());
    let brokers = names.map(|name| {
        let path = data.join(&name).join(CONFIGURATION_FILE);
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("cannot read {}", path.display()))?;
        let monitor = text
            .lines()
            .find_map(|line| line.strip_prefix("http: ")?.trim_matches('"').parse().ok());
        Ok(Configured {
            monitor: monitor
                .with_context(|| format!("{} has no monitoring address", path.display()))?,
            log: path.with_file_name(LOG_FILE),
            name,
        })
    });
    brokers.collect()
}

/// Checks that all ports derived from `first_port` exist.
pub fn check_port(first_port: u16, replicas: u16) -> anyhow::Result<()> {
    let highest = u16::MAX - MONITOR_PORT_OFFSET - (replicas - 1);
    ensure!(
        (1..=highest).contains(&first_port),
        "--port {first_port} is out of range; use 1 to {highest}, since each broker also listens on its client port + \
         {CLUSTER_PORT_OFFSET} (routes) and + {MONITOR_PORT_OFFSET} (monitoring)"
    );
    Ok(())
}

/// The first MQTT port: that of `--mqtt-port`, where 0 means none, else one derived from a checked `first_port`.
pub fn mqtt_port(flag: Option<u16>, first_port: u16, replicas: u16) -> anyhow::Result<Option<u16>> {
    let port = match flag {
        None => return Ok(Some(first_port + MQTT_PORT_OFFSET)),
        Some(0) => return Ok(None),
        Some(port) => port,
    };
    let offsets = [0, CLUSTER_PORT_OFFSET, MONITOR_PORT_OFFSET];
    let is_apart = offsets
        .iter()
        .all(|offset| port.abs_diff(first_port + offset) >= replicas);
    ensure!(
        is_apart && port.checked_add(replicas - 1).is_some(),
        "--mqtt-port {port} must begin a range of {replicas} ports apart from the client, route and monitoring ports"
    );
    Ok(Some(port))
}

impl Layout<'_> {
    pub fn mqtt_urls(&self) -> Vec<String> {
        let ports = self
            .mqtt_port
            .iter()
            .flat_map(|first| (0..self.replicas).map(move |index| first + index));
        ports
            .map(|port| format!("mqtt://127.0.0.1:{port}"))
            .collect()
    }

    pub fn client_urls(&self) -> Vec<String> {
        self.ports()
            .map(|port| format!("nats://127.0.0.1:{port}"))
            .collect()
    }

    pub fn monitor_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.first_port + MONITOR_PORT_OFFSET)
    }

    /// Whether there were brokers here before.
    pub fn was_started(&self) -> bool {
        self.directory(&broker_name(0)).exists()
    }

    fn ports(&self) -> impl Iterator<Item = u16> + use<> {
        let first = self.first_port;
        (0..self.replicas).map(move |index| first + index)
    }

    fn directory(&self, name: &str) -> PathBuf {
        self.data.join(name)
    }

    /// The configuration of one broker, in nats-server's language.
    fn configuration(&self, index: u16, bootstrap: &Bootstrap, route_password: &str) -> String {
        let name = broker_name(index);
        let port = self.first_port + index;
        let store = self.directory(&name);
        let mut text = format!(
            "server_name: {name}\n\
             listen: \"127.0.0.1:{port}\"\n\
             http: \"127.0.0.1:{}\"\n\
             jetstream {{\nstore_dir: {}\n{}}}\n\
             operator: {}\n\
             system_account: {}\n\
             resolver {{ type: full, dir: {}, allow_delete: true }}\n\
             resolver_preload {{ {}: {} }}\n",
            port + MONITOR_PORT_OFFSET,
            quoted(&store.display().to_string()),
            self.settings.jetstream,
            bootstrap.operator_token,
            bootstrap.system_account,
            quoted(&store.join("accounts").display().to_string()),
            bootstrap.system_account,
            bootstrap.system_account_token,
        );
        text.push_str(&format!("include \"../{}\"\n", crate::logins::FILE));
        text.push_str(&self.settings.server);
        if let Some(first) = self.mqtt_port {
            let options = self
                .settings
                .mqtt
                .statements(self.replicas, None)
                .join("\n");
            text.push_str(&format!(
                "mqtt {{\nlisten: \"127.0.0.1:{}\"\n{options}\n}}\n",
                first + index
            ));
        }
        if self.replicas > 1 {
            let routes: Vec<String> = self
                .ports()
                .map(|port| format!("\"nats://127.0.0.1:{}\"", port + CLUSTER_PORT_OFFSET))
                .collect();
            text.push_str(&format!(
                "cluster {{ name: weir, listen: \"127.0.0.1:{}\", routes: [{}], \
                 authorization {{ user: route, password: \"{route_password}\" }} }}\n",
                port + CLUSTER_PORT_OFFSET,
                routes.join(", "),
            ));
        }
        text
    }
}

impl Brokers {
    /// Starts all brokers.
    pub fn start(layout: &Layout<'_>, bootstrap: &Bootstrap) -> anyhow::Result<Self> {
        let mut processes = Vec::new();
        // Routes need a password, because other users of this machine can reach their ports. All brokers start
        // together, so each run can use a new one.
        let route_password = format!("{:032x}", rand::random::<u128>());
        for index in 0..layout.replicas {
            let name = broker_name(index);
            let directory = layout.directory(&name);
            std::fs::create_dir_all(&directory)
                .with_context(|| format!("cannot create data directory {}", directory.display()))?;
            let configuration = directory.join(CONFIGURATION_FILE);
            write_private(
                &configuration,
                &layout.configuration(index, bootstrap, &route_password),
            )
            .with_context(|| format!("cannot write configuration {}", configuration.display()))?;
            let log = directory.join(LOG_FILE);
            let child = spawn(&configuration, &log)?;
            let started = Instant::now();
            processes.push(Broker {
                name,
                configuration,
                log,
                child,
                started,
                failures: 0,
            });
        }
        Ok(Brokers { processes })
    }

    /// Restarts brokers that exit unexpectedly. Returns an error with the end of the log when one cannot be kept
    /// running. `reload` makes them reload their configuration.
    pub async fn keep_running(&mut self, reload: &Notify) -> anyhow::Error {
        loop {
            for broker in &mut self.processes {
                if let Ok(Some(status)) = broker.child.try_wait()
                    && let Err(error) = broker.start_again(status)
                {
                    return error;
                }
            }
            if tokio::time::timeout(LOOK_EVERY, reload.notified())
                .await
                .is_ok()
            {
                let ids = self.processes.iter().filter_map(|broker| broker.child.id());
                for pid in ids.filter_map(|id| Pid::from_raw(i32::try_from(id).ok()?)) {
                    // A broker that has just exited reads the configuration when it is restarted.
                    let _ = kill_process(pid, Signal::HUP);
                }
            }
        }
    }

    /// Stops the brokers one after the other, so that each can hand over to one that still runs.
    pub async fn stop(mut self) -> anyhow::Result<()> {
        let mut killed = Vec::new();
        for broker in &mut self.processes {
            let Some(id) = broker.child.id() else {
                continue;
            };
            if let Some(pid) = i32::try_from(id).ok().and_then(Pid::from_raw) {
                kill_process(pid, Signal::TERM)?;
            }
            if tokio::time::timeout(STOP_TIMEOUT, broker.child.wait())
                .await
                .is_err()
            {
                broker.child.kill().await?;
                killed.push(broker.name.as_str());
            }
        }
        ensure!(
            killed.is_empty(),
            "{} did not stop within {STOP_TIMEOUT:?} and had to be killed; no acknowledged data is lost",
            killed.join(" and ")
        );
        Ok(())
    }
}

impl Broker {
    fn start_again(&mut self, status: ExitStatus) -> anyhow::Result<()> {
        let lived = self.started.elapsed() > SETTLED_AFTER;
        self.failures = if lived { 0 } else { self.failures + 1 };
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let last = log.lines().last().unwrap_or("its log is empty");
        if self.failures >= MAX_FAILURES {
            bail!(
                "broker {} keeps exiting ({status}): {last}\nsee {}; if its port is in use, choose another with --port or --mqtt-port",
                self.name,
                self.log.display()
            );
        }
        eprintln!("broker {} exited ({status}); restarting it", self.name);
        self.child = spawn(&self.configuration, &self.log)?;
        self.started = Instant::now();
        Ok(())
    }
}

/// Starts one broker process.
fn spawn(configuration: &Path, log: &Path) -> anyhow::Result<Child> {
    let program = std::env::current_exe().context("cannot locate the weir executable")?;
    Command::new(&program)
        .arg(SUBCOMMAND)
        .arg("-c")
        .arg(configuration)
        .arg("-l")
        .arg(log)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::inherit())
        // Ctrl-C reaches the terminal's whole group: brokers are stopped in order instead.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot start a broker with {}", configuration.display()))
}

fn broker_name(index: u16) -> String {
    format!("weir-{index}")
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_derived_port_must_exist() {
        for (port, replicas, fits) in [
            (0, 1, false),
            (1, 5, true),
            (61_535, 1, true),
            (61_536, 1, false),
            (61_533, 3, true),
            (61_534, 3, false),
        ] {
            assert_eq!(check_port(port, replicas).is_ok(), fits, "{port}");
        }
    }

    #[test]
    fn mqtt_ports_exist_and_overlap_no_others() {
        let port = |flag| mqtt_port(flag, 4222, 3).ok();
        assert_eq!(port(None), Some(Some(4272)));
        assert_eq!(port(Some(0)), Some(None));
        for (first, fits) in [
            (4219, true),
            (4220, false),
            (8224, false),
            (65_533, true),
            (65_534, false),
        ] {
            assert_eq!(port(Some(first)), fits.then_some(Some(first)), "{first}");
        }
    }

    #[test]
    fn the_flag_beats_the_cluster_and_neither_scales_down() {
        let data = tempfile::tempdir().unwrap();
        let count = |flag, declared| count(data.path(), flag, declared).ok();
        assert_eq!(
            [
                count(None, None),
                count(None, Some(1)),
                count(Some(5), Some(1))
            ],
            [3, 1, 5].map(Some)
        );
        for index in 0..3 {
            std::fs::create_dir(data.path().join(broker_name(index))).unwrap();
        }
        assert_eq!(
            [
                count(None, Some(1)),
                count(None, Some(5)),
                count(Some(1), None)
            ],
            [Some(3), Some(5), None]
        );
    }
}
