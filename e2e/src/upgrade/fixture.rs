//! The layout of fixtures, and how their brokers are run.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use async_nats::{Client, ConnectOptions};
use rustix::process::{Pid, Signal, kill_process};

use crate::{Cluster, Setup, free_up_port, until};

/// The [inventory](super::inventory) that the old release reported.
pub const INVENTORY: &str = "inventory.json";
/// In `killed`: how many messages of the stream `LOAD` were acknowledged.
pub const ACKNOWLEDGED: &str = "acknowledged";
/// In `backup`: the backup of the stream `EVENTS`.
pub const BACKUP: &str = "stream.s2";
/// In `up`: the resources.
pub const MANIFEST: &str = "resources.yaml";

/// The brokers of a fixture that is unpacked in `dir`.
pub fn setups(fixture: &str, dir: &Path) -> Vec<Setup> {
    let options = match fixture {
        "clustered" => return Cluster::setups(3, dir),
        "encrypted" => "key: 'the key of a test fixture'".to_owned(),
        "archived" => format!(
            "archive {{ url: 'file://{}/archive', after: 1s }}",
            dir.display()
        ),
        _ => String::new(),
    };
    let mut setup = Setup::alone("n0", dir);
    setup.set_jetstream_options(&options);
    vec![setup]
}

/// A running `weir up`; stopped when dropped.
pub struct Up {
    child: Child,
    port: u16,
    /// What it printed until it was ready.
    pub output: String,
}

impl Up {
    pub async fn start(weir: &Path, dir: &Path) -> Up {
        let port = free_up_port();
        let log = dir.join("up.log");
        let child = Command::new(weir)
            .args(["up", "--port", &port.to_string(), "--data"])
            .args([dir.join("data"), dir.join(MANIFEST)])
            .stdin(Stdio::null())
            .stdout(std::fs::File::create(&log).expect("the log can be created"))
            .spawn()
            .expect("weir can be started");
        let mut up = Up {
            child,
            port,
            output: String::new(),
        };
        up.output = until("weir up is ready", async || {
            let output = std::fs::read_to_string(&log).unwrap_or_default();
            if output.contains("Ctrl-C") {
                Ok(output)
            } else {
                Err(output)
            }
        })
        .await;
        up
    }

    pub async fn client(&self, credentials: &str) -> Client {
        until("the credentials are accepted", async || {
            let options = ConnectOptions::with_credentials(credentials).expect("credentials");
            options.connect(format!("127.0.0.1:{}", self.port)).await
        })
        .await
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        kill_process(Pid::from_child(&self.child), Signal::INT).ok();
        self.child.wait().ok();
    }
}

/// The content of the credentials file that `weir up` wrote for a user.
pub fn credentials(dir: &Path, user: &str) -> String {
    let files = super::files(dir, &format!("{user}.creds"));
    std::fs::read_to_string(files.first().expect("a credentials file")).expect("it can be read")
}
