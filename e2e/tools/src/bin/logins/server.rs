//! A server process on the loopback interface.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use e2e::DEADLINE;
use serde_json::{Value, json};

use crate::Outcome;
use crate::case::Mode;
use crate::jwt::merged;

pub struct Server {
    process: Child,
    /// The server's ports file.
    ports: Value,
}

impl Server {
    pub fn start(program: &str, mode: &Mode, dir: &Path) -> Outcome<Server> {
        fs::create_dir_all(dir)?;
        let listeners =
            json!({"host": "127.0.0.1", "port": -1, "http_port": -1, "ports_file_dir": dir});
        let (config, log) = (dir.join("server.conf"), dir.join("server.log"));
        fs::write(&config, format!("{:#}\n", merged(listeners, &mode.config)))?;
        let process = Command::new(program)
            .arg("-c")
            .arg(config)
            .args(&mode.flags)
            .stderr(File::create(&log)?)
            .spawn()?;
        let suffix = format!("_{}.ports", process.id());
        let mut server = Server {
            process,
            ports: Value::Null,
        };
        let started = Instant::now();
        while server.ports.is_null() {
            if server.process.try_wait()?.is_some() || started.elapsed() > DEADLINE {
                return Err(format!("did not start: {}", fs::read_to_string(log)?).into());
            }
            std::thread::sleep(Duration::from_millis(10));
            for entry in fs::read_dir(dir)? {
                let path = entry?.path();
                if path.to_string_lossy().ends_with(&suffix) {
                    server.ports = serde_json::from_slice(&fs::read(path)?).unwrap_or_default();
                }
            }
        }
        Ok(server)
    }

    /// Connects to the listener `nats` or `monitoring`.
    pub fn dial(&self, listener: &str) -> Outcome<TcpStream> {
        let url = self.ports[listener][0].as_str().unwrap_or_default();
        let (_, port) = url.rsplit_once(':').ok_or("no such listener")?;
        let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port.parse()?))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(DEADLINE))?;
        Ok(socket)
    }

    /// A monitoring page.
    pub fn page(&self, path: &str) -> Outcome<String> {
        let mut socket = self.dial("monitoring")?;
        socket.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
        let mut page = String::new();
        socket.read_to_string(&mut page)?;
        Ok(page)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}
