//! The servers of one scenario, all on loopback.
//!
//! In a configuration, `<name>` stands for an address that is allocated on first use. A client's place is written
//! `user@server`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::raw::Client;
use e2e::{Connection, Process, free_port, http, release_ports, until, weir_server};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

/// For configurations that have no `accounts` block.
const ACCOUNTS: &str =
    "accounts { A { users: [{user: a, password: p}] }, B { users: [{user: b, password: p}] } }";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Weir,
    Nats,
}

impl Kind {
    pub fn nats_server() -> Option<PathBuf> {
        std::env::var_os("NATS_SERVER").map(PathBuf::from)
    }

    fn program(self) -> PathBuf {
        match self {
            Kind::Weir => weir_server().to_owned(),
            Kind::Nats => Kind::nats_server().expect("NATS_SERVER names a program"),
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Weir => "Weir",
            Kind::Nats => "nats-server",
        })
    }
}

pub struct Lab {
    /// The two sides of the pairing. With leafnodes, `a` accepts and `b` dials.
    pub a: Kind,
    pub b: Kind,
    files: RefCell<TempDir>,
    ports: RefCell<BTreeMap<String, u16>>,
    servers: RefCell<BTreeMap<String, Process>>,
    notes: RefCell<Vec<String>>,
}

impl Lab {
    pub fn new([a, b]: [Kind; 2]) -> Lab {
        Lab {
            a,
            b,
            files: RefCell::new(TempDir::with_prefix("weir-links-").unwrap()),
            ports: RefCell::default(),
            servers: RefCell::default(),
            notes: RefCell::default(),
        }
    }

    pub fn port(&self, name: &str) -> u16 {
        let mut ports = self.ports.borrow_mut();
        *ports.entry(name.to_owned()).or_insert_with(free_port)
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.files.borrow().path().join(file)
    }

    /// Returns the file's path.
    pub fn write(&self, file: &str, text: &str) -> PathBuf {
        let path = self.path(file);
        fs::write(&path, text).unwrap();
        path
    }

    fn configure(&self, name: &str, config: &str) -> PathBuf {
        let accounts = if config.contains("accounts {") || config.contains("operator:") {
            ""
        } else {
            ACCOUNTS
        };
        let template = format!(
            "server_name: {name}\nlisten: \"<{name}>\"\nhttp: \"<{name}.http>\"\n{accounts}\n{config}\n"
        );
        let mut pieces = template.split('<');
        let mut text = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            let (address, rest) = piece.split_once('>').unwrap();
            text += &format!("127.0.0.1:{}{rest}", self.port(address));
        }
        self.write(&format!("{name}.conf"), &text)
    }

    /// Starts a server and waits until it accepts clients.
    pub async fn start(&self, kind: Kind, name: &str, config: &str) {
        let log = self.path(&format!("{name}.log"));
        let mut command = Command::new(kind.program());
        command.arg("-c").arg(self.configure(name, config));
        let server = Process::spawn(name, &mut command, &log);
        let replaced = self.servers.borrow_mut().insert(name.to_owned(), server);
        assert!(replaced.is_none(), "{name} is running already");
        until(&format!("{name} accepts clients"), async || {
            self.assert_running(name);
            let mut client = Connection::open(("127.0.0.1", self.port(name))).await?;
            let info = client.skip_to("INFO ").await;
            info.ok_or_else(|| std::io::Error::other("closed before INFO"))
        })
        .await;
    }

    pub fn kill(&self, name: &str) {
        self.assert_running(name);
        self.servers.borrow_mut().remove(name);
    }

    /// Returns when the server has applied the configuration.
    pub async fn reload(&self, name: &str, config: &str) {
        let loaded = async || self.monitor(name, "varz").await["config_load_time"].clone();
        let before = loaded().await;
        self.configure(name, config);
        self.servers.borrow()[name].signal(Signal::HUP);
        until(&format!("{name} reloads"), async || {
            (loaded().await != before).then_some(()).ok_or("not yet")
        })
        .await;
    }

    /// A page of the monitoring port.
    pub async fn monitor(&self, name: &str, page: &str) -> Value {
        let port = self.port(&format!("{name}.http"));
        let response = until(&format!("{name} serves /{page}"), async || {
            http::get(("127.0.0.1", port), &format!("/{page}")).await
        })
        .await;
        serde_json::from_str(&response.body).unwrap()
    }

    pub async fn client(&self, place: &str) -> Client {
        let (user, server) = place.split_once('@').unwrap();
        // Servers in operator mode take a bearer token from a file named after the user.
        let jwt = fs::read_to_string(self.path(&format!("{user}.jwt"))).ok();
        let options = json!({"no_responders": true, "jwt": jwt.unwrap_or_default()});
        let mut client = Client::connect_with(self.port(server), user, options).await;
        client.user = place.to_owned();
        client
    }

    /// Records an observation that has to be the same in all pairings.
    pub fn note(&self, text: String) {
        let mut notes = self.notes.borrow_mut();
        notes.push(text);
        self.write("notes", &notes.join("\n"));
    }

    pub fn notes(&self) -> Vec<String> {
        self.notes.borrow().clone()
    }

    pub fn log(&self, name: &str) -> String {
        read_lossy(&self.path(&format!("{name}.log")))
    }

    fn assert_running(&self, name: &str) {
        let mut servers = self.servers.borrow_mut();
        servers.get_mut(name).unwrap().assert_running();
    }

    pub fn assert_no_server_failed(&self) {
        let names: Vec<String> = self.servers.borrow().keys().cloned().collect();
        for name in names {
            self.assert_running(&name);
            assert!(!self.log(&name).contains("panic"), "{name} panicked");
        }
    }

    pub fn keep_files(&self) -> PathBuf {
        self.files.borrow_mut().disable_cleanup(true);
        self.files.borrow().path().to_owned()
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        self.servers.get_mut().clear();
        release_ports(self.ports.get_mut().values().copied());
    }
}

fn read_lossy(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// The `cluster` block of the server `own`, one of `name1` to `name<size>`.
pub fn cluster(name: &str, size: usize, own: &str) -> String {
    let routes: Vec<_> = (1..=size)
        .map(|n| format!("nats://<{name}{n}.route>"))
        .collect();
    format!("cluster {{ name: {name}, listen: \"<{own}.route>\", routes: {routes:?} }}\n")
}

/// The options of a `leafnodes` block that accept leafnodes.
pub fn listener(own: &str) -> String {
    format!("listen: \"<{own}.leaf>\", no_advertise: true\n")
}

/// An entry of `remotes` that binds the account `A` or `B` to the same one at `address`.
pub fn remote(account: &str, address: &str, options: &str) -> String {
    let user = account.to_lowercase();
    format!("{{ url: \"nats://{user}:p@<{address}>\", account: {account}\n{options}\n}}\n")
}
