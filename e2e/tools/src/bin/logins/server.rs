//! A server in one mode, and logins to it.

use std::fs;
use std::path::Path;
use std::process::Command;

use e2e::{Connection, Process, Transport, free_port, http};
use serde_json::json;

use crate::Outcome;
use crate::case::{Credentials, Mode};
use crate::jwt::merged;

/// Logins are repeated this often if an overloaded machine lets the server's timeout pass.
const ATTEMPTS_MAX: usize = 5;

pub type Client = Connection<Box<dyn Transport>>;

pub struct Server {
    _process: Process,
    port: u16,
    monitor_port: u16,
}

impl Server {
    pub async fn start(program: &str, mode: &Mode, dir: &Path) -> Outcome<Server> {
        fs::create_dir_all(dir)?;
        let (port, monitor_port) = (free_port(), free_port());
        let listeners = json!({"host": "127.0.0.1", "port": port, "http_port": monitor_port});
        let config = dir.join("server.conf");
        fs::write(&config, format!("{:#}\n", merged(listeners, &mode.config)))?;
        let mut command = Command::new(program);
        command.arg("-c").arg(config).args(&mode.flags);
        let name = format!("{program}, {}", mode.name);
        let mut process = Process::spawn(&name, &mut command, &dir.join("server.log"));
        process.listens(monitor_port).await;
        process.listens(port).await;
        Ok(Server {
            _process: process,
            port,
            monitor_port,
        })
    }

    /// The connection and its id, or `None` if the server refuses the login.
    pub async fn login(
        &self,
        name: &str,
        credentials: &Credentials,
    ) -> Outcome<Option<(Client, u64)>> {
        for _ in 0..ATTEMPTS_MAX {
            let mut plain = Connection::connect(self.port).await;
            let info = plain.info().await;
            if plain.has_buffered_input() {
                continue;
            }
            let id = info["client_id"].as_u64().ok_or("INFO has no client_id")?;
            let mut client = match &credentials.tls {
                Some(config) => match plain.start_tls(config.clone()).await {
                    Ok(encrypted) => encrypted.boxed(),
                    Err(_) => return Ok(None),
                },
                None => plain.boxed(),
            };
            let mut fields =
                json!({"verbose": false, "pedantic": false, "echo": false, "name": name});
            if let Some(key) = &credentials.key {
                fields["sig"] = key.sign(info["nonce"].as_str().unwrap_or_default()).into();
            }
            let fields = merged(fields, &credentials.fields);
            match client.exchange(&format!("CONNECT {fields}\r\n")).await {
                Ok(_) => return Ok(Some((client, id))),
                Err(closed) if closed.errors.iter().any(|it| it.contains("Timeout")) => {}
                Err(_) => return Ok(None),
            }
        }
        Err("every login timed out".into())
    }

    /// A monitoring page.
    pub async fn page(&self, path: &str) -> Outcome<String> {
        Ok(http::get(("127.0.0.1", self.monitor_port), path)
            .await?
            .body)
    }
}
