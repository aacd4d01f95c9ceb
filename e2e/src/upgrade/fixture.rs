//! The layout of fixtures, and how their brokers are run.

use std::path::Path;

use async_nats::{Client, ConnectErrorKind, ConnectOptions};
use rustix::process::Signal;

use crate::{Capture, Cluster, Process, Setup, free_up_port, until, up_command};

/// Each fixture, with the feature level of the first release that can write it.
pub const ALL: [(&str, u64); 30] = [
    ("standalone", 1),
    ("clustered", 1),
    ("encrypted", 1),
    ("compressed", 1),
    ("archived", 1),
    ("killed", 1),
    ("backup", 1),
    ("up", 1),
    ("message-ids", 2),
    ("dead-letters", 2),
    ("mqtt", 2),
    ("super-cluster", 2),
    ("repository", 2),
    ("ledger", 2),
    ("bridges", 2),
    ("lanes", 3),
    ("epochs", 3),
    ("mqtt-capture", 3),
    ("paged", 4),
    ("shared-archive", 4),
    ("rates", 4),
    ("imported", 4),
    ("importing", 4),
    ("replaced", 4),
    ("backlogs", 5),
    ("lost-object", 5),
    ("complete-objects", 5),
    ("pending-parts", 5),
    ("mqtt-pieces", 5),
    ("duplicate", 5),
];

/// The [inventory](super::inventory) that the old release reported.
pub const INVENTORY: &str = "inventory.json";
/// In `killed`: how many messages of the stream `LOAD` were acknowledged.
pub const ACKNOWLEDGED: &str = "acknowledged";
/// In `backup`: the backup of the stream `EVENTS`. In `backlogs`: that of its stream.
pub const BACKUP: &str = "stream.s2";
/// In the fixtures of `weir up`: the resources.
pub const MANIFEST: &str = "resources.yaml";
/// In `repository` and `lost-object`: the backups of `weir backup`.
pub const REPOSITORY: &str = "repository";
/// In `repository`: the file with their passphrase.
pub const PASSPHRASE: &str = "passphrase";
/// In `repository`: the inventory at the first backup, on which the second builds.
pub const FIRST_INVENTORY: &str = "first-inventory.json";
/// In `archived`, `shared-archive` and `lost-object`: the directory with the objects.
pub const ARCHIVE: &str = "archive";

pub const IMPORT_OPTION: &str = "import: true";
/// What a broker logs on the store in `duplicate`.
pub const DUPLICATE_REFUSAL: &str = "are copies of each other";

/// One broker, an account and its user `clerk`.
pub const SHOP: &str = "\
apiVersion: weir.dev/v1alpha1
kind: Cluster
metadata: {name: main}
spec: {replicas: 1}
---
apiVersion: weir.dev/v1alpha1
kind: Account
metadata: {name: shop}
spec: {jetstreamLimits: {fileStore: 1Gi}}
---
apiVersion: weir.dev/v1alpha1
kind: User
metadata: {name: clerk}
spec: {accountRef: {name: shop}}
";

/// The brokers of a fixture that is unpacked in `dir`.
pub fn setups(fixture: &str, dir: &Path) -> Vec<Setup> {
    let options = match fixture {
        "clustered" | "dead-letters" | "mqtt" | "lanes" | "epochs" | "mqtt-capture" | "rates"
        | "backlogs" | "complete-objects" | "pending-parts" | "duplicate" => {
            return Cluster::setups(3, dir);
        }
        "super-cluster" => return super::super_cluster::setups(dir),
        "encrypted" => "key: 'the key of a test fixture'".to_owned(),
        "archived" => archive_option(dir),
        "shared-archive" | "lost-object" => {
            let mut setups = Cluster::setups(3, dir);
            for setup in &mut setups {
                setup.set_jetstream_options(&archive_option(dir));
            }
            return setups;
        }
        _ => String::new(),
    };
    let mut setup = Setup::alone("n0", dir);
    setup.set_jetstream_options(&options);
    vec![setup]
}

fn archive_option(dir: &Path) -> String {
    format!(
        "archive {{ url: 'file://{}', after: 1s }}",
        dir.join(ARCHIVE).display()
    )
}

/// A running `weir up`; stopped when dropped.
pub struct Up {
    _process: Process,
    port: u16,
    /// What it printed until it was ready.
    pub output: String,
}

impl Up {
    pub async fn start(weir: &Path, dir: &Path) -> Up {
        let port = free_up_port();
        let log = dir.join("up.log");
        let mut command = up_command(weir, &dir.join("data"), port);
        command.arg(dir.join(MANIFEST));
        let process = Process::spawn_capturing("weir up", &mut command, &log, Capture::Stdout)
            .signal_on_drop(Signal::INT);
        Up {
            output: process.logs("Ctrl-C").await,
            port,
            _process: process,
        }
    }

    pub fn url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port)
    }

    pub async fn refuses(&self, credentials: &str) {
        let options = ConnectOptions::with_credentials(credentials).expect("credentials");
        let error = options.connect(self.url()).await.err();
        let kind = error.map(|error| error.kind());
        assert_eq!(kind, Some(ConnectErrorKind::AuthorizationViolation));
    }

    pub async fn client(&self, credentials: &str) -> Client {
        until("the credentials are accepted", async || {
            let options = ConnectOptions::with_credentials(credentials).expect("credentials");
            options.connect(self.url()).await
        })
        .await
    }
}

/// Runs a command of `weir` in a fixture's directory, expects success, and returns its output.
pub async fn run_weir(weir: &Path, dir: &Path, arguments: &str) -> String {
    let mut command = tokio::process::Command::new(weir);
    command.args(arguments.split(' ')).current_dir(dir);
    let output = command.output().await.expect("weir can be started");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "weir {arguments}: {errors}");
    String::from_utf8(output.stdout).expect("text")
}

/// The content of the credentials file that `weir up` wrote for a user.
pub fn credentials(dir: &Path, user: &str) -> String {
    let files = super::files(dir, &format!("{user}.creds"));
    std::fs::read_to_string(files.first().expect("a credentials file")).expect("it can be read")
}
