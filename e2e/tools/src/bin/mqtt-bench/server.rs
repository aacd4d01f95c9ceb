//! A server under test.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::Outcome;

#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Weir,
    Mosquitto,
    NatsServer,
}

impl Kind {
    pub fn named(name: &str) -> Option<Kind> {
        match name {
            "weir" => Some(Kind::Weir),
            "mosquitto" => Some(Kind::Mosquitto),
            "nats-server" => Some(Kind::NatsServer),
            _ => None,
        }
    }
}

pub struct Server {
    pub port: u16,
    child: Child,
    _dir: TempDir,
}

impl Server {
    /// Storage is each server's default: Weir fsyncs before it acknowledges, nats-server writes files and fsyncs every two
    /// minutes, and Mosquitto keeps everything in memory. Limits are raised where they would refuse the work.
    pub fn start(kind: Kind, program: &str) -> Outcome<Server> {
        let (dir, port) = (tempfile::tempdir()?, e2e::free_port());
        let nats = |jetstream: &str| {
            format!(
                "server_name: bench\nlisten: \"127.0.0.1:{}\"\nmqtt {{ listen: \"127.0.0.1:{port}\" }}\n\
                 jetstream {{\nstore_dir: {:?}\n{jetstream}\n}}\n",
                e2e::free_port(),
                dir.path()
            )
        };
        let config = match kind {
            Kind::Weir => nats(""),
            Kind::NatsServer => nats("limits { default_max_consumers: -1 }"),
            Kind::Mosquitto => format!(
                "listener {port} 127.0.0.1\nallow_anonymous true\nlog_dest none\n\
                 max_inflight_messages 1024\nmax_queued_messages 100000\n"
            ),
        };
        let path = dir.path().join("server.conf");
        std::fs::write(&path, config)?;
        let mut command = Command::new(program);
        command
            .arg("-c")
            .arg(path)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let child = command
            .spawn()
            .map_err(|error| format!("{program}: {error}"))?;
        let mut server = Server {
            port,
            child,
            _dir: dir,
        };
        let started = Instant::now();
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            if started.elapsed() > e2e::DEADLINE || server.child.try_wait()?.is_some() {
                return Err(format!("{program} does not listen for MQTT").into());
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(server)
    }

    /// User and system time so far, which Linux counts in hundredths of a second.
    pub fn cpu_seconds(&self) -> Outcome<f64> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id()))?;
        let fields = stat
            .rsplit_once(')')
            .ok_or("no process")?
            .1
            .split_whitespace();
        let ticks: Result<f64, _> = fields.skip(11).take(2).map(str::parse::<f64>).sum();
        Ok(ticks? / 100.0)
    }

    /// The resident set.
    pub fn memory_bytes(&self) -> Outcome<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|line| line.split_whitespace().next());
        Ok(kib.ok_or("no VmRSS")?.parse::<f64>()? * 1024.0)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}
