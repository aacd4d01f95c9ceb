//! A temporary broker process on loopback, for proving a backup.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use async_nats::ConnectOptions;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::{Account, Login};

const DIRECTORY_PREFIX: &str = "weir-proof-";
const START_TIMEOUT: Duration = Duration::from_secs(60);
const START_POLL: Duration = Duration::from_millis(20);
/// What the broker offers to streams, so that no reservation is refused: 1 PiB.
const CAPACITY_BYTES: u64 = 1 << 50;

pub struct ScratchOptions {
    /// A program that takes the flags of `weir-server` after `arguments`.
    pub program: PathBuf,
    pub arguments: Vec<String>,
    /// Needs room for the largest stream.
    pub directory: PathBuf,
}

/// Its process is killed and its files are deleted when it is dropped.
pub(crate) struct Scratch {
    pub account: Account,
    process: Child,
    _directory: TempDir,
}

impl Scratch {
    pub async fn start(options: &ScratchOptions) -> Result<Scratch> {
        // Only this user can enter it, and so read the token and the messages.
        let directory = tempfile::Builder::new()
            .prefix(DIRECTORY_PREFIX)
            .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700))
            .tempdir_in(&options.directory)
            .with_context(|| {
                format!(
                    "cannot create a directory in {}",
                    options.directory.display()
                )
            })?;
        let root = directory.path();
        let token = format!("{:032x}", rand::random::<u128>());
        let configuration = json!({
            "host": "127.0.0.1",
            "port": -1,
            "authorization": {"token": token},
            "max_payload": 2 * crate::replay::CHUNK_BYTES_MAX,
            "jetstream": {"max_file_store": CAPACITY_BYTES, "max_memory_store": CAPACITY_BYTES},
        });
        std::fs::write(root.join("broker.conf"), configuration.to_string())?;
        let log = root.join("broker.log");
        let mut process = Command::new(&options.program)
            .args(&options.arguments)
            .args([
                "-c",
                "broker.conf",
                "--store_dir",
                "store",
                "--ports_file_dir",
                ".",
            ])
            .current_dir(root)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(std::fs::File::create(&log)?)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot run {}", options.program.display()))?;
        let listening = async {
            loop {
                if let Some(url) = client_url(root) {
                    return Ok(url);
                }
                if let Some(status) = process.try_wait()? {
                    let log = std::fs::read_to_string(&log).unwrap_or_default();
                    bail!(
                        "it ended with {status}: {}",
                        log.lines().last().unwrap_or_default()
                    );
                }
                tokio::time::sleep(START_POLL).await;
            }
        };
        let url = tokio::time::timeout(START_TIMEOUT, listening)
            .await
            .context("it does not listen")??;
        let login = Login {
            urls: vec![url],
            ..Login::default()
        };
        let account =
            Account::connect("scratch", &login, ConnectOptions::with_token(token)).await?;
        account.info().await?;
        Ok(Scratch {
            account,
            process,
            _directory: directory,
        })
    }

    /// Waits for the process to end, so that it writes no file after they are deleted.
    pub async fn stop(mut self) {
        self.process.kill().await.ok();
    }
}

/// For the broker's process: once the command that started it is gone, even by SIGKILL, deletes its files and exits.
pub fn exit_with_parent() {
    std::thread::spawn(|| {
        std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).ok();
        if let Ok(directory) = std::env::current_dir()
            && directory
                .file_name()
                .is_some_and(|name| name.to_string_lossy().starts_with(DIRECTORY_PREFIX))
        {
            std::fs::remove_dir_all(directory).ok();
        }
        std::process::exit(1);
    });
}

/// Reads the client URL from the ports file, once the broker has written it.
fn client_url(directory: &Path) -> Option<String> {
    let mut paths = directory
        .read_dir()
        .ok()?
        .flatten()
        .map(|entry| entry.path());
    let file = paths.find(|path| path.extension().is_some_and(|it| it == "ports"))?;
    let ports: Value = serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
    ports["nats"][0].as_str().map(str::to_owned)
}
