//! A child process and its resource usage, from `/proc`.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};

use crate::{Outcome, ensure};

pub struct Process {
    child: Mutex<Child>,
    proc: PathBuf,
    cpu: Mutex<CpuClock>,
}

#[derive(Default)]
struct CpuClock {
    seconds: f64,
    /// The last reading of each thread.
    threads: HashMap<PathBuf, f64>,
}

impl Process {
    pub fn spawn(command: &mut Command) -> Outcome<Process> {
        let child = command
            .spawn()
            .map_err(|error| format!("{}: {error}", command.get_program().display()))?;
        Ok(Process {
            proc: format!("/proc/{}", child.id()).into(),
            child: Mutex::new(child),
            cpu: Mutex::default(),
        })
    }

    pub fn kill(&self) {
        let mut child = self.child.lock();
        child.kill().ok();
        child.wait().ok();
    }

    pub fn signal(&self, signal: Signal) -> Outcome<()> {
        let mut child = self.child.lock();
        ensure(child.try_wait()?.is_none(), || {
            "the server has exited".into()
        })?;
        Ok(kill_process(Pid::from_child(&child), signal)?)
    }

    pub fn exit_status(&self) -> Option<ExitStatus> {
        self.child.lock().try_wait().ok()?
    }

    /// User and system time so far.
    ///
    /// Linux reports nanoseconds only for live threads. The total of the process, in ticks of 10 ms, covers those that have exited.
    pub fn cpu_seconds(&self) -> Outcome<f64> {
        let stat = fs::read_to_string(self.proc.join("stat"))?;
        let fields = stat
            .rsplit_once(')')
            .ok_or("no process")?
            .1
            .split_whitespace();
        let ticks: Result<f64, _> = fields.skip(11).take(2).map(str::parse::<f64>).sum();
        let mut clock = self.cpu.lock();
        for thread in fs::read_dir(self.proc.join("task"))? {
            let path = thread?.path();
            if let Ok(seconds) = thread_cpu_seconds(&path) {
                let before = clock.threads.insert(path, seconds).unwrap_or(0.0);
                clock.seconds += seconds - before;
            }
        }
        clock.seconds = clock
            .seconds
            .max(ticks? / rustix::param::clock_ticks_per_second() as f64);
        Ok(clock.seconds)
    }

    /// How often its threads have gone to sleep. Threads that have exited do not count.
    pub fn sleeps(&self) -> Outcome<f64> {
        let threads = fs::read_dir(self.proc.join("task"))?.flatten();
        let sleeps = threads.filter_map(|thread| {
            let status = Path::new("task").join(thread.file_name()).join("status");
            self.field(status, "voluntary_ctxt_switches:").ok()
        });
        Ok(sleeps.sum())
    }

    pub fn memory_mib(&self) -> Outcome<f64> {
        Ok(self.field("status", "VmRSS:")? / 1024.0)
    }

    /// The heap and the stacks, without the program's own pages.
    pub fn anonymous_mib(&self) -> Outcome<f64> {
        Ok(self.field("status", "RssAnon:")? / 1024.0)
    }

    /// Bytes written to block devices, or waiting for that in the page cache.
    pub fn written_bytes(&self) -> Outcome<f64> {
        self.field("io", "write_bytes:")
    }

    fn field(&self, file: impl AsRef<Path>, key: &str) -> Outcome<f64> {
        let text = fs::read_to_string(self.proc.join(file))?;
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(key)?.split_whitespace().next());
        Ok(value.ok_or("the server has exited")?.parse()?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The CPU time of the thread with this directory in `/proc`.
pub fn thread_cpu_seconds(thread: &Path) -> Outcome<f64> {
    let text = fs::read_to_string(thread.join("schedstat"))?;
    Ok(text.split(' ').next().unwrap_or_default().parse::<f64>()? / 1e9)
}
