//! A server under test.

use std::process::Command;

use e2e::Process;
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
    nats_port: u16,
    pub process: Process,
    _dir: TempDir,
}

impl Server {
    /// Storage is each server's default: Weir fsyncs before it acknowledges, nats-server writes files and fsyncs every two
    /// minutes, and Mosquitto keeps everything in memory. Limits are raised where they would refuse the work.
    pub fn start(kind: Kind, program: &str) -> Outcome<Server> {
        let nats_port = e2e::free_port();
        let (dir, port) = (tempfile::tempdir()?, e2e::free_port());
        let nats = |jetstream: &str| {
            format!(
                "server_name: bench\nlisten: \"127.0.0.1:{nats_port}\"\nmqtt {{ listen: \"127.0.0.1:{port}\" }}\n\
                 jetstream {{\nstore_dir: {:?}\n{jetstream}\n}}\n",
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
        command.arg("-c").arg(path);
        let mut process = Process::spawn(program, &mut command, &dir.path().join("server.log"));
        runtime()?.block_on(process.listens(port));
        Ok(Server {
            port,
            nats_port,
            process,
            _dir: dir,
        })
    }

    /// With a file stream that captures the topic. Weir acknowledges a publish when the stream has it; nats-server cannot.
    pub fn start_capturing(kind: Kind, program: &str, topic: &str) -> Outcome<Server> {
        let server = Server::start(kind, program)?;
        runtime()?.block_on(async {
            let client = e2e::connect(&[format!("127.0.0.1:{}", server.nats_port)]).await;
            let mut config = e2e::stream_config("READINGS", 1);
            config.subjects = vec![topic.replace('/', ".")];
            e2e::create_stream(&async_nats::jetstream::new(client), &config).await;
        });
        Ok(server)
    }
}

pub fn runtime() -> Outcome<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?)
}
