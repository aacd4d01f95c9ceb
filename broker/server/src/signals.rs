//! Receives this server's signals, and sends signals to another server.

use std::os::unix::fs::MetadataExt;

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal as Number, kill_process};
use settings::flags::{Signal, SignalCommand};
use tokio::signal::unix::{Signal as Stream, SignalKind, signal};

/// The action that a signal requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Stop at once.
    Quit,
    /// Stop, unless the server is already in lame duck mode.
    Stop,
    Reopen,
    Reload,
    LameDuck,
}

/// The signals of this process.
pub struct Signals {
    interrupt: Stream,
    terminate: Stream,
    hang_up: Stream,
    user1: Stream,
    user2: Stream,
}

impl Signals {
    pub fn new() -> std::io::Result<Self> {
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up: signal(SignalKind::hangup())?,
            user1: signal(SignalKind::user_defined1())?,
            user2: signal(SignalKind::user_defined2())?,
        })
    }

    pub async fn next(&mut self) -> Action {
        let (name, action) = tokio::select! {
            _ = self.interrupt.recv() => ("interrupt", Action::Quit),
            _ = self.terminate.recv() => ("terminated", Action::Stop),
            _ = self.hang_up.recv() => ("hangup", Action::Reload),
            _ = self.user1.recv() => ("user defined signal 1", Action::Reopen),
            _ = self.user2.recv() => ("user defined signal 2", Action::LameDuck),
        };
        tracing::info!("Trapped {name:?} signal");
        action
    }

    /// Runs a step of the start; `None` if a signal to stop comes first. Other signals stay pending.
    pub async fn unless_stopped<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            outcome = work => return Some(outcome),
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.user2.recv() => {}
        }
        tracing::info!("Initiating Shutdown...");
        None
    }
}

/// Sends a signal to a running server, by process id, pid file or process name.
pub fn send(wanted: &Signal) -> anyhow::Result<()> {
    let number = match wanted.command {
        SignalCommand::Stop => Number::KILL,
        SignalCommand::Quit => Number::INT,
        SignalCommand::Term => Number::TERM,
        SignalCommand::Reopen => Number::USR1,
        SignalCommand::Reload => Number::HUP,
        SignalCommand::LameDuck => Number::USR2,
    };
    for pid in targets(wanted.target.as_deref())? {
        let pid = Pid::from_raw(pid).context("process id is not valid")?;
        kill_process(pid, number).with_context(|| format!("signal to process {pid:?}"))?;
    }
    Ok(())
}

fn targets(target: Option<&str>) -> anyhow::Result<Vec<i32>> {
    let Some(target) = target else {
        return running(None);
    };
    if let Some(prefix) = target.strip_suffix('*') {
        return running(Some(prefix));
    }
    if let Ok(pid) = target.parse() {
        return Ok(vec![pid]);
    }
    let text = std::fs::read_to_string(target)
        .with_context(|| format!("{target} is neither a process id nor a readable pid file"))?;
    let pid = text
        .trim()
        .parse()
        .with_context(|| format!("{target} contains no process id"))?;
    Ok(vec![pid])
}

/// The process ids of the local servers. Several are an error, unless a prefix of their ids is given.
fn running(prefix: Option<&str>) -> anyhow::Result<Vec<i32>> {
    let mut found = Vec::new();
    let processes = std::fs::read_dir("/proc")
        .context("cannot list processes without /proc; pass a process id or a pid file")?;
    for entry in processes {
        let name = entry?.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.parse::<i32>().ok()) else {
            continue;
        };
        let is_wanted = prefix.is_none_or(|prefix| pid.to_string().starts_with(prefix));
        if is_wanted && pid != std::process::id() as i32 && is_server(pid) {
            found.push(pid);
        }
    }
    match (found.len(), prefix) {
        (0, _) => bail!("no weir-server processes running"),
        (2.., None) => bail!("multiple weir-server processes running: {found:?}; specify a pid"),
        _ => Ok(found),
    }
}

/// Whether a process is a Weir server. One may be installed as `nats-server`, but that name proves nothing, so the
/// executable is compared with this one.
fn is_server(pid: i32) -> bool {
    let name = std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    name.trim() == "weir-server" || runs_this_program(pid)
}

/// Whether a process runs this executable, or the one that an upgrade replaced at the same path.
fn runs_this_program(pid: i32) -> bool {
    let file = |process: &str| {
        let file = std::fs::metadata(format!("/proc/{process}/exe")).ok()?;
        Some((file.dev(), file.ino()))
    };
    let own = file("self");
    if own.is_some() && own == file(&pid.to_string()) {
        return true;
    }
    let (Ok(own), Ok(other)) = (
        std::env::current_exe(),
        std::fs::read_link(format!("/proc/{pid}/exe")),
    ) else {
        return false;
    };
    other.to_str() == Some(&format!("{} (deleted)", own.display()))
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_real_nats_server_is_not_signalled() {
        assert!(is_server(std::process::id() as i32));
        let dir = std::env::temp_dir().join(format!("weir-signals-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        for (name, is_ours) in [("weir-server", true), ("nats-server", false)] {
            let program = dir.join(name);
            std::os::unix::fs::symlink("/bin/sh", &program).unwrap();
            let mut command = Command::new(&program);
            // The shell waits for input. Its first output proves that `exec` has set its name.
            command.args(["-c", "echo here; read line"]);
            let waiting = command.stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut process = waiting.spawn().unwrap();
            let mut said = [0];
            process
                .stdout
                .as_mut()
                .unwrap()
                .read_exact(&mut said)
                .unwrap();
            assert_eq!(is_server(process.id() as i32), is_ours, "{name}");
            process.kill().unwrap();
            process.wait().unwrap();
        }
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
