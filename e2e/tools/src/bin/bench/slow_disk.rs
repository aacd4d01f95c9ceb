//! Simulates a slow disk by delaying system calls with strace, which also works for Go programs.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::Outcome;

/// The latency of a cloud volume.
pub const LATENCY: Duration = Duration::from_millis(10);
const TRACE_FILE: &str = "trace";

#[derive(Clone)]
pub struct SlowDisk {
    latency: Duration,
    calls: &'static str,
    /// Empty for all files.
    files: Vec<PathBuf>,
}

impl SlowDisk {
    /// Delays fsyncs and positioned reads. A plain `read` is not delayed, since it may be of a socket.
    pub fn everywhere() -> SlowDisk {
        SlowDisk {
            latency: LATENCY,
            calls: "fsync,fdatasync,syncfs,pread64,preadv",
            files: Vec::new(),
        }
    }

    /// Delays every kind of read of the files that a store has now.
    pub fn reads_of(store: &Path, latency: Duration) -> Outcome<SlowDisk> {
        let (mut files, mut directories) = (Vec::new(), vec![store.to_owned()]);
        while let Some(directory) = directories.pop() {
            for entry in directory.read_dir()? {
                match entry?.path() {
                    path if path.is_dir() => directories.push(path),
                    path => files.push(path),
                }
            }
        }
        Ok(SlowDisk {
            latency,
            calls: "read,pread64,preadv",
            files,
        })
    }

    /// A command whose process becomes `program`, with the tracer beside it. The trace goes into `directory`.
    pub fn command(&self, program: &str, directory: &Path) -> Command {
        let (calls, delay) = (self.calls, self.latency.as_micros());
        let mut command = Command::new("strace");
        command.args([
            "-D",
            "-f",
            "--seccomp-bpf",
            "-qq",
            "--signal=none",
            "--raw=all",
            "-o",
        ]);
        command.arg(directory.join(TRACE_FILE));
        // strace stops a new thread at every call until it makes a traced one. Threads of Go and Rust begin with `sigaltstack`.
        command.arg(format!("--trace={calls},preadv2,sigaltstack"));
        command.arg(format!("--inject={calls}:delay_exit={delay}"));
        // Reads with `RWF_NOWAIT` miss the page cache.
        command.arg("--inject=preadv2:error=EAGAIN");
        for file in &self.files {
            command.arg("-P").arg(file);
        }
        command.arg(program);
        command
    }
}

/// The number of calls that the trace in `directory` shows as delayed.
pub fn delayed_calls(directory: &Path) -> Outcome<usize> {
    Ok(std::fs::read_to_string(directory.join(TRACE_FILE))?
        .matches("DELAYED")
        .count())
}
