//! A child process that logs to a file and does not outlive its test.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::net::TcpStream;

use crate::{DEADLINE, until};

/// How much of the log a failing test shows.
const LOG_TAIL_BYTES: usize = 6_000;
/// Short, because tests inspect a cluster right after one of its brokers has exited.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The output that goes to the log. The other stream stays as the command has it.
#[derive(Clone, Copy, PartialEq)]
pub enum Capture {
    Both,
    Stdout,
    Stderr,
}

/// A running program; killed when dropped.
pub struct Process {
    name: String,
    child: Child,
    status: Option<ExitStatus>,
    log: PathBuf,
    /// The end of the output of earlier processes in the same file.
    log_start: usize,
    drop_signal: Signal,
}

impl Process {
    /// Starts a command and appends its output to `log`. The name appears in failures.
    pub fn spawn(name: &str, command: &mut Command, log: &Path) -> Process {
        Process::spawn_capturing(name, command, log, Capture::Both)
    }

    pub fn spawn_capturing(
        name: &str,
        command: &mut Command,
        log: &Path,
        capture: Capture,
    ) -> Process {
        let open = || {
            let file = File::options().append(true).create(true).open(log);
            file.expect("the log can be created")
        };
        let log_start = open().metadata().expect("the log exists").len() as usize;
        if capture != Capture::Stderr {
            command.stdout(open());
        }
        if capture != Capture::Stdout {
            command.stderr(open());
        }
        let child = command.stdin(Stdio::null()).spawn();
        Process {
            name: name.to_owned(),
            child: child
                .unwrap_or_else(|error| panic!("starting {:?}: {error}", command.get_program())),
            status: None,
            log: log.to_owned(),
            log_start,
            drop_signal: Signal::KILL,
        }
    }

    /// Sends this signal instead of `SIGKILL` when dropped, so that the program can stop its own children.
    pub fn signal_on_drop(mut self, signal: Signal) -> Process {
        self.drop_signal = signal;
        self
    }

    pub fn pid(&self) -> u32 {
        assert_eq!(self.status, None, "{} has exited", self.name);
        self.child.id()
    }

    /// For `STOP`, waits until all threads have stopped. On a busy machine they run on for a moment.
    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.pid() as i32).expect("process ids are positive");
        kill_process(pid, signal).expect("the process can be signalled");
        if signal == Signal::STOP {
            let states = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            retry_on_intr(|| waitid(WaitId::Pid(pid), states)).expect("the process is a child");
        }
    }

    /// Everything that this process has written.
    pub fn log(&self) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(bytes.get(self.log_start..).unwrap_or_default()).into_owned()
    }

    /// Waits until the log contains `text`, and returns the log.
    pub async fn logs(&self, text: &str) -> String {
        until(&format!("{} logs {text:?}", self.name), async || {
            let log = self.log();
            if log.contains(text) {
                Ok(log)
            } else {
                Err(log)
            }
        })
        .await
    }

    /// Waits until a loopback port accepts connections.
    pub async fn listens(&mut self, port: u16) {
        until(&format!("{} listens on {port}", self.name), async || {
            self.assert_running();
            TcpStream::connect(("127.0.0.1", port)).await
        })
        .await;
    }

    pub fn assert_running(&mut self) {
        if let Some(status) = self.try_wait() {
            panic!("{} exited with {status}:\n{}", self.name, self.log());
        }
    }

    /// Waits until the process has exited.
    pub async fn exited(&mut self) -> ExitStatus {
        let start = Instant::now();
        loop {
            if let Some(status) = self.try_wait() {
                return status;
            }
            assert!(
                start.elapsed() < DEADLINE,
                "{} does not exit:\n{}",
                self.name,
                self.log()
            );
            tokio::time::sleep(EXIT_POLL_INTERVAL).await;
        }
    }

    /// Sends `SIGTERM` and expects a successful exit.
    pub async fn stop(mut self) {
        self.signal(Signal::TERM);
        let status = self.exited().await;
        assert!(status.success(), "{status}:\n{}", self.log());
    }

    /// A size in `/proc/PID/status`, such as `VmRSS`.
    pub fn memory_bytes(&self, field: &str) -> u64 {
        let status = self.proc_file("status");
        let kib = status.lines().find_map(|line| {
            let value = line.strip_prefix(field)?.strip_prefix(':')?;
            value.split_whitespace().next()?.parse::<u64>().ok()
        });
        kib.expect(field) * 1024
    }

    /// User and system time so far, which Linux counts in hundredths of a second.
    pub fn cpu_seconds(&self) -> f64 {
        let stat = self.proc_file("stat");
        let (_, fields) = stat.rsplit_once(')').expect("a program name");
        let ticks = fields.split_whitespace().skip(11).take(2);
        let ticks = ticks.map(|ticks| ticks.parse::<f64>().expect("a number"));
        ticks.sum::<f64>() / 100.0
    }

    fn proc_file(&self, name: &str) -> String {
        fs::read_to_string(format!("/proc/{}/{name}", self.pid())).expect("the process runs")
    }

    /// The exit status, if the process has exited.
    pub fn try_wait(&mut self) -> Option<ExitStatus> {
        self.status = self
            .child
            .try_wait()
            .expect("the process can be waited for");
        self.status
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // While a peer is down, its retries would push everything else out.
            let log = self.log();
            let log = String::from_iter(
                log.split_inclusive('\n')
                    .filter(|it| !it.contains("trying to connect to route")),
            );
            let start = log.ceil_char_boundary(log.len().saturating_sub(LOG_TAIL_BYTES));
            eprintln!("--- log of {}\n{}", self.name, &log[start..]);
        }
        if self.status.is_none() {
            kill_process(Pid::from_child(&self.child), self.drop_signal).ok();
            self.child.wait().ok();
        }
    }
}
