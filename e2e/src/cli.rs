//! The long-running commands of `weir`.

use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use tempfile::NamedTempFile;

use crate::{Capture, Process, until};

/// `weir up` without manifests. The port comes from [`crate::free_up_port`].
pub fn up_command(weir: &Path, data: &Path, port: u16) -> Command {
    let mut command = Command::new(weir);
    command
        .args(["up", "--port", &port.to_string(), "--data"])
        .arg(data);
    command
}

/// Runs `weir up` until it is dropped, which also stops its brokers.
pub fn spawn_up(command: &mut Command, log: &Path) -> Process {
    Process::spawn("weir up", command, log).signal_on_drop(Signal::TERM)
}

/// A running `weir console`.
pub struct Console {
    pub process: Process,
    /// As `host:port`.
    pub address: String,
    pub token: String,
    _log: NamedTempFile,
}

impl Console {
    /// Waits for the URL on the first line of the standard output. `None` if the command exits first.
    pub async fn start(command: &mut Command) -> Option<Console> {
        let log = NamedTempFile::new().expect("temporary files can be made");
        let mut process =
            Process::spawn_capturing("weir console", command, log.path(), Capture::Stdout);
        let output = until("the console prints its URL", async || match process.log() {
            output if output.contains('\n') => Ok(Some(output)),
            output => process.try_wait().map(|_| None).ok_or(output),
        })
        .await?;
        let url = output
            .lines()
            .next()
            .and_then(|line| line.strip_prefix("http://"));
        let (address, token) = url.expect("a URL").split_once("/#token=").expect("a token");
        Some(Console {
            process,
            address: address.to_owned(),
            token: token.to_owned(),
            _log: log,
        })
    }
}
